/* Detect that the cluster is behind a broker, and report a recovery hold to brokers. */
#ifndef SERVICE_MEMBERS_ROLLBACK_H
#define SERVICE_MEMBERS_ROLLBACK_H

#include "service/write.h"

/* Does the request carry the id of a cluster that this one succeeds? Any other id is rejected before a handler runs. */
bool svc_names_predecessor(struct svc *s, const struct svc_request *rq);

/* For the `check` of a broker's request, once the caller may act as `member`. A registration or heartbeat that names
 * this cluster and is ahead of it is recorded, whatever becomes of the request. It raises the alarm if the member holds
 * partitions, and otherwise bars that member. Any other request that is ahead is refused. `features` are the broker's.
 */
enum svc_verdict svc_rollback_check(struct svc_task *t, struct store_txn *txn, struct str member, uint32_t features,
                                    struct svc_answer *a);
/* If the request is such evidence, add the command that records it. */
enum svc_verdict svc_rollback_add(struct svc_task *t, struct store_txn *txn, struct str member, struct svc_answer *a,
                                  int *rc);

/* Write the fields `recovery` and `rolled_back` of a response to a broker. Returns false if it gets no lease. */
bool svc_put_recovery_terms(struct svc_task *t, struct store_txn *txn, struct str member, struct json_writer *w);

#endif /* SERVICE_MEMBERS_ROLLBACK_H */
