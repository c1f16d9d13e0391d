/* Compact copies of the database, for snapshots and for compaction.
 *
 * A copy is built record by record in a new file. LMDB's own copy, even with MDB_CP_COMPACT, keeps deleted data: in the
 * unused bytes of a page, and in the separator keys of branch pages. Small commits pace the writeback, so that a sync
 * of the log never waits for much (base/pages.h). */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/pages.h"
#include "store/store_internal.h"

#define COMMIT_BYTES (256u << 10)
#define RECORD_OVERHEAD 10 /* LMDB's node header and index slot */
#define MAP_SLACK (4u << 20)
#define JOURNAL_MAX (64u << 20) /* bounds memory, and the time for which the catch-up delays writes */
#define JOURNAL_HEADER 3        /* u8 database, u16 key length */

struct store_copy {
	struct store *source;
	char *path;
	int fd;
	MDB_env *env;
	MDB_dbi dbi[STORE_DB_COUNT];
	MDB_txn *txn;
	size_t uncommitted_bytes;
	uint64_t flushed_bytes;
	uint64_t txn_id; /* of the source's commit that the copy equals */
	bool is_compaction;

	/* Compaction only; owned by the apply thread. */
	struct buf journal; /* the keys written to the source since the last catch-up */
	const char *abandoned;
	int old_fd;
};

/* ---- writing the new file; these return an LMDB code or an errno ---- */

static int resize_map(struct store_copy *c)
{
	const uint64_t source_bytes = atomic_load(&c->source->file_bytes);
	return mdb_env_set_mapsize(c->env, c->flushed_bytes + source_bytes + source_bytes / 4 + MAP_SLACK);
}

