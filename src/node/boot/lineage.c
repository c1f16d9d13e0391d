/* The predecessors are part of the replicated state: each restore adds the id of the cluster that it came from, as it
 * has in every release. That a cluster is a copy is not, because it can be decided after the state was built. Each
 * server keeps it in a marker, and learns it from the hello of the server that admits it. */
#include "node/boot/lineage.h"

#include "fsm/members/members.h"
#include "fsm/recovery/recovery.h"
#include "node/node_internal.h"

static size_t predecessor_count(const struct node *n)
{
	return n->reports ? n->reports->predecessor_count : 0;
}

bool node_lineage_has_predecessor(const struct node *n, uint64_t cluster_id)
{
	for (size_t i = 0; i < predecessor_count(n); i++) {
		if (n->reports->predecessors[i] == cluster_id)
			return true;
	}
	return false;
}

/* Each names the other if an operator went back to the old cluster, and admitted the brokers of its successor with
 * `veena recovery hold --predecessor`. The old cluster must then not count as replaced. */
enum node_relation node_lineage_relate(const struct node *n, const struct net_hello *peer)
{
	const struct net_lineage *theirs = &peer->lineage;
	if (node_lineage_has_predecessor(n, peer->cluster_id))
		return NODE_PREDECESSOR;
	if (net_lineage_names(theirs, n->self.cluster_id))
		return NODE_SUCCESSOR;
	for (size_t i = 0; i < theirs->predecessor_count; i++) {
		if (node_lineage_has_predecessor(n, theirs->predecessors[i]))
			return NODE_SIBLING;
	}
	return NODE_UNRELATED;
}

/* ---- the hello ---- */

static enum net_standing own_standing(const struct node *n)
{
	if (n->o.rival_wait_ms == 0)
		return NET_STANDING_UNKNOWN;
	if (node_rival_is_final(n->rival.state))
		return NET_STANDING_BLOCKED;
	if (n->lineage.is_copy)
		return NET_STANDING_COPY;
	if (n->lineage.is_rehearsal && n->conf.count == 1)
		return NET_STANDING_REHEARSAL;
	if (n->rival.state == NODE_RIVAL_CHECKING)
		return NET_STANDING_RESTORED;
	return n->lineage.overruled ? NET_STANDING_KEPT : NET_STANDING_MEMBER;
}

/* Relatives have almost the same predecessors, so the lowest ids of both still overlap if the lists are cut. */
void node_lineage_describe(const struct node *n, struct net_lineage *out)
{
	*out = (struct net_lineage){ .standing = own_standing(n),
		                     .origin_term = n->lineage.origin_term,
		                     .origin_index = n->lineage.origin_index };
	if (n->lineage.overruled)
		out->predecessors[out->predecessor_count++] = n->lineage.overruled;
	for (size_t i = 0; i < predecessor_count(n) && out->predecessor_count < NET_PREDECESSORS_MAX; i++)
		out->predecessors[out->predecessor_count++] = n->reports->predecessors[i];
}

static bool hears_of_copy(const struct node *n)
{
	for (size_t i = 0; i < n->link_count; i++) {
		const struct net_hello *h = &n->links[i].heard;
		if (h->cluster_id == n->self.cluster_id && h->lineage.standing == NET_STANDING_COPY)
			return true;
	}
	return false;
}

void node_lineage_turn(struct node *n)
{
	struct node_lineage *l = &n->lineage;
	if (!l->is_copy && hears_of_copy(n)) {
		const struct node_marker m = node_marker_make(NODE_MARKER_COPY, n->self.cluster_id, n->o.id);
		l->is_copy = true;
		node_marker_put(n, &m);
	}
	if (l->announced_standing == own_standing(n) && l->announced_count == predecessor_count(n))
		return;
	l->announced_standing = own_standing(n);
	l->announced_count = predecessor_count(n);
	node_announce(n);
}

/* ---- the start ---- */

int node_lineage_store_origin(const struct node *n, raft_index index, struct err *e)
{
	const struct node_marker m = node_marker_make(NODE_MARKER_ORIGIN, index, n->o.id);
	return node_marker_store(&n->dir, &m, e);
}

