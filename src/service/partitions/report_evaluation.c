/* Evaluate one replica report against its partition and the follower's progress. */
#include "service/partitions/report_evaluation.h"

#include <string.h>

#include "base/clock.h"
#include "fsm/partitions/progress.h"
#include "fsm/reports/kept_out.h"
#include "fsm/serving/former.h"
#include "fsm/serving/serving.h"
#include "fsm/serving/withheld.h"
#include "service/partitions/assignments.h"
#include "service/partitions/slow_replicas.h"

#define POLICY_CALLS_MAX 16 /* per request: each one delays the response */
#define EVICTIONS_MAX 16    /* of silent followers per request */

/* May the caller report for this leader? Servers and operators have no session. */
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

/* Neighbouring reports mostly have the same topic, and topics mostly have the same options. */
int svc_reports_load_topics(struct svc_task *t, struct store_txn *txn)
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

int svc_report_load(struct store_txn *txn, const struct svc_report *item, struct reported *out, const char **code)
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
	const int64_t limit = svc_setting(t->svc->shared, FSM_SETTING_REPLICA_LAG);

	if (at->topic->extra.replica_lag > 0)
		return (uint64_t)at->topic->extra.replica_lag;
	return limit == 0 || (at->features & BROKER_BYTE_OFFSETS) ? UINT64_MAX : (uint64_t)limit;
}

bool svc_report_must_end_eligibility(const struct reported *at)
{
	return fsm_report_ends_eligibility(&at->set, topic_min_in_sync(&at->topic->extra), at->features);
}

/* Earlier reports of the same request may have removed other followers. */
static int64_t count_removed(const struct svc_reports *all, const struct svc_report *r)
{
	int64_t removed = 0;

	for (const struct svc_report *other = all->items; other < r; other++)
		removed += other->changes && !other->command.in_sync && !other->command.add &&
		           other->said->partition.value == r->said->partition.value &&
		           str_eq(other->said->topic, r->said->topic);
	return removed;
}

/* An unassigned member is added only while the partition has too few replicas, so that one that was just replaced
 * cannot return. Returns the refusal code, or NULL. */
static const char *refuse_stranger(const struct fsm_members *members, struct str id, bool wanted)
{
	const int refusal = fsm_members_receiver(members, id);

	return !wanted ? "enough_replicas" : refusal ? svc_refusal_code(refusal) : NULL;
}

