/* Detect data directories that were wiped, rolled back or copied.
 *
 *   directory                       evidence                                   result
 *   wiped, then started alone       its former peers dial it                   it stops and refuses to restart
 *   used alone, then told to join   that server has another cluster id         it keeps serving
 *   rolled back on a follower       it rejects entries that it acknowledged    it catches up
 *   rolled back on a quorum         the leader contradicts committed entries   the server with the newer data stops
 *   copied, and both are running    one incarnation sends from two addresses   the copy is ignored and stops
 *
 * Each case raises an alarm. The log thread detects a directory that is deleted while the node runs. */
#include "node/membership/identity.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "fsm/changes/changes.h"
#include "fsm/recovery/recovery.h"
#include "node/node_internal.h"

#define CHECK_MS 1000
#define CONDITION_MS 5000 /* an alarm about a lasting condition outlives the last evidence by this long */
#define PROBE_EVERY_MS 10000
#define PROBE_MS 3000
#define EVENT_MS 600000 /* an alarm about a past event lasts long enough for monitoring to see it */
#define OVERLAP_MS 1500 /* frames from two addresses that overlap for this long are not just late ones */

bool node_raise_alarm(struct node *n, enum node_alarm_kind kind, const char *server, int64_t value, uint64_t for_ms)
{
	struct node_alarm *a = &n->status.alarms[kind];
	const bool is_new = n->now >= a->until_ms;
	if (is_new)
		a->since_ms = n->now;
	a->until_ms = n->now + for_ms;
	a->value = value;
	snprintf(a->server, sizeof(a->server), "%.*s", (int)sizeof(a->server) - 1, server);
	return is_new;
}

static PRINTF_LIKE(2, 3) void stop_serving(struct node *n, const char *fmt, ...)
{
	char reason[sizeof(n->stopped)];
	va_list args;
	if (n->stopped[0] != '\0')
		return;
	va_start(args, fmt);
	vsnprintf(reason, sizeof(reason), fmt, args);
	va_end(args);
	log_error("node.wrong_identity", "reason=\"%s\"", reason);
	n->status.wrong_identity = true;
	node_mark_stopped(n, reason);
}

/* ---- wiped ---- */

/* A cluster that has other servers, or that started on existing topics or from a restore, is no accident. Its
 * predecessor's servers must not be able to stop it. Only a restore takes the log's index as high as the margin. */
static bool is_empty_founder(const struct node *n)
{
	return n->self.minted && n->conf.count <= 1 && n->view.last_index < RECOVERY_INDEX_MARGIN &&
	       (n->boot.founded || (node_is_reconciled(n) && fsm_domain_version(n->fsm, FSM_DOMAIN_TOPICS) == 0));
}

void node_identity_on_other_cluster(struct node *n, const struct net_hello *from)
{
	(void)node_raise_alarm(n, NODE_ALARM_OTHER_CLUSTER, from->name, (int64_t)from->cluster_id, CONDITION_MS);
	if (n->stopped[0] != '\0' || !is_empty_founder(n))
		return;
	struct node_log_batch *b = mem_zalloc(sizeof(*b));
	b->fence = true;
	node_log_put(n, b);
	stop_serving(n,
	             "%s counts this node as a server of cluster %016" PRIx64 ", but this node founded a second "
	             "cluster; empty the data directory and name the other servers with --peers or --join",
	             from->name, from->cluster_id);
}

/* The peer has not authenticated, and this node's data may be the wanted one, so this never stops the node. */
void node_identity_on_foreign_peer(struct node *n, const char *link)
{
	const struct node_link *l = node_links_find(n, link);
	if (n->conf.count != 1 || !l || !(l->option_addr[0] != '\0' || str_starts(str_of(link), STR_LIT("check/"))))
		return;
	if (node_raise_alarm(n, NODE_ALARM_FOREIGN_PEER, l->addr, 0, 2 * PROBE_EVERY_MS + PROBE_MS))
		log_warn("peer.other_cluster", "peer=%s ours=%016" PRIx64, l->addr, n->self.cluster_id);
}

static void report_relative(struct node *n, enum node_alarm_kind kind, const struct net_hello *from)
{
	if (node_raise_alarm(n, kind, from->name, (int64_t)from->cluster_id, 2 * PROBE_EVERY_MS + PROBE_MS))
		log_error("peer.other_cluster", "peer=%s addr=%s its=%016" PRIx64 " ours=%016" PRIx64, from->name,
		          from->addr, from->cluster_id, n->self.cluster_id);
}

/* A relative without a leader needs no alarm here, because a server that could give it one is stopped at its start.
 * That does not hold for the releases without lineage. */
void node_identity_on_met(struct node *n, const char *link, const struct net_hello *from)
{
	const enum net_standing standing = from->lineage.standing;
	const enum node_relation relation = node_lineage_relate(n, from);
	const bool is_claim = link[0] == '\0' && !from->guest && (n->conf.count == 1 || node_founds_alone(&n->o));
	const bool is_copy = standing == NET_STANDING_COPY || standing == NET_STANDING_REHEARSAL;
	const bool may_serve = from->has_leader || standing == NET_STANDING_UNKNOWN;
	if (relation == NODE_UNRELATED && is_claim)
		node_identity_on_other_cluster(n, from);
	else if (relation == NODE_UNRELATED && standing != NET_STANDING_BLOCKED)
		node_identity_on_foreign_peer(n, link);
	else if (relation == NODE_PREDECESSOR && may_serve)
		report_relative(n, NODE_ALARM_PREDECESSOR, from);
	else if (relation == NODE_SUCCESSOR && may_serve && !is_copy)
		report_relative(n, NODE_ALARM_SUCCESSOR, from);
	else if (relation == NODE_SIBLING && may_serve && !is_copy)
		report_relative(n, NODE_ALARM_SIBLING, from);
}

