/* Detect data directories that were wiped, rolled back or copied. Consensus thread only. */
#ifndef NODE_MEMBERSHIP_IDENTITY_H
#define NODE_MEMBERSHIP_IDENTITY_H

#include "node/node.h"

struct node_identity_guard {
	uint64_t next_ms;       /* of the next check of the links */
	uint64_t next_probe_ms; /* of the addresses in --join */
};

/* Raises an alarm about `server`, or extends it, for `for_ms`. Returns true if the alarm was not active before. */
bool node_raise_alarm(struct node *n, enum node_alarm_kind kind, const char *server, int64_t value, uint64_t for_ms);

void node_identity_turn(struct node *n);
/* Holds a link to each address in --join, to learn which cluster is there. */
void node_identity_dial_join_addresses(struct node *n, uint64_t until_ms);
void node_identity_on_up(struct node *n, const char *link);
/* This link leads to a server of another cluster. */
/* A server of another cluster has authenticated. `link` is "" if it dialled this node. */
void node_identity_on_met(struct node *n, const char *link, const struct net_hello *from);
void node_identity_on_foreign_peer(struct node *n, const char *link);
/* An authenticated node of another cluster addressed this one as a server of that cluster. */
void node_identity_on_other_cluster(struct node *n, const struct net_hello *from);
/* Returns false for a frame that may come from a copy of a running server. The caller drops it. */
bool node_identity_accepts(struct node *n, const struct net_hello *from);
/* A peer reports that this process is a copy of the server at `original_addr`. */
void node_identity_on_duplicate(struct node *n, const struct net_hello *from, const char *original_addr);

/* Raft's evidence of a rollback; see enum raft_trace_kind. */
void node_identity_on_lost_log(struct node *n, const char *peer, raft_index acknowledged, raft_index last);
void node_identity_on_peer_ahead(struct node *n, const char *peer, raft_index committed, raft_index last);
void node_identity_on_diverged(struct node *n, const char *leader, raft_index index);

#endif /* NODE_MEMBERSHIP_IDENTITY_H */
