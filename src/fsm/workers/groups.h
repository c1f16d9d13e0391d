/* fsm/workers/groups.h - divide the workers into groups that share no topic.
 *
 * Two workers are in one group if they serve a common topic, or if a chain of such workers links them. So every worker,
 * and every topic that has a worker, is in exactly one group. Listing the groups does not read their topics.
 *
 * Ownership: the results are in the arena, and their strings are borrowed from `workers`.   Thread: any.
 */
#ifndef FSM_WORKERS_GROUPS_H
#define FSM_WORKERS_GROUPS_H

#include "base/arena.h"
#include "fsm/members/members.h"

struct fsm_worker_group {
	struct str_list patterns; /* The names and patterns of its topics, sorted. None of them matches another. */
	const struct fsm_member **workers; /* by id */
	size_t worker_count;
	bool is_mixed; /* Some of its workers serve only a part of its topics. */
	struct fsm_worker_group *next;
};

/* Lists the groups in the order of their first patterns. A worker for which no stateless topic exists is in none. */
struct fsm_worker_group *fsm_list_worker_groups(struct store_txn *txn, const struct fsm_members *workers,
                                                struct arena *arena);

#endif /* FSM_WORKERS_GROUPS_H */
