/* GET /v1/health: one verdict on the whole cluster, from this node's replica and the other servers' reports. */
#ifndef SERVICE_STATUS_VERDICT_H
#define SERVICE_STATUS_VERDICT_H

#include "fsm/members/members.h"
#include "service/service.h"
#include "service/status/reasons.h"

/* Sends this server's readiness and alarms to the others. Call it every NODE_GOSSIP_EVERY_MS on the first HTTP thread,
 * so that a server that no longer serves clients stops reporting. Returns whether the server is ready. */
bool svc_health_publish(struct svc_shared *sh, char *why, size_t cap);

typedef void svc_notice_fn(void *arg, enum svc_reason code, const char *message);
/* Calls `fn` for each way in which some brokers' registrations conflict with the others'. */
void svc_check_registrations(struct store_txn *txn, const struct fsm_members *members, struct arena *arena,
                             svc_notice_fn *fn, void *arg);

/* weak_topics.c */
void svc_check_weak_topics(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_notice_fn *fn,
                           void *arg);

#endif /* SERVICE_STATUS_VERDICT_H */
