/* control/controllers/topic_walk.h - merge several partition indexes, one topic at a time.
 *
 * An entry that follows this order writes each topic's row and each database page once. */
#ifndef CONTROL_CONTROLLERS_TOPIC_WALK_H
#define CONTROL_CONTROLLERS_TOPIC_WALK_H

#include "control/lane/lane.h"
#include "fsm/partitions/assignments.h"

struct topic_walk {
	struct lane_view *lv;
	struct buf *position;
	struct walk_source *sources;
	size_t source_count;
	/* The result of topic_walk_next. The name lives as long as the view. */
	struct str topic;
	size_t count;
	uint16_t partitions[FSM_PARTITIONS_MAX]; /* ascending */
};

/* Start after the topic named in `position`, or at the first if it is empty. The walk keeps `position` current. */
void topic_walk_open(struct topic_walk *w, struct lane_view *lv, struct buf *position);
void topic_walk_add_leaderless(struct topic_walk *w);
/* Add the replicated partitions that the member leads, or else those that it follows. At most once per member. */
void topic_walk_add_member(struct topic_walk *w, struct str id, bool leads);
bool topic_walk_next(struct topic_walk *w);
/* Returns true if topics remain. */
bool topic_walk_close(struct topic_walk *w);

#endif /* CONTROL_CONTROLLERS_TOPIC_WALK_H */