static int create_file(struct store_copy *c)
{
	c->fd = open(c->path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
	int rc = c->fd < 0 ? errno : mdb_env_create(&c->env);
	if (rc == 0)
		rc = mdb_env_set_maxdbs(c->env, STORE_MAXDBS);
	if (rc == 0)
		rc = resize_map(c);
	if (rc == 0)
		rc = mdb_env_open(c->env, c->path, MDB_NOSUBDIR | MDB_NOLOCK | MDB_NOSYNC, 0600);
	if (rc == 0)
		rc = mdb_txn_begin(c->env, NULL, 0, &c->txn);
	for (int db = 0; rc == 0 && db < STORE_DB_COUNT; db++) {
		if (c->source->has_db[db])
			rc = mdb_dbi_open(c->txn, store_db_name((enum store_db)db), MDB_CREATE, &c->dbi[db]);
	}
	return rc;
}

/* LMDB writes many pages at once, but a file that becomes the database must be cached page by page (base/pages.h). */
static int extend_file(struct store_copy *c)
{
	const off_t end = lseek(c->fd, 0, SEEK_END);
	if (end < 0)
		return errno;
	const uint64_t bytes = c->uncommitted_bytes / PAGES_BYTES * PAGES_BYTES;
	return pages_write_zeros(c->fd, (uint64_t)end, (uint64_t)end + bytes);
}

static int commit(struct store_copy *c)
{
	int rc = c->is_compaction ? extend_file(c) : 0;
	if (rc)
		return rc;
	rc = mdb_txn_commit(c->txn);
	c->txn = NULL;
	c->uncommitted_bytes = 0;
	if (rc)
		return rc;
	const off_t end = lseek(c->fd, 0, SEEK_END);
	if (end < 0)
		return errno;
	const uint64_t from = c->flushed_bytes;
	c->flushed_bytes = (uint64_t)end;
	return pages_hand_over_new(c->fd, from, c->flushed_bytes);
}

/* Appends records until a commit is due. Returns MDB_NOTFOUND after the last one. */
static int append_batch(struct store_copy *c, MDB_cursor *from, MDB_dbi dbi)
{
	const uint64_t value_max = atomic_load(&c->source->file_bytes) + MAP_SLACK;
	MDB_cursor *to; /* closed with the transaction */
	int rc = mdb_cursor_open(c->txn, dbi, &to);
	while (rc == 0 && c->uncommitted_bytes < COMMIT_BYTES) {
		MDB_val key, value;
		rc = mdb_cursor_get(from, &key, &value, MDB_NEXT);
		if (rc)
			break;
		c->uncommitted_bytes += RECORD_OVERHEAD + key.mv_size + value.mv_size;
		rc = value.mv_size > value_max ? MDB_BAD_VALSIZE : mdb_cursor_put(to, &key, &value, MDB_APPEND);
	}
	/* Only a corrupt source has keys out of order, or impossible lengths. */
	return rc == MDB_KEYEXIST || rc == MDB_BAD_VALSIZE ? MDB_CORRUPTED : rc;
}

static int copy_database(struct store_copy *c, MDB_txn *source, int db)
{
	MDB_cursor *from;
	int rc = mdb_cursor_open(source, c->source->dbi[db], &from);
	if (rc)
		return rc;
	while (rc == 0) {
		rc = append_batch(c, from, c->dbi[db]);
		if (rc == 0)
			rc = commit(c);
		if (rc == 0)
			rc = mdb_txn_begin(c->env, NULL, 0, &c->txn);
	}
	mdb_cursor_close(from);
	return rc == MDB_NOTFOUND ? 0 : rc;
}

static int copy_all(struct store_copy *c, MDB_txn *source)
{
	int rc = create_file(c);
	for (int db = 0; rc == 0 && db < STORE_DB_COUNT; db++)
		rc = c->source->has_db[db] ? copy_database(c, source, db) : 0;
	return rc ? rc : commit(c);
}

static int copy_key(struct store_copy *c, MDB_txn *source, int db, MDB_val key)
{
	MDB_val value;
	int rc = mdb_get(source, c->source->dbi[db], &key, &value);
	if (rc == 0)
		return mdb_put(c->txn, c->dbi[db], &key, &value, 0);
	if (rc == MDB_NOTFOUND)
		rc = mdb_del(c->txn, c->dbi[db], &key, NULL);
	return rc == MDB_NOTFOUND ? 0 : rc;
}

/* The journal holds keys only, so a write that was aborted or already copied does no harm. */
static int copy_journal(struct store_copy *c, MDB_txn *source)
{
	int rc = resize_map(c);
	if (rc == 0)
		rc = mdb_txn_begin(c->env, NULL, 0, &c->txn);
	for (size_t at = 0; rc == 0 && at < c->journal.len;) {
		uint8_t *item = c->journal.data + at;
		const MDB_val key = { get_le16(item + 1), item + JOURNAL_HEADER };
		rc = copy_key(c, source, item[0], key);
		at += JOURNAL_HEADER + key.mv_size;
	}
	buf_clear(&c->journal);
	return rc ? rc : commit(c);
}

/* ---- copies ---- */

static struct store_copy *copy_new(struct store *s, const char *path)
{
	struct store_copy *c = mem_alloc(sizeof(*c));
	*c = (struct store_copy){ .source = s, .path = mem_strdup(path), .fd = -1, .old_fd = -1 };
	return c;
}

static void close_env(struct store_copy *c)
{
	mdb_txn_abort(c->txn);
	mdb_env_close(c->env);
	c->txn = NULL;
	c->env = NULL;
}

static void copy_free(struct store_copy *c)
{
	close_env(c);
	if (c->fd >= 0)
		close(c->fd);
	if (c->old_fd >= 0)
		close(c->old_fd);
	buf_fini(&c->journal);
	mem_free(c->path);
	mem_free(c);
}

/* Runs `step` on the source's newest commit. */
static int read_source(struct store_copy *c, int (*step)(struct store_copy *, MDB_txn *), struct err *e)
{
	struct store_txn *t;
	int rc = store_begin_read(c->source, &t, e);
	if (rc)
		return rc;
	c->txn_id = store_txn_id(t);
	rc = step(c, t->txn);
	store_abort(t);
	return rc ? store_fail(e, rc, "cannot copy %s to %s", c->source->path, c->path) : 0;
}

static int fill(struct store_copy *c, struct err *e)
{
	struct store *s = c->source;
	pthread_rwlock_rdlock(&s->in_use);
	atomic_store(&s->copy_since_ms, clock_mono_ms());
	const int rc = read_source(c, copy_all, e);
	atomic_store(&s->copy_since_ms, 0);
	pthread_rwlock_unlock(&s->in_use);
	return rc;
}

static int seal(struct store_copy *c, struct err *e)
{
	close_env(c);
	return store_set_txn_id(c->fd, c->path, c->txn_id, e);
}

int store_copy(struct store *s, const char *path, struct err *e)
{
	struct store_copy *c = copy_new(s, path);
	int rc = fill(c, e);
	if (rc == 0)
		rc = seal(c, e);
	copy_free(c);
	return rc;
}

/* ---- compaction ---- */

static int sync_file(struct store_copy *c, struct err *e)
{
	return fdatasync(c->fd) == 0 ? 0 : fs_error(e, errno, "sync", c->path);
}

struct store_copy *store_compact_begin(struct store *s, const char *path)
{
	assert(!s->compaction);
	s->compaction = copy_new(s, path);
	s->compaction->is_compaction = true;
	return s->compaction;
}

void store_compact_stop(struct store *s, const char *reason)
{
	if (s->compaction)
		s->compaction->abandoned = reason;
	s->compaction = NULL;
}

void store_journal_key(struct store *s, enum store_db db, struct str key)
{
	struct buf *journal = &s->compaction->journal;
	uint8_t header[JOURNAL_HEADER] = { (uint8_t)db };
	put_le16(header + 1, (uint16_t)key.len);
	buf_put(journal, header, sizeof(header));
	buf_put(journal, key.p, key.len);
	if (journal->len > JOURNAL_MAX)
		store_compact_stop(s, "too many concurrent writes");
}

int store_compact_copy(struct store_copy *c, struct err *e)
{
	const int rc = fill(c, e);
	return rc ? rc : sync_file(c, e);
}

int store_compact_catch_up(struct store_copy *c, struct err *e)
{
	if (c->abandoned)
		return err_set(e, ERR_CLOSED, "compaction was abandoned: %s", c->abandoned);
	const int rc = read_source(c, copy_journal, e);
	return rc ? rc : sync_file(c, e);
}

int store_compact_switch(struct store_copy *c, struct err *e)
{
	struct store *s = c->source;
	assert(s->compaction == c && c->journal.len == 0);
	if (store_has_lost_sync(s))
		return err_set(e, ERR_IO, "%s is no longer trusted", s->path);
	int rc = seal(c, e);
	if (rc == 0)
		rc = sync_file(c, e);
	if (rc)
		return rc;
	/* Freeing a large file is slow. This descriptor defers it until readers no longer wait. */
	c->old_fd = open(s->path, O_RDONLY | O_CLOEXEC);
	return store_replace(s, c->path, e);
}

void store_compact_free(struct store_copy *c)
{
	if (!c)
		return;
	unlink(c->path);
	copy_free(c);
}
