/* Load chunks and modules, with the globals of the policy that they belong to. */
#include <lauxlib.h>
#include <string.h>

#include "codec/text.h"
#include "codec/utf8.h"
#include "model/policies.h"
#include "sandbox/bytecode_cache.h"
#include "sandbox/coverage.h"
#include "sandbox/sandbox_internal.h"
#include "sandbox/shipped_bytecode.h"
#include "sandbox/source.h"

#define INHERIT_DEPTH_MAX 16
#define WARNINGS_MAX 4096 /* bytes */

static const char globals_key, scopes_key; /* in the registry */

/* A scope holds the state of one policy. A run has two when cluster:allowed loads the placement policy. Its string keys
 * are the loaded modules, and key 1 has its globals. */
static LUA_JUMPS void push_scope(lua_State *L)
{
	const void *id = sandbox_of(L)->run.modules.arg;
	lua_rawgetp(L, LUA_REGISTRYINDEX, &scopes_key);
	if (lua_rawgetp(L, -1, id) == LUA_TNIL) {
		lua_pop(L, 1);
		lua_newtable(L);
		lua_pushvalue(L, -1);
		lua_rawsetp(L, -3, id);
	}
	lua_remove(L, -2);
}

struct sandbox_modules sandbox_use_modules(lua_State *L, const struct sandbox_modules *modules)
{
	struct run *run = &sandbox_of(L)->run;
	const struct sandbox_modules before = run->modules;
	run->modules = *modules;
	budget_end_trust(sandbox_of(L));
	return before;
}

/* ---- globals ---- */

void loader_init(lua_State *L)
{
	library_push_globals(L);
	lua_rawsetp(L, LUA_REGISTRYINDEX, &globals_key);
	lua_newtable(L);
	lua_rawsetp(L, LUA_REGISTRYINDEX, &scopes_key);
}

/* The seed is part of the context, which is set after the run has begun. */
static LUA_JUMPS void seed_once(lua_State *L)
{
	struct run *run = &sandbox_of(L)->run;
	if (run->is_seeded)
		return;
	run->is_seeded = true;
	lua_rawgetp(L, LUA_REGISTRYINDEX, &globals_key);
	lua_getfield(L, -1, "math");
	lua_getfield(L, -1, "randomseed");
	lua_call(L, 0, 0);
	lua_pop(L, 2);
}

static LUA_JUMPS void push_globals(lua_State *L)
{
	push_scope(L);
	if (lua_rawgeti(L, -1, 1) == LUA_TNIL) {
		lua_pop(L, 1);
		lua_rawgetp(L, LUA_REGISTRYINDEX, &globals_key);
		lua_createtable(L, 0, 64);
		library_merge(L, -2, -1);
		lua_copy(L, -1, -2);
		lua_setfield(L, -1, LUA_GNAME);
		lua_pushvalue(L, -1);
		lua_rawseti(L, -3, 1);
	}
	lua_remove(L, -2);
}

/* Serves as __index, and as __newindex, which gets a third argument. */
static LUA_JUMPS int raise_undefined(lua_State *L)
{
	const char *name = lua_type(L, 2) == LUA_TSTRING ? lua_tostring(L, 2) : luaL_typename(L, 2);
	const enum sandbox_error error = lua_gettop(L) > 2 ? SANDBOX_ERROR_GLOBAL_WRITE : SANDBOX_ERROR_GLOBAL_READ;
	return sandbox_raise(L, error, name, "undefined global '%s'", name);
}

void sandbox_restrict_globals(lua_State *L, const char *const *names)
{
	static const luaL_Reg strict[] = { { "__index", raise_undefined },
		                           { "__newindex", raise_undefined },
		                           { NULL, NULL } };
	push_scope(L);
	lua_rawgetp(L, LUA_REGISTRYINDEX, &globals_key);
	lua_newtable(L);
	library_copy(L, -2, names);
	luaL_newlib(L, strict);
	lua_setmetatable(L, -2);
	lua_rawseti(L, -3, 1);
	lua_pop(L, 2);
}

/* ---- warnings ---- */

static void put_warning(struct buf *out, const char *text, const char *const *fields)
{
	buf_printf(out, "%s", text);
	for (; fields && *fields; fields++) {
		char clean[128];
		(void)utf8_copy_clean(clean, sizeof(clean), (struct str){ *fields, strnlen(*fields, sizeof(clean)) });
		buf_printf(out, "\x1f%s", clean);
	}
	buf_putc(out, '\n');
}

