/* control/view/view_outcome.h - how a pass of the rebalance has ended, as the engine reports it with cluster:outcome.
 *
 * The engine reports through the view, because a policy that wraps it returns only the intents and a reason, and may
 * reword that. policies/engine/report/report.lua lists the states.
 */
#ifndef CONTROL_VIEW_VIEW_OUTCOME_H
#define CONTROL_VIEW_VIEW_OUTCOME_H

#include "base/arena.h"
#include "codec/field.h"
#include "model/move_queue.h"
#include "sandbox/sandbox.h"

/* Why a goal is not met. */
struct view_goal_obstacle {
	struct str goal;
	struct str code;
	struct str name; /* of the goal or parameter that is in the way; may be empty */
	struct str reason;
	struct str summary;
};

/* All of it is empty if the policy has not run the engine. */
struct view_outcome {
	struct str state;
	struct str summary; /* the policy's reason in words for people; empty if those are the same */
	const struct view_goal_obstacle *obstacles;
	size_t obstacle_count;
	struct str_list planned_by;             /* the goals that have planned changes */
	const struct move_queue *queue;         /* NULL if none was reported */
	const struct view_round_numbers *round; /* for the next pass; NULL if none was reported */
	double average_s;       /* the period that the means of reports should cover; 0 if none was reported */
	bool only_evens_counts; /* New partitions could do what the plan's changes do. */
	bool is_final;          /* Later passes would end the same way until the cluster changes. */
};

/* Reads a text field of the table on top of the stack, as bounded and valid UTF-8. Any other value reads as empty. */
LUA_JUMPS struct str view_read_text(lua_State *L, const char *name, struct arena *a);

/* Reads what the run has reported last. `reason_at` is the stack index of the policy's own reason. */
LUA_JUMPS struct view_outcome view_read_outcome(lua_State *L, int reason_at, struct arena *a);
struct view_outcome view_copy_outcome(const struct view_outcome *outcome, struct arena *a);
/* Sets `state`, `summary`, `obstacles`, `planned_by` and `queue` of the table on top, as far as there are any. */
LUA_JUMPS void view_set_outcome_fields(lua_State *L, const struct view_outcome *outcome);

#endif /* CONTROL_VIEW_VIEW_OUTCOME_H */
