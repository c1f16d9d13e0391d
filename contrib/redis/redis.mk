# The Redis demo, and the comparison with Sentinel.

.PHONY: demo bench-sentinel
demo: ## Install dependencies, and run three servers and six Redis agents under load
	$(call install_debs,$(BUILD_DEBS) $(REDIS_DEBS))
	@$(MAKE) $(parallel) all
	@BIN=$(B) exec contrib/redis/demo

bench-sentinel: all $(B)/release/lib/proc.so ## Benchmark Redis failover against Sentinel (SHARDS='1 30' ROUNDS=5)
	$(call install_debs,$(TEST_DEBS) $(REDIS_DEBS) $(SENTINEL_DEBS))
	@$(call LUA_PATHS,release) VEENAD=$(B)/veenad VEENA=$(B)/veena $(LUA) tests/bench/sentinel.lua
