/* Join a partition's replicas with heartbeat ages and reported log ends. */
#include "control/view/view_replicas.h"

#include "base/fault.h"
#include "control/view/view_faults.h"
#include "control/view/view_show.h"
#include "fsm/fsm.h"
#include "fsm/partitions/progress.h"
#include "fsm/recovery/recovery.h"
#include "fsm/serving/losses.h"
#include "fsm/serving/serving.h"

struct member_timing view_timing(const struct cluster_view *v)
{
	return member_timing_of(v->settings[FSM_SETTING_MEMBER_HEARTBEAT_MS], v->settings[FSM_SETTING_FAILOVER_AFTER_S],
	                        v->settings[FSM_SETTING_DEAD_AFTER_S]);
}

bool view_member_is_live(const struct cluster_view *v, struct str id)
{
	return fsm_member_is_serving(fsm_members_find(v->members, id)) &&
	       cluster_view_watched_silence(v, id) < (double)v->settings[FSM_SETTING_FAILOVER_AFTER_S];
}

bool view_member_is_responsive(const struct cluster_view *v, struct str id)
{
	return fsm_member_is_responsive(fsm_members_find(v->members, id), cluster_view_watched_silence(v, id) * 1000,
	                                view_timing(v).late_ms);
}

const char *view_check_rollback(const struct cluster_view *v)
{
	return fsm_is_rolled_back(v->txn) && !SIM_FAULT("rollback-grants-leases") ? fsm_refusal_word(FSM_ROLLBACK_HOLD)
	                                                                          : NULL;
}

const char *view_check_hold(const struct cluster_view *v)
{
	struct fsm_recovery hold;
	if (fsm_get_recovery(v->txn, &hold) != 0)
		return fsm_refusal_word(FSM_RECOVERY_HOLD);
	if (hold.rolled_back && !SIM_FAULT("rollback-grants-leases"))
		return fsm_refusal_word(FSM_ROLLBACK_HOLD);
	return hold.held > 0 && !v->scope ? fsm_refusal_word(FSM_RECOVERY_HOLD) : NULL;
}

const char *view_check_restore(const struct cluster_view *v)
{
	struct fsm_recovery hold;
	if (!v->scope && fsm_get_recovery(v->txn, &hold) == 0 && hold.restored)
		return fsm_refusal_word(FSM_RECOVERY_HOLD);
	return view_check_hold(v);
}

static bool is_stated_loss(const struct cluster_view *v, struct str topic, uint32_t partition, struct str member)
{
	return v->has_stated_losses &&
	       view_get_stated_integer(v, view_replica_key(topic, partition, member), "old_logs", 0);
}

bool view_has_lost_records(const struct cluster_view *v, struct str topic, uint32_t partition)
{
	struct str lost_on;
	return fsm_get_loss(v->txn, topic, partition, &lost_on) || is_stated_loss(v, topic, partition, STR_LIT(""));
}

bool view_may_have_old_log(const struct cluster_view *v, struct str topic, uint32_t partition, struct str member)
{
	return fsm_may_have_old_log(v->txn, topic, partition, member) || is_stated_loss(v, topic, partition, member);
}

const char *view_check_target(const struct cluster_view *v, struct str topic, uint32_t partition, struct str member,
                              bool is_urgent)
{
	if (fsm_recovery_protects_log(v->txn, topic, partition, member))
		return fsm_refusal_word(FSM_RECOVERY_HOLD);
	if (!view_has_lost_records(v, topic, partition))
		return NULL;
	return is_urgent && !view_may_have_old_log(v, topic, partition, member) ? NULL : "records_lost";
}

bool view_protects_logs(const struct cluster_view *v)
{
	struct fsm_recovery hold;
	return !v->scope &&
	       (fsm_get_recovery(v->txn, &hold) != 0 || hold.index || v->has_stated_losses || fsm_has_losses(v->txn));
}

struct fsm_report_key view_replica_key(struct str topic, uint32_t partition, struct str id)
{
	return (struct fsm_report_key){ FSM_REPORT_REPLICA, partition, fsm_topic_key_of(topic, id) };
}

uint64_t view_first_epoch(const struct cluster_view *v, struct str topic, uint32_t partition)
{
	if (!v->has_stated_values)
		return 1;
	return (uint64_t)view_get_stated_integer(v, view_replica_key(topic, partition, STR_LIT("")), "first_epoch", 1);
}

