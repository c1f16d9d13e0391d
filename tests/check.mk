# `make test`, `make check`, `make check-extended` and `make faults`. Each builds its programs, writes a plan and runs it
# with tests/tally.lua. A plan has one line per program: KIND SECONDS SUITE/NAME COMMAND. tally.lua describes the kinds.

define newline


endef

# $1 suite, $2 programs, $3 an optional wrapper command or variable
unit_lines = $(foreach p,$2,cmocka 300 $1/$(notdir $p) $3 $p$(newline))
# $1 seconds, $2 scale, $3 optional options of busted, $4 an optional suffix of the name
spec_line = busted $1 policies/spec$4 SCALE=$2 $(call LUA_PATHS,release) $(BUSTED) $3 $(SPECS)
# Cluster specs mostly wait, so they run side by side. At each scale, these run alone, because they saturate the machine
# or depend on its speed.
ALONE_short := editor leases overload
ALONE_full := $(ALONE_short) backup bad_clients release replay_incidents runbook space threads users watch
# $1 seconds, $2 scale, $3 specs, $4 optional options of busted, $5 an optional suffix of the name
cluster_lines = $(foreach f,$3,busted$(if $(filter $(call cluster_specs,$(ALONE_$2)),$f),!) $1 \
	cluster/$(basename $(notdir $f))$5 SCALE=$2 RESPONSES=$(RESPONSES) \
	$(call cluster_run,$(call variant_of,$f)) $4 $f$(newline))

# Long property tests of code that other tests in `make check` also cover. They use smaller counts under ASan, so
# `make check-extended` runs them on the normal build too.
EXTENDED_UNITS := $(filter $(addprefix %/test_,service_replication fsm_random raft_faults), \
	$(call all_units_of,release))
# `make check` runs every case of these on a sample of its inputs, and `make check-extended` on all.
SAMPLED_UNITS := $(addprefix $(B)/release/unit/test_,wal_disk fsm_slots fsm_protocol trial_agreement)
check_unit_lines = $(foreach u,$1,$(call unit_lines,unit,$u,SCALE=$(if $(filter $(SAMPLED_UNITS),$u),short,full)))
# test_codec_suite needs test data from outside the project, so `make check` leaves it to the run under ASan.
CHECK_UNITS := $(filter-out %/test_codec_suite $(EXTENDED_UNITS),$(call all_units_of,release))
# test_raft_faults runs deliberately broken copies of Raft, whose memory errors do not matter.
ASAN_UNITS := $(filter-out %/test_raft_faults,$(call all_units_of,asan))

# These take minutes and have no short form.
FULL_ONLY_SPECS := $(call cluster_specs,runbook replay_incidents)

# These take long, or need the last release, a proxy, a browser, a sanitizer or a tool that Debian lacks.
EXTENDED_SPECS := $(call cluster_specs,changes chaos dashboard dashboard_queue drafts editor forms leases map \
	old_clients openapi predictions proxy redis_versions site threads) $(patsubst %,tests/compat/%_spec.lua,interfaces plans python_programs slow)
CHECK_SPECS := $(filter-out $(FULL_ONLY_SPECS) $(EXTENDED_SPECS),$(CLUSTER_SPECS))
# In the other specs, such cases and the long ones have the tag `extended`.
TAGGED_SPECS := $(shell grep -l '#extended' $(CHECK_SPECS))

# These specs compute for a third of their time or more, so fewer of them run at once. The longest come first.
BUSY_SPECS := $(call cluster_specs,policy_folder policy_pipeline conformance layout connections users kafka_script \
	worker_python slips watch start topics arguments upgrade machine_failure crash simulate control snapshot contrib \
	identity kafka_rules kafka_plans member_steps strong replication space tls compaction strike habits policy_tools scale)
WAITING_SPECS := $(filter-out $(BUSY_SPECS),$(CHECK_SPECS))
# These start first, so that none of them runs alone at the end.
LONG_SPECS := $(call cluster_specs,recovery disks redis_routine restore_guards worker_members docs replay_figures \
	redis_operations worker_command move_progress differential liveness_policy command redis failing_rules \
	worker_node worker_liveness membership shard_runs worker_reload worker_readiness worker_python_runs account fault \
	redis_faults bad_clients template queue stateless agent second_cluster stale_reads warnings side_effects \
	shard_words release supervision policy_review mistakes liveness hosts guards serving shard_growth serving_driver)
