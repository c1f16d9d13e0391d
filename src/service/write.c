#include "service/write.h"

#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "fsm/idem.h"
#include "service/auth/auth.h"
#include "service/describe/change.h"
#include "service/idem.h"
#include "service/rank.h"
#include "store/store.h"

#define PLANS_MAX 8 /* checks of a write with `replans` whose entries are rejected at apply */

void svc_write_end_stage(struct svc_task *t, enum svc_stage stage)
{
	uint64_t now = clock_mono_ns();

	svc_note_stage(t->svc, t->rq.op, stage, now - t->since_ns);
	t->since_ns = now;
}

/* ---- ends ---- */

static void cleanup(struct svc_task *t)
{
	if (t->write->kind->cleanup)
		t->write->kind->cleanup(t);
	svc_policy_call_clear(&t->write->admission);
	svc_policy_call_clear(&t->write->allowed);
	svc_idem_leave(t);
	buf_fini(&t->write->idem_answer.body);
	entry_builder_fini(&t->write->entry);
	svc_task_unlock_name(t);
}

static bool has_room(struct svc_task *t);

void svc_write_answer(struct svc_task *t, struct svc_answer *a)
{
	svc_write_put_predictions(t, a);
	svc_write_put_warnings(t, a);
	if (svc_idem_must_store(t, a)) {
		if (has_room(t))
			svc_idem_store(t, a);
		else
			buf_fini(&a->body);
		return;
	}
	svc_audit(t, a);
	if (t->write->kind->ended)
		t->write->kind->ended(t, a);
	if (!svc_idem_amend(t, a))
		svc_task_answer(t, a);
}

void svc_write_fail(struct svc_task *t, int status, const char *code, const char *outcome, const char *text)
{
	struct svc_answer a = { 0 };

	svc_fail_write(&a, status, code, outcome, 0, "%s", text);
	svc_write_answer(t, &a);
}

static void write_fail_stopped(struct svc_task *t)
{
	svc_write_fail(t, 503, "stopped", "none", "this node stopped applying; nothing was done, try another node");
}

static void write_fail_full(struct svc_task *t, const char *fmt, ...) PRINTF_LIKE(2, 3);
static void write_fail_full(struct svc_task *t, const char *fmt, ...)
{
	char text[400];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	svc_write_fail(t, 503, "storage_full", "none", text);
}

static void write_fail_not_leader(struct svc_task *t)
{
	struct svc_answer a = { 0 };

	svc_fail_not_leader(&a);
	svc_write_answer(t, &a);
}

static void write_fail_store(struct svc_task *t, int rc)
{
	log_error("svc.write", "op=%s code=%s error=\"the replica cannot be read\"", svc_ops[t->rq.op].name,
	          err_name(rc));
	svc_write_fail(t, 503, "not_ready", "none", "this node cannot read its replica; try another node");
}

/* ---- confirming a refusal ---- */

static void on_confirm_applied(struct svc_task *t, enum svc_wake why)
{
	if (why == SVC_WAKE_TIMEOUT) {
		svc_write_fail(t, 503, "no_leader", "none",
		               "this node timed out applying committed entries; nothing was done");
		return;
	}
	svc_write_end_stage(t, SVC_STAGE_CONFIRM);
	t->write->is_confirmed = true;
	svc_write_check(t);
}

static void on_confirm_read(struct svc_task *t, enum svc_wake why)
{
	int code = why == SVC_WAKE_COMPLETED ? t->completion.code : ERR_TIMEOUT;

	if (code == ERR_FULL) {
		svc_write_fail(t, 503, "overloaded", "none",
		               "too many requests are queued on the leader; nothing was done, try again");
		return;
	}
	if (code == ERR_NOT_LEADER) {
		write_fail_not_leader(t);
		return;
	}
	if (code != 0) {
		svc_write_fail(t, 503, "no_leader", "none",
		               "no quorum confirmed this node's leadership; nothing was done, try again");
		return;
	}
	t->write->confirmed = t->completion.index;
	t->resume = on_confirm_applied;
	svc_task_wait_applied(t, t->completion.index, SVC_CONFIRM_MS);
}

