/* Transactions, records, cursors. */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "store/store_internal.h"

/* LMDB's own two databases, which hold the free list and the names of ours. */
#define DBI_FREE 0
#define DBI_MAIN 1
#define STEPS_MAX 6   /* A search within a page costs about as much as this many steps. */
#define BULK_STEPS 16 /* After this many steps, a row cache and read cursors pay for their allocation. */

static int fail(struct store_txn *t, int rc, const char *what, enum store_db db)
{
	const int code =
	    store_fail(&t->error, rc, "%s: cannot %s database %s", t->store->path, what, store_db_name(db));
	if (code == ERR_CORRUPT && t->store->on_damage)
		t->store->on_damage(t->store->on_damage_arg, t->error.msg);
	return code;
}

static MDB_val val_of(struct str s)
{
	return (MDB_val){ s.len, (void *)(uintptr_t)s.p };
}

static struct str str_of_val(const MDB_val *v)
{
	return (struct str){ v->mv_data, v->mv_size };
}

static bool is_key(struct str key)
{
	return key.len > 0 && key.len <= STORE_KEY_MAX;
}

static void forget_place(struct store_txn *t, enum store_db db)
{
	if (t->near[db])
		mdb_cursor_close(t->near[db]);
	t->near[db] = NULL;
	t->position[db] = STORE_OFF_RECORD;
}

static void forget_places(struct store_txn *t)
{
	for (int db = 0; db < STORE_DB_COUNT; db++)
		forget_place(t, (enum store_db)db);
}

/* LMDB closes the cursors of a write transaction itself. */
static void end_bulk_reads(struct store_txn *t)
{
	t->bulk_steps = 0;
	if (!t->rows)
		return;
	if (!t->writes)
		forget_places(t);
	row_cache_free(t->rows);
	t->rows = NULL;
}

/* ---- reading ---- */

static struct store_txn *txn_new(struct store *s, MDB_txn *txn, bool writes)
{
	struct store_txn *t = mem_zalloc(sizeof(*t));
	t->store = s;
	t->txn = txn;
	t->writes = writes;
	store_verify_reads(t, writes);
	return t;
}

/* mdb_txn_renew0 reads the newest transaction id, and then copies that id's meta page without checking it again. The
 * second commit after that id overwrites the page. A reader that is preempted in between would keep the old id, but see
 * a page that is half written, or a commit that other readers cannot see yet.
 *
 * A commit that was already under way writes the other page. So the transaction is renewed only if another commit has
 * begun since `commits_begun` was read, and it never waits for the writer. Returns LMDB's code. */
static int ensure_own_commit(struct store *s, MDB_txn *txn, uint64_t commits_begun)
{
	for (;;) {
		atomic_thread_fence(memory_order_acquire); /* Read the counter after the meta page. */
		const uint64_t now_begun = atomic_load(&s->commits_begun);
		if (now_begun == commits_begun)
			return 0;
		commits_begun = now_begun;
		mdb_txn_reset(txn);
		const int rc = mdb_txn_renew(txn);
		if (rc)
			return rc;
	}
}

int store_begin_read(struct store *s, struct store_txn **out, struct err *e)
{
	MDB_txn *txn = NULL;
	if (!s->env)
		return err_set(e, ERR_CLOSED, "%s: not open", s->path);
	const uint64_t commits_begun = atomic_load(&s->commits_begun);
	int rc = mdb_txn_begin(s->env, NULL, MDB_RDONLY, &txn);
	if (rc == 0)
		rc = ensure_own_commit(s, txn, commits_begun);
	if (rc) {
		mdb_txn_abort(txn);
		return store_fail(e, rc, "%s: cannot begin reading", s->path);
	}
	*out = txn_new(s, txn, false);
	atomic_fetch_add(&s->readers, 1);
	return 0;
}

void store_reset_read(struct store_txn *t)
{
	assert(!t->writes);
	end_bulk_reads(t);
	mdb_txn_reset(t->txn);
}

int store_renew_read(struct store_txn *t, struct err *e)
{
	assert(!t->writes);
	const uint64_t commits_begun = atomic_load(&t->store->commits_begun);
	int rc = mdb_txn_renew(t->txn);
	if (rc == 0)
		rc = ensure_own_commit(t->store, t->txn, commits_begun);
	return rc ? store_fail(e, rc, "%s: cannot renew a read transaction", t->store->path) : 0;
}

