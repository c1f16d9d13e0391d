/* fsm/serving/former.h - replicas that have left an assignment, and may still hold acknowledged writes.
 *
 * If a leader has the feature `quorum_acks`, an in-sync replica or a successor can lack acknowledged writes. A removed
 * replica is therefore recorded until a leader reports that the remaining ones have those writes. Until then its
 * deletion is not confirmed, no drain removes its member, and declaring the member lost counts as data loss.
 *
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_SERVING_FORMER_H
#define FSM_SERVING_FORMER_H

#include "store/store.h"

struct fsm_former {
	struct str topic;
	uint32_t partition;
	struct str member;
};

/* Finds a former replica. An empty topic or member in `filter` matches all. `out` may be NULL.
 * A store error also returns true, which keeps the data. */
bool fsm_find_former(struct store_txn *txn, struct fsm_former filter, struct fsm_former *out);

/* Calls `visit` with the member of each former replica that matches `filter`. */
MUST_CHECK int fsm_each_former(struct store_txn *txn, struct fsm_former filter,
                               void (*visit)(void *arg, struct str member), void *arg);

#endif /* FSM_SERVING_FORMER_H */
