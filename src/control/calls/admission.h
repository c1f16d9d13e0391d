/* control/calls/admission.h - presents a request to an admission policy in the terms of its API version. */
#ifndef CONTROL_CALLS_ADMISSION_H
#define CONTROL_CALLS_ADMISSION_H

#include "control/sandbox/sandbox.h"

/* API 1 knows a fixed list of operations. Renames a newer operation on a topic to "topic.alter" in the request on top
 * of the stack. False: the operation has no name in that API, and is admitted without a call. */
LUA_JUMPS bool admission_adapt_request(lua_State *L, struct str policy_source);

#endif /* CONTROL_CALLS_ADMISSION_H */
