#include "service/topics/default_replicas.h"

#include "fsm/members/bare_servers.h"
#include "fsm/members/brokers.h"
#include "fsm/members/pools.h"
#include "service/fleet.h"

#define DEFAULT_REPLICAS_MAX 3
#define PROTOCOL_FEATURES (BROKER_LEASE | BROKER_MIN_IN_SYNC | BROKER_FENCING | BROKER_LOG_ENDS)

/* A dead broker counts, so that a topic that is created during a restart does not stay weaker than the others. One
 * that drains will never get a replica. */
static bool can_replicate(struct store_txn *txn, const struct fsm_member *m)
{
	struct fsm_broker broker;

	return m->offers && !m->draining && fsm_get_broker(txn, m->id, &broker) == 0 &&
	       (broker.features & PROTOCOL_FEATURES) == PROTOCOL_FEATURES;
}

int svc_list_replicators(struct store_txn *txn, const struct fsm_members *members, struct arena *arena,
                         struct svc_replicators *out)
{
	struct fsm_fleet fleet;

	*out = (struct svc_replicators){ .members = members, .pool_tag = STR_LIT("") };
	if (!fsm_has_registered_broker(members))
		return 0;
	const int rc = svc_get_fleet(txn, arena, &fleet);

	if (rc != 0)
		return rc;
	*out = (struct svc_replicators){
		.members = members,
		.pool_tag = arena_str(arena, str_of(fleet.values[FSM_FLEET_POOL_TAG])),
		.pools = arena_alloc(arena, (members->count + 1) * sizeof(*out->pools)),
	};
	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++) {
		if (out->pool_tag.len == 0 && !members->has_redis_agents && out->count == DEFAULT_REPLICAS_MAX)
			break;
		if (can_replicate(txn, m))
			out->pools[out->count++] = fsm_member_pool(members, m, out->pool_tag, arena);
	}
	return 0;
}

int svc_default_replicas(struct store_txn *txn, const struct svc_replicators *brokers, struct str topic,
                         const struct str_map *labels, struct arena *arena, int64_t *out)
{
	struct str pool;
	int64_t count = 0;
	const int rc = fsm_get_topic_pool(txn, brokers->members, topic, fsm_read_pool_labels(labels, brokers->pool_tag),
	                                  brokers->pool_tag, arena, &pool);

	for (size_t i = 0; i < brokers->count && count < DEFAULT_REPLICAS_MAX; i++)
		count += str_eq(brokers->pools[i], pool);
	*out = count > 0 ? count : 1;
	return rc;
}
