#include "control/calls/allowed.h"

#include "control/view/view_scope.h"
#include "fsm/members/pools.h"
#include "fsm/members/tags.h"
#include "sandbox/lua_value.h"

/* The function is on top of the stack. */
static LUA_JUMPS void evaluate(lua_State *L, const struct allowed_batch *b, struct allowed_target *t)
{
	lua_pushvalue(L, -1);
	cluster_view_push(L, b->view);
	if (b->topic_json.len > 0)
		lua_push_json(L, b->topic_json);
	else
		cluster_view_push_topic(L, b->view, t->choice.topic);
	lua_pushinteger(L, t->choice.partition);
	cluster_view_push_member(L, b->view, t->choice.member);
	lua_call(L, 4, 2);
	if (!lua_toboolean(L, -2)) {
		t->refused = "not_allowed";
		t->reason = lua_copy_text(L, -1, b->arena, POLICY_RESULT_REASON_MAX);
		if (t->reason.len == 0)
			t->reason = str_of(arena_printf(b->arena, "the placement policy does not allow " STR_FMT,
			                                STR_ARG(t->choice.member)));
	}
	lua_pop(L, 2);
}

static LUA_JUMPS int run_allowed(lua_State *L)
{
	const struct allowed_batch *b = lua_touserdata(L, 1);
	struct str name = STR_LIT("");
	bool leader_refused = false; /* Then the partition waits, and its followers get nothing. */
	if (!policy_push_optional(L, "allowed"))
		return 0;
	if (b->topic_json.len > 0) {
		lua_push_json(L, b->topic_json);
		lua_getfield(L, -1, "name");
		name = lua_copy_text(L, -1, b->arena, LUA_NAME_READ);
		lua_pop(L, 2);
	}
	for (struct allowed_target *t = b->items; t < b->items + b->count; t++) {
		if (t->choice.member.len == 0)
			continue;
		if (name.len > 0)
			t->choice.topic = name;
		if (!t->refused)
			evaluate(L, b, t);
		if (t->choice.role != VIEW_CHOICE_FOLLOWER)
			leader_refused = t->refused != NULL;
		if (!t->refused && !leader_refused)
			view_choices_add(b->view, b->arena, &t->choice);
	}
	return 0;
}

/* No policy may spread a topic over Redis agents and other brokers. The first target decides for a new topic. */
static void refuse_other_drivers(const struct allowed_batch *b)
{
	const struct cluster_view *v = b->view;
	const struct str name =
	    b->topic_json.len ? fsm_find_tag(b->topic_json, STR_LIT("name"), b->arena) : STR_LIT("");
	struct str topic = STR_LIT("");
	enum fsm_driver driver = FSM_DRIVER_NONE;
	int rc = 0;
	for (struct allowed_target *t = b->items; t < b->items + b->count; t++) {
		const struct fsm_member *m = t->refused ? NULL : fsm_members_find(v->members, t->choice.member);
		const struct str next = name.len ? name : t->choice.topic;
		if (!m)
			continue;
		if (!str_eq(next, topic)) {
			topic = next;
			rc = fsm_get_topic_driver(v->txn, v->members, topic, b->arena, &driver);
		}
		if (driver == FSM_DRIVER_NONE)
			driver = fsm_member_driver(m);
		const char *reason = rc ? "cannot read the topic" : fsm_driver_refusal(m, topic, driver, b->arena);
		if (reason) {
			t->refused = "not_allowed";
			t->reason = str_of(reason);
		}
	}
}

static void refuse_unserved(const struct allowed_batch *b)
{
	const struct str name =
	    b->topic_json.len ? fsm_find_tag(b->topic_json, STR_LIT("name"), b->arena) : STR_LIT("");
	for (struct allowed_target *t = b->items; t < b->items + b->count; t++) {
		const struct str topic = name.len ? name : t->choice.topic;
		if (t->refused || view_member_serves(b->view, t->choice.member, topic))
			continue;
		t->refused = "not_allowed";
		t->reason = str_of(arena_printf(b->arena, VIEW_NOT_SERVED, arena_str(b->arena, t->choice.member).p,
		                                arena_str(b->arena, topic).p));
	}
}

enum sandbox_fault_kind allowed_check(struct policy_set *ps, const struct sandbox_budget *budget,
                                      struct allowed_batch *b)
{
	const struct policy_call call = { POLICY_PLACEMENT, budget, run_allowed, b->view, .arg = b };
	struct sandbox_fault fault;
	if (b->view->members->has_redis_agents)
		refuse_other_drivers(b);
	if (b->view->scope && b->view->scope->is_mixed)
		refuse_unserved(b);
	const int rc = b->count > 0 ? policy_run_allowed(ps, &call, &fault) : 0;
	b->view->choices = NULL;
	if (rc == 0)
		return SANDBOX_OK;
	const struct str reason = str_of(arena_printf(b->arena, "`allowed` failed: %.230s", fault.message));
	for (size_t i = 0; i < b->count; i++) {
		if (b->items[i].refused || b->items[i].choice.member.len == 0)
			continue;
		b->items[i].refused = "policy_failed";
		b->items[i].reason = reason;
	}
	return fault.kind;
}
