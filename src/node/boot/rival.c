/* Keep a restored, recovered or imported server from serving beside a cluster that still runs.
 *
 * Such a server is the only voter of a new cluster, and accepts the tokens of the old one. If the old cluster still has
 * a leader, both would grant leases, and every shard could have two owners. So Raft does not run until the server has
 * looked for a rival: another cluster that has a leader.
 *
 *   CHECKING --no rival within rival_wait_ms--> NONE, and the server elects itself
 *            --a rival, and the marker is durable--> BLOCKED, in this and every later start
 *
 * Servers of different clusters refuse each other's links. While it checks, this server therefore leaves its cluster id
 * out of its hello, as an empty server does. Three things show a rival, and each needs an authenticated link:
 *
 *   - The hello of a server in --peers or --join says that it knows a leader.
 *   - A leader still counts this address as one of its servers, and sends it entries or heartbeats.
 *   - A leader responds to a request to join. This finds the releases whose hello does not mention the leader.
 *
 * A block outlasts the evidence, because the rival may only be holding an election or be cut off for a moment. */
#include "node/boot/rival.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/fs.h"
#include "base/mem.h"
#include "fsm/recovery/recovery.h"
#include "node/node_internal.h"

#define ROUND_MS 500
#define MARKER "blocked" /* one line: the rival's cluster id and the name of its server */
#define MARKER_SIZE (HEX64_SIZE + RAFT_NAME_MAX + 2)

/* The reason has no address, because callers without a login see it. */
static void set_state(struct node *n, enum node_rival_state state)
{
	char *const reason = n->status.rival_reason;
	const size_t cap = sizeof(n->status.rival_reason);
	n->rival.state = state;
	reason[0] = '\0';
	if (state == NODE_RIVAL_CHECKING)
		snprintf(reason, cap, "%s has a restored state, and first checks that no other cluster is running",
		         n->o.id);
	else if (state == NODE_RIVAL_BLOCKED)
		snprintf(
		    reason, cap,
		    "%s is blocked, because its restored state would start a second cluster: %s reported that cluster "
		    "%016" PRIx64 " has a leader. To rejoin that cluster, restart this server with an empty data "
		    "directory. If you have stopped that cluster for good, or want a separate copy, restart it once "
		    "with --allow-second-cluster",
		    n->o.id, n->rival.server, n->rival.cluster_id);
}

/* ---- the marker ---- */

int node_rival_write_marker(struct node *n, struct err *e)
{
	char line[MARKER_SIZE];
	const int len = snprintf(line, sizeof(line), "%016" PRIx64 " %s\n", n->rival.cluster_id, n->rival.server);
	return node_dir_replace_file(&n->dir, MARKER, line, (size_t)len, e);
}

/* ERR_NOTFOUND: there is none. Its contents serve only the message, so a damaged marker blocks like any other. */
static int read_marker(struct node *n, const char *path, struct err *e)
{
	char line[MARKER_SIZE] = "";
	char hex[HEX64_SIZE];
	struct node_rival *r = &n->rival;
	const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		return errno == ENOENT ? ERR_NOTFOUND : fs_error(e, errno, "open", path);
	const bool has_text = read(fd, line, sizeof(line) - 1) > 0;
	close(fd);
	if (!has_text || sscanf(line, "%16s %63s", hex, r->server) != 2 || !hex64_parse(str_of(hex), &r->cluster_id) ||
	    !rule_member_id(str_of(r->server)))
		snprintf(r->server, sizeof(r->server), "a peer");
	return 0;
}

/* ---- the start ---- */

/* A new cluster's log begins after the entry that starts its recovery hold, and its first leader appends an entry
 * before it serves. So no file has to record whether the cluster has served. */
static int check_never_served(struct node *n, bool *out, struct err *e)
{
	struct fsm_reader reader;
	struct fsm_recovery hold = { 0 };
	struct store_txn *txn;
	*out = false;
	if (n->conf.count != 1 || n->conf.servers[0].id != n->self.incarnation)
		return 0;
	fsm_reader_init(&reader, n->fsm);
	int rc = fsm_read(&reader, &txn, e);
	if (rc == 0 && fsm_get_recovery(txn, &hold) != 0)
		rc = err_set(e, ERR_CORRUPT, "could not read the recovery hold");
	fsm_reader_fini(&reader);
	*out = hold.restored && hold.index == n->view.last_index;
	return rc;
}

