/* The core's side of the rules of a rebalance policy: their calls, their errors, and the parameters with which the
 * built-in policy plans the repairs if the policy fails. A trial also finds the parameters that never reach the engine.
 * Only the engine calls the methods. */
#include <lauxlib.h>
#include <math.h>

#include "control/view/view_internal.h"
#include "sandbox/lua_value.h"

/* Only `with` of the built-in policy loads this module, so it shows that there are rules even behind a wrapper. */
#define RULES_MODULE "engine.hooks.move_rules"
#define SHIPPED_MODULE "shipped.rebalance"
#define DEFAULTS_MODULE "defaults.rebalance" /* an instance that no policy has changed */

/* try_rule(f, ...) returns the instructions, the result or the error's message, whether it is an error, and the second
 * result. An exhausted budget still ends the run. */
int view_try_rule(lua_State *L)
{
	const struct cluster_view *v = cluster_view_at(L, 1);
	luaL_argcheck(L, v && v->sb, 1, "is not the cluster of a policy's run");
	luaL_checktype(L, 2, LUA_TFUNCTION);
	const uint64_t before = sandbox_instructions(v->sb);
	const bool has_failed = !sandbox_pcall_traced(L, lua_gettop(L) - 2, 2);
	lua_settop(L, 3);
	lua_pushboolean(L, has_failed);
	lua_insert(L, 3);
	lua_pushinteger(L, (lua_Integer)(sandbox_instructions(v->sb) - before));
	lua_replace(L, 1);
	return 4;
}

/* rule_failed(message, rule, hook) reports an error that the run survives. Only the first one of a run is kept. */
static LUA_JUMPS int view_rule_failed(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const char *message = luaL_checkstring(L, 2);
	const char *rule = luaL_optstring(L, 3, ""), *hook = luaL_optstring(L, 4, "");
	if (!v->sb || !v->rule_fault || v->rule_fault->kind != SANDBOX_OK)
		return 0;
	sandbox_describe_error(L, message, v->rule_fault);
	snprintf(v->rule_fault->hook, sizeof(v->rule_fault->hook), "%.100s %.24s", rule, hook);
	sandbox_warn_with_fields(L, message,
	                         (const char *const[]){ "code", "hook_failed", "rule", rule, "hook", hook, NULL });
	return 0;
}

/* ---- the parameters for repairs ---- */

/* JSON has no form for an infinite number, or for a goal with functions. The default stands in for those. */
static bool is_storable(lua_State *L, int value)
{
	if (lua_type(L, value) == LUA_TNUMBER)
		return isfinite(lua_tonumber(L, value));
	if (!lua_istable(L, value))
		return lua_isboolean(L, value) || lua_isstring(L, value);
	bool has_only_names = lua_rawlen(L, value) > 0;
	for (lua_pushnil(L); lua_next(L, value); lua_pop(L, 1))
		has_only_names &= lua_isinteger(L, -2) && lua_type(L, -1) == LUA_TSTRING;
	return has_only_names;
}

static bool is_same(lua_State *L, int a, int b)
{
	if (!lua_istable(L, a) || !lua_istable(L, b))
		return lua_rawequal(L, a, b);
	bool is_equal = lua_rawlen(L, a) == lua_rawlen(L, b);
	for (lua_Integer i = 1; is_equal && i <= (lua_Integer)lua_rawlen(L, a); i++) {
		lua_rawgeti(L, a, i);
		lua_rawgeti(L, b, i);
		is_equal = lua_rawequal(L, -1, -2);
		lua_pop(L, 2);
	}
	return is_equal;
}

/* Pushes the parameters of the built-in policy, in the instance with this module name. */
static LUA_JUMPS void push_built_in_params(lua_State *L, const char *module)
{
	sandbox_push_module(L, module);
	lua_pushliteral(L, "params");
	if (lua_rawget(L, -2) != LUA_TTABLE) {
		lua_pop(L, 1);
		lua_newtable(L);
	}
	lua_remove(L, -2);
}

/* Pops a table of parameters, and copies those that the engine reads and that are not at their default. */
static LUA_JUMPS void keep_changed(lua_State *L, int defaults, int kept)
{
	const int params = lua_gettop(L), name = params + 1, value = params + 2, usual = params + 3;
	for (lua_pushnil(L); lua_next(L, params); lua_settop(L, name)) {
		if (lua_type(L, name) != LUA_TSTRING)
			continue;
		const char *key = lua_tostring(L, name);
		const bool is_read_by_engine = lua_getfield(L, defaults, key) != LUA_TNIL || view_is_shared_param(key);
		if (!is_read_by_engine || !is_storable(L, value) || is_same(L, value, usual))
			continue;
		lua_pushvalue(L, value);
		lua_setfield(L, kept, key);
	}
	lua_pop(L, 1);
}

