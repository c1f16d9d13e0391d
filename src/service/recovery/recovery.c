/* The operator's side of a recovery hold: status, adopt, release, finish and hold.
 *
 * All but hold survey the same plan (fsm/recovery/reconcile.h) and return the same report. A write proposes as much of
 * the plan as fits into one entry, and sets `more` if the client must repeat the request. */
#include <inttypes.h>

#include "base/fault.h"
#include "fsm/members/tags.h"
#include "fsm/recovery/reconcile.h"
#include "service/fleet.h"
#include "service/members/refusals.h"
#include "service/reads.h"
#include "service/write.h"

#define LISTED_MAX 1000 /* per list in a report; the counts cover everything */
#define STEP_PAUSE_MS 1

/* The fields of all request bodies. */
struct recovery_body {
	struct str topic, topic_id, leader, predecessor;
	struct opt_u64 partition;
	bool replace, accept_data_loss, all_deletions;
};

#define OPTION(kind, name) FIELD(kind, recovery_body, name, #name, FIELD_OMITEMPTY)
static const struct field adopt_fields[] = {
	OPTION(STR, topic),         OPTION(STR, topic_id), OPTION(BOOL, replace),
	OPTION(OPT_U64, partition), OPTION(STR, leader),
};
static const struct field release_fields[] = {
	OPTION(STR, topic),  OPTION(STR, topic_id),          OPTION(OPT_U64, partition),
	OPTION(STR, leader), OPTION(BOOL, accept_data_loss),
};
static const struct field finish_fields[] = { OPTION(BOOL, accept_data_loss) };
static const struct field hold_fields[] = { OPTION(STR, predecessor), OPTION(BOOL, all_deletions) };
const struct record_type recovery_adopt_type = RECORD_TYPE("recovery adopt", recovery_body, adopt_fields);
const struct record_type recovery_release_type = RECORD_TYPE("recovery release", recovery_body, release_fields);
const struct record_type recovery_finish_type = RECORD_TYPE("recovery finish", recovery_body, finish_fields);
const struct record_type recovery_hold_type = RECORD_TYPE("recovery hold", recovery_body, hold_fields);

struct json_list {
	struct buf items;
	uint64_t count;
};

struct survey {
	const struct svc_request *rq;
	struct store_txn *txn; /* of the current step */
	struct fsm_recovery hold;
	struct fsm_fleet fleet;
	struct arena arena;
	struct json_list waiting, differences, deletable, witnesses, settings;
	struct json_list needed; /* those of `waiting` whose records a finish could lose */
	uint64_t counts[DIFFERENCE_COUNT];
	uint64_t at_risk;    /* logs that may hold records which the partition's leader lacks */
	uint64_t unreported; /* those of `waiting` that have sent no inventory at all in their session */
	uint64_t resumed, held_again;
	uint64_t adoptable;         /* diverged partitions that an adoption would hold again */
	uint64_t would_start_empty; /* partitions that a release leaves held, unless it accepts the loss */
	bool accepts_loss;
	bool more;
	bool partial; /* only the topics that this request changes are surveyed */
	struct entry_builder commands;
	struct buf position; /* the topic after which a status request continues */
};

struct recovery_write {
	struct recovery_body body;
	struct survey survey;
};

/* ---- the survey ---- */

/* Counts an item. Returns true if the caller is to write it to `w`. */
static bool list_add(struct json_list *list, struct json_writer *w)
{
	*w = (struct json_writer){ .out = &list->items, .comma = list->count > 0 };
	return ++list->count <= LISTED_MAX;
}

static void put_list(struct json_writer *w, const char *name, const struct json_list *list)
{
	json_key(w, name);
	json_begin_array(w);
	buf_put(w->out, list->items.data, list->items.len);
	json_end_array(w);
}

static void begin_partition(struct json_writer *w, const struct difference *d)
{
	json_begin_object(w);
	json_field_cstr(w, "kind", difference_name(d->kind));
	json_field_str(w, "topic", d->topic);
	json_field_str(w, "topic_id", d->topic_id);
	json_field_u64(w, "partition", d->partition);
}

