# ---- check and faults: everything, and one line of counts ----

# One line for each program: kind, seconds it may take, name, command. tests/tally.lua runs them and counts.
# Kinds: `cmocka`, `busted` and `counts` must say what they did, `exit` counts as one; `!` behind a kind runs it alone.
T_ASAN = LD_PRELOAD=$$(gcc -print-file-name=libasan.so)
define plan_lines
exit 60 build test -f $(B)/check/built
exit 240 lint-arrows $(MAKE) B=$(B) lint-arrows
exit 240 lint-format $(MAKE) B=$(B) lint-format
exit! 600 lint-tidy $(MAKE) B=$(B) -k -j$(JOBS) lint-tidy
exit! 600 lint-cppcheck $(MAKE) B=$(B) lint-cppcheck
exit 240 lint-lua $(MAKE) B=$(B) lint-lua
exit 60 edge-cases $(LUA) tests/lint/facts.lua .
exit 60 hardened $(LUA) tests/lint/hardened.lua $(B)/veenad $(B)/veena
$(if $(TOOL_SPECS),busted 300 tools $(call LUA_PATHS,release) $(BUSTED) $(TOOL_SPECS))
$(foreach p,$(call all_units_of,release),cmocka 300 $p $p$(newline))
$(foreach p,$(call all_units_of,asan),cmocka 300 $p $p$(newline))
$(foreach p,$(TSAN_UNITS),cmocka 300 $p $(NO_ASLR) $p$(newline))
$(foreach f,$(FUZZERS),counts 300 replay-$f $(B)/asan/fuzz/$f tests/fuzz/corpus/$(f:fuzz_%=%)$(newline))
counts 300 micro BENCH=$(B)/release/bench $(LUA) tests/bench/micro.lua
busted 300 spec $(call LUA_PATHS,release) $(BUSTED) $(SPECS)
busted 300 spec-asan $(T_ASAN) $(call LUA_PATHS,asan) $(BUSTED) --filter-out=checker $(SPECS)
endef
define newline


endef
# In short they mostly wait, and go side by side, but for the one that takes all there is; in full some compare times.
cluster_lines = $(foreach f,$(CLUSTER_SPECS),busted$(if $(filter full overload_spec,$2 $(basename $(notdir $f))),!) \
	$1 $(basename $(notdir $f)) \
	SCALE=$2 $(call cluster_run,$(call variant_of,$f)) $f$(newline))

CHECK_PROGRAMS = $(call all_units_of,release) $(call all_units_of,asan) $(TSAN_UNITS) $(REPLAYS) \
	$(B)/veenad $(B)/veena $(B)/tsan/veenad $(OLD_VEENAD) $(CLUSTER_HELPERS) $(MICRO_PROGRAMS) \
	$(if 1,$(B)/sim/simulator) \
	$(if 1,$(B)/lib/veena/spec.so $(B)/asan/lib/veena/spec.so)

.PHONY: check check-run check-build faults faults-run
check: deps ## everything once, short: builds, lint, units, fuzz corpora, specs, simulator, clusters
	@$(MAKE) check-run
faults: deps ## the same at full length, with the slow analyzers
	@$(MAKE) faults-run

check-build: $(CHECK_PROGRAMS)

# What does not build is not there to be run, and so counts as failed; -k builds the rest.
build_all = @rm -f $(B)/check/built; \
	if $(MAKE) -k -j$(JOBS) check-build; then touch $(B)/check/built; fi

$(B)/check/log:
	@mkdir -p $@

check-run: $(B)/check/log
	$(build_all)
	$(file >$(B)/check/plan,$(plan_lines))
	$(if 1,$(file >>$(B)/check/plan,counts! 900 sim $(B)/sim/simulator check))
	$(file >>$(B)/check/plan,$(call cluster_lines,300,short))
	@MAKEFLAGS= VEENAD_OLD=$(OLD_VEENAD) $(LUA) tests/tally.lua -j $(JOBS) -o $(B)/check/log $(B)/check/plan

faults-run: $(B)/check/log
	$(build_all)
	$(file >$(B)/check/plan,$(plan_lines))
	$(file >>$(B)/check/plan,exit! 3600 analyze $(MAKE) -k -j$(JOBS) analyze B=$(B))
	$(if 1,$(file >>$(B)/check/plan,counts! 7200 sim env SEEDS=3000 $(B)/sim/simulator check))
	$(file >>$(B)/check/plan,$(call cluster_lines,3600,full))
	@MAKEFLAGS= VEENAD_OLD=$(OLD_VEENAD) $(LUA) tests/tally.lua -j $(JOBS) -o $(B)/check/log $(B)/check/plan
