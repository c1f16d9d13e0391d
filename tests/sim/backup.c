/* Take a backup, and restore the cluster from the last one. */
#include <inttypes.h>
#include <stdio.h>

#include "base/clock.h"
#include "node/boot/salvage.h"
#include "node/node_internal.h"
#include "sim.h"

static struct {
	char path[SNAPFILE_PATH_MAX];
	struct snapfile_info info;
	uint64_t cluster_id;
} backup;

raft_index backup_take(int node)
{
	static unsigned count;
	struct node *n = w.nodes[node].node;
	struct fsm_image image;
	struct err e = { 0 };
	char root[256];
	sim_root(w.plan.seed, root, sizeof(root));
	snprintf(backup.path, sizeof(backup.path), "%s/backup-%u", root, count++);
	if (store_copy(fsm_store(n->fsm), backup.path, &e) || fsm_read_image(backup.path, 0, &image, &e))
		world_fail("cannot take a backup: %s", e.msg);
	backup.info = (struct snapfile_info){
		.index = image.index,
		.term = image.term,
		.cluster_id = SNAPFILE_NO_CLUSTER,
		.digest = image.digest,
		.max_entry_type = image.max_entry_type,
		.time_ms = clock_wall_ms(),
	};
	if (raft_conf_decode(image.conf, image.conf_len, &backup.info.conf, &e) ||
	    snapfile_seal(backup.path, &backup.info, &e))
		world_fail("cannot seal the backup: %s", e.msg);
	backup.cluster_id = n->self.cluster_id;
	world_trace("backup at index %" PRIu64, image.index);
	return image.index;
}

/* This leaves the first server's directory as `veena restore` does. The others join it, empty. */
void backup_restore(void)
{
	const char *dir = w.nodes[0].dir;
	char temp[SNAPFILE_PATH_MAX];
	struct err e;
	w.restored = true;
	w.nodes[0].wall_skew_ms = 0; /* The tokens continue from the clock, so the operator sets it first. */
	w.plan.initial = 1;
	snprintf(temp, sizeof(temp), "%s/restore.tmp", dir);
	if (snapfile_copy(backup.path, &backup.info, true, temp, &e) ||
	    node_write_predecessor(dir, backup.cluster_id, &e) || snapfile_make_dir(dir, &e) ||
	    snapfile_publish(dir, temp, &backup.info, &e))
		world_fail("cannot restore the backup: %s", e.msg);
}