/* `a` comes from a state that may be stale. Discard it, and check again once a quorum has confirmed the state. */
static void write_confirm(struct svc_task *t, struct svc_answer *a)
{
	buf_fini(&a->body);
	t->resume = on_confirm_read;
	svc_task_wait_read(t, SVC_CONFIRM_MS);
}

/* ---- check ---- */

/* Is there free space in the database and on the leader's disk? If not, the write has failed. */
static bool has_room(struct svc_task *t)
{
	const struct node_room *disk = &svc_node_status(t->svc, NULL)->room;
	struct store_space space;

	if (disk->low && !t->write->uses_reserve) {
		write_fail_full(t,
		                "the disk of the leader %s has %" PRIu64 " bytes free, below the reserve of %" PRIu64
		                "; delete topics or free disk space",
		                svc_node_status(t->svc, NULL)->id, disk->free_bytes, disk->reserve_bytes);
		return false;
	}
	store_get_space(fsm_store(t->svc->shared->fsm), &space);
	uint64_t limit = space.limit_bytes + (t->write->uses_reserve ? space.reserve_bytes : 0);

	if (space.used_bytes < limit)
		return true;
	write_fail_full(
	    t, "the database of the leader %s uses %" PRIu64 " of %" PRIu64 " bytes; delete topics, or raise --map-gib",
	    svc_node_status(t->svc, NULL)->id, space.used_bytes, limit);
	return false;
}

/* A dry run needs the same permission as the change. */
static bool is_denied(const struct svc_answer *a)
{
	return a->status == 401 || strcmp(a->code, "forbidden") == 0;
}

static void answer_refused(struct svc_task *t, struct svc_answer *a)
{
	if (a->status >= 400)
		t->predictions = NULL;
	if (t->rq.dry_run && a->status >= 400 && !is_denied(a))
		svc_dry_run_refused(a, &t->arena);
	svc_write_answer(t, a);
}

static void write_go_on(struct svc_task *t)
{
	struct svc_write *w = t->write;

	svc_write_end_stage(t, SVC_STAGE_CHECK);
	if (t->rq.dry_run) {
		struct svc_answer a = { 0 };

		(void)svc_write_dry_run(t, w->kind->intents, &a);
		svc_write_answer(t, &a);
		return;
	}
	if (!has_room(t))
		return;
	if (w->kind->prepare)
		w->kind->prepare(t);
	else
		svc_write_propose(t);
}

/* Before its term's first entry is applied, a new leader's state may lack entries that are committed. */
static void on_term_applied(struct svc_task *t, enum svc_wake why)
{
	if (why == SVC_WAKE_TIMEOUT) {
		svc_write_fail(t, 503, "not_ready", "none",
		               "the new leader is still applying earlier entries; nothing was done, try again");
		return;
	}
	svc_write_check(t);
}

static void on_start_looked(struct svc_task *t, enum svc_wake why)
{
	(void)why;
	svc_write_check(t);
}

/* The caller must exist and hold the route's grant. The leader verifies that itself, at every check. */
static enum svc_verdict authorise(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_write *w = t->write;
	bool may;

	w->rights = &rights_of_all;
	if (t->rq.grant == SVC_GRANT_NONE) /* the service's own */
		return SVC_VERDICT_OK;
	*rc = auth_check(t->svc, txn, &t->rq, &w->rights, &may, a);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	a->index = may ? 0 : fsm_reader_index(&t->svc->reader);
	return may ? SVC_VERDICT_OK : SVC_VERDICT_REFUSED;
}

static enum svc_verdict answer_unchanged(struct svc_task *t, struct svc_answer *a)
{
	if (t->rq.dry_run)
		return svc_write_dry_run(t, NULL, a);
	t->write->kind->answer(t, fsm_reader_index(&t->svc->reader), a);
	return SVC_VERDICT_UNCHANGED;
}

static void clear_plan(struct svc_task *t)
{
	struct svc_write *w = t->write;

	entry_builder_clear(&w->entry);
	w->topic = NULL;
	w->share_ms = w->partitions = 0;
	t->warnings = NULL;
	t->predictions = NULL;
}

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	const enum svc_verdict authorised = authorise(t, txn, a, rc);

	if (authorised == SVC_VERDICT_REFUSED)
		svc_idem_forbidden(t, txn);
	if (authorised != SVC_VERDICT_OK)
		return authorised;
	RETURN_UNLESS_OK(svc_idem_check(t, txn, a, rc));
	RETURN_UNLESS_OK(t->write->kind->check(t, txn, a, rc));
	if (svc_write_is_empty(t))
		return answer_unchanged(t, a);
	return svc_policy_admit(t, txn, a, rc);
}