/* Returns true if a spec names the best replica. A spec's facts hold until the partition's first election. */
static bool fill_reported(const struct cluster_view *v, struct str topic, struct str topic_id, uint32_t partition,
                          struct fsm_replicas *set)
{
	bool has_best = false;
	if (v->log_ends) {
		fsm_progress_fill(v->log_ends, v->term, topic_id, partition, set);
		return false;
	}
	if (set->epoch != view_first_epoch(v, topic, partition))
		return false;
	for (size_t i = 0; i < set->count; i++) {
		struct fsm_replica *r = &set->items[i], given;
		if (fsm_reports_get(v->reports, view_replica_key(topic, partition, r->id), &given, v->reports_ms) < 0 ||
		    given.in_sync != r->in_sync || given.coming != r->coming)
			continue;
		given.id = r->id;
		given.replaces = r->replaces;
		*r = given;
		has_best |= r->best;
	}
	return has_best;
}

static bool allows_unclean(const struct cluster_view *v, struct str topic)
{
	struct topic_extra extra;
	return fsm_get_topic_extra(v->txn, topic, v->scratch, &extra) == 0 && extra.unclean;
}

int view_get_partition(const struct cluster_view *v, struct str topic, uint32_t partition, struct fsm_partition *out)
{
	uint32_t live = 0;
	int rc = fsm_get_partition(v->txn, topic, partition, out);
	if (rc)
		return rc;
	bool decided = fill_reported(v, topic, out->at.topic_id, partition, &out->set);
	for (size_t i = 0; i < out->set.count && !decided; i++) {
		if (!view_member_is_live(v, out->set.items[i].id))
			continue;
		live |= 1u << i;
		decided = fsm_replica_is_complete(&out->set.items[i]);
	}
	if (decided || !live)
		return 0;
	return fsm_mark_best_replicas(v->txn, v->members, out, live,
	                              allows_unclean(v, topic) ? FSM_WAIT_FOR_LIVE : FSM_WAIT_FOR_ALL);
}

int view_get_replicas(const struct cluster_view *v, struct str topic, struct str topic_id, uint32_t partition,
                      struct str leader, struct fsm_replicas *out)
{
	const struct fsm_member *m = fsm_members_find(v->members, leader);
	struct fsm_partition p;
	if (m && !m->draining && view_member_is_live(v, leader)) {
		const int rc = fsm_get_replicas(v->txn, topic, partition, out);
		if (rc == 0)
			fill_reported(v, topic, topic_id, partition, out);
		return rc;
	}
	const int rc = view_get_partition(v, topic, partition, &p);
	*out = (struct fsm_replicas){ 0 };
	if (rc == 0)
		*out = p.set;
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* A test cluster has the faults of its description only among its reports, where the state machine does not see them.
 */
static void apply_described_faults(const struct cluster_view *v, struct fsm_election *e)
{
	const struct fsm_partition *p = e->partition;
	struct view_fault fault;
	view_replica_fault(v, p->at.topic, (uint32_t)p->at.partition, p->leader, &p->set, p->leader, &fault);
	if (fault.cause != FSM_FAULT_UNRESPONSIVE)
		return;
	view_replica_fault(v, p->at.topic, (uint32_t)p->at.partition, p->leader, &p->set, e->candidate, &fault);
	e->leader_responsive = false;
	e->allows_early = fault.early;
}

struct fsm_election view_election(const struct cluster_view *v, enum fsm_election_cause cause,
                                  const struct fsm_partition *p, struct str candidate)
{
	const struct fsm_replica *r = fsm_replicas_find(&p->set, candidate);
	struct fsm_election e = {
		.cause = cause,
		.members = v->members,
		.partition = p,
		.candidate = candidate,
		.leader_responsive = view_member_is_responsive(v, p->leader),
		.allows_unclean = r && !fsm_replica_is_complete(r) && allows_unclean(v, p->at.topic),
		.allows_early = fsm_check_early_handover(v->txn, p->at.topic, p->leader, &p->set, candidate) == 0,
	};
	if (!v->log_ends)
		apply_described_faults(v, &e);
	return e;
}
