/* Send and forward requests to join a running cluster.
 *
 * A server without a configuration sends a request to every address in --peers and --join, every two seconds. Followers
 * forward it to the leader, which connects back, checks the server's identity and adds it (membership.c). The
 * configuration then arrives through the log. A server with a configuration sends requests only after a long time
 * without a leader: it may have been removed during a partition, or a leader change may have undone its admission.
 * A former member is not "fresh". The cluster responds that it was removed, and only an operator can add it again.
 *
 * The same requests reunite a cluster whose addresses have all changed. A server without a leader passes each request
 * on to every server that it reaches, so one correct address in --join is enough for all to find each other. */
#include "node/node_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "model/rules.h"

#define ASK_EVERY_MS 2000
#define LEADERLESS_MS 15000 /* a member that hears no leader for so long asks whether it still is one */
#define DIAL_DELAY_MAX_MS 16000
#define LINK_KEPT_MS 10000 /* for a server that responded at a --join address */
#define REPLY_TEXT_MAX 511

static bool is_member(const struct node *n)
{
	return raft_conf_find(&n->conf, n->self.incarnation) != NULL;
}

/* ---- whom to ask ---- */

static void join_link_name(size_t i, char out[RAFT_NAME_MAX + 1])
{
	snprintf(out, RAFT_NAME_MAX + 1, "join/%zu", i);
}

/* By its name; a link that broke, or is new, has a moment to come up. */
static bool is_reached(const struct node *n)
{
	for (size_t i = 0; i < n->link_count; i++) {
		const struct node_link *l = &n->links[i];
		if (!node_links_is_probe(l->name) &&
		    (n->now < l->dialled_ms + ASK_EVERY_MS || net_peers_is_up(n->net, l->name)))
			return true;
	}
	return false;
}

/* A joiner needs one server. A member needs all, because any of them may have the log that wins the election. */
static bool needs_addresses(struct node *n)
{
	for (uint32_t i = 0; i < n->conf.count; i++) {
		const struct node_link *l = node_links_find(n, n->conf.servers[i].name);
		if (l && !node_links_reach(n, l))
			return true;
	}
	return !is_reached(n);
}

static bool is_connected_to(const struct node *n, const char *addr)
{
	for (size_t i = 0; i < n->link_count; i++) {
		if (strcmp(n->links[i].addr, addr) == 0 && node_links_reach(n, &n->links[i]))
			return true;
	}
	return false;
}

/* Two links to one server replace each other, so addresses are dialled only when needed, and with back-off. A link that
 * gets no response lasts until the next round. */
static void dial_addresses(struct node *n)
{
	struct node_join *j = &n->join;
	if (n->now < j->next_dial_ms || !needs_addresses(n))
		return;
	j->dial_delay_ms = j->dial_delay_ms ? node_sooner(2 * j->dial_delay_ms, DIAL_DELAY_MAX_MS) : ASK_EVERY_MS;
	j->next_dial_ms = n->now + j->dial_delay_ms;
	for (size_t i = 0; i < n->o.join_count && i < RAFT_SERVERS_MAX; i++) {
		char name[RAFT_NAME_MAX + 1];
		join_link_name(i, name);
		if (!is_connected_to(n, n->o.join[i]))
			(void)node_links_hold(n, name, n->o.join[i], j->next_dial_ms + ASK_EVERY_MS);
	}
}

/* Redirects the link to a configured server that cannot be reached at its known address. */
static void try_address(struct node *n, node_id server, const char *addr)
{
	const struct raft_server *s = raft_conf_find(&n->conf, server);
	const struct node_link *l = s ? node_links_find(n, s->name) : NULL;
	if (l && !node_links_reach(n, l))
		(void)node_links_hold(n, s->name, addr, 0);
}

