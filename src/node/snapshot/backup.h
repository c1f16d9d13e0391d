/* The file that a backup sends. It has no name, so it ends with its descriptor or with the process. */
#ifndef NODE_SNAPSHOT_BACKUP_H
#define NODE_SNAPSHOT_BACKUP_H

#include "node/node.h"

struct node_backup {
	struct node *node; /* NULL while it is closed */
	int fd;
	raft_index index;
	uint64_t bytes;
};

/* Copies the current state. Work pool. ERR_NOTFOUND: nothing was applied yet. ERR_FULL, ERR_IO. */
MUST_CHECK int node_backup_open(struct node *n, uint64_t cluster_id, struct node_backup *out, struct err *e);
/* Any thread, before node_close. Accepts a zeroed struct. */
void node_backup_close(struct node_backup *b);

#endif /* NODE_SNAPSHOT_BACKUP_H */