int node_rival_open(struct node *n, struct err *e)
{
	if (n->o.rival_wait_ms == 0)
		return 0;
	const char *const path = arena_printf(&n->memory, "%s/" MARKER, n->o.data_dir);
	bool never_served;
	int rc = check_never_served(n, &never_served, e);
	if (rc)
		return rc;
	if (n->o.allow_second_cluster)
		log_warn(
		    "node.second_cluster_allowed",
		    "remedy=\"remove --allow-second-cluster once this server is ready, so that it does not disable "
		    "the check after a later restore\"");
	if (!never_served || n->o.allow_second_cluster) {
		/* A marker that stays is ignored once the cluster has served. */
		if (unlink(path) != 0 && errno != ENOENT)
			log_warn("node.marker_not_removed", "file=%s error=\"%s\"", path, strerror(errno));
		return 0;
	}
	rc = read_marker(n, path, e);
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	set_state(n, rc == 0 ? NODE_RIVAL_BLOCKED : NODE_RIVAL_CHECKING);
	return 0;
}

/* ---- evidence ---- */

static bool is_foreign(const struct node *n, const struct net_hello *h)
{
	return h->cluster_id != 0 && h->cluster_id != n->self.cluster_id;
}

static void block(struct node *n, const struct net_hello *witness, uint64_t cluster_id)
{
	struct node_log_batch *b = mem_zalloc(sizeof(*b));
	n->rival.cluster_id = cluster_id;
	snprintf(n->rival.server, sizeof(n->rival.server), "%s", witness->name);
	b->rival = true;
	node_log_put(n, b);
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

static void on_up(struct node *n, const struct node_event *ev)
{
	if (!is_foreign(n, &ev->hello))
		return;
	if (ev->hello.has_leader)
		block(n, &ev->hello, ev->hello.cluster_id);
	else
		ask_for_leader(n, ev->peer);
}

/* The sender may have opened the link before it had a cluster id, so the id is taken from the message. */
static void on_raft_frame(struct node *n, const struct node_event *ev)
{
	struct err e = { 0 };
	struct raft_msg m;
	uint64_t cluster_id;
	arena_reset(&n->scratch);
	if (wire_get_msg(ev->slab, ev->body, ev->len, &n->scratch, &cluster_id, &m, &e) != 0) {
		node_bad_frame(n, ev, e.msg);
		return;
	}
	const bool is_from_leader = m.type == RAFT_MSG_APPEND || m.type == RAFT_MSG_SNAPSHOT;
	if (is_from_leader && cluster_id != 0 && cluster_id != n->self.cluster_id)
		block(n, &ev->hello, cluster_id);
}

void node_rival_on_event(struct node *n, const struct node_event *ev)
{
	const bool is_frame = ev->kind == NODE_EVENT_FRAME;
	if (ev->kind == NODE_EVENT_UP)
		node_links_on_up(n, ev);
	else if (ev->kind == NODE_EVENT_DOWN)
		node_links_on_down(n, ev);
	else if (is_frame && ev->type == WIRE_PROBE) /* An empty server must not take silence for consent. */
		node_bootstrap_on_probe(n, ev);
	if (n->rival.state != NODE_RIVAL_CHECKING || n->rival.cluster_id != 0)
		return;
	if (ev->kind == NODE_EVENT_UP)
		on_up(n, ev);
	else if (is_frame && ev->type == WIRE_RAFT)
		on_raft_frame(n, ev);
	else if (is_frame && ev->type == WIRE_JOIN_REPLY && is_foreign(n, &ev->hello))
		block(n, &ev->hello, ev->hello.cluster_id);
}

/* ---- the turn ---- */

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

/* From here on the hello has the cluster id, so the servers of other clusters get no new link. */
static void end_check(struct node *n, enum node_rival_state state)
{
	set_state(n, state);
	n->rival.next_ms = n->now;
	node_announce(n);
	for (size_t i = 0; i < n->link_count; i++)
		node_links_redial(n, &n->links[i]);
}

void node_rival_on_marker_written(struct node *n)
{
	end_check(n, NODE_RIVAL_BLOCKED);
}

/* The check counts rounds and not time, because a paused process does not read what its peers send. */
uint64_t node_rival_turn(struct node *n)
{
	struct node_rival *r = &n->rival;
	if (r->state == NODE_RIVAL_CHECKING && r->cluster_id != 0)
		return UINT64_MAX; /* The log thread is writing the marker. */
	if (n->now < r->next_ms)
		return r->next_ms;
	if (r->state == NODE_RIVAL_BLOCKED) {
		log_error("node.blocked", "reason=\"%s\"", n->status.rival_reason);
		r->next_ms = n->now + NODE_QUIET_MS;
	} else if (r->rounds * ROUND_MS < n->o.rival_wait_ms) {
		begin_round(n);
	} else {
		end_check(n, NODE_RIVAL_NONE);
		raft_skip_time(n->raft, n->now);
	}
	return r->next_ms;
}
