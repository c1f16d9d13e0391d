/* Leaders of partitions report how far their copies are; the metadata leader says who is in sync.
 *
 * Ends of logs stay in memory (progress.h). Only a change of an in-sync set goes through the log, all of a request in
 * one entry behind the leader's session. Each answer is of a confirmed state, also when nothing changed: a leader
 * advances its high watermark over the set it is given, so one from a server that was deposed must not reach it. What a
 * leader must keep to is in docs/brokers/README.md.
 *
 * A report of a past epoch changes nothing. That happens at each election and is no news; any other refusal is. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/fault.h"
#include "base/mem.h"
#include "fsm/partitions/facts.h"
#include "fsm/partitions/progress.h"
#include "fsm/reports/reports.h"
#include "fsm/serving/former.h"
#include "fsm/serving/serving.h"
#include "service/members/members.h"
#include "service/partitions/assignments.h"
#include "service/partitions/slow_replicas.h"
#include "service/write.h"

#define REPORTS_MAX 1000
#define POLICY_CALLS_MAX 16 /* per request: each one delays the response */
#define EVICTIONS_MAX 16    /* of silent followers per request */
#define SCATTER_COST 8      /* A reported change rewrites a whole topic, so it weighs as much as this many. */
#define QUIET_MS 1000       /* between two lines about refusals, on one thread */

struct reported_topic {
	struct fsm_topic stored;
	struct str id;
	struct topic_extra extra;
};

struct svc_report {
	const struct replica_report *said;
	const struct reported_topic *topic; /* NULL if there is none; borrows from the transaction */
	const char *code;                   /* why it counts for nothing; NULL: it counts */
	bool changes;                       /* the in-sync set */
	bool shows_state;                   /* in spite of `code`, so that the leader can catch up */
	bool proposes;                      /* `command` goes into the entry */
	struct cmd_replica_report command;
	struct cmd_leader_confirm confirmation; /* goes into the entry if `confirms` holds */
	bool policy_checked;                    /* `allowed` has decided on the new replica, */
	const char *policy_code;                /* and this is its refusal, or NULL */
};

struct svc_reports {
	struct replicas_fetch body;
	struct svc_report *items;
	struct reported_topic *topics; /* one for each item */
	struct str response;           /* written during the check, if the entry changes no partition */
	size_t count;
	unsigned policy_calls, evictions;
	bool fenced;        /* some report uses a field that 0.1.0 lacks */
	bool legacy;        /* the cluster still has 0.1.0 servers */
	bool can_confirm;   /* every server has CMD_LEADER_CONFIRM */
	bool has_former;    /* some partition has a former replica */
	bool planning;      /* the response is for SVC_INDEX_PLANNED */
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
	w->topics = arena_alloc(&t->arena, list->count * sizeof(*w->topics));
	w->count = list->count;
	for (size_t i = 0; i < list->count; i++) {
		const struct replica_report *r = (const struct replica_report *)list->items + i;

		if (!check_report(r, i, a))
			return false;
		w->items[i].said = r;
		w->fenced |= r->version.set || r->replica_registration.set || r->in_sync.set;
	}
	return true;
}

/* ---- who asks ---- */

static enum svc_verdict check_session(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_reports *w = t->data;

	w->sender = svc_session_member(t);
	return w->sender.p ? svc_session_check(t, txn, w->sender, a, rc) : SVC_VERDICT_OK;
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
	const struct reported_topic *topic;
	struct fsm_owner owner;
	struct fsm_replicas set;
	uint32_t features; /* of the leader */
	bool follower_failed;
};

/* Loads the topic of each report. Neighbours mostly have the same, and topics mostly have the same options. */
static int load_topics(struct svc_task *t, struct store_txn *txn)
{
	struct svc_reports *all = t->data;
	const struct reported_topic *last = NULL;

	for (struct svc_report *r = all->items; r < all->items + all->count; r++) {
		struct reported_topic *topic = &all->topics[r - all->items];

		r->topic = last && str_eq(last->stored.name, r->said->topic) ? last : NULL;
		if (r->topic)
			continue;
		int rc = fsm_get_topic(txn, r->said->topic, &topic->stored);

		if (rc == ERR_NOTFOUND)
			continue;
		if (rc == 0 && last && str_eq(last->stored.tail, topic->stored.tail))
			topic->extra = last->extra;
		else if (rc || (rc = fsm_get_topic_extra(txn, r->said->topic, &t->arena, &topic->extra)))
			return rc;
		topic->id = fsm_topic_id(topic->stored.record);
		r->topic = last = topic;
	}
	return 0;
}