LONG_TAGGED_SPECS := $(call cluster_specs,second_cluster redis_faults policy_pipeline liveness_policy policy_review \
	differential policy_folder disks conformance release author recovery policy_tools)
# The list $2, starting with the words that match the patterns $1, in their order.
starting_with = $(foreach p,$1,$(filter $p,$2)) $(filter-out $1,$2)

# For programs that spend part of their time waiting, and for those that spend most of it so.
BUSY_JOBS = $(shell expr $(JOBS) + 1)
WAITING_JOBS = $(shell expr $(JOBS) + 5)

responses_line = exit! 300 cluster/openapi-responses $(MAKE) B=$(B) openapi-responses

# `make test` leaves the long property tests to `make check`. Each of these takes several seconds.
SLOW_UNITS := $(addprefix %/test_,net_peers wal_disk trial_agreement control_compat raft_timing http_forward \
	http_limits node_membership node_images node_cluster fsm_slots fsm_reader)
QUICK_UNITS := $(filter-out $(SLOW_UNITS),$(CHECK_UNITS))
WITHOUT_SLOW_SPECS := $(addprefix --exclude-pattern=,^check_spec ^balancer ^hostile ^rest_spec) --filter-out=checker \
	--exclude-tags=extended

define plan_test
$(call spec_line,600,short,$(WITHOUT_SLOW_SPECS))
$(call cluster_lines,300,short,$(call cluster_specs,replication))
$(call unit_lines,unit,$(QUICK_UNITS))
endef

go_race_line = exit 900 go/race $(MAKE) B=$(B) go-test
tools_line = busted 300 tools/specs $(call LUA_PATHS,release) $(BUSTED) $(filter-out $(LINTER_SPEC),$(TOOL_SPECS))
# This tests a linter, so it runs with the linters.
LINTER_SPEC := tests/lint/lint_spec.lua

# The policy specs take ten times as long under AddressSanitizer, so each file of spec/ is a program of its own. The
# random fleets of rest_spec and of the policy checker would take too long even so.
ASAN_SPECS := $(filter-out spec/rest_spec.lua spec/check_spec.lua,$(filter spec/%_spec.lua,$(FILES))) contrib/policies
# These spend their time in the engine's Lua, and reach hardly any C that the other specs do not. CI runs them on the
# normal build, and `make faults` under AddressSanitizer too.
ENGINE_SPECS := spec/balancer% spec/rounds_spec.lua spec/rebalance_rules_spec.lua
asan_spec_line = busted 1800 policies-asan/$(notdir $(1:.lua=)) nice env LD_PRELOAD=$$(gcc -print-file-name=libasan.so) \
	$(call LUA_PATHS,asan) $(BUSTED) --filter-out=checker $1

# $1 patterns of the policy specs that do not run under AddressSanitizer. `nice` leaves the CPU to any clusters beside them.
define plan_analysis
$(foreach t,$(filter-out lint-cppcheck,$(LINTS)) lint-go,exit 1800 lint/$(t:lint-%=%) nice $(MAKE) -k B=$(B) $t$(newline))
busted 300 lint/spec $(call LUA_PATHS,release) nice $(BUSTED) $(LINTER_SPEC)
exit 60 lint/edge-cases $(LUA) tests/lint/facts.lua .
exit 60 lint/hardened $(LUA) tests/lint/hardened.lua $(B)/veenad $(B)/veena
$(foreach s,$(filter-out $1,$(ASAN_SPECS)),$(call asan_spec_line,$s)$(newline))
counts 900 instructions/micro BENCH=$(B)/release/bench nice $(LUA) tests/bench/micro.lua
counts 900 instructions/turns nice env $(count_turns)
endef

define plan_sanitized_units
$(call unit_lines,unit-asan,$(ASAN_UNITS))
$(call unit_lines,unit-tsan,$(TSAN_UNITS),$(NO_ASLR))
$(foreach f,$(FUZZERS),counts 300 fuzz-corpus/$f $(B)/asan/fuzz/$f tests/fuzz/corpus/$(f:fuzz_%=%)$(newline))
endef

