/* The steps of node_salvage, and what a crash after each leaves:
 *
 *   1. open the node as a start does, apply its log to the end      the node's directory, as after a start
 *   2. write the state as a snapshot of no cluster, sync it         the same, and a file the next start removes
 *   3. rename that to fsm.salvaged                                  no veenad starts; the next call goes on at 4
 *   4. move what was the node's into salvaged-<index>-<term>/       the same
 *   5. fsm.salvaged becomes the only file in snapshots/             a directory like an imported one
 *
 * The lock is held from 1 to 5. */
#include "node/boot/salvage.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fs.h"
#include "base/mem.h"
#include "node/node_internal.h"
#include "store/mark.h"

#define PIECE_BYTES (1u << 20)
#define NOWHERE "127.0.0.1:1" /* an address that is never announced: no thread runs */

/* Longer names of directories than node_dir_open takes lead nowhere. */
static void path_in(char out[SNAPFILE_PATH_MAX], const char *dir, const char *name)
{
	snprintf(out, SNAPFILE_PATH_MAX, "%.*s/%.100s", NODE_DIR_PATH_MAX, dir, name);
}

static bool is_there(const char *dir, const char *name)
{
	char path[SNAPFILE_PATH_MAX];
	path_in(path, dir, name);
	return access(path, F_OK) == 0;
}

int node_salvage_check(const char *data_dir, struct err *e)
{
	if (!is_there(data_dir, SALVAGE_FILE))
		return 0;
	return err_set(e, ERR_CORRUPT,
	               "%s: its recovery was interrupted (" SALVAGE_FILE
	               " exists); run `veena recover` again to finish it",
	               data_dir);
}

/* ---- the node as it was ---- */

static int open_stopped(const char *data_dir, const char *id, struct node **out, struct err *e)
{
	if (!is_there(data_dir, "node"))
		return err_set(e, ERR_NOTFOUND, "%s is not a data directory: there is no file `node`", data_dir);
	const int rc = node_rejoin_check(data_dir, e);
	if (rc != 0)
		return rc;
	/* With `bootstrap` nothing is set aside for a cluster to replace: there is none. And nothing will be appended.
	 */
	const struct node_options o = { .id = id,
		                        .data_dir = data_dir,
		                        .http_addr = NOWHERE,
		                        .cluster_addr = NOWHERE,
		                        .bootstrap = true,
		                        .segment_bytes = 4096 };
	return node_open(&o, out, e);
}

static int read_last(const struct node *n, struct salvaged *out, struct err *e)
{
	struct entry last = { 0 };
	size_t count = 0;
	if (out->last == 0 || !node_is_configured(n))
		return err_set(e, ERR_NOTFOUND, "%s: this node never was a member of a cluster", n->o.data_dir);
	if (wal_first_index(n->wal) == 0) { /* the log is empty: all of it is in the snapshot it stands on */
		out->term = fsm_applied_term(n->fsm);
		return 0;
	}
	const int rc = wal_read(n->wal, out->last, out->last, PIECE_BYTES, &last, 1, &count, e);
	if (rc == 0 && count == 1)
		out->term = last.term;
	if (count == 1)
		entry_unref(&last);
	return rc;
}

static int describe(const struct node *n, struct salvaged *out, struct err *e)
{
	*out = (struct salvaged){ .last = wal_last_index(n->wal),
		                  .applied = fsm_applied_index(n->fsm),
		                  .cluster_id = n->self.cluster_id,
		                  .conf = n->conf };
	if (out->last < out->applied)
		out->last = out->applied;
	return read_last(n, out, e);
}

static int apply_rest(struct node *n, const struct salvaged *s, salvage_tick tick, struct err *e)
{
	struct entry *entries = mem_alloc(FSM_BATCH_ENTRIES_MAX * sizeof(*entries));
	struct fsm_result *results = mem_alloc(FSM_BATCH_ENTRIES_MAX * sizeof(*results));
	int rc = 0;
	for (raft_index at = s->applied; rc == 0 && at < s->last; at = fsm_applied_index(n->fsm)) {
		size_t count = 0;
		rc = tick ? tick(at - s->applied, s->last - s->applied, e) : 0;
		if (rc == 0)
			rc = wal_read(n->wal, at + 1, s->last, PIECE_BYTES, entries, FSM_BATCH_ENTRIES_MAX, &count, e);
		if (rc == 0)
			rc = fsm_apply(n->fsm, entries, count, results, e);
		for (size_t i = 0; i < count; i++)
			entry_unref(&entries[i]);
	}
	mem_free(entries);
	mem_free(results);
	return rc;
}

static void name_aside(const struct snapfile_info *info, char out[SALVAGE_ASIDE_SIZE])
{
	snprintf(out, SALVAGE_ASIDE_SIZE, "salvaged-%" PRIu64 "-%" PRIu64, info->index, info->term);
}

bool node_salvage_made(const char *data_dir, const struct snapfile_info *info)
{
	char aside[SALVAGE_ASIDE_SIZE];
	name_aside(info, aside);
	return is_there(data_dir, aside);
}

