# ---- fuzzing: tests/fuzz/fuzz_<name>.c, corpus in tests/fuzz/corpus/<name>/ ----

FUZZERS := $(patsubst tests/fuzz/%.c,%,$(sort $(wildcard tests/fuzz/fuzz_*.c)))
REPLAYS := $(FUZZERS:%=$(B)/asan/fuzz/%)
# The folder a fuzzer is linked with: FOLDER for fuzz_FOLDER.c and fuzz_FOLDER_NAME.c, otherwise model.
fuzz_folder = $(or $(filter $(FOLDERS),$(word 2,$(subst _, ,$1))),model)
# Its world is that of the unit tests, which has a clock and peers of its own.
fuzz_libs_fuzz_node := -lcmocka -Wl,--allow-multiple-definition
fuzz_libs_fuzz_resp := -llua5.4

# For check: each corpus file once, through gcc's ASan objects and a small main.
define replay_rules
$(B)/asan/fuzz/$1: $(B)/asan/tests/fuzz/$1.o $(B)/asan/tests/fuzz/replay.o \
		$(call archives_of,asan,$(call fuzz_folder,$1))
	@mkdir -p $$(@D)
	$$(say) "LD asan $$@"
	$$(Q)$$(call linker,asan) -o $$@ $$(filter %.o,$$^) $$(call group,$$(filter %.a,$$^)) \
		$$(fuzz_libs_$1) $$(call libs_of,$(call fuzz_folder,$1))
endef
$(foreach f,$(FUZZERS),$(eval $(call replay_rules,$f)))

# For `make fuzz`: libFuzzer is clang's, so everything is compiled once more, in one go for each fuzzer.
fuzz_sources = tests/fuzz/$1.c $(foreach f,$(call fuzz_folder,$1) $(below_$(call fuzz_folder,$1)),\
	$(if $(filter gen,$f),$(GEN:%=$(B)/gen/%.c),$(call sources_of,$f)))
$(B)/fuzz/fuzz_%: $(GEN:%=$(B)/gen/%.c) .FORCE
	@mkdir -p $(@D)
	$(say) "LD fuzz $@"
	$(Q)clang -std=c11 -D_GNU_SOURCE -g -O1 -fsanitize=fuzzer,address,undefined -fno-sanitize-recover=undefined \
		-pthread $(INCLUDES) -I. -o $@ $(call fuzz_sources,fuzz_$*) $(fuzz_libs_fuzz_$*) \
		$(call libs_of,$(call fuzz_folder,fuzz_$*))

.PHONY: fuzz
fuzz: deps-fuzz ## Fuzz each parser for T seconds
	@$(MAKE) $(FUZZERS:%=$(B)/fuzz/%)
	@mkdir -p $(foreach f,$(FUZZERS),$(B)/fuzz/corpus/$(f:fuzz_%=%) tests/fuzz/corpus/$(f:fuzz_%=%))
	@set -e; for f in $(FUZZERS:fuzz_%=%); do echo "fuzz_$$f: $(T) s"; \
		$(B)/fuzz/fuzz_$$f -max_total_time=$(T) -timeout=10 -rss_limit_mb=1024 -print_final_stats=1 \
			-artifact_prefix=$(B)/fuzz/$$f- $(B)/fuzz/corpus/$$f tests/fuzz/corpus/$$f \
			>$(B)/fuzz/$$f.log 2>&1 || { tail -n 60 $(B)/fuzz/$$f.log; exit 1; }; \
		grep -a number_of_executed_units $(B)/fuzz/$$f.log; done
