/* One rule for every start: Raft does not run until the server has looked for another cluster that it would compete
 * with. Both clusters would accept the same tokens and grant leases, so every shard could have two owners. Only peers
 * that have authenticated count, and a server that has found a leader is never stopped; it raises an alarm instead.
 *
 * A restored, recovered or imported server has never served, so it gives way. See is_rival for whom to.
 *
 *   CHECKING --no rival within rival_wait_ms--> NONE, and the server elects itself
 *            --a rival, and the marker is durable--> BLOCKED, in this and every later start
 *
 * Any other server gives way only to a successor that has served; see is_successor.
 *
 *   waiting --a leader of its own, every peer has responded, or PEER_WAIT_MS--> Raft runs
 *           --a successor, and no leader of its own within PEER_WAIT_MS--> OBSOLETE, in this and every later start
 *   Raft runs, and has found no leader yet --a successor--> waiting
 *   OBSOLETE --a leader of its own--> Raft runs
 *
 * Both markers outlast the evidence, because the other cluster may only be restarting or be cut off for a moment.
 *
 * Releases before 0.9.0 send no lineage, and refuse a server of another cluster before either has authenticated. While
 * it checks, a restored server therefore hides its cluster id from them, as if it were empty. Before 0.8.0, the hello
 * does not mention the leader either, so the server also asks to join, to which only a leader responds. */
#include "node/boot/rival.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "node/node_internal.h"

#define ROUND_MS 500
#define PEER_WAIT_MS 1500 /* Peers redial within a second, and a leader's heartbeat follows. */

/* The reason has no address, because callers without a login see it. Any of these servers may have the only current
 * data, so no advice destroys a file. */
static void set_state(struct node *n, enum node_rival_state state)
{
	const struct node_marker *found = &n->rival.found;
	char *const reason = n->status.rival_reason;
	const size_t cap = sizeof(n->status.rival_reason);
	n->rival.state = state;
	n->rival.next_ms = n->now;
	reason[0] = '\0';
	/* The reason needs no login, so only the log names the peer. */
	if (state == NODE_RIVAL_CHECKING)
		snprintf(reason, cap,
		         "this server has a restored state, and first checks that no other cluster is running");
	else if (state == NODE_RIVAL_BLOCKED)
		snprintf(
		    reason, cap,
		    "this server is blocked, because its restored state would start a second cluster: it has met a "
		    "server of cluster %016" PRIx64
		    ". To join that cluster, move this server's files aside, and restart "
		    "it with an empty data directory. To replace that cluster, stop all of its servers, delete "
		    "the file `blocked` in this data directory, and restart. For a separate copy, restart once "
		    "with --allow-second-cluster",
		    found->number);
	else if (state == NODE_RIVAL_OBSOLETE)
		snprintf(reason, cap,
		         "this server is obsolete, so it neither votes nor serves: cluster %016" PRIx64
		         " has replaced its own. "
		         "If its own cluster has served since that restore or recovery, it has writes that the other "
		         "lacks, so "
		         "decide first which to keep. To rejoin, move the files of this server aside, and restart it "
		         "with an empty "
		         "data directory. To keep this cluster instead, stop the other, and restart each obsolete "
		         "server once "
		         "with --allow-second-cluster",
		         found->number);
	node_announce(n);
}

/* ---- the start ---- */

