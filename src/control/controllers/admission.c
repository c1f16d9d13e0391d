/* Checks an operator's write against the admission policy, or its target against `allowed`, while the client waits.
 *
 * A decision that read the cluster counts only if every write admitted before it had finished, so a quota holds under
 * parallel requests. Rules that look only at the request never wait. Requests are served in order of arrival. */
#include <lauxlib.h>
#include <stdio.h>

#include "codec/utf8.h"
#include "control/calls/admission.h"
#include "control/controllers/controllers.h"
#include "control/sandbox/lua_value.h"

struct admit_run {
	struct cluster_view *view;
	struct svc_policy_question *q;
	struct str source;
};

static LUA_JUMPS int run_admit(lua_State *L)
{
	const struct admit_run *run = lua_touserdata(L, 1);
	policy_push_function(L, "admit");
	cluster_view_push(L, run->view);
	lua_push_json(L, run->q->args);
	run->q->result = SVC_POLICY_YES;
	if (!admission_adapt_request(L, run->source))
		return 0;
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
	struct admit_run run = { .view = &l->lv.view,
		                 .q = q,
		                 .source = policy_active(l->policies, POLICY_ADMISSION).text };
	const struct policy_call call = { POLICY_ADMISSION, &sandbox_budget_request, run_admit, run.view, &run };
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

static void check_target(struct lane *l, struct svc_policy_question *q)
{
	struct allowed_target t = { .topic = q->topic, .partition = q->partition, .member = q->member };
	struct allowed_batch b = { .view = &l->lv.view, .arena = &l->lv.arena, .items = &t, .count = 1 };
	if (allowed_check(l->policies, &sandbox_budget_request, &b) != SANDBOX_OK)
		q->result = SVC_POLICY_FAILED;
	else
		q->result = t.refused ? SVC_POLICY_NO : SVC_POLICY_YES;
	if (t.refused)
		(void)utf8_copy_clean(q->reason, sizeof(q->reason), t.reason);
}

/* False: the decision depends on writes in flight, and must be made again after them. */
static bool decide(struct lane *l, struct admissions *a, bool writes_in_flight)
{
	struct svc_policy_question *q = a->head;
	q->index = l->lv.view.index;
	if (q->ask == SVC_ASK_ALLOWED) {
		check_target(l, q);
		return true;
	}
	admit(l, q);
	a->reads_cluster = l->lv.view.was_read;
	if (a->reads_cluster && writes_in_flight)
		return false;
	q->admitted = q->result == SVC_POLICY_YES;
	atomic_fetch_add(&a->in_flight, q->admitted);
	return true;
}

uint64_t admission_turn(struct lane *l, struct admissions *a, uint64_t now_ms)
{
	if (!a->head && !queue_take(a->queue, &a->head))
		return UINT64_MAX;
	if (atomic_load(&l->shared->leading) == 0) {
		a->head->result = SVC_POLICY_FAILED;
		snprintf(a->head->reason, sizeof(a->head->reason), "this node is no longer the leader");
	} else if (atomic_load(&a->head->refs) > 1) { /* otherwise the request has timed out */
		/* Read the counter first: a write that has finished by now is in the view. */
		const bool writes_in_flight = atomic_load(&a->in_flight) > 0;
		if (writes_in_flight && a->reads_cluster)
			return UINT64_MAX;
		lane_watch_applied(l);
		if (!lane_open_view(l, now_ms))
			return now_ms + LANE_RETRY_MS;
		const bool decided = decide(l, a, writes_in_flight);
		lane_close_view(l);
		if (!decided)
			return UINT64_MAX;
	}
	lane_reply(a->head->reply);
	svc_policy_question_unref(a->head);
	a->head = NULL;
	return queue_is_empty(a->queue) ? UINT64_MAX : now_ms;
}
