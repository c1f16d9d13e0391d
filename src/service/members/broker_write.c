/* What brokers ask in their own name: register, heartbeat, leave.
 *
 * A broker's requests but the first carry its session. The session stands as a command of its own before the others in
 * the entry, so that a process whose successor registered meanwhile is refused by the log itself. */
#include <string.h>

#include "base/clock.h"
#include "base/rand.h"
#include "service/members/members.h"
#include "service/write.h"

struct broker_write {
	union {
		struct member_register member_register;
		struct member_leave member_leave;
	} body;
	struct member member;
	char session[HEX64_SIZE];
	int64_t created_at;
	const struct svc_successor *successors;
};

enum svc_verdict svc_member_authorize(struct svc_task *t, struct str id, struct svc_answer *a)
{
	if (rights_may(t->write->rights, "member", id))
		return SVC_VERDICT_OK;
	svc_fail_write(a, 403, "forbidden", "none", fsm_reader_index(&t->svc->reader),
	               "acting as this member requires a member grant on its id, or admin");
	return SVC_VERDICT_REFUSED;
}

/* ---- register ---- */

static bool register_parse(struct svc_task *t, struct svc_answer *a)
{
	struct broker_write *w = t->data;
	struct member_register *b = &w->body.member_register;
	struct record_fault fault = { 0 };
	struct err e = { 0 };
	uint64_t session;

	if (!svc_write_read_body(t, &member_register_type, b, a))
		return false;
	t->target = b->id;
	if (!svc_write_check_rules(rules_check_member_register(b, &fault, &e), &fault, &e, a))
		return false;
	rand_secure(&session, sizeof(session));
	hex64(w->session, session);
	w->created_at = (int64_t)(clock_wall_ms() / 1000);
	return true;
}

static struct cmd_member_register register_command(const struct broker_write *w)
{
	const struct member_register *b = &w->body.member_register;

	return (struct cmd_member_register){
		.id = b->id,
		.addr = b->addr,
		.tags = b->tags,
		.store_id = b->store_id.p ? b->store_id : (struct str){ "", 0 },
		.session = str_of(w->session),
		.at = w->created_at,
		.fresh = b->fresh.value,
		.accept_data_loss = b->accept_data_loss.value,
	};
}

static enum svc_verdict register_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	const struct cmd_member_register cmd = register_command(t->data);
	enum svc_verdict v = svc_member_authorize(t, cmd.id, a);

	if (v == SVC_VERDICT_OK)
		v = svc_write_require_entry(t, CMD_MEMBER_REGISTER, a);
	/* A server that has not registered yet has no row that the state machine could see. */
	if (v == SVC_VERDICT_OK && svc_is_raft_server(t, cmd.id))
		return svc_write_refuse(t, FSM_MEMBER_IS_SERVER, "", a);
	return v == SVC_VERDICT_OK ? svc_write_validate(t, txn, CMD_MEMBER_REGISTER, &cmd, a, rc) : v;
}

static void register_build(struct svc_task *t, struct entry_builder *b)
{
	const struct cmd_member_register cmd = register_command(t->data);

	entry_builder_add(b, CMD_MEMBER_REGISTER, &cmd);
}

/* How often it is to be heard, and when it is dead: both can change while it lives. */
static void put_terms(const struct svc_task *t, struct json_writer *w)
{
	const struct svc_shared *sh = t->svc->shared;

	json_field_u64(w, "heartbeat_ms", (uint64_t)svc_setting(sh, FSM_SETTING_MEMBER_HEARTBEAT_MS));
	json_field_u64(w, "dead_after_ms", (uint64_t)svc_setting(sh, FSM_SETTING_DEAD_AFTER_S) * 1000);
}

/* As fsm/members/brokers.c stores it. */
static int put_planned(struct svc_task *t, struct store_txn *txn, struct svc_answer *a)
{
	const struct cmd_member_register c = register_command(t->data);
	struct member m = { .id = c.id, .addr = c.addr, .status = STR_LIT(MEMBER_ALIVE), .last_heartbeat = c.at };
	struct fsm_member_extra x = { .labels = STR_LIT("{}") };
	struct member old;
	struct str record;

	if (fsm_get_member_record(txn, c.id, &record) == 0 &&
	    record_read_json(&member_type, record, &t->arena, &old, NULL, NULL) == 0 &&
	    fsm_get_member_extra(txn, c.id, &x) == 0)
		m.draining = old.draining;
	if (c.store_id.len > 0 && x.store_id.len > 0 && !str_eq(c.store_id, x.store_id))
		x.counts = (struct fsm_member_counts){ 0 };
	x.kind = FSM_KIND_BROKER;
	x.placeable = !x.cordoned;
	x.tags = fsm_tags_json(&c.tags, &t->arena);
	x.store_id = c.store_id.len > 0 ? c.store_id : x.store_id;
	return svc_put_planned_member(t->svc, txn, &m, &x, a);
}

