/* Abort one move or many. The member that was to give up its data keeps it. */
#include "service/members/members.h"
#include "service/partitions/assignments.h"
#include "service/partitions/moves.h"
#include "service/topics/topics.h"

struct abort_write {
	struct svc_topic_plan plan;
	struct fsm_moves moves;
};

static void abort_intents(struct svc_task *t, struct json_writer *w)
{
	const struct fsm_moves *moves = &((const struct abort_write *)t->data)->moves;

	for (const struct fsm_move *m = moves->items; m < moves->items + moves->count; m++) {
		json_begin_object(w);
		json_field_cstr(w, "op", "abort");
		json_field_str(w, "topic", m->topic);
		json_field_u64(w, "partition", m->partition);
		json_field_str(w, "from", m->from);
		json_field_str(w, "to", m->target);
		json_end_object(w);
	}
}

static void predict(struct svc_task *t, struct store_txn *txn)
{
	const struct fsm_moves *moves = &((const struct abort_write *)t->data)->moves;

	svc_aborts_predict(t, txn, moves);
	if (moves->count > 0)
		svc_write_predict(t, "replans", "unless the rebalance is paused, it may start other moves");
}

static void put_aborted(struct svc_task *t, struct json_writer *w)
{
	static const struct fsm_members none; /* Every status is then not_a_member. */
	const struct fsm_moves *moves = &((const struct abort_write *)t->data)->moves;
	const struct fsm_members *members;
	struct store_txn *txn;
	struct err e;

	if (fsm_read(&t->svc->reader, &txn, &e) != 0 || fsm_reader_members(&t->svc->reader, &members, &e) != 0)
		members = &none;
	for (size_t i = 0; i < moves->count; i++)
		svc_put_move(w, t->svc, NULL, &moves->items[i], members, false);
}

/* ---- one move ---- */

static enum svc_verdict authorize(struct svc_task *t, struct svc_answer *a)
{
	if (t->write->rights->is_admin)
		return SVC_VERDICT_OK;
	if (t->rq.session.p)
		return svc_member_authorize(t, svc_session_member(t), a);
	svc_fail(a, 403, "forbidden", NULL, "admin privileges required, or the session of the move's source");
	return SVC_VERDICT_REFUSED;
}

static enum svc_verdict load_moves(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct abort_write *w = t->data;
	const uint32_t partition = (uint32_t)t->rq.partition;
	struct fsm_topic stored;
	struct fsm_owner o;

	RETURN_UNLESS_OK(svc_partition_load(t, txn, &w->plan, (struct str){ 0 }, &stored, a, rc));
	fsm_topic_owner(&stored, partition, &o);
	if (o.owner.len == 0 && !o.leaderless)
		return svc_write_refuse(t, FSM_ASSIGNMENT_NOT_FOUND, "", a);
	*rc = fsm_list_partition_moves(txn, stored.name, partition, &t->arena, &w->moves);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	/* A frozen source must be able to end a move whose target has gone silent. The move may have completed
	 * meanwhile. */
	const struct str source = w->moves.count ? o.owner : svc_session_member(t);

	return t->write->rights->is_admin ? SVC_VERDICT_OK : svc_session_check(t, txn, source, a, rc);
}

static enum svc_verdict abort_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct abort_write *w = t->data;
	struct fsm_moves *moves = &w->moves;
	size_t i = 0;

	RETURN_UNLESS_OK(authorize(t, a));
	RETURN_UNLESS_OK(load_moves(t, txn, a, rc));
	while (i < moves->count && t->rq.target.p && !str_eq(t->rq.target, moves->items[i].target))
		i++;
	if (i == moves->count)
		return svc_write_refuse(t, i ? FSM_MOVE_CHANGED : FSM_NO_MOVE, "", a);
	*moves = (struct fsm_moves){ &moves->items[i], 1, false };
	const struct fsm_move *m = moves->items;

	predict(t, txn);
	if (m->kind == FSM_MOVE_OWNER) {
		const struct cmd_move_abort_if cmd = { m->topic, m->partition, m->topic_id, m->move_id };

		return svc_write_add(t, txn, CMD_MOVE_ABORT_IF, &cmd, a, rc);
	}
	if (!t->write->rights->is_admin) {
		svc_fail(a, 403, "forbidden", NULL, "admin privileges required to abort the move of a replica");
		return SVC_VERDICT_REFUSED;
	}
	struct cmd_move_cancel cmd = fsm_move_cancel_command(m);

	cmd.if_in_flight = false; /* The request must fail if the move has ended meanwhile. */
	return svc_write_add(t, txn, CMD_MOVE_CANCEL, &cmd, a, rc);
}

static void abort_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };

	json_begin_object(&w);
	json_key(&w, "move");
	put_aborted(t, &w);
	json_field_cstr(&w, "note", "move aborted: the source keeps the partition, and the target discards its copy");
	json_end_object(&w);
	svc_answer_json(a, 202);
	a->index = index;
}

const struct svc_write_kind svc_move_abort_kind = {
	.state_size = sizeof(struct abort_write),
	.uses_reserve = true,
	.check = abort_check,
	.intents = abort_intents,
	.answer = abort_answer,
};

/* ---- all moves ---- */

static void abort_all_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	const struct fsm_moves *moves = &((const struct abort_write *)t->data)->moves;
	struct json_writer w = { .out = &a->body };

	json_begin_object(&w);
	json_key(&w, "moves");
	json_begin_array(&w);
	put_aborted(t, &w);
	json_end_array(&w);
	json_field_bool(&w, "more", moves->more);
	json_end_object(&w);
	svc_answer_json(a, moves->count > 0 ? 202 : 200);
	a->index = index;
}

static enum svc_verdict abort_all_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct abort_write *w = t->data;

	RETURN_UNLESS_OK(svc_aborts_add(t, txn, svc_move_is_abortable, &w->moves, a, rc));
	predict(t, txn);
	return SVC_VERDICT_OK;
}

const struct svc_write_kind svc_move_abort_all_kind = {
	.state_size = sizeof(struct abort_write),
	.uses_reserve = true,
	.check = abort_all_check,
	.intents = abort_intents,
	.answer = abort_all_answer,
};