bool svc_write_is_confirmed(const struct svc_task *t)
{
	return t->write->is_confirmed && fsm_reader_index(&t->svc->reader) >= t->write->confirmed;
}

void svc_write_check(struct svc_task *t)
{
	const struct node_status *st = svc_node_status(t->svc, NULL);
	struct svc_write *w = t->write;
	struct svc_answer a = { 0 };
	struct store_txn *txn;
	struct err e = { 0 };
	int rc = 0;

	if (st->stopped[0] != '\0') {
		write_fail_stopped(t);
		return;
	}
	if (st->role != RAFT_LEADER || !node_is_leader(t->svc->shared->node)) {
		write_fail_not_leader(t);
		return;
	}
	if (w->kind->creates && !node_may_create(t->svc->shared->node)) {
		t->resume = on_start_looked;
		svc_task_wait_applied(t, UINT64_MAX, SVC_START_LOOK_MS);
		return;
	}
	w->term = st->term;
	if (st->term_start == 0 || svc_applied_index(t->svc) < st->term_start) {
		t->resume = on_term_applied;
		svc_task_wait_applied(t, st->term_start ? st->term_start : st->last_index + 1, SVC_TERM_WAIT_MS);
		return;
	}
	if (fsm_read(&t->svc->reader, &txn, &e) != 0) {
		svc_write_fail(t, 503, "not_ready", "none",
		               "the replica is being replaced; nothing was done, try again");
		return;
	}
	clear_plan(t);
	const enum svc_verdict verdict = check(t, txn, &a, &rc);

	fsm_reader_verify(&t->svc->reader, true); /* The check of a load report turns it off. */
	switch (verdict) {
	case SVC_VERDICT_OK: write_go_on(t); return;
	case SVC_VERDICT_DEFERRED:
		svc_write_end_stage(t, SVC_STAGE_CHECK);
		w->deferred(t);
		return;
	case SVC_VERDICT_UNCHANGED:
	case SVC_VERDICT_REFUSED:
		if (svc_write_is_confirmed(t))
			answer_refused(t, &a);
		else
			write_confirm(t, &a);
		return;
	case SVC_VERDICT_FAILED: break;
	}
	if (rc == 0) {
		svc_write_answer(t, &a);
		return;
	}
	buf_fini(&a.body);
	write_fail_store(t, rc);
}

/* ---- the proposal and its result ---- */

static void answer_applied(struct svc_task *t)
{
	struct svc_answer a = { 0 };

	t->write->idem_unstored = false;
	t->write->idem_applied = t->write->idem_entered;
	if (t->write->kind->applied) {
		t->write->kind->applied(t);
		return;
	}
	t->write->kind->answer(t, t->completion.index, &a);
	svc_write_answer(t, &a);
}

static void refused_at_apply(struct svc_task *t)
{
	struct svc_write *w = t->write;
	int refusal = t->completion.code;
	struct svc_answer a = { 0 };

	/* FSM_IDEMPOTENT means that another request with this key has finished. The check will find its response. */
	if ((svc_refusal_is_conflict(refusal) || refusal == FSM_IDEMPOTENT) && w->changed_tries++ == 0) {
		svc_write_check(t);
		return;
	}
	if (w->kind->replans && w->changed_tries++ < PLANS_MAX) {
		svc_write_check(t);
		return;
	}
	svc_fail_refusal(&a, refusal, "", t->completion.index);
	svc_write_answer(t, &a);
}

/* An older server registered between check and append. Another check may fall back to older entry types. */
static void held_back_at_append(struct svc_task *t)
{
	struct svc_answer a = { 0 };

	if (t->write->changed_tries++ == 0) {
		svc_write_check(t);
		return;
	}
	svc_write_fail_held_back(t, t->write->max_type, &a);
	svc_write_answer(t, &a);
}