static int put_registered(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct broker_write *w = t->data;
	struct svc_member_tag tag = { 0 };
	struct store_txn *txn;
	struct err e;
	int rc = fsm_read(&t->svc->reader, &txn, &e);

	if (rc == 0)
		rc = index == SVC_INDEX_PLANNED ? put_planned(t, txn, a)
		                                : svc_put_member(t->svc, txn, w->body.member_register.id, a, &tag);
	return rc;
}

static void register_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct broker_write *wr = t->data;
	struct json_writer w = { .out = &a->body };
	char hex[HEX64_SIZE];

	json_begin_object(&w);
	json_key(&w, "member");
	if (put_registered(t, index, a) != 0)
		json_put_null(&w); /* removed again already */
	w.comma = true;
	json_field_cstr(&w, "session", wr->session);
	hex64(hex, svc_node_status(t->svc, NULL)->cluster_id);
	json_field_cstr(&w, "cluster_id", hex);
	put_terms(t, &w);
	json_field_u64(&w, "index", index);
	json_end_object(&w);
	svc_answer_json(a, 201);
	a->index = index;
}

const struct svc_write_kind svc_member_register_kind = {
	.state_size = sizeof(struct broker_write),
	.urgent = true,
	.parse = register_parse,
	.check = register_check,
	.build = register_build,
	.answer = register_answer,
};

/* ---- a broker's session ---- */

/* X-Veena-Session: ID:SESSION, of this member. */
static enum svc_verdict read_session(struct svc_task *t, struct str id, struct cmd_member_session *out,
                                     struct svc_answer *a)
{
	const struct str field = t->rq.session;
	const char *colon = field.len ? memchr(field.p, ':', field.len) : NULL;
	const size_t before = colon ? (size_t)(colon - field.p) : 0;

	*out = (struct cmd_member_session){ { "", 0 }, { "", 0 } };
	if (colon)
		*out = (struct cmd_member_session){ { field.p, before }, { colon + 1, field.len - before - 1 } };
	if (str_eq(out->id, id) && out->session.len > 0 && out->session.len <= INCARNATION_LEN)
		return SVC_VERDICT_OK;
	svc_fail(a, 400, "bad_parameter", "X-Veena-Session",
	         field.p
	             ? "X-Veena-Session must be ID:SESSION, with the calling member's id and the session from its "
	               "registration"
	             : "this request needs the header X-Veena-Session: ID:SESSION, with the session from registration");
	return SVC_VERDICT_FAILED;
}

static enum svc_verdict check_session(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct broker_write *w = t->data;
	struct cmd_member_session session;
	struct fsm_member_extra x;
	enum svc_verdict v = svc_member_authorize(t, t->rq.member_id, a);

	/* Whoever is not known hears that first: it registers, whatever session it has. */
	if (v == SVC_VERDICT_OK)
		v = svc_member_load(t, txn, &w->member, &x, a, rc);
	if (v == SVC_VERDICT_OK && x.kind == FSM_KIND_SERVER)
		return svc_write_refuse(t, FSM_MEMBER_IS_SERVER, "", a);
	if (v == SVC_VERDICT_OK)
		v = svc_write_require_entry(t, CMD_MEMBER_SESSION, a);
	if (v == SVC_VERDICT_OK)
		v = read_session(t, t->rq.member_id, &session, a);
	return v == SVC_VERDICT_OK ? svc_write_validate(t, txn, CMD_MEMBER_SESSION, &session, a, rc) : v;
}

void svc_session_build(struct svc_task *t, struct str id, struct entry_builder *b)
{
	struct svc_answer unused = { 0 };
	struct cmd_member_session session;

	(void)read_session(t, id, &session, &unused); /* it passed in the check */
	buf_fini(&unused.body);
	entry_builder_add(b, CMD_MEMBER_SESSION, &session);
}

static void build_session(struct svc_task *t, struct entry_builder *b)
{
	svc_session_build(t, t->rq.member_id, b);
}

enum svc_verdict svc_session_check(struct svc_task *t, struct store_txn *txn, struct str id, struct svc_answer *a,
                                   int *rc)
{
	struct cmd_member_session session;
	struct fsm_member_extra x;
	enum svc_verdict v = svc_member_authorize(t, id, a);

	if (v != SVC_VERDICT_OK)
		return v;
	*rc = fsm_get_member_extra(txn, id, &x);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	/* A server has no session, and an operator needs none. */
	if (!t->rq.session.p && (x.kind == FSM_KIND_SERVER || t->write->rights->is_admin))
		return SVC_VERDICT_OK;
	v = read_session(t, id, &session, a);
	if (v == SVC_VERDICT_OK)
		v = svc_write_require_entry(t, CMD_MEMBER_SESSION, a);
	return v == SVC_VERDICT_OK ? svc_write_validate(t, txn, CMD_MEMBER_SESSION, &session, a, rc) : v;
}

