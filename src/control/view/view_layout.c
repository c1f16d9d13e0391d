/* Run a pushed layout inside the run of another policy. Only the engine calls these methods.
 *
 * The layout has its own modules and globals, and pays from the caller's budget. `in_layout` stays set if its code ends
 * the run, so that the host can record the fault against it. */
#include <lauxlib.h>
#include <string.h>

#include "control/view/view_internal.h"
#include "sandbox/lua_value.h"

/* layout() returns the layout's table, the operator's overrides, and whether the run is a trial. For the built-in
 * layout it returns nothing. */
static LUA_JUMPS int view_layout(lua_State *L)
{
	struct cluster_view *v = cluster_view_check(L);
	if (!v->layout.text.p || !v->sb)
		return 0;
	v->in_layout = true;
	const struct sandbox_modules callers = sandbox_use_modules(L, &v->layout.modules);
	cluster_view_load_policy(L, &v->layout);
	sandbox_use_modules(L, &callers);
	v->in_layout = false;
	lua_push_json(L, v->layout.params.len ? v->layout.params : STR_LIT("{}"));
	lua_pushboolean(L, v->is_trial);
	return 3;
}

static LUA_JUMPS int call_layout(lua_State *L, bool is_protected)
{
	struct cluster_view *v = cluster_view_at(L, 1);
	luaL_argcheck(L, v && v->sb && v->layout.text.p, 1, "has no layout");
	const uint64_t before = sandbox_instructions(v->sb);
	const bool was_in_layout = v->in_layout;
	luaL_checktype(L, 2, LUA_TFUNCTION);
	v->in_layout = true;
	const struct sandbox_modules callers = sandbox_use_modules(L, &v->layout.modules);
	if (is_protected)
		lua_pushboolean(L, !sandbox_pcall_traced(L, lua_gettop(L) - 2, 1));
	else
		lua_call(L, lua_gettop(L) - 2, 2);
	sandbox_use_modules(L, &callers);
	v->in_layout = was_in_layout;
	lua_pushinteger(L, (lua_Integer)(sandbox_instructions(v->sb) - before));
	lua_replace(L, 1);
	return 3;
}

/* call_layout(f, ...) returns the instructions that the call took, and its first two results. */
static LUA_JUMPS int view_call_layout(lua_State *L)
{
	return call_layout(L, false);
}

/* try_layout(f, ...) returns the instructions, the result or the error's message, and whether it is an error. An
 * exhausted budget still ends the run. */
int view_try_layout(lua_State *L)
{
	return call_layout(L, true);
}

/* try_read_only(f, ...) returns the instructions that the call took, and then true and its result, or false if it has
 * failed or could have had an effect. An exhausted budget ends the run, and is the layout's fault. */
static LUA_JUMPS int view_try_read_only(lua_State *L)
{
	struct cluster_view *v = cluster_view_at(L, 1);
	luaL_argcheck(L, v && v->sb, 1, "has no sandbox");
	luaL_checktype(L, 2, LUA_TFUNCTION);
	const uint64_t before = sandbox_instructions(v->sb);
	const bool was_in_layout = v->in_layout;
	v->in_layout = true;
	lua_pushboolean(L, sandbox_call_read_only(L, lua_gettop(L) - 2));
	v->in_layout = was_in_layout;
	lua_replace(L, 1);
	lua_pushinteger(L, (lua_Integer)(sandbox_instructions(v->sb) - before));
	lua_insert(L, 1);
	return lua_gettop(L);
}

/* reachable(last, ...) returns the instructions that it took, and the set of the tables that a read-only call can reach
 * from the values, unless they are too many. The set is `last`, an earlier result, if nothing in that state has
 * changed. The hash stays hidden in the set, because it depends on addresses. */
static LUA_JUMPS int view_reachable(lua_State *L)
{
	const int last = 2, set = 3;
	const struct cluster_view *v = cluster_view_check(L);
	uint64_t hash;
	luaL_argcheck(L, v->sb, 1, "has no sandbox");
	luaL_checkany(L, set);
	const uint64_t before = sandbox_instructions(v->sb);
	const bool is_complete = sandbox_push_reachable(L, lua_gettop(L) - last, &hash);
	const bool is_same = lua_istable(L, last) && lua_rawgeti(L, last, 0) == LUA_TUSERDATA &&
	                     lua_rawlen(L, -1) == sizeof(hash) &&
	                     memcmp(lua_touserdata(L, -1), &hash, sizeof(hash)) == 0;
	memcpy(lua_newuserdatauv(L, sizeof(hash), 0), &hash, sizeof(hash));
	lua_rawseti(L, set, 0);
	lua_pushinteger(L, (lua_Integer)(sandbox_instructions(v->sb) - before));
	if (!is_complete)
		return 1;
	lua_pushvalue(L, is_same ? last : set);
	return 2;
}

/* hook_failed(message, goal, hook) reports an error that the run survives. Only the first one of a run is kept. */
static LUA_JUMPS int view_hook_failed(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const char *message = luaL_checkstring(L, 2);
	const char *goal = luaL_optstring(L, 3, ""), *hook = luaL_optstring(L, 4, "");
	if (v->sb && v->layout.text.p && v->hook_fault && v->hook_fault->kind == SANDBOX_OK) {
		sandbox_describe_error(L, message, v->hook_fault);
		snprintf(v->hook_fault->hook, sizeof(v->hook_fault->hook), "%.100s %.24s", goal, hook);
		sandbox_warn_with_fields(
		    L, message, (const char *const[]){ "code", "hook_failed", "goal", goal, "hook", hook, NULL });
	}
	return 0;
}

const luaL_Reg view_layout_methods[] = {
	{ "layout", view_layout },
	{ "call_layout", view_call_layout },
	{ "try_layout", view_try_layout },
	{ "try_read_only", view_try_read_only },
	{ "reachable", view_reachable },
	{ "hook_failed", view_hook_failed },
	{ NULL, NULL },
};
