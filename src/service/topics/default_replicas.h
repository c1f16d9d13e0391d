/* The number of replicas of a topic that names none. */
#ifndef SERVICE_TOPICS_DEFAULT_REPLICAS_H
#define SERVICE_TOPICS_DEFAULT_REPLICAS_H

#include "fsm/members/members.h"
#include "model/records.h"

/* The brokers that could store a replica, now or when they return. */
struct svc_replicators {
	const struct fsm_members *members;
	struct str pool_tag;
	struct str *pools; /* one element for each broker; "" without a pool */
	size_t count;
};

/* The result lives in the arena. */
MUST_CHECK int svc_list_replicators(struct store_txn *txn, const struct fsm_members *members, struct arena *arena,
                                    struct svc_replicators *out);
/* One for each such broker in the pool of a topic with these labels: at least one, and at most three. `topic`
 * is empty for a new one. */
MUST_CHECK int svc_default_replicas(struct store_txn *txn, const struct svc_replicators *brokers, struct str topic,
                                    const struct str_map *labels, struct arena *arena, int64_t *out);

#endif /* SERVICE_TOPICS_DEFAULT_REPLICAS_H */
