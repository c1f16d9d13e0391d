/* control/calls/admission.h - calls the admission policy, in the terms of its API version. */
#ifndef CONTROL_CALLS_ADMISSION_H
#define CONTROL_CALLS_ADMISSION_H

#include "control/calls/allowed.h"

#define ADMISSION_REFUSAL "refused_by_policy"

struct admission_result {
	bool admitted;
	struct str reason; /* in the arena */
};

/* `request` is JSON. ERR_INVALID if the policy failed. */
MUST_CHECK int admission_call(struct policy_set *ps, const struct sandbox_budget *budget, struct cluster_view *view,
                              struct str request, struct arena *a, struct admission_result *out,
                              struct sandbox_fault *fault);

/* API 1 knows a fixed list of operations. Renames a newer operation on a topic to "topic.alter" in the request on top
 * of the stack. False: the operation has no name in that API, and is admitted without a call. */
LUA_JUMPS bool admission_adapt_request(lua_State *L, struct str policy_source);

#endif /* CONTROL_CALLS_ADMISSION_H */