/* ---- writing ---- */

int store_begin_write(struct store *s, struct store_txn **out, struct err *e)
{
	MDB_txn *txn;
	int rc;
	assert(!s->read_only);
	if (!s->env)
		return err_set(e, ERR_CLOSED, "%s: not open", s->path);
	if (atomic_load(&s->sync_failed))
		return err_set(e, ERR_IO, "%s: an earlier sync failed", s->path);
	if (s->dir && !atomic_load(&s->dirty)) {
		rc = store_mark_dirty(s->dir, e);
		if (rc)
			return rc;
		/* Another thread may have found damage and removed the old mark while this one was being written. */
		if (atomic_load(&s->sync_failed)) {
			rc = store_mark_remove(s->dir, e);
			return rc ? rc : err_set(e, ERR_IO, "%s: it is damaged", s->path);
		}
		atomic_store(&s->dirty, true);
	}
	rc = mdb_txn_begin(s->env, NULL, 0, &txn);
	if (rc)
		return store_fail(e, rc, "%s: cannot begin writing", s->path);
	*out = txn_new(s, txn, true);
	return 0;
}

int store_begin_child(struct store_txn *t)
{
	MDB_txn *child;
	assert(t->writes && !t->parent);
	forget_places(t); /* a child would copy each cursor */
	int rc = mdb_txn_begin(t->store->env, t->txn, 0, &child);
	if (rc)
		return store_fail(&t->error, rc, "%s: cannot begin a child transaction", t->store->path);
	t->parent = t->txn;
	t->txn = child;
	return 0;
}

int store_commit_child(struct store_txn *t)
{
	assert(t->parent);
	int rc = mdb_txn_commit(t->txn); /* frees the child in any case */
	t->txn = t->parent;
	t->parent = NULL;
	return rc ? store_fail(&t->error, rc, "%s: cannot commit a child transaction", t->store->path) : 0;
}

void store_abort_child(struct store_txn *t)
{
	assert(t->parent);
	row_cache_clear(t->rows);
	mdb_txn_abort(t->txn);
	t->txn = t->parent;
	t->parent = NULL;
}

static void forget_made_dbs(struct store_txn *t)
{
	if (t->made_dbs)
		memcpy(t->store->has_db, t->had_db, sizeof(t->had_db));
}

/* LMDB does not say so when it happens, only to whoever comes next. */
static bool refuses_everything(struct store *s)
{
	MDB_txn *probe;
	int rc = mdb_txn_begin(s->env, NULL, MDB_RDONLY, &probe);
	if (rc == 0)
		mdb_txn_abort(probe);
	return rc == MDB_PANIC;
}

int store_commit(struct store_txn *t, struct err *e)
{
	struct store *s = t->store;
	struct store_usage usage = { 0 };
	assert(t->writes && !t->parent);
	int rc = store_measure(t, &usage);
	if (rc) {
		if (e)
			*e = t->error;
		store_abort(t);
		return rc;
	}
	end_bulk_reads(t);
	atomic_fetch_add(&s->commits_begun, 1);
	rc = mdb_txn_commit(t->txn);
	if (rc) {
		forget_made_dbs(t);
		/* LMDB says EIO also when a write was cut short. */
		rc = store_fail(e, rc, rc == EIO ? "%s: cannot commit; is the disk full?" : "%s: cannot commit",
		                s->path);
		if (refuses_everything(s))
			atomic_store(&s->broken, true);
	} else {
		store_show_usage(s, &usage);
		store_grow_file(s);
		if (s->sync_commits)
			rc = store_sync(s, e);
	}
	mem_free(t);
	return rc;
}

void store_abort(struct store_txn *t)
{
	if (!t)
		return;
	if (t->parent)
		store_abort_child(t);
	end_bulk_reads(t);
	mdb_txn_abort(t->txn);
	if (!t->writes)
		atomic_fetch_sub(&t->store->readers, 1);
	forget_made_dbs(t);
	mem_free(t);
}

