/* The object that policies call `cluster`: how it is reached, what it says of itself, where its methods are. */
#include <lauxlib.h>
#include <string.h>

#include "control/view/view_internal.h"
#include "control/view/view_pacing.h"
#include "control/view/view_returns.h"
#include "sandbox/lua_value.h"

void cluster_view_attach(struct cluster_view *v, struct sandbox *sb, struct buf *warnings)
{
	v->sb = sb;
	v->is_trial = warnings != NULL;
	sandbox_set_context(sb, &(struct sandbox_context){ v->now_s, v->index, v->log, warnings });
}

void view_charge(const struct cluster_view *v, lua_State *L, uint64_t work)
{
	if (v->sb)
		sandbox_charge(L, work);
}

struct cluster_view *cluster_view_check(lua_State *L)
{
	struct cluster_view **box = luaL_testudata(L, 1, VIEW_TYPE);
	if (!box)
		luaL_error(L, "call cluster methods with a colon: cluster:method()");
	view_charge(*box, L, VIEW_LOOKUP_WORK);
	arena_reset((*box)->scratch);
	return *box;
}

struct str view_check_name(lua_State *L, int arg)
{
	struct str s;
	s.p = luaL_checklstring(L, arg, &s.len);
	return s;
}

void view_check_read(lua_State *L, int rc)
{
	if (rc != 0 && rc != ERR_NOTFOUND)
		luaL_error(L, "the state could not be read: %s", err_text(rc));
}

static LUA_JUMPS int view_setting(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str name = view_check_name(L, 2);
	enum fsm_setting s;
	enum fsm_fleet_setting fleet;
	if (fsm_setting_find(name, &s))
		lua_pushinteger(L, v->settings[s]);
	else if (fsm_fleet_find(name, &fleet))
		view_push_fleet_setting(L, v, fleet);
	else
		return luaL_error(L, "unknown setting '%s'", name.p);
	return 1;
}

/* random(n): 1..n, the same sequence at the same index. */
static LUA_JUMPS int view_random(lua_State *L)
{
	struct cluster_view *v = cluster_view_check(L);
	const lua_Integer n = luaL_checkinteger(L, 2);
	luaL_argcheck(L, n >= 1, 2, "must be at least 1");
	lua_pushinteger(L, (lua_Integer)rand_below(&v->rand, (uint64_t)n) + 1);
	return 1;
}

static LUA_JUMPS int view_log(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str text = view_check_name(L, 2);
	if (v->sb)
		sandbox_log(L, text);
	return 0;
}

static LUA_JUMPS int view_index(lua_State *L)
{
	struct cluster_view *v = cluster_view_check(L);
	const struct str name = view_check_name(L, 2);
	lua_pushvalue(L, 2);
	if (lua_rawget(L, lua_upvalueindex(1)) != LUA_TNIL) {
		v->was_read = true;
		return 1;
	}
	if (str_is(name, "index"))
		lua_pushinteger(L, (lua_Integer)v->index);
	else if (str_is(name, "now"))
		lua_pushnumber(L, v->now_s);
	else if (str_is(name, "leader"))
		lua_push_str(L, v->leader);
	else if (str_is(name, "params"))
		cluster_view_push_params(L);
	else if (str_is(name, "placement_overrides"))
		view_push_placement_overrides(L, v);
	else if (str_is(name, "has_allowed"))
		lua_pushboolean(L, cluster_view_has_allowed(L, v));
	else if (str_is(name, "term"))
		lua_pushinteger(L, (lua_Integer)v->term);
	else if (str_is(name, "leader_for_s"))
		lua_pushnumber(L, v->leader_for_s);
	else
		return luaL_error(L, "the cluster has no '%s'", name.p);
	return 1;
}

static LUA_JUMPS int view_newindex(lua_State *L)
{
	return luaL_error(L, "the cluster is read-only");
}

static LUA_JUMPS int view_tostring(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	lua_pushfstring(L, "cluster at index %I", (LUAI_UACINT)v->index);
	return 1;
}

void cluster_view_push_metatable(lua_State *L)
{
	static const luaL_Reg methods[] = {
		{ "allowed", cluster_view_allowed },
		{ "setting", view_setting },
		{ "random", view_random },
		{ "log", view_log },
		{ NULL, NULL },
	};
	if (!luaL_newmetatable(L, VIEW_TYPE))
		return;
	luaL_newlib(L, methods);
	luaL_setfuncs(L, view_member_methods, 0);
	luaL_setfuncs(L, view_topic_methods, 0);
	luaL_setfuncs(L, view_place_methods, 0);
	luaL_setfuncs(L, view_bulk_methods, 0);
	luaL_setfuncs(L, view_layout_methods, 0);
	luaL_setfuncs(L, view_rules_methods, 0);
	luaL_setfuncs(L, view_audit_methods, 0);
	luaL_setfuncs(L, view_field_methods, 0);
	luaL_setfuncs(L, view_worklist_methods, 0);
	luaL_setfuncs(L, view_return_methods, 0);
	luaL_setfuncs(L, view_pacing_methods, 0);
	luaL_setfuncs(L, view_outcome_methods, 0);
	luaL_setfuncs(L, view_private_methods, 0);
	lua_pushcclosure(L, view_index, 1);
	lua_setfield(L, -2, "__index");
	lua_pushcfunction(L, view_newindex);
	lua_setfield(L, -2, "__newindex");
	lua_pushcfunction(L, view_tostring);
	lua_setfield(L, -2, "__tostring");
	lua_pushliteral(L, "cluster");
	lua_setfield(L, -2, "__metatable");
}

void cluster_view_push(lua_State *L, struct cluster_view *v)
{
	rand_seed(&v->rand, v->index);
	struct cluster_view **box = lua_newuserdatauv(L, sizeof(*box), 1);
	*box = v;
	cluster_view_push_metatable(L);
	lua_setmetatable(L, -2);
}

struct cluster_view *cluster_view_at(lua_State *L, int index)
{
	struct cluster_view **box = luaL_testudata(L, index, VIEW_TYPE);
	return box ? *box : NULL;
}
