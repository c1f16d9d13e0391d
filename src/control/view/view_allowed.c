/* cluster:allowed: the placement policy's word on whether a member may hold a partition, asked by other policies.
 * A worker is never allowed a topic that it does not serve.
 *
 * The placement policy is loaded into the asking policy's run, once, with its own modules, and pays from its budget. A
 * fault of it there is not the asker's: the answer is then yes, and the core, which asks again in a run of its own,
 * sees the fault. */
#include <lauxlib.h>

#include "control/view/view_internal.h"
#include "control/view/view_scope.h"

/* Registry keys: the placement policy's table (false if it has no `allowed`), and records by name. */
static const char placement_key, topics_key, members_key;

/* Argument: the view. */
static LUA_JUMPS int load_placement(lua_State *L)
{
	const struct cluster_view *v = lua_touserdata(L, 1);
	cluster_view_load_policy(L, &v->placement);
	cluster_view_inject_fleet(L, v);
	lua_pushliteral(L, "allowed");
	if (lua_rawget(L, -2) == LUA_TFUNCTION)
		lua_pop(L, 1);
	else
		lua_pushboolean(L, 0);
	return 1;
}

static LUA_JUMPS bool has_function(lua_State *L, struct cluster_view *v)
{
	if (!v->placement.text.p || !v->sb)
		return false;
	if (lua_rawgetp(L, LUA_REGISTRYINDEX, &placement_key) == LUA_TNIL) {
		lua_pop(L, 1);
		lua_pushcfunction(L, load_placement);
		lua_pushlightuserdata(L, v);
		const struct sandbox_modules callers = sandbox_use_modules(L, &v->placement.modules);
		if (!sandbox_pcall(L, 1, 1))
			lua_pushboolean(L, 0);
		sandbox_use_modules(L, &callers);
		lua_pushvalue(L, -1);
		lua_rawsetp(L, LUA_REGISTRYINDEX, &placement_key);
	}
	const bool has = lua_istable(L, -1);
	lua_pop(L, 1);
	return has;
}

bool cluster_view_has_allowed(lua_State *L, struct cluster_view *v)
{
	return (v->scope && v->scope->is_mixed) || has_function(L, v);
}

static LUA_JUMPS void push_cache(lua_State *L, const char *key)
{
	if (lua_rawgetp(L, LUA_REGISTRYINDEX, key) == LUA_TTABLE)
		return;
	lua_pop(L, 1);
	lua_newtable(L);
	lua_pushvalue(L, -1);
	lua_rawsetp(L, LUA_REGISTRYINDEX, key);
}

void cluster_view_offer_topic(lua_State *L)
{
	const int index = lua_gettop(L);
	push_cache(L, &topics_key);
	if (lua_istable(L, index) && lua_getfield(L, index, "name") == LUA_TSTRING) {
		lua_pushvalue(L, index);
		lua_rawset(L, -3);
	}
	lua_settop(L, index);
}

/* Member records are cached for the run, because a search asks about the same members for every partition. */
static LUA_JUMPS void push_member(lua_State *L, const struct cluster_view *v, struct str id)
{
	push_cache(L, &members_key);
	if (lua_getfield(L, -1, id.p) == LUA_TNIL) {
		lua_pop(L, 1);
		cluster_view_push_member(L, v, id);
		lua_pushvalue(L, -1);
		lua_setfield(L, -3, id.p);
	}
	lua_remove(L, -2);
}

int cluster_view_allowed(lua_State *L)
{
	enum { CALLER = 5, PLACEMENT };
	struct cluster_view *v = cluster_view_check(L);
	const struct str topic = view_check_name(L, 2), member = view_check_name(L, 4);
	luaL_checkinteger(L, 3);
	lua_settop(L, 4);
	if (!view_member_serves(v, member, topic)) {
		lua_pushboolean(L, 0);
		lua_pushfstring(L, VIEW_NOT_SERVED, member.p, topic.p);
		return 2;
	}
	if (!has_function(L, v)) {
		lua_pushboolean(L, 1);
		return 1;
	}
	cluster_view_push_policy(L);
	lua_rawgetp(L, LUA_REGISTRYINDEX, &placement_key);
	lua_getfield(L, PLACEMENT, "allowed");
	lua_pushvalue(L, 1);
	push_cache(L, &topics_key);
	if (lua_getfield(L, -1, topic.p) == LUA_TNIL) {
		lua_pop(L, 1);
		cluster_view_push_topic(L, v, topic);
	}
	lua_remove(L, -2);
	lua_pushvalue(L, 3);
	push_member(L, v, member);
	cluster_view_use_params(L, PLACEMENT);
	const struct sandbox_modules callers = sandbox_use_modules(L, &v->placement.modules);
	const bool answered = sandbox_pcall(L, 4, 2);
	sandbox_use_modules(L, &callers);
	cluster_view_use_params(L, CALLER);
	if (!answered) {
		lua_pushboolean(L, 1);
		return 1;
	}
	lua_pushboolean(L, lua_toboolean(L, -2));
	lua_replace(L, -3);
	return 2;
}
