/* Count the slots that pace the moves of shards. calls/pacing.c enforces them, and policies read them to plan only
 * what will start. The view must show a scope. */
#ifndef CONTROL_VIEW_VIEW_PACING_H
#define CONTROL_VIEW_VIEW_PACING_H

#include <lauxlib.h>

#include "control/view/view.h"

struct view_slots {
	int64_t total;
	int64_t free; /* negative if more moves are in flight than there are slots */
	int64_t slow; /* Those held by starts that may hang, and that test no new worker. A first shard can take one. */
};

struct view_slots view_topic_slots(const struct cluster_view *v, struct str name); /* none if it does not exist */
struct view_slots view_scope_slots(const struct cluster_view *v);                  /* of all its topics together */
bool view_scope_is_moving(const struct cluster_view *v);                           /* Does a move hold one of those? */

extern const luaL_Reg view_pacing_methods[];

#endif /* CONTROL_VIEW_VIEW_PACING_H */
