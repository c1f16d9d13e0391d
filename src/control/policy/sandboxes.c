/* Choose the sandbox of a policy call.
 *
 * Loading the library takes longer than placing a small topic or finding a fleet balanced. The shipped policies that
 * use the engine therefore start from a state in which their modules have already run. Any other policy could
 * change what a module sees while it loads, so it runs the modules itself. Every call starts from a restored copy of
 * the state, so calls stay isolated. */
#include <lauxlib.h>

#include "control/policy/policy_internal.h"

/* A module that is not listed, and that none of these requires while it loads, is loaded by each call that needs it. */
static const char *const placement_modules[] = {
	"engine",         "engine.budget", "engine.fleet",   "defaults.rebalance", "compat.fleet_params",
	"engine.options", "engine.goals",  "engine.deal",    "engine.queues",      "engine.shortlist",
	"engine.place",   "engine.spread", "shipped.layout", "compat.params",      NULL,
};
static const char *const rebalance_modules[] = {
	"engine",
	"engine.planner",
	"engine.steps",
	"engine.drains",
	"engine.disk_weights",
	"engine.counts",
	"engine.leaders",
	"engine.load",
	"engine.exchanges",
	"engine.returns",
	"engine.spread",
	"engine.enforce",
	"engine.audit",
	"engine.backlog",
	"engine.pacing",
	"engine.topic_leaders",
	"engine.hooks",
	"engine.worklist",
	"shipped.layout",
	NULL,
};

static const char *const failover_modules[] = { "engine", "engine.goals", "shipped.layout", NULL };

static LUA_JUMPS void preload(lua_State *L, const char *const *names)
{
	const struct policy_held *v = lua_touserdata(L, 1);
	for (; *names; names++)
		sandbox_preload(L, *names);
	sandbox_precompile(L, v->chunk, (struct str){ (const char *)v->text.data, v->text.len });
	cluster_view_push_metatable(L);
}

static LUA_JUMPS int preload_placement(lua_State *L)
{
	preload(L, placement_modules);
	return 0;
}

static LUA_JUMPS int preload_rebalance(lua_State *L)
{
	preload(L, rebalance_modules);
	return 0;
}

static LUA_JUMPS int preload_failover(lua_State *L)
{
	preload(L, failover_modules);
	return 0;
}

static LUA_JUMPS void precompile(lua_State *L, const char *const *names)
{
	const struct sandbox_modules shipped = policy_modules_of(&(struct policy_text){ 0 });
	for (; *names; names++) {
		struct str source;
		if (!shipped.find(shipped.arg, str_of(*names), &source))
			luaL_error(L, "no module '%s'", *names);
		sandbox_precompile(L, *names, source);
	}
}

static LUA_JUMPS int precompile_placement(lua_State *L)
{
	precompile(L, placement_modules);
	return 0;
}

static LUA_JUMPS int precompile_rebalance(lua_State *L)
{
	precompile(L, rebalance_modules);
	return 0;
}

struct sandbox *policy_choose_sandbox(struct policy_set *ps, enum policy_kind k, struct policy_held *v)
{
	static const lua_CFunction preloads[POLICY_KIND_COUNT] = {
		[POLICY_PLACEMENT] = preload_placement,
		[POLICY_REBALANCE] = preload_rebalance,
		[POLICY_FAILOVER] = preload_failover,
	};
	static const lua_CFunction precompiles[POLICY_KIND_COUNT] = {
		[POLICY_PLACEMENT] = precompile_placement,
		[POLICY_REBALANCE] = precompile_rebalance,
	};
	struct sandbox **slot = &ps->sandbox;
	lua_CFunction prepare = NULL;
	if (v == &ps->versions[k][POLICY_SHIPPED] && preloads[k]) {
		slot = &ps->preloaded[k];
		prepare = preloads[k];
	} else if (precompiles[k]) {
		slot = &ps->precompiled[k];
		prepare = precompiles[k];
	}
	if (!*slot) {
		const struct sandbox_modules modules = policy_modules_of(&(struct policy_text){ .lib = &v->lib });
		*slot = sandbox_new_prepared(&modules, prepare, v);
	}
	return *slot;
}