static void end_log(struct json_writer *w, const struct reported_log *log)
{
	json_field_str(w, "member", log->member);
	json_field_u64(w, "epoch", log->log.end.epoch);
	json_field_u64(w, "leo", log->log.end.leo);
	json_field_bool(w, "at_risk", log->at_risk);
	if (log->at_risk)
		json_field_u64(w, "at_risk_from", log->shared_end);
	json_end_object(w);
}

static void put_difference(struct json_writer *w, const struct difference *d, bool would_start_empty)
{
	begin_partition(w, d);
	if (d->restored_leader.len)
		json_field_str(w, "restored_leader", d->restored_leader);
	if (d->resume && d->resume->replicas.count)
		json_field_str(w, "leader", d->resume->replicas.items[0]);
	if (d->rehold)
		json_field_str(w, "leader", d->rehold->member);
	if (would_start_empty)
		json_field_bool(w, "would_start_empty", true);
	if (d->is_missing)
		json_field_bool(w, "missing", true);
	if (d->can_choose)
		json_field_bool(w, "can_choose", true);
	if (d->absent_member.len && !d->rehold)
		json_field_str(w, "absent_member", d->absent_member);
	json_key(w, "logs");
	json_begin_array(w);
	for (size_t i = 0; i < d->log_count; i++) {
		json_begin_object(w);
		end_log(w, &d->logs[i]);
	}
	json_end_array(w);
	json_end_object(w);
}

static void plan_rehold(struct survey *s, const struct difference *d)
{
	s->more = reconcile_entry_is_full(&s->commands);
	s->held_again += !s->more;
	if (!s->more && !s->rq->dry_run)
		entry_builder_add(&s->commands, CMD_RECOVERY_REHOLD, d->rehold);
}

/* Brokers do not report a topic's labels. Without the one that names its pool, the rebalance would at once move an
 * adopted topic to brokers of another kind, such as a Redis shard to one that does not run Redis. */
static void plan_pool_label(struct survey *s, const struct difference *d)
{
	const struct str tag = str_of(s->fleet.values[FSM_FLEET_POOL_TAG]);
	struct fsm_member_extra member;

	if (tag.len == 0 || fsm_get_member_extra(s->txn, d->newest_member, &member) != 0)
		return;
	const struct str_pair label = { tag, fsm_find_tag(member.tags, tag, &s->arena) };

	if (label.value.len > 0)
		entry_builder_add(&s->commands, CMD_TOPIC_LABELS,
		                  &(struct cmd_topic_labels){ d->topic, d->topic_id, { .items = &label, .count = 1 } });
}

/* The leader's report may yet show that the partition would start empty. A partition that was held again has already
 * been served. Before format 6, some server may not know the provisional type. */
static void plan_resume(struct survey *s, const struct difference *d)
{
	const bool is_guarded = s->rq->op == SVC_RECOVERY_RELEASE && !s->accepts_loss && s->waiting.count > 0;

	if (is_guarded && !d->resume->reported && !d->is_held_again && fsm_get_format(s->txn) >= FSM_FORMAT_6)
		entry_builder_add(&s->commands, CMD_RECOVERY_PROVISIONAL, d->resume);
	else
		entry_builder_add(&s->commands, CMD_RECOVERY_RESUME, d->resume);
}

static void plan_commands(struct survey *s, const struct difference *d, bool stays_held)
{
	const enum svc_op op = s->rq->op;

	if (d->rehold && op == SVC_RECOVERY_ADOPT)
		plan_rehold(s, d);
	if (!d->resume || s->hold.rolled_back || op == SVC_RECOVERY_GET ||
	    (op == SVC_RECOVERY_ADOPT && (d->kind == DIFFERENCE_CONFLICT || d->kind == DIFFERENCE_ADOPTING)))
		return;
	if (stays_held && !d->adopt)
		return;
	s->more = reconcile_entry_is_full(&s->commands);
	s->resumed += !s->more && !stays_held;
	if (s->more || s->rq->dry_run)
		return;
	if (d->adopt)
		entry_builder_add(&s->commands, CMD_RECOVERY_TOPIC, d->adopt);
	if (d->adopt && !d->adopt->exists)
		plan_pool_label(s, d);
	if (stays_held)
		return;
	if (d->raise)
		entry_builder_add(&s->commands, CMD_RECOVERY_REPLICAS, d->raise);
	plan_resume(s, d);
}