static struct fsm_replica_progress note_progress(struct svc_task *t, const struct fsm_members *members,
                                                 const struct reported *at, const struct replica_report *r)
{
	const struct svc_shared *sh = t->svc->shared;
	const struct fsm_member *m = fsm_members_find(members, r->replica);
	const int64_t failover_ms = svc_setting(sh, FSM_SETTING_FAILOVER_AFTER_S) * 1000;
	const uint64_t now_ms = clock_mono_ms();
	const struct fsm_replica_progress progress = {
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

/* The lag that a Redis agent reports for a follower is sampled. The agent of each release has at least one of these
 * features. */
static void note_wait(struct svc_task *t, const struct reported *at, const struct replica_report *r, uint64_t lag_ms)
{
	const bool is_own_write = str_eq(r->replica, at->owner.owner) && r->lag_ms.set;
	const bool is_sampled = !is_own_write && ((at->features & BROKER_QUORUM_ACKS) ||
	                                          ((at->features & BROKER_BYTE_OFFSETS) && !r->lag_ms.set));

	svc_note_wait(t->svc, (struct fsm_wait){ r->topic, at->owner.owner, r->replica, (uint32_t)r->partition.value,
	                                         lag_ms, .is_sampled = is_sampled, .set = &at->set });
}

/* The first report of an overdue leader ends a fault, which the watchers of its routes must learn. */
static bool must_raise_version(const struct fsm_member *leader)
{
	return !leader || leader->observed.overdue;
}

static void decide(struct svc_task *t, const struct fsm_members *members, const struct reported *at,
                   struct svc_report *r)
{
	const struct replica_report *said = r->said;
	const struct fsm_replica *replica = fsm_replicas_find(&at->set, said->replica);
	const struct fsm_member *follower = fsm_members_find(members, said->replica);
	const bool removal = fsm_report_asks_removal(said);
	struct svc_reports *all = t->data;

	r->code = fsm_report_check_fences(said, at->owner.version, &at->set, at->features, follower);
	r->shows_state = r->code != NULL;
	if (!r->code && !replica && !removal)
		r->code = refuse_stranger(members, said->replica, (int64_t)at->set.count < at->topic->extra.replicas);
	if (r->code)
		return;

	const struct fsm_replica_progress progress = note_progress(t, members, at, said);
	const bool is_first = r->confirmation.index != 0;
	const struct fsm_report_decision d = fsm_report_decide(&(struct fsm_report_facts){
	    .report = said,
	    .set = &at->set,
	    .leader = at->owner.owner,
	    .leader_features = at->features,
	    .min_in_sync = topic_min_in_sync(&at->topic->extra),
	    .progress = progress,
	    /* Counting scans the request, and matters only for a slow follower. */
	    .removed = fsm_replica_is_slow(&progress) ? count_removed(all, r) : 0,
	    .is_set_aside = follower && fsm_withholds(&follower->observed, WITHHOLD_IN_SYNC),
	    .floor = follower ? fsm_stated_floor(&follower->observed) : SET_ASIDE_FLOOR_DEFAULT,
	    .is_silent = follower && follower->broker_status == FSM_BROKER_SILENT,
	    .may_evict_silent = all->evictions < EVICTIONS_MAX,
	    .is_first = is_first,
	    .first_needs_version = is_first && must_raise_version(fsm_members_find(members, at->owner.owner)),
	});

	r->command = (struct cmd_replica_report){
		.at = { said->topic, said->topic_id, said->partition.value, at->owner.version },
		.replica = said->replica,
		.in_sync = d.in_sync,
		.incomplete = d.incomplete,
		.add = d.add,
	};
	r->changes = d.changes;
	r->proposes = d.proposes;
	all->evictions += d.evicts_silent;
	if (replica && replica->in_sync && progress.history.lag_ms)
		note_wait(t, at, said, progress.history.lag_ms);
	if (replica && !at->follower_failed && fsm_is_kept_out_of(follower, &at->set))
		svc_note_kept_out(t->svc, follower, progress.history.lag_ms, said->in_sync.set && said->in_sync.value);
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

bool svc_report_confirms(const struct svc_report *r)
{
	return !r->code && (r->confirmation.released || (r->confirmation.index && !r->proposes));
}

/* A leader without `quorum_acks` releases with any report. Returns the assignment version, or 0 for no release. */
static uint64_t released_version(const struct svc_reports *all, struct store_txn *txn, const struct reported *at,
                                 const struct replica_report *r)
{
	const struct fsm_former filter = { .topic = r->topic, .partition = (uint32_t)r->partition.value };

	if (!all->has_former || !fsm_find_former(txn, filter, NULL))
		return 0;
	if (!(at->features & BROKER_QUORUM_ACKS))
		return at->owner.version;
	return r->release.value ? r->version.value : 0;
}

/* Replicated partitions have epochs from 1, so a leader that has yet to learn that it has no replicas any more is not
 * mistaken for this. */
static bool is_about_own_write(const struct svc_report *r)
{
	return strcmp(r->code, "not_replicated") == 0 && !r->topic->stored.stateless &&
	       r->said->leader_epoch.value == 0 && r->said->lag_ms.set;
}

/* The owner of an unreplicated partition reports only how long one of its writes takes. */
static enum svc_verdict note_own_write(struct svc_task *t, struct store_txn *txn, struct svc_report *r,
                                       struct svc_answer *a, int *rc)
{
	const struct replica_report *said = r->said;
	struct fsm_owner o;
	bool is_owner = false;

	fsm_topic_owner(&r->topic->stored, (uint32_t)said->partition.value, &o);
	const enum svc_verdict v =
	    str_eq(o.owner, said->replica) ? check_leader(t, txn, o.owner, &is_owner, a, rc) : SVC_VERDICT_OK;

	if (v != SVC_VERDICT_OK)
		return v;
	r->code = is_owner ? NULL : "not_partition_leader";
	r->is_unreplicated = is_owner;
	if (is_owner)
		svc_note_wait(t->svc, (struct fsm_wait){ said->topic, o.owner, o.owner, (uint32_t)said->partition.value,
		                                         said->lag_ms.value, .is_unreplicated = true });
	return SVC_VERDICT_OK;
}

enum svc_verdict svc_report_evaluate(struct svc_task *t, struct store_txn *txn, const struct fsm_members *members,
                                     struct svc_report *r, struct svc_answer *a, int *rc)
{
	struct reported at;
	bool is_leader;

	*r = (struct svc_report){
		.said = r->said, .topic = r->topic, .policy_checked = r->policy_checked, .policy_code = r->policy_code
	};
	*rc = svc_report_load(txn, r, &at, &r->code);
	if (*rc == 0 && r->code && is_about_own_write(r))
		return note_own_write(t, txn, r, a, rc);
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
	return r->command.add ? check_allowed(t, txn, r, rc) : SVC_VERDICT_OK;
}
