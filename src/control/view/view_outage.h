/* control/view/view_outage.h - share the shards among workers that return from an outage.
 *
 * Such workers come back within moments of each other, and most are delayed because they have expired. Without a limit,
 * the first or the only undelayed one would start nearly every shard. So no worker gets more than twice its share among
 * those that are present or awaited. Each topic is shared among the workers that serve it, by their weights.
 */
#ifndef CONTROL_VIEW_VIEW_OUTAGE_H
#define CONTROL_VIEW_VIEW_OUTAGE_H

#include "control/view/view_scope.h"

struct view_outage {
	const uint32_t *limits; /* the most shards that each worker may have, by row; NULL if there is no limit */
	bool awaits_workers;    /* Some have yet to return, and the shards beyond the limits wait for them. */
};

/* Takes a view that has entered the scope. The scope keeps the result, which is in the arena. */
const struct view_outage *view_find_outage(const struct cluster_view *v, struct view_scope *s, struct arena *arena);
/* Like view_avoid_workers, but it also avoids the workers that are at the limit. Returns how many shards the others
 * can take. */
size_t view_avoid_full_workers(struct view_scope *s, enum view_avoid level, const struct view_outage *outage);

#endif /* CONTROL_VIEW_VIEW_OUTAGE_H */
