/* Small files in the data directory that keep a decision about other clusters across restarts. Each has one line: a
 * number in 16 hex digits, and a word. */
#ifndef NODE_BOOT_MARKER_H
#define NODE_BOOT_MARKER_H

#include "node/node.h"

struct node_dir; /* disk_internal.h */

enum node_marker_kind {
	NODE_MARKER_BLOCKED,   /* the rival's cluster id, and the name of its server */
	NODE_MARKER_OBSOLETE,  /* the successor's cluster id, and the name of its server */
	NODE_MARKER_OVERRULED, /* the same, once an operator has kept this cluster instead */
	NODE_MARKER_COPY,      /* this server's cluster id and name */
	NODE_MARKER_REHEARSAL, /* likewise */
	NODE_MARKER_ORIGIN,    /* the last index of the state that was restored, and this server's name */
};

struct node_marker {
	enum node_marker_kind kind;
	bool exists; /* Storing a marker that does not exist removes its file. */
	uint64_t number;
	char name[RAFT_NAME_MAX + 1];
};

struct node_marker node_marker_make(enum node_marker_kind kind, uint64_t number, const char *name);
/* A damaged marker exists like any other, with the number 0. */
MUST_CHECK int node_marker_load(const struct node_dir *d, enum node_marker_kind kind, struct node_marker *out,
                                struct err *e);
/* These two wait for the disk, so they are for the start and the log thread. */
MUST_CHECK int node_marker_store(const struct node_dir *d, const struct node_marker *m, struct err *e);
MUST_CHECK int node_marker_remove(const struct node_dir *d, enum node_marker_kind kind, struct err *e);
/* Consensus thread: hands a copy to the log thread, and node_rival_on_marker_stored follows. */
void node_marker_put(struct node *n, const struct node_marker *m);

#endif /* NODE_BOOT_MARKER_H */
