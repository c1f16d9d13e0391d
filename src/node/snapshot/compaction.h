/* Online compaction: returns the space of deleted data to the file system. */
#ifndef NODE_SNAPSHOT_COMPACTION_H
#define NODE_SNAPSHOT_COMPACTION_H

#include "node/snapshot_internal.h"

/* The steps in order. The thread that runs the current step owns the run's fields. */
enum node_compaction_step {
	COMPACTION_IDLE,
	COMPACTION_VERIFY,   /* pool: read the newest snapshot before relying on it alone */
	COMPACTION_TRIM,     /* consensus: delete older snapshots and the log, to make space for the copy */
	COMPACTION_BEGIN,    /* apply: start to record written keys */
	COMPACTION_COPY,     /* pool: copy the live records */
	COMPACTION_SWITCH,   /* apply: catch up, and replace fsm.mdb */
	COMPACTION_RELEASE,  /* pool: free the file that is no longer needed */
	COMPACTION_SNAPSHOT, /* consensus: take a snapshot, and trim again */
};

/* The disk writes that free pages have caused since the server was last busy. */
struct node_waste {
	uint64_t bytes;
	uint64_t period_end_ms; /* 0 before the first period */
	raft_index applied;     /* at the start of the period */
	uint64_t writes;        /* the count in struct node_sync_job at that time */
};

struct node_compaction {
	struct job job;
	struct node *node;
	_Atomic int step;
	struct queue *requests; /* of struct node_reply_to */

	/* The current run. */
	bool is_needed; /* It was requested, or returns space. Otherwise it only saves writes. */
	bool trims, rewrites;
	struct snapfile newest;
	struct store_copy *copy;
	uint64_t next_switch_ms;
	unsigned switch_attempts;
	int status;
	struct err why;

	/* Consensus thread. */
	struct node_reply_list waiting;
	struct store_space before;
	raft_index begun_index;
	uint64_t begun_ms, ended_ms;
	uint64_t snapshot_failures;
	uint64_t sparse_since_ms; /* since when most of the file has been unused; 0 = it is not */
	struct node_waste waste;
};

uint64_t node_compaction_turn(struct node *n); /* returns the next deadline */
void node_compaction_apply_turn(struct node *n);
bool node_compaction_is_running(const struct node *n);
void node_compaction_refuse(struct node *n, int code);
void node_compaction_discard(struct node *n);

#endif /* NODE_SNAPSHOT_COMPACTION_H */