# These keep their data in memory and have no deadlines, so they run beside the clusters. The other unit tests can
# saturate the disk, which makes a Raft leader step down, or need a responsive machine.
BACKGROUND_UNITS := $(filter-out $(addprefix %/test_fsm_,changes load reader), \
	$(filter $(addprefix $(B)/release/unit/test_,wal_disk fsm_% raft_% model_%),$(CHECK_UNITS)))

# The unit tests are compiled with the CPU time that the clusters leave, so that the clusters need not wait for them.
define plan_check
jobs 1
exit 3600 build/units nice $(MAKE) -k -j$(JOBS) B=$(B) check-units
$(call check_unit_lines,$(BACKGROUND_UNITS))
jobs 1
counts 300 limp/short $(limp_short)
exit 900 go/plain $(MAKE) B=$(B) go-test-plain
$(tools_line)
$(call spec_line,1800,short,--exclude-tags=extended)
more $(JOBS)
$(call cluster_lines,800,short,$(BUSY_SPECS),--exclude-tags=extended)
more $(WAITING_JOBS)
$(call cluster_lines,800,short,$(call starting_with,$(LONG_SPECS),$(WAITING_SPECS)),--exclude-tags=extended)
wait $(BUSY_JOBS)
$(call check_unit_lines,$(call starting_with,$(SLOW_UNITS),$(filter-out $(BACKGROUND_UNITS),$(CHECK_UNITS))))
endef

define plan_check-extended
wait $(JOBS)
counts 1800 simulator/sim nice $(B)/sim/simulator check
counts 900 model/spin nice $(call model_run,short)
$(call spec_line,1800,short,--tags=extended,-extended)
$(go_race_line)
$(call plan_analysis,$(ENGINE_SPECS))
jobs 3
$(call journeys_line,short)
$(call cluster_lines,1200,short,$(call starting_with,$(LONG_TAGGED_SPECS),$(TAGGED_SPECS)), \
	--tags=extended,-extended)
$(call cluster_lines,800,short,$(EXTENDED_SPECS))
wait $(BUSY_JOBS)
$(call unit_lines,unit,$(EXTENDED_UNITS),SCALE=full)
counts! 300 limp/extended $(limp_extended)
$(call unit_lines,unit-full,$(SAMPLED_UNITS),SCALE=full)
$(plan_sanitized_units)
$(responses_line)
endef

plan_check-both = $(plan_check)$(newline)$(plan_check-extended)

# At full scale, each case with one of these tags runs over a hundred scenarios, so it is a program of its own.
CONFORMANCE_SPEC := $(call cluster_specs,conformance)
CONFORMANCE_TAGS := broken go datanode redis
# The comparison of the test kit with a server mostly waits, so its seeds are spread over several programs.
DIFFERENTIAL_SPEC := $(call cluster_specs,differential)
differential_lines = $(foreach n,50 100 150 200 250,busted 3600 cluster/differential_spec-$n SCALE=full SKIP_SEEDS=$n \
	$(call cluster_run,release) --filter=seed $(DIFFERENTIAL_SPEC)$(newline))
# The fleets that must come to rest take hours of CPU time together.
rest_lines = $(foreach s,1-250 251-500 501-750 751-1000,busted 14400 policies/rest-$s REST_SEEDS=$s \
	$(call LUA_PATHS,release) nice -n 19 $(BUSTED) spec/rest_spec.lua$(newline))
# This one spends its time in `veena policy check`, so it runs with the policy specs and the linters.
CHECKER_SPEC := $(call cluster_specs,policy_tools)