static int write_state(struct node *n, struct err *e)
{
	char aside[SALVAGE_ASIDE_SIZE];
	struct snapfile_info *info = mem_zalloc(sizeof(*info));
	char temp[SNAPFILE_PATH_MAX], final[SNAPFILE_PATH_MAX];
	node_snapshot_temp(n, temp);
	path_in(final, n->o.data_dir, SALVAGE_FILE);
	info->cluster_id = SNAPFILE_NO_CLUSTER;
	int rc = node_snapshot_write(n, temp, info, e);
	if (rc == 0) {
		name_aside(info, aside);
		if (is_there(n->o.data_dir, aside))
			rc = err_set(e, ERR_EXISTS, "%s/%s is left from an earlier recovery; move it away",
			             n->o.data_dir, aside);
	}
	if (rc == 0)
		rc = snapfile_sync(temp, e);
	if (rc == 0)
		rc = node_write_predecessor(n->o.data_dir, n->self.cluster_id, e);
	if (rc == 0 && (rename(temp, final) != 0 || fsync(n->dir.fd) != 0))
		rc = err_set_errno(e, ERR_IO, errno, "could not rename %s", temp);
	mem_free(info);
	return rc;
}

/* ---- the files change places ---- */

static int move_aside(const char *data_dir, const char *aside, struct err *e)
{
	/* The identity first: without it, whatever else is left belongs to nobody. */
	static const char *const names[] = {
		"node", "wal", SNAPFILE_DIR, STORE_FILE, STORE_MARK_FILE, STORE_LOCK_FILE
	};
	char from[SNAPFILE_PATH_MAX], to[SNAPFILE_PATH_MAX], dir[SNAPFILE_PATH_MAX], inner[100];
	path_in(dir, data_dir, aside);
	if (mkdir(dir, 0700) != 0 && errno != EEXIST)
		return fs_error(e, errno, "create", dir);
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		path_in(from, data_dir, names[i]);
		snprintf(inner, sizeof(inner), "%s/%s", aside, names[i]);
		path_in(to, data_dir, inner);
		/* Not there, or a new one in its place: a run before this one came so far. */
		if (rename(from, to) != 0 && errno != ENOENT && errno != ENOTEMPTY && errno != EEXIST)
			return err_set_errno(e, ERR_IO, errno, "could not move %s to %s", from, dir);
	}
	return 0;
}

static int change_places(const char *data_dir, struct salvaged *out, struct err *e)
{
	struct snapfile_info *info = mem_alloc(sizeof(*info));
	char path[SNAPFILE_PATH_MAX];
	path_in(path, data_dir, SALVAGE_FILE);
	int rc = snapfile_read_info(path, info, e);
	if (rc == 0) {
		name_aside(info, out->aside);
		rc = move_aside(data_dir, out->aside, e);
	}
	if (rc == 0)
		rc = snapfile_make_dir(data_dir, e);
	if (rc == 0)
		rc = snapfile_publish(data_dir, path, info, e);
	if (rc == 0) {
		out->last = info->index;
		out->term = info->term;
		out->conf = info->conf;
	}
	mem_free(info);
	return rc;
}

/* True if an earlier run completed step 5. It may have been killed before it could report that. */
static bool is_finished(const char *data_dir, struct salvaged *out)
{
	struct snapfile_info *info = mem_alloc(sizeof(*info));
	struct snapfiles files = { 0 };
	struct err ignored = { 0 };
	bool finished = !is_there(data_dir, "node") && snapfiles_list(data_dir, &files, &ignored) == 0 &&
	                files.count == 1 &&
	                snapfile_read_named(data_dir, files.v[0].index, files.v[0].term, info, &ignored) == 0 &&
	                info->cluster_id == SNAPFILE_NO_CLUSTER;
	if (finished) {
		*out = (struct salvaged){ .last = info->index, .term = info->term, .conf = info->conf };
		name_aside(info, out->aside);
		finished = is_there(data_dir, out->aside);
	}
	snapfiles_fini(&files);
	mem_free(info);
	return finished;
}

/* ---- the face ---- */

int node_salvage_look(const char *data_dir, const char *id, struct salvaged *out, struct err *e)
{
	struct node *n = NULL;
	*out = (struct salvaged){ 0 };
	if (is_there(data_dir, SALVAGE_FILE) || is_finished(data_dir, out))
		return err_set(e, ERR_EXISTS, "%s: its recovery was interrupted and can be resumed", data_dir);
	int rc = open_stopped(data_dir, id, &n, e);
	if (rc == 0)
		rc = describe(n, out, e);
	node_close(n);
	return rc;
}

int node_salvage(const char *data_dir, const char *id, salvage_tick tick, struct salvaged *out, struct err *e)
{
	struct node_dir dir = { .fd = -1, .lock_fd = -1 };
	struct node *n = NULL;
	int rc = 0;
	*out = (struct salvaged){ 0 };
	if (is_there(data_dir, SALVAGE_FILE)) {
		rc = node_dir_open(&dir, data_dir, e);
	} else if (is_finished(data_dir, out)) {
		char snapshots[SNAPFILE_PATH_MAX];
		path_in(snapshots, data_dir, SNAPFILE_DIR);
		rc = fs_sync_dir(snapshots, e);
		return rc ? rc : fs_sync_dir(data_dir, e);
	} else {
		rc = open_stopped(data_dir, id, &n, e);
		if (rc == 0)
			rc = describe(n, out, e);
		if (rc == 0)
			rc = apply_rest(n, out, tick, e);
		if (rc == 0)
			rc = write_state(n, e);
		if (rc == 0) { /* the lock outlives the node */
			dir = n->dir;
			n->dir = (struct node_dir){ .fd = -1, .lock_fd = -1 };
		}
		node_close(n);
	}
	if (rc == 0)
		rc = change_places(data_dir, out, e);
	node_dir_close(&dir);
	return rc;
}