/* The partition as load_topics found it. ERR_* of the store; `code` when the report is not about what is there. */
static int load(struct store_txn *txn, const struct svc_report *item, struct reported *out, const char **code)
{
	const struct replica_report *r = item->said;
	const struct reported_topic *topic = out->topic = item->topic;
	struct fsm_broker leader;

	*code = NULL;
	if (!topic)
		*code = "topic_not_found";
	else if (!str_eq(topic->id, r->topic_id))
		*code = "topic_changed";
	else if (r->partition.value < 0 || r->partition.value >= (int64_t)topic->stored.partition_count)
		*code = "partition_not_found";
	else if (!topic->stored.replicated)
		*code = "not_replicated";
	if (*code)
		return 0;
	fsm_topic_owner(&topic->stored, (uint32_t)r->partition.value, &out->owner);
	int rc = fsm_get_replicas_of(txn, &topic->stored, (uint32_t)r->partition.value, &out->set);

	if (rc == 0 && out->set.count == 0)
		*code = "partition_not_found";
	else if (rc == 0 && (out->set.epoch != r->leader_epoch.value || out->owner.owner.len == 0))
		*code = "stale_epoch";
	if (rc != 0 || *code)
		return rc;
	rc = fsm_get_broker(txn, out->owner.owner, &leader);
	out->features = leader.features;
	return rc;
}

/* No limit in offsets suits both a quiet and a busy partition, so there is none unless an operator has set one. */
static uint64_t lag_of(struct svc_task *t, const struct reported *at)
{
	const int64_t flag = t->svc->shared->flags[FSM_SETTING_REPLICA_LAG];
	const int64_t limit = fsm_setting_value(t->svc->shared->fsm, FSM_SETTING_REPLICA_LAG,
	                                        flag == fsm_settings[FSM_SETTING_REPLICA_LAG].value ? -1 : flag);

	if (at->topic->extra.replica_lag > 0)
		return (uint64_t)at->topic->extra.replica_lag;
	return limit < 0 || (at->features & BROKER_BYTE_OFFSETS) ? UINT64_MAX : (uint64_t)limit;
}

static bool must_end_eligibility(const struct reported *at)
{
	return fsm_report_ends_eligibility(&at->set, topic_min_in_sync(&at->topic->extra), at->features);
}

/* Earlier reports of the same request may have removed other followers. */
static bool is_needed(const struct svc_reports *all, const struct reported *at, const struct svc_report *r)
{
	int64_t in_sync = (int64_t)replicas_count_in_sync(&at->set);

	for (const struct svc_report *other = all->items; other < r; other++)
		in_sync -= other->changes && !other->command.in_sync && !other->command.add &&
		           other->said->partition.value == r->said->partition.value &&
		           str_eq(other->said->topic, r->said->topic);
	return in_sync <= topic_min_in_sync(&at->topic->extra);
}

/* Whoever copies without being named becomes a copy while there are too few: one that was replaced a moment ago and has
 * not heard of it must not come back. NULL: it may. */
static const char *refuse_stranger(const struct fsm_members *members, struct str id, bool wanted)
{
	const int refusal = fsm_members_receiver(members, id);

	return !wanted ? "enough_replicas" : refusal ? svc_refusal_code(refusal) : NULL;
}

static struct fsm_replica_progress note_progress(struct svc_task *t, const struct fsm_members *members,
                                                 const struct reported *at, const struct replica_report *r)
{
	const struct svc_shared *sh = t->svc->shared;
	const struct fsm_replica *replica = fsm_replicas_find(&at->set, r->replica);
	const struct fsm_member *m = fsm_members_find(members, r->replica);
	const int64_t failover_ms = svc_setting(sh, FSM_SETTING_FAILOVER_AFTER_S) * 1000;
	const uint64_t now_ms = clock_mono_ms();
	const struct fsm_replica_progress progress = {
		.in_sync = replica && replica->in_sync,
		/* The log records the silence of registered brokers only. */
		.alive = fsm_member_is_serving(m) && !at->follower_failed &&
		         (m->registration || svc_control_silence_ms(m->id) < failover_ms),
		.leo = r->leo.value,
		.leader_leo = r->leader_leo.value,
		.high_watermark = r->high_watermark.value,
		.lag = lag_of(t, at),
		.stall_ms = (uint64_t)svc_setting(sh, FSM_SETTING_REPLICA_STALL_S) * 1000,
		.grace_ms = (uint64_t)failover_ms,
		.history = fsm_progress_note(sh->leos, t->write->term, r, now_ms),
	};
	struct replica_report leader = *r;

	leader.replica = at->owner.owner;
	leader.leo = r->leader_leo;
	leader.lag_ms = (struct opt_u64){ 0 };
	(void)fsm_progress_note(sh->leos, t->write->term, &leader, now_ms);
	return progress;
}

