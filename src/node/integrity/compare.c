/* Compare state digests between servers at the same log position.
 *
 * The scrub cannot see a server that faithfully applied a damaged entry. So every server sends its checkpoints to all
 * others, and each draws its own conclusion from a difference:
 *
 *   a majority of the voters has this server's digest    alarm; the other server rebuilds
 *   a majority of the voters shares another digest       this server rebuilds (rejoin.c)
 *   neither                                              alarm; this server confirms no deletion */
#include "node/node_internal.h"

#include <inttypes.h>

#define EVERY_MS 1000
#define STARTING_MS 20 /* until the first agreement, which confirmations wait for */
#define ALARM_MS 3000

/* Different terms at one index mean a rollback, where the minority may hold the newer data: see identity.c. */
static bool same_position(const struct fsm_checkpoint *a, const struct fsm_checkpoint *b)
{
	return a->index != 0 && a->index == b->index && a->term == b->term;
}

static bool is_voter(const struct node *n, node_id id)
{
	const struct raft_server *s = raft_conf_find(&n->conf, id);
	return s && s->voter;
}

static bool is_majority(const struct node *n, size_t votes)
{
	size_t voters = 0;
	for (uint32_t i = 0; i < n->conf.count; i++)
		voters += n->conf.servers[i].voter;
	return 2 * votes > voters;
}

static bool majority_reports(const struct node *n, const struct fsm_checkpoint *c)
{
	size_t votes = 0;
	for (size_t i = 0; i < RAFT_SERVERS_MAX; i++) {
		const struct node_peer_digests *p = &n->integrity.peers[i];
		const struct fsm_checkpoint *theirs = &p->reported.slots[fsm_checkpoint_slot(c->index)];
		votes += is_voter(n, p->id) && same_position(theirs, c) && theirs->digest == c->digest;
	}
	return is_majority(n, votes);
}

static bool majority_agrees_since(const struct node *n, raft_index index)
{
	size_t votes = is_voter(n, n->self.incarnation);
	for (size_t i = 0; i < RAFT_SERVERS_MAX; i++) {
		const struct node_peer_digests *p = &n->integrity.peers[i];
		votes += p->compared >= index && !p->differs && is_voter(n, p->id);
	}
	return is_majority(n, votes);
}

static void compare_with(struct node *n, const struct fsm_checkpoints *own, struct node_peer_digests *p)
{
	for (size_t k = 0; k < FSM_CHECKPOINT_SLOTS; k++) {
		const struct fsm_checkpoint *theirs = &p->reported.slots[k];
		if (!same_position(theirs, &own->slots[k]))
			continue;
		const bool differs = theirs->digest != own->slots[k].digest;
		if (theirs->index >= p->compared) {
			p->compared = theirs->index;
			p->differs = differs;
		}
		if (differs && majority_reports(n, theirs))
			node_rejoin_begin(n, theirs->index);
	}
}

static void evaluate(struct node *n, const struct fsm_checkpoints *own)
{
	struct node_integrity *in = &n->integrity;
	for (size_t i = 0; i < RAFT_SERVERS_MAX; i++)
		compare_with(n, own, &in->peers[i]);
	in->agreed |= majority_agrees_since(n, 1);
	in->disputed = false;
	for (size_t i = 0; i < RAFT_SERVERS_MAX; i++) {
		const struct node_peer_digests *p = &in->peers[i];
		const struct raft_server *s = p->differs ? raft_conf_find(&n->conf, p->id) : NULL;
		if (!s)
			continue;
		in->disputed |= !majority_agrees_since(n, p->compared);
		if (node_raise_alarm(n, NODE_ALARM_DIGEST, s->name, (int64_t)p->compared, ALARM_MS))
			log_error("peer.digest_mismatch", "peer=%s index=%" PRIu64, s->name, p->compared);
	}
}

