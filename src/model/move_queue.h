/* The moves that a pass of the rebalance has left waiting. They are neither logged nor stored. Thread: any. */
#ifndef MODEL_MOVE_QUEUE_H
#define MODEL_MOVE_QUEUE_H

#include "base/arena.h"
#include "model/moves.h"

#define MOVE_QUEUE_LIST_MAX 1000 /* items of each list; a policy's further ones are dropped */

/* Replicas that wait. Those in flight, or started by the pass, do not count. */
struct move_backlog {
	uint64_t repairs, repair_bytes;
	uint64_t drains, drain_bytes;
};

/* A member whose replicas are in the queue. */
struct move_source {
	struct str id;
	enum move_cause cause;
};

/* A move that the pass wanted and could not start. */
struct move_wait {
	struct str topic;
	uint32_t partition;
	enum move_cause cause;
	struct str code;
	struct str rule; /* empty unless the code is "rule" */
	struct str reason;
};

/* The moves of one cause that one rule has held back, with one of them as an example. */
struct move_hold {
	struct str rule;
	enum move_cause cause;
	uint64_t count;
	struct str topic;
	uint32_t partition;
	struct str reason; /* the rule's own words; may be empty */
};

struct move_queue {
	struct move_backlog backlog;
	struct move_source *sources;
	struct move_wait *waits;
	struct move_hold *holds;
	size_t source_count, wait_count, hold_count;
	bool is_repairs_only; /* A policy with rules has failed, so nothing else starts. */
};

struct move_queue *move_queue_copy(const struct move_queue *queue, struct arena *a); /* NULL stays NULL */
/* Adds up the queues of several passes, with one hold for each rule and cause. The texts are borrowed from them. */
struct move_queue move_queue_merge(const struct move_queue *parts, size_t count, struct arena *a);

#endif /* MODEL_MOVE_QUEUE_H */
