/* Setting, completing and aborting moves: compare-and-set writes on what the request says it has read.
 *
 * Whatever is already so is answered as if it had been done now, from a confirmed state: a request may be sent again.
 */
#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "fsm/partitions/assignments.h"
#include "fsm/serving/serving.h"
#include "service/members/members.h"
#include "service/partitions/assignments.h"
#include "service/partitions/moves.h"
#include "service/topics/topics.h"

struct move_write {
	union {
		struct move_set move;
		struct move_progress progress;
		struct move_complete complete;
	} body;
	struct svc_topic_plan plan;
	struct svc_move *moves;
	size_t move_count;
	bool more_moves; /* than fit into one entry */
	bool sets_target, sets_pin;
	bool forces; /* the completion of a move whose source is down */
};

/* The partition of the path as it stands, into w->moves. Refuses another incarnation than `expect` (p NULL: any). */
static enum svc_verdict load(struct svc_task *t, struct store_txn *txn, struct str expect, struct svc_answer *a,
                             int *rc)
{
	struct move_write *w = t->data;
	struct fsm_topic stored;
	struct fsm_owner o;
	enum svc_verdict v = svc_partition_load(t, txn, &w->plan, expect, &stored, a, rc);

	if (v != SVC_VERDICT_OK)
		return v;
	fsm_topic_owner(&stored, (uint32_t)t->rq.partition, &o);
	if (o.owner.len == 0)
		return svc_write_refuse(t, FSM_ASSIGNMENT_NOT_FOUND, "", a);
	w->moves = arena_zalloc(&t->arena, sizeof(*w->moves));
	w->move_count = 1;
	*w->moves = (struct svc_move){
		.topic = w->plan.topic.name,
		.topic_id = w->plan.topic.id,
		.owner = arena_str(&t->arena, o.owner),
		.target = arena_str(&t->arena, o.target),
		.partition = (uint32_t)t->rq.partition,
		.move_id = o.move_id,
		.pinned = o.pinned,
	};
	return SVC_VERDICT_OK;
}

static void answer_assignment(struct svc_task *t, int status, raft_index index, struct svc_answer *a)
{
	struct move_write *w = t->data;
	static const struct fsm_replicas none;
	const struct svc_move *m = w->moves;
	const struct fsm_owner left = {
		.owner = m->owner,
		.target = m->target,
		.version = index,
		.move_id = m->move_id,
		.pinned = m->pinned,
	};

	svc_partition_respond(t, &w->plan, status, index, &left, &none, a);
}

static enum svc_verdict no_intents(struct svc_task *t, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };

	svc_dry_run_begin(&w, true);
	svc_dry_run_end(&w, NULL, NULL);
	svc_answer_json(a, 200);
	a->index = fsm_reader_index(&t->svc->reader);
	return SVC_VERDICT_UNCHANGED;
}

/* Nothing is to be done: the answer goes out once the state is confirmed. */
static enum svc_verdict already_so(struct svc_task *t, int status, struct svc_answer *a)
{
	if (t->rq.dry_run)
		return no_intents(t, a);
	answer_assignment(t, status, fsm_reader_index(&t->svc->reader), a);
	return SVC_VERDICT_UNCHANGED;
}

/* ---- set ---- */

static bool set_parse(struct svc_task *t, struct svc_answer *a)
{
	struct move_write *w = t->data;
	struct move_set *b = &w->body.move;

	if (!svc_write_read_body(t, &move_set_type, b, a))
		return false;
	if (!rule_member_id(b->target))
		return svc_bad_field(a, "target",
		                     "target must be a member id: 1 to 63 characters of A-Z a-z 0-9 . _ -");
	return true;
}

static struct cmd_move_set_if set_command(const struct move_write *w)
{
	return (struct cmd_move_set_if){
		.topic = w->moves->topic,
		.partition = w->moves->partition,
		.expect_id = w->moves->topic_id,
		.expected_owner = w->moves->owner,
		.expected_target = w->moves->target,
		.target = w->body.move.target,
	};
}

