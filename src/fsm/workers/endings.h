/* fsm/workers/endings.h - the shards of deleted topics that their workers have not released yet.
 *
 * Such a shard stays listed with `release`, so it keeps its lease and may take its time to stop. Otherwise a library
 * would have to end its whole process, with every other tenant, when that lease ran out. This needs format 9.
 *
 * Invariant: a topic gets no owner while a deleted topic of its name has an ending shard.
 *
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_WORKERS_ENDINGS_H
#define FSM_WORKERS_ENDINGS_H

#include "fsm/partitions/assignments.h"

/* What its worker last knew of the shard. */
struct fsm_ending_shard {
	struct str owner, topic_id;
	uint32_t count;
	uint64_t token;
	bool write_without_lease;
};

/* Iterates over all of them, with fsm_place_next. */
MUST_CHECK int fsm_ending_shards_open(struct fsm_place_iter *it, struct store_txn *txn);
MUST_CHECK int fsm_get_ending_shard(struct store_txn *txn, struct fsm_place at, struct fsm_ending_shard *out);
/* ERR_NOTFOUND if no deleted topic of this name has one. */
MUST_CHECK int fsm_first_ending_shard(struct store_txn *txn, struct str topic, struct fsm_ending_shard *out);

#endif /* FSM_WORKERS_ENDINGS_H */
