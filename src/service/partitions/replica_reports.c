/* Leaders of partitions report how far their copies are; the metadata leader says who is in sync.
 *
 * Ends of logs stay in memory (log_ends.h). Only a change of an in-sync set goes through the log, all of a request in
 * one entry behind the leader's session. Each answer is of a confirmed state, also when nothing changed: a leader
 * advances its high watermark over the set it is given, so one from a server that was deposed must not reach it. What a
 * leader must keep to is in docs/brokers.md.
 *
 * A report of a past epoch changes nothing. That happens at each election and is no news; any other refusal is. */
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "service/members/members.h"
#include "service/partitions/assignments.h"
#include "service/partitions/log_ends.h"
#include "service/write.h"

#define REPORTS_MAX 1000
#define QUIET_MS 1000 /* between two lines about refusals, on one thread */

struct svc_report {
	const struct replica_report *said;
	const char *code; /* why it counts for nothing; NULL: it counts */
	bool changes;     /* the in-sync set */
	bool in_sync;     /* the copy, from now on */
};

struct svc_reports {
	struct replicas_fetch body;
	struct svc_report *items;
	size_t count;
	struct str sender;  /* member that asks; p NULL: an operator, or a server, which have no session */
	struct str vouched; /* without a session: the leader that was found to be allowed last */
};

/* ---- the body ---- */

static bool fail_report(struct svc_answer *a, size_t i, const char *field, const char *text)
{
	char path[64];

	snprintf(path, sizeof(path), "reports[%zu].%s", i, field);
	return svc_bad_field(a, path, text);
}

static bool check_report(const struct replica_report *r, size_t i, struct svc_answer *a)
{
	if (!rule_member_id(r->replica))
		return fail_report(a, i, "replica", "a member id must be 1 to 63 characters of A-Z a-z 0-9 . _ -");
	if (r->leo.value > r->leader_leo.value)
		return fail_report(a, i, "leo", "leo: must not exceed leader_leo; truncate the replica first");
	if (r->high_watermark.value > r->leader_leo.value)
		return fail_report(a, i, "high_watermark", "high_watermark: must not exceed leader_leo");
	return true;
}

static bool parse(struct svc_task *t, struct svc_answer *a)
{
	struct svc_reports *w = t->data;
	const struct record_list *list = &w->body.reports;

	if (!svc_write_read_body(t, &replicas_fetch_type, &w->body, a))
		return false;
	if (list->count == 0 || list->count > REPORTS_MAX)
		return svc_bad_field(a, "reports", "reports: must contain 1 to 1000 reports");
	w->items = arena_zalloc(&t->arena, list->count * sizeof(*w->items));
	w->count = list->count;
	for (size_t i = 0; i < list->count; i++) {
		const struct replica_report *r = (const struct replica_report *)list->items + i;

		if (!check_report(r, i, a))
			return false;
		w->items[i].said = r;
	}
	return true;
}

/* ---- who asks ---- */

static enum svc_verdict check_session(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_reports *w = t->data;
	const struct str session = t->rq.session;
	const char *colon = session.len ? memchr(session.p, ':', session.len) : NULL;

	w->sender = (struct str){ session.p, colon ? (size_t)(colon - session.p) : session.len };
	return session.p ? svc_session_check(t, txn, w->sender, a, rc) : SVC_VERDICT_OK;
}

/* May who asks speak for this leader? Without a session a server may, and an operator for everybody. */
static enum svc_verdict check_leader(struct svc_task *t, struct store_txn *txn, struct str leader, bool *is_it,
                                     struct svc_answer *a, int *rc)
{
	struct svc_reports *all = t->data;

	*is_it = true;
	if (all->sender.p) {
		*is_it = str_eq(all->sender, leader);
		return SVC_VERDICT_OK;
	}
	if (str_eq(all->vouched, leader))
		return SVC_VERDICT_OK;
	all->vouched = leader;
	return svc_session_check(t, txn, leader, a, rc);
}

/* ---- one report ---- */

