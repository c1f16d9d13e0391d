#include "control/calls/allowed.h"

#include "control/sandbox/lua_value.h"

void allowed_evaluate(lua_State *L, const struct allowed_batch *b)
{
	const int fn = lua_gettop(L);
	for (size_t i = 0; i < b->count; i++) {
		struct allowed_target *t = &b->items[i];
		if (t->refused || t->member.len == 0)
			continue;
		lua_pushvalue(L, fn);
		cluster_view_push(L, b->view);
		if (b->topic_json.len > 0)
			lua_push_json(L, b->topic_json);
		else
			cluster_view_push_topic(L, b->view, t->topic);
		lua_pushinteger(L, t->partition);
		cluster_view_push_member(L, b->view, t->member);
		lua_call(L, 4, 2);
		if (!lua_toboolean(L, -2)) {
			t->refused = "not_allowed";
			t->reason = lua_copy_text(L, -1, b->arena, POLICY_RESULT_REASON_MAX);
			if (t->reason.len == 0)
				t->reason = str_of(arena_printf(
				    b->arena, "the placement policy does not allow " STR_FMT, STR_ARG(t->member)));
		}
		lua_settop(L, fn);
	}
}

static LUA_JUMPS int run_allowed(lua_State *L)
{
	if (policy_push_optional(L, "allowed"))
		allowed_evaluate(L, lua_touserdata(L, 1));
	return 0;
}

enum sandbox_fault_kind allowed_check(struct policy_set *ps, const struct sandbox_budget *budget,
                                      struct allowed_batch *b)
{
	const struct policy_call call = { POLICY_PLACEMENT, budget, run_allowed, b->view, b };
	struct sandbox_fault fault;
	if (b->count == 0 || policy_run_allowed(ps, &call, &fault) == 0)
		return SANDBOX_OK;
	const struct str reason = str_of(arena_printf(b->arena, "`allowed` failed: %.230s", fault.message));
	for (size_t i = 0; i < b->count; i++) {
		if (b->items[i].refused || b->items[i].member.len == 0)
			continue;
		b->items[i].refused = "policy_failed";
		b->items[i].reason = reason;
	}
	return fault.kind;
}