/* A new link can carry a request at once. One to an address of --join is replaced by a link under the server's name. */
void node_join_on_up(struct node *n, const struct node_event *ev)
{
	n->join.next_ms = n->now;
	if (strncmp(ev->peer, "join/", 5) != 0)
		return;
	struct node_link *l = node_links_find(n, ev->peer);
	char addr[RAFT_ADDR_MAX + 1];
	if (!l || !rule_member_id(str_of(ev->hello.name)))
		return;
	memcpy(addr, l->addr, sizeof(addr));
	l->keep_until_ms = n->now;
	if (node_links_find(n, ev->hello.name))
		try_address(n, ev->hello.incarnation, addr);
	else if (ev->hello.incarnation != n->self.incarnation)
		(void)node_links_hold(n, ev->hello.name, addr, n->now + LINK_KEPT_MS);
}

/* ---- asking ---- */

static bool ask_one(struct node *n, const char *link, const struct wire_join *j)
{
	return node_send_record(n, link, WIRE_JOIN, &wire_join_type, j);
}

static void ask_all(struct node *n)
{
	const struct wire_join j = { .id = str_of(n->o.id),
		                     .incarnation = n->self.incarnation,
		                     .addr = str_of(n->o.cluster_addr),
		                     .voter = !n->o.learner,
		                     .fresh = !n->self.admitted };
	size_t asked = 0;
	for (size_t i = 0; i < n->link_count; i++) {
		struct node_link *l = &n->links[i];
		if (node_links_is_probe(l->name) || !ask_one(n, l->name, &j))
			continue;
		if (l->keep_until_ms != 0 && l->keep_until_ms < n->now + LINK_KEPT_MS)
			l->keep_until_ms = n->now + LINK_KEPT_MS;
		asked++;
	}
	if (asked > 0 && !n->join.asked)
		log_info("join.asked", "servers=%zu fresh=%s", asked, j.fresh ? "yes" : "no");
	n->join.asked |= asked > 0;
}

static void nag(struct node *n)
{
	struct node_join *j = &n->join;
	if (j->next_nag_ms == 0)
		j->next_nag_ms = n->now + NODE_NAG_MS;
	if (n->now < j->next_nag_ms)
		return;
	j->next_nag_ms = n->now + NODE_NAG_MS;
	if (!is_reached(n))
		log_info("join.waiting", "for=\"a reachable server in --join or --peers\"");
	else if (j->last_text[0] == '\0')
		log_info("join.waiting", "for=\"a leader that answers\"");
}

/* Until when is nothing to be asked? */
static uint64_t quiet_until(struct node *n)
{
	struct node_join *j = &n->join;
	if (!node_is_configured(n)) /* who may form a cluster of its own asks nobody */
		return n->o.bootstrap && n->boot.state != NODE_BOOT_NEVER ? UINT64_MAX : 0;
	if (n->view.leader != 0) {
		j->leaderless_ms = 0;
		j->knew_leader = true;
		/* A removed follower does not get the entry that removes it, and remembers its leader for an election
		 * timeout. Only a message that follows the notice shows that it was added again. */
		if (is_member(n) && n->view.contact_ms > j->removed_ms)
			j->removed = false;
		return UINT64_MAX;
	}
	if (j->leaderless_ms == 0)
		j->leaderless_ms = n->now;
	const struct raft_server *self = raft_conf_find(&n->conf, n->self.incarnation);
	const bool moved = self && strcmp(self->addr, n->o.cluster_addr) != 0;
	/* A server that finds no leader after its start may have been removed while it was down. */
	return j->removed ? UINT64_MAX : j->leaderless_ms + (moved || !j->knew_leader ? ASK_EVERY_MS : LEADERLESS_MS);
}

/* Once a committed configuration holds it, this directory is no newcomer's any more. */
static void note_admission(struct node *n)
{
	if (n->self.admitted || n->self.cluster_id == 0 || n->view.conf_pending || !is_member(n))
		return;
	n->self.admitted = true;
	node_log_put_identity(n);
}

