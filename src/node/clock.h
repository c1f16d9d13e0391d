/* Timestamps of log entries, and clock skew between servers. Consensus thread unless noted. */
#ifndef NODE_CLOCK_H
#define NODE_CLOCK_H

#include "node/node.h"

struct node_event;

struct node_clock {
	_Atomic uint64_t last_ms;  /* timestamp of the newest entry; 0 = none. Any thread */
	uint64_t base;             /* log time minus this process's monotonic time */
	raft_index step_index;     /* of the newest clock step in the log; 0 = none */
	uint64_t base_before_step; /* restored if that entry is truncated */
	uint64_t next_ping_ms;
};

/* Follows the time of entries from a leader or from this node's disk, in log order. */
void node_clock_follow(struct node *n, const struct entry *e);
/* Follows the time of a snapshot that replaces the log; 0 = unknown. */
void node_clock_reset(struct node *n, uint64_t time_ms);
/* Call once at start, after the stored entries. `applied_ms` is the timestamp of the last applied one. */
void node_clock_resume(struct node *n, uint64_t applied_ms);
/* Leader: returns the timestamp for the next entries. Appends a clock step first if the wall clock has jumped. */
uint64_t node_clock_stamp(struct node *n);

void node_clock_turn(struct node *n);
void node_clock_on_frame(struct node *n, const struct node_event *ev);

#endif /* NODE_CLOCK_H */
