/* What health, `why`, moves and metrics report about shards that do not run. */
#ifndef SERVICE_STATUS_SHARDS_H
#define SERVICE_STATUS_SHARDS_H

#include "service/task.h"

/* Describes the shards that are starting, or returns NULL if none is. */
const char *svc_describe_starts(struct store_txn *txn, struct arena *arena, bool *are_planned);
/* For how many seconds the owner has failed to release the shard for this move. 0 until that is move_stall_s. */
uint64_t svc_handover_stuck_s(struct svc *s, struct store_txn *txn, struct str topic, uint32_t partition,
                              raft_index move_id);
MUST_CHECK int svc_shard_metrics(struct store_txn *txn, const struct fsm_members *members, struct buf *out);

#endif /* SERVICE_STATUS_SHARDS_H */
