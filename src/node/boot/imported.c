/* The first start on a directory that `veena import`, `restore` or `recover` made. It holds a snapshot that belongs to
 * no cluster, and nothing else that counts. This node becomes the only voter of a new cluster that begins with that
 * state, and the others join it.
 *
 *   node       identity and a new cluster id
 *   fsm.mdb    the snapshot's image under the recovery hold, which advances its index, with this one voter
 *   wal        an empty log after that index, in the snapshot's term; no vote
 *   snapshots  an image of that, with the same configuration and the cluster's id, in the place of the imported one
 *
 * The last step is the one that counts: until it is durable the directory still is an imported one, and the next start
 * does everything again; no node can have written to that log. After it, it is a directory like any other, except
 * that the new cluster serves only if no other one runs beside it; see rival.c. */
#include "node/node_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fs.h"
#include "base/mem.h"
#include "base/rand.h"
#include "fsm/recovery/recovery.h"
#include "node/boot/salvage.h"
#include "store/mark.h"

/* ---- the cluster that the state came from ---- */

int node_write_predecessor(const char *data_dir, uint64_t cluster_id, struct err *e)
{
	char path[SNAPFILE_PATH_MAX];
	snprintf(path, sizeof(path), "%s/" PREDECESSOR_FILE, data_dir);
	const int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0)
		return fs_error(e, errno, "create", path);
	const bool written = dprintf(fd, "%016" PRIx64 "\n", cluster_id) > 0 && fsync(fd) == 0;
	const int rc = written ? fs_sync_dir(data_dir, e) : fs_error(e, errno, "write", path);
	close(fd);
	return rc;
}

