/* The rules for electing a partition leader. */
#include "fsm/partitions/elections.h"

#include "base/fault.h"
#include "fsm/partitions/protocol_internal.h"
#include "fsm/recovery/recovery.h"

int fsm_get_partition(struct store_txn *txn, struct str topic, uint32_t partition, struct fsm_partition *out)
{
	struct fsm_topic t;
	struct fsm_owner owner;
	int rc = fsm_get_topic(txn, topic, &t);
	if (rc || !t.replicated || partition >= t.partition_count)
		return rc ? rc : ERR_NOTFOUND;
	fsm_topic_owner(&t, partition, &owner);
	out->at = (struct partition_version){ topic, fsm_topic_id(t.record), partition, owner.version };
	out->leader = owner.owner;
	out->pinned = owner.pinned;
	rc = fsm_get_replicas(txn, topic, partition, &out->set);
	return rc || out->set.count ? rc : ERR_NOTFOUND;
}

bool fsm_replicas_any_eligible(const struct fsm_replicas *set)
{
	for (size_t i = 0; i < set->count; i++)
		if (set->items[i].eligible)
			return true;
	return false;
}

bool fsm_replicas_complete_without(const struct fsm_replicas *set, struct str id)
{
	for (size_t i = 0; i < set->count; i++)
		if (fsm_replica_is_complete(&set->items[i]) && !str_eq(set->items[i].id, id))
			return true;
	return false;
}

bool fsm_replicas_below_minimum(const struct fsm_replicas *set, const struct topic_extra *topic, uint32_t features)
{
	if (SIM_FAULT("eligible-always"))
		return true;
	return ((features & BROKER_MIN_IN_SYNC) || SIM_FAULT("min-in-sync-undeclared")) &&
	       (int64_t)replicas_count_in_sync(set) < topic_min_in_sync(topic);
}

void fsm_replicas_promote(struct fsm_replicas *set, struct str *leader, struct str next)
{
	const struct fsm_replicas before = *set;
	const bool clean = fsm_replica_is_complete(fsm_replicas_find(set, next));
	fsm_replicas_elect(set, leader, next, !clean);
	/* The successor acknowledges nothing before its first report, so complete replicas stay complete until then. */
	for (size_t i = 0; i < set->count && clean && !SIM_FAULT("eligible-never"); i++) {
		struct fsm_replica *r = &set->items[i];
		r->eligible = !r->in_sync && fsm_replica_is_complete(fsm_replicas_find(&before, r->id));
	}
}

/* A clean successor fences the old leader by no longer fetching from it, so it need not wait out the long lease of a
 * 0.1.0 broker. Any other successor must, also for a former leader that was replaced in that way. */
bool fsm_lease_blocks_election(const struct fsm_member *m, const struct fsm_replica *r, bool leads, bool clean)
{
	if (!m || !m->leased)
		return false;
	if (m->features & BROKER_LEASE)
		return leads && !SIM_FAULT("lease-ignored");
	return !clean && (leads || (r->eligible && m->broker_status == FSM_BROKER_SILENT)) &&
	       !SIM_FAULT("legacy-lease-ignored");
}

/* A handover ends only the leader's own writes. A former leader may still have its lease. */
static bool has_blocking_lease(const struct fsm_members *members, const struct fsm_partition *p, bool clean,
                               bool handover)
{
	for (size_t i = 0; i < p->set.count; i++) {
		const struct fsm_replica *r = &p->set.items[i];
		const bool leads = str_eq(r->id, p->leader);
		if (!(leads && handover) &&
		    fsm_lease_blocks_election(fsm_members_find(members, r->id), r, leads, clean))
			return true;
	}
	for (size_t i = 0; i < members->count && !clean; i++)
		if (members->rows[i].observed.marks & MARK_DEPOSED)
			return true;
	return false;
}

