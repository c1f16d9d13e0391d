/* Pause or resume a kind of policy. A pause of the rebalance can abort the moves in flight in the same entry. */
#include <string.h>

#include "service/partitions/moves.h"
#include "service/policies/policies.h"
#include "service/write.h"

struct pause_write {
	struct control_pause_body body;
	struct fsm_moves aborted;
};

static const char *const stops[POLICY_KIND_COUNT] = {
	[POLICY_PLACEMENT] = "new partitions get no owner",
	[POLICY_REBALANCE] = "no move starts, not even to repair a replica or drain a member",
	[POLICY_FAILOVER] = "a partition whose leader fails stays offline",
	[POLICY_LIVENESS] = "no member is marked dead",
	[POLICY_DRAIN] = "a drained member is not removed",
	[POLICY_ADMISSION] = "every authorised request is admitted",
};

static bool check_kind(struct svc_task *t, struct svc_answer *a)
{
	enum policy_kind kind;

	if (!svc_policy_kind(&t->rq, &kind, a))
		return false;
	return (policy_kinds[kind].flags & POLICY_PAUSABLE) ||
	       svc_bad_field(a, "kind",
	                     kind == POLICY_LAYOUT
	                         ? "kind: the layout decides nothing by itself; pause the rebalance instead"
	                         : "kind: the schema policy cannot be paused, because every schema must be validated");
}

static bool pause_parse(struct svc_task *t, struct svc_answer *a)
{
	struct pause_write *w = t->data;
	struct control_pause_body *b = &w->body;

	if (!check_kind(t, a) || !svc_write_read_body(t, &control_pause_body_type, b, a))
		return false;
	if (b->reason.len == 0 || b->reason.len > POLICY_REASON_MAX)
		return svc_bad_field(a, "reason", "reason: must be 1 to 256 bytes");
	if (b->for_s.set && (b->for_s.value < 1 || b->for_s.value > CONTROL_PAUSE_MAX_S))
		return svc_bad_field(a, "for_s", "for_s: must be 1 to 31536000; omit it to pause until resumed");
	return !b->abort_moves.value || str_is(t->rq.kind, "rebalance") ||
	       svc_bad_field(a, "abort_moves", "abort_moves: only valid when pausing rebalance");
}

static void predict(struct svc_task *t)
{
	enum policy_kind kind;

	if (!policy_kind_find(t->rq.kind, &kind) || !stops[kind])
		return;
	if (t->rq.op == SVC_CONTROL_PAUSE)
		svc_write_predict(t, "pause", "while %s is paused, %s", policy_kind_name(kind), stops[kind]);
	else
		svc_write_predict(t, "resume", "the %s policy runs again at once", policy_kind_name(kind));
}

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct pause_write *w = t->data;
	const struct control_pause_body *b = &w->body;
	const struct cmd_control_pause cmd = {
		.kind = t->rq.kind,
		.paused = t->rq.op == SVC_CONTROL_PAUSE,
		.for_s = b->for_s.value,
		.reason = b->reason.p ? b->reason : STR_LIT(""),
		.author = svc_actor(&t->rq.principal),
	};

	RETURN_UNLESS_OK(svc_write_add(t, txn, CMD_CONTROL_PAUSE, &cmd, a, rc));
	if (b->abort_moves.value)
		RETURN_UNLESS_OK(svc_aborts_add(t, txn, svc_move_is_abortable, &w->aborted, a, rc));
	predict(t);
	if (b->abort_moves.value)
		svc_aborts_predict(t, txn, &w->aborted);
	return SVC_VERDICT_OK;
}

/* A move can reach the log between the check and the pause. */
static bool may_have_missed_a_move(struct svc_task *t)
{
	struct store_txn *txn;
	struct fsm_moves moves;
	struct err e;

	if (fsm_read(&t->svc->reader, &txn, &e) != 0 ||
	    fsm_list_moves(txn, NULL, FSM_MOVES_MAX, &t->arena, &moves) != 0)
		return true;
	for (size_t i = 0; i < moves.count; i++)
		if (svc_move_is_abortable(t, txn, &moves.items[i]))
			return true;
	return false;
}

static void answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	const struct pause_write *sw = t->data;
	struct json_writer w = { .out = &a->body };

	json_begin_object(&w);
	json_field_str(&w, "kind", t->rq.kind);
	json_field_bool(&w, "paused", t->rq.op == SVC_CONTROL_PAUSE);
	if (sw->body.abort_moves.value) {
		json_field_u64(&w, "aborted", sw->aborted.count);
		json_field_bool(&w, "more",
		                sw->aborted.more || (index != SVC_INDEX_PLANNED && may_have_missed_a_move(t)));
	}
	json_end_object(&w);
	svc_answer_json(a, 200);
	a->index = index;
}

const struct svc_write_kind svc_control_pause_kind = {
	.state_size = sizeof(struct pause_write),
	.uses_reserve = true,
	.parse = pause_parse,
	.check = check,
	.answer = answer,
};

const struct svc_write_kind svc_control_resume_kind = {
	.state_size = sizeof(struct pause_write),
	.uses_reserve = true,
	.parse = check_kind,
	.check = check,
	.answer = answer,
};
