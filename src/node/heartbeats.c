/* A sync writes at least a page, so an entry for each heartbeat would cost a hundred times the heartbeat's size.
 *
 * A heartbeat therefore waits until its `share_ms` have passed since the last shared entry. The wait only shortens the
 * member's lease, which the member counts from its request and the controller from the applied entry. */
#include "node/heartbeats.h"

#include <assert.h>

#define TURNAROUND_DIVISOR 12 /* A client sends its next request within this part of a wait. */
#define SMALL_ENTRY_MAX 6     /* After a larger entry, other heartbeats arrive as soon as that request. */

/* One client may send the heartbeats of several members in turn, each after the last response. It would pay the whole
 * wait for each member. The window shrinks as the entry grows, so an unrelated heartbeat hits it equally rarely. */
static bool follows_response(const struct node_shared *s, const struct node_proposal *p, uint64_t now_ms)
{
	if (s->last_committed_ms == 0 || s->last_count > SMALL_ENTRY_MAX)
		return false;
	return now_ms <= s->last_committed_ms + p->share_ms / TURNAROUND_DIVISOR / s->last_count;
}

void node_shared_note_commit(struct node_shared *s, raft_index commit_index, uint64_t now_ms)
{
	if (s->last_index == 0 || commit_index < s->last_index)
		return;
	s->last_index = 0;
	s->last_committed_ms = now_ms;
}

void node_shared_add(struct node_shared *s, const struct node_proposal *p, raft_term term, uint64_t now_ms)
{
	assert(s->count < NODE_SHARED_MAX);
	const uint64_t due_ms = follows_response(s, p, now_ms) ? now_ms : s->flushed_ms + p->share_ms;
	if (s->count == 0)
		s->term = term;
	if (s->count == 0 || due_ms < s->due_ms)
		s->due_ms = due_ms;
	s->replies[s->count++] = p->reply;
	entry_builder_add_all(&s->builder, p->entry);
	slab_unref(p->entry);
}

struct slab *node_shared_finish(struct node_shared *s, const char *origin, uint64_t now_ms)
{
	const struct entry_header h = { .actor = STR_LIT("core:heartbeats"), .origin = str_of(origin) };
	struct slab *entry = NULL;
	const int rc = entry_builder_finish(&s->builder, &h, &entry, NULL);
	assert(rc == 0); /* NODE_SHARED_MAX heartbeats are far below an entry's limit. */
	entry_builder_clear(&s->builder);
	s->flushed_ms = now_ms;
	s->last_count = s->count;
	s->last_index = 0;
	s->last_committed_ms = 0;
	return entry;
}

/* A server's heartbeat is a repeated MEMBER_JOIN. */
bool node_entry_is_heartbeat(const struct entry *e)
{
	const uint8_t *at = NULL;
	struct entry_command c;
	struct entry_view view;
	if (e->kind != ENTRY_COMMAND || entry_decode(e->data, e->len, &view, NULL) != 0)
		return false;
	while (entry_next(&view, &at, &c)) {
		if (c.type != CMD_BROKER_RENEW && c.type != CMD_BROKER_HEARTBEAT && c.type != CMD_MEMBER_HEARTBEAT &&
		    c.type != CMD_MEMBER_SESSION && c.type != CMD_MEMBER_JOIN)
			return false;
	}
	return true;
}
