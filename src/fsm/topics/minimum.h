/* fsm/topics/minimum.h - raising a topic's min_in_sync without stopping its writes.
 *
 * A value that the partitions have too few replicas for is stored as `min_in_sync_wanted`. Brokers ignore that field.
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_TOPICS_MINIMUM_H
#define FSM_TOPICS_MINIMUM_H

#include "fsm/topics/topics.h"

/* Counts of placed partitions. An unreplicated one has one replica, which is in sync. A replica on a member
 * in maintenance does not count, because a higher minimum must not undo that grant. */
struct fsm_shortfall {
	uint32_t in_sync;     /* those with fewer replicas in sync than the minimum */
	uint32_t replicas;    /* those that would have too few even if every broker were up */
	bool has_maintenance; /* a replica was left out for that reason */
};
/* Stops counting when `in_sync` reaches `limit`. */
MUST_CHECK int fsm_count_shortfall(struct store_txn *txn, struct str topic, int64_t minimum, uint32_t limit,
                                   struct fsm_shortfall *out);

/* The first topic after `after` (empty: from the start) that has a wanted minimum. ERR_NOTFOUND at the end. */
MUST_CHECK int fsm_next_wanted_minimum(struct store_txn *txn, struct str after, struct str *out);

#endif /* FSM_TOPICS_MINIMUM_H */