struct reported {
	struct fsm_topic topic;
	struct str id;
	struct fsm_owner owner;
	struct fsm_replicas set;
};

/* The partition as it stands. ERR_* of the store; `code` when the report is not about what is there. */
static int load(struct store_txn *txn, const struct replica_report *r, struct reported *out, const char **code)
{
	int rc = fsm_get_topic(txn, r->topic, &out->topic);

	*code = rc == ERR_NOTFOUND ? "topic_not_found" : NULL;
	if (rc != 0)
		return rc == ERR_NOTFOUND ? 0 : rc;
	out->id = fsm_topic_id(out->topic.record);
	if (!str_eq(out->id, r->topic_id))
		*code = "topic_changed";
	else if (r->partition.value < 0 || r->partition.value >= (int64_t)out->topic.partition_count)
		*code = "partition_not_found";
	else if (!out->topic.replicated)
		*code = "not_replicated";
	if (*code)
		return 0;
	fsm_topic_owner(&out->topic, (uint32_t)r->partition.value, &out->owner);
	rc = svc_get_replicas(txn, &out->topic, (uint32_t)r->partition.value, &out->set);
	if (rc == 0 && out->set.count == 0)
		*code = "partition_not_found";
	else if (rc == 0 && (out->set.epoch != r->leader_epoch.value || out->owner.owner.len == 0))
		*code = "stale_epoch";
	return rc;
}

static uint64_t lag_of(struct svc_task *t, const struct topic_extra *extra)
{
	const int64_t lag =
	    extra->replica_lag ? extra->replica_lag : svc_setting(t->svc->shared, FSM_SETTING_REPLICA_LAG);

	return lag > 0 ? (uint64_t)lag : 0;
}

static struct cmd_in_sync_change command_of(const struct svc_report *r)
{
	return (struct cmd_in_sync_change){
		.topic = r->said->topic,
		.expect_id = r->said->topic_id,
		.partition = r->said->partition.value,
		.epoch = r->said->leader_epoch.value,
		.replica = r->said->replica,
		.in_sync = r->in_sync,
	};
}

/* Whoever copies without being named becomes a copy while there are too few: one that was replaced a moment ago and has
 * not heard of it must not come back. NULL: it may. */
static const char *refuse_stranger(const struct fsm_members *members, struct str id, bool wanted)
{
	const int refusal = fsm_members_receiver(members, id);

	return !wanted ? "enough_replicas" : refusal ? svc_refusal_code(refusal) : NULL;
}

/* What the report makes of the copy. */
static int decide(struct svc_task *t, struct store_txn *txn, const struct fsm_members *members,
                  const struct reported *at, struct svc_report *r)
{
	const struct replica_report *said = r->said;
	const struct fsm_replica *copy = fsm_replicas_find(&at->set, said->replica);
	const struct fsm_member *m = fsm_members_find(members, said->replica);
	struct topic_extra extra;
	int rc = fsm_get_topic_extra(txn, said->topic, &t->arena, &extra);

	if (rc != 0)
		return rc;

	const struct svc_replica_progress standing = {
		.in_sync = copy && copy->in_sync,
		.alive = m && m->alive,
		.leo = said->leo.value,
		.leader_leo = said->leader_leo.value,
		.high_watermark = said->high_watermark.value,
		.lag = lag_of(t, &extra),
	};

	r->in_sync = str_eq(said->replica, at->owner.owner) || svc_replica_is_in_sync(&standing);
	r->changes = !copy || copy->in_sync != r->in_sync;
	if (!copy)
		r->code = refuse_stranger(members, said->replica, (int64_t)at->set.count < extra.replicas);
	return 0;
}

/* Would the log take the change? */
static int judge_change(struct svc_task *t, struct store_txn *txn, struct svc_report *r)
{
	const struct cmd_in_sync_change cmd = command_of(r);
	struct err e = { 0 };
	const struct fsm_question q = { .type = CMD_IN_SYNC_CHANGE, .command = &cmd, .time_ms = clock_wall_ms() };
	const int refusal = fsm_judge(txn, &q, &t->arena, NULL, &e);

	if (refusal > 0)
		r->code = svc_refusal_code(refusal);
	return refusal < 0 ? refusal : 0;
}

