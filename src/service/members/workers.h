/* What other operations need to know about workers. */
#ifndef SERVICE_MEMBERS_WORKERS_H
#define SERVICE_MEMBERS_WORKERS_H

#include "fsm/workers/workers.h"
#include "service/write.h"

/* Authorize a request of the path's worker: it needs its session, and the grant `work` on all its topics. `x` borrows
 * from `txn`. */
enum svc_verdict svc_worker_check(struct svc_task *t, struct store_txn *txn, struct fsm_member_extra *x,
                                  struct svc_answer *a, int *rc);
/* For a heartbeat that has passed that check: follow a change of the grants under the worker's patterns. */
enum svc_verdict svc_worker_add_topics(struct svc_task *t, struct store_txn *txn, const struct fsm_member_extra *x,
                                       struct svc_answer *a, int *rc);
/* ERR_NOTFOUND unless the path names a worker and the request has its session. */
int svc_worker_load(const struct svc_task *t, struct store_txn *txn, struct fsm_member_extra *x);
void svc_worker_fail_unknown(struct svc_task *t, struct svc_answer *a);
uint64_t svc_worker_version(const struct fsm_member_extra *x);

/* What the responses to a registration and to a heartbeat have in common. */
void svc_worker_put_terms(struct json_writer *w, const struct member_timing *timing, bool accepts_warming);
/* The fields "ready" and "unready_reason", if the member is a worker and they are known. */
void svc_worker_put_readiness(struct svc *s, struct json_writer *w, struct store_txn *txn, struct str id,
                              const struct fsm_member_extra *x);

#endif /* SERVICE_MEMBERS_WORKERS_H */
