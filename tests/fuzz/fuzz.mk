# ---- fuzzing: tests/fuzz/fuzz_<name>.c, corpus in tests/fuzz/corpus/<name>/ ----

FUZZERS := $(patsubst tests/fuzz/%.c,%,$(sort $(wildcard tests/fuzz/fuzz_*.c)))
REPLAYS := $(FUZZERS:%=$(B)/asan/fuzz/%)
# The folder a fuzzer is linked with: FOLDER for fuzz_FOLDER.c and fuzz_FOLDER_NAME.c, otherwise model. Those of
# control also use the test kit.
fuzz_folder = $(patsubst control,trial,$(or $(filter $(FOLDERS),$(word 2,$(subst _, ,$1))),model))
# Its world is that of the unit tests, which has a clock and peers of its own.
fuzz_libs_fuzz_node := -lcmocka -Wl,--allow-multiple-definition

# $1 fuzzer, $2 variant, $3 program, $4 extra objects
define fuzzer_rules
$3: $(B)/$2/tests/fuzz/$1.o $4 $(call archives_of,$2,$(call fuzz_folder,$1))
	@mkdir -p $$(@D)
	$$(say) "LD $2 $$@"
	$$(Q)$$(call linker,$2) -o $$@ $$(filter %.o,$$^) $$(call group,$$(filter %.a,$$^)) \
		$$(fuzz_libs_$1) $$(call libs_of,$(call fuzz_folder,$1))
endef
# CI replays each corpus file once. `make fuzz` needs libFuzzer, which only clang has.
$(foreach f,$(FUZZERS),$(eval $(call fuzzer_rules,$f,asan,$(B)/asan/fuzz/$f,$(B)/asan/tests/fuzz/replay.o)))
$(foreach f,$(FUZZERS),$(eval $(call fuzzer_rules,$f,fuzz,$(B)/fuzz/$f)))
$(B)/fuzz/%: override CC = $(CLANG)
CFLAGS_fuzz := $(CFLAGS_asan) -fsanitize=fuzzer-no-link
LDFLAGS_fuzz := $(LDFLAGS_asan) -fsanitize=fuzzer

.PHONY: fuzz
fuzz: deps-fuzz ## Fuzz each parser for T seconds
	@$(MAKE) $(parallel) $(FUZZERS:%=$(B)/fuzz/%)
	@mkdir -p $(foreach f,$(FUZZERS),$(B)/fuzz/corpus/$(f:fuzz_%=%) tests/fuzz/corpus/$(f:fuzz_%=%))
	@set -e; for f in $(FUZZERS:fuzz_%=%); do echo "fuzz_$$f: $(T) s"; \
		$(B)/fuzz/fuzz_$$f -max_total_time=$(T) -timeout=10 -rss_limit_mb=1024 -print_final_stats=1 \
			-artifact_prefix=$(B)/fuzz/$$f- $(B)/fuzz/corpus/$$f tests/fuzz/corpus/$$f \
			>$(B)/fuzz/$$f.log 2>&1 || { tail -n 60 $(B)/fuzz/$$f.log; exit 1; }; \
		grep -a number_of_executed_units $(B)/fuzz/$$f.log; done