bool fsm_member_is_responsive(const struct fsm_member *m, double silent_ms, uint64_t late_ms)
{
	return m && m->broker_status == FSM_BROKER_ACTIVE && !(m->observed.marks & MARK_UNRESPONSIVE) &&
	       (silent_ms < 0 ? m->alive : silent_ms < (double)late_ms);
}

int fsm_check_candidate(const struct fsm_election *e)
{
	const struct fsm_replica *r = fsm_replicas_find(&e->partition->set, e->candidate);
	const struct fsm_member *m = fsm_members_find(e->members, e->candidate);
	if (e->cause == FSM_ELECT_BALANCE && (!r || !r->in_sync || r->lagging))
		return FSM_NOT_IN_SYNC;
	if (!fsm_member_is_serving(m))
		return m ? FSM_TARGET_NOT_ALIVE : FSM_MEMBER_NOT_FOUND;
	if (!r || (e->cause == FSM_ELECT_FAILOVER && str_eq(r->id, e->partition->leader)))
		return FSM_NOT_IN_SYNC;
	if (e->cause == FSM_ELECT_OPERATOR && fsm_in_maintenance(m) &&
	    fsm_member_is_serving(fsm_members_find(e->members, e->partition->leader)))
		return FSM_TARGET_NOT_PLACEABLE;
	if (fsm_replica_is_complete(r))
		return 0;
	if (e->cause == FSM_ELECT_OPERATOR)
		return e->allows_unclean ? 0 : FSM_NOT_IN_SYNC;
	/* The log of a 0.1.0 broker cannot be compared reliably, so on an unclean topic the policy's choice stands. */
	return r->best || (e->allows_unclean && !(m->features & BROKER_LOG_ENDS) && !r->coming) ? 0 : FSM_NOT_IN_SYNC;
}

/* A responsive leader learns of the change at once, so its lease need not run out. An unclean successor does not fence
 * it, though. Only an operator may take that risk, and only if the broker does not rely on its lease. */
static bool may_hand_over(const struct fsm_election *e, bool clean)
{
	const struct fsm_member *leader = fsm_members_find(e->members, e->partition->leader);
	if (!leader || !e->leader_responsive)
		return false;
	return clean || (e->cause == FSM_ELECT_OPERATOR && !(leader->features & BROKER_LEASE));
}

int fsm_plan_election(const struct fsm_election *e, struct cmd_leader_elect *out)
{
	const struct fsm_replica *r = fsm_replicas_find(&e->partition->set, e->candidate);
	const bool clean = r && fsm_replica_is_complete(r);
	const int refusal = fsm_check_candidate(e);
	*out = (struct cmd_leader_elect){
		.at = e->partition->at,
		.leader = e->candidate,
		.unclean = e->cause == FSM_ELECT_OPERATOR ? e->allows_unclean : !clean && !refusal,
		.handover = may_hand_over(e, clean),
	};
	if (refusal)
		return refusal;
	if (!has_blocking_lease(e->members, e->partition, clean, out->handover))
		return 0;
	out->early = e->allows_early && e->cause != FSM_ELECT_BALANCE;
	return out->early ? 0 : FSM_LEASE_ACTIVE;
}

/* Sets of replicas, one bit for each. */
struct survey {
	uint32_t complete, can_report, reported, has_data;
};

static int survey_replicas(struct store_txn *txn, const struct fsm_members *members, struct fsm_partition *p,
                           struct survey *out)
{
	*out = (struct survey){ 0 };
	for (size_t i = 0; i < p->set.count; i++) {
		struct fsm_replica *r = &p->set.items[i];
		const struct fsm_member *m = fsm_members_find(members, r->id);
		const uint32_t bit = 1u << i;
		struct fsm_log_end end;
		int rc = ERR_NOTFOUND;
		if (p->leader.len == 0)
			rc = fsm_get_log_end(txn, p->at.topic, p->at.topic_id, (uint32_t)p->at.partition, p->set.epoch,
			                     r->id, &end);
		if (rc == 0) {
			r->leo = (struct opt_u64){ .value = end.leo, .set = true };
			r->last_epoch = (struct opt_u64){ .value = end.epoch, .set = true };
			out->reported |= bit;
		} else if (rc != ERR_NOTFOUND) {
			return rc;
		}
		if (fsm_replica_is_complete(r))
			out->complete |= bit;
		if (m && (m->features & BROKER_LOG_ENDS))
			out->can_report |= bit;
		if (!r->coming || (rc == 0 && end.leo > 0))
			out->has_data |= bit;
	}
	return 0;
}

