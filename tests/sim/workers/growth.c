/* Check that a key has one owner although its topic grows. The number of shards decides which shard has a key. */
#include "fsm/serving/serving.h"
#include "fsm/workers/workers.h"
#include "workers.h"

static void check_leases(const struct worker *k, int t, int p, uint64_t count)
{
	for (const struct worker *other = crew.workers; other < crew.workers + crew.count; other++)
		for (int q = 0; q < SHARDS_MAX; q++)
			if (worker_holds(other, t, q) && other->shards[t][q].count != count)
				world_fail("two owners of a key: %s gets %s/%d of %" PRIu64
				           " while %s holds shard %d of %" PRIu64,
				           k->id, worker_topics[t], p, count, other->id, q, other->shards[t][q].count);
}

void growth_check_grant(const struct worker *k, int t, int p, uint64_t token, uint64_t count)
{
	check_leases(k, t, p, count);
	for (int q = 0; q < SHARDS_MAX; q++)
		if (crew.counts[t][q] != count && crew.tokens[t][q] >= token)
			world_fail("fencing by key: %s gets %s/%d of %" PRIu64 " with the token %" PRIu64
			           ", after shard %d of %" PRIu64 " had %" PRIu64,
			           k->id, worker_topics[t], p, count, token, q, crew.counts[t][q], crew.tokens[t][q]);
	crew.counts[t][p] = count;
}

/* A server may lag, so the route counts only for the run whose token it has. */
static void check_route(struct store_txn *txn, const struct fsm_members *members, int t, int p, uint32_t count)
{
	const struct str topic = str_of(worker_topics[t]);
	const struct str owner = fsm_shard_owner(txn, topic, (uint32_t)p).owner;
	struct fsm_replicas set;
	if (fsm_leader_fault(txn, members, owner, topic, (uint32_t)p).cause != FSM_FAULT_NONE ||
	    fsm_get_replicas(txn, topic, (uint32_t)p, &set) != 0)
		return;
	for (const struct worker *k = crew.workers; k < crew.workers + crew.count; k++) {
		const struct held_shard *s = &k->shards[t][p];
		if (worker_holds(k, t, p) && s->token == fsm_log_epoch(&set) && s->count != count)
			world_fail("wrong route: %s/%d of %u is alive while %s runs it with %" PRIu64 " shards",
			           worker_topics[t], p, count, k->id, s->count);
	}
}

void growth_check_routes(struct store_txn *txn)
{
	const struct fsm_members *members;
	struct fsm_topic topic;
	if (fsm_members_load(txn, &members) != 0)
		return;
	for (int t = 0; t < TOPICS; t++) {
		if (fsm_get_topic(txn, str_of(worker_topics[t]), &topic) != 0)
			continue;
		for (uint32_t p = 0; p < topic.partition_count; p++)
			check_route(txn, members, t, (int)p, topic.partition_count);
	}
	fsm_members_unref(members);
}
