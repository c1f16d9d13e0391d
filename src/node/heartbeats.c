/* A sync writes at least a page, so an entry for each heartbeat would cost a hundred times the heartbeat's size.
 *
 * A heartbeat therefore waits until its `share_ms` have passed since the last shared entry. The wait only shortens the
 * member's lease, which the member counts from its request and the controller from the applied entry. */
#include "node/heartbeats.h"

#include <assert.h>

void node_shared_add(struct node_shared *s, const struct node_proposal *p, raft_term term)
{
	assert(s->count < NODE_SHARED_MAX);
	const uint64_t due_ms = s->flushed_ms + p->share_ms;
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