# The analyzers and the models use the CPU that the clusters leave, so their time limits include that of the clusters.
define plan_faults
$(call spec_line,3600,full)
$(call cluster_lines,3600,full,$(CHECKER_SPEC))
$(go_race_line)
$(tools_line)
$(call plan_analysis,)
$(call journeys_line,full)
counts! 14400 limp/matrix $(limp_full) -seed $$SEED
exit! 1800 workers/jobs $(MAKE) B=$(B) jobs-test
counts! 7200 simulator/sim FIRST=$${FIRST:-$$SEED} $(B)/sim/simulator full
wait $(JOBS)
counts 10800 model/spin nice -n 19 $(call model_run,full)
$(rest_lines)
exit 10800 lint/analyze nice -n 19 $(MAKE) -k -j$(JOBS) B=$(B) analyze
exit 10800 lint/cppcheck nice -n 19 $(MAKE) B=$(B) lint-cppcheck
jobs 1
$(foreach t,$(CONFORMANCE_TAGS),$(call cluster_lines,3600,full,$(CONFORMANCE_SPEC),--tags=$t,-$t))
jobs $(BUSY_JOBS)
$(call cluster_lines,3600,full,$(CONFORMANCE_SPEC),$(CONFORMANCE_TAGS:%=--exclude-tags=%))
$(call cluster_lines,3600,full,$(filter-out $(CONFORMANCE_SPEC) $(CHECKER_SPEC),$(CLUSTER_SPECS)))
$(differential_lines)
busted 3600 cluster/compat $(call cluster_run,release) tests/compat
wait $(BUSY_JOBS)
$(call unit_lines,unit,$(call all_units_of,release),SCALE=full)
$(plan_sanitized_units)
$(responses_line)
endef

PLANS := test check check-extended check-both faults
.PHONY: check-units $(PLANS) $(PLANS:%=%-build) $(PLANS:%=%-run)
test: deps-test ## Run the quick tests: unit tests, policy specs and one cluster smoke test
	@$(MAKE) test-run
check: deps-check ## Test every feature on the normal build: unit tests, policy specs and clusters
	@$(MAKE) $(if $(call suites_outside,check),check-both,check-run)
check-extended: deps-check-extended ## Run the rest of CI: linters, sanitizers, simulator, models, the last release, browser and journeys
	@$(MAKE) check-extended-run
faults: deps ## Run every suite at full length with fresh seeds, and the slow analyzers (SEED=n)
	@list=$$(tests/pass-list $(B)/check $(SEED)) && echo "Testing with SEED=$${list##*-}" && \
		$(MAKE) PASSED=$$list SEED=$${list##*-} faults-run

# $1 is a plan. A mistyped name is rejected before the build, which takes minutes.
suites_outside = $(filter-out build build/programs $(plan_$1) $(patsubst %/,%,$(dir $(plan_$1))),$(SUITES))
validate_suites = $(foreach s,$(call suites_outside,$1),$(error SUITES: this target has no suite or program '$s'; \
	names look like 'unit' or 'cluster/replication_spec'))

# `make check SUITES=...` can also name the suites and programs of `make check-extended`.
check-both:
	$(call validate_suites,check-both)
	@$(MAKE) deps-check-extended
	@$(MAKE) check-both-run

# These two build no older release.
test-run check-run: override OLD_TREE :=

test-build: all $(QUICK_UNITS) $(CLUSTER_HELPERS)
check-build: all $(CLUSTER_HELPERS)
check-units: $(CHECK_UNITS)
check-extended-build: all $(CLUSTER_HELPERS) $(OLD_VEENAD) $(ASAN_UNITS) $(TSAN_UNITS) $(REPLAYS) \
	$(B)/asan/lib/veena/spec.so $(B)/tsan/veenad $(MICRO_PROGRAMS) $(API_TABLES) $(B)/sim/simulator \
	$(B)/release/bench/turns $(EXTENDED_UNITS) $(SAMPLED_UNITS)
check-both-build: check-build check-units check-extended-build
faults-build: check-both-build $(call all_units_of,release)

$(B)/check/log:
	@mkdir -p $@

# A build failure counts as one failed test, and everything that did build still runs. SUITES='unit lint' selects suites.
# Recorded responses are kept until the daemon changes, so `make check-extended` also validates those of `make check`.
$(PLANS:%=%-run): %-run: $(B)/check/log
	$(call validate_suites,$*)
	@rm -f $(B)/check/built; if $(MAKE) -k $(parallel) $*-build; then touch $(B)/check/built; fi
	@mkdir -p $(RESPONSES); test -s '$(PASSED)' || test ! -f $(B)/veenad || \
		find $(RESPONSES) -name '*.jsonl' ! -newer $(B)/veenad -delete
	$(file >$(B)/check/plan,exit 60 build/programs test -f $(B)/check/built$(newline)$(plan_$*))
	@MAKEFLAGS= $(LUA) tests/tally.lua -j $(JOBS) $(SUITES:%=-s %) $(PASSED:%=-r %) -o $(B)/check/log $(B)/check/plan
