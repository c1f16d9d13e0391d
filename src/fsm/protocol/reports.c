#include "fsm/protocol/reports.h"

#include "fsm/protocol/partition_internal.h"

bool fsm_replica_is_slow(const struct fsm_replica_progress *c)
{
	return c->leader_leo - c->leo > c->lag ||
	       (c->history.lag_ms > c->stall_ms && !SIM_FAULT("stalled-replica-stays"));
}

bool fsm_replica_lacks_records(const struct fsm_replica_progress *c)
{
	return c->leo < c->high_watermark && c->history.watermark_exact && !SIM_FAULT("short-replica-stays");
}

bool fsm_replica_is_in_sync(const struct fsm_replica_progress *c)
{
	if (!c->in_sync)
		return c->alive && !c->is_kept_out && !fsm_replica_is_slow(c) &&
		       (c->leo >= c->high_watermark || SIM_FAULT("admit-below-watermark"));
	/* Slow writes are better than none, so a follower that the partition needs stays while it makes progress. */
	if (fsm_replica_is_slow(c) && (!c->is_needed || c->history.stalled_ms > c->stall_ms))
		return false;
	if (!c->alive && (c->leo < c->leader_leo || c->history.lag_ms) && !SIM_FAULT("silent-follower-stays"))
		return false;
	return SIM_FAULT("short-replica-stays") ||
	       (!fsm_replica_lacks_records(c) && c->history.short_ms <= c->grace_ms);
}

bool fsm_report_asks_removal(const struct replica_report *r)
{
	return r->in_sync.set && !r->in_sync.value && !SIM_FAULT("removal-request-ignored");
}

/* A follower with `fencing` sends its registration with each fetch. A position without one therefore dates from before
 * the follower's upgrade, and must not add it to the in-sync set. */
static bool is_from_earlier_process(const struct replica_report *r, const struct fsm_replicas *set,
                                    uint32_t leader_features, const struct fsm_member *follower)
{
	const struct fsm_replica *replica = fsm_replicas_find(set, r->replica);
	if (r->replica_registration.set)
		return !follower || r->replica_registration.value != follower->registration;
	return r->version.set && follower && (follower->features & leader_features & BROKER_FENCING) &&
	       !(replica && replica->in_sync) && r->leo.value > 0;
}

const char *fsm_report_check_fences(const struct replica_report *r, uint64_t version, const struct fsm_replicas *set,
                                    uint32_t leader_features, const struct fsm_member *follower)
{
	if (r->version.set && r->version.value != version && !SIM_FAULT("report-ignores-version"))
		return "stale_version";
	/* A removal is safe whichever process it was meant for. */
	if (!fsm_report_asks_removal(r) && is_from_earlier_process(r, set, leader_features, follower) &&
	    !SIM_FAULT("report-ignores-registration"))
		return "stale_registration";
	return NULL;
}

bool fsm_report_ends_eligibility(const struct fsm_replicas *set, int64_t min_in_sync, uint32_t leader_features)
{
	return fsm_replicas_any_eligible(set) && !fsm_replicas_below_minimum(set, min_in_sync, leader_features) &&
	       !SIM_FAULT("eligible-not-cleared");
}
