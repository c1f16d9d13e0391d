/* Take a backup, and later replace all servers with a cluster that is restored from it. The brokers keep running. */
#include <fcntl.h>
#include <unistd.h>

#include "base/clock.h"
#include "fleet.h"
#include "node/boot/salvage.h"
#include "node/node_internal.h"

static char path[SNAPFILE_PATH_MAX];
static struct snapfile_info info;
static uint64_t cluster_id;

/* A cluster cannot wait for a broker that the backup does not list, so the backup must list them all. */
bool restore_take_backup(void)
{
	const int number = service_choose_node();
	struct node *n = w.nodes[number].node;
	struct fsm_image image;
	struct err e = { 0 };
	char root[256];
	if (!world_is_up(number) || metadata_at(fsm_applied_index(n->fsm))->members != all_brokers())
		return false;
	sim_root(w.plan.seed, root, sizeof(root));
	snprintf(path, sizeof(path), "%s/backup", root);
	if (store_copy(fsm_store(n->fsm), path, &e) || fsm_read_image(path, 0, &image, &e))
		world_fail("cannot take a backup: %s", e.msg);
	info = (struct snapfile_info){
		.index = image.index,
		.term = image.term,
		.cluster_id = SNAPFILE_NO_CLUSTER,
		.digest = image.digest,
		.max_entry_type = image.max_entry_type,
		.time_ms = clock_wall_ms(),
		.conf = n->conf,
	};
	if (snapfile_seal(path, &info, &e))
		world_fail("cannot seal the backup: %s", e.msg);
	cluster_id = n->self.cluster_id;
	world_trace("backup at index %" PRIu64, info.index);
	return true;
}

/* This leaves the first server's directory as `veena restore` does. The others join it, empty. */
void restore_cluster(void)
{
	const char *dir = w.nodes[0].dir;
	char temp[SNAPFILE_PATH_MAX];
	struct err e;
	world_trace("restore");
	for (int i = 0; i < w.plan.nodes; i++)
		life_wipe(i);
	disk_crash_after(0, 0);
	w.restored = true;
	w.plan.initial = 1;
	snprintf(temp, sizeof(temp), "%s/restore.tmp", dir);
	if (snapfile_copy(path, &info, true, temp, &e) || node_write_predecessor(dir, cluster_id, &e) ||
	    snapfile_make_dir(dir, &e) || snapfile_publish(dir, temp, &info, &e))
		world_fail("cannot restore the backup: %s", e.msg);
}
