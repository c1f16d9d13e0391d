/* node/boot/salvage.h - what is left of a cluster that lost its majority for good: the data of one stopped node becomes
 * the beginning of a new cluster.
 *
 * The node's own start decides what its files hold, as ever. Then every entry of its log counts, also those of which
 * nobody knows any more whether a majority had them: one of them may have been acknowledged. What comes of it is a
 * directory like one that was imported (imported.c): a snapshot that belongs to no cluster.
 * Thread: a tool's main thread; no veenad runs on the directory.
 */
#ifndef NODE_BOOT_SALVAGE_H
#define NODE_BOOT_SALVAGE_H

#include <stdint.h>

#include "base/err.h"
#include "node/snapshot/files.h"

#define SALVAGE_FILE "fsm.salvaged" /* the finished snapshot, until it has its place */

#define SALVAGE_ASIDE_SIZE 64

struct salvaged {
	raft_index last;                /* of the log: what the new cluster begins with */
	raft_term term;                 /* of that entry */
	raft_index applied;             /* entries up to here were known to be committed when the node stopped */
	uint64_t cluster_id;            /* of the cluster that was */
	struct raft_conf conf;          /* its servers, as this node knew them */
	char aside[SALVAGE_ASIDE_SIZE]; /* where the old files stand, in the data directory; "" = nothing was moved */
};

typedef int (*salvage_tick)(uint64_t done, uint64_t all, struct err *e); /* non-zero ends it: nothing has changed */

/* What the directory of node `id` holds. Files change as they do at any start; it stays this node's. ERR_* as
 * node_open; ERR_NOTFOUND: no node was ever a member of a cluster here. ERR_EXISTS: node_salvage was cut short and is
 * to be called again. */
MUST_CHECK int node_salvage_look(const char *data_dir, const char *id, struct salvaged *out, struct err *e);
/* Does it. The old files are kept. Killed at any moment, it leaves the directory as it was, or one that no veenad
 * starts on and that another call finishes. */
MUST_CHECK int node_salvage(const char *data_dir, const char *id, salvage_tick tick, struct salvaged *out,
                            struct err *e);
/* ERR_CORRUPT, with the remedy: it was cut short here. For starts. */
MUST_CHECK int node_salvage_check(const char *data_dir, struct err *e);
bool node_salvage_made(const char *data_dir, const struct snapfile_info *info); /* Did node_salvage write this one? */

/* Beside a snapshot of no cluster, this file names the cluster that the state came from, until the first start. Without
 * a snapshot, it marks a restore that did not finish. */
#define PREDECESSOR_FILE "predecessor"
MUST_CHECK int node_write_predecessor(const char *data_dir, uint64_t cluster_id, struct err *e);

#endif /* NODE_BOOT_SALVAGE_H */