/* When a rack is silent, every leader reports its followers there. The controller evicts them far more cheaply, topic
 * by topic, and after the elections. */
static bool leaves_to_controller(struct svc_reports *all, const struct fsm_member *follower)
{
	return follower && follower->broker_status == FSM_BROKER_SILENT && ++all->evictions > EVICTIONS_MAX;
}

static void decide(struct svc_task *t, const struct fsm_members *members, const struct reported *at,
                   struct svc_report *r)
{
	const struct replica_report *said = r->said;
	const struct fsm_replica *replica = fsm_replicas_find(&at->set, said->replica);
	const bool removal = fsm_report_asks_removal(said);

	r->code = fsm_report_check_fences(said, at->owner.version, &at->set, at->features,
	                                  fsm_members_find(members, said->replica));
	r->shows_state = r->code != NULL;
	if (!r->code && !replica && !removal)
		r->code = refuse_stranger(members, said->replica, (int64_t)at->set.count < at->topic->extra.replicas);
	if (r->code)
		return;

	struct fsm_replica_progress progress = note_progress(t, members, at, said);

	progress.is_needed = fsm_replica_is_slow(&progress) && is_needed(t->data, at, r);
	r->command = (struct cmd_replica_report){
		.at = { said->topic, said->topic_id, said->partition.value, at->owner.version },
		.replica = said->replica,
		.in_sync = str_eq(said->replica, at->owner.owner) || (!removal && fsm_replica_is_in_sync(&progress)),
		.incomplete = fsm_replica_lacks_records(&progress),
		.add = !replica && !removal,
	};
	if (progress.in_sync)
		svc_note_wait(t->svc, &(struct svc_wait){ said->topic, at->owner.owner, said->replica,
		                                          (uint32_t)said->partition.value, progress.history.lag_ms });
	r->changes = r->command.add || progress.in_sync != r->command.in_sync;
	r->proposes = removal || must_end_eligibility(at) || (replica && replica->eligible && r->command.incomplete);
	if (r->changes && !r->proposes && !r->confirmation.index && progress.in_sync &&
	    leaves_to_controller(t->data, fsm_members_find(members, said->replica)))
		r->changes = false;
	r->proposes |= r->changes;
}

/* A report that adds a replica must pass `allowed`. A refusal leaves the other reports of the request unaffected. */
static enum svc_verdict check_allowed(struct svc_task *t, struct store_txn *txn, struct svc_report *r, int *rc)
{
	struct svc_reports *all = t->data;

	if (!r->policy_checked && all->policy_calls <= POLICY_CALLS_MAX) {
		struct svc_answer refusal = { 0 };
		const enum svc_verdict v = svc_policy_check_allowed(t, txn, r->said->topic, r->said->partition.value,
		                                                    r->said->replica, &refusal, rc);

		buf_fini(&refusal.body);
		all->policy_calls += v == SVC_VERDICT_DEFERRED;
		if (v == SVC_VERDICT_DEFERRED || *rc != 0)
			return v;
		r->policy_checked = true;
		r->policy_code = refusal.code;
	}
	r->code = r->policy_checked ? r->policy_code : "overloaded";
	r->proposes = r->changes = r->code == NULL;
	return SVC_VERDICT_OK;
}

static bool confirms(const struct svc_report *r)
{
	return !r->code && (r->confirmation.released || (r->confirmation.index && !r->proposes));
}

/* A leader without `quorum_acks` releases with any report. Returns the assignment version, or 0 for no release. */
static uint64_t released_version(const struct svc_reports *all, struct store_txn *txn, const struct reported *at,
                                 const struct replica_report *r)
{
	const struct fsm_former filter = { .topic = r->topic, .partition = (uint32_t)r->partition.value };

	if (!all->has_former || !all->can_confirm || !fsm_find_former(txn, filter, NULL))
		return 0;
	if (!(at->features & BROKER_QUORUM_ACKS))
		return at->owner.version;
	return r->release.value ? r->version.value : 0;
}

/* The first report of an overdue leader ends a fault, which the watchers of its routes must learn. */
static bool must_raise_version(const struct svc_task *t, const struct fsm_member *leader)
{
	const struct svc_reports *all = t->data;

	return !all->can_confirm || !leader || leader->observed.overdue;
}

