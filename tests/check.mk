# `make test`, `make check` and `make faults`: each builds its programs, writes a plan and runs it with tests/tally.lua.
# A plan has one line per program: KIND SECONDS SUITE/NAME COMMAND. tally.lua describes the kinds.

define newline


endef

# $1 suite, $2 programs, $3 an optional wrapper command
unit_lines = $(foreach p,$2,cmocka 300 $1/$(notdir $p) $3 $p$(newline))
# $1 seconds, $2 scale, $3 optional options of busted
spec_line = busted $1 policies/spec SCALE=$2 $(call LUA_PATHS,release) $(BUSTED) $3 $(SPECS)
# $1 seconds, $2 scale, $3 specs. Short specs mostly wait, so they run beside the other suites, except for the one that
# saturates the machine. At full scale every spec runs alone.
cluster_lines = $(foreach f,$3,busted$(if $(filter full %/overload_spec.lua,$2 $f),!) $1 \
	cluster/$(basename $(notdir $f)) SCALE=$2 RESPONSES=$(RESPONSES) \
	$(call cluster_run,$(call variant_of,$f)) $f$(newline))

# test_raft_faults runs deliberately broken copies of Raft, whose memory errors do not matter.
ASAN_UNITS := $(filter-out %/test_raft_faults,$(call all_units_of,asan))

# These take minutes and have no short form.
FULL_ONLY_SPECS := tests/cluster/runbook_spec.lua

# For programs that spend part of their time waiting.
BUSY_JOBS = $(shell expr $(JOBS) + 1)

responses_line = exit! 300 cluster/openapi-responses $(MAKE) B=$(B) openapi-responses

# `make test` leaves the long property tests to `make check`. Each of these takes several seconds.
SLOW_UNITS := $(addprefix %/test_,wal_disk service_replication control_agreement control_compat raft_faults \
	http_forward http_limits net_peers node_membership node_images node_cluster fsm_slots fsm_reader)
QUICK_UNITS := $(filter-out $(SLOW_UNITS),$(call all_units_of,release))
WITHOUT_SLOW_SPECS := $(addprefix --exclude-pattern=,^check_spec ^balancer ^hostile) --filter-out=checker

define plan_test
$(call spec_line,600,short,$(WITHOUT_SLOW_SPECS))
$(call cluster_lines,300,short,tests/cluster/replication_spec.lua)
$(call unit_lines,unit,$(QUICK_UNITS))
endef

# $1 options of busted for the policy specs under AddressSanitizer
define plan_common
$(foreach t,$(filter-out lint-cppcheck,$(LINTS)),exit 900 lint/$(t:lint-%=%) $(MAKE) -k B=$(B) $t$(newline))
exit 900 lint/go $(MAKE) B=$(B) lint-go
exit 900 go/race $(MAKE) B=$(B) go-test
exit 60 lint/edge-cases $(LUA) tests/lint/facts.lua .
exit 60 lint/hardened $(LUA) tests/lint/hardened.lua $(B)/veenad $(B)/veena
busted 300 tools/specs $(call LUA_PATHS,release) $(BUSTED) $(TOOL_SPECS)
busted 600 policies-asan/spec LD_PRELOAD=$$(gcc -print-file-name=libasan.so) $(call LUA_PATHS,asan) $(BUSTED) \
	--filter-out=checker $1 $(SPECS)
counts 300 instructions/micro BENCH=$(B)/release/bench $(LUA) tests/bench/micro.lua
endef

# Unit tests can saturate the disk, which makes a Raft leader step down. They never run beside the cluster specs.
define plan_units
wait $(BUSY_JOBS)
$(call unit_lines,unit,$(call all_units_of,release))
$(call unit_lines,unit-asan,$(ASAN_UNITS))
$(call unit_lines,unit-tsan,$(TSAN_UNITS),$(NO_ASLR))
$(foreach f,$(FUZZERS),counts 300 fuzz-corpus/$f $(B)/asan/fuzz/$f tests/fuzz/corpus/$(f:fuzz_%=%)$(newline))
endef

define plan_check
counts 900 simulator/sim $(B)/sim/simulator check
counts 300 model/spin $(call model_run,short)
$(call spec_line,600,short)
$(call plan_common,--exclude-pattern=balancer)
jobs $(BUSY_JOBS)
$(call cluster_lines,400,short,$(filter-out $(FULL_ONLY_SPECS),$(CLUSTER_SPECS)) tests/compat/interfaces_spec.lua \
	tests/compat/slow_spec.lua)
counts 300 limp/short $(limp_short)
$(plan_units)
$(responses_line)
endef

define plan_faults
$(call spec_line,3600,full)
$(call plan_common,)
exit! 3600 lint/analyze $(MAKE) -k -j$(JOBS) B=$(B) analyze
exit! 3600 lint/cppcheck $(MAKE) B=$(B) lint-cppcheck
counts! 3600 model/spin $(call model_run,full)
counts! 14400 limp/matrix $(limp_full)
exit! 1800 workers/jobs $(MAKE) B=$(B) jobs-test
counts! 7200 simulator/sim $(B)/sim/simulator full
$(call cluster_lines,3600,full,$(CLUSTER_SPECS))
$(foreach t,$(EARLIER_TREES),busted! 3600 cluster/from-$(notdir $t) $(call cluster_run,release,$t) $(RELEASE_SPECS)$(newline))
$(foreach t,$(EARLIER_TREES) $(OLD_TREE),busted! 3600 cluster/compat-$(notdir $t) \
	$(call cluster_run,release,$t) tests/compat$(newline))
$(plan_units)
$(responses_line)
endef

.PHONY: test check faults test-build check-build faults-build test-run check-run faults-run
test: deps-test ## Run the quick tests: unit tests, policy specs and one cluster smoke test
	@$(MAKE) test-run
check: deps ## Run every suite in its short form: lint, unit tests, specs, fuzz corpora, simulator, clusters
	@$(MAKE) WERROR=1 check-run
faults: deps ## Run every suite at full length, and the slow analyzers
	@$(MAKE) WERROR=1 faults-run

test-build: all $(QUICK_UNITS) $(CLUSTER_HELPERS)
check-build faults-build: test-build $(call all_units_of,release) $(OLD_VEENAD) $(ASAN_UNITS) $(TSAN_UNITS) $(REPLAYS) \
	$(B)/asan/lib/veena/spec.so $(B)/tsan/veenad $(MICRO_PROGRAMS) $(API_TABLES) $(B)/sim/simulator
faults-build: $(EARLIER_TREES:%=%/build/veenad)

$(B)/check/log:
	@mkdir -p $@

# `make faults` resumes on the same commit. The list is named after it, so a changed tree has none.
passed_faults = $(if $(filter-out %-dirty,$(COMMIT)),$(B)/check/passed-$(COMMIT))

# A build failure counts as one failed test, and everything that did build still runs. SUITES='unit lint' selects suites.
test-run check-run faults-run: %-run: $(B)/check/log
	@test -f '$(passed_$*)' || rm -f $(RESPONSES)/*.jsonl; mkdir -p $(RESPONSES)
	@rm -f $(B)/check/built; if $(MAKE) -k $(parallel) $*-build; then touch $(B)/check/built; fi
	$(file >$(B)/check/plan,exit 60 build/programs test -f $(B)/check/built$(newline)$(plan_$*))
	@MAKEFLAGS= $(LUA) tests/tally.lua -j $(JOBS) $(SUITES:%=-s %) $(addprefix -r ,$(passed_$*)) -o $(B)/check/log \
		$(B)/check/plan
