/* GET /v1/health: one verdict on the whole cluster, from this node's replica and the other servers' reports. */
#ifndef SERVICE_STATUS_VERDICT_H
#define SERVICE_STATUS_VERDICT_H

#include "fsm/members/members.h"
#include "service/service.h"

/* Sends this server's readiness and alarms to the others. Call it every NODE_GOSSIP_EVERY_MS on the first HTTP thread,
 * so that a server that no longer serves clients stops reporting. Returns whether the server is ready. */
bool svc_health_publish(struct svc_shared *sh, char *why, size_t cap);

typedef void svc_notice_fn(void *arg, const char *code, const char *message);
/* Calls `fn` for each way in which some brokers' registrations conflict with the others'. */
void svc_check_registrations(struct store_txn *txn, const struct fsm_members *members, struct arena *arena,
                             svc_notice_fn *fn, void *arg);

/* What stopping a member would do to a partition. */
enum svc_stop_risk {
	SVC_STOP_ONLY_REPLICA,
	SVC_STOP_LAST_IN_SYNC,
	SVC_STOP_BELOW_MIN,
	SVC_STOP_NO_FAILOVER,
	SVC_STOP_RISK_COUNT,
};

struct svc_stop_impact {
	uint64_t count;
	struct str topic; /* of the first such partition; borrowed from the transaction */
	uint32_t partition;
};

/* Adds to `out`, which starts zeroed. Reads only the partitions that `member` holds. */
MUST_CHECK int svc_stop_impact(struct store_txn *txn, const struct fsm_members *members, struct str member,
                               bool failover_paused, struct svc_stop_impact out[SVC_STOP_RISK_COUNT]);

#endif /* SERVICE_STATUS_VERDICT_H */
