/* Describe what a server that is forming or joining a cluster waits for.
 *
 * Such a server has no users yet, so it gives this text to callers that it cannot authenticate. The text therefore
 * names the kind of failure, never an address, and with logins on no id either. The server's log has the details. */
#include "node/node_internal.h"

#include <stdio.h>
#include <string.h>

#include "net/hello.h"

#define PEERS_SHOWN 3

static const char *describe_handshake_failure(enum net_mismatch mismatch)
{
	switch (mismatch) {
	case NET_MISMATCH_SECRET: return "has another cluster secret";
	case NET_MISMATCH_TLS: return "fails the TLS handshake; check the certificates of both servers";
	case NET_MISMATCH_SAME_ID: return "has the same id as this server";
	case NET_MISMATCH_RELEASE: return COMMAND_RETIRED_TEXT;
	case NET_MISMATCH_OTHER: break;
	}
	return "rejects this server, or belongs to another cluster";
}

/* Returns NULL if the link works, or has not been tried yet. */
static const char *describe_link_failure(const struct node_link *l)
{
	switch (l->down_why) {
	case 0: break;
	case ERR_IDENTITY: return describe_handshake_failure((enum net_mismatch)l->down_detail);
	case ERR_VERSION: return "runs an incompatible release";
	case ERR_CORRUPT:
	case ERR_TOO_LARGE: return "does not speak the Raft protocol; check that its address names the Raft port";
	case ERR_NOTFOUND:
	case ERR_BUSY: return "has a host name that does not resolve";
	case ERR_TIMEOUT: return "does not respond; check its address and the firewall of its Raft port";
	default: return "refuses or closes the connection; check that it runs, its Raft port and its TLS flags";
	}
	if (!node_links_is_probe(l->name) && l->heard.name[0] && strcmp(l->heard.name, l->name) != 0)
		return "responds under another id; correct --peers";
	return NULL;
}

static void put_peer(const struct node *n, const char *name, struct buf *out)
{
	if (node_links_is_probe(name)) {
		buf_puts(out, "the server in --join");
		return;
	}
	if (!n->o.auth) {
		buf_puts(out, name);
		return;
	}
	for (size_t i = 0; i < n->o.peer_count; i++) {
		if (strcmp(n->o.peers[i].name, name) == 0) {
			buf_printf(out, "server %zu in --peers", i + 1);
			return;
		}
	}
	buf_puts(out, "another server");
}

static void put_failed_links(const struct node *n, struct buf *out)
{
	size_t count = 0;

	for (const struct node_link *l = n->links; l < n->links + n->link_count && count < PEERS_SHOWN; l++) {
		const char *failure = describe_link_failure(l);

		if (failure) {
			buf_puts(out, count++ ? "; " : "");
			put_peer(n, l->name, out);
			buf_printf(out, " %s", failure);
		}
		if (node_links_is_too_old(l))
			break; /* Its advice is long, and covers the other servers too. */
	}
}

/* The leader's reason can contain an address, which is the only kind of word with a colon inside it. */
static void put_without_addresses(const char *text, struct buf *out)
{
	while (*text) {
		const size_t len = strcspn(text, " ");

		if (len > 1 && memchr(text, ':', len - 1))
			buf_puts(out, " (see the log)");
		else
			buf_printf(out, " %.*s", (int)len, text);
		text += len + strspn(text + len, " ");
	}
}

/* Each direction has its own connection, so a peer that cannot connect to this server cannot respond to it. */
static void put_silent_peer(const struct node *n, struct buf *out)
{
	for (const struct node_link *l = n->links; l < n->links + n->link_count; l++) {
		if (node_links_is_probe(l->name) || !net_peers_is_up(n->net, l->name))
			continue;
		put_peer(n, l->name, out);
		buf_printf(out, " is reachable, but %s; check that the other servers can reach %s on its Raft port",
		           l->heard.empty ? "has no cluster yet either" : "no leader has admitted this server",
		           n->o.auth ? "this one" : n->o.id);
		if (!l->heard.empty)
			buf_puts(out, ", and that no other server has this id");
		return;
	}
	buf_puts(out, "it is still starting");
}

void node_describe_wait(const struct node *n, char *out, size_t cap)
{
	struct buf text = { 0 };

	if (n->join.last_text[0] && n->o.auth) {
		buf_puts(&text, "the leader does not admit it; this server's log has the reason");
	} else if (n->join.last_text[0]) {
		buf_puts(&text, "the leader does not admit it:");
		put_without_addresses(n->join.last_text, &text);
	} else {
		put_failed_links(n, &text);
	}
	if (text.len == 0)
		put_silent_peer(n, &text);
	snprintf(out, cap, "%s", buf_cstr(&text));
	buf_fini(&text);
}
