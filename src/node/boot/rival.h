/* Keep a server that starts from forming a second cluster beside one that it can reach. Consensus thread only. */
#ifndef NODE_BOOT_RIVAL_H
#define NODE_BOOT_RIVAL_H

#include "node/boot/marker.h"
#include "node/node.h"

struct node_event; /* peers_internal.h */

struct node_rival {
	enum node_rival_state state;
	struct node_marker found; /* The rival or successor, if one was met. */
	uint32_t rounds;          /* of the check, begun so far */
	uint64_t next_ms;         /* of the next round, or of the next log line once the server is blocked */
	bool is_starting;         /* Its cluster has served, and it has found no leader since its start. */
	bool has_begun;           /* The first turn has come. */
	bool has_run_raft;
	uint64_t wait_until_ms; /* Not 0: the ordinary turn must wait, at most until then. */
};

/* Decides what this start must check, or that it is blocked already. Call it once the state is open. */
MUST_CHECK int node_rival_open(struct node *n, struct err *e);
/* Begins each turn. It looks at the new events before Raft can, and leaves them in the inbox. */
void node_rival_observe(struct node *n);
/* These two replace the ordinary turn and inbox while the state is not NODE_RIVAL_NONE. The turn returns the next
 * deadline. */
uint64_t node_rival_turn(struct node *n);
void node_rival_on_event(struct node *n, const struct node_event *ev);
void node_rival_on_marker_stored(struct node *n, const struct node_marker *m);

#endif /* NODE_BOOT_RIVAL_H */