static void send_digests(struct node *n, const struct raft_server *to, const struct fsm_checkpoints *own,
                         bool reply_wanted)
{
	const struct wire_digests d = { .reply_wanted = reply_wanted,
		                        .checkpoints = { own->slots, FSM_CHECKPOINT_SLOTS } };
	if (node_links_heard(n, to))
		(void)node_send_record(n, to->name, WIRE_DIGESTS, &wire_digests_type, &d); /* repeated anyway */
}

static struct node_peer_digests *peer_of(struct node *n, node_id id)
{
	struct node_peer_digests *unused = NULL;
	for (size_t i = 0; i < RAFT_SERVERS_MAX; i++) {
		struct node_peer_digests *p = &n->integrity.peers[i];
		if (p->id == id)
			return p;
		if (!raft_conf_find(&n->conf, p->id))
			unused = p;
	}
	if (unused)
		*unused = (struct node_peer_digests){ .id = id };
	return unused;
}

/* A server that may still fail its own scrub neither votes nor discards its log. */
static bool takes_part(const struct node *n)
{
	return n->scrub.rounds > 0 && !atomic_load(&n->scrub.taken);
}

void node_compare_on_frame(struct node *n, const struct node_event *ev)
{
	struct wire_digests d;
	struct fsm_checkpoints own;
	struct err e = { 0 };
	arena_reset(&n->scratch);
	if (record_read_mp_extensible(&wire_digests_type, ev->body, ev->len, &n->scratch, &d, &e) != 0) {
		node_bad_frame(n, ev, e.msg);
		return;
	}
	const struct raft_server *from = raft_conf_find(&n->conf, ev->hello.incarnation);
	struct node_peer_digests *p = from && from->id != n->self.incarnation ? peer_of(n, from->id) : NULL;
	if (!p || !takes_part(n))
		return;
	const struct fsm_checkpoint *items = d.checkpoints.items;
	p->reported = (struct fsm_checkpoints){ 0 };
	for (size_t i = 0; i < d.checkpoints.count; i++)
		if (items[i].index != 0)
			p->reported.slots[fsm_checkpoint_slot(items[i].index)] = items[i];
	fsm_get_checkpoints(n->fsm, &own);
	evaluate(n, &own);
	if (d.reply_wanted)
		send_digests(n, from, &own, false);
	/* An outvoted server reports once more, so that the others raise their alarm. */
	if (n->stopped[0] != '\0')
		n->integrity.next_ms = 0;
}

raft_index node_compare_peer_applied(const struct node *n, node_id id)
{
	raft_index newest = 0;
	for (size_t i = 0; i < RAFT_SERVERS_MAX; i++) {
		const struct node_peer_digests *p = &n->integrity.peers[i];
		for (size_t k = 0; p->id == id && k < FSM_CHECKPOINT_SLOTS; k++) {
			if (p->reported.slots[k].index > newest)
				newest = p->reported.slots[k].index;
		}
	}
	return newest;
}

bool node_is_verified(const struct node *n)
{
	return !n->o.scrub || (n->scrub.rounds > 0 && (n->integrity.agreed || majority_agrees_since(n, 1)));
}

uint64_t node_compare_turn(struct node *n)
{
	struct node_integrity *in = &n->integrity;
	struct fsm_checkpoints own;
	if (!takes_part(n) || !node_is_configured(n))
		return UINT64_MAX;
	const bool starting = !node_is_verified(n) && !in->disputed && n->view.role == RAFT_LEADER;
	const uint64_t next = n->now + (starting ? STARTING_MS : EVERY_MS);
	if (n->now < in->next_ms && in->next_ms <= next)
		return in->next_ms;
	in->next_ms = next;
	fsm_get_checkpoints(n->fsm, &own);
	evaluate(n, &own);
	for (uint32_t i = 0; i < n->conf.count; i++)
		send_digests(n, &n->conf.servers[i], &own, !in->agreed);
	return next;
}
