/* control/calls/pacing.h - limit how many shards a plan stops at a time, whatever the policy asks for. */
#ifndef CONTROL_CALLS_PACING_H
#define CONTROL_CALLS_PACING_H

#include "control/calls/plan.h"

/* Removes the moves that must wait for a slot; a later plan proposes them again. The view must show a scope. */
void pacing_trim_plan(const struct cluster_view *v, struct arena *arena, struct plan_result *plan);

#endif /* CONTROL_CALLS_PACING_H */