int node_rival_open(struct node *n, struct err *e)
{
	struct node_rival *r = &n->rival;
	if (n->o.rival_wait_ms == 0)
		return 0;
	int rc = node_lineage_open(n, e);
	if (rc)
		return rc;
	if (n->o.allow_second_cluster)
		log_warn(
		    "node.second_cluster_allowed",
		    "remedy=\"remove --allow-second-cluster once this server is ready, so that it does not disable "
		    "the check at a later start\"");
	const bool checks = !n->o.allow_second_cluster && node_is_configured(n);
	const bool is_restored = checks && n->lineage.never_served;
	r->is_starting = checks && !is_restored;
	rc = is_restored ? node_marker_load(&n->dir, NODE_MARKER_BLOCKED, &r->found, e)
	                 : node_marker_remove(&n->dir, NODE_MARKER_BLOCKED, e);
	if (rc == 0)
		rc = r->is_starting ? node_marker_load(&n->dir, NODE_MARKER_OBSOLETE, &r->found, e)
		                    : node_marker_remove(&n->dir, NODE_MARKER_OBSOLETE, e);
	if (is_restored)
		set_state(n, r->found.exists ? NODE_RIVAL_BLOCKED : NODE_RIVAL_CHECKING);
	else if (r->found.exists)
		set_state(n, NODE_RIVAL_OBSOLETE);
	return rc;
}

/* ---- evidence ---- */

static bool is_foreign(const struct node *n, const struct net_hello *h)
{
	return h->cluster_id != 0 && h->cluster_id != n->self.cluster_id;
}

/* The cluster whose leader sent this event, or 0. The sender may have opened the link before it had a cluster id, so
 * the id is taken from the message. */
static uint64_t cluster_of_leader(struct node *n, const struct node_event *ev)
{
	struct err e = { 0 };
	struct raft_msg m;
	uint64_t cluster_id;
	if (ev->kind != NODE_EVENT_FRAME || ev->type != WIRE_RAFT)
		return 0;
	arena_reset(&n->scratch);
	if (wire_get_msg(ev->slab, ev->body, ev->len, &n->scratch, &cluster_id, &m, &e) != 0)
		return 0;
	return m.type == RAFT_MSG_APPEND || m.type == RAFT_MSG_SNAPSHOT ? cluster_id : 0;
}

/* ---- a server whose cluster has never served ---- */

/* Of the restored servers that start together, the one with the newest state serves, so that the fewest writes are
 * lost. */
static bool goes_first(const struct node *n, const struct net_hello *peer)
{
	const struct net_lineage *theirs = &peer->lineage;
	if (theirs->origin_term != n->lineage.origin_term)
		return theirs->origin_term > n->lineage.origin_term;
	if (theirs->origin_index != n->lineage.origin_index)
		return theirs->origin_index > n->lineage.origin_index;
	return strcmp(peer->name, n->o.id) < 0;
}

static bool is_rival(const struct node *n, const struct net_hello *peer)
{
	const enum node_relation relation = node_lineage_relate(n, peer);
	if (peer->cluster_id == 0) /* Only a restored server of 0.8.0 has a configuration and names no cluster. */
		return !peer->empty;
	if (!is_foreign(n, peer))
		return false;
	switch (peer->lineage.standing) {
	case NET_STANDING_BLOCKED: return false;
	case NET_STANDING_RESTORED: return goes_first(n, peer);
	case NET_STANDING_REHEARSAL:
	case NET_STANDING_COPY: return relation == NODE_PREDECESSOR; /* To its own backup, it is the original. */
	case NET_STANDING_MEMBER:
	case NET_STANDING_KEPT:
	case NET_STANDING_UNKNOWN: break;
	}
	return peer->has_leader || relation != NODE_UNRELATED;
}

static void block(struct node *n, const struct net_hello *witness, uint64_t cluster_id)
{
	n->rival.found = node_marker_make(NODE_MARKER_BLOCKED, cluster_id, witness->name);
	node_marker_put(n, &n->rival.found);
}

/* No leader admits a server that claims to have been a member before, so this request changes nothing. A follower
 * passes it on, and only a leader responds. */
static void ask_for_leader(struct node *n, const char *link)
{
	const struct wire_join j = { .id = str_of(n->o.id),
		                     .incarnation = n->self.incarnation,
		                     .addr = str_of(n->o.cluster_addr),
		                     .fresh = false };
	(void)node_send_record(n, link, WIRE_JOIN, &wire_join_type, &j); /* The next round asks again. */
}