/* A pin may be set where nothing moves: with the owner as target. It may stand already: then this was asked before. */
static enum svc_verdict set_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct move_write *w = t->data;
	const struct move_set *b = &w->body.move;
	enum svc_verdict v = load(t, txn, b->topic_id, a, rc);

	if (v != SVC_VERDICT_OK)
		return v;
	const struct svc_move *m = w->moves;

	w->sets_pin = b->pin.set && b->pin.value != m->pinned;
	w->sets_target = !str_eq(b->target, m->target) && !(b->pin.set && str_eq(b->target, m->owner));
	if (b->expected_target.p && !str_eq(b->expected_target, m->target) && w->sets_target)
		return svc_write_refuse(t, FSM_MOVE_CHANGED, "", a);
	if (w->sets_target && !b->expected_target.p && m->target.len > 0)
		return svc_write_refuse(t, FSM_MOVE_IN_FLIGHT, "", a);
	if (w->sets_target) {
		struct cmd_move_set_if cmd = set_command(w);

		v = svc_topic_validate(t, txn, &w->plan, CMD_MOVE_SET_IF, &cmd, a, rc);
		if (v == SVC_VERDICT_OK)
			v = svc_write_require_entry(t, CMD_MOVE_SET_IF, a);
		if (v == SVC_VERDICT_OK)
			v = svc_policy_check_allowed(t, txn, t->rq.topic, t->rq.partition, b->target, a, rc);
	}
	if (v == SVC_VERDICT_OK && w->sets_pin)
		v = svc_write_require_entry(t, CMD_PARTITION_PIN, a);
	if (v == SVC_VERDICT_OK && !w->sets_pin && !w->sets_target)
		return already_so(t, 202, a);
	return v;
}

static void set_build(struct svc_task *t, struct entry_builder *b)
{
	struct move_write *w = t->data;
	struct svc_move *m = w->moves;
	const struct cmd_move_set_if set = set_command(w);
	const struct cmd_partition_pin pin = { m->topic, m->partition, m->topic_id, w->body.move.pin.value };

	if (w->sets_target)
		entry_builder_add(b, CMD_MOVE_SET_IF, &set);
	if (w->sets_pin)
		entry_builder_add(b, CMD_PARTITION_PIN, &pin);
}

static void set_intents(struct svc_task *t, struct json_writer *w)
{
	const struct move_write *wr = t->data;

	json_begin_object(w);
	json_field_cstr(w, "op", "move");
	json_field_str(w, "topic", wr->moves->topic);
	json_field_u64(w, "partition", wr->moves->partition);
	json_field_str(w, "from", wr->moves->owner);
	json_field_str(w, "to", wr->body.move.target);
	if (wr->sets_pin)
		json_field_bool(w, "pin", wr->body.move.pin.value);
	json_end_object(w);
}

static void set_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct move_write *w = t->data;

	if (w->sets_target) {
		w->moves->target = w->body.move.target;
		w->moves->move_id = index;
	}
	if (w->sets_pin)
		w->moves->pinned = w->body.move.pin.value;
	answer_assignment(t, 202, index, a);
}

const struct svc_write_kind svc_move_set_kind = {
	.state_size = sizeof(struct move_write),
	.parse = set_parse,
	.check = set_check,
	.build = set_build,
	.intents = set_intents,
	.answer = set_answer,
};

/* ---- progress ---- */

static bool progress_parse(struct svc_task *t, struct svc_answer *a)
{
	struct move_write *w = t->data;
	struct move_progress *b = &w->body.progress;

	if (!svc_write_read_body(t, &move_progress_type, b, a))
		return false;
	if (!str_is(b->phase, "copying") && !str_is(b->phase, "frozen"))
		return svc_bad_field(a, "phase", "phase must be copying or frozen");
	return true;
}

/* Nothing is proposed: it is taken down once the state that knows the move is confirmed. */
static enum svc_verdict progress_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct move_write *w = t->data;
	const struct move_progress *b = &w->body.progress;
	enum svc_verdict v = load(t, txn, b->topic_id, a, rc);
	/* The source grows while it is copied, so more may come than was counted at the beginning. */
	const bool grew = b->total_bytes.value && b->copied_bytes.value > b->total_bytes.value;
	const struct fsm_move_progress said = {
		.move_id = b->move_id.value,
		.frozen = str_is(b->phase, "frozen"),
		.copied_bytes = b->copied_bytes.value,
		.total_bytes = grew ? b->copied_bytes.value : b->total_bytes.value,
		.at_ms = clock_wall_ms(),
	};

	if (v != SVC_VERDICT_OK)
		return v;
	if (w->moves->target.len == 0 || w->moves->move_id != b->move_id.value)
		return svc_write_refuse(t, FSM_MOVE_CHANGED, "", a);
	v = svc_session_check(t, txn, w->moves->target, a, rc);
	if (v != SVC_VERDICT_OK)
		return v;
	svc_progress_note(t->svc->shared->reports, w->moves, &said);
	return already_so(t, 200, a);
}

const struct svc_write_kind svc_move_progress_kind = {
	.state_size = sizeof(struct move_write),
	.uses_reserve = true,
	.parse = progress_parse,
	.check = progress_check,
};

/* ---- complete ---- */