void view_write_repair_params(lua_State *L, struct buf *out)
{
	const int defaults = lua_gettop(L) + 1, kept = defaults + 1;
	if (!sandbox_has_module(L, RULES_MODULE))
		return;
	push_built_in_params(L, DEFAULTS_MODULE);
	lua_newtable(L);
	/* A wrapper need not expose the table that the built-in `plan` reads. */
	push_built_in_params(L, SHIPPED_MODULE);
	keep_changed(L, defaults, kept);
	cluster_view_push_params(L);
	keep_changed(L, defaults, kept);
	lua_write_json(L, kept, &(struct json_writer){ .out = out });
	lua_pop(L, 2);
}

void view_use_repair_params(lua_State *L, struct str repair_params)
{
	const int params = lua_gettop(L) + 1;
	cluster_view_push_params(L);
	lua_push_json(L, repair_params);
	luaL_checktype(L, -1, LUA_TTABLE);
	for (lua_pushnil(L); lua_next(L, params + 1);) {
		lua_pushvalue(L, -2);
		lua_insert(L, -2);
		lua_rawset(L, params);
	}
	lua_pop(L, 2);
}

/* ---- what placement needs to know ---- */

static LUA_JUMPS bool is_text(lua_State *L, const char *text)
{
	return lua_type(L, -1) == LUA_TSTRING && str_is(str_of(lua_tostring(L, -1)), text);
}

/* Pops a table of parameters. One that it lacks has its default. */
static LUA_JUMPS bool allows_byte_balance(lua_State *L)
{
	const int params = lua_gettop(L);
	lua_pushliteral(L, "metric");
	const bool has_metric = lua_rawget(L, params) == LUA_TNIL || is_text(L, "bytes");
	lua_pushliteral(L, "goals");
	bool has_goal = lua_rawget(L, params) != LUA_TTABLE;
	for (lua_Integer i = 1; !has_goal && i <= (lua_Integer)lua_rawlen(L, -1); i++) {
		lua_rawgeti(L, -1, i);
		has_goal = is_text(L, "load");
		lua_pop(L, 1);
	}
	lua_settop(L, params - 1);
	return has_metric && has_goal;
}

bool view_balances_bytes(lua_State *L)
{
	if (!sandbox_has_module(L, "engine") && !sandbox_has_module(L, "engine.planner"))
		return false;
	if (sandbox_has_module(L, SHIPPED_MODULE)) { /* A wrapper need not expose these parameters. */
		push_built_in_params(L, SHIPPED_MODULE);
		if (!allows_byte_balance(L))
			return false;
	}
	cluster_view_push_params(L);
	return allows_byte_balance(L);
}

/* ---- parameters without an effect ---- */

/* check_params(params) tells a trial which parameters the engine was given. It warns of each parameter of the engine
 * that the policy declares with another value. A policy that passes a value of its own making has a reason for it. */
static LUA_JUMPS int view_check_params(lua_State *L)
{
	enum { GIVEN = 2, DECLARED, DEFAULTS, NAME, DEFAULT, WANTED, USED };
	const struct cluster_view *v = cluster_view_check(L);
	if (!v->sb || !v->is_trial)
		return 0;
	luaL_checktype(L, GIVEN, LUA_TTABLE);
	lua_settop(L, GIVEN);
	bool is_built_in = false;
	if (sandbox_has_module(L, SHIPPED_MODULE)) {
		push_built_in_params(L, SHIPPED_MODULE);
		is_built_in = lua_rawequal(L, -1, GIVEN);
		lua_pop(L, 1);
	}
	cluster_view_push_params(L);
	if (lua_rawequal(L, DECLARED, GIVEN))
		return 0;
	push_built_in_params(L, DEFAULTS_MODULE);
	for (lua_pushnil(L); lua_next(L, DEFAULTS); lua_settop(L, NAME)) {
		const char *name = luaL_checkstring(L, NAME);
		if (lua_getfield(L, DECLARED, name) != lua_type(L, DEFAULT))
			continue;
		const bool is_given = lua_getfield(L, GIVEN, name) != LUA_TNIL;
		if ((is_given && !is_built_in) || is_same(L, WANTED, is_given ? USED : DEFAULT))
			continue;
		const char *remedy = is_built_in
		                         ? "`plan` of the built-in policy reads its own `params`; set it there"
		                         : "the policy does not pass it; call engine.plan(cluster, cluster.params)";
		sandbox_warn_with_fields(
		    L, lua_pushfstring(L, "the parameter %s has no effect on the engine, because %s", name, remedy),
		    (const char *const[]){ "code", "unused_parameter", "parameter", name, NULL });
	}
	return 0;
}

const luaL_Reg view_rules_methods[] = {
	{ "try_rule", view_try_rule },
	{ "rule_failed", view_rule_failed },
	{ "check_params", view_check_params },
	{ NULL, NULL },
};
