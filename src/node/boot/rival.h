/* Keep a restored, recovered or imported server from serving beside a cluster that still runs. Consensus thread only,
 * unless noted. */
#ifndef NODE_BOOT_RIVAL_H
#define NODE_BOOT_RIVAL_H

#include "node/node.h"

struct node_event; /* peers_internal.h */

struct node_rival {
	enum node_rival_state state;
	uint32_t rounds;                /* of the check, begun so far */
	uint64_t next_ms;               /* of the next round, or of the next log line once the server is blocked */
	uint64_t cluster_id;            /* of the rival; 0 until one is found */
	char server[RAFT_NAME_MAX + 1]; /* The rival's server that showed that it has a leader. */
};

/* Decides whether this start must check for a rival, or is blocked already. Call it once the state is open. */
MUST_CHECK int node_rival_open(struct node *n, struct err *e);
/* These two replace the ordinary turn and inbox while the state is not NODE_RIVAL_NONE. The turn returns the next
 * deadline. */
uint64_t node_rival_turn(struct node *n);
void node_rival_on_event(struct node *n, const struct node_event *ev);

MUST_CHECK int node_rival_write_marker(struct node *n, struct err *e); /* log thread */
void node_rival_on_marker_written(struct node *n);

#endif /* NODE_BOOT_RIVAL_H */