static bool complete_parse(struct svc_task *t, struct svc_answer *a)
{
	struct move_write *w = t->data;
	struct move_complete *b = &w->body.complete;

	if (!svc_write_read_body(t, &move_complete_type, b, a))
		return false;
	if (!rule_member_id(b->target))
		return svc_bad_field(a, "target",
		                     "target must be a member id: 1 to 63 characters of A-Z a-z 0-9 . _ -");
	return true;
}

static enum svc_verdict refuse_dead(struct svc_task *t, struct svc_answer *a, const char *text)
{
	svc_fail_write(a, 409, "source_dead", "none", fsm_reader_index(&t->svc->reader), "%s", text);
	return SVC_VERDICT_REFUSED;
}

/* A dead source may hold writes that the target lacks: its copy counts until somebody says otherwise, and long enough
 * has passed for it to come back. */
static enum svc_verdict judge_source(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct move_write *w = t->data;
	struct str record;
	struct member m;
	int r = fsm_get_member_record(txn, w->moves->owner, &record);

	if (r == 0)
		r = record_read_json(&member_type, record, &t->arena, &m, NULL, NULL);
	if (r != 0 && r != ERR_NOTFOUND) {
		*rc = r;
		return SVC_VERDICT_FAILED;
	}
	w->forces = r != 0 || !str_is(m.status, MEMBER_ALIVE);
	if (!w->forces)
		return SVC_VERDICT_OK;
	if (!w->body.complete.force.value)
		return refuse_dead(t, a,
		                   "the source is dead and may have data that the target lacks; start it, abort the "
		                   "move, or complete with force after 120 s");
	if (r == 0 && svc_control_silence_ms(m.id) < SVC_FORCE_AFTER_S * 1000)
		return refuse_dead(t, a, "force requires that the source has sent this leader no heartbeat for 120 s");
	const struct fsm_members *members;
	struct err e;

	*rc = fsm_reader_members(&t->svc->reader, &members, &e);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	const struct fsm_member *source = fsm_members_find(members, w->moves->owner);

	if (fsm_find_deposed(txn, &record) != ERR_NOTFOUND)
		return svc_write_refuse(t, FSM_LEASE_ACTIVE, "", a);
	return source && source->leased ? refuse_dead(t, a, "the source's lease has not expired yet; retry later")
	                                : SVC_VERDICT_OK;
}

static struct cmd_move_complete_if complete_command(const struct move_write *w)
{
	return (struct cmd_move_complete_if){
		.topic = w->moves->topic,
		.partition = w->moves->partition,
		.expect_id = w->moves->topic_id,
		.move_id = w->body.complete.move_id.value,
		.expected_owner = w->body.complete.expected_owner,
		.target = w->body.complete.target,
	};
}

static enum svc_verdict complete_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct move_write *w = t->data;
	enum svc_verdict v = load(t, txn, w->body.complete.topic_id, a, rc);

	if (v == SVC_VERDICT_OK)
		v = svc_session_check(t, txn, w->body.complete.target, a, rc);
	if (v != SVC_VERDICT_OK)
		return v;
	if (str_eq(w->moves->owner, w->body.complete.target))
		return already_so(t, 200, a);
	const struct cmd_move_complete_if cmd = complete_command(w);

	v = svc_topic_validate(t, txn, &w->plan, CMD_MOVE_COMPLETE_IF, &cmd, a, rc);
	if (v == SVC_VERDICT_OK)
		v = judge_source(t, txn, a, rc);
	return v == SVC_VERDICT_OK ? svc_write_require_entry(t, CMD_MOVE_COMPLETE_IF, a) : v;
}

static void complete_build(struct svc_task *t, struct entry_builder *b)
{
	const struct move_write *w = t->data;
	const struct cmd_move_complete_if cmd = complete_command(w);

	if (t->rq.session.p)
		svc_session_build(t, cmd.target, b);
	if (w->forces && svc_write_entry_enabled(t, CMD_MEMBER_DOWN))
		entry_builder_add(b, CMD_MEMBER_DOWN, &(struct cmd_member_down){ .id = cmd.expected_owner });
	entry_builder_add(b, CMD_MOVE_COMPLETE_IF, &cmd);
}

static void complete_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct move_write *w = t->data;

	w->moves->owner = w->body.complete.target;
	w->moves->target = STR_LIT("");
	answer_assignment(t, 200, index, a);
}

const struct svc_write_kind svc_move_complete_kind = {
	.state_size = sizeof(struct move_write),
	.uses_reserve = true,
	.parse = complete_parse,
	.check = complete_check,
	.build = complete_build,
	.answer = complete_answer,
};

/* ---- abort ---- */

