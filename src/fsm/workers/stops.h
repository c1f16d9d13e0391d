/* fsm/workers/stops.h - stopped topics, and the shards that an operator has asked to end.
 *
 * A stop or a restart *recalls* a shard: its owner is asked to release it, as in a handover. The shard stays recalled
 * until it loses its token, even if the topic is started again before that, so its next start always has a higher one.
 *
 * Invariant: no shard of a stopped topic gets an owner. Its shards without one do not count as unplaced.
 *
 * Thread: any, each with its own transaction.
 */
#ifndef FSM_WORKERS_STOPS_H
#define FSM_WORKERS_STOPS_H

#include "fsm/partitions/assignments.h"

/* False also if there is no such topic. */
bool fsm_topic_is_stopped(struct store_txn *txn, struct str topic);
/* Is it stopped, and have all of its shards ended? Policies then do not see it. */
bool fsm_topic_has_ended(const struct fsm_topic *t);

/* `since_ms` gets the steady time of the recall, and may be NULL. */
bool fsm_shard_is_recalled(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t *since_ms);
/* Iterates over the recalled shards of all topics, with fsm_place_next. */
MUST_CHECK int fsm_recalled_shards_open(struct fsm_place_iter *it, struct store_txn *txn);

#endif /* FSM_WORKERS_STOPS_H */
