# Build and run veena. `make help` lists the common targets; V=1 prints full commands.
#
# Each variant builds in its own folder under build/. Each folder of src/ is one static archive, and sources are found
# at any depth. The files included at the end add dependencies, packaging, tests, benchmarks and lint.

.DEFAULT_GOAL := all
.DELETE_ON_ERROR:
MAKEFLAGS += --no-builtin-rules --no-print-directory
SHELL := /bin/sh

ifneq ($(shell uname -s),Linux)
$(error veena builds and runs only on Linux, and this is $(shell uname -s). Use a Linux container or virtual machine)
endif

# ---- options; CC, AR, CFLAGS, CPPFLAGS and LDFLAGS have their usual meaning ----

# release, debug (no optimisation) or lto (link-time optimisation). Tests also accept asan and tsan.
VARIANT ?= release
# The build directory.
B ?= build
# Parallel jobs for `make run`, `make test`, `make check` and `make faults`.
JOBS ?= $(shell nproc)
# WERROR=1 turns warnings into errors. CI sets it.
WERROR ?=
PKG_CONFIG ?= pkg-config
# The interpreter of Lua 5.4, whose name differs between distributions.
LUA_NAMES := lua5.4 lua-5.4 lua54 lua
ifeq ($(origin LUA),undefined)
LUA := $(firstword $(shell for n in $(LUA_NAMES); do $$n -v 2>/dev/null | grep -q '^Lua 5\.4' && echo $$n; done) lua5.4)
endif
# CodeMirror 5, for the dashboard's policy editor.
CODEMIRROR ?= /usr/share/javascript/codemirror

# The newest heading of the changelog is the version. Between releases the commit follows it; a tarball has .version.
RELEASE := $(shell awk '/^.. [0-9]+[.]/ { print $$2; exit }' contrib/CHANGELOG.md)
COMMIT = $(shell GIT_OPTIONAL_LOCKS=0 git describe --always --dirty --exclude='*' 2>/dev/null)
VERSION ?= $(or $(shell cat .version 2>/dev/null),$(RELEASE)$(addprefix +,$(COMMIT)))

Q := $(if $(V),,@)
say = $(if $(V),@:,@echo)
quote = '$(subst ','\'',$1)'
# Add -j to a recursive make unless the caller already chose a job count.
parallel = $(if $(filter -j%,$(MAKEFLAGS)),,-j$(JOBS))

# ---- layers, lowest first: a folder links with itself and the folders below it ----

# `gen` holds the generated sources: the embedded files and the version.
FOLDERS := base codec model raft wal store bbolt fsm net node service http sandbox control trial cli daemon gen
VARIANTS := release debug lto asan tsan sim fuzz

below_codec := base
below_model := codec base
below_raft := base
below_wal := base
below_store := model codec base
below_bbolt := model codec base
below_fsm := raft wal store model codec base
below_net := raft wal store model codec base
below_node := net $(below_fsm) fsm
below_service := node $(below_node)
below_http := service $(below_service) gen
below_sandbox := model codec base gen
below_control := sandbox service $(below_service) gen
below_trial := control $(below_control)
below_cli := bbolt trial http $(below_trial)
below_daemon := trial http $(below_trial)

FILES := $(sort $(shell find src lua policies spec tests contrib -name corpus -prune -o -name node_modules -prune \
	-o -type f ! -name '.*' -print))
sources_of = $(filter src/$1/%.c,$(FILES))
# The simulator shares the release objects, except those with deliberate faults or with system calls that it replaces.
SIM_OWN := $(shell grep -rl SIM_FAULT src) $(addprefix src/,base/% wal/% store/% net/% node/%)
object_of = $(2:src/%.c=$(B)/$(if $(filter $(SIM_OWN),$2),$1,$(1:sim=release))/obj/%.o)
objects_of = $(if $(filter gen,$2),$(GEN:%=$(B)/$1/gen/%.o),$(foreach s,$(call sources_of,$2),$(call object_of,$1,$s)))
archives_of = $(foreach f,$2 $(below_$2),$(B)/$1/lib$f.a)

# ---- flags ----

# msgpack-c changed its pkg-config name in version 6.
MSGPACK := $(shell $(PKG_CONFIG) --exists msgpack-c 2>/dev/null && echo msgpack-c || echo msgpack)
LUA_PACKAGE := $(firstword $(shell for n in $(LUA_NAMES); do \
	$(PKG_CONFIG) --exists "$$n >= 5.4 $$n < 5.5" 2>/dev/null && echo $$n; done) lua5.4)
