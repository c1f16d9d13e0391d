/* service/status/blame.h - report the liveness policy's verdicts on the failures of shards. */
#ifndef SERVICE_STATUS_BLAME_H
#define SERVICE_STATUS_BLAME_H

#include "fsm/workers/failures.h"
#include "service/status/status.h"

/* What happens next to a shard that has a pause, and how to end that. */
const char *svc_describe_retry(struct svc *s, struct fsm_place at, const struct fsm_shard_history *h);
/* Has a worker of this name expired while it ran a shard that is now blamed? */
bool svc_crashes_are_explained(struct store_txn *txn, struct str name);
void svc_blame_alarms(struct svc *s, struct store_txn *txn, svc_alarm_fn *fn, void *arg);

#endif /* SERVICE_STATUS_BLAME_H */