void sandbox_warn_with_fields(lua_State *L, const char *message, const char *const *fields)
{
	struct buf *warnings = sandbox_of(L)->run.context.warnings;
	const int top = lua_gettop(L);
	char text[256];
	(void)utf8_copy_clean(text, sizeof(text), (struct str){ message, strnlen(message, sizeof(text)) });
	luaL_getsubtable(L, LUA_REGISTRYINDEX, "veena.warned");
	if (lua_getfield(L, -1, text) == LUA_TNIL) {
		lua_pushboolean(L, 1);
		lua_setfield(L, -3, text);
		if (!warnings)
			sandbox_log(L, str_of(lua_pushfstring(L, "warning: %s", text)));
		else if (warnings->len < WARNINGS_MAX && !strstr(buf_cstr(warnings), text))
			put_warning(warnings, text, fields);
	}
	lua_settop(L, top);
}

void sandbox_warn(lua_State *L, const char *message)
{
	sandbox_warn_with_fields(L, message, NULL);
}

/* ---- chunks ---- */

static LUA_JUMPS void compile(lua_State *L, const char *name, struct str source)
{
	struct sandbox *sb = sandbox_of(L);
	const uint64_t instructions = sb->run.instructions, tables = sb->allocations.tables;
	const bool is_compiled = shipped_bytecode_push(L, name, source) ||
	                         (sb->cache && bytecode_cache_push(sb->cache, L, str_of(name), source));
	if (!is_compiled) {
		lua_pushfstring(L, "@%s", name);
		/* Accept text only: crafted bytecode can escape the VM. */
		if (luaL_loadbufferx(L, source.p, source.len, lua_tostring(L, -1), "t") != LUA_OK)
			lua_error(L);
		lua_remove(L, -2);
		if (sb->cache)
			bytecode_cache_add(sb->cache, L, str_of(name), source);
	}
	/* A run must not depend on whether the cache had the chunk. */
	sb->run.instructions = instructions;
	sb->allocations.tables = tables;
}

/* The registry holds each precompiled chunk under the address of its source. */
bool sandbox_precompile(lua_State *L, const char *chunk_name, struct str source)
{
	const bool is_new = lua_rawgetp(L, LUA_REGISTRYINDEX, source.p) == LUA_TNIL;
	lua_pop(L, 1);
	if (!is_new)
		return false;
	compile(L, chunk_name, text_without_mark(source));
	lua_rawsetp(L, LUA_REGISTRYINDEX, source.p);
	return true;
}

/* A chunk is bound to the globals of one scope, so a run can take it only once. */
static LUA_JUMPS bool take_precompiled(lua_State *L, struct str source)
{
	if (lua_rawgetp(L, LUA_REGISTRYINDEX, source.p) != LUA_TFUNCTION) {
		lua_pop(L, 1);
		return false;
	}
	lua_pushnil(L);
	lua_rawsetp(L, LUA_REGISTRYINDEX, source.p);
	return true;
}

static LUA_JUMPS void push_function(lua_State *L, const char *name, struct str source)
{
	if (source.len > SANDBOX_SOURCE_MAX)
		luaL_error(L, "%s: source of %d bytes is too long; the limit is %d", name, (int)source.len,
		           (int)SANDBOX_SOURCE_MAX);
	if (source_read_marker(source) == SOURCE_UNKNOWN_MARKER)
		sandbox_raise(L, SANDBOX_ERROR_UNKNOWN_API, name, "%s:1: unknown policy API; expected '--!veena 2'",
		              name);
	luaL_checkstack(L, LUA_MINSTACK, name);
	if (!shipped_bytecode_has(name, source)) /* Its comments must not cost a stored policy its budget. */
		sandbox_charge_bytes(L, source.len);
	if (!take_precompiled(L, source))
		compile(L, name, text_without_mark(source));
	if (coverage_is_on())
		coverage_note_chunk(name, source);
	seed_once(L);
	push_globals(L);
	lua_setupvalue(L, -2, 1);
}

