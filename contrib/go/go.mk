# The Go module: the example broker, its demo and its checks.

GO_VERSION := $(shell sed -n 's/^go //p' contrib/go/go.mod)
# Stops make at the first recipe that needs Go, unless a recent one is in PATH.
require_go = $(if $(shell { echo go$(GO_VERSION); go env GOVERSION 2>/dev/null || echo go0; } | sort -CV && echo yes),,\
	$(error this needs Go $(GO_VERSION) or later in PATH; get it from https://go.dev/dl/))
GO_ENV = $(require_go)env GOFLAGS=-buildvcs=false GOPROXY=off
# Go compiles much of the standard library again for each value of CGO_ENABLED. A test driver needs cgo, so `make check`
# uses it for all that it has to build. Other targets build static programs, but keep those that are up to date.
CGO := $(if $(filter check-build go-test-plain,$(MAKECMDGOALS)),1,0)
GO_MODULES := contrib/go tests/bench/fleet tests/connections tests/limp tests/mutation tests/workers
GO_FILES := contrib/go/go.mod $(filter contrib/go/%.go,$(FILES))

$(B)/example-broker $(B)/example-worker: $(B)/%: $(GO_FILES)
	$(say) "GO $@"
	$(Q)cd contrib/go && $(GO_ENV) CGO_ENABLED=$(CGO) go build -o $(call quote,$(abspath $@)) ./cmd/$*

# One program with a switch for each deliberate fault.
$(B)/broken-broker: $(GO_FILES) $(wildcard tests/conformance/*) tests/limp/hooks.go.in
	$(say) "GO $@"
	$(Q)mkdir -p $(B)/broken && $(LUA) tests/conformance/overlay.lua $(call quote,$(CURDIR)) $(call quote,$(abspath $(B)/broken))
	$(Q)cd contrib/go && $(GO_ENV) CGO_ENABLED=$(CGO) go build -overlay $(call quote,$(abspath $(B)/broken/overlay.json)) \
		-o $(call quote,$(abspath $@)) ./cmd/example-broker

# With an empty cache, Go builds that run side by side would each compile the standard library.
$(B)/broken-broker $(B)/connections-driver $(B)/limp: | $(B)/example-broker

check-build $(if $(findstring patterns,$(or $(SPEC),patterns)),cluster): $(B)/example-worker
check-build check-extended-build $(if $(findstring conformance,$(or $(SPEC),conformance)),cluster): $(B)/example-broker \
	$(B)/broken-broker
chaos upgrade $(if $(strip $(foreach name,runbook docs disks machine console directories,$(findstring $(name),$(SPEC)))),cluster): $(B)/example-broker

.PHONY: deps-go example-broker fleet fleet-clean demo-broker lint-go go-test go-test-plain bench-broker bench-copy-rate
deps-go:
	@:$(require_go)
example-broker: deps-go ## Build the example broker in Go
	@$(MAKE) $(B)/example-broker

fleet: deps-build example-broker ## Install dependencies, and start a server and four example brokers in the background
	@$(MAKE) $(parallel) all
	@BIN=$(B) contrib/go/fleet start
fleet-clean: ## Stop them, and delete their data
	@contrib/go/fleet remove

demo-broker: deps-build example-broker ## Install dependencies, and run a server and three example brokers under load
	@$(MAKE) $(parallel) all
	@BIN=$(B) exec contrib/go/demo

STATICCHECK ?= staticcheck
in_go_modules = for d in $(GO_MODULES); do (cd $$d && $(GO_ENV) CGO_ENABLED=0 $1 ./...) || exit; done
lint: lint-go
lint-go:
	$(Q)! $(GO_ENV) gofmt -l $(GO_MODULES) | sed 's/$$/ is not formatted; run gofmt -w/' | grep .
	$(Q)$(call in_go_modules,go vet)
	$(call if_installed,$(STATICCHECK),$(call in_go_modules,$(STATICCHECK)))

GO_TEST_ENV = $(GO_ENV) VEENAD=$(call quote,$(abspath $(B)/veenad))
go-test: $(B)/veenad ## Test the Go module with the race detector
	$(Q)cd contrib/go && $(GO_TEST_ENV) go test -race -count=1 ./...
# This reuses the packages that were compiled for the example broker, and leaves go vet to lint-go.
go-test-plain: $(B)/veenad
	$(Q)cd contrib/go && $(GO_TEST_ENV) CGO_ENABLED=$(CGO) go test -vet=off -count=1 ./...

bench-broker: all example-broker ## Measure failover and a rolling restart of the example broker (ROUNDS=10)
	@$(on_idle) $(B)/veena run tests/bench/broker.lua

bench-copy-rate: all example-broker ## Measure a drain under max_copy_rate, and the producers' latency (RATE=1000000)
	@$(on_idle) $(B)/veena run tests/bench/copy_rate.lua
