/* Reads the field `recent` of a description: what the rebalance has started in the last hour. */
#include <lauxlib.h>

#include "trial/spec_internal.h"

static LUA_JUMPS int64_t read_recent_number(lua_State *L, const char *name)
{
	spec_check_type(L, lua_gettop(L), "an item of `recent`", name, VIEW_TYPE_INTEGER);
	lua_getfield(L, -1, name);
	const lua_Integer value = lua_tointeger(L, -1);
	if (value < 0)
		luaL_error(L, "`%s` of an item of `recent` must not be negative", name);
	lua_pop(L, 1);
	return value;
}

void spec_read_recent(lua_State *L, struct spec_cluster *c)
{
	static const char *const names[] = { "age_s", "moves", "bytes", "transfers", NULL };
	const int top = lua_gettop(L);
	const bool is_given = lua_getfield(L, 1, "recent") == LUA_TTABLE;
	for (lua_Integer i = 1; is_given && lua_rawgeti(L, top + 1, i) != LUA_TNIL; i++, lua_pop(L, 1)) {
		if (!lua_istable(L, -1) || i > RECENT_MINUTES_MAX)
			luaL_error(L, "`recent` must list at most %d tables such as { age_s = 30, transfers = 2 }",
			           RECENT_MINUTES_MAX);
		spec_check_record(L, c, lua_gettop(L), "an item of `recent`", names);
		struct recent_total *total = &c->recent.minutes[c->recent.count++];
		total->at_s = c->view.leader_for_s - (double)read_recent_number(L, "age_s");
		total->moves = read_recent_number(L, "moves");
		total->bytes = read_recent_number(L, "bytes");
		total->transfers = read_recent_number(L, "transfers");
	}
	lua_settop(L, top);
}