static enum svc_verdict judge(struct svc_task *t, struct store_txn *txn, const struct fsm_members *members,
                              struct svc_report *r, struct svc_answer *a, int *rc)
{
	struct reported at;
	bool is_leader;

	*r = (struct svc_report){
		.said = r->said, .topic = r->topic, .policy_checked = r->policy_checked, .policy_code = r->policy_code
	};
	*rc = load(txn, r, &at, &r->code);
	if (*rc != 0 || r->code)
		return *rc ? SVC_VERDICT_FAILED : SVC_VERDICT_OK;

	const enum svc_verdict v = check_leader(t, txn, at.owner.owner, &is_leader, a, rc);

	if (v != SVC_VERDICT_OK)
		return v;
	if (!is_leader) {
		r->code = "not_partition_leader";
		return SVC_VERDICT_OK;
	}
	const struct fsm_member *m = fsm_members_find(members, r->said->replica);
	const uint32_t partition = (uint32_t)r->said->partition.value;
	const uint64_t released = released_version(t->data, txn, &at, r->said);
	struct fsm_condition since = { 0 };
	const bool is_first =
	    (at.features & BROKER_PROTOCOL_3) &&
	    fsm_get_condition(txn, REPLICA_UNCONFIRMED, at.owner.owner, r->said->topic, partition, &since);

	if (is_first || released)
		r->confirmation =
		    (struct cmd_leader_confirm){ r->said->topic, partition, arena_str(&t->arena, at.owner.owner),
			                         since.index, released };
	at.follower_failed = m && fsm_cannot_follow(txn, m->id, &m->observed, r->said->topic, partition);
	decide(t, members, &at, r);
	r->proposes |= is_first && confirms(r) && must_raise_version(t, fsm_members_find(members, at.owner.owner));
	return r->command.add ? check_allowed(t, txn, r, rc) : SVC_VERDICT_OK;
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

static void put_ids(struct json_writer *w, const struct fsm_replicas *set, bool eligible)
{
	json_key(w, eligible ? "eligible" : "in_sync");
	json_begin_array(w);
	for (size_t i = 0; i < set->count; i++) {
		if (eligible ? set->items[i].eligible : set->items[i].in_sync)
			json_put_str(w, set->items[i].id);
	}
	json_end_array(w);
}

static int put_report(struct svc_task *t, struct store_txn *txn, const struct svc_report *r, struct json_writer *w)
{
	const struct svc_reports *all = t->data;
	const char *code = r->shows_state ? NULL : r->code;
	struct reported at;
	uint64_t least;

	/* The response kept for idempotent retries is written before the change, so it must not show a set. */
	if (!code && all->planning)
		code = "outcome_unknown";

	const int rc = code ? 0 : load(txn, r, &at, &code);

	if (rc != 0)
		return rc;
	json_begin_object(w);
	if (code) {
		json_field_cstr(w, "code", code);
		json_end_object(w);
		return 0;
	}
	/* If a replica became eligible after the report was applied, the leader must report again before it writes. */
	if (r->code || must_end_eligibility(&at))
		json_field_cstr(w, "code", r->code ? r->code : "stale_version");
	fsm_progress_fill(t->svc->shared->leos, t->write->term, at.topic->id, (uint32_t)r->said->partition.value,
	                  &at.set);
	json_field_u64(w, "leader_epoch", at.set.epoch);
	put_ids(w, &at.set, false);
	if (fsm_replicas_any_eligible(&at.set))
		put_ids(w, &at.set, true);
	json_field_bool(w, "changed", r->changes);
	if (least_end(&at.set, &least))
		json_field_u64(w, "min_isr_leo", least);
	json_field_u64(w, "index", fsm_reader_index(&t->svc->reader));
	json_field_u64(w, "version", at.owner.version);
	json_field_i64(w, "min_in_sync", topic_min_in_sync(&at.topic->extra));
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
	bool changes = false, has_confirmations = false;

	if (node_is_overloaded(t->svc->shared->node)) {
		svc_fail_write(a, 503, "overloaded", "none", 0,
		               "too many writes are queued on the leader; nothing was done, try again");
		return SVC_VERDICT_FAILED;
	}
	/* Another server's watch may show an election that this one has yet to apply. Evaluated on that older state,
	 * the new leader's report would get a code that ends its role. */
	if (!svc_write_is_confirmed(t))
		return SVC_VERDICT_UNCHANGED;

	enum svc_verdict v = check_session(t, txn, a, rc);

	all->vouched = (struct str){ NULL, 0 };
	all->response = STR_LIT("");
	all->evictions = 0;
	all->has_former = fsm_find_former(txn, (struct fsm_former){ 0 }, NULL);
	all->can_confirm = !node_held_back_by(svc_node_status(t->svc, NULL), CMD_LEADER_CONFIRM);
	if (v == SVC_VERDICT_OK)
		*rc = fsm_reader_members(&t->svc->reader, &members, &e);
	if (v == SVC_VERDICT_OK && *rc == 0)
		*rc = load_topics(t, txn);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	for (size_t i = 0; i < all->count && v == SVC_VERDICT_OK; i++) {
		v = judge(t, txn, members, &all->items[i], a, rc);
		changes = changes || all->items[i].proposes;
		has_confirmations |= confirms(&all->items[i]);
	}
	if (v != SVC_VERDICT_OK)
		return v;
	if (changes) {
		all->legacy = !all->fenced && !svc_write_entry_enabled(t, CMD_REPLICA_REPORT);
		return svc_write_require_entry(t, all->legacy ? CMD_IN_SYNC_CHANGE : CMD_REPLICA_REPORT, a);
	}
	all->planning = false;
	*rc = put_reports(t, txn, a);
	if (*rc || !has_confirmations)
		return *rc ? SVC_VERDICT_FAILED : SVC_VERDICT_UNCHANGED;
	all->response = arena_str(&t->arena, (struct str){ (const char *)a->body.data, a->body.len });
	buf_fini(&a->body);
	return SVC_VERDICT_OK;
}

static void build(struct svc_task *t, struct entry_builder *b)
{
	const struct svc_reports *all = t->data;

	if (all->sender.p)
		svc_session_build(t, all->sender, b);
	for (size_t i = 0; i < all->count; i++) {
		const struct svc_report *r = &all->items[i];
		const struct cmd_replica_report *c = &r->command;
		const struct cmd_in_sync_change legacy = { c->at.topic,     c->at.topic_id,
			                                   c->at.partition, r->said->leader_epoch.value,
			                                   c->replica,      c->in_sync };

		if (r->proposes && all->legacy)
			entry_builder_add(b, CMD_IN_SYNC_CHANGE, &legacy);
		else if (r->proposes)
			entry_builder_add(b, CMD_REPLICA_REPORT, c);
	}
	t->write->partitions = SCATTER_COST * (uint32_t)b->count;
	for (const struct svc_report *r = all->items; r < all->items + all->count; r++) {
		if (confirms(r)) {
			entry_builder_add(b, CMD_LEADER_CONFIRM, &r->confirmation);
			t->write->partitions++;
		}
	}
}

static void answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct store_txn *txn;
	struct svc_reports *all = t->data;
	struct err e;