static enum svc_verdict abort_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct move_write *w = t->data;
	const bool is_admin = t->write->rights->is_admin;

	if (!is_admin && !t->rq.session.p) {
		svc_fail(a, 403, "forbidden", NULL, "admin privileges required, or the session of the move's source");
		return SVC_VERDICT_REFUSED;
	}
	enum svc_verdict v = is_admin ? SVC_VERDICT_OK : svc_member_authorize(t, svc_session_member(t), a);

	if (v == SVC_VERDICT_OK)
		v = load(t, txn, (struct str){ NULL, 0 }, a, rc);
	/* A frozen source must be able to end a move whose target has gone silent. */
	if (v == SVC_VERDICT_OK && !is_admin)
		v = svc_session_check(t, txn, w->moves->owner, a, rc);
	if (v != SVC_VERDICT_OK)
		return v;
	if (w->moves->target.len == 0)
		return svc_write_refuse(t, FSM_NO_MOVE, "", a);
	if (t->rq.target.p && !str_eq(t->rq.target, w->moves->target))
		return svc_write_refuse(t, FSM_MOVE_CHANGED, "", a);
	return svc_write_require_entry(t, CMD_MOVE_ABORT_IF, a);
}

static enum svc_verdict abort_all_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct move_write *w = t->data;

	*rc = svc_moves_read(txn, &t->arena, SVC_MOVES_PER_ENTRY, &w->moves, &w->move_count, &w->more_moves);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	if (w->move_count > 0)
		return svc_write_require_entry(t, CMD_MOVE_ABORT_IF, a);
	if (t->rq.dry_run)
		return no_intents(t, a);
	buf_puts(&a->body, "{\"moves\":[],\"more\":false}");
	svc_answer_json(a, 200);
	a->index = fsm_reader_index(&t->svc->reader);
	return SVC_VERDICT_UNCHANGED;
}

void svc_moves_build_abort(const struct svc_move *moves, size_t count, struct entry_builder *b)
{
	for (size_t i = 0; i < count; i++) {
		const struct svc_move *m = &moves[i];
		const struct cmd_move_abort_if cmd = { m->topic, m->partition, m->topic_id, m->move_id };

		entry_builder_add(b, CMD_MOVE_ABORT_IF, &cmd);
	}
}

static void abort_build(struct svc_task *t, struct entry_builder *b)
{
	struct move_write *w = t->data;

	svc_moves_build_abort(w->moves, w->move_count, b);
}

static void abort_intents(struct svc_task *t, struct json_writer *w)
{
	struct move_write *wr = t->data;

	for (size_t i = 0; i < wr->move_count; i++) {
		const struct svc_move *m = &wr->moves[i];

		json_begin_object(w);
		json_field_cstr(w, "op", "abort");
		json_field_str(w, "topic", m->topic);
		json_field_u64(w, "partition", m->partition);
		json_field_str(w, "from", m->owner);
		json_field_str(w, "to", m->target);
		json_end_object(w);
	}
}

static const struct fsm_members *members_of(struct svc_task *t)
{
	static const struct fsm_members none; /* every status is then not_a_member */
	const struct fsm_members *members;
	struct store_txn *txn;
	struct err e;

	if (fsm_read(&t->svc->reader, &txn, &e) == 0 && fsm_reader_members(&t->svc->reader, &members, &e) == 0)
		return members;
	return &none;
}

static void abort_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct move_write *wr = t->data;
	struct json_writer w = { .out = &a->body };

	json_begin_object(&w);
	json_key(&w, "move");
	svc_put_move(&w, t->svc, wr->moves, members_of(t), false);
	json_field_cstr(&w, "note", "move aborted: the source keeps the partition, and the target discards its copy");
	json_end_object(&w);
	svc_answer_json(a, 202);
	a->index = index;
}

static void abort_all_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct move_write *wr = t->data;
	struct json_writer w = { .out = &a->body };
	const struct fsm_members *members = members_of(t);

	json_begin_object(&w);
	json_key(&w, "moves");
	json_begin_array(&w);
	for (size_t i = 0; i < wr->move_count; i++)
		svc_put_move(&w, t->svc, &wr->moves[i], members, false);
	json_end_array(&w);
	json_field_bool(&w, "more", wr->more_moves);
	json_end_object(&w);
	svc_answer_json(a, 202);
	a->index = index;
}

const struct svc_write_kind svc_move_abort_kind = {
	.state_size = sizeof(struct move_write),
	.uses_reserve = true,
	.check = abort_check,
	.build = abort_build,
	.intents = abort_intents,
	.answer = abort_answer,
};

const struct svc_write_kind svc_move_abort_all_kind = {
	.state_size = sizeof(struct move_write),
	.uses_reserve = true,
	.check = abort_all_check,
	.build = abort_build,
	.intents = abort_intents,
	.answer = abort_all_answer,
};
