/* The functions of veena.spec.controller that a replay needs. */
#ifndef CONTROL_TESTKIT_SPEC_REPLAY_H
#define CONTROL_TESTKIT_SPEC_REPLAY_H

#include "control/sandbox/sandbox.h"

/* controller.submit(cluster, name, fields): applies a log command in place. Returns nil, or why it was refused. */
LUA_JUMPS int spec_submit(lua_State *L);
/* controller.count_unavailable(cluster): the partitions that are offline, and those below min_in_sync. */
LUA_JUMPS int spec_count_unavailable(lua_State *L);

#endif /* CONTROL_TESTKIT_SPEC_REPLAY_H */