/* The report must not list a log that a broker may delete under the hold. */
static bool is_held(const struct survey *s, const struct difference *d, const struct reported_log *log)
{
	struct fsm_topic topic;

	if (s->hold.keeps_all || log->at_risk)
		return true;
	const bool is_current =
	    fsm_get_topic(s->txn, d->topic, &topic) == 0 && str_eq(fsm_topic_id(topic.record), d->topic_id);

	return fsm_hold_keeps_topic(s->txn, &s->hold, d->topic, d->topic_id, is_current);
}

/* If a leader that has not reported stays away, an unclean election takes any follower, even an empty one. */
static bool may_elect_empty_follower(struct survey *s, const struct difference *d)
{
	struct topic_extra options;

	if (!d->resume || d->resume->reported || d->resume->replicas.count < 2)
		return false;
	return fsm_get_topic_extra(s->txn, d->topic, &s->arena, &options) == 0 && options.unclean;
}

static bool visit(void *arg, const struct difference *found)
{
	struct survey *s = arg;
	struct difference shown = *found;
	const struct difference *d = &shown;
	const bool would_start_empty = s->waiting.count > 0 && (d->starts_empty || may_elect_empty_follower(s, d));
	struct json_writer w;

	if (would_start_empty && d->kind == DIFFERENCE_AGREES)
		shown.kind = DIFFERENCE_UNREPORTED;
	plan_commands(s, d, would_start_empty && s->rq->op == SVC_RECOVERY_RELEASE && !s->accepts_loss);
	if (s->more && s->partial)
		return false;
	s->counts[d->kind]++;
	s->would_start_empty += would_start_empty;
	s->adoptable += d->rehold != NULL;
	if (d->kind != DIFFERENCE_AGREES && d->kind != DIFFERENCE_STALE && list_add(&s->differences, &w))
		put_difference(&w, d, would_start_empty);
	for (size_t i = 0; i < d->log_count; i++) {
		const struct reported_log *log = &d->logs[i];

		s->at_risk += log->at_risk;
		if (!log->kept && is_held(s, d, log) && list_add(&s->deletable, &w)) {
			begin_partition(&w, d);
			end_log(&w, log);
		}
	}
	return true;
}

static void list_setting(struct survey *s, const struct topic_guesses *g, const char *name, uint64_t value,
                         uint32_t reported)
{
	struct json_writer w;

	if (!list_add(&s->settings, &w))
		return;
	json_begin_object(&w);
	json_field_str(&w, "topic", g->topic);
	json_field_cstr(&w, "setting", name);
	json_field_u64(&w, "value", value);
	if (reported)
		json_field_u64(&w, "reported", reported);
	json_field_u64(&w, "replicas", g->reported_replicas ? g->reported_replicas : g->replicas);
	json_field_bool(&w, "is_adopted", g->is_created);
	json_end_object(&w);
}

/* A setting leaves the list when an operator changes it. The settings can be behind the brokers only if
 * they were restored or guessed, or were made for another topic of the same name. */
static void list_settings(void *arg, const struct topic_guesses *g)
{
	struct survey *s = arg;
	const bool may_be_behind =
	    g->guessed_replicas ? g->guessed_replicas == g->replicas : s->hold.restored || g->has_new_id;
	const uint32_t reported = may_be_behind ? g->reported_replicas : 0;
	const bool has_only_pool_label =
	    g->labels.count == 1 && str_is(g->labels.items[0].key, s->fleet.values[FSM_FLEET_POOL_TAG]);

	if (g->is_created && s->waiting.count > 0)
		list_setting(s, g, "partitions", g->partitions, 0);
	if (reported || g->guessed_replicas == g->replicas)
		list_setting(s, g, "replicas", g->replicas, reported);
	if (g->min_in_sync == 1 && (reported || (g->guessed_replicas && g->replicas > 1)))
		list_setting(s, g, "min_in_sync", 1, 0);
	if (g->is_created && g->retention_ms == 0)
		list_setting(s, g, "retention_ms", 0, 0);
	if (g->is_created && (g->labels.count == 0 || has_only_pool_label))
		list_setting(s, g, "labels", g->labels.count, 0);
}