static void on_proposed(struct svc_task *t, enum svc_wake why)
{
	int code = t->completion.code;

	if (why == SVC_WAKE_TIMEOUT) {
		svc_write_fail(t, 503, "outcome_unknown", "unknown",
		               "the write was not applied in time and may still commit; check the servers' disks, and "
		               "read before you retry");
		return;
	}
	svc_write_end_stage(t, SVC_STAGE_COMMIT);
	if (t->write->kind->completed && t->write->kind->completed(t))
		svc_write_check(t);
	else if (code == 0)
		answer_applied(t);
	else if (code > 0)
		refused_at_apply(t);
	else if (code == ERR_NOT_LEADER)
		write_fail_not_leader(t);
	else if (code == ERR_FULL)
		svc_write_fail(t, 503, "overloaded", "none",
		               "too many writes are queued on the leader; nothing was done, try again");
	else if (code == ERR_VERSION)
		held_back_at_append(t);
	else if (code == ERR_STOPPED)
		write_fail_stopped(t);
	else
		svc_write_fail(t, 503, "outcome_unknown", "unknown",
		               "leadership was lost during the write; check whether it was applied before you retry");
}

void svc_write_propose(struct svc_task *t)
{
	struct svc_write *w = t->write;
	struct entry_header h = {
		.actor = svc_actor(&t->rq.principal),
		.origin = str_of(t->rq.origin),
	};
	struct node_proposal p = {
		.reply = svc_task_reply_to(t),
		.term = w->term,
		.urgent = w->kind->urgent,
		.share_ms = w->share_ms,
		.partitions = w->partitions,
		.max_type = w->entry.max_type,
	};
	struct err e = { 0 };

	svc_idem_plan(t, &h);
	if (h.has_idem && p.max_type < FSM_IDEM_TYPE)
		p.max_type = FSM_IDEM_TYPE;
	w->max_type = p.max_type;
	const int rc = entry_builder_finish(&w->entry, &h, &p.entry, &e);

	if (rc != 0) {
		/* This would be a bug: names are validated, and a body of at most 1 MiB cannot fill an entry of 2 MiB.
		 */
		log_error("svc.write", "op=%s code=%s error=\"%s\"", svc_ops[t->rq.op].name, err_name(rc), e.msg);
		svc_write_fail(t, 413, "too_large", "none", "the write does not fit into one log entry");
		return;
	}
	if (svc_ops[t->rq.op].audit && log_enabled(LOG_LEVEL_INFO))
		t->change = svc_describe_proposal(p.entry, &t->arena);
	t->resume = on_proposed;
	p.urgent = p.urgent || svc_rank_take_allowance(t, &p);
	if (!node_propose(t->svc->shared->node, &p)) {
		svc_rank_return_allowance(t);
		svc_write_fail(t, 503, "overloaded", "none",
		               "too many writes are queued on the leader; nothing was done, try again");
		return;
	}
	svc_task_expect(t);
	svc_task_wait_expected(t, SVC_COMMIT_MS);
}

/* ---- the beginning ---- */

static void on_name(struct svc_task *t, enum svc_wake why)
{
	if (why == SVC_WAKE_TIMEOUT) {
		svc_write_fail(t, 503, "overloaded", "none",
		               "too many concurrent writes to this record; nothing was done, try again");
		return;
	}
	svc_write_check(t);
}

void svc_write_start(struct svc_task *t)
{
	struct svc *s = t->svc;
	struct svc_answer a = { 0 };

	t->write = arena_zalloc(&t->arena, sizeof(*t->write));
	t->write->kind = svc_ops[t->rq.op].write;
	t->data = arena_zalloc(&t->arena, t->write->kind->state_size);
	t->write->uses_reserve = t->write->kind->uses_reserve;
	t->cleanup = cleanup;
	if (svc_node_status(s, NULL)->stopped[0] != '\0') {
		write_fail_stopped(t);
		return;
	}
	/* Only the leader parses the body, because a follower may run another release. */
	if (!node_is_leader(s->shared->node)) {
		write_fail_not_leader(t);
		return;
	}
	if (!svc_idem_enter(t, &a) || !(t->write->kind->parse ? t->write->kind->parse : svc_write_no_body)(t, &a)) {
		svc_write_answer(t, &a);
		return;
	}
	if (t->write->kind->locks_target) {
		t->resume = on_name;
		svc_task_wait_name(t, svc_request_target(&t->rq), SVC_NAME_WAIT_MS);
	} else {
		svc_write_check(t);
	}
}