void sandbox_push_chunk(lua_State *L, const char *chunk_name, struct str source)
{
	push_function(L, chunk_name, source);
	lua_call(L, 0, 1);
	if (!lua_istable(L, -1))
		return;
	lua_pushvalue(L, -1);
	for (int depth = 0; luaL_getmetafield(L, -1, "__index") != LUA_TNIL; depth++) {
		if (!lua_istable(L, -1) || depth == INHERIT_DEPTH_MAX)
			luaL_error(L, "%s: the returned table may inherit only from a chain of at most %d tables",
			           chunk_name, INHERIT_DEPTH_MAX);
		lua_remove(L, -2);
		library_merge(L, -1, -2);
	}
	lua_pop(L, 1);
}

static LUA_JUMPS void check_plain(lua_State *L, int index)
{
	static const char *const events[] = { "__index", "__len", "__pairs", NULL };
	for (size_t i = 0; events[i] && lua_istable(L, index); i++) {
		if (luaL_getmetafield(L, index, events[i]) != LUA_TNIL)
			luaL_error(L, "%s is not available in the result of a policy: return plain tables", events[i]);
	}
}

void sandbox_check_results(lua_State *L, int count)
{
	const int top = lua_gettop(L);
	if (!sandbox_of(L)->run.uses_metatables)
		return;
	for (int i = top - count + 1; i <= top; i++) {
		if (!lua_istable(L, i))
			continue;
		check_plain(L, i);
		for (lua_pushnil(L); lua_next(L, i); lua_pop(L, 1))
			check_plain(L, -1);
	}
}

/* ---- modules ---- */

static LUA_JUMPS void run_module(lua_State *L, const char *name, struct str source)
{
	struct sandbox *sb = sandbox_of(L);
	const int depth = sb->run.depth;
	for (int i = 0; i < depth; i++) {
		if (sb->loading[i].source == source.p && sb->loading[i].scope == sb->run.modules.arg)
			luaL_error(L, "module '%s' requires itself", name);
	}
	if (depth == REQUIRE_DEPTH_MAX)
		luaL_error(L, "module '%s' is nested too deeply; the limit is %d", name, REQUIRE_DEPTH_MAX);
	sb->loading[depth].source = source.p;
	sb->loading[depth].scope = sb->run.modules.arg;
	sb->run.depth++;
	push_function(L, name, source);
	lua_pushstring(L, name);
	lua_call(L, 1, 1);
	sb->run.depth = depth;
	if (!lua_isnil(L, -1))
		return;
	lua_pop(L, 1);
	lua_pushboolean(L, 1);
}

static const char *explain_missing(struct str name)
{
	const struct str prefix = STR_LIT("lib.");
	const bool is_own = name.len > prefix.len && memcmp(name.p, prefix.p, prefix.len) == 0;
	if (is_own && !rule_policy_module((struct str){ name.p + prefix.len, name.len - prefix.len }))
		return "a module lies directly in lib/, and its name has 1 to 48 characters of a-z 0-9 _";
	return "push lib.NAME with the policy, or put it in lib/ next to the file";
}

int loader_require(lua_State *L)
{
	const struct sandbox_modules *modules = &sandbox_of(L)->run.modules;
	struct str name, source;
	name.p = luaL_checklstring(L, 1, &name.len);
	lua_settop(L, 1);
	push_scope(L);
	lua_pushvalue(L, 1);
	if (lua_rawget(L, 2) != LUA_TNIL)
		return 1;
	if (!modules->find || !modules->find(modules->arg, name, &source))
		return sandbox_raise(L, SANDBOX_ERROR_NO_MODULE, name.p, "no module '%s': %s", name.p,
		                     explain_missing(name));
	run_module(L, name.p, source);
	lua_pushvalue(L, 1);
	lua_pushvalue(L, -2);
	lua_rawset(L, 2);
	return 1;
}

void sandbox_push_module(lua_State *L, const char *name)
{
	lua_pushcfunction(L, loader_require);
	lua_pushstring(L, name);
	lua_call(L, 1, 1);
}

bool sandbox_has_module(lua_State *L, const char *name)
{
	push_scope(L);
	const bool is_loaded = lua_getfield(L, -1, name) != LUA_TNIL;
	lua_pop(L, 2);
	return is_loaded;
}

void sandbox_preload(lua_State *L, const char *name)
{
	sandbox_push_module(L, name);
	lua_pop(L, 1);
}
