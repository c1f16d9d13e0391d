/* Compare this server's state with the other servers', and rebuild it if a majority disagrees. */
#ifndef NODE_INTEGRITY_INTEGRITY_H
#define NODE_INTEGRITY_INTEGRITY_H

#include "fsm/checkpoints.h"
#include "node/node.h"

struct node_event;

struct node_peer_digests {
	node_id id;
	struct fsm_checkpoints reported;
	raft_index compared; /* newest index at which both had a checkpoint; 0 = none */
	bool differs;        /* at that index */
};

struct node_integrity {
	struct node_peer_digests peers[RAFT_SERVERS_MAX];
	uint64_t next_ms;
	bool agreed; /* a majority of the voters has had this server's digest since the start */
	bool disputed;
	/* The marker file of a rebuild. It is set once, before the log thread is asked to write it. */
	char marker[HEX64_SIZE + RAFT_SERVERS_MAX * (RAFT_ADDR_MAX + 1) + 1];
};

/* ---- compare.c: consensus thread ---- */

uint64_t node_compare_turn(struct node *n); /* returns the next deadline */
void node_compare_on_frame(struct node *n, const struct node_event *ev);
/* The newest index that another server has reported as applied, or 0. It is about a second old. */
raft_index node_compare_peer_applied(const struct node *n, node_id id);
/* Has the state passed a full scrub, and a comparison with a majority, since the start? */
bool node_is_verified(const struct node *n);

/* ---- rejoin.c ---- */

void node_rejoin_begin(struct node *n, raft_index index);               /* consensus thread: stops the node */
MUST_CHECK int node_rejoin_write_marker(struct node *n, struct err *e); /* log thread */
MUST_CHECK int node_rejoin_open(struct node *n, struct err *e);         /* at the start, before the state is read */
/* For offline tools: ERR_CORRUPT if a rebuild is unfinished, because opening the node would continue it. */
MUST_CHECK int node_rejoin_check(const char *data_dir, struct err *e);

#endif /* NODE_INTEGRITY_INTEGRITY_H */