/* The replicas of `among` with the highest log end. */
static uint32_t highest_logs(const struct fsm_replicas *set, uint32_t among, bool by_epoch, struct fsm_log_end *highest)
{
	uint32_t best = 0;
	*highest = (struct fsm_log_end){ 0 };
	for (size_t i = 0; i < set->count; i++) {
		const struct fsm_replica *r = &set->items[i];
		const struct fsm_log_end end = { by_epoch ? r->last_epoch.value : 0, r->leo.value };
		const int order = SIM_FAULT("recovery-any-replica") ? 0 : fsm_log_end_cmp(end, *highest);
		if (!(among & (1u << i)) || order < 0)
			continue;
		best = (order == 0 ? best : 0) | 1u << i;
		*highest = end;
	}
	return best;
}

/* The replicas of `among` with the best log. Epochs are compared only if all of them reported one. An older broker
 * reports epoch 0 for what it wrote as the single owner; its log wins if it is longer, unless it is a leftover or
 * another log has records of the current epoch. */
static uint32_t best_logs(const struct fsm_replicas *set, uint32_t among, uint32_t reported)
{
	struct fsm_log_end best_end, unstamped_end;
	uint32_t unstamped = 0;
	for (size_t i = 0; i < set->count; i++)
		if (set->items[i].last_epoch.value == 0 && !set->items[i].coming)
			unstamped |= 1u << i;
	const uint32_t best = highest_logs(set, among, !(among & ~reported), &best_end);
	unstamped = highest_logs(set, among & unstamped, false, &unstamped_end);
	return unstamped_end.leo > best_end.leo && best_end.epoch < set->epoch ? unstamped : best;
}

int fsm_mark_best_replicas(struct store_txn *txn, const struct fsm_members *members, struct fsm_partition *p,
                           uint32_t live, enum fsm_wait_for wait)
{
	const uint32_t all = (1u << p->set.count) - 1;
	uint32_t best = 0;
	struct survey s;
	int rc = survey_replicas(txn, members, p, &s);
	if (rc || (s.complete & live))
		return rc;
	const uint32_t missing = s.can_report & ~s.reported;
	if (!s.complete && (s.reported == all || SIM_FAULT("recovery-without-all-reports")))
		best = best_logs(&p->set, s.reported, s.reported) & live;
	/* An empty replica is never chosen while another may have data: the others would truncate to match it. */
	if (!best && (wait == FSM_WAIT_FOR_NONE || (wait == FSM_WAIT_FOR_LIVE && !(live & missing))))
		best = best_logs(&p->set, live & s.has_data & ~missing, s.reported);
	for (size_t i = 0; i < p->set.count; i++)
		p->set.items[i].best = best & (1u << i);
	return 0;
}

void fsm_add_election(struct entry_builder *b, const struct cmd_leader_elect *c, uint64_t epoch, bool legacy)
{
	const struct cmd_leader_change change = { c->at.topic, c->at.topic_id, c->at.partition, epoch,
		                                  c->leader,   c->unclean,     c->reason };
	if (legacy)
		entry_builder_add(b, CMD_LEADER_CHANGE, &change);
	else
		entry_builder_add(b, c->early ? CMD_EARLY_HANDOVER : CMD_LEADER_ELECT, c);
}
