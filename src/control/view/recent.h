/* control/view/recent.h - what the rebalance has started in the last hour, for rules that limit a rate.
 *
 * The totals are in the Raft leader's memory, so their times count from its election. Each minute has one total, which
 * belongs to a period until its last start has left that period. A rule therefore never sees less than there was.
 * Thread: that of the lane or test cluster that owns them. */
#ifndef CONTROL_VIEW_RECENT_H
#define CONTROL_VIEW_RECENT_H

#include <stddef.h>
#include <stdint.h>

#include "codec/json.h"

#define RECENT_S 3600
#define RECENT_MINUTES_MAX (RECENT_S / 60 + 1)

struct recent_total {
	double at_s; /* of the last start */
	int64_t moves, bytes, transfers;
};

struct recent {
	struct recent_total minutes[RECENT_MINUTES_MAX]; /* the oldest first */
	size_t count;
};

/* Each of these accepts NULL for a view that keeps no totals. */
void recent_add(struct recent *r, struct recent_total started);
struct recent_total recent_sum(const struct recent *r, double now_s, double period_s);
/* Writes the totals of the last hour as the field `name`, if there are any. */
void recent_write(const struct recent *r, double now_s, const char *name, struct json_writer *w);

#endif /* CONTROL_VIEW_RECENT_H */