	all->planning = index == SVC_INDEX_PLANNED;
	if (all->response.len && !all->planning) {
		buf_put(&a->body, all->response.p, all->response.len);
		svc_answer_json(a, 200);
		a->index = index;
		return;
	}
	if (fsm_read(&t->svc->reader, &txn, &e) == 0 && load_topics(t, txn) == 0 && put_reports(t, txn, a) == 0)
		return;
	buf_clear(&a->body);
	svc_fail_write(a, 503, "outcome_unknown", "unknown", index,
	               "the change was applied, but this node cannot read its replica; send the next report");
}

/* ---- the log ---- */

/* What every election brings, and every copy that was replaced: reports that were under way. */
static bool is_expected(const char *code)
{
	static const char *const codes[] = { "stale_epoch",   "not_partition_leader", "enough_replicas",
		                             "no_leader",     "outcome_unknown",      "stopped",
		                             "stale_version", "stale_registration",   "overloaded" };

	for (size_t i = 0; i < ARRAY_LEN(codes); i++) {
		if (strcmp(code, codes[i]) == 0)
			return true;
	}
	return false;
}

static void say_refused(struct svc *s, const char *code, const struct replica_report *r)
{
	const bool quiet = is_expected(code);

	if (quiet ? !log_enabled(LOG_LEVEL_DEBUG) : !log_allow(&s->report_log, QUIET_MS))
		return;
	log_write(quiet ? LOG_LEVEL_DEBUG : LOG_LEVEL_ERROR, "replicas.report_refused",
	          "code=%s topic=\"" STR_FMT "\" partition=%lld epoch=%llu replica=" STR_FMT, code, STR_ARG(r->topic),
	          (long long)r->partition.value, (unsigned long long)r->leader_epoch.value, STR_ARG(r->replica));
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
