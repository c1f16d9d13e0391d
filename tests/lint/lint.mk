# Linters, formatters and static analysis.

C_FILES := $(filter %.c %.h,$(FILES))
LUA_FILES := $(filter %.lua,$(FILES))
# Run the command $2 if the optional tool $1 is installed, and report a skip otherwise.
if_installed = $(Q)if command -v $1 >/dev/null; then $2; else echo "skipped: $1 is not installed"; fi
CLANG_TIDY ?= clang-tidy-22
TIDY_FLAGS = -std=c23 -D_GNU_SOURCE $(INCLUDES) -I.
TIDIED := $(patsubst %/,$(B)/lint/%.tidy,$(sort $(dir $(filter %.c,$(C_FILES)))))

# One run per folder, because starting clang-tidy takes as long as checking a file.
$(foreach f,$(filter %.c,$(C_FILES)),$(eval $(patsubst %/,$(B)/lint/%.tidy,$(dir $f)): $f))
$(B)/lint/%.tidy: .clang-tidy tests/.clang-tidy $(filter %.h,$(C_FILES))
	@mkdir -p $(@D)
	$(Q)$(CLANG_TIDY) --quiet $(filter %.c,$^) -- $(TIDY_FLAGS) $(if $(filter tests/sim%,$*),-DVEENA_SIM) >$@.log 2>&1 && \
		mv $@.log $@ || { cat $@.log; exit 1; }

LINTS := lint-tidy lint-cppcheck lint-arrows lint-format lint-lua lint-types lint-js lint-js-types lint-cycles \
	lint-node-declarations lint-annotations lint-openapi lint-shell lint-chart lint-alerts lint-python lint-workflow lint-clang
.PHONY: lint $(LINTS)
lint: $(LINTS) ## Run all linters
lint-arrows:
	$(Q)$(LUA) tests/lint/lint.lua .
	$(Q)$(LUA) tests/lint/faults.lua .
# Each major version of clang-format formats a few constructs differently, so only one version can be the reference.
CLANG_FORMAT ?= clang-format-14
lint-format:
	$(call if_installed,$(CLANG_FORMAT),$(CLANG_FORMAT) --dry-run -Werror $(C_FILES))
lint-tidy: $(TIDIED)
lint-cppcheck:
	@mkdir -p $(B)/lint/cppcheck
	$(Q)cppcheck -q -j$(JOBS) --cppcheck-build-dir=$(B)/lint/cppcheck --std=c11 --enable=warning,performance,portability \
		--inline-suppr --suppressions-list=tests/lint/cppcheck.txt --error-exitcode=1 -D_GNU_SOURCE -Isrc -I. \
		$(filter %.c,$(C_FILES))
lint-lua:
	$(Q)luacheck -q --no-color $(LUA_FILES)

NEW_FILES = $(filter-out $(file <tests/lint/exempt.txt),$(FILES))
export LUALS ?= lua-language-server
NPM_BIN := tests/node_modules/.bin
TSC := tests/node_modules/typescript-7/bin/tsc
TYPED_LUA = $(filter-out tests/% spec/% %_spec.lua,$(filter %.lua,$(NEW_FILES)))
lint-types:
	$(call if_installed,$(LUALS),tests/lint/types $(B)/lint/types $(TYPED_LUA))
lint-annotations:
	$(Q)$(LUA) tests/lint/annotations.lua $(TYPED_LUA)
lint-js:
	$(call if_installed,$(NPM_BIN)/eslint,$(NPM_BIN)/eslint -c tests/lint/eslint.config.mjs \
		$(filter %.js %.mjs,$(NEW_FILES)))
lint-js-types:
	$(call if_installed,$(TSC),$(TSC) -p tests/lint && $(TSC) -p tests/lint/tsconfig.node.json)

# TypeScript does not read the annotations of an installed package, so the Node package has declarations.
DECLARATIONS := $(B)/lint/declarations/veena.d.mts
emit_declarations = $(TSC) -p tests/lint/tsconfig.declarations.json --outDir $(dir $(DECLARATIONS))
lint-node-declarations:
	$(call if_installed,$(TSC),$(emit_declarations) && { cmp -s $(DECLARATIONS) contrib/node/veena.d.mts || \
		{ echo "contrib/node/veena.d.mts is outdated; run make node-declarations"; exit 1; }; })
.PHONY: node-declarations
node-declarations: ## Regenerate the TypeScript declarations of the Node package
	$(Q)$(emit_declarations) && cp $(DECLARATIONS) contrib/node/veena.d.mts