bool store_is_complete(const struct store *s)
{
	for (int db = 0; db < STORE_DB_COUNT; db++)
		if (!s->has_db[db])
			return false;
	return true;
}

int store_create_missing(struct store_txn *t)
{
	struct store *s = t->store;
	assert(t->writes && !t->parent && !t->made_dbs);
	memcpy(t->had_db, s->has_db, sizeof(t->had_db));
	t->made_dbs = true;
	for (int db = 0; db < STORE_DB_COUNT; db++) {
		if (s->has_db[db])
			continue;
		int rc = mdb_dbi_open(t->txn, store_db_name((enum store_db)db), MDB_CREATE, &s->dbi[db]);
		if (rc)
			return fail(t, rc, "create", (enum store_db)db);
		s->has_db[db] = true;
	}
	return 0;
}

uint64_t store_txn_id(const struct store_txn *t)
{
	return mdb_txn_id(t->txn);
}

const struct err *store_txn_error(const struct store_txn *t)
{
	return &t->error;
}

/* ---- verified reads ---- */

void store_set_verifier(struct store *s, store_verify_fn *verify)
{
	s->verifier = verify;
}

void store_on_damage(struct store *s, void (*hook)(void *arg, const char *what), void *arg)
{
	s->on_damage = hook;
	s->on_damage_arg = arg;
}

void store_verify_reads(struct store_txn *t, bool on)
{
	t->verify = on ? t->store->verifier : NULL;
}

int store_report_damage(struct store_txn *t, enum store_db db, const char *what)
{
	err_set(&t->error, ERR_CORRUPT, "bucket %s is corrupt: %s", store_db_name(db), what);
	if (t->store->on_damage)
		t->store->on_damage(t->store->on_damage_arg, t->error.msg);
	return ERR_CORRUPT;
}

/* Returns a record that a walk has reached. `key` and `value` may be NULL. */
static int yield_record(struct store_txn *t, enum store_db db, struct str k, struct str v, struct str *key,
                        struct str *value)
{
	if (key)
		*key = k;
	if (value)
		*value = v;
	return t->verify ? t->verify(t, db, k, &v) : 0;
}

/* ---- records ---- */

/* `*out` is NULL in a child transaction, and in a read transaction until it reads in bulk. */
static int place_of(struct store_txn *t, enum store_db db, MDB_cursor **out)
{
	int rc = 0;
	if (!t->near[db] && (t->writes ? !t->parent : t->rows != NULL))
		rc = mdb_cursor_open(t->txn, t->store->dbi[db], &t->near[db]);
	*out = t->near[db];
	return rc;
}

static bool is_on_key(struct store_txn *t, enum store_db db, struct str key)
{
	MDB_val at;
	return t->position[db] != STORE_OFF_RECORD && mdb_cursor_get(t->near[db], &at, NULL, MDB_GET_CURRENT) == 0 &&
	       str_eq(str_of_val(&at), key);
}

/* Loops mostly read keys that count up in one of their last two bytes, so try the next few records first. */
static int seek(struct store_txn *t, enum store_db db, struct str key, MDB_val *value)
{
	MDB_cursor *c = t->near[db];
	MDB_val at;
	if (t->position[db] != STORE_OFF_RECORD && mdb_cursor_get(c, &at, value, MDB_GET_CURRENT) == 0 &&
	    at.mv_size == key.len && key.len >= 2 && memcmp(at.mv_data, key.p, key.len - 2) == 0) {
		int steps = get_be16(key.p + key.len - 2) - get_be16((const char *)at.mv_data + key.len - 2);
		if (steps == 0)
			return 0;
		steps = steps % 256 ? steps : steps / 256;
		while (steps > 0 && steps <= STEPS_MAX && mdb_cursor_get(c, &at, value, MDB_NEXT) == 0)
			steps--;
		t->position[db] = STORE_ON_RECORD;
		if (steps == 0 && str_eq(str_of_val(&at), key))
			return 0;
	}
	at = val_of(key);
	const int rc = mdb_cursor_get(c, &at, value, MDB_SET);
	t->position[db] = rc == 0 ? STORE_ON_RECORD : STORE_OFF_RECORD;
	return rc;
}

