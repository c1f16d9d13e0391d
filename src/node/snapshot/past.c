#include "node/snapshot/past.h"

#include <unistd.h>

#include "base/mem.h"
#include "node/node_internal.h"

#define PIECE_BYTES (1u << 20)

/* The node's reserve must stay free beside `bytes`; see disk_space.c. */
static int check_space(struct node *n, uint64_t bytes, struct err *e)
{
	struct store_space space;
	store_get_space(fsm_store(n->fsm), &space);
	return snapfile_check_room(n->o.data_dir, bytes, n->o.room_reserve + space.used_bytes, e);
}

/* Without `base`, the state is empty. */
static int open_copy(struct node *n, const struct snapfile_info *base, struct fsm **out, struct err *e)
{
	char from[SNAPFILE_PATH_MAX], temp[SNAPFILE_PATH_MAX];
	const struct fsm_options options = { .store.scratch = temp, .max_entry_type = n->o.max_entry_type };
	int rc = check_space(n, base ? base->image_len : 0, e);
	if (rc)
		return rc;
	node_snapshot_temp(n, temp);
	if (base) {
		snapfile_path(n->o.data_dir, base->index, base->term, from);
		rc = snapfile_copy(from, base, false, temp, e);
	}
	if (rc == 0)
		rc = fsm_open(&options, out, e);
	unlink(temp);
	return rc;
}

/* Finds the snapshot to start from among `files`, which are newest first. Returns its position, or `files->count`. */
static size_t choose_snapshot(struct node *n, const struct snapfiles *files, uint64_t time_ms,
                              struct snapfile_info *out)
{
	const raft_index first = wal_first_index(n->wal);
	struct snapfile_info *info = mem_alloc(sizeof(*info));
	size_t chosen = files->count;
	for (size_t i = 0; i < files->count && files->v[i].index + 1 >= first; i++) {
		const struct snapfile *f = &files->v[i];
		if (f->damaged || snapfile_read_named(n->o.data_dir, f->index, f->term, info, NULL) != 0)
			continue;
		*out = *info;
		chosen = i;
		if (info->time_ms <= time_ms)
			break;
	}
	mem_free(info);
	return chosen;
}

static int open_best(struct node *n, struct snapfiles *files, uint64_t time_ms, struct snapfile_info *base,
                     struct fsm **out, struct err *e)
{
	for (;;) {
		const size_t chosen = choose_snapshot(n, files, time_ms, base);
		const bool is_found = chosen < files->count;
		if (wal_first_index(n->wal) == 1 && (!is_found || base->time_ms > time_ms)) {
			base->time_ms = 0;
			return open_copy(n, NULL, out, e);
		}
		if (!is_found)
			return err_set(e, ERR_NOTFOUND, "the log continues no snapshot");
		const int rc = open_copy(n, base, out, e);
		if (rc != ERR_CORRUPT && rc != ERR_NOTFOUND)
			return rc;
		files->v[chosen].damaged = true; /* It may also have been pruned just now. */
	}
}

int node_past_open(struct node *n, uint64_t time_ms, struct fsm **out, uint64_t *base_ms, struct err *e)
{
	struct snapfile_info *base = mem_zalloc(sizeof(*base));
	struct snapfiles files = { 0 };
	int rc = snapfiles_list(n->o.data_dir, &files, e);
	if (rc == 0)
		rc = open_best(n, &files, time_ms, base, out, e);
	*base_ms = base->time_ms;
	snapfiles_fini(&files);
	mem_free(base);
	return rc;
}

int node_past_read(struct node *n, const struct fsm *past, raft_index last, struct entry out[NODE_HISTORY_ENTRIES],
                   size_t *count, struct err *e)
{
	*count = 0;
	int rc = check_space(n, 0, e);
	if (rc == 0)
		rc = wal_read(n->wal, fsm_applied_index(past) + 1, last, PIECE_BYTES, out, NODE_HISTORY_ENTRIES, count,
		              e);
	if (rc == 0 && *count == 0) /* An installed snapshot has replaced the log. */
		return err_set(e, ERR_NOTFOUND, "the log ends early");
	return rc;
}