# Query each package alone: one unknown name would empty the whole output.
PKG_INCLUDES := $(patsubst -I%,-isystem %,$(sort $(shell for p in $(LUA_PACKAGE) lmdb $(MSGPACK) openssl libcurl \
	libedit libxxhash libzstd libev libisal; do $(PKG_CONFIG) --cflags-only-I $$p; done 2>/dev/null)))
# The flags for the package $1, or else the library $2. Not every distribution gives each library a pkg-config file.
pkg_libs = $(or $(shell $(PKG_CONFIG) --libs $1 2>/dev/null),-l$2)

WARNINGS := -Wall -Wextra -Wshadow -Wconversion -Wstrict-prototypes -Wmissing-prototypes -Wundef -Wvla
INCLUDES := -Isrc $(PKG_INCLUDES)
# -fPIC lets the same archives serve the programs and the Lua module for specs.
CFLAGS_common := -std=c23 -D_GNU_SOURCE $(WARNINGS) -fno-omit-frame-pointer -fPIC -fno-semantic-interposition \
	-pthread -pipe $(INCLUDES)
FORTIFY := $(if $(findstring _FORTIFY_SOURCE,$(CPPFLAGS) $(CFLAGS)),,-D_FORTIFY_SOURCE=2)
# -g1 is enough for backtraces and profiles, and compiles faster than -g.
CFLAGS_release := -O2 -g1 $(FORTIFY) -fstack-protector-strong
CFLAGS_debug := -O0 -g3
# Link-time optimisation saves about 3% of CPU time and costs a minute per link, so only packages and benchmarks use it.
CFLAGS_lto := $(CFLAGS_release) -flto=auto
CFLAGS_asan := -Og -g1 -fsanitize=address,undefined -fno-sanitize-recover=undefined
CFLAGS_tsan := -Og -g1 -fsanitize=thread
CFLAGS_sim := -O2 -g1 -DVEENA_SIM
LDFLAGS_release := -Wl,-z,relro,-z,now,-z,noexecstack
LDFLAGS_lto := $(LDFLAGS_release) -O2 -flto=auto
LDFLAGS_asan := -fsanitize=address,undefined
LDFLAGS_tsan := -fsanitize=thread

# Code outside the hot paths gets -O1, which compiles in 60% of the time. The lto variant uses -O2 throughout.
COLD := bbolt cli control daemon sandbox trial $(addprefix node/,boot integrity membership snapshot) \
	$(addprefix fsm/,policies recovery remotes retired users) \
	$(addprefix service/,children cluster members policies recovery remotes status users)
$(COLD:%=$(B)/release/obj/%/%.o): private CFLAGS_release += -O1

# $1 is the variant. The caller's flags come last and win, except that assertions always stay on.
compiler = $(CC) $(CFLAGS_common) $(CFLAGS_$1) $(CPPFLAGS) $(CFLAGS) -UNDEBUG
compile = $(call compiler,$1) $(if $(WERROR),-Werror) -MMD -MP -c -o $@ $<
linker = $(CC) $(LDFLAGS_$1) $(CFLAGS) $(LDFLAGS)

LUA_LIBS := $(call pkg_libs,$(LUA_PACKAGE),lua5.4)
EV_LIBS := $(call pkg_libs,libev,ev)
LIBS_base := $(call pkg_libs,libisal,isal) -lunistring
# The codec uses only msgpack-c's packer, which is all in its headers.
LIBS_codec := $(call pkg_libs,libcrypto,crypto)
LIBS_store := $(call pkg_libs,lmdb,lmdb)
LIBS_fsm := $(call pkg_libs,libxxhash,xxhash)
LIBS_net := $(EV_LIBS) $(call pkg_libs,libssl,ssl)
LIBS_service := $(call pkg_libs,libcrypt,crypt)
LIBS_sandbox := $(LUA_LIBS)
LIBS_control := $(call pkg_libs,libzstd,zstd)
LIBS_cli := $(call pkg_libs,libcurl,curl) $(call pkg_libs,libedit,edit)
libs_of = $(sort $(foreach f,$1 $(below_$1),$(LIBS_$f))) -lm -pthread
group = -Wl,--start-group $1 -Wl,--end-group

# ---- programs ----

# The variant that build/veenad and build/veena are copied from.
MAIN := $(or $(filter debug lto,$(VARIANT)),release)
PROGRAMS := $(B)/veenad $(B)/veena $(B)/lib/veena/spec.so

.PHONY: all debug
all: $(PROGRAMS) ## Build the daemon and the command
debug: ## Build them without optimisation, for a debugger
	@$(MAKE) VARIANT=debug all