void node_identity_dial_join_addresses(struct node *n, uint64_t until_ms)
{
	for (size_t i = 0; i < n->o.join_count && i < RAFT_SERVERS_MAX; i++) {
		char name[RAFT_NAME_MAX + 1];
		snprintf(name, sizeof(name), "check/%zu", i);
		(void)node_links_hold(n, name, n->o.join[i], until_ms);
	}
}

/* A server that leads itself never asks to join, so nothing else dials these addresses. Those of --peers have links. */
static void probe_join_addresses(struct node *n)
{
	if (!n->net || n->conf.count != 1 || n->conf.servers[0].id != n->self.incarnation ||
	    n->now < n->guard.next_probe_ms)
		return;
	n->guard.next_probe_ms = n->now + PROBE_EVERY_MS;
	node_identity_dial_join_addresses(n, n->now + PROBE_MS);
}

/* Two links to one server replace each other, so a probe that has found no other cluster ends at once. */
void node_identity_on_up(struct node *n, const char *link)
{
	struct node_link *l = node_links_find(n, link);
	if (l && str_starts(str_of(link), STR_LIT("check/")))
		l->keep_until_ms = n->now;
}

void node_identity_turn(struct node *n)
{
	if (n->now < n->guard.next_ms)
		return;
	n->guard.next_ms = n->now + CHECK_MS;
	probe_join_addresses(n);
	for (size_t i = 0; i < n->link_count; i++) {
		const struct node_link *l = &n->links[i];
		const node_id expected = node_links_id(n, l->name);
		const bool wiped = l->down_why == 0 && l->heard.name[0] != '\0' && l->heard.incarnation != expected;
		const enum node_alarm_kind kind = node_links_is_too_old(l) ? NODE_ALARM_TOO_OLD : NODE_ALARM_REFUSED;
		if (expected != 0 && (wiped || l->down_why == ERR_IDENTITY))
			(void)node_raise_alarm(n, kind, l->name, 0, CONDITION_MS);
	}
}

/* ---- rolled back ---- */

void node_identity_on_lost_log(struct node *n, const char *peer, raft_index acknowledged, raft_index last)
{
	(void)node_raise_alarm(n, NODE_ALARM_ROLLED_BACK, peer, (int64_t)acknowledged, EVENT_MS);
	log_error("peer.rolled_back",
	          "peer=%s acknowledged=%" PRIu64 " last=%" PRIu64 " note=\"replicating the lost entries again\"", peer,
	          acknowledged, last);
}

void node_identity_on_peer_ahead(struct node *n, const char *peer, raft_index committed, raft_index last)
{
	if (node_raise_alarm(n, NODE_ALARM_AHEAD, peer, (int64_t)committed, EVENT_MS))
		log_error("peer.ahead", "peer=%s committed=%" PRIu64 " leader_last=%" PRIu64, peer, committed, last);
}

void node_identity_on_diverged(struct node *n, const char *leader, raft_index index)
{
	stop_serving(n,
	             "leader %s lacks committed entry %" PRIu64
	             ": a quorum was rolled back; to keep its writes, stop all servers and run "
	             "`veena recover` on this data directory, or empty it to drop them",
	             leader, index);
}

/* ---- copied ---- */

static void report_duplicate(struct node *n, const struct raft_server *original, const char *copy_addr)
{
	static const char link[] = "duplicate/0";
	const struct wire_join_reply r = { .code = WIRE_JOIN_DUPLICATE, .text = str_of(original->addr) };
	if (node_raise_alarm(n, NODE_ALARM_DUPLICATE, original->name, 0, EVENT_MS))
		log_error("peer.duplicate", "peer=%s addr=%s copy=%s", original->name, original->addr, copy_addr);
	/* The first call only dials. The copy's next frame brings the next call. */
	if (node_links_hold(n, link, copy_addr, n->now + CONDITION_MS))
		(void)node_send_record(n, link, WIRE_JOIN_REPLY, &wire_join_reply_type, &r);
}

/* A server may move with its disk, so a new address is accepted once the configured one has fallen silent. */
bool node_identity_accepts(struct node *n, const struct net_hello *from)
{
	const struct raft_server *s = raft_conf_find(&n->conf, from->incarnation);
	struct node_link *l = s ? node_links_find(n, s->name) : NULL;
	if (!l)
		return true;
	if (strcmp(from->addr, s->addr) == 0) {
		l->home_ms = n->now;
		return true;
	}
	if (l->home_ms == 0 || n->now > l->home_ms + OVERLAP_MS) {
		l->away_ms = 0;
		return true;
	}
	if (l->away_ms == 0 || n->now > l->away_ms + CONDITION_MS)
		l->away_since_ms = n->now;
	l->away_ms = n->now;
	if (l->home_ms > l->away_since_ms + OVERLAP_MS)
		report_duplicate(n, s, from->addr);
	return false;
}

void node_identity_on_duplicate(struct node *n, const struct net_hello *from, const char *original_addr)
{
	if (!raft_conf_find(&n->conf, from->incarnation) || strcmp(original_addr, n->o.cluster_addr) == 0)
		return;
	stop_serving(n,
	             "this data directory is a copy of the server running at %.120s; start a new server with an empty "
	             "directory and its own --id",
	             original_addr);
}
