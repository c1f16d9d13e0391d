/* Run a pushed layout inside the run of another policy. Only the engine calls these methods.
 *
 * The layout has its own modules and globals, and pays from the caller's budget. `in_layout` stays set if its code ends
 * the run, so that the host can record the fault against it. */
#include <lauxlib.h>

#include "control/sandbox/lua_value.h"
#include "control/view/view_internal.h"

/* layout() returns the layout's table, the operator's overrides, and whether the run is a trial. For the built-in
 * layout it returns nothing. */
static LUA_JUMPS int view_layout(lua_State *L)
{
	struct cluster_view *v = cluster_view_check(L);
	if (!v->layout.text.p || !v->sb)
		return 0;
	v->in_layout = true;
	const struct sandbox_modules callers = sandbox_use_modules(L, &v->layout.modules);
	cluster_view_load_policy(L, v->layout.chunk, v->layout.text, v->layout.params);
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
static LUA_JUMPS int view_try_layout(lua_State *L)
{
	return call_layout(L, true);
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
	{ "hook_failed", view_hook_failed },
	{ NULL, NULL },
};
