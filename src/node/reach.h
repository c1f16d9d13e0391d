/* Share which servers each server is linked to, and whether it is stopping.
 *
 * A voter that is asked to stop learns from this whether the others can spare it. The reports also say from which
 * address each peer last connected. Two servers that have both moved, and whose names are still cached with the old
 * addresses, then find each other through any third one.
 * Thread: consensus. */
#ifndef NODE_REACH_H
#define NODE_REACH_H

#include "base/buf.h"
#include "raft/raft.h"

struct node;
struct node_event;

struct node_reach_report {
	node_id server;
	bool is_stopping;
	node_id linked[RAFT_SERVERS_MAX];
	size_t linked_count;
};

struct node_reach {
	struct node_reach_report reports[RAFT_SERVERS_MAX];
	struct buf sent; /* our last report */
	bool may_have_changed;
	raft_index conf_index;
};

void node_reach_fini(struct node_reach *r);
void node_reach_note_change(struct node *n);
void node_reach_on_up(struct node *n);
void node_reach_on_down(struct node *n, node_id server);
void node_reach_on_frame(struct node *n, const struct node_event *ev);
void node_reach_turn(struct node *n);

/* True if enough other voters are running for a quorum, but none of them is linked to a quorum without this server. */
bool node_reach_is_needed(const struct node *n);

#endif /* NODE_REACH_H */
