#include "node/reach.h"

#include <stdio.h>
#include <string.h>

#include "model/commands.h"
#include "net/lookup.h"
#include "node/node_internal.h"

void node_reach_fini(struct node_reach *r)
{
	buf_fini(&r->sent);
}

void node_reach_note_change(struct node *n)
{
	n->reach.may_have_changed = true;
}

/* The peer may have restarted, or missed a report while the link was down. */
void node_reach_on_up(struct node *n)
{
	buf_clear(&n->reach.sent);
	node_reach_note_change(n);
}

static bool is_linked(const struct node *n, const struct raft_server *s)
{
	return s->id != n->self.incarnation && net_peers_is_up(n->net, s->name) && node_links_heard(n, s);
}

/* The previous release would warn of an unknown frame. */
static bool exchanges_reports(const struct node *n, const struct raft_server *s)
{
	return n->o.max_entry_type > COMMAND_PREVIOUS_MAX && is_linked(n, s) &&
	       node_links_heard(n, s)->entry_types > COMMAND_PREVIOUS_MAX;
}

static bool lists(const struct node_reach_report *r, node_id server)
{
	for (size_t i = 0; r && i < r->linked_count; i++) {
		if (r->linked[i] == server)
			return true;
	}
	return false;
}

/* ---- sending ---- */

static void encode_report(struct node *n)
{
	struct wire_reach_link links[RAFT_SERVERS_MAX];
	struct wire_reach report = { .is_stopping = atomic_load(&n->stop.asked), .links = { links, 0 } };
	arena_reset(&n->scratch);
	for (uint32_t i = 0; i < n->conf.count; i++) {
		const struct raft_server *s = &n->conf.servers[i];
		char host[NET_HOST_MAX + 1];
		if (!is_linked(n, s))
			continue;
		net_lookup_get_source(node_links_find(n, s->name)->addr, host);
		links[report.links.count++] = (struct wire_reach_link){ s->id, arena_str(&n->scratch, str_of(host)) };
	}
	wire_put_record(&n->wire, &wire_reach_type, &report);
}

void node_reach_turn(struct node *n)
{
	struct node_reach *r = &n->reach;
	const struct buf *report = &n->wire.head;
	if (!n->net || !(r->may_have_changed || r->conf_index != n->view.conf_index))
		return;
	r->may_have_changed = false;
	r->conf_index = n->view.conf_index;
	encode_report(n);
	if (report->len == r->sent.len && memcmp(report->data, r->sent.data, report->len) == 0)
		return;
	buf_clear(&r->sent);
	buf_put(&r->sent, report->data, report->len);
	const struct net_piece piece = { .p = r->sent.data, .len = r->sent.len };
	for (uint32_t i = 0; i < n->conf.count; i++) {
		const struct raft_server *s = &n->conf.servers[i];
		if (exchanges_reports(n, s))
			(void)net_peers_send(n->net, s->name, WIRE_REACH, &piece, 1);
	}
}

/* ---- receiving ---- */

/* Returns the server's slot, or else one that no server of the configuration uses. */
static struct node_reach_report *find_slot(struct node *n, node_id server)
{
	struct node_reach_report *unused = NULL;
	for (struct node_reach_report *r = n->reach.reports; r < n->reach.reports + RAFT_SERVERS_MAX; r++) {
		if (r->server == server)
			return r;
		if (!raft_conf_find(&n->conf, r->server))
			unused = r;
	}
	return unused;
}

/* A report says nothing about the next process of that server. */
void node_reach_on_down(struct node *n, node_id server)
{
	struct node_reach_report *r = find_slot(n, server);
	if (r)
		*r = (struct node_reach_report){ 0 };
	node_reach_note_change(n);
}

static void learn_source(struct node *n, const struct wire_reach_link *link)
{
	const struct raft_server *s = raft_conf_find(&n->conf, link->server);
	const struct node_link *l = s ? node_links_find(n, s->name) : NULL;
	char host[NET_HOST_MAX + 1];
	if (!l || net_peers_is_up(n->net, l->name))
		return;
	snprintf(host, sizeof(host), STR_FMT, STR_ARG(link->source));
	net_lookup_set_source(l->addr, host);
}

void node_reach_on_frame(struct node *n, const struct node_event *ev)
{
	struct wire_reach report;
	struct err e = { 0 };
	arena_reset(&n->scratch);
	if (record_read_mp_extensible(&wire_reach_type, ev->body, ev->len, &n->scratch, &report, &e) != 0) {
		node_bad_frame(n, ev, e.msg);
		return;
	}
	struct node_reach_report *r = find_slot(n, ev->hello.incarnation);
	if (!r)
		return;
	const bool was_linked = r->server == ev->hello.incarnation && lists(r, n->self.incarnation);
	*r = (struct node_reach_report){ .server = ev->hello.incarnation, .is_stopping = report.is_stopping };
	const struct wire_reach_link *links = report.links.items;
	for (size_t i = 0; i < report.links.count && i < RAFT_SERVERS_MAX; i++) {
		r->linked[r->linked_count++] = links[i].server;
		learn_source(n, &links[i]);
	}
	if (!was_linked)
		buf_clear(&n->reach.sent); /* The sender forgot our report when its link went down. */
	node_reach_note_change(n);         /* The sender may have connected from a new address. */
}

/* ---- can the others spare this server? ---- */

static const struct node_reach_report *find_report(const struct node *n, node_id server)
{
	for (const struct node_reach_report *r = n->reach.reports; r < n->reach.reports + RAFT_SERVERS_MAX; r++) {
		if (r->server == server)
			return r;
	}
	return NULL;
}

/* Waiting for a server that sends no reports would only delay its upgrade. */
static bool reaches(const struct node *n, const struct raft_server *from, const struct raft_server *to)
{
	return !exchanges_reports(n, from) || lists(find_report(n, from->id), to->id);
}

bool node_reach_is_needed(const struct node *n)
{
	const struct raft_server *self = raft_conf_find(&n->conf, n->self.incarnation);
	const struct raft_server *staying[RAFT_SERVERS_MAX];
	size_t count = 0, voters = 0;
	if (!n->net || !self || !self->voter)
		return false;
	for (uint32_t i = 0; i < n->conf.count; i++) {
		const struct raft_server *s = &n->conf.servers[i];
		const struct node_reach_report *r = find_report(n, s->id);
		voters += s->voter;
		if (s->voter && is_linked(n, s) && !(r && r->is_stopping))
			staying[count++] = s;
	}
	const size_t quorum = voters / 2 + 1;
	for (size_t i = 0; i < count; i++) {
		size_t votes = 0;
		for (size_t k = 0; k < count; k++)
			votes += i == k || (reaches(n, staying[i], staying[k]) && reaches(n, staying[k], staying[i]));
		if (votes >= quorum)
			return false;
	}
	return count >= quorum;
}
