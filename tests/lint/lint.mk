# ---- lint ----

C_FILES := $(filter %.c %.h,$(FILES))
LUA_FILES := $(filter %.lua,$(FILES))
TIDY_FLAGS = -std=c11 -D_GNU_SOURCE $(INCLUDES) -I.
TIDIED := $(patsubst %.c,$(B)/lint/%.tidy,$(filter %.c,$(C_FILES)))

# A file is looked at again when it or a header changed.
$(B)/lint/%.tidy: %.c .clang-tidy tests/.clang-tidy $(filter %.h,$(C_FILES))
	@mkdir -p $(@D)
	$(Q)clang-tidy --quiet $< -- $(TIDY_FLAGS) $(if $(filter tests/sim/%,$<),-DVEENA_SIM) >$@.log 2>&1 && mv $@.log $@ || \
		{ cat $@.log; exit 1; }

# It cannot follow a variable that a called function fills: gcc, clang and ASan do that better.
CPPCHECK_NOT := --suppress=uninitvar --suppress=legacyUninitvar --suppress=ctuuninitvar --suppress=arrayIndexThenCheck

.PHONY: lint lint-arrows lint-format lint-tidy lint-cppcheck lint-lua
lint: lint-arrows lint-format lint-tidy lint-cppcheck lint-lua ## include arrows, rooms, bans, format, tidy, cppcheck
lint-arrows:
	$(Q)$(LUA) tests/lint/lint.lua .
	$(Q)$(LUA) tests/lint/faults.lua .
	$(Q)$(LUA) tests/lint/openapi.lua .
lint-format:
	$(Q)clang-format --dry-run -Werror $(C_FILES)
lint-tidy: $(TIDIED)
lint-cppcheck:
	@mkdir -p $(B)/lint/cppcheck
	$(Q)cppcheck -q -j$(JOBS) --cppcheck-build-dir=$(B)/lint/cppcheck --std=c11 --enable=warning,performance,portability \
		--inline-suppr $(CPPCHECK_NOT) --error-exitcode=1 -D_GNU_SOURCE -Isrc -I. \
		$(filter %.c,$(C_FILES))
lint-lua:
	$(Q)luacheck -q --no-color $(LUA_FILES)

# The slow analyzers, clang's and gcc's. Both follow a path through one file and guess what lies beyond; the findings
# that were looked at and are none stand with their reasons in tests/lint/analyze_known.lua. gcc's finds more or less by
# where its memory lies, which is why that must not change.
ANALYZED := $(patsubst %.c,$(B)/analyze/%.log,$(filter src/%.c,$(C_FILES)))
ANALYZER_CHECKS := -*,clang-analyzer-*,-clang-analyzer-security.insecureAPI.DeprecatedOrUnsafeBufferHandling
$(B)/analyze/%.log: %.c $(filter src/%.h,$(C_FILES))
	@mkdir -p $(@D)
	$(say) "ANALYZE $<"
	$(Q)clang-tidy --quiet --config="{Checks: '$(ANALYZER_CHECKS)'}" $< -- $(TIDY_FLAGS) >$@.tmp 2>&1 && \
		$(NO_ASLR) $(CC) $(filter-out -Werror,$(CFLAGS_common)) -O1 -fanalyzer -c -o /dev/null $< >>$@.tmp 2>&1 && \
		mv $@.tmp $@ || { cat $@.tmp; exit 1; }

.PHONY: analyze
analyze: $(ANALYZED) ## the slow analyzers: clang's, and gcc's -fanalyzer
	$(Q)$(LUA) tests/lint/analyze.lua $(ANALYZED)

.PHONY: fault-table
fault-table: ## writes the table of known faults and their tests into tests/README.md
	$(Q)$(LUA) tests/lint/faults.lua . --write

.PHONY: openapi
openapi: ## writes contrib/openapi.yaml from the routing table
	$(Q)$(LUA) tests/lint/openapi.lua . --write

.PHONY: fmt
fmt: ## formats the C sources in place
	$(Q)clang-format -i $(C_FILES)
