# The matrix of slow parts.

$(B)/limp: $(GO_FILES) $(filter tests/limp/%,$(FILES))
	$(say) "GO $@"
	$(Q)cd tests/limp && $(GO_ENV) CGO_ENABLED=$(CGO) go build -o $(call quote,$(abspath $@)) .

LIMP_PROGRAMS := $(B)/limp $(B)/broken-broker $(CLUSTER_HELPERS)
limp_full = $(B)/limp -veenad $(B)/veenad -broker $(B)/broken-broker -libraries $(abspath $(B))/release/lib \
	-logs $(B)/limp-logs -dir "$$(test -w /dev/shm && echo /dev/shm)"
# No slack applies to a lease, so the forms for busy machines have no workers.
limp_quick = $(limp_full) -failover-s 4 -slack 2 -workers 0
limp_short = $(limp_quick) follower/replication-in/narrow leader/watch-in/dead leading-server/cpu/dead+dns/lookups/dead
limp_extended = $(limp_quick) follower/cpu/dead all-servers/disk/slower leading-server/disk/dead

check-build check-extended-build: $(LIMP_PROGRAMS)

.PHONY: limp
limp: deps-go all $(LIMP_PROGRAMS) ## Run producers and workers through the matrix of slow parts, in about an hour (FILTER=pattern, SEED=1)
	@$(limp_full) $(if $(FILTER),-filter $(call quote,$(FILTER))) $(if $(SEED),-seed $(SEED))