# The interpreter of a virtual environment with the packages of tests/requirements.txt.
VENV_PYTHON ?=
in_venv = $(if $(VENV_PYTHON),$(Q)$(VENV_PYTHON) -m $1,@echo "skipped: $(firstword $1) needs VENV_PYTHON")
FLAKE8 := flake8 --max-line-length 120
PYTHON_FILES = $(filter contrib/workers/%.py contrib/python/veena/%.py contrib/python/example.py,$(FILES))
lint-python:
	$(call in_venv,$(FLAKE8) $(PYTHON_FILES) tests/workers/rq_jobs.py $(wildcard tests/connections/*.py contrib/site/*.py))
	$(call in_venv,$(FLAKE8) --extend-ignore E402 tests/compat/python) # Patching precedes imports.
	$(call in_venv,mypy --strict --no-error-summary --cache-dir $(B)/lint/mypy $(PYTHON_FILES))

SHELL_FILES = $(shell grep -lE '^\#!/bin/(ba)?sh' .ci/run $(filter-out $(wildcard $(addsuffix *.*,$(sort $(dir $(FILES))))),$(NEW_FILES)))
lint-shell:
	$(Q)shellcheck $(SHELL_FILES)
ACTIONLINT ?= actionlint
lint-workflow:
	$(call if_installed,$(ACTIONLINT),$(ACTIONLINT) $(wildcard .github/workflows/*.yml))
HELM ?= helm
PROMTOOL ?= promtool
lint-chart:
	$(call if_installed,$(HELM),tests/deploy/check-chart $(HELM) $(RELEASE))
lint-alerts:
	$(call if_installed,$(PROMTOOL),$(LUA) tests/deploy/alerts.lua $(PROMTOOL) $(B)/lint/alerts.json)

# The build uses gcc, whose warnings differ from those of clang.
CLANG ?= clang-22
lint-clang:
	$(Q)$(CLANG) $(filter-out -fno-semantic-interposition,$(CFLAGS_common)) -Werror -fsyntax-only \
		$(filter src/%.c,$(C_FILES))

lint-cycles: $(foreach f,service control trial fsm,$(call objects_of,release,$f))
	$(Q)$(LUA) tests/lint/cycles.lua $^

API_TABLES := $(B)/release/api-tables
$(API_TABLES): $(B)/release/tests/openapi/tables.o $(call archives_of,release,http)
	$(Q)$(call linker,release) -o $@ $< $(call group,$(filter %.a,$^)) $(call libs_of,http)
lint-openapi: $(API_TABLES)
	$(Q)$< | $(LUA) tests/openapi/generate.lua
	$(call if_installed,$(NPM_BIN)/redocly,REDOCLY_TELEMETRY=off REDOCLY_SUPPRESS_UPDATE_NOTICE=true \
		$(NPM_BIN)/redocly lint --config tests/openapi/redocly.yaml contrib/openapi.yaml)

# Cluster tests record their responses in this folder when RESPONSES is in their environment.
RESPONSES ?= $(B)/check/responses
.PHONY: openapi-responses
openapi-responses:
	$(call if_installed,$(NPM_BIN)/yaml,node tests/openapi/validate.mjs $(RESPONSES)/*)

# The analyzers of clang and gcc see one file at a time, so they report false positives. tests/lint/analyze_known.lua
# lists those with reasons. gcc's findings depend on its memory layout, so address randomisation is off.
ANALYZED := $(patsubst %.c,$(B)/analyze/%.log,$(filter src/%.c,$(C_FILES)))
# Padding is no fault: a struct's fields are ordered for their readers.
ANALYZER_CHECKS := -*,clang-analyzer-*,-clang-analyzer-security.insecureAPI.DeprecatedOrUnsafeBufferHandling, \
	-clang-analyzer-optin.performance.Padding
# clang's analyzer does not know C23's va_start, and would take every list for uninitialized.
ANALYZER_FLAGS = $(TIDY_FLAGS) -D__builtin_c23_va_start=__builtin_va_start
$(B)/analyze/%.log: %.c $(filter src/%.h,$(C_FILES))
	@mkdir -p $(@D)
	$(say) "ANALYZE $<"
	$(Q)$(CLANG_TIDY) --quiet --config="{Checks: '$(ANALYZER_CHECKS)'}" $< -- $(ANALYZER_FLAGS) >$@.tmp 2>&1 && \
		$(NO_ASLR) $(CC) $(CFLAGS_common) -O1 -fanalyzer -c -o /dev/null $< >>$@.tmp 2>&1 && \
		mv $@.tmp $@ || { cat $@.tmp; exit 1; }

.PHONY: analyze
analyze: $(ANALYZED) ## Run the slow static analyzers of clang and gcc
	$(Q)$(LUA) tests/lint/analyze.lua $(ANALYZED)

.PHONY: fault-table
fault-table: ## Regenerate the table of known faults and their tests
	$(Q)$(LUA) tests/lint/faults.lua . --write

.PHONY: openapi
openapi: $(API_TABLES) ## Regenerate contrib/openapi.yaml and the route reference
	$(Q)$< | $(LUA) tests/openapi/generate.lua --write
docs: openapi

.PHONY: fmt
fmt: ## Format the C sources
	$(Q)$(CLANG_FORMAT) -i $(C_FILES)