/* A new cluster's log begins after the entry that starts its recovery hold, and its first leader appends an entry
 * before it serves. So no file has to record whether the cluster has served. */
static int read_state(struct node *n, bool *is_new_id, struct err *e)
{
	struct fsm_reader reader;
	struct fsm_recovery hold = { 0 };
	struct store_txn *txn;
	struct str record;
	if (n->conf.count != 1 || n->conf.servers[0].id != n->self.incarnation)
		return 0;
	fsm_reader_init(&reader, n->fsm);
	int rc = fsm_read(&reader, &txn, e);
	if (rc == 0 && fsm_get_recovery(txn, &hold) != 0)
		rc = err_set(e, ERR_CORRUPT, "could not read the recovery hold");
	*is_new_id = rc == 0 && fsm_get_member_record(txn, str_of(n->o.id), &record) == ERR_NOTFOUND;
	fsm_reader_fini(&reader);
	n->lineage.never_served = hold.restored && hold.index == n->view.last_index;
	return rc;
}

static int store_flag(const struct node *n, enum node_marker_kind kind, bool is_set, struct err *e)
{
	struct node_marker m = node_marker_make(kind, n->self.cluster_id, n->o.id);
	m.exists = is_set;
	return node_marker_store(&n->dir, &m, e);
}

static int load_flag(const struct node *n, enum node_marker_kind kind, bool *out, struct err *e)
{
	struct node_marker m;
	const int rc = node_marker_load(&n->dir, kind, &m, e);
	*out = m.exists && m.number != 0 && m.number == n->self.cluster_id;
	return rc;
}

/* The options of the start at which the cluster first serves decide what it is. */
static int open_new_cluster(struct node *n, bool is_new_id, struct err *e)
{
	struct node_lineage *l = &n->lineage;
	struct node_marker origin;
	l->is_copy = n->o.allow_second_cluster;
	l->is_rehearsal = is_new_id && predecessor_count(n) > 0 && n->o.peer_count == 0 && n->o.join_count == 0;
	int rc = node_marker_load(&n->dir, NODE_MARKER_ORIGIN, &origin, e);
	l->origin_index = origin.number;
	if (rc == 0)
		rc = store_flag(n, NODE_MARKER_COPY, l->is_copy, e);
	if (rc == 0)
		rc = node_marker_remove(&n->dir, NODE_MARKER_OVERRULED, e);
	return rc ? rc : store_flag(n, NODE_MARKER_REHEARSAL, l->is_rehearsal, e);
}

/* Starting an obsolete server with --allow-second-cluster is a choice that must outlast that start, because the
 * discarded successor may boot again. */
static int open_overruled(struct node *n, struct err *e)
{
	struct node_marker m;
	int rc = node_marker_load(&n->dir, NODE_MARKER_OBSOLETE, &m, e);
	if (rc == 0 && m.exists && n->o.allow_second_cluster) {
		m.kind = NODE_MARKER_OVERRULED;
		rc = node_marker_store(&n->dir, &m, e);
	} else if (rc == 0) {
		rc = node_marker_load(&n->dir, NODE_MARKER_OVERRULED, &m, e);
	}
	n->lineage.overruled = rc == 0 && m.exists ? m.number : 0;
	return rc;
}

int node_lineage_open(struct node *n, struct err *e)
{
	struct node_lineage *l = &n->lineage;
	bool is_new_id = false;
	int rc = read_state(n, &is_new_id, e);
	if (rc)
		return rc;
	l->origin_term = n->view.term;
	if (l->never_served)
		return open_new_cluster(n, is_new_id, e);
	l->origin_index = n->view.last_index;
	rc = node_is_configured(n) ? open_overruled(n, e) : node_marker_remove(&n->dir, NODE_MARKER_OVERRULED, e);
	if (rc == 0)
		rc = load_flag(n, NODE_MARKER_COPY, &l->is_copy, e);
	return rc ? rc : load_flag(n, NODE_MARKER_REHEARSAL, &l->is_rehearsal, e);
}
