/* Find the partitions that would become unavailable if one member stopped. */
#include "fsm/partitions/assignments.h"
#include "fsm/recovery/recovery.h"
#include "fsm/serving/serving.h"
#include "model/records.h"
#include "service/status/verdict.h"

#define NO_RISK SVC_STOP_RISK_COUNT

static enum svc_stop_risk classify(struct store_txn *txn, const struct fsm_place *at, const struct fsm_replicas *set,
                                   const struct topic_extra *topic, const struct fsm_members *members,
                                   struct str member)
{
	const struct fsm_replica *own = fsm_replicas_find(set, member);
	int64_t others = 0;

	if (!(at->roles & FSM_ROLE_OWNER) && !(own && fsm_replica_is_complete(own)))
		return NO_RISK;
	/* A broker that just went down stays in sync until failover has run. */
	for (const struct fsm_replica *r = set->items; r < set->items + set->count; r++)
		others += r != own && r->in_sync &&
		          !fsm_replica_fault(txn, fsm_members_find(members, r->id), at->topic, at->partition).cause;
	if (others == 0)
		return topic->replicas <= 1 ? SVC_STOP_ONLY_REPLICA : SVC_STOP_LAST_IN_SYNC;
	return others < topic_min_in_sync(topic) ? SVC_STOP_BELOW_MIN : NO_RISK;
}

int svc_stop_impact(struct store_txn *txn, const struct fsm_members *members, struct str member, bool failover_paused,
                    struct svc_stop_impact out[SVC_STOP_RISK_COUNT])
{
	struct arena scratch = { 0 };
	struct fsm_place_iter it = { 0 };
	struct topic_extra topic = { 0 };
	struct str name = STR_LIT("");
	struct fsm_replicas set;
	struct fsm_place at;
	int rc = fsm_held_open(&it, txn, member, NULL);

	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0) {
		if (!str_eq(name, at.topic)) {
			name = at.topic;
			arena_reset(&scratch);
			rc = fsm_get_topic_extra(txn, name, &scratch, &topic);
		}
		if (rc == 0)
			rc = fsm_get_replicas(txn, name, at.partition, &set);
		enum svc_stop_risk risk = rc ? NO_RISK : classify(txn, &at, &set, &topic, members, member);

		if (risk == NO_RISK && (at.roles & FSM_ROLE_OWNER) &&
		    (failover_paused || fsm_partition_is_held(txn, name, at.partition)))
			risk = SVC_STOP_NO_FAILOVER;
		if (risk != NO_RISK && out[risk].count++ == 0)
			out[risk] = (struct svc_stop_impact){ 1, name, at.partition };
	}
	fsm_place_close(&it);
	arena_fini(&scratch);
	return rc == ERR_NOTFOUND ? 0 : rc;
}
