/* The globals of policies. A function is Lua's own unless that would be unbounded or nondeterministic. Whatever is
 * left out raises an error that names the restriction. */
#include <inttypes.h>
#include <lauxlib.h>
#include <lualib.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "sandbox/sandbox_internal.h"

static const char string_meta_key;

/* ---- restrictions ---- */

static LUA_JUMPS int raise_restriction(lua_State *L)
{
	const char *name = lua_touserdata(L, lua_upvalueindex(1)), *reason = lua_touserdata(L, lua_upvalueindex(2));
	return sandbox_raise(L, SANDBOX_ERROR_UNAVAILABLE, name, "%s is not available in policies: %s", name, reason);
}

static LUA_JUMPS void push_restriction(lua_State *L, const char *name, const char *reason)
{
	lua_pushlightuserdata(L, (void *)(uintptr_t)name);
	lua_pushlightuserdata(L, (void *)(uintptr_t)reason);
	lua_pushcclosure(L, raise_restriction, 2);
}

void library_restrict(lua_State *L, const char *name, const char *reason)
{
	const char *dot = strchr(name, '.');
	push_restriction(L, name, reason);
	lua_setfield(L, -2, dot ? dot + 1 : name);
}

/* Replaces the value on top with an empty table that has it as __index, and that rejects writes and iteration. */
static LUA_JUMPS void make_proxy(lua_State *L, const char *name, const char *reason)
{
	lua_newtable(L);
	lua_createtable(L, 0, 4);
	lua_rotate(L, -3, -1);
	lua_setfield(L, -2, "__index");
	push_restriction(L, name, reason);
	lua_pushvalue(L, -1);
	lua_setfield(L, -3, "__newindex");
	lua_setfield(L, -2, "__pairs");
	lua_pushboolean(L, 0);
	lua_setfield(L, -2, "__metatable");
	lua_setmetatable(L, -2);
}

static LUA_JUMPS void restrict_library(lua_State *L, const char *name, const char *reason)
{
	push_restriction(L, name, reason);
	make_proxy(L, name, reason);
	lua_setfield(L, -2, name);
}

static LUA_JUMPS void add_restrictions(lua_State *L)
{
	static const char use_require[] = "load code with require";
	library_restrict(L, "collectgarbage", "memory is freed after each run");
	library_restrict(L, "dofile", use_require);
	library_restrict(L, "load", use_require);
	library_restrict(L, "loadfile", use_require);
	library_restrict(L, "warn", "use print");
	restrict_library(L, "coroutine", "a run has one thread");
	restrict_library(L, "debug", "faults already carry a traceback");
	restrict_library(L, "io", "use print to write to the decision's log");
	restrict_library(L, "package", use_require);
}

/* ---- basic functions ---- */

int library_charged_call(lua_State *L)
{
	if (lua_type(L, 1) == LUA_TSTRING)
		sandbox_charge_bytes(L, lua_rawlen(L, 1));
	return library_call_wrapped(L);
}

/* A number that replaces the address of a value. Values other than tables get theirs on first use. */
static LUA_JUMPS uint64_t identity_of(lua_State *L, int arg)
{
	if (lua_istable(L, arg))
		return budget_table_serial(L, arg);
	luaL_getsubtable(L, LUA_REGISTRYINDEX, "veena.identities");
	lua_pushvalue(L, arg);
	const bool known = lua_rawget(L, -2) != LUA_TNIL;
	const uint64_t id = known ? (uint64_t)lua_tointeger(L, -1) : ++sandbox_of(L)->allocations.tables;
	lua_copy(L, arg, -1);
	lua_pushinteger(L, (lua_Integer)id);
	lua_rawset(L, -3);
	lua_pop(L, 1);
	return id;
}

void library_push_text(lua_State *L, int arg)
{
	const int top = lua_gettop(L);
	if (sandbox_is_null(L, arg)) {
		lua_pushliteral(L, "null");
	} else if (lua_isstring(L, arg) || !lua_topointer(L, arg) ||
	           luaL_getmetafield(L, arg, "__tostring") != LUA_TNIL) {
		luaL_tolstring(L, arg, NULL);
	} else {
		char id[24];
		snprintf(id, sizeof(id), "0x%08" PRIx64, identity_of(L, arg));
		const bool named = luaL_getmetafield(L, arg, "__name") == LUA_TSTRING;
		lua_pushfstring(L, "%s: %s", named ? lua_tostring(L, -1) : luaL_typename(L, arg), id);
	}
	lua_copy(L, -1, top + 1);
	lua_settop(L, top + 1);
}

static LUA_JUMPS int lib_tostring(lua_State *L)
{
	luaL_checkany(L, 1);
	library_push_text(L, 1);
	return 1;
}

static LUA_JUMPS int lib_print(lua_State *L)
{
	const int count = lua_gettop(L);
	luaL_Buffer b;
	luaL_buffinit(L, &b);
	for (int i = 1; i <= count; i++) {
		sandbox_charge(L, 1);
		library_push_text(L, i);
		luaL_addvalue(&b);
		if (i < count)
			luaL_addchar(&b, '\t');
	}
	sandbox_log(L, (struct str){ luaL_buffaddr(&b), luaL_bufflen(&b) });
	return 0;
}

