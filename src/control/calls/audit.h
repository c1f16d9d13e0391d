/* Find the partitions that break a rule of the layout, one part of the cluster per call.
 *
 * An audit is a run of the rebalance policy in which the engine plans nothing. That way it sees the parameters that
 * the policy passes to the engine. If the policy does not call the engine, the built-in one audits. */
#ifndef CONTROL_CALLS_AUDIT_H
#define CONTROL_CALLS_AUDIT_H

#include "control/policy/policy.h"
#include "control/view/view_audit.h"

/* Examines `audit->part`, and advances it. ERR_INVALID: a policy failed, or did not call the engine. */
MUST_CHECK int audit_call(struct policy_set *ps, bool only_shipped, struct cluster_view *view, struct view_audit *audit,
                          struct sandbox_fault *fault);

#endif /* CONTROL_CALLS_AUDIT_H */
