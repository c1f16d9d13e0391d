/* What health and metrics report about shards that do not run. */
#ifndef SERVICE_STATUS_SHARDS_H
#define SERVICE_STATUS_SHARDS_H

#include "service/task.h"

/* Describes the shards that are starting, or returns NULL if none is. */
const char *svc_describe_starts(struct svc *s, struct store_txn *txn, bool *are_planned);
MUST_CHECK int svc_shard_metrics(struct store_txn *txn, const struct fsm_members *members, struct buf *out);
/* worker_groups.c */
MUST_CHECK int svc_worker_group_metrics(struct svc *s, struct store_txn *txn, const struct fsm_members *members,
                                        struct buf *out);

#endif /* SERVICE_STATUS_SHARDS_H */
