/* fsm/workers/growth.h - the pause of a stateless topic that has gained shards.
 *
 * A new number of shards moves keys between them, and a token orders only the owners of one shard. So every shard that
 * has an owner at that moment becomes *outdated*. It is asked to stop as in a handover, and stays outdated until it
 * loses its token, by its worker's release or the end of that worker's lease. The topic is *growing* until then.
 *
 * Invariant: while a topic is growing, heartbeats list only its outdated shards, and it has no live route. Its other
 * shards may have owners, but their tokens were issued after the growth, and no worker has been given them.
 *
 * Every shard of a growing topic is *paused*, whatever its run says. After move_stall_s, it is also offline.
 *
 * A fence cannot do this. It waits for a whole lease, and a known worker can renew its lease while it finishes a job.
 *
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_WORKERS_GROWTH_H
#define FSM_WORKERS_GROWTH_H

#include "fsm/partitions/assignments.h"

struct fsm_outdated_shard {
	uint32_t partition;
	uint32_t count;    /* the number of shards with which it runs */
	uint64_t since_ms; /* the steady time at which it was asked to stop */
};

/* True also on a store error. */
bool fsm_topic_is_growing(struct store_txn *txn, struct str topic);
/* ERR_NOTFOUND: the shard is not outdated. */
MUST_CHECK int fsm_get_outdated_shard(struct store_txn *txn, struct str topic, uint32_t partition,
                                      struct fsm_outdated_shard *out);
/* The outdated shard with the lowest number. ERR_NOTFOUND: the topic is not growing. */
MUST_CHECK int fsm_first_outdated_shard(struct store_txn *txn, struct str topic, struct fsm_outdated_shard *out);
/* Iterates over the outdated shards of all topics, with fsm_place_next. */
MUST_CHECK int fsm_outdated_shards_open(struct fsm_place_iter *it, struct store_txn *txn);
/* Would CMD_WORKERS_TIMEOUT make a paused shard offline? */
bool fsm_has_overdue_pause(struct store_txn *txn, uint64_t steady_ms, uint64_t stall_ms);

#endif /* FSM_WORKERS_GROWTH_H */
