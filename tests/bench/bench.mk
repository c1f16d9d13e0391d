# Benchmarks. They measure the daemon as it is packaged, with link-time optimisation.

BENCH_VEENAD ?= $(B)/lto/veenad
BENCH_VEENA ?= $(B)/lto/veena
IDLE_PEER := $(if $(filter etcd,$(or $(BUILDS),etcd)),deps-peers)

BENCH_PROGRAMS := $(patsubst tests/bench/%.c,$(B)/release/bench/%,$(sort $(wildcard tests/bench/*.c)))
$(BENCH_PROGRAMS): $(B)/release/bench/%: $(B)/release/tests/bench/%.o $(call archives_of,release,trial)
	@mkdir -p $(@D)
	$(say) "LD release $@"
	$(Q)$(call linker,release) -o $@ $< $(call group,$(filter %.a,$^)) -lcmocka $(call libs_of,trial)

$(B)/release/bench/fleet: $(filter tests/bench/fleet/%,$(FILES)) | deps-go
	$(say) "GO $@"
	$(Q)cd tests/bench/fleet && $(GO_ENV) CGO_ENABLED=0 go build -o $(call quote,$(abspath $@)) .

# Runs a timed benchmark, and warns if the machine is busy.
on_idle = sh tests/bench/warn-if-busy env

MICRO_PROGRAMS := $(B)/release/bench/micro $(B)/release/bench/controller $(B)/release/bench/plan
# WRITE=1 makes what is measured the new baseline.
.PHONY: bench-micro
bench-micro: $(MICRO_PROGRAMS) ## Compare instruction counts with the baseline (WRITE=1 updates it)
	@BENCH=$(B)/release/bench $(LUA) tests/bench/micro.lua $(if $(WRITE),--write)

.PHONY: bench-snapshot
bench-snapshot: all $(BENCH_VEENAD) $(BENCH_PROGRAMS) $(B)/release/lib/proc.so ## Benchmark snapshots under load (STATE_MIB=1024 ENTRIES=100000)
	@$(on_idle) $(call LUA_PATHS,release) VEENAD=$(BENCH_VEENAD) BENCH=$(B)/release/bench $(LUA) tests/bench/snapshot.lua
export STATE_MIB ENTRIES

.PHONY: bench-peers deps-peers
deps-peers:
	$(call install_debs,$(BUILD_DEBS) $(PEER_DEBS))
bench-peers: deps-peers all $(BENCH_VEENAD) $(OLD_VEENAD) $(BENCH_PROGRAMS) $(B)/release/lib/proc.so ## Benchmark against etcd, Redis and nginx (PART='writes reads' BRIEF=1)
	@$(on_idle) $(call LUA_PATHS,release) $(OLD_ENV) VEENAD=$(BENCH_VEENAD) BENCH=$(B)/release/bench $(LUA) tests/bench/peers.lua

.PHONY: bench-breadth
bench-breadth: all $(OLD_VEENAD) $(B)/release/lib/proc.so $(B)/release/api-tables $(B)/release/bench/fleet $(B)/idle-workers
bench-breadth: $(BENCH_VEENAD) $(BENCH_VEENA) $(dir $(BENCH_VEENA))lib/veena/spec.so ## Benchmark every feature at two sizes, and report what grows too fast (SEED=1 PART='http command' FILTER=log)
	$(call install_debs,time)
	@ulimit -n $$(ulimit -Hn); $(on_idle) $(COST_ENV) $(OLD_ENV) VEENAD=$(BENCH_VEENAD) VEENA=$(BENCH_VEENA) \
		IDLE_WORKERS=$(call quote,$(abspath $(B)/idle-workers)) $(LUA) tests/bench/breadth.lua

.PHONY: bench-fleet
bench-fleet: all $(if $(filter etcd,$(or $(BUILDS),etcd)),deps-fleet) $(BENCH_VEENAD) $(OLD_VEENAD) $(B)/release/lib/proc.so $(B)/release/bench/fleet ## Benchmark the controller with simulated brokers (SIZES=100x100000 PART=rack)
	@$(on_idle) $(call LUA_PATHS,release) $(OLD_ENV) BENCH=$(B)/release/bench VEENAD=$(BENCH_VEENAD) $(LUA) tests/bench/fleet.lua

.PHONY: bench-idle-brokers
bench-idle-brokers: all $(IDLE_PEER) $(BENCH_VEENAD) $(OLD_VEENAD) $(B)/release/lib/proc.so $(B)/release/bench/fleet ## Benchmark idle brokers against the last release and etcd (SIZES='12 90')
	@$(on_idle) $(call LUA_PATHS,release) $(OLD_ENV) BENCH=$(B)/release/bench VEENAD=$(BENCH_VEENAD) $(LUA) tests/bench/idle_brokers.lua

.PHONY: bench-rule
bench-rule: all $(BENCH_VEENAD) $(B)/release/lib/proc.so $(B)/release/bench/fleet ## Benchmark a layout rule on one topic among many partitions (PARTITIONS=100000 COPY_S=2)
	@$(on_idle) $(call LUA_PATHS,release) BENCH=$(B)/release/bench VEENAD=$(BENCH_VEENAD) $(LUA) tests/bench/rule.lua

.PHONY: bench-repairs
bench-repairs: $(B)/release/lib/veena/spec.so ## Benchmark the repairs after two brokers die, in simulated time (ROUNDS=3 PARTITIONS=3000)
	@$(call LUA_PATHS,release) $(LUA) tests/bench/repairs.lua

.PHONY: bench-balancer
bench-balancer: $(B)/lto/veena $(OLD_VEENAD) $(B)/release/lib/proc.so ## Compare the balancer with the last release's (PART='plans copies large rest' SIZES='6 12 30 99' DISKS='equal mixed' SEEDS=4)
	@$(on_idle) $(call LUA_PATHS,release) $(OLD_ENV) VEENA=$(B)/lto/veena $(LUA) tests/bench/balancer.lua

.PHONY: bench-reach
bench-reach: all $(B)/release/lib/proc.so ## Count what heartbeats add to the log, which limits a replay (SECONDS_EACH=60)
	@$(call LUA_PATHS,release) VEENAD=$(B)/veenad VEENA=$(B)/veena $(LUA) tests/bench/reach.lua

.PHONY: bench-preview
bench-preview: all $(OLD_VEENAD) $(B)/release/lib/proc.so $(B)/release/bench/fleet ## Benchmark `veena simulate` against the last release (PART='kafka growth' PARTITIONS=100000 ROUNDS=3 BRIEF=1)
	$(call install_debs,time)
	@$(on_idle) $(call LUA_PATHS,release) $(OLD_ENV) BENCH=$(B)/release/bench VEENAD=$(B)/veenad VEENA=$(B)/veena $(LUA) tests/bench/preview.lua

.PHONY: deps-fleet
deps-fleet:
	@command -v "$${ETCD:-etcd}" >/dev/null && command -v h2load >/dev/null || \
		{ echo "etcd or h2load is missing: run make deps-peers, or pass BUILDS='old new'" >&2; exit 2; }

.PHONY: bench-agent
bench-agent: all $(OLD_VEENAD) $(B)/release/lib/proc.so ## Benchmark a large agent against the last release (REPLICAS=10000)
	@$(on_idle) $(call LUA_PATHS,release) $(OLD_ENV) VEENAD=$(B)/veenad VEENA=$(B)/veena $(LUA) tests/bench/agent.lua

.PHONY: bench-failures
bench-failures: all $(B)/release/lib/proc.so ## Benchmark the detection of crashed and broken leaders (PART='crash stalled listing fault calm' ROUNDS=3)
	$(call install_debs,$(TEST_DEBS) $(REDIS_DEBS))
	@$(on_idle) $(call LUA_PATHS,release) VEENAD=$(B)/veenad VEENA=$(B)/veena $(LUA) tests/bench/failures.lua

# Each peer gets its libraries, at the versions of its pom.xml, and its driver in one directory.
PEERS_DIR := $(B)/controllers
.PRECIOUS: $(PEERS_DIR)/%/fetched
$(PEERS_DIR)/%/fetched: tests/bench/controllers/%/pom.xml | deps-controllers
	$(Q)rm -rf $(@D) && mkdir -p $(@D) && cp $< $(@D)
	$(Q)cd $(@D) && mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DoutputDirectory=.
	$(Q)touch $@
$(PEERS_DIR)/%/Commands.class: $(PEERS_DIR)/%/fetched $(wildcard tests/bench/controllers/*.java tests/bench/controllers/*/*.java)
	$(say) "JAVAC $*"
	$(Q)javac --release 25 -Xlint:all -Werror -proc:none -cp '$(@D)/*' -d $(@D) tests/bench/controllers/*.java tests/bench/controllers/$*/*.java

.PHONY: bench-controllers deps-controllers
deps-controllers:
	$(call install_debs,$(BUILD_DEBS) $(CONTROLLER_DEBS))
bench-controllers: deps-controllers all example-broker $(BENCH_VEENAD) $(B)/release/lib/proc.so $(B)/release/bench/fleet
bench-controllers: $(PEERS_DIR)/kafka/Commands.class $(PEERS_DIR)/helix/Commands.class ## Benchmark against Kafka and Helix (PART='crash kafka balance' ROUNDS=3)
	@$(on_idle) $(call LUA_PATHS,release) BENCH=$(B)/release/bench PEERS=$(PEERS_DIR) VEENAD=$(BENCH_VEENAD) VEENA=$(B)/veena \
		$(LUA) tests/bench/controllers.lua

.PHONY: bench-kafka-planner kafka-trial
bench-kafka-planner: deps-controllers all $(PEERS_DIR)/kafka/Commands.class ## Benchmark the Kafka planner against Kafka's own proposal (SEED=1)
	@$(on_idle) $(call LUA_PATHS,release) PEERS=$(PEERS_DIR) VEENA=$(B)/veena $(LUA) tests/bench/kafka_planner.lua
kafka-trial: $(PEERS_DIR)/kafka3/fetched
kafka-trial: deps-controllers all $(B)/release/lib/proc.so $(PEERS_DIR)/kafka/Commands.class ## Try the Kafka planner and its guide on a real Kafka (PART='script zookeeper untidy untidy-zookeeper leaders guide' CAPTURE=dir)
	@$(call LUA_PATHS,release) PEERS=$(PEERS_DIR) VEENA=$(B)/veena _JAVA_OPTIONS=-XX:TieredStopAtLevel=1 \
		$(LUA) tests/bench/kafka_trial.lua