static LUA_JUMPS int lib_setmetatable(lua_State *L)
{
	static const char *const forbidden[] = { "__gc", "__mode", NULL };
	for (size_t i = 0; forbidden[i] && lua_istable(L, 2); i++) {
		lua_pushstring(L, forbidden[i]);
		if (lua_rawget(L, 2) != LUA_TNIL)
			return sandbox_raise(L, SANDBOX_ERROR_UNAVAILABLE, forbidden[i],
			                     "%s is not available in policies: it depends on garbage collection",
			                     forbidden[i]);
		lua_pop(L, 1);
	}
	budget_enable_metatables(L);
	return library_call_wrapped(L);
}

/* Scripts must not reach the host's metatables, where they could add __gc. */
static LUA_JUMPS int lib_getmetatable(lua_State *L)
{
	luaL_checkany(L, 1);
	if (lua_type(L, 1) == LUA_TSTRING)
		lua_rawgetp(L, LUA_REGISTRYINDEX, &string_meta_key);
	else if (!lua_istable(L, 1) || library_has_array_mark(L, 1))
		lua_pushnil(L);
	else
		return library_call_wrapped(L);
	return 1;
}

/* Upvalue 1 is the table of standard globals. */
static LUA_JUMPS int lib_require(lua_State *L)
{
	if (lua_getfield(L, lua_upvalueindex(1), luaL_checkstring(L, 1)) == LUA_TTABLE)
		return 1;
	return loader_require(L);
}

static LUA_JUMPS int lib_randomseed(lua_State *L)
{
	if (lua_gettop(L) == 0)
		lua_pushinteger(L, (lua_Integer)sandbox_of(L)->run.context.seed);
	lua_pushvalue(L, lua_upvalueindex(1));
	lua_insert(L, 1);
	lua_call(L, lua_gettop(L) - 1, LUA_MULTRET);
	return lua_gettop(L);
}

static LUA_JUMPS int lib_misuse(lua_State *L)
{
	return luaL_error(L, "%s", luaL_checkstring(L, 1));
}

/* warn(message, { code = CODE, goal = NAME }). Stored policies may pass anything as the second argument. */
static LUA_JUMPS int lib_warn(lua_State *L)
{
	static const char *const names[] = { "code", "goal", "hook", "rule" };
	const char *fields[2 * ARRAY_LEN(names) + 1] = { NULL };
	const char *message = luaL_checkstring(L, 1);
	const bool has_fields = lua_istable(L, 2);
	for (size_t i = 0, count = 0; has_fields && i < ARRAY_LEN(names); i++) {
		lua_pushstring(L, names[i]);
		if (lua_rawget(L, 2) != LUA_TSTRING)
			continue;
		fields[count++] = names[i];
		fields[count++] = lua_tostring(L, -1);
	}
	sandbox_warn_with_fields(L, message, fields);
	return 0;
}

static LUA_JUMPS void add_libraries(lua_State *L)
{
	static const luaL_Reg veena[] = {
		{ "glob", library_glob }, { "misuse", lib_misuse }, { "warn", lib_warn }, { NULL, NULL }
	};
	library_push_string(L);
	lua_setfield(L, -2, "string");
	library_push_utf8(L);
	lua_setfield(L, -2, "utf8");
	library_push_os(L);
	lua_setfield(L, -2, "os");
	table_push(L);
	lua_setfield(L, -2, "table");
	luaL_requiref(L, LUA_MATHLIBNAME, luaopen_math, 0);
	library_wrap(L, -1, "randomseed", lib_randomseed);
	library_wrap(L, -1, "max", library_charge_arguments);
	library_wrap(L, -1, "min", library_charge_arguments);
	lua_setfield(L, -2, "math");
	lua_getfield(L, -1, "veena");
	luaL_setfuncs(L, veena, 0);
	lua_pop(L, 1);
}

void library_push_globals(lua_State *L)
{
	static const char *const stock[] = { "_VERSION", "assert", "error",  "ipairs", "rawequal", "rawget",
		                             "rawlen",   "rawset", "select", "type",   NULL };
	static const luaL_Reg ours[] = {
		{ "print", lib_print },
		{ "tostring", lib_tostring },
		{ "xpcall", library_xpcall },
		{ NULL, NULL },
	};
	luaL_requiref(L, LUA_GNAME, luaopen_base, 0);
	luaL_newlib(L, ours);
	library_copy(L, -2, stock);
	library_wrap(L, -2, "getmetatable", lib_getmetatable);
	library_wrap(L, -2, "setmetatable", lib_setmetatable);
	library_wrap(L, -2, "tonumber", library_charged_call);
	lua_remove(L, -2);
	library_add_common(L);
	lua_pushvalue(L, -1);
	lua_pushcclosure(L, lib_require, 1);
	lua_setfield(L, -2, "require");
	keys_add(L);
	add_libraries(L);
	add_restrictions(L);
	read_only_init(L);

	lua_pushliteral(L, "");
	lua_getmetatable(L, -1);
	make_proxy(L, "changing or listing the string metatable", "add methods to the string table");
	lua_rawsetp(L, LUA_REGISTRYINDEX, &string_meta_key);
	lua_pop(L, 1);
}
