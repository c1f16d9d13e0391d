/* Choose the sandbox of a policy call.
 *
 * Loading the library takes longer than placing a small topic or finding a fleet balanced. The shipped placement and
 * rebalance policies therefore start from a state in which their modules have already run. Any other policy could
 * change what a module sees while it loads, so it runs the modules itself. Every call starts from a restored copy of
 * the state, so calls stay isolated. */
#include <lauxlib.h>

#include "control/policy/policy_internal.h"

/* A module that is not listed, and that none of these requires while it loads, is loaded by each call that needs it. */
static const char *const placement_modules[] = {
	"lib.balance_fleet", "lib.balance_goals", "lib.spread", "lib.spread_quota", "lib.spread_turns", NULL,
};
static const char *const rebalance_modules[] = {
	"lib.balance", "lib.balance_leaders", "lib.balance_load", "lib.balance_repair", "lib.balance_successor", NULL,
};

static LUA_JUMPS void preload(lua_State *L, const char *const *names)
{
	const struct policy_held *v = lua_touserdata(L, 1);
	sandbox_precompile(L, v->chunk, (struct str){ (const char *)v->text.data, v->text.len });
	for (; *names; names++)
		sandbox_preload(L, *names);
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

static LUA_JUMPS int precompile_placement(lua_State *L)
{
	const struct sandbox_modules shipped = policy_modules_of(&(struct policy_text){ 0 });
	for (const char *const *name = placement_modules; *name; name++) {
		struct str source;
		if (!shipped.find(shipped.arg, str_of(*name), &source))
			return luaL_error(L, "no module '%s'", *name);
		sandbox_precompile(L, *name, source);
	}
	return 0;
}

struct sandbox *policy_choose_sandbox(struct policy_set *ps, enum policy_kind k, struct policy_held *v)
{
	struct sandbox **slot = &ps->sandbox;
	lua_CFunction prepare = NULL;
	if (v == &ps->versions[k][POLICY_SHIPPED] && (k == POLICY_PLACEMENT || k == POLICY_REBALANCE)) {
		slot = &ps->preloaded[k];
		prepare = k == POLICY_PLACEMENT ? preload_placement : preload_rebalance;
	} else if (k == POLICY_PLACEMENT) {
		slot = &ps->placement_sandbox;
		prepare = precompile_placement;
	}
	if (!*slot) {
		const struct sandbox_modules modules = policy_modules_of(&(struct policy_text){ .lib = &v->lib });
		*slot = sandbox_new_prepared(&modules, prepare, v);
	}
	return *slot;
}