static void look_for_rival(struct node *n, const struct node_event *ev)
{
	const struct net_hello *peer = &ev->hello;
	if (peer->name[0] == '\0') /* The event has no hello. */
		return;
	const uint64_t led_cluster = cluster_of_leader(n, ev);
	const bool is_join_reply = ev->kind == NODE_EVENT_FRAME && ev->type == WIRE_JOIN_REPLY;
	if (is_rival(n, peer) || (is_join_reply && is_foreign(n, peer)))
		block(n, peer, peer->cluster_id);
	else if (led_cluster != 0 && led_cluster != n->self.cluster_id)
		block(n, peer, led_cluster);
	else if (ev->kind == NODE_EVENT_UP && is_foreign(n, peer))
		ask_for_leader(n, ev->peer);
}

/* A hello is sent once for each link, so only a new link shows a leader that was elected since the last round. */
static void begin_round(struct node *n)
{
	if (n->rival.rounds++ == 0)
		log_info("node.checking_for_cluster", "ms=%" PRIu32, n->o.rival_wait_ms);
	n->rival.next_ms = n->now + ROUND_MS;
	node_identity_dial_join_addresses(n, n->rival.next_ms);
	for (size_t i = 0; i < n->link_count; i++) {
		const struct node_link *l = &n->links[i];
		if (is_foreign(n, &l->heard) && net_peers_is_up(n->net, l->name))
			node_links_redial(n, l);
	}
}

/* From here on the hello hides nothing, so the servers of other clusters get no new link. They meet this one at once.
 */
static void end_check(struct node *n, enum node_rival_state state)
{
	set_state(n, state);
	for (size_t i = 0; i < n->link_count; i++)
		node_links_redial(n, &n->links[i]);
}

void node_rival_on_marker_stored(struct node *n, const struct node_marker *m)
{
	if (m->kind == NODE_MARKER_BLOCKED)
		end_check(n, NODE_RIVAL_BLOCKED);
}

/* ---- a server whose cluster has served ---- */

/* Another restore of the same cluster replaces this one too, if it runs or was made later. A restore takes the index
 * from the clock, so the later one has the higher index. */
static bool is_successor(const struct node *n, const struct net_hello *peer)
{
	const enum node_relation relation = node_lineage_relate(n, peer);
	/* One stale server can claim to be kept, and so can both clusters. The one that runs is the operator's choice.
	 */
	if (peer->lineage.standing == NET_STANDING_KEPT && net_lineage_names(&peer->lineage, n->self.cluster_id))
		return peer->has_leader;
	if (peer->cluster_id == n->lineage.overruled)
		return false;
	if (peer->lineage.standing != NET_STANDING_MEMBER && peer->lineage.standing != NET_STANDING_KEPT)
		return false;
	if (relation == NODE_SIBLING && !n->lineage.is_copy)
		return peer->has_leader || peer->lineage.origin_index > n->lineage.origin_index;
	return relation == NODE_SUCCESSOR;
}

/* Its cluster is running, which another cluster never changes. */
static void on_own_leader(struct node *n)
{
	struct node_rival *r = &n->rival;
	r->is_starting = false;
	r->wait_until_ms = 0;
	r->found.exists = false;
	if (r->state != NODE_RIVAL_OBSOLETE)
		return;
	log_warn("node.no_longer_obsolete", "reason=\"its cluster has a leader\"");
	node_marker_put(n, &r->found);
	set_state(n, NODE_RIVAL_NONE);
}

static void look_for_successor(struct node *n, const struct node_event *ev)
{
	struct node_rival *r = &n->rival;
	struct node_link *l = node_links_find(n, ev->peer);
	if (l && (ev->kind != NODE_EVENT_DOWN || ev->refused || ev->why == ERR_IDENTITY))
		l->has_responded = true;
	if (cluster_of_leader(n, ev) == n->self.cluster_id) {
		on_own_leader(n);
	} else if (r->found.exists) {
		return;
	} else if (ev->kind == NODE_EVENT_OTHER_CLUSTER && is_successor(n, &ev->hello)) {
		r->found = node_marker_make(NODE_MARKER_OBSOLETE, ev->hello.cluster_id, ev->hello.name);
		r->wait_until_ms = n->now + PEER_WAIT_MS;
	} else if (ev->kind == NODE_EVENT_UP && ev->hello.cluster_id == n->self.cluster_id && ev->hello.has_leader) {
		r->wait_until_ms = 0;
	}
}

