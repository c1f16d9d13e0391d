/* control/calls/blame.h - ask the liveness policy whom to blame for the failures of shards in one group of workers. */
#ifndef CONTROL_CALLS_BLAME_H
#define CONTROL_CALLS_BLAME_H

#include "control/policy/policy.h"
#include "control/view/shard_evidence.h"

/* Sets the field `verdict` of each shard and worker. The view must show the evidence's scope. If the policy fails, its
 * fallback decides. ERR_INVALID if all of them have failed, which leaves every verdict empty. */
MUST_CHECK int blame_call(struct policy_set *ps, struct cluster_view *v, struct arena *arena, struct shard_evidence *e);

#endif /* CONTROL_CALLS_BLAME_H */