# Copy and rename, so that a running program does not change under the next build.
$(PROGRAMS): $(B)/%: $(B)/$(MAIN)/% $(B)/variant
	@mkdir -p $(@D)
	$(Q)cp $< $@.tmp && mv $@.tmp $@
$(B)/variant: .FORCE
	$(call keep,$@,$(MAIN))

.PHONY: run
run: deps-run ## Install dependencies, build, and start a single node
	@$(MAKE) $(parallel) all
	@echo
	@echo "veena runs on http://127.0.0.1:7942 until Ctrl-C; its data is in ./veena-data. In another terminal try:"
	@echo
	@echo "  build/veena topics create jobs --stateless --partitions 6"
	@echo "  build/veena worker --topic jobs -- sh -c 'echo running shard \$$SHARD_NUMBER; exec sleep 3600'"
	@echo
	@echo "Start a second worker, and see the shards move at http://127.0.0.1:7942/#/map"
	@echo
	@if [ -t 2 ]; then export VEENA_LOG_LEVEL=$${VEENA_LOG_LEVEL:-warn}; fi; exec $(B)/veenad --dev

# ---- generated sources ----

GEN := bytecode embed manual modules version
EMBEDDED := $(filter lua/%.lua policies/%.lua contrib/openapi.yaml $(addprefix src/http/web/%.,html css js svg),$(FILES))

# A removed file must leave embed.c too, hence the list.
$(B)/gen/embed.c: src/base/embed.lua $(EMBEDDED) $(B)/gen/embed.list $(B)/gen/codemirror.js $(B)/gen/codemirror.css
	$(Q)$(LUA) src/base/embed.lua $(EMBEDDED) $(foreach f,codemirror.js codemirror.css,src/http/web/$f=$(B)/gen/$f) >$@
# Compiling its Lua would take most of the command's start. The test kit in lua/spec is loaded from its source.
COMPILED := $(filter-out lua/spec/% lua/policy/types/%,$(filter lua/%.lua,$(FILES)))
$(B)/gen/bytecode.c: src/base/embed.lua $(COMPILED) $(B)/gen/embed.list
	$(Q)$(LUA) src/base/embed.lua --bytecode $(COMPILED) >$@
# A module is found by its name, which for the short init.lua is not its path.
POLICY_MODULES := $(filter-out %/init.lua,$(filter policies/engine/%.lua policies/rules/%.lua,$(FILES)))
$(B)/gen/modules.c: src/base/embed.lua $(POLICY_MODULES) $(B)/gen/embed.list
	$(Q)$(LUA) src/base/embed.lua --modules $(POLICY_MODULES) >$@
# The users' pages, for `veena help`. Naming the contents page makes a tree without docs/ fail to build.
MANUAL := $(sort docs/README.md lua/spec/README.md contrib/alerts.yml \
	$(shell find docs -name contributing -prune -o -type f -name '[!.]*.md' -print))
$(B)/gen/manual.c: src/base/embed.lua $(MANUAL) $(B)/gen/manual.list
	$(Q)$(LUA) src/base/embed.lua --manual $(MANUAL) >$@
# Installed files have old dates, so only a comparison detects a change.
CODEMIRROR_js := lib/codemirror.js mode/lua/lua.js addon/edit/matchbrackets.js
CODEMIRROR_css := lib/codemirror.css
$(B)/gen/codemirror.js $(B)/gen/codemirror.css: $(B)/gen/codemirror.%: .FORCE
	@mkdir -p $(@D)
	@cat $(addprefix $(CODEMIRROR)/,$(CODEMIRROR_$*)) >$@.tmp || \
		{ echo "veena needs CodeMirror 5: install libjs-codemirror, or set CODEMIRROR to its directory" >&2; exit 1; }
	@if cmp -s $@.tmp $@; then rm $@.tmp; else mv $@.tmp $@; fi
$(B)/gen/version.c: $(B)/gen/version.list
	$(Q)printf '#include "base/embed.h"\n\nconst char embedded_version[] = "%s";\n' '$(VERSION)' >$@

# Write the text $2 to the file $1 only if it differs, so that unchanged values rebuild nothing.
keep = @mkdir -p $(dir $1); text=$(call quote,$2); echo "$$text" | cmp -s - $1 || echo "$$text" >$1
$(B)/gen/embed.list: .FORCE
	$(call keep,$@,$(EMBEDDED))
$(B)/gen/manual.list: .FORCE
	$(call keep,$@,$(MANUAL))
$(B)/gen/version.list: .FORCE
	$(call keep,$@,$(VERSION))