/* An imported state has none. */
static int read_predecessor(const struct node *n, uint64_t *out, struct err *e)
{
	char hex[HEX64_SIZE] = "";
	*out = 0;
	const int fd = openat(n->dir.fd, PREDECESSOR_FILE, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		return errno == ENOENT ? 0 : fs_error(e, errno, "open", PREDECESSOR_FILE);
	const int rc = fs_read_exact(fd, hex, sizeof(hex) - 1, 0, PREDECESSOR_FILE, e);
	close(fd);
	*out = strtoull(hex, NULL, 16);
	return rc;
}

/* ---- the first start ---- */

/* Once the new cluster's snapshot is durable, the imported one is obsolete. */
static int remove_import(const struct node *n, raft_index index, raft_term term, struct err *e)
{
	char path[SNAPFILE_PATH_MAX];
	unlinkat(n->dir.fd, PREDECESSOR_FILE, 0); /* A leftover is never read. */
	snapfile_path(n->o.data_dir, index, term, path);
	if (unlink(path) != 0)
		return fs_error(e, errno, "remove", path);
	snprintf(path, sizeof(path), "%s/" SNAPFILE_DIR, n->o.data_dir);
	return fs_sync_dir(path, e);
}

/* 0: *out describes it. ERR_NOTFOUND: this directory is not, or no longer, an imported one. */
static int find_import(const struct node *n, struct snapfile_info *out, struct err *e)
{
	struct snapfiles files = { 0 };
	int rc = snapfiles_list(n->o.data_dir, &files, e);
	/* A crash after the last step leaves both snapshots. */
	const bool begun = files.count == 2 && files.v[0].index - files.v[1].index >= RECOVERY_INDEX_MARGIN;
	if (rc == 0 && begun)
		rc = remove_import(n, files.v[1].index, files.v[1].term, e);
	if (rc == 0 && files.count != 1)
		rc = ERR_NOTFOUND;
	if (rc == 0)
		rc = snapfile_read_named(n->o.data_dir, files.v[0].index, files.v[0].term, out, e);
	snapfiles_fini(&files);
	if (rc == ERR_CORRUPT)
		return ERR_NOTFOUND; /* for whoever looks at all of the directory to say */
	return rc == 0 && out->cluster_id != SNAPFILE_NO_CLUSTER ? ERR_NOTFOUND : rc;
}

static int take_identity(struct node *n, struct err *e)
{
	struct node_identity *self = &n->self;
	int rc = node_dir_read_identity(&n->dir, self, e);
	if (rc != 0 && rc != ERR_NOTFOUND)
		return rc;
	snprintf(self->id, sizeof(self->id), "%s", n->o.id);
	while (self->incarnation == 0)
		rand_secure(&self->incarnation, sizeof(self->incarnation));
	while (self->cluster_id == 0)
		rand_secure(&self->cluster_id, sizeof(self->cluster_id));
	self->minted = true;
	self->admitted = true;
	return node_dir_write_identity(&n->dir, self, e);
}

static int begin_log(const struct node *n, const struct snapfile_info *from, struct err *e)
{
	char dir[NODE_DIR_PATH_MAX + 8];
	struct wal_recovered found = { 0 };
	struct wal *wal = NULL;
	snprintf(dir, sizeof(dir), "%s/wal", n->o.data_dir);
	const struct wal_options o = { .dir = dir,
		                       .cluster_id = n->self.cluster_id,
		                       .segment_bytes = n->o.segment_bytes };
	int rc = wal_open(&o, &wal, &found, e);
	if (rc == 0)
		rc = wal_put_hardstate(wal, from->term, 0, e);
	if (rc == 0)
		rc = wal_reset(wal, from->index, from->term, e);
	wal_recovered_fini(&found);
	wal_close(wal);
	return rc;
}

static void only_voter(const struct node *n, struct raft_conf *out)
{
	*out = (struct raft_conf){ .count = 1 };
	struct raft_server *s = &out->servers[0];
	s->id = n->self.incarnation;
	s->voter = true;
	snprintf(s->name, sizeof(s->name), "%s", n->o.id);
	snprintf(s->addr, sizeof(s->addr), "%s", n->o.cluster_addr);
}

/* fsm.mdb from the imported image. */
static int place_state(const struct node *n, const struct snapfile_info *from, struct err *e)
{
	char path[SNAPFILE_PATH_MAX];
	char temp[SNAPFILE_PATH_MAX];
	snapfile_path(n->o.data_dir, from->index, from->term, path);
	snprintf(temp, sizeof(temp), "%s/" STORE_RESTORE_FILE, n->o.data_dir);
	int rc = snapfile_copy(path, from, false, temp, e);
	if (rc == 0)
		rc = snapfile_check_image(path, from, n->o.max_entry_type, e);
	if (rc == 0)
		rc = snapfile_sync(temp, e);
	return rc ? rc : store_put_image(n->o.data_dir, temp, e);
}

/* Starts the recovery hold, stores the configuration and writes the image. */
static int configure(const struct node *n, const struct snapfile_info *info, const char *temp, struct err *e)
{
	const struct fsm_options o = { .store = { .dir = n->o.data_dir, .map_bytes = (uint64_t)n->o.map_gib << 30 },
		                       .max_entry_type = n->o.max_entry_type };
	struct buf bytes = { 0 };
	struct fsm *f = NULL;
	uint64_t predecessor;
	int rc = read_predecessor(n, &predecessor, e);
	if (rc == 0)
		rc = fsm_open(&o, &f, e);
	if (rc)
		return rc;
	raft_conf_encode(&info->conf, &bytes);
	rc = fsm_begin_recovery(f, predecessor, info->time_ms, clock_wall_ms(), e);
	if (rc == 0)
		rc = fsm_set_conf(f, bytes.data, bytes.len, e);
	if (rc == 0)
		rc = store_copy(fsm_store(f), temp, e);
	buf_fini(&bytes);
	struct err ignored; /* an earlier failure is the one to report */
	const int closed = fsm_close(f, rc == 0, rc ? &ignored : e);
	return rc ? rc : closed;
}

static int describe_image(const char *path, struct snapfile_info *info, struct err *e)
{
	struct fsm_image image;
	const int rc = fsm_read_image(path, 0, &image, e);
	if (rc)
		return rc;
	info->index = image.index;
	info->digest = image.digest;
	info->max_entry_type = image.max_entry_type;
	return 0;
}

static int adopt(struct node *n, struct snapfile_info *info, struct err *e)
{
	char temp[SNAPFILE_PATH_MAX];
	node_snapshot_temp(n, temp);
	int rc = take_identity(n, e);
	if (rc == 0)
		rc = node_lineage_store_origin(n, info->index, e);
	if (rc == 0)
		rc = place_state(n, info, e);
	if (rc)
		return rc;
	only_voter(n, &info->conf);
	info->cluster_id = n->self.cluster_id;
	const raft_index imported = info->index;
	rc = configure(n, info, temp, e);
	if (rc == 0)
		rc = describe_image(temp, info, e);
	if (rc == 0)
		rc = begin_log(n, info, e);
	if (rc == 0)
		rc = snapfile_seal(temp, info, e);
	if (rc == 0)
		rc = snapfile_publish(n->o.data_dir, temp, info, e);
	if (rc)
		unlink(temp); /* what could not be removed is removed at the next start */
	return rc ? rc : remove_import(n, imported, info->term, e);
}

/* `veena restore` writes the predecessor before anything else. Without this check, a restore that failed would leave a
 * directory that forms an empty cluster. */
static int check_restore_finished(const struct node *n, struct err *e)
{
	if (faccessat(n->dir.fd, PREDECESSOR_FILE, F_OK, 0) != 0 || faccessat(n->dir.fd, "node", F_OK, 0) == 0)
		return 0;
	struct snapfiles files = { 0 };
	int rc = snapfiles_list(n->o.data_dir, &files, e);
	if (rc == 0 && files.count == 0)
		rc = err_set(e, ERR_CORRUPT,
		             "a restore into %s did not finish; run `veena restore` again, or delete the file "
		             "`" PREDECESSOR_FILE "` there to start empty",
		             n->o.data_dir);
	snapfiles_fini(&files);
	return rc;
}

/* An operator may restore one backup on every server, and each would form a cluster of its own. So a restored directory
 * starts only on the founder. `veena recover` has already asked the operator to choose one server. */
static bool may_adopt(const struct node *n, const struct snapfile_info *info)
{
	return node_is_founder(&n->o) || node_salvage_made(n->o.data_dir, info);
}

int node_take_import(struct node *n, struct err *e)
{
	struct snapfile_info *info = mem_zalloc(sizeof(*info));
	int rc = node_salvage_check(n->o.data_dir, e);
	if (rc == 0)
		rc = find_import(n, info, e);
	if (rc == ERR_NOTFOUND) {
		rc = check_restore_finished(n, e);
	} else if (rc == 0 && !may_adopt(n, info)) {
		rc = err_set(
		    e, ERR_INVALID,
		    "%s holds a restored or imported state that belongs to no cluster yet; restore only on the "
		    "server with the lowest id in --peers and start the others empty, or add --bootstrap for one "
		    "start of this one. Keep --peers, or replace --join with --peers that lists the other servers, so "
		    "that this server can check that their cluster is no longer running",
		    n->o.data_dir);
	} else if (rc == 0) {
		n->o.bootstrap = true; /* raises other_cluster if a server of the old cluster still runs */
		rc = adopt(n, info, e);
		if (rc == 0)
			log_info("node.import_begun",
			         "cluster=%016" PRIx64 " index=%" PRIu64 " term=%" PRIu64 " digest=%016" PRIx64,
			         n->self.cluster_id, info->index, info->term, info->digest);
	}
	mem_free(info);
	return rc;
}