static void note_ends(struct svc_task *t, const struct reported *at, const struct replica_report *said)
{
	struct svc_log_ends *leos = t->svc->shared->leos;
	const raft_term term = t->write->term;
	const uint32_t p = (uint32_t)said->partition.value;

	svc_log_ends_note(leos, term, at->id, p, at->set.epoch, at->owner.owner, said->leader_leo.value);
	if (!str_eq(said->replica, at->owner.owner))
		svc_log_ends_note(leos, term, at->id, p, at->set.epoch, said->replica, said->leo.value);
}

static enum svc_verdict judge(struct svc_task *t, struct store_txn *txn, const struct fsm_members *members,
                              struct svc_report *r, struct svc_answer *a, int *rc)
{
	struct reported at;
	bool is_leader;

	r->changes = false;
	*rc = load(txn, r->said, &at, &r->code);
	if (*rc != 0 || r->code)
		return *rc ? SVC_VERDICT_FAILED : SVC_VERDICT_OK;

	const enum svc_verdict v = check_leader(t, txn, at.owner.owner, &is_leader, a, rc);

	if (v != SVC_VERDICT_OK)
		return v;
	if (!is_leader) {
		r->code = "not_partition_leader";
		return SVC_VERDICT_OK;
	}
	*rc = decide(t, txn, members, &at, r);
	if (*rc == 0 && !r->code && r->changes)
		*rc = judge_change(t, txn, r);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	r->changes = r->changes && !r->code;
	if (!r->code)
		note_ends(t, &at, r->said);
	return SVC_VERDICT_OK;
}

/* ---- the answer ---- */

/* The least end of those in sync: what a high watermark may reach. False: not all have been reported. */
static bool least_end(const struct fsm_replicas *set, uint64_t *out)
{
	*out = UINT64_MAX;
	for (size_t i = 0; i < set->count; i++) {
		const struct fsm_replica *r = &set->items[i];

		if (r->in_sync && !r->leo.set)
			return false;
		if (r->in_sync && r->leo.value < *out)
			*out = r->leo.value;
	}
	return *out != UINT64_MAX;
}

static int put_report(struct svc_task *t, struct store_txn *txn, const struct svc_report *r, struct json_writer *w)
{
	const char *code = r->code;
	struct reported at;
	uint64_t least;
	int rc = code ? 0 : load(txn, r->said, &at, &code);

	if (rc != 0)
		return rc;
	json_begin_object(w);
	if (code) {
		json_field_cstr(w, "code", code);
		json_end_object(w);
		return 0;
	}
	svc_log_ends_fill(t->svc->shared->leos, t->write->term, at.id, (uint32_t)r->said->partition.value, &at.set);
	json_field_u64(w, "leader_epoch", at.set.epoch);
	json_key(w, "in_sync");
	json_begin_array(w);
	for (size_t i = 0; i < at.set.count; i++) {
		if (at.set.items[i].in_sync)
			json_put_str(w, at.set.items[i].id);
	}
	json_end_array(w);
	json_field_bool(w, "changed", r->changes);
	if (least_end(&at.set, &least))
		json_field_u64(w, "min_isr_leo", least);
	json_field_u64(w, "index", fsm_reader_index(&t->svc->reader));
	json_end_object(w);
	return 0;
}

/* In the order of the request, as the partitions stand now: a newer state than the request left is all the better. */
static int put_reports(struct svc_task *t, struct store_txn *txn, struct svc_answer *a)
{
	const struct svc_reports *all = t->data;
	struct json_writer w = { .out = &a->body };
	int rc = 0;

	json_begin_object(&w);
	json_key(&w, "reports");
	json_begin_array(&w);
	for (size_t i = 0; i < all->count && rc == 0; i++)
		rc = put_report(t, txn, &all->items[i], &w);
	json_end_array(&w);
	json_end_object(&w);
	svc_answer_json(a, 200);
	a->index = fsm_reader_index(&t->svc->reader);
	return rc;
}