/* A missing record is a value whose `p` is NULL. */
static int read_record(struct store_txn *t, enum store_db db, struct str key, struct str *value)
{
	MDB_val k = val_of(key), v = { 0 };
	MDB_cursor *near;
	int rc = place_of(t, db, &near);
	if (rc == 0)
		rc = near ? seek(t, db, key, &v) : mdb_get(t->txn, t->store->dbi[db], &k, &v);
	if (rc && rc != MDB_NOTFOUND)
		return fail(t, rc, "read", db);
	*value = (struct str){ 0 };
	if (rc == 0)
		*value = str_of_val(&v);
	if (!t->verify || t->position[db] == STORE_ON_VERIFIED)
		return 0;
	rc = t->verify(t, db, key, value->p ? value : NULL);
	if (rc == 0 && t->position[db] == STORE_ON_RECORD)
		t->position[db] = STORE_ON_VERIFIED;
	if (rc == 0 && t->rows)
		row_cache_add(t->rows, db, key, *value);
	return rc;
}

void store_request_bulk(struct store_txn *t)
{
	if (!t->rows && ++t->bulk_steps == BULK_STEPS)
		t->rows = row_cache_new(t->writes);
}

int store_get(struct store_txn *t, enum store_db db, struct str key, struct str *value)
{
	struct str found = { 0 };
	if (!is_key(key) || !t->store->has_db[db])
		return ERR_NOTFOUND;
	const int rc = t->rows && row_cache_get(t->rows, db, key, &found) ? 0 : read_record(t, db, key, &found);
	if (rc || !found.p)
		return rc ? rc : ERR_NOTFOUND;
	*value = found;
	return 0;
}

static void note_write(struct store_txn *t, enum store_db db, struct str key)
{
	t->touched[db] = true;
	row_cache_remove(t->rows, db, key);
	if (t->store->compaction)
		store_journal_key(t->store, db, key);
}

static int put(struct store_txn *t, enum store_db db, struct str key, struct str value, unsigned flags)
{
	MDB_val k = val_of(key), v = val_of(value);
	assert(t->writes);
	if (!is_key(key) || !t->store->has_db[db])
		return fail(t, MDB_BAD_VALSIZE, "write", db);
	note_write(t, db, key);
	MDB_cursor *near;
	int rc = place_of(t, db, &near);
	if (!flags && is_on_key(t, db, key))
		flags = MDB_CURRENT;
	if (rc == 0)
		rc = near ? mdb_cursor_put(near, &k, &v, flags) : mdb_put(t->txn, t->store->dbi[db], &k, &v, flags);
	t->position[db] = near && rc == 0 ? STORE_ON_RECORD : STORE_OFF_RECORD;
	if (rc == MDB_KEYEXIST)
		return ERR_EXISTS;
	return rc ? fail(t, rc, "write", db) : 0;
}

int store_put(struct store_txn *t, enum store_db db, struct str key, struct str value)
{
	return put(t, db, key, value, 0);
}

int store_put_new(struct store_txn *t, enum store_db db, struct str key, struct str value)
{
	return put(t, db, key, value, MDB_NOOVERWRITE);
}

int store_del(struct store_txn *t, enum store_db db, struct str key)
{
	MDB_val k = val_of(key);
	assert(t->writes);
	if (!is_key(key) || !t->store->has_db[db])
		return ERR_NOTFOUND;
	note_write(t, db, key);
	if (!is_on_key(t, db, key))
		forget_place(t, db);
	const int rc = t->near[db] ? mdb_cursor_del(t->near[db], 0) : mdb_del(t->txn, t->store->dbi[db], &k, NULL);
	forget_place(t, db);
	if (rc == MDB_NOTFOUND)
		return ERR_NOTFOUND;
	return rc ? fail(t, rc, "delete from", db) : 0;
}

int store_count(struct store_txn *t, enum store_db db, uint64_t *records)
{
	MDB_stat st;
	if (!t->store->has_db[db]) {
		*records = 0;
		return 0;
	}
	int rc = mdb_stat(t->txn, t->store->dbi[db], &st);
	if (rc)
		return fail(t, rc, "count", db);
	*records = st.ms_entries;
	return 0;
}

