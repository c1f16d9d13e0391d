/* Whether a request may be at all: the admission policy, asked while its client waits. */
#include <lauxlib.h>
#include <stdio.h>

#include "codec/utf8.h"
#include "control/controllers/controllers.h"
#include "control/sandbox/lua_value.h"

struct admit_run {
	struct cluster_view *view;
	struct svc_policy_question *q;
};

static LUA_JUMPS int run_admit(lua_State *L)
{
	const struct admit_run *run = lua_touserdata(L, 1);
	policy_push_function(L, "admit");
	cluster_view_push(L, run->view);
	lua_push_json(L, run->q->args);
	lua_call(L, 2, 2);
	/* A forgotten `return` must neither let everything pass nor refuse everything without a word. */
	if (!lua_isboolean(L, -2))
		return luaL_error(L, "admit: returned a %s; expected true or false", luaL_typename(L, -2));
	run->q->result = lua_toboolean(L, -2) ? SVC_POLICY_YES : SVC_POLICY_NO;
	struct str reason = STR_LIT("");
	if (lua_type(L, -1) == LUA_TSTRING)
		reason.p = lua_tolstring(L, -1, &reason.len);
	if (reason.len > PLAN_REASON_MAX)
		reason.len = PLAN_REASON_MAX;
	(void)utf8_copy_clean(run->q->reason, sizeof(run->q->reason), reason);
	return 0;
}

static void admit(struct lane *l, struct svc_policy_question *q)
{
	struct sandbox_fault fault;
	struct admit_run run = { .view = &l->lv.view, .q = q };
	const struct policy_call call = { POLICY_ADMISSION, &sandbox_budget_request, run_admit, run.view, &run };
	q->index = l->lv.view.index;
	/* Taken back since the write looked: everything passes again. */
	if (!policy_active(l->policies, POLICY_ADMISSION).chunk) {
		q->result = SVC_POLICY_YES;
		return;
	}
	if (policy_run(l->policies, &call, &fault) != 0) {
		q->result = SVC_POLICY_FAILED;
		(void)utf8_copy_clean(q->reason, sizeof(q->reason), str_of(fault.message));
	}
}

uint64_t admission_turn(struct lane *l, struct queue *admissions, uint64_t now_ms)
{
	struct svc_policy_question *q;
	if (queue_is_empty(admissions))
		return UINT64_MAX;
	if (atomic_load(&l->shared->leading) == 0) {
		lane_fail_requests(admissions, "this node is no longer the leader");
		return UINT64_MAX;
	}
	lane_watch_applied(l);
	if (!lane_open_view(l, now_ms))
		return now_ms + LANE_RETRY_MS;
	while (queue_take(admissions, &q)) {
		admit(l, q);
		lane_reply(q->reply);
		svc_policy_question_unref(q);
	}
	lane_close_view(l);
	return UINT64_MAX;
}
