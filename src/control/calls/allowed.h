/* control/calls/allowed.h - enforces the placement policy's `allowed`. Every path that gives a member a partition or a
 * replica passes through here: creates, sweeps, rebalance plans and operators' requests. */
#ifndef CONTROL_CALLS_ALLOWED_H
#define CONTROL_CALLS_ALLOWED_H

#include "control/policy/policy.h"
#include "control/view/view_choices.h"

#define POLICY_RESULT_REASON_MAX 256 /* bytes */

/* A member that is about to receive a partition. */
struct allowed_target {
	struct view_choice choice;
	const char *refused; /* error code, or NULL. A target that is already refused is skipped */
	struct str reason;   /* of the refusal */
};

struct allowed_batch {
	struct cluster_view *view;
	struct arena *arena;   /* for reasons */
	struct str topic_json; /* the topic of all targets, if it may not be stored yet; else empty */
	struct allowed_target *items;
	size_t count;
};

/* Refuses forbidden targets with "not_allowed"; each is evaluated as if those accepted before it were applied. If
 * `allowed` fails, refuses all with "policy_failed" and returns the kind of fault. */
enum sandbox_fault_kind allowed_check(struct policy_set *ps, const struct sandbox_budget *budget,
                                      struct allowed_batch *b);

#endif /* CONTROL_CALLS_ALLOWED_H */
