/* Checks that the versions of a rollback load, while the client waits.
 *
 * A rollback is the way out of an incident. It has its own queue in the request lane, so that it waits neither for a
 * simulation nor for the writes that are queued for a slow admission policy. */
#include "codec/utf8.h"
#include "control/controllers/controllers.h"
#include "fsm/policies/policies.h"

/* A version that is not stored is left to the write, which reports that. */
static void check_rollback(struct lane *l, struct svc_policy_question *q)
{
	q->result = SVC_POLICY_YES;
	for (enum policy_kind kind = 0; kind < POLICY_KIND_COUNT; kind++) {
		const uint64_t number = q->versions[kind].value;
		struct policy_version to;
		struct sandbox_fault fault;
		if (!q->versions[kind].set)
			continue;
		if (number > 0 &&
		    (fsm_get_policy(l->lv.view.txn, kind, number, &l->lv.arena, &to) != 0 || !to.source.p))
			continue;
		if (policy_check_rollback(l->policies, kind, number > 0 ? &to : NULL, &fault) == 0)
			continue;
		q->result = SVC_POLICY_FAULT;
		q->fault_kind = kind;
		q->line = fault.line;
		(void)utf8_copy_clean(q->reason, sizeof(q->reason), str_of(fault.message));
		return;
	}
}

uint64_t rollback_turn(struct lane *l, struct queue *rollbacks, uint64_t now_ms)
{
	struct svc_policy_question *q;
	if (atomic_load(&l->shared->leading) == 0)
		lane_fail_requests(rollbacks, "this node is no longer the leader");
	if (queue_is_empty(rollbacks))
		return UINT64_MAX;
	if (!lane_open_view(l, now_ms))
		return now_ms + LANE_RETRY_MS;
	if (queue_take(rollbacks, &q)) {
		check_rollback(l, q);
		lane_reply(q->reply);
		svc_policy_question_unref(q);
	}
	lane_close_view(l);
	return queue_is_empty(rollbacks) ? UINT64_MAX : now_ms;
}
