# Benchmarks of how cost grows. docs/contributing/benchmarks.md describes them.

COST_PROGRAMS := $(B)/release/lib/proc.so $(B)/release/api-tables
COST_ENV = $(call LUA_PATHS,release) BENCH=$(B)/release/bench API_TABLES=$(B)/release/api-tables
count_turns = $(COST_ENV) VEENAD=$(B)/veenad $(LUA) tests/bench/cost/turns.lua

$(B)/release/bench/turns: $(B)/release/tests/bench/cost/turns.o $(call archives_of,release,trial) $(B)/release/libhttp.a
	@mkdir -p $(@D)
	$(say) "LD release $@"
	$(Q)$(call linker,release) -o $@ $< $(call group,$(filter %.a,$^)) $(sort -lcmocka $(call libs_of,trial))

.PHONY: bench-waits bench-routes bench-wakeups bench-turns
bench-waits: $(B)/release/bench/fleet ## Benchmark how long each read route holds up a heartbeat (PARTITIONS=200000)
bench-routes: ## Benchmark the bytes that a route watcher receives when a worker joins
bench-wakeups: ## Benchmark the CPU time of a write beside 1,000 idle workers (ROUNDS=15)
bench-waits bench-routes bench-wakeups: bench-%: all $(BENCH_VEENAD) $(COST_PROGRAMS)
	@ulimit -n $$(ulimit -Hn); $(on_idle) $(COST_ENV) VEENAD=$(BENCH_VEENAD) $(LUA) tests/bench/cost/$*.lua

bench-turns: $(B)/release/bench/turns $(COST_PROGRAMS) ## Check the instructions of each read route on a small, degraded cluster
	@$(count_turns)
