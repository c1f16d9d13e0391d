/* veena.audit: list the rules of the layout that a cluster breaks. */
#include <lauxlib.h>

#include "control/calls/audit.h"
#include "control/view/view_audit.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

static LUA_JUMPS void push_violations(lua_State *L, const struct view_audit *audit)
{
	lua_newtable(L);
	sandbox_mark_array(L, -1);
	for (size_t i = 0; i < audit->found.count; i++) {
		const struct violation *rule = &audit->found.goals[i];
		lua_createtable(L, 0, 4);
		lua_set_str(L, "goal", str_of(rule->goal));
		lua_set_integer(L, "partitions", (int64_t)rule->partitions);
		lua_set_str(L, "example", str_of(rule->example));
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
}

/* Pushes nil if no partition has lost its protection. */
static LUA_JUMPS void push_unprotected(lua_State *L, const struct unprotected *found)
{
	if (found->partitions == 0) {
		lua_pushnil(L);
		return;
	}
	lua_createtable(L, 0, 3);
	lua_set_integer(L, "partitions", (int64_t)found->partitions);
	lua_set_bool(L, "is_estimate", found->is_estimate);
	lua_set_str(L, "obstacle", str_of(found->obstacle));
}

/* It starts from an empty worklist, so that it examines every partition. */
static LUA_JUMPS int audit_all(lua_State *L, struct spec_policy *p, struct cluster_view *view, struct view_audit *audit,
                               const struct view_audit *request)
{
	struct sandbox_fault fault;
	int rc = 0;
	worklists_clear(view->worklists);
	*audit = *request;
	if (audit->found.list)
		buf_clear(audit->found.list);
	while (rc == 0 && !audit->is_complete) {
		spec_poll(L);
		rc = audit_call(p->set, false, view, audit, &fault);
	}
	worklists_clear(view->worklists);
	return rc;
}

int spec_audit(lua_State *L)
{
	enum { POLICIES = 1, CLUSTER, WITH_LIST, IS_BRIEF, RANGES, REBALANCE, PLACEMENT, LAYOUT, SHIPPED };
	luaL_checktype(L, POLICIES, LUA_TTABLE);
	struct spec_cluster *cluster = spec_check_cluster(L, CLUSTER);
	/* The cluster owns this scratch buffer, so an error cannot leak it. */
	struct buf *list = lua_toboolean(L, WITH_LIST) ? &cluster->json : NULL;
	const struct view_audit request = {
		.is_brief = lua_toboolean(L, IS_BRIEF),
		.ranges = luaL_optstring(L, RANGES, NULL),
		.found.list = list,
	};
	lua_settop(L, RANGES);
	struct cluster_view view = cluster->view;
	view.worklists = &cluster->audited;
	lua_getfield(L, POLICIES, "rebalance");
	lua_getfield(L, POLICIES, "placement");
	lua_getfield(L, POLICIES, "layout");
	spec_push_function(L, "veena.spec", "shipped");
	lua_pushliteral(L, "rebalance");
	lua_call(L, 1, 1);
	spec_use_placement(L, PLACEMENT, &view);
	spec_use_layout(L, LAYOUT, &view);
	struct spec_policy *shipped = lua_touserdata(L, SHIPPED);
	struct spec_policy *p = lua_isnil(L, REBALANCE) ? shipped : luaL_checkudata(L, REBALANCE, SPEC_POLICY_TYPE);
	struct view_audit *audit = lua_newuserdatauv(L, sizeof(*audit), 0);
	if (view.settings[FSM_SETTING_MAX_MOVES] <= 0)
		p = shipped;
	while (audit_all(L, p, &view, audit, &request) != 0) {
		spec_end_call(L, p);
		if (p == shipped)
			return luaL_error(L, "the state could not be read");
		p = shipped;
	}
	spec_end_call(L, p);
	push_violations(L, audit);
	if (!list)
		return 1;
	lua_pushstring(L, buf_cstr(list));
	push_unprotected(L, &audit->found.unprotected);
	if (!request.is_brief)
		return 3;
	lua_pushboolean(L, !audit->reads_other_topics);
	return 4;
}
