/* Keep heartbeats cheap to store: they share entries, and count toward a snapshot only by their bytes.
 * Thread: consensus. */
#ifndef NODE_HEARTBEATS_H
#define NODE_HEARTBEATS_H

#include "model/entry.h"
#include "node/node.h"

#define NODE_SHARED_MAX 512 /* proposals in one entry */

/* Proposals that wait for the entry that they will share. */
struct node_shared {
	struct entry_builder builder;
	struct node_reply_to replies[NODE_SHARED_MAX];
	size_t count;
	raft_term term;      /* in which they were accepted */
	uint64_t due_ms;     /* the entry is appended by then */
	uint64_t flushed_ms; /* when the last shared entry was appended */
	/* Of that entry: its index until it is committed, then the time of that, and its number of proposals. */
	raft_index last_index;
	uint64_t last_committed_ms;
	size_t last_count;
};

/* Heartbeat entries that were committed since the last snapshot. */
struct node_heartbeat_count {
	uint64_t entries, bytes;
};

/* Takes the proposal's entry. The caller flushes at NODE_SHARED_MAX. */
void node_shared_add(struct node_shared *s, const struct node_proposal *p, raft_term term, uint64_t now_ms);
/* Call it in each turn, before adding proposals. */
void node_shared_note_commit(struct node_shared *s, raft_index commit_index, uint64_t now_ms);
/* Returns the entry of all waiting proposals. The caller responds to them, sets `last_index` and resets `count`. */
struct slab *node_shared_finish(struct node_shared *s, const char *origin, uint64_t now_ms);

bool node_entry_is_heartbeat(const struct entry *e);

#endif /* NODE_HEARTBEATS_H */