static bool is_restart(const struct broker_write *w)
{
	return str_is(w->body.member_leave.mode, MEMBER_LEAVE_RESTART);
}

/* How the member stands now: what a broker looks at after each of its requests. */
static void answer_standing(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct broker_write *wr = t->data;
	struct json_writer w = { .out = &a->body };
	struct fsm_member_extra x = { .placeable = false, .session = { "", 0 } };
	struct member m = wr->member;
	struct store_txn *txn;
	struct str record;
	struct err e;

	if (fsm_read(&t->svc->reader, &txn, &e) == 0 && fsm_get_member_record(txn, t->rq.member_id, &record) == 0) {
		struct member now;
		const struct str copy = arena_str(&t->arena, record);

		if (record_read_json(&member_type, copy, &t->arena, &now, NULL, NULL) == 0 &&
		    fsm_get_member_extra(txn, t->rq.member_id, &x) == 0)
			m = now;
	}
	if (index == SVC_INDEX_PLANNED && t->rq.op == SVC_MEMBER_HEARTBEAT)
		m.status = STR_LIT(MEMBER_ALIVE);
	else if (index == SVC_INDEX_PLANNED && is_restart(t->data))
		m.status = STR_LIT(MEMBER_DEAD);
	else if (index == SVC_INDEX_PLANNED)
		m.draining = true;
	json_begin_object(&w);
	json_field_str(&w, "status", m.status);
	json_field_bool(&w, "draining", m.draining);
	json_field_bool(&w, "placeable", x.placeable);
	json_field_str(&w, "session", x.session);
	put_terms(t, &w);
	json_field_u64(&w, "index", index);
	json_end_object(&w);
	svc_answer_json(a, 200);
	a->index = index;
}

/* ---- heartbeat ---- */

/* One that was dead is alive again by it, which takes the whole record. */
static void heartbeat_build(struct svc_task *t, struct entry_builder *b)
{
	struct broker_write *w = t->data;
	const int64_t now_s = (int64_t)(clock_wall_ms() / 1000);
	const struct cmd_member_at beat = { t->rq.member_id, now_s };
	struct member m = w->member;

	build_session(t, b);
	if (str_is(m.status, MEMBER_ALIVE)) {
		entry_builder_add(b, CMD_MEMBER_HEARTBEAT, &beat);
		return;
	}
	m.status = STR_LIT(MEMBER_ALIVE);
	m.last_heartbeat = now_s;
	entry_builder_add(b, CMD_MEMBER_JOIN, &m);
}

const struct svc_write_kind svc_member_heartbeat_kind = {
	.state_size = sizeof(struct broker_write),
	.uses_reserve = true,
	.urgent = true,
	.check = check_session,
	.build = heartbeat_build,
	.answer = answer_standing,
};

/* ---- leave ---- */

static bool leave_parse(struct svc_task *t, struct svc_answer *a)
{
	struct broker_write *w = t->data;
	struct member_leave *b = &w->body.member_leave;
	struct record_fault fault = { 0 };
	struct err e = { 0 };

	return svc_write_read_body(t, &member_leave_type, b, a) &&
	       svc_write_check_rules(rules_check_member_leave(b, &fault, &e), &fault, &e, a);
}

static enum svc_verdict leave_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct broker_write *w = t->data;
	enum svc_verdict v = check_session(t, txn, a, rc);

	w->successors = NULL;
	if (v != SVC_VERDICT_OK || !is_restart(w) || !svc_write_entry_enabled(t, CMD_LEADER_CHANGE))
		return v;
	*rc = svc_successors_choose(t, txn, t->rq.member_id, &w->successors);
	return *rc ? SVC_VERDICT_FAILED : v;
}

/* One that restarts leads nothing any more from the very entry on with which it is gone; one that is removed hands over
 * while it drains. */
static void leave_build(struct svc_task *t, struct entry_builder *b)
{
	struct broker_write *w = t->data;
	const struct cmd_name dead = { t->rq.member_id };
	const struct cmd_member_draining drain = { t->rq.member_id, true };

	build_session(t, b);
	for (const struct svc_successor *h = w->successors; h; h = h->next)
		entry_builder_add(b, CMD_LEADER_CHANGE, &h->change);
	if (is_restart(t->data))
		entry_builder_add(b, CMD_MEMBER_DEAD, &dead);
	else
		entry_builder_add(b, CMD_MEMBER_DRAINING, &drain);
}

const struct svc_write_kind svc_member_leave_kind = {
	.state_size = sizeof(struct broker_write),
	.uses_reserve = true,
	.replans = true,
	.parse = leave_parse,
	.check = leave_check,
	.build = leave_build,
	.answer = answer_standing,
};