static bool have_all_responded(const struct node *n)
{
	for (size_t i = 0; i < n->link_count; i++) {
		if (!n->links[i].has_responded)
			return false;
	}
	return true;
}

/* A server that has other servers dials --join only if it cannot reach them, since two links to one server replace each
 * other. */
static void begin_wait(struct node *n)
{
	n->rival.wait_until_ms = n->now + PEER_WAIT_MS;
	if (n->conf.count == 1)
		node_identity_dial_join_addresses(n, n->rival.wait_until_ms);
}

static void end_wait_if_due(struct node *n)
{
	struct node_rival *r = &n->rival;
	const bool is_over = n->now >= r->wait_until_ms || (!r->found.exists && have_all_responded(n));
	if (r->wait_until_ms == 0 || !is_over)
		return;
	r->wait_until_ms = 0;
	if (r->found.exists) {
		node_marker_put(n, &r->found);
		set_state(n, NODE_RIVAL_OBSOLETE);
	} else if (!have_all_responded(n)) {
		log_info("node.waited_for_peers", "ms=%d", PEER_WAIT_MS);
	}
}

/* ---- the turn ---- */

void node_rival_observe(struct node *n)
{
	struct node_rival *r = &n->rival;
	if (n->o.rival_wait_ms == 0)
		return;
	if (!r->has_begun && r->is_starting && r->state == NODE_RIVAL_NONE)
		begin_wait(n);
	r->has_begun = true;
	if (r->is_starting && n->view.leader != 0)
		on_own_leader(n);
	while (r->is_starting && n->inbox.observed < n->inbox.count)
		look_for_successor(n, &n->inbox.events[n->inbox.observed++]);
	end_wait_if_due(n);
	if (r->has_run_raft || r->state != NODE_RIVAL_NONE || r->wait_until_ms != 0)
		return;
	r->has_run_raft = true;
	raft_skip_time(n->raft, n->now);
}

void node_rival_on_event(struct node *n, const struct node_event *ev)
{
	if (ev->kind == NODE_EVENT_UP)
		node_links_on_up(n, ev);
	else if (ev->kind == NODE_EVENT_DOWN)
		node_links_on_down(n, ev);
	else if (ev->kind == NODE_EVENT_FRAME && ev->type == WIRE_PROBE)
		node_bootstrap_on_probe(n, ev); /* An empty server must not take silence for consent. */
	if (n->rival.state == NODE_RIVAL_CHECKING && !n->rival.found.exists)
		look_for_rival(n, ev);
}

/* The check counts rounds and not time, because a paused process does not read what its peers send. */
uint64_t node_rival_turn(struct node *n)
{
	struct node_rival *r = &n->rival;
	if (r->state == NODE_RIVAL_CHECKING && r->found.exists)
		return UINT64_MAX; /* The log thread is writing the marker. */
	if (n->now < r->next_ms)
		return r->next_ms;
	if (node_rival_is_final(r->state)) {
		if (r->state == NODE_RIVAL_BLOCKED)
			log_error("node.blocked", "peer=%s reason=\"%s\"", r->found.name, n->status.rival_reason);
		else
			log_error("node.obsolete", "peer=%s reason=\"%s\"", r->found.name, n->status.rival_reason);
		r->next_ms = n->now + NODE_QUIET_MS;
	} else if (r->rounds * ROUND_MS < n->o.rival_wait_ms) {
		begin_round(n);
	} else {
		end_check(n, NODE_RIVAL_NONE);
	}
	return r->next_ms;
}
