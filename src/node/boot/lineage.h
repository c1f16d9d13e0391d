/* Where this cluster comes from, what its hello says about that, and how another cluster is related to it. Consensus
 * thread only. */
#ifndef NODE_BOOT_LINEAGE_H
#define NODE_BOOT_LINEAGE_H

#include "node/node.h"

struct node_lineage {
	bool never_served;       /* at this start: it was restored, recovered or imported, and has had no leader */
	bool is_copy;            /* The cluster first served with --allow-second-cluster. */
	bool is_rehearsal;       /* It was restored under a new id and without peers. That counts while it is alone. */
	raft_term origin_term;   /* See struct net_lineage. */
	raft_index origin_index; /* 0 = unknown */
	uint64_t
	    overruled; /* A successor that an operator has discarded. The hello names it as a predecessor. 0 = none */
	enum net_standing announced_standing;
	size_t announced_count; /* of predecessors */
};

/* What the other cluster is to this one. */
enum node_relation { NODE_UNRELATED, NODE_PREDECESSOR, NODE_SUCCESSOR, NODE_SIBLING };

MUST_CHECK int node_lineage_store_origin(const struct node *n, raft_index index, struct err *e);
MUST_CHECK int node_lineage_open(struct node *n, struct err *e); /* Call it once the state is open. */
void node_lineage_turn(struct node *n);
void node_lineage_describe(const struct node *n, struct net_lineage *out);
bool node_lineage_has_predecessor(const struct node *n, uint64_t cluster_id);
enum node_relation node_lineage_relate(const struct node *n, const struct net_hello *peer);

#endif /* NODE_BOOT_LINEAGE_H */
