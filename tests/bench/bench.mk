# ---- bench ----

BENCH_PROGRAMS := $(patsubst tests/bench/%.c,$(B)/release/bench/%,$(sort $(wildcard tests/bench/*.c)))
$(BENCH_PROGRAMS): $(B)/release/bench/%: $(B)/release/tests/bench/%.o $(call archives_of,release,control)
	@mkdir -p $(@D)
	$(say) "LD release $@"
	$(Q)$(call linker,release) -o $@ $< $(call group,$(filter %.a,$^)) $(sort -lev -llmdb -lcmocka $(call libs_of,control))

.PHONY: bench
bench: all $(BENCH_PROGRAMS) $(B)/release/lib/proc.so ## measures reads and durable writes against bare bounds
	@$(call LUA_PATHS,release) VEENAD=$(B)/veenad BENCH=$(B)/release/bench $(LUA) tests/bench/bench.lua

MICRO_PROGRAMS := $(B)/release/bench/micro $(B)/release/bench/plan
# WRITE=1 makes what is measured the new baseline.
.PHONY: bench-micro
bench-micro: $(MICRO_PROGRAMS) ## counts the instructions of a request, against the baseline
	@BENCH=$(B)/release/bench $(LUA) tests/bench/micro.lua $(if $(WRITE),--write)

.PHONY: bench-snapshot
bench-snapshot: all $(BENCH_PROGRAMS) $(B)/release/lib/proc.so ## a snapshot under load, a return by one (STATE_MIB=1024 ENTRIES=100000)
	@$(call LUA_PATHS,release) VEENAD=$(B)/veenad BENCH=$(B)/release/bench $(LUA) tests/bench/snapshot.lua
export STATE_MIB ENTRIES

.PHONY: bench-peers deps-peers
deps-peers:
	$(call install_debs,$(BUILD_DEBS) $(PEER_DEBS))
bench-peers: deps-peers all $(BENCH_PROGRAMS) $(B)/release/lib/proc.so ## measures against etcd, Redis and nginx (PART='writes reads' BRIEF=1)
	@$(call LUA_PATHS,release) VEENAD=$(B)/veenad BENCH=$(B)/release/bench $(LUA) tests/bench/peers.lua
