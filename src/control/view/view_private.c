/* The methods of the view that only the engine may call. Any release can change them.
 *
 * Each name begins with `engine_`, by which a push recognises a use and warns of it. Add every new method that exists
 * for the engine here, because policies may rely on all others. */
#include <lauxlib.h>
#include <math.h>

#include "control/sandbox/lua_value.h"
#include "control/view/view_internal.h"

/* Takes the limit out of the arguments, and runs `method` under it. */
static LUA_JUMPS int call_within_limit(lua_State *L, lua_CFunction method)
{
	const lua_Number limit = luaL_checknumber(L, 2);
	const struct cluster_view *v = cluster_view_at(L, 1);
	luaL_argcheck(L, v && v->sb, 1, "is not the cluster of a policy's run");
	luaL_argcheck(L, limit >= 1 && limit <= (lua_Number)INT32_MAX, 2, "out of range");
	luaL_checktype(L, 3, LUA_TFUNCTION);
	lua_remove(L, 2);
	sandbox_limit_call(v->sb, (uint64_t)limit);
	const int results = method(L);
	sandbox_limit_call(v->sb, 0);
	return results;
}

/* engine_try_layout(limit, f, ...) is try_layout, but the call fails after `limit` instructions. */
static LUA_JUMPS int try_layout(lua_State *L)
{
	return call_within_limit(L, view_try_layout);
}

/* engine_try_rule(limit, f, ...) is the same for try_rule. */
static LUA_JUMPS int try_rule(lua_State *L)
{
	return call_within_limit(L, view_try_rule);
}

/* engine_refusal() returns what in the policy's own code made the last try_read_only fail, or nothing: the name of a
 * library function, or "" for an assignment. The second result is its place, as in "layout.lua:3". */
static LUA_JUMPS int refusal(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct sandbox_refusal *last = v->sb ? sandbox_last_refusal(v->sb) : NULL;
	if (!last)
		return 0;
	lua_pushstring(L, last->function);
	lua_pushstring(L, last->place);
	return 2;
}

/* engine_balances_bytes() returns whether the active rebalance policy evens out bytes with the goal `load`. */
static LUA_JUMPS int balances_bytes(lua_State *L)
{
	lua_pushboolean(L, !cluster_view_check(L)->ignores_bytes);
	return 1;
}

/* engine_layout_sources() returns a list with the sources of the pushed layout and of its modules. */
static LUA_JUMPS int layout_sources(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str_map *lib = v->layout.lib;
	lua_newtable(L);
	if (!v->layout.text.p)
		return 1;
	lua_push_str(L, v->layout.text);
	lua_rawseti(L, -2, 1);
	for (size_t i = 0; lib && i < lib->count; i++) {
		lua_push_str(L, lib->items[i].value);
		lua_rawseti(L, -2, (lua_Integer)i + 2);
	}
	return 1;
}

/* engine_recent(seconds) returns { moves, bytes, transfers, known_s } for that period; see recent.h. */
static LUA_JUMPS int recent(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const double period_s = luaL_checknumber(L, 2);
	const struct recent_total sum = recent_sum(v->recent, v->leader_for_s, period_s);
	lua_createtable(L, 0, 4);
	lua_set_integer(L, "moves", sum.moves);
	lua_pushnumber(L, (lua_Number)sum.bytes);
	lua_setfield(L, -2, "bytes");
	lua_set_integer(L, "transfers", sum.transfers);
	lua_set_integer(L, "known_s", (int64_t)fmax(0, fmin(fmin(period_s, RECENT_S), v->leader_for_s)));
	return 1;
}

/* engine_set_copy_rate(member, rate, rule) replaces the setting max_copy_rate for that member, until the next plan. */
static LUA_JUMPS int set_copy_rate(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct fsm_setting_info *setting = &fsm_settings[FSM_SETTING_MAX_COPY_RATE];
	struct view_copy_rate given = { .rate = luaL_checkinteger(L, 3) };
	luaL_argcheck(L, given.rate >= setting->least && given.rate <= setting->most, 3, "out of range");
	snprintf(given.member, sizeof(given.member), "%s", luaL_checkstring(L, 2));
	snprintf(given.rule, sizeof(given.rule), "%s", luaL_checkstring(L, 4));
	if (!v->copy_rates || !fsm_members_find(v->members, str_of(given.member)))
		return 0;
	/* A policy can begin several passes in one run, and the first one counts. */
	const struct view_copy_rate *earlier = (const void *)v->copy_rates->data;
	for (size_t i = 0; i < v->copy_rates->len / sizeof(given); i++) {
		if (strcmp(earlier[i].member, given.member) == 0)
			return 0;
	}
	buf_put(v->copy_rates, &given, sizeof(given));
	return 0;
}

const luaL_Reg view_private_methods[] = {
	{ "engine_recent", recent },
	{ "engine_set_copy_rate", set_copy_rate },
	{ "engine_try_layout", try_layout },
	{ "engine_try_rule", try_rule },
	{ "engine_refusal", refusal },
	{ "engine_balances_bytes", balances_bytes },
	{ "engine_layout_sources", layout_sources },
	{ NULL, NULL },
};
