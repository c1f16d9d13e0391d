/* trial/spec_rest.h - the final plan of a test cluster, which stands for the later ones while nothing
 * changes.
 *
 * The engine calls a plan final if neither the time nor a seed has mattered; see policies/engine/clock.lua. This module
 * knows no timer. It only compares everything else that a plan can read.
 * Thread: that of the lua_State. */
#ifndef TRIAL_SPEC_REST_H
#define TRIAL_SPEC_REST_H

#include "trial/spec_decisions.h"

struct spec_leader;

/* Zeroed when empty. */
struct spec_rest {
	struct buf inputs;         /* of the last plan that has run */
	struct buf current_inputs; /* scratch space */
	bool is_final;
	struct arena arena;
	struct str reason;
	struct view_outcome outcome;
};

/* Call before each plan. Returns true if it need not run, and has then added the final plan to the turn's decisions. */
bool spec_rest_repeat_plan(struct spec_leader *leader, const struct cluster_view *v);
/* Call with the decision of each plan that has run. */
void spec_rest_note_plan(struct spec_rest *rest, const struct decision_draft *draft);
void spec_rest_fini(struct spec_rest *rest);

#endif /* TRIAL_SPEC_REST_H */