static int find(MDB_cursor *c, struct str from, bool past, MDB_val *k, MDB_val *v)
{
	*k = val_of(from);
	int rc = mdb_cursor_get(c, k, v, from.len ? MDB_SET_RANGE : MDB_FIRST);
	if (rc == 0 && past && str_eq(str_of_val(k), from))
		rc = mdb_cursor_get(c, k, v, MDB_NEXT);
	return rc;
}

int store_find(struct store_txn *t, enum store_db db, struct str from, bool past, struct str *key, struct str *value)
{
	MDB_val k, v;
	MDB_cursor *near, *own = NULL;
	if (!t->store->has_db[db])
		return ERR_NOTFOUND;
	int rc = place_of(t, db, &near);
	if (rc == 0 && !near)
		rc = mdb_cursor_open(t->txn, t->store->dbi[db], &own);
	if (rc == 0)
		rc = find(near ? near : own, from, past, &k, &v);
	t->position[db] = STORE_OFF_RECORD;
	if (own)
		mdb_cursor_close(own);
	if (rc == MDB_NOTFOUND)
		return ERR_NOTFOUND;
	if (rc)
		return fail(t, rc, "walk", db);
	return yield_record(t, db, str_of_val(&k), str_of_val(&v), key, value);
}

/* ---- cursors ---- */

int store_cursor_open(struct store_txn *t, enum store_db db, struct store_cursor **out)
{
	MDB_cursor *cursor = NULL;
	if (t->store->has_db[db]) {
		int rc = mdb_cursor_open(t->txn, t->store->dbi[db], &cursor);
		if (rc)
			return fail(t, rc, "walk", db);
	}
	struct store_cursor *c = mem_alloc(sizeof(*c));
	*c = (struct store_cursor){ .cursor = cursor, .txn = t, .db = db };
	*out = c;
	return 0;
}

void store_cursor_close(struct store_cursor *c)
{
	if (!c)
		return;
	if (c->cursor)
		mdb_cursor_close(c->cursor);
	mem_free(c);
}

static int cursor_get(struct store_cursor *c, MDB_cursor_op op, struct str from, struct str *key, struct str *value)
{
	MDB_val k = val_of(from), v;
	if (!c->cursor)
		return ERR_NOTFOUND;
	int rc = mdb_cursor_get(c->cursor, &k, &v, op);
	if (rc == MDB_NOTFOUND)
		return ERR_NOTFOUND;
	if (rc)
		return fail(c->txn, rc, "walk", c->db);
	return yield_record(c->txn, c->db, str_of_val(&k), str_of_val(&v), key, value);
}

int store_cursor_seek(struct store_cursor *c, struct str from, struct str *key, struct str *value)
{
	return cursor_get(c, from.len ? MDB_SET_RANGE : MDB_FIRST, from, key, value);
}

int store_cursor_next(struct store_cursor *c, struct str *key, struct str *value)
{
	return cursor_get(c, MDB_NEXT, (struct str){ NULL, 0 }, key, value);
}

/* ---- room ---- */

static int add_pages(struct store_txn *t, MDB_dbi dbi, uint64_t *pages)
{
	MDB_stat st;
	int rc = mdb_stat(t->txn, dbi, &st);
	if (rc)
		return store_fail(&t->error, rc, "%s: cannot count pages", t->store->path);
	*pages += st.ms_branch_pages + st.ms_leaf_pages + st.ms_overflow_pages;
	return 0;
}

/* Every page in use belongs to one database's tree, or is one of the two meta pages: constant time, no walk over the
 * free list. A commit asks only those it wrote to. */
int store_measure(struct store_txn *t, struct store_usage *out)
{
	*out = t->store->usage;
	out->lmdb_pages = 2;
	int rc = add_pages(t, DBI_FREE, &out->lmdb_pages);
	if (rc == 0)
		rc = add_pages(t, DBI_MAIN, &out->lmdb_pages);
	for (int db = 0; rc == 0 && db < STORE_DB_COUNT; db++) {
		if (t->writes && !t->touched[db])
			continue;
		out->pages[db] = 0;
		if (t->store->has_db[db])
			rc = add_pages(t, t->store->dbi[db], &out->pages[db]);
	}
	return rc;
}