/* ---- the write ---- */

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_reports *all = t->data;
	const struct fsm_members *members;
	struct err e;
	bool changes = false;
	enum svc_verdict v = check_session(t, txn, a, rc);

	all->vouched = (struct str){ NULL, 0 };
	if (v == SVC_VERDICT_OK)
		*rc = fsm_reader_members(&t->svc->reader, &members, &e);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	for (size_t i = 0; i < all->count && v == SVC_VERDICT_OK; i++) {
		v = judge(t, txn, members, &all->items[i], a, rc);
		changes = changes || all->items[i].changes;
	}
	if (v != SVC_VERDICT_OK)
		return v;
	if (changes)
		return svc_write_require_entry(t, CMD_IN_SYNC_CHANGE, a);
	*rc = put_reports(t, txn, a);
	return *rc ? SVC_VERDICT_FAILED : SVC_VERDICT_UNCHANGED;
}

static void build(struct svc_task *t, struct entry_builder *b)
{
	const struct svc_reports *all = t->data;

	if (all->sender.p)
		svc_session_build(t, all->sender, b);
	for (size_t i = 0; i < all->count; i++) {
		const struct cmd_in_sync_change cmd = command_of(&all->items[i]);

		if (all->items[i].changes)
			entry_builder_add(b, CMD_IN_SYNC_CHANGE, &cmd);
	}
}

static void answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct store_txn *txn;
	struct err e;

	if (fsm_read(&t->svc->reader, &txn, &e) == 0 && put_reports(t, txn, a) == 0)
		return;
	buf_clear(&a->body);
	svc_fail_write(a, 503, "outcome_unknown", "unknown", index,
	               "the change was applied, but this node cannot read its replica; send the next report");
}

/* ---- the log ---- */

/* What every election brings, and every copy that was replaced: reports that were under way. */
static bool is_expected(const char *code)
{
	static const char *const codes[] = { "stale_epoch", "not_partition_leader", "enough_replicas",
		                             "no_leader",   "outcome_unknown",      "stopped" };

	for (size_t i = 0; i < ARRAY_LEN(codes); i++) {
		if (strcmp(code, codes[i]) == 0)
			return true;
	}
	return false;
}

static void say_refused(struct svc *s, const char *code, const struct replica_report *r)
{
	const bool quiet = is_expected(code);
	char topic[160];

	if (quiet ? !log_enabled(LOG_LEVEL_DEBUG) : !log_allow(&s->report_log, QUIET_MS))
		return;
	log_write(quiet ? LOG_LEVEL_DEBUG : LOG_LEVEL_ERROR, "replicas.report_refused",
	          "code=%s topic=\"%s\" partition=%lld epoch=%llu replica=" STR_FMT, code,
	          log_quote(topic, sizeof(topic), r->topic.p, r->topic.len), (long long)r->partition.value,
	          (unsigned long long)r->leader_epoch.value, STR_ARG(r->replica));
}

/* Of a request that failed as a whole, its first report stands for all. */
static void ended(struct svc_task *t, const struct svc_answer *a)
{
	const struct svc_reports *all = t->data;

	if (a->not_leader || !all->items || !all->items[0].said)
		return;
	if (a->status >= 400) {
		say_refused(t->svc, a->code, all->items[0].said);
		return;
	}
	for (size_t i = 0; i < all->count; i++) {
		if (all->items[i].code)
			say_refused(t->svc, all->items[i].code, all->items[i].said);
	}
}

const struct svc_write_kind svc_replicas_fetch_kind = {
	.state_size = sizeof(struct svc_reports),
	.uses_reserve = true,
	.replans = true,
	.parse = parse,
	.check = check,
	.build = build,
	.answer = answer,
	.ended = ended,
};
