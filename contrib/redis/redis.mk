# The Redis demo, the Redis benchmarks, and the Redis tests that `make check` leaves out.

.PHONY: demo bench-sentinel bench-redis-restart redis-clients redis-random
demo: ## Install dependencies, and run three servers and six Redis agents under load
	$(call install_debs,$(BUILD_DEBS) $(REDIS_DEBS))
	@$(MAKE) $(parallel) all
	@BIN=$(B) exec contrib/redis/demo

bench-sentinel: all $(B)/release/lib/proc.so ## Benchmark Redis failover against Sentinel (SHARDS='1 30' ROUNDS=3 FAULTS=kill DETECT_S=10)
	$(call install_debs,$(TEST_DEBS) $(REDIS_DEBS) $(SENTINEL_DEBS))
	@$(on_idle) $(call LUA_PATHS,release) VEENAD=$(B)/veenad VEENA=$(B)/veena $(LUA) tests/bench/sentinel.lua

bench-redis-restart: all $(B)/release/lib/proc.so ## Benchmark the pause of a large Redis shard in a restart, against an empty one (MB=1024 ROUNDS=5)
	$(call install_debs,$(TEST_DEBS) $(REDIS_DEBS))
	@$(on_idle) $(call LUA_PATHS,release) VEENAD=$(B)/veenad VEENA=$(B)/veena $(LUA) tests/bench/redis_restart.lua

redis-clients: all $(B)/release/lib/proc.so ## Test Redis failover with five client libraries, Celery and BullMQ (needs npm, go, mvn, pip)
	$(Q)mkdir -p $(B)/redis-clients && cp tests/interop/redis-clients/* $(B)/redis-clients
	$(Q)cd $(B)/redis-clients && npm install --ignore-scripts --no-audit --no-fund && go build -o go-redis . && \
		mvn -q -B dependency:copy-dependencies -DoutputDirectory=jars && \
		python3 -m venv venv && venv/bin/pip install -q -r requirements.txt
	$(Q)CLIENTS=$(abspath $(B))/redis-clients $(call cluster_run,release) tests/interop/redis-clients

redis-random: all ## Run the Redis driver under random faults, on each installed server (MINUTES=60 NEW_REDIS=F NEW_VALKEY=F)
	$(call install_debs,$(REDIS_DEBS))
	for server in redis-server $(NEW_REDIS) $(NEW_VALKEY); do \
		REDIS_SERVER=$$server $(B)/veena conformance contrib/redis/conformance.lua --random $(or $(MINUTES),60)m || exit; done
