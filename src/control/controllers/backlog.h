/* Show operators the queue that the rebalance reports. It is the leader's own state, and never enters the log. */
#ifndef CONTROL_CONTROLLERS_BACKLOG_H
#define CONTROL_CONTROLLERS_BACKLOG_H

#include "control/lane/pass.h"

/* The plans of one turn: that of the brokers, and one for each scope of workers. Start with zeros. */
struct backlog_turn {
	struct buf parts; /* of struct move_queue */
	struct move_work started;
	bool has_brokers; /* Their plan has reported a queue. Without that, a total would be too low. */
};

/* Call this with the view that the plan was made on. */
void backlog_note_plan(struct passes *p, struct backlog_turn *turn, const struct plan_result *plan);
/* Publishes the turn's queue, or that it has none, and frees the turn. */
void backlog_publish(struct passes *p, struct backlog_turn *turn);
/* Thread: any. See svc_control_queue. */
bool backlog_copy_published(struct lane_shared *shared, struct str topic, struct arena *arena, struct svc_queue *out);

#endif /* CONTROL_CONTROLLERS_BACKLOG_H */
