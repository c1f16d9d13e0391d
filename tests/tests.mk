# The test suites, each with its own target. check.mk runs them together.

# Seconds for `make chaos`, `make soak` and each target of `make fuzz`.
T ?= 30
# Debian's /usr/bin/busted runs under the default `lua`, which is often 5.1.
BUSTED := $(LUA) /usr/bin/busted

# ---- unit tests: tests/unit/<folder>/test_<folder>_<file>.c, each a program of its own ----

unit_sources_of = $(filter tests/unit/$1/%.c,$(FILES))
unit_programs_of = $(patsubst tests/unit/$2/%.c,$(B)/$1/unit/%,$(call unit_sources_of,$2))
all_units_of = $(foreach f,$(FOLDERS),$(call unit_programs_of,$1,$f))
# Only what crosses threads gains anything under TSan.
TSAN_UNITS := $(patsubst %.c,$(B)/tsan/unit/%,$(notdir $(shell grep -lsF '<pthread.h>' tests/unit/*/*.c)))

# The tests' own code need not be fast, and compiles in half the time.
$(B)/release/tests/unit/%.o: private CFLAGS_release += -Og

# The references that our MessagePack codec and HTTP parser are compared with.
TEST_LIBS_codec := $(call pkg_libs,$(MSGPACK),msgpackc)
TEST_LIBS_http := -lhttp_parser

# gold links the hundreds of test programs in half the time.
FAST_LD := $(if $(shell command -v ld.gold),-fuse-ld=gold)

# $1 variant, $2 folder. The tests of control push policies, which takes the trial runs.
define unit_rules
$(call unit_programs_of,$1,$2): $(B)/$1/unit/%: $(B)/$1/tests/unit/$2/%.o $(call archives_of,$1,$(2:control=trial))
	@mkdir -p $$(@D)
	$$(say) "LD $1 $$@"
	$$(Q)$$(call linker,$1) $$(FAST_LD) -o $$@ $$< $$(call group,$$(filter %.a,$$^)) -lcmocka $$(TEST_LIBS_$2) \
		$$(call libs_of,$2)
endef
$(foreach v,$(VARIANTS),$(foreach f,$(FOLDERS),$(eval $(call unit_rules,$v,$f))))

# cmocka catches SIGSEGV before ASan sees it, unless ASan insists. Sizes from outside go through mem_try_alloc, and its
# refusal is what the tests want to see.
export ASAN_OPTIONS := handle_segv=2:detect_leaks=1:allocator_may_return_null=1
export UBSAN_OPTIONS := print_stacktrace=1
export TSAN_OPTIONS := halt_on_error=1:allocator_may_return_null=1:history_size=4
# gcc's TSan cannot live with the widest address randomisation; where setarch is not allowed it is not needed.
NO_ASLR := $(if $(filter ok,$(shell setarch -R echo ok 2>/dev/null)),setarch -R)
runner_tsan := $(NO_ASLR)

# unit-<folder> builds and runs the tests of one folder, for VARIANT.
define unit_target
.PHONY: unit-$1
unit-$1: $(filter $(or $(addprefix %/,$(ONLY)),%),$(call unit_programs_of,$(VARIANT),$1))
	@status=0; for t in $$^; do \
		$(runner_$(VARIANT)) $$$$t || { echo "$$$$t: failed" >&2; status=1; }; \
	done; exit $$$$status
endef
$(foreach f,$(FOLDERS),$(eval $(call unit_target,$f)))

.PHONY: unit
unit: $(addprefix unit-,$(FOLDERS)) ## Run the unit tests (ONLY=test_name, VARIANT=asan or tsan)

# ---- interop: the real bbolt and bcrypt, in Go ----

$(B)/interop/bolt $(B)/interop/htpasswd: $(B)/interop/%: tests/interop/%.go
	@mkdir -p $(@D)
	$(Q)GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE=$(abspath $(B))/interop/cache go build -o $@ $<
$(B)/interop/mirror: $(B)/release/tests/interop/mirror.o $(call archives_of,release,bbolt)
	@mkdir -p $(@D)
	$(Q)$(call linker,release) -o $@ $< $(call group,$(filter %.a,$^)) $(call libs_of,bbolt)

.PHONY: interop deps-interop
deps-interop:
	$(call install_debs,$(BUILD_DEBS) $(INTEROP_DEBS))
interop: deps-interop ## Exchange files with Go's bbolt, etcd and bcrypt (TREES=100 TOPICS=100000 PARTS=10)
	@$(MAKE) $(B)/interop/bolt $(B)/interop/mirror $(B)/veena $(B)/interop/htpasswd \
		$(B)/release/unit/test_service_bcrypt
	@mkdir -p $(B)/interop/files
	@DIR=$(B)/interop/files BOLT=$(B)/interop/bolt MIRROR=$(B)/interop/mirror VEENA=$(B)/veena \
		HTPASSWD=$(B)/interop/htpasswd BCRYPT=$(B)/release/unit/test_service_bcrypt \
		TREES=$(or $(TREES),100) TOPICS=$(or $(TOPICS),100000) PARTS=$(or $(PARTS),10) \
		$(LUA) tests/interop/interop.lua

# ---- simulator: the daemon's objects with its own clock, network and disk ----

SIM_SOURCES := $(filter tests/sim/%.c,$(FILES))
SIM_SCENARIOS := tests/sim/servers.c $(filter %/scenario.c,$(SIM_SOURCES))
# Every application passes the check of the committed prefix; a sync takes its time; several control planes register.
$(B)/sim/simulator: $(SIM_SOURCES:%.c=$(B)/sim/%.o) $(call archives_of,sim,daemon)
	$(say) "LD sim $@"
	$(Q)$(call linker,sim) -o $@ -Wl,--wrap=fsm_apply,--wrap=wal_sync,--wrap=svc_set_control \
		-Wl,--wrap=svc_set_placer,--wrap=svc_set_schema_judge,--wrap=svc_set_policy_asker \
		$(filter %.o,$^) $(call group,$(filter-out %/libdaemon.a,$(filter %.a,$^))) $(call libs_of,daemon) -ldl

.PHONY: sim sim-seed sim-faults sim-renew
sim: $(B)/sim/simulator ## Simulate SEEDS clusters, starting at seed FIRST (SCENARIO=servers, brokers or workers)
	$(B)/sim/simulator run
sim-seed: $(B)/sim/simulator ## Replay one SEED with its trace (FAULT=NAME enables a deliberate fault)
	$(B)/sim/simulator seed $(SEED)
sim-faults: $(B)/sim/simulator ## Find a seed that catches each deliberate fault
	$(B)/sim/simulator faults
sim-renew: $(B)/sim/simulator ## Replace the recorded seeds that no longer catch their deliberate fault
	$(B)/sim/simulator recorded | $(LUA) tests/sim/renew_seeds.lua $(SIM_SCENARIOS)
	$(call if_installed,$(CLANG_FORMAT),$(CLANG_FORMAT) -i $(SIM_SCENARIOS))
export FIRST SEEDS WORKERS FAULT SCENARIO

# ---- specs and cluster tests ----

# XDG_CONFIG_HOME hides the developer's contexts, so that no test can reach a real cluster through one.
LUA_PATHS = XDG_CONFIG_HOME=$(call quote,$(abspath $(B))/config) \
	LUA_PATH='lua/?.lua;tests/?.lua;;' LUA_CPATH='$(B)/$1/lib/?.so;$(B)/release/lib/?.so;;'
SPECS := spec contrib/policies
CLUSTER_SPECS := $(filter tests/cluster/specs/%_spec.lua,$(FILES))
# The paths of the cluster specs with the names $1, in that order. A name is unique among all folders.
cluster_specs = $(foreach n,$1,$(or $(filter %/$n_spec.lua,$(CLUSTER_SPECS)),$(error no cluster spec is named $n_spec.lua)))
# SPEC may name a folder of cluster specs, or leave the folder out, as in tests/cluster/topics_spec.lua.
expand_spec = $(or $(filter $(1:%/=%)/% $(if $(filter tests/cluster/,$(dir $1)),%/$(notdir $1)),$(CLUSTER_SPECS)),$1)
ifdef SPEC
override SPEC := $(foreach s,$(SPEC),$(call expand_spec,$s))
endif
# What the tree is checked with is tested too.
TOOL_SPECS := $(sort $(wildcard tests/*_spec.lua tests/lint/*_spec.lua))

# Spawning, signals, waiting, ports and clocks for the cluster tests: Debian has no lua-posix for 5.4.
$(B)/release/lib/proc.so: $(B)/release/tests/cluster/native/proc.o
	@mkdir -p $(@D)
	$(Q)$(call linker,release) -shared -o $@ $<
# Preloaded libraries: a cut network, a hanging or failing disk; a mock resolver; a child that stops before exec;
# cheap password hashes.
PRELOADS := $(patsubst %,$(B)/release/lib/%.so,faults resolver frozen_fork cheap_hashes)
$(PRELOADS): $(B)/release/lib/%.so: $(B)/release/tests/cluster/native/%.o
	@mkdir -p $(@D)
	$(Q)$(call linker,release) -shared -o $@ $< -ldl
# Writes and reads Narad's files.
$(B)/release/lib/bolt.so: $(B)/release/tests/cluster/native/bolt.o $(call archives_of,release,bbolt)
	@mkdir -p $(@D)
	$(Q)$(call linker,release) -shared -o $@ $< $(call group,$(filter %.a,$^)) $(call libs_of,bbolt)
CLUSTER_HELPERS := $(B)/release/lib/proc.so $(PRELOADS) $(B)/release/lib/bolt.so

# Upgrade tests run against the newest release in tests/releases.txt, built from git history. FROM=COMMIT selects
# another commit, and OLD_TREE=DIR a tree that is already built. Without either, those tests report a skip.
FROM ?= $(shell awk 'END { print $$2 }' tests/releases.txt)
OLD_COMMIT := $(shell git rev-parse -q --verify --short '$(FROM)^{commit}' 2>/dev/null)
# Tests build it without optimisation, to save time. Benchmarks need it optimised like the build they compare it with.
OLD_FLAGS := $(if $(filter bench%,$(MAKECMDGOALS)),-O2 -flto=auto)
OLD_DIR := $(B)/from$(if $(OLD_FLAGS),-lto)
OLD_TREE ?= $(if $(OLD_COMMIT),$(OLD_DIR)/$(OLD_COMMIT))
OLD_VEENAD := $(if $(OLD_TREE),$(OLD_TREE)/build/veenad)
OLD_ENV = $(if $(OLD_TREE),OLD_TREE=$(OLD_TREE) VEENAD_OLD=$(OLD_TREE)/build/veenad OLD_VEENA=$(OLD_TREE)/build/veena)
RELEASE_SPECS := $(call cluster_specs,release member_directories outdated_policies old_clients health)
$(OLD_DIR)/%/build/veenad:
	$(say) "BUILD $*"
	$(Q)mkdir -p $(OLD_DIR)/$* && git archive $* | tar x -C $(OLD_DIR)/$*
	$(Q)$(MAKE) -C $(OLD_DIR)/$* B=build VARIANT=release COMMIT=$* CC=$(call quote,$(CC)) WARNINGS=-w \
		CFLAGS_release='-g0 $(OLD_FLAGS)' LDFLAGS_release='$(OLD_FLAGS)' \
		build/veena build/veenad build/lib/veena/spec.so >$(OLD_DIR)/$*.log

# $1: the variant of the daemon. What several threads share is looked at by the thread sanitizer.
cluster_run = $(call LUA_PATHS,release) VEENAD=$(B)/$1/veenad VEENA=$(B)/veena $(OLD_ENV) $(runner_$1) $(BUSTED)
variant_of = $(if $(filter %/threads_spec.lua,$1),tsan,release)

.PHONY: spec cluster
spec: $(B)/release/lib/veena/spec.so ## Run the policy specs (SPEC=file, FILTER=words)
	$(call LUA_PATHS,release) $(BUSTED) --output=TAP $(if $(FILTER),--filter='$(FILTER)') $(or $(SPEC),$(SPECS))
cluster: all $(B)/$(VARIANT)/veenad $(CLUSTER_HELPERS) $(OLD_VEENAD) ## Run the cluster tests (SCALE=full, SPEC=file, FILTER=words, VARIANT=tsan)
	$(call cluster_run,$(VARIANT)) --output=TAP $(if $(FILTER),--filter='$(FILTER)') $(or $(SPEC),tests/cluster/specs)

.PHONY: docs
docs: all $(CLUSTER_HELPERS) ## Regenerate docs/reference from the programs
	REWRITE=1 $(call cluster_run,release) --output=TAP tests/cluster/specs/manual/reference_spec.lua

.PHONY: upgrade
upgrade: all $(CLUSTER_HELPERS) $(OLD_VEENAD) ## Open the data of every release, and test a rolling upgrade from the last (FROM=commit)
	@test -n "$(OLD_TREE)" || { echo "commit $(FROM) is not in this clone; fetch it or set OLD_TREE" >&2; exit 2; }
	$(call cluster_run,release) --output=TAP $(RELEASE_SPECS)

.PHONY: compat
compat: all $(CLUSTER_HELPERS) $(B)/release/lib/veena/spec.so $(OLD_VEENAD) ## Run the last release's specs, policies and driver, and compare interfaces (FROM=commit)
	$(call cluster_run,release) --output=TAP $(if $(FILTER),--filter='$(FILTER)') tests/compat

.PHONY: fixtures
fixtures: all $(CLUSTER_HELPERS) $(OLD_VEENAD) ## Write what tests/fixtures/VERSION lacks, with the last release in tests/releases.txt
	$(Q)cd $(OLD_TREE)/contrib/go && $(GO_ENV) go build -o ../../build/ ./cmd/example-broker
	$(call LUA_PATHS,release) $(OLD_ENV) $(LUA) tests/fixtures/write.lua

.PHONY: chaos
chaos: all $(CLUSTER_HELPERS) ## Inject faults into servers, then into brokers, for T seconds each
	SEED=$(or $(SEED),$(shell date +%s)) CHAOS_S=$(T) $(call LUA_PATHS,release) VEENAD=$(B)/veenad VEENA=$(B)/veena $(BUSTED) --output=TAP \
		--filter-out=0.1.0 $(call cluster_specs,chaos durability)
	$(B)/veena conformance contrib/go/cmd/example-broker/conformance.lua --random $(T)s
	$(B)/veena conformance contrib/datanode/conformance.lua --random $(T)s

.PHONY: soak
soak: all $(CLUSTER_HELPERS) ## Load a cluster for T seconds and fail if its resource use grows
	$(call LUA_PATHS,release) VEENAD=$(B)/veenad $(LUA) tests/cluster/programs/soak.lua $(T)
