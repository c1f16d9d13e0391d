/* control/calls/plan.h - asks the rebalance policy what shall move, and lets nothing unsafe through.
 *
 * What the core promises whatever a policy returns (docs/reference/policies.md) is judged here, in the state the plan
 * was made on; the state machine judges the same again when the entry is applied. Thread: that of the caller's policy
 * set and view.
 */
#ifndef CONTROL_CALLS_PLAN_H
#define CONTROL_CALLS_PLAN_H

#include "base/arena.h"
#include "control/calls/allowed.h"
#include "control/view/view.h"
#include "control/view/view_outcome.h"
#include "fsm/partitions/assignments.h"
#include "model/entry.h"

#define PLAN_INTENTS_MAX 10000 /* a longer list is a fault */
#define PLAN_REASON_MAX POLICY_RESULT_REASON_MAX

struct plan_intent {
	struct str topic;
	int64_t partition;
	bool abort;
	struct str to, from, leader; /* "" = not given; `from` and `leader` are for topics with copies: a copy more, one
	                              * less, or both, and who leads */
	struct str reason;           /* the policy's; "" = none */
	struct str goal;             /* that planned it; "" = none */
	enum move_cause cause;       /* of the move that `to` starts */
	/* filled by plan_validate */
	const char *refused; /* stable word; NULL: to be proposed */
	struct str topic_id, owner, target;
	raft_index move_id, version;
	bool replicated;
	bool cancels;                     /* `from` is the target of a move in flight */
	uint64_t epoch;                   /* of its leader */
	struct cmd_leader_elect election; /* if `leader` is given */
};

/* Everything in the arena. */
struct plan_result {
	struct plan_intent *items;
	size_t count;
	struct str reason;
	struct view_outcome outcome;
};

/* What stands against an intent about copies; NULL: nothing. `set` is what the partition has.
 * Takes what it costs from the budget. plan_replicas.c */
const char *plan_validate_replicas(const struct cluster_view *v, struct plan_intent *in, const struct fsm_replicas *set,
                                   const struct topic_extra *topic, int64_t *budget);

/* Fills in what the intent's command compares with, and `refused` if no such command exists. ERR_* of the store. */
MUST_CHECK int plan_load_intent(const struct cluster_view *v, struct arena *a, struct plan_intent *in);
/* Adds the command. With `max_moves` 0 the state machine does not limit moves. */
void plan_add_intent(struct entry_builder *b, const struct plan_intent *in, int64_t max_moves);

/* Counts a move or a leadership transfer among the view's recent ones. */
void plan_note_start(const struct cluster_view *v, const struct plan_intent *in);

/* Asks and judges. ERR_INVALID when no policy in force answered, else ERR_* of the store. `view` has no sandbox yet. */
MUST_CHECK int plan_call(struct policy_set *ps, const struct sandbox_budget *budget, struct cluster_view *view,
                         struct arena *a, struct plan_result *out, struct sandbox_fault *fault);
/* The same after that has failed: plans only the repairs, if the policy has rules. See policy_run_repairs. */
MUST_CHECK int plan_call_repairs(struct policy_set *ps, const struct sandbox_budget *budget, struct cluster_view *view,
                                 struct arena *a, struct plan_result *out, struct sandbox_fault *fault);
/* Plans only what a rollout of workers needs. See policy_run_first_shards. */
MUST_CHECK int plan_call_first_shards(struct policy_set *ps, const struct sandbox_budget *budget,
                                      struct cluster_view *view, struct arena *a, struct plan_result *out,
                                      struct sandbox_fault *fault);
/* Refuses moves that `allowed` of the placement policy forbids. A fault there refuses them too. */
void plan_check_allowed(struct policy_set *ps, const struct sandbox_budget *budget, struct cluster_view *view,
                        struct arena *a, struct plan_result *plan);

#endif /* CONTROL_CALLS_PLAN_H */
