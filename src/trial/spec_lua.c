/* The half of veena.spec that is Lua: lua/spec/NAME.lua is `require "veena.spec.NAME"`, and returns a function. */
#include <lauxlib.h>
#include <stdio.h>
#include <string.h>

#include "base/embed.h"
#include "base/mem.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

#define FOLDER "lua/spec/"

/* Upvalue: the embedded file. */
static LUA_JUMPS int load_module(lua_State *L)
{
	const struct embedded_file *f = lua_touserdata(L, lua_upvalueindex(1));
	char chunk[96];
	snprintf(chunk, sizeof(chunk), "=%s", f->name);
	if (luaL_loadbufferx(L, f->data, f->len, chunk, "t") != LUA_OK)
		return lua_error(L);
	lua_call(L, 0, 1);
	return 1;
}

/* Into package.preload, so that no file on LUA_PATH takes their place. */
static LUA_JUMPS void offer_modules(lua_State *L)
{
	luaL_getsubtable(L, LUA_REGISTRYINDEX, LUA_PRELOAD_TABLE);
	for (size_t i = 0; i < embedded_file_count; i++) {
		const struct embedded_file *f = &embedded_files[i];
		const size_t len = strlen(f->name), before = strlen(FOLDER), behind = strlen(".lua");
		if (strncmp(f->name, FOLDER, before) != 0 || len <= before + behind)
			continue;
		lua_pushliteral(L, "veena.spec.");
		lua_pushlstring(L, f->name + before, len - before - behind);
		lua_concat(L, 2);
		lua_pushlightuserdata(L, (void *)(uintptr_t)f);
		lua_pushcclosure(L, load_module, 1);
		lua_rawset(L, -3);
	}
	lua_pop(L, 1);
}

int spec_require(lua_State *L)
{
	const char *name = luaL_checkstring(L, 1);
	luaL_getsubtable(L, LUA_REGISTRYINDEX, LUA_LOADED_TABLE);
	if (lua_getfield(L, -1, name) != LUA_TNIL)
		return 1;
	luaL_getsubtable(L, LUA_REGISTRYINDEX, LUA_PRELOAD_TABLE);
	lua_getfield(L, -1, name);
	lua_call(L, 0, 1);
	lua_pushvalue(L, -1);
	lua_setfield(L, -5, name);
	return 1;
}

void spec_push_function(lua_State *L, const char *module, const char *name)
{
	lua_pushcfunction(L, spec_require);
	lua_pushstring(L, module);
	lua_call(L, 1, 1);
	lua_getfield(L, -1, name);
	lua_remove(L, -2);
}

/* Upvalue: the name of the module. Loaded at the first call, since it requires veena.spec itself. */
static LUA_JUMPS int call_module(lua_State *L)
{
	const int nargs = lua_gettop(L);
	lua_getglobal(L, "require");
	lua_pushvalue(L, lua_upvalueindex(1));
	lua_call(L, 1, 1);
	lua_insert(L, 1);
	lua_call(L, nargs, LUA_MULTRET);
	return lua_gettop(L);
}

/* veena.shipped(kind): that policy as this build carries it. */
static LUA_JUMPS int shipped(lua_State *L)
{
	enum policy_kind kind;
	const char *name = luaL_checkstring(L, 1);
	if (!policy_kind_find(str_of(name), &kind) || !policy_shipped(kind).p)
		return luaL_error(L, "no built-in policy '%s'", name);
	lua_settop(L, 2);
	lua_pushcfunction(L, spec_policy_new);
	lua_createtable(L, 0, 2);
	lua_set_str(L, "source", policy_shipped(kind));
	lua_pushfstring(L, "%s.lua", name);
	lua_setfield(L, -2, "name");
	lua_pushvalue(L, 2);
	lua_call(L, 2, 1);
	return 1;
}

/* veena.kinds has the rows of the policy kind table by position and by name; veena.settings lists setting names. */
static LUA_JUMPS void add_tables(lua_State *L)
{
	lua_newtable(L);
	for (int k = 0; k < POLICY_KIND_COUNT; k++) {
		lua_newtable(L);
		lua_set_str(L, "name", str_of(policy_kinds[k].name));
		lua_set_str(L, "fn", str_of(policy_kinds[k].function));
		lua_set_str(L, "subject", str_of(policy_kinds[k].subject));
		lua_set_str(L, "idle", str_of(policy_kinds[k].idle));
		lua_pushvalue(L, -1);
		lua_setfield(L, -3, policy_kinds[k].name);
		lua_rawseti(L, -2, k + 1);
	}
	lua_setfield(L, -2, "kinds");
	lua_newtable(L);
	for (int s = 0; s < FSM_SETTING_COUNT; s++) {
		lua_pushstring(L, fsm_settings[s].name);
		lua_rawseti(L, -2, s + 1);
	}
	lua_setfield(L, -2, "settings");
	struct cluster_view defaults = { 0 };
	fsm_fleet_inherit(&defaults.fleet, STR_LIT(""), STR_LIT(""));
	lua_newtable(L);
	for (enum fsm_fleet_setting s = 0; s < FSM_FLEET_COUNT; s++) {
		view_push_fleet_setting(L, &defaults, s);
		lua_setfield(L, -2, fsm_fleet_settings[s].name);
	}
	lua_setfield(L, -2, "fleet_defaults");
	lua_newtable(L);
	for (const char *const *name = view_rule_params; *name; name++)
		lua_set_bool(L, *name, true);
	lua_setfield(L, -2, "rule_params");
}

void spec_add_lua(lua_State *L)
{
	static const char *const functions[] = {
		"settle", "check", "score", "simulate", "brokers", "timeline", "replay"
	};
	offer_modules(L);
	add_tables(L);
	lua_pushcfunction(L, shipped);
	lua_setfield(L, -2, "shipped");
	for (size_t i = 0; i < ARRAY_LEN(functions); i++) {
		lua_pushfstring(L, "veena.spec.%s", functions[i]);
		lua_pushcclosure(L, call_module, 1);
		lua_setfield(L, -2, functions[i]);
	}
}