static int list_waiting(struct svc *svc, struct store_txn *txn, struct survey *s)
{
	const struct fsm_members *members;
	struct err e;
	int rc = fsm_reader_members(&svc->reader, &members, &e);

	for (size_t i = 0; rc == 0 && i < members->count; i++) {
		const struct fsm_member *m = &members->rows[i];
		const bool unreported = fsm_recovery_waits_for(txn, m);
		struct json_writer w;

		if (!unreported && !fsm_member_must_report_again(txn, m->id))
			continue;
		if (list_add(&s->waiting, &w))
			json_put_str(&w, m->id);
		s->unreported += unreported;
		if (!fsm_recovery_can_end_without(txn, &s->hold, m->id) && list_add(&s->needed, &w))
			json_put_str(&w, m->id);
	}
	return rc;
}

static int list_witnesses(struct store_txn *txn, struct survey *s)
{
	struct fsm_witness witness = { 0 };
	struct json_writer w;
	int rc;

	while ((rc = fsm_next_witness(txn, &witness)) == 0 && list_add(&s->witnesses, &w)) {
		json_begin_object(&w);
		json_field_str(&w, "member", witness.member);
		if (witness.user.len) {
			json_field_str(&w, "user", witness.user);
			json_field_u64(&w, "seen_index", witness.seen_index);
			json_field_u64(&w, "log_index", witness.log_index);
		}
		json_end_object(&w);
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

static void survey_fini(struct survey *s)
{
	buf_fini(&s->witnesses.items);
	buf_fini(&s->settings.items);
	buf_fini(&s->waiting.items);
	buf_fini(&s->needed.items);
	buf_fini(&s->differences.items);
	buf_fini(&s->deletable.items);
	entry_builder_fini(&s->commands);
	buf_fini(&s->position);
	arena_fini(&s->arena);
}

static int survey(struct svc *svc, struct store_txn *txn, const struct svc_request *rq, const struct recovery_body *b,
                  bool finds_late_logs, struct survey *s)
{
	struct reconcile_options options = {
		.topic = b->topic,
		.partition = b->partition,
		.topic_id = b->topic_id,
		.leader = rq->op == SVC_RECOVERY_ADOPT ? STR_LIT("") : b->leader,
		.chosen = rq->op == SVC_RECOVERY_ADOPT ? b->leader : STR_LIT(""),
		.replace = b->replace,
		.keep_topics = rq->op == SVC_RECOVERY_FINISH,
		.position = rq->op == SVC_RECOVERY_GET ? &s->position : NULL,
		.visit = visit,
		.visit_topic = list_settings,
		.arg = s,
	};

	*s = (struct survey){ .rq = rq, .txn = txn, .accepts_loss = b->accept_data_loss };
	int rc = fsm_get_recovery(txn, &s->hold);

	if (rc == 0)
		rc = list_witnesses(txn, s);
	if (rc != 0 || !s->hold.index)
		return rc;
	/* A finish must see every risk, unless the loss is accepted and more requests will follow. */
	if (rq->op == SVC_RECOVERY_FINISH)
		s->partial = !rq->dry_run && b->accept_data_loss && s->hold.held > RECONCILE_COMMANDS_MAX;
	else
		s->partial = !rq->dry_run && rq->op != SVC_RECOVERY_GET;
	options.skip_settled = s->partial && !finds_late_logs;
	rc = svc_get_fleet(txn, &s->arena, &s->fleet);
	if (rc == 0)
		rc = list_waiting(svc, txn, s);
	return rc ? rc : fsm_reconcile(txn, &options);
}

static void put_report_fields(struct json_writer *w, const struct survey *s)
{
	json_field_bool(w, "active", s->hold.index || s->hold.rolled_back);
	if (s->hold.rolled_back)
		json_field_cstr(w, "reason", "rollback");
	else if (s->hold.index)
		json_field_cstr(w, "reason", s->hold.restored ? "restore" : "load");
	if (s->hold.rolled_back)
		put_list(w, "witnesses", &s->witnesses);
	if (s->hold.keeps_all)
		json_field_bool(w, "all_deletions", true);
	json_field_u64(w, "held", s->hold.held);
	put_list(w, "waiting_for", &s->waiting);
	put_list(w, "members_at_risk", &s->needed);
	json_key(w, "counts");
	json_begin_object(w);
	for (int kind = 0; kind < DIFFERENCE_COUNT; kind++)
		if (s->counts[kind])
			json_field_u64(w, difference_name((enum difference_kind)kind), s->counts[kind]);
	json_end_object(w);
	put_list(w, "differences", &s->differences);
	json_field_u64(w, "difference_count", s->differences.count);
	put_list(w, "deletable", &s->deletable);
	json_field_u64(w, "deletable_count", s->deletable.count);
	put_list(w, "settings", &s->settings);
	json_field_u64(w, "setting_count", s->settings.count);
	json_field_u64(w, "at_risk", s->at_risk);
	json_field_u64(w, "would_start_empty", s->would_start_empty);
	json_field_u64(w, "resumed", s->resumed);
	json_field_u64(w, "adoptable", s->adoptable);
	json_field_u64(w, "held_again", s->held_again);
	json_field_bool(w, "more", s->more);
}

static void put_report(struct json_writer *w, const struct survey *s)
{
	json_begin_object(w);
	put_report_fields(w, s);
	json_end_object(w);
}

/* ---- status ---- */

static void status_cleanup(struct svc_task *t)
{
	survey_fini(t->data);
}

static int continue_survey(struct svc_task *t, struct store_txn *txn, struct survey *s)
{
	s->txn = txn;
	if (s->position.len == 0)
		return survey(t->svc, txn, &t->rq, &(struct recovery_body){ .topic = t->rq.topic }, true, s);
	return fsm_reconcile(txn,
	                     &(struct reconcile_options){
				 .position = &s->position, .visit = visit, .visit_topic = list_settings, .arg = s });
}

/* The thread serves heartbeats and other requests between two steps. */
static void status_step(struct svc_task *t, enum svc_wake why)
{
	struct survey *s = t->data;
	struct svc_answer a = { 0 };
	struct store_txn *txn;
	struct err e;

	(void)why;
	if (fsm_read(&t->svc->reader, &txn, &e) != 0 || continue_survey(t, txn, s) != 0) {
		svc_fail(&a, 503, "not_ready", NULL, "the leader cannot read its replica; try again");
	} else if (s->position.len > 0) {
		svc_task_wait_applied(t, UINT64_MAX, STEP_PAUSE_MS); /* Only the timeout ends this wait. */
		return;
	} else {
		struct json_writer w = { .out = &a.body };

		json_begin_object(&w);
		put_report_fields(&w, s);
		svc_refusals_write(t->svc, txn, &w);
		json_end_object(&w);
		svc_answer_json(&a, 200);
		a.index = fsm_reader_index(&t->svc->reader);
	}
	svc_task_answer(t, &a);
}

void svc_recovery_get(struct svc_task *t)
{
	struct svc_answer a = { 0 };

	if (!svc_may_read_replica(t->svc, &t->rq, &a) || !svc_task_authorize(t, &a)) {
		svc_task_answer(t, &a);
		return;
	}
	t->data = arena_zalloc(&t->arena, sizeof(struct survey));
	t->cleanup = status_cleanup;
	t->resume = status_step;
	status_step(t, SVC_WAKE_REACHED);
}

/* ---- writes ---- */

static bool parse(struct svc_task *t, struct svc_answer *a)
{
	struct recovery_write *w = t->data;
	const struct recovery_body *b = &w->body;

	if (!svc_write_read_body(t, svc_ops[t->rq.op].body, &w->body, a))
		return false;
	if (b->topic.p && !rule_stored_topic_name(b->topic))
		return svc_bad_field(a, "topic", "topic is not a valid topic name");
	if (!b->topic.p && (b->topic_id.p || b->partition.set || b->leader.p))
		return svc_bad_field(a, "topic", "topic is required with topic_id, partition or leader");
	if (t->rq.op == SVC_RECOVERY_ADOPT && b->leader.p && !b->partition.set)
		return svc_bad_field(a, "partition", "partition is required with leader");
	if (b->topic_id.len && !rule_incarnation(b->topic_id))
		return svc_bad_field(a, "topic_id", "topic_id must be 16 hex digits");
	if (b->leader.p && !rule_member_id(b->leader))
		return svc_bad_field(a, "leader", "leader is not a valid member id");
	if (b->predecessor.p && !rule_incarnation(b->predecessor))
		return svc_bad_field(a, "predecessor", "predecessor must be a cluster id of 16 hex digits");
	if (b->topic.p)
		t->target = b->topic;
	return true;
}

/* The lists describe the plan. `active` and `held` describe the state after it. */
static void answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct recovery_write *w = t->data;
	struct fsm_recovery hold;
	struct store_txn *txn;
	struct err e;

	if (fsm_read(&t->svc->reader, &txn, &e) == 0 && fsm_get_recovery(txn, &hold) == 0)
		w->survey.hold = hold;
	put_report(&(struct json_writer){ .out = &a->body }, &w->survey);
	svc_answer_json(a, 200);
	a->index = index;
}

/* Returns true if `a` holds a refusal. A server that has not reported counts too: a 0.1.0 broker beside it has no
 * session, so nothing shows whether one exists. */
static bool refuse_unsafe(const struct recovery_write *w, raft_index index, struct svc_answer *a)
{
	const struct survey *s = &w->survey;
	/* Any earlier report of a deleted topic may lack its last records. */
	const bool undoes_delete = w->body.topic_id.p && fsm_topic_was_deleted(s->txn, w->body.topic, w->body.topic_id);
	const uint64_t awaited = undoes_delete ? s->waiting.count : s->unreported;
	const bool only_holds_again = !s->resumed && (s->held_again || w->body.leader.p); /* That endangers no log. */
	const bool guarded = s->rq->op == SVC_RECOVERY_FINISH && !w->body.accept_data_loss;

	if (s->rq->op != SVC_RECOVERY_FINISH && s->hold.rolled_back)
		svc_fail_write(a, 409, "recovery_hold", "none", index,
		               "the cluster was rolled back; stop it and run `veena recover`");
	else if (s->rq->op == SVC_RECOVERY_ADOPT && awaited && !only_holds_again)
		svc_fail_write(a, 409, "recovery_hold", "none", index,
		               "%" PRIu64 " member(s) have not reported their inventory; wait for them, or use release",
		               awaited);
	else if (s->rq->op == SVC_RECOVERY_ADOPT && w->body.leader.p && (!s->adoptable || s->resumed))
		svc_fail_write(a, 409, "recovery_hold", "none", index,
		               "cannot adopt a log of " STR_FMT
		               ": it must be listed as diverged, the partition must not be held, and its brokers must "
		               "be running and support it; see docs/reference/recovery.md#holding-a-partition-again",
		               STR_ARG(w->body.leader));
	else if (guarded && s->hold.rolled_back)
		svc_fail_write(a, 409, "data_loss", "none", index,
		               "the cluster was rolled back; stop it and run `veena recover`, or set accept_data_loss");
	else if (guarded && ((s->at_risk && !SIM_FAULT("finish-ignores-risk")) || s->needed.count))
		svc_fail_write(a, 409, "data_loss", "none", index,
		               "%" PRIu64 " log(s) hold records that were not adopted, and %" PRIu64
		               " member(s) have not reported; adopt their data, or set accept_data_loss",
		               s->at_risk, s->needed.count);
	else
		return false;
	return true;
}

/* A mistyped name must not look like a partition that needs nothing. */
static int check_names(struct store_txn *txn, const struct recovery_write *w)
{
	const struct recovery_body *b = &w->body;
	struct fsm_topic topic;
	struct str record;
	int rc = b->leader.p ? fsm_get_member_record(txn, b->leader, &record) : 0;

	if (rc != 0 || !b->topic.p)
		return rc == ERR_NOTFOUND ? FSM_MEMBER_NOT_FOUND : rc;
	const uint64_t *counts = w->survey.counts;
	const bool adopts = counts[DIFFERENCE_NEW_TOPIC] || counts[DIFFERENCE_RECREATED];

	rc = fsm_get_topic(txn, b->topic, &topic);
	if (adopts || (rc == ERR_NOTFOUND && !b->topic_id.p && counts[DIFFERENCE_CONFLICT]))
		return 0;
	if (rc != 0)
		return rc == ERR_NOTFOUND ? FSM_TOPIC_NOT_FOUND : rc;
	if (b->topic_id.p && !str_eq(b->topic_id, fsm_topic_id(topic.record)))
		return FSM_TOPIC_CHANGED;
	return b->partition.set && b->partition.value >= topic.partition_count && !w->survey.resumed
	           ? FSM_PARTITION_RANGE
	           : 0;
}

static void intents(struct svc_task *t, struct json_writer *out)
{
	const struct recovery_write *w = t->data;

	put_report(out, &w->survey);
}

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct recovery_write *w = t->data;
	struct survey *s = &w->survey;
	const raft_index index = fsm_reader_index(&t->svc->reader);

	survey_fini(s);
	int result = survey(t->svc, txn, &t->rq, &w->body, false, s);

	/* Finding late logs takes a look at every report, so an adoption leaves that to its last request. */
	if (result == 0 && t->rq.op == SVC_RECOVERY_ADOPT && s->partial && !s->more) {
		survey_fini(s);
		result = survey(t->svc, txn, &t->rq, &w->body, true, s);
	}
	if (result == 0)
		result = check_names(txn, w);
	if (result > 0)
		return svc_write_refuse(t, result, "", a);
	*rc = result;
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	if (refuse_unsafe(w, index, a))
		return SVC_VERDICT_REFUSED;
	if (t->rq.op == SVC_RECOVERY_FINISH && !s->more && (s->hold.index || s->hold.rolled_back))
		entry_builder_add(&s->commands, CMD_RECOVERY_FINISH, &(struct cmd_recovery_finish){ s->hold.evidence });
	s->more |= s->hold.rolled_back && s->hold.held > 0; /* The first request only dismisses the rollback. */
	if (t->rq.dry_run)                                  /* Its survey builds no commands. */
		return svc_write_dry_run(t, intents, a);
	return svc_write_add_built(t, txn, &s->commands, a, rc);
}

static void cleanup(struct svc_task *t)
{
	struct recovery_write *w = t->data;

	survey_fini(&w->survey);
}

const struct svc_write_kind svc_recovery_kind = {
	.state_size = sizeof(struct recovery_write),
	.uses_reserve = true,
	.replans = true,
	.parse = parse,
	.check = check,
	.answer = answer,
	.cleanup = cleanup,
};

static enum svc_verdict hold_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	const struct recovery_write *w = t->data;
	const struct cmd_recovery_begin begin = { .predecessor = w->body.predecessor };
	const struct cmd_recovery_hold hold = { fsm_domain_version(t->svc->shared->fsm, FSM_DOMAIN_TOPICS) };

	RETURN_UNLESS_OK(svc_write_add(t, txn, CMD_RECOVERY_BEGIN, &begin, a, rc));
	if (w->body.all_deletions)
		return svc_write_add_dependent(t, CMD_RECOVERY_HOLD, &hold, a);
	return SVC_VERDICT_OK;
}

const struct svc_write_kind svc_recovery_hold_kind = {
	.state_size = sizeof(struct recovery_write),
	.uses_reserve = true,
	.parse = parse,
	.check = hold_check,
	.answer = svc_write_no_content,
};
