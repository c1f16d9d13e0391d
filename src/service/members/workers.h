/* What other operations need to know about workers. */
#ifndef SERVICE_MEMBERS_WORKERS_H
#define SERVICE_MEMBERS_WORKERS_H

#include "fsm/workers/workers.h"
#include "service/write.h"

/* Authorize a request of the path's worker: it needs its session, and the grant `work` on all its topics. `x` borrows
 * from `txn`. */
enum svc_verdict svc_worker_check(struct svc_task *t, struct store_txn *txn, struct fsm_member_extra *x,
                                  struct svc_answer *a, int *rc);

#endif /* SERVICE_MEMBERS_WORKERS_H */
