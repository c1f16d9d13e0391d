/* Checks an operator's write against the admission policy, or its target against `allowed`, while the client waits.
 *
 * A decision that read the cluster counts only if every write admitted before it had finished, so a quota holds under
 * parallel requests. Rules that look only at the request never wait. Requests are served in order of arrival. */
#include <stdio.h>

#include "codec/utf8.h"
#include "control/calls/admission.h"
#include "control/controllers/controllers.h"

static void admit(struct lane *l, struct svc_policy_question *q)
{
	struct sandbox_fault fault;
	struct admission_result r;
	const int rc =
	    admission_call(l->policies, &sandbox_budget_request, &l->lv.view, q->args, &l->lv.arena, &r, &fault);
	q->result = rc != 0 ? SVC_POLICY_FAILED : r.admitted ? SVC_POLICY_YES : SVC_POLICY_NO;
	(void)utf8_copy_clean(q->reason, sizeof(q->reason), rc != 0 ? str_of(fault.message) : r.reason);
}

static void check_target(struct lane *l, struct svc_policy_question *q)
{
	struct allowed_target t = { .choice = { .topic = q->topic, .partition = q->partition, .member = q->member } };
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
