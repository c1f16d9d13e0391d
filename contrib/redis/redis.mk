# The Redis demo, and the comparison with Sentinel.

.PHONY: demo bench-sentinel redis-clients
demo: ## Install dependencies, and run three servers and six Redis agents under load
	$(call install_debs,$(BUILD_DEBS) $(REDIS_DEBS))
	@$(MAKE) $(parallel) all
	@BIN=$(B) exec contrib/redis/demo

bench-sentinel: all $(B)/release/lib/proc.so ## Benchmark Redis failover against Sentinel (SHARDS='1 30' ROUNDS=3 FAULTS=kill DETECT_S=10)
	$(call install_debs,$(TEST_DEBS) $(REDIS_DEBS) $(SENTINEL_DEBS))
	@$(call LUA_PATHS,release) VEENAD=$(B)/veenad VEENA=$(B)/veena $(LUA) tests/bench/sentinel.lua

redis-clients: all $(B)/release/lib/proc.so ## Test Redis failover with ioredis, node-redis, go-redis, Jedis and Lettuce (needs npm, go, mvn)
	$(Q)mkdir -p $(B)/redis-clients && cp tests/interop/redis-clients/* $(B)/redis-clients
	$(Q)cd $(B)/redis-clients && npm install --ignore-scripts --no-audit --no-fund && go build -o go-redis . && \
		mvn -q -B dependency:copy-dependencies -DoutputDirectory=jars
	$(Q)CLIENTS=$(abspath $(B))/redis-clients $(call cluster_run,release) tests/interop/redis-clients/clients_spec.lua
