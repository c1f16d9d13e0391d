/* The moves that a pass of the rebalance has left waiting, as the policy reports them in `queue` of cluster:outcome. */
#ifndef CONTROL_VIEW_VIEW_QUEUE_H
#define CONTROL_VIEW_VIEW_QUEUE_H

#include "model/move_queue.h"
#include "sandbox/sandbox.h"

/* Reads the field `queue` of the table on top of the stack. Returns NULL if it is not a table. */
LUA_JUMPS const struct move_queue *view_read_queue(lua_State *L, struct arena *a);
/* Sets the field `queue` of the table on top of the stack. */
LUA_JUMPS void view_set_queue(lua_State *L, const struct move_queue *queue);

#endif /* CONTROL_VIEW_VIEW_QUEUE_H */