uint64_t node_join_turn(struct node *n)
{
	struct node_join *j = &n->join;
	note_admission(n);
	const uint64_t quiet = quiet_until(n);
	if (!n->net || n->now < quiet) {
		j->last_text[0] = '\0';
		j->next_nag_ms = j->next_dial_ms = j->dial_delay_ms = 0;
		return quiet;
	}
	dial_addresses(n);
	nag(n);
	if (n->now >= j->next_ms) {
		j->next_ms = n->now + ASK_EVERY_MS;
		ask_all(n);
	}
	return j->next_ms;
}

/* ---- frames ---- */

static bool read_join(struct node *n, const struct node_event *ev, struct wire_join *out)
{
	struct err e = { 0 };
	arena_reset(&n->scratch);
	const char *why = NULL;
	if (record_read_mp_extensible(&wire_join_type, ev->body, ev->len, &n->scratch, out, &e) != 0)
		why = e.msg;
	else if (!rule_member_id(out->id) || !rule_host_port(out->addr) || out->incarnation == 0)
		why = "invalid server id, address or incarnation";
	else if (!out->passed_on && (!str_is(out->id, ev->hello.name) || out->incarnation != ev->hello.incarnation))
		why = "the request is for another server";
	if (why)
		node_bad_frame(n, ev, why);
	return !why;
}

static void share_address(struct node *n, struct wire_join *j)
{
	char addr[RAFT_ADDR_MAX + 1];
	snprintf(addr, sizeof(addr), STR_FMT, STR_ARG(j->addr));
	try_address(n, j->incarnation, addr);
	if (j->passed_on)
		return;
	j->passed_on = true;
	for (uint32_t i = 0; i < n->conf.count; i++)
		(void)ask_one(n, n->conf.servers[i].name, j); /* The sender repeats its request. */
}

void node_join_on_frame(struct node *n, const struct node_event *ev)
{
	struct wire_join j;
	if (!node_is_configured(n) || !read_join(n, ev, &j) || str_is(j.id, n->o.id))
		return;
	if (n->view.role == RAFT_LEADER) {
		node_membership_admit(n, &j);
		return;
	}
	const char *leader = n->view.leader != 0 ? node_links_name(n, n->view.leader) : NULL;
	if (!leader && raft_conf_find(&n->conf, j.incarnation))
		share_address(n, &j);
	if (j.passed_on || !leader)
		return; /* it asks again */
	j.passed_on = true;
	(void)ask_one(n, leader, &j); /* likewise */
}

void node_join_note_removed(struct node *n, const char *told_by)
{
	n->join.removed = true;
	n->join.removed_ms = n->now;
	log_warn("node.removed", "told_by=%s remedy=\"stop it; or add it again: veena servers add %s %s\"", told_by,
	         n->o.id, n->o.cluster_addr);
}

void node_join_on_reply(struct node *n, const struct node_event *ev)
{
	struct wire_join_reply r;
	struct err e = { 0 };
	char text[sizeof(n->join.last_text)];
	arena_reset(&n->scratch);
	if (record_read_mp_extensible(&wire_join_reply_type, ev->body, ev->len, &n->scratch, &r, &e) != 0 ||
	    r.text.len > REPLY_TEXT_MAX) {
		node_bad_frame(n, ev, e.code ? e.msg : "a string is too long");
		return;
	}
	snprintf(text, sizeof(text), STR_FMT, STR_ARG(r.text));
	if (r.code == WIRE_JOIN_DUPLICATE) {
		node_identity_on_duplicate(n, &ev->hello, text);
		return;
	}
	if (r.code == WIRE_JOIN_REMOVED && !n->join.removed) {
		node_join_note_removed(n, ev->hello.name);
		return;
	}
	if (strcmp(text, n->join.last_text) == 0)
		return;
	memcpy(n->join.last_text, text, sizeof(text));
	if (r.code == WIRE_JOIN_REFUSED)
		log_warn("join.refused", "by=%s reason=\"%s\"", ev->hello.name, text);
	else if (r.code == WIRE_JOIN_DEFERRED)
		log_info("join.deferred", "by=%s reason=\"%s\"", ev->hello.name, text);
}
