/* Count and list the partitions that are offline or short of in-sync replicas, without a scan.
 *
 * Ownership: results borrow from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_PARTITIONS_REDUNDANCY_H
#define FSM_PARTITIONS_REDUNDANCY_H

#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/partitions/place_merge.h"

/* A partition can be in several of these conditions at once. */
enum fsm_health {
	FSM_HEALTH_OFFLINE,          /* it has no leader, or its owner is not serving */
	FSM_HEALTH_UNDER_REPLICATED, /* fewer replicas are in sync than its topic's `replicas` */
	FSM_HEALTH_BELOW_MIN,        /* fewer than its topic's `min_in_sync` */
	FSM_HEALTH_COUNT,
};
extern const char *const fsm_health_names[FSM_HEALTH_COUNT];

bool fsm_is_offline(struct store_txn *txn, const struct fsm_members *members, const struct fsm_topic *t, uint32_t p);
/* Evaluates one of the two other conditions. */
bool fsm_lacks_replicas(enum fsm_health h, const struct fsm_replicas *set, const struct topic_extra *topic);

/* The functions below require this. It is false for the replica conditions until the state is in format 2. */
bool fsm_health_is_indexed(struct store_txn *txn, enum fsm_health h);
MUST_CHECK int fsm_health_count(struct store_txn *txn, const struct fsm_members *members, enum fsm_health h,
                                uint64_t *out);
/* Lists such partitions after `after` (NULL: from the start). For FSM_HEALTH_OFFLINE they are candidates, to be checked
 * with fsm_is_offline. Close `merge` even after a failure. */
MUST_CHECK int fsm_health_open(struct fsm_place_merge *merge, struct store_txn *txn, const struct fsm_members *members,
                               enum fsm_health h, const struct fsm_place *after);
/* Finds only the first of that list. ERR_NOTFOUND if it is empty. */
MUST_CHECK int fsm_health_next(struct store_txn *txn, const struct fsm_members *members, enum fsm_health h,
                               const struct fsm_place *after, struct fsm_place *out);

/* With this label set to "true", a draining member gives up the replicas that no other member can take. */
#define FSM_ALLOW_FEWER_REPLICAS "veena.allow-fewer-replicas"
bool fsm_allows_fewer_replicas(struct str member_labels);

#endif /* FSM_PARTITIONS_REDUNDANCY_H */
