/* Decide which of a broker's lost logs are a loss for their partitions. See fsm/serving/losses.h. */
#ifndef SERVICE_MEMBERS_LOST_LOGS_H
#define SERVICE_MEMBERS_LOST_LOGS_H

#include "service/write.h"

/* Fills `out`, in the task's arena, with the logs that no other replica makes up for. It stays empty while a server
 * lacks the entry type. Returns 0 or a store error. */
MUST_CHECK int svc_losses_select(struct svc_task *t, struct store_txn *txn, struct str member, struct record_list logs,
                                 struct cmd_logs_lost *out);

#endif /* SERVICE_MEMBERS_LOST_LOGS_H */
