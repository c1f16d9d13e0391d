/* Which members may share a topic.
 *
 * Redis agents and other brokers cannot copy from one another, so a topic is on one kind only. Nothing is stored for
 * that: a topic has the kind of the members that hold it, and the label driver=redis chooses before any does. */
#ifndef FSM_MEMBERS_POOLS_H
#define FSM_MEMBERS_POOLS_H

#include "fsm/members/members.h"

enum fsm_driver {
	FSM_DRIVER_NONE, /* The topic has no placed partition. */
	FSM_DRIVER_REDIS,
	FSM_DRIVER_OTHER,
};

/* What a topic's labels ask for. */
struct fsm_pool_labels {
	struct str pool; /* the value of the label that pool_tag names, or "" */
	bool is_redis;
};

struct fsm_pool_labels fsm_read_pool_labels(const struct str_map *labels, struct str pool_tag);
bool fsm_tags_name_redis(struct str tags, struct arena *arena);

static inline enum fsm_driver fsm_member_driver(const struct fsm_member *m)
{
	return m->is_redis_agent ? FSM_DRIVER_REDIS : FSM_DRIVER_OTHER;
}

/* The kind of the members that hold the topic, which need not exist. */
MUST_CHECK int fsm_get_topic_driver(struct store_txn *txn, const struct fsm_members *members, struct str topic,
                                    struct arena *arena, enum fsm_driver *out);
/* Why the member may not hold a topic of that kind, or NULL. */
const char *fsm_driver_refusal(const struct fsm_member *m, struct str topic, enum fsm_driver driver,
                               struct arena *arena);

/* A member may receive a topic if their pools are equal. A pool's name is the value of `pool_tag`, which may be empty.
 * If both kinds have one value, a suffix sets the agents apart. */
struct str fsm_member_pool(const struct fsm_members *members, const struct fsm_member *m, struct str pool_tag,
                           struct arena *arena);
/* A new topic without the label driver=redis goes to agents only if its pool has no other broker. */
MUST_CHECK int fsm_get_topic_pool(struct store_txn *txn, const struct fsm_members *members, struct str topic,
                                  struct fsm_pool_labels labels, struct str pool_tag, struct arena *arena,
                                  struct str *out);

#endif /* FSM_MEMBERS_POOLS_H */