.PHONY: .FORCE
.FORCE:

# ---- objects, archives and programs of each variant ----

define variant_rules
$(B)/$1/obj/%.o: src/%.c $(B)/$1/flags | $(B)/$1/libraries
	@mkdir -p $$(@D)
	$$(say) "CC $1 $$<"
	$$(Q)$$(call compile,$1)

# Tests replace functions of the C library, which the fortified versions would bypass. Unit tests compile without
# optimisation to save time, except the one that includes the Raft sources and runs for long.
$(B)/$1/tests/%.o: tests/%.c $(B)/$1/flags
	@mkdir -p $$(@D)
	$$(say) "CC $1 $$<"
	$$(Q)$$(call compile,$1) -U_FORTIFY_SOURCE -I. $$(if $$(filter-out %/test_raft_faults.c,$$(filter tests/unit/%,$$<)),-O0)

$(B)/$1/gen/%.o: $(B)/gen/%.c $(B)/$1/flags
	@mkdir -p $$(@D)
	$$(Q)$$(call compile,$1)

$(B)/$1/flags: .FORCE
	$$(call keep,$$@,$$(call compiler,$1) $$(LDFLAGS))

$(B)/$1/libraries: contrib/libraries.h $(B)/$1/flags
	$$(Q)$$(filter-out -std=%,$$(call compiler,$1)) -E -o /dev/null $$< && touch $$@

$(B)/$1/veenad: $$(call archives_of,$1,daemon)
	$$(say) "LD $1 $$@"
	$$(Q)$$(call linker,$1) -pie -o $$@ $$(call group,$$^) $$(call libs_of,daemon)

$(B)/$1/veena: $$(call archives_of,$1,cli)
	$$(say) "LD $1 $$@"
	$$(Q)$$(call linker,$1) -pie -o $$@ $$(call group,$$^) $$(call libs_of,cli)

# The policy test kit as a module for busted. Lua's symbols come from the interpreter, and only the opener is exported.
# nodelete keeps the static pools reachable at exit, so that leak reports are accurate.
$(B)/$1/lib/veena/spec.so: $$(call archives_of,$1,trial)
	@mkdir -p $$(@D)
	$$(say) "LD $1 $$@"
	$$(Q)echo '{ global: luaopen_*; local: *; };' >$$@.map
	$$(Q)$$(call linker,$1) -shared -Wl,-z,nodelete -Wl,--version-script=$$@.map \
		-Wl,--undefined=luaopen_veena_spec -o $$@ $$(call group,$$^) $$(filter-out -llua%,$$(call libs_of,trial))
endef
$(foreach v,$(VARIANTS),$(eval $(call variant_rules,$v)))

# $1 variant, $2 folder. The list of objects is a prerequisite, so that a removed source leaves the archive.
# `q` appends, so objects of different subfolders may share a name.
define archive_rules
$(B)/$1/lib$2.a: $(call objects_of,$1,$2) $(B)/$1/$2.list
	$$(Q)rm -f $$@.tmp && $$(AR) qcs $$@.tmp $$(filter %.o,$$^) && mv $$@.tmp $$@
$(B)/$1/$2.list: .FORCE
	$$(call keep,$$@,$(call sources_of,$2))
endef
$(foreach v,$(VARIANTS),$(foreach f,$(FOLDERS),$(eval $(call archive_rules,$v,$f))))
include $(shell find $(VARIANTS:%=$(B)/%) -name '*.d' 2>/dev/null)

PARTS_MK := contrib/deps.mk contrib/packaging.mk tests/tests.mk tests/fuzz/fuzz.mk tests/model/model.mk tests/bench/bench.mk \
	tests/bench/cost/cost.mk \
	tests/lint/lint.mk tests/check.mk contrib/redis/redis.mk contrib/go/go.mk tests/limp/limp.mk tests/mutation/mutation.mk \
	tests/workers/workers.mk tests/connections/connections.mk tests/journeys/journeys.mk contrib/site/site.mk
include $(PARTS_MK)

COMMON_TARGETS := run demo all test check spec cluster lint fmt docs install clean
list_targets = awk -F ':.*\#\# ' '/^($1):.*\#\# /{printf "  make %-15s %s\n", $$1, $$2}' Makefile $(PARTS_MK)

.PHONY: help targets clean
help: ## List the common targets
	@$(foreach t,$(COMMON_TARGETS),$(call list_targets,$t);)
	@echo; echo '`make targets` lists the rest.'
targets: ## List all targets
	@$(call list_targets,[a-z-]+)
clean: ## Remove the build directory
	rm -rf $(B)
