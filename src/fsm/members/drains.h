/* fsm/members/drains.h - the progress of a drain, and what blocks it.
 *
 * Only the Raft leader runs the policies that find an obstacle. It is replicated so that every server shows it.
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_MEMBERS_DRAINS_H
#define FSM_MEMBERS_DRAINS_H

#include "fsm/members/members.h"
#include "fsm/reports/reports.h"

struct fsm_drain {
	/* Where drains compete for a place, the lowest rank gets it. The rank is the index at which the drain began.
	 * It is much higher for one that was blocked from the start, so that it cannot hold up the others. */
	uint64_t rank;
	uint64_t replicas, bytes; /* at the start */
	struct str code, message; /* of the obstacle; empty if there is none */
};

#define FSM_DRAIN_YIELDS (UINT64_C(1) << 52)

static inline raft_index fsm_drain_start(const struct fsm_drain *d)
{
	return d->rank % FSM_DRAIN_YIELDS;
}

/* All zero if nothing is recorded yet. Never ERR_NOTFOUND. */
MUST_CHECK int fsm_get_drain(struct store_txn *txn, struct str id, struct fsm_drain *out);

static inline uint64_t fsm_member_replicas(const struct fsm_member_counts *c)
{
	return (uint64_t)c->owned + c->follows;
}
/* The size of a member's replicas. Those without a report count as average. False: none has a report. */
bool fsm_member_bytes(struct store_txn *txn, struct fsm_reports *reports, struct str id, uint64_t *out);

#endif /* FSM_MEMBERS_DRAINS_H */
