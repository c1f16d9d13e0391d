# The driver through which situations.py and shards.py test Go. It uses cgo, so that the mock resolver applies.

$(B)/connections-driver: $(GO_FILES) tests/connections/go.mod $(wildcard tests/connections/*.go)
	$(say) "GO $@"
	$(Q)cd tests/connections && $(GO_ENV) CGO_ENABLED=1 go build -o $(call quote,$(abspath $@)) .

check-build check-extended-build faults-build $(if $(findstring connections,$(or $(SPEC),connections)),cluster): \
	$(B)/connections-driver
$(if $(findstring libraries,$(SPEC)),cluster,faults-build): $(B)/connections-driver
$(if $(findstring leases,$(or $(SPEC),leases)),cluster,faults-build): $(B)/connections-driver $(B)/example-broker
