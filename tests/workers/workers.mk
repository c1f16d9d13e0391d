# Workers of stateless topics: the job runner's test and the benchmark.

$(B)/timed-worker: $(GO_FILES) tests/workers/go.mod tests/workers/main.go
	$(say) "GO $@"
	$(Q)cd tests/workers && $(GO_ENV) CGO_ENABLED=0 go build -o $(call quote,$(abspath $@)) .

$(B)/idle-workers: $(GO_FILES) tests/workers/go.mod tests/workers/idle/main.go
	$(say) "GO $@"
	$(Q)cd tests/workers && $(GO_ENV) CGO_ENABLED=0 go build -o $(call quote,$(abspath $@)) ./idle

check-extended-build upgrade $(if $(strip $(foreach w,worker old_clients,$(findstring $w,$(or $(SPEC),$w)))),cluster): \
	$(B)/example-worker

.PHONY: deps-jobs jobs-test bench-workers bench-deploys
deps-jobs:
	$(call install_debs,$(JOBS_DEBS))
jobs-test: deps-jobs all ## Test the example job runner against PostgreSQL, under faults
	@FAILOVER_S=4 $(B)/veena run tests/workers/jobs.lua

bench-workers: deps-go deps-jobs all $(B)/timed-worker ## Benchmark stateless shards (WORKERS=100 SHARDS=4096 ROUNDS=5)
	@FAILOVER_S=10 $(B)/veena run tests/workers/jobs.lua
	@$(on_idle) $(B)/veena run tests/workers/bench.lua
bench-deploys: all ## Benchmark deploys and faults under `veena worker` (ROWS='rollout reload frozen ...')
	$(call install_debs,$(DEPLOY_BENCH_DEBS))
	@$(on_idle) $(B)/veena run tests/workers/deploys.lua

.PHONY: bench-idle-workers
bench-idle-workers: deps-go $(IDLE_PEER) all $(BENCH_VEENAD) $(OLD_VEENAD) $(B)/release/lib/proc.so $(B)/idle-workers ## Benchmark idle workers, rollouts and pauses against the last release and etcd (SIZES='40 300' PAUSES=4.5)
	@ulimit -n $$(ulimit -Hn); $(on_idle) $(call LUA_PATHS,release) $(OLD_ENV) IDLE_WORKERS=$(B)/idle-workers \
		BENCH=$(B)/release/bench VEENAD=$(BENCH_VEENAD) $(LUA) tests/bench/idle_workers.lua

.PHONY: bench-tenants
bench-tenants: deps-go all $(BENCH_VEENAD) $(OLD_VEENAD) $(B)/release/lib/proc.so $(B)/idle-workers ## Benchmark thousands of tenants, and rollouts beside other fleets (SIZES='500 5000' PARTS='tenants services brokers')
	@ulimit -n $$(ulimit -Hn); $(on_idle) $(call LUA_PATHS,release) $(OLD_ENV) IDLE_WORKERS=$(B)/idle-workers \
		BENCH=$(B)/release/bench VEENAD=$(BENCH_VEENAD) $(LUA) tests/bench/tenants.lua

.PHONY: bench-warmups
bench-warmups: deps-go all $(BENCH_VEENAD) $(OLD_VEENAD) $(B)/release/lib/proc.so $(B)/example-worker ## Compare the pauses of shards that need a warm-up with the last release's (WARM_S=15)
	@$(on_idle) $(call LUA_PATHS,release) $(OLD_ENV) VEENAD=$(BENCH_VEENAD) VEENA=$(B)/veena $(LUA) tests/bench/warmups.lua
