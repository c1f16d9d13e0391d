#include "fsm/members/pools.h"

#include "fsm/members/tags.h"
#include "fsm/partitions/assignments.h"
#include "fsm/topics/topics.h"
#include "model/records.h"

#define DRIVER_KEY "driver"
#define REDIS "redis"

struct fsm_pool_labels fsm_read_pool_labels(const struct str_map *labels, struct str pool_tag)
{
	struct fsm_pool_labels found = { .pool = STR_LIT("") };

	for (size_t i = 0; i < labels->count; i++) {
		const struct str_pair *label = &labels->items[i];

		if (str_eq(label->key, pool_tag))
			found.pool = label->value;
		if (str_is(label->key, DRIVER_KEY))
			found.is_redis = str_is(label->value, REDIS);
	}
	return found;
}

bool fsm_tags_name_redis(struct str tags, struct arena *arena)
{
	const struct str driver = fsm_find_tag(tags, STR_LIT(DRIVER_KEY), arena);

	return driver.p && str_is(driver, REDIS);
}

/* ---- the kind of a topic ---- */

/* Finds the partition's owner or leader, or else one of its replicas. NULL if it has no member. */
static int find_holder(struct store_txn *txn, const struct fsm_members *members, const struct fsm_topic *t,
                       uint32_t partition, const struct fsm_member **out)
{
	struct fsm_owner owner;
	struct fsm_replicas set;

	fsm_topic_owner(t, partition, &owner);
	*out = fsm_members_find(members, owner.owner);
	if (!owner.leaderless)
		return 0;
	const int rc = fsm_get_replicas_of(txn, t, partition, &set);

	for (size_t i = 0; rc == 0 && !*out && i < set.count; i++)
		*out = fsm_members_find(members, set.items[i].id);
	return rc;
}

/* Release 0.8.0 could spread a topic over both kinds. Its first partition then decides, unless the topic has the
 * label driver=redis and an agent leads any. */
static int find_driver(struct store_txn *txn, const struct fsm_members *members, struct str topic, bool is_labelled,
                       enum fsm_driver *out)
{
	struct fsm_topic t;
	int rc = topic.len ? fsm_get_topic(txn, topic, &t) : ERR_NOTFOUND;

	*out = FSM_DRIVER_NONE;
	if (rc == ERR_NOTFOUND)
		return 0;
	for (uint32_t p = 0; rc == 0 && p < t.partition_count; p++) {
		const struct fsm_member *holder;

		rc = find_holder(txn, members, &t, p, &holder);
		if (!holder)
			continue;
		*out = fsm_member_driver(holder);
		if (holder->is_redis_agent || !is_labelled)
			break;
	}
	return rc;
}

int fsm_get_topic_driver(struct store_txn *txn, const struct fsm_members *members, struct str topic,
                         struct arena *arena, enum fsm_driver *out)
{
	struct topic_extra extra;
	const int rc = fsm_get_topic_extra(txn, topic, arena, &extra);

	if (rc != 0)
		return rc;
	return find_driver(txn, members, topic, fsm_read_pool_labels(&extra.labels, STR_LIT("")).is_redis, out);
}

const char *fsm_driver_refusal(const struct fsm_member *m, struct str topic, enum fsm_driver driver,
                               struct arena *arena)
{
	if (driver == FSM_DRIVER_NONE || driver == fsm_member_driver(m))
		return NULL;
	if (m->is_redis_agent)
		return arena_printf(arena, STR_FMT " is a Redis agent, but " STR_FMT " is on other brokers",
		                    STR_ARG(m->id), STR_ARG(topic));
	return arena_printf(arena, STR_FMT " is not a Redis agent, but " STR_FMT " is on Redis agents", STR_ARG(m->id),
	                    STR_ARG(topic));
}

/* ---- pools ---- */

static struct str read_pool_tag(const struct fsm_member *m, struct str pool_tag, struct arena *arena)
{
	const struct str value = pool_tag.len ? fsm_find_tag(m->tags, pool_tag, arena) : STR_LIT("");

	return value.p ? value : STR_LIT("");
}

/* A broker that is down or cordoned counts, so that a topic created during its restart does not land on Redis. */
static bool may_get_partitions(const struct fsm_member *m)
{
	return !m->draining && (m->registration ? m->offers : m->placeable);
}

static bool has_only_agents(const struct fsm_members *members, struct str pool, struct str pool_tag,
                            struct arena *arena)
{
	bool has_agent = false;

	if (!members->has_redis_agents)
		return false;
	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++) {
		if (m->is_redis_agent)
			has_agent = has_agent || str_eq(read_pool_tag(m, pool_tag, arena), pool);
		else if (may_get_partitions(m) && str_eq(read_pool_tag(m, pool_tag, arena), pool))
			return false;
	}
	return has_agent;
}

/* Policies read these names, so a pool of one kind keeps its plain name. */
static struct str name_pool(struct str pool, bool is_redis, bool is_pool_of_agents, struct arena *arena)
{
	if (is_redis == is_pool_of_agents)
		return pool;
	return str_of(arena_printf(arena, STR_FMT "%c" REDIS, STR_ARG(pool), is_redis ? '+' : '-'));
}

struct str fsm_member_pool(const struct fsm_members *members, const struct fsm_member *m, struct str pool_tag,
                           struct arena *arena)
{
	const struct str pool = read_pool_tag(m, pool_tag, arena);

	return name_pool(pool, m->is_redis_agent, has_only_agents(members, pool, pool_tag, arena), arena);
}

int fsm_get_topic_pool(struct store_txn *txn, const struct fsm_members *members, struct str topic,
                       struct fsm_pool_labels labels, struct str pool_tag, struct arena *arena, struct str *out)
{
	enum fsm_driver driver;

	*out = labels.pool;
	if (!members->has_redis_agents && !labels.is_redis)
		return 0;
	const int rc = find_driver(txn, members, topic, labels.is_redis, &driver);
	const bool is_pool_of_agents = has_only_agents(members, labels.pool, pool_tag, arena);
	bool is_redis = driver == FSM_DRIVER_REDIS;

	if (driver == FSM_DRIVER_NONE)
		is_redis = labels.is_redis || is_pool_of_agents;
	*out = name_pool(labels.pool, is_redis, is_pool_of_agents, arena);
	return rc;
}
