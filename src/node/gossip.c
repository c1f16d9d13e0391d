#include "node/gossip.h"

#include <pthread.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "node/node_internal.h"

#define EXPIRY_MS (6 * NODE_GOSSIP_EVERY_MS)

struct report {
	node_id server;
	_Atomic uint64_t until_ms;
	struct buf bytes;
};

/* Only the consensus thread writes. It never waits for the lock: the next report replaces one that it had to skip. */
struct node_gossip_table {
	pthread_mutex_t lock;
	struct report reports[RAFT_SERVERS_MAX];
};

void node_gossip_init(struct node_gossip *g)
{
	g->received = mem_zalloc(sizeof(*g->received));
	pthread_mutex_init(&g->received->lock, NULL);
}

void node_gossip_fini(struct node_gossip *g)
{
	slab_unref(atomic_load(&g->outgoing));
	for (size_t i = 0; i < RAFT_SERVERS_MAX; i++)
		buf_fini(&g->received->reports[i].bytes);
	pthread_mutex_destroy(&g->received->lock);
	mem_free(g->received);
}

void node_gossip_publish(struct node *n, struct str report)
{
	struct slab *s = slab_new(report.len);
	memcpy(s->data, report.p, report.len);
	s->len = report.len;
	slab_unref(atomic_exchange(&n->gossip.outgoing, s));
	wake_signal(&n->wake);
}

void node_gossip_turn(struct node *n)
{
	if (!atomic_load(&n->gossip.outgoing))
		return;
	struct slab *s = atomic_exchange(&n->gossip.outgoing, NULL);
	const struct net_piece piece = { s->data, s->len, s };
	for (uint32_t i = 0; i < n->status.conf.count; i++) {
		if (n->status.servers[i].connected)
			(void)net_peers_send(n->net, n->status.conf.servers[i].name, WIRE_HEALTH, &piece, 1);
	}
	slab_unref(s);
}

/* Returns the server's slot, or else the one that expires first. */
static struct report *find_slot(struct node_gossip_table *t, node_id server)
{
	struct report *oldest = t->reports;
	for (struct report *r = t->reports; r < t->reports + RAFT_SERVERS_MAX; r++) {
		if (r->server == server)
			return r;
		if (r->until_ms < oldest->until_ms)
			oldest = r;
	}
	return oldest;
}

void node_gossip_on_frame(struct node *n, const struct node_event *ev)
{
	struct node_gossip_table *t = n->gossip.received;
	const struct raft_server *from = raft_conf_find(&n->conf, ev->hello.incarnation);
	/* A process's last report can arrive after the link to it broke, and must not count for its successor. */
	if (!from || ev->len == 0 || ev->len > NODE_GOSSIP_MAX || !net_peers_is_up(n->net, from->name) ||
	    pthread_mutex_trylock(&t->lock) != 0)
		return;
	struct report *r = find_slot(t, from->id);
	r->server = from->id;
	r->until_ms = n->now + EXPIRY_MS;
	buf_clear(&r->bytes);
	buf_put(&r->bytes, ev->body, ev->len);
	pthread_mutex_unlock(&t->lock);
}

void node_gossip_forget(struct node *n, node_id server)
{
	struct report *r = find_slot(n->gossip.received, server);
	if (r->server == server)
		r->until_ms = 0;
}

struct str node_gossip_get(struct node *n, node_id server, struct arena *a)
{
	struct node_gossip_table *t = n->gossip.received;
	struct str copy = STR_LIT("");
	pthread_mutex_lock(&t->lock);
	const struct report *r = find_slot(t, server);
	if (r->server == server && clock_mono_ms() < r->until_ms)
		copy = arena_str(a, (struct str){ (const char *)r->bytes.data, r->bytes.len });
	pthread_mutex_unlock(&t->lock);
	return copy;
}

bool node_gossip_has_ceased(struct node *n, node_id server)
{
	struct node_gossip_table *t = n->gossip.received;
	pthread_mutex_lock(&t->lock);
	const struct report *r = find_slot(t, server);
	const bool has_ceased = r->server == server && clock_mono_ms() >= r->until_ms;
	pthread_mutex_unlock(&t->lock);
	return has_ceased;
}
