/* Exchange health reports between servers, so that each can describe the whole cluster without a quorum.
 *
 * The service layer writes and reads the reports. The node delivers them, and keeps the newest from each server for as
 * long as that server is connected. */
#ifndef NODE_GOSSIP_H
#define NODE_GOSSIP_H

#include <stdatomic.h>

#include "base/arena.h"
#include "base/slab.h"
#include "raft/raft.h"

#define NODE_GOSSIP_EVERY_MS 500
#define NODE_GOSSIP_MAX (64u << 10) /* bytes of one report */

struct node;
struct node_event;

struct node_gossip {
	_Atomic(struct slab *) outgoing;
	struct node_gossip_table *received;
};

/* Any thread. */
void node_gossip_publish(struct node *n, struct str report);
struct str node_gossip_get(struct node *n, node_id server, struct arena *a); /* empty: no recent report */
bool node_gossip_has_ceased(struct node *n, node_id server); /* It used to report, and no longer does. */

/* The consensus thread. */
void node_gossip_init(struct node_gossip *g);
void node_gossip_fini(struct node_gossip *g);
void node_gossip_turn(struct node *n);
void node_gossip_on_frame(struct node *n, const struct node_event *ev);
void node_gossip_forget(struct node *n, node_id server);

#endif /* NODE_GOSSIP_H */
