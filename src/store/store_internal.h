/* store/store_internal.h - what the files of store/ share. LMDB's names end here. */
#ifndef STORE_STORE_INTERNAL_H
#define STORE_STORE_INTERNAL_H

#include <lmdb.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/fs.h"
#include "store/mark.h"
#include "store/row_cache.h"
#include "store/store.h"

#define STORE_MAXDBS 64
#define STORE_MAXREADERS 766 /* Each of 64 HTTP threads can hold 9; the rest are for lanes and jobs. */
#define STORE_MAP_DEFAULT (UINT64_C(1) << 40)
#define STORE_MAP_MIN (UINT64_C(1) << 24) /* halving stops here */

/* Pages in use. */
struct store_usage {
	uint64_t pages[STORE_DB_COUNT];
	uint64_t lmdb_pages; /* its free list, its list of names, its meta pages */
};

struct store {
	MDB_env *env; /* NULL: closed by a failed store_replace */
	MDB_dbi dbi[STORE_DB_COUNT];
	bool has_db[STORE_DB_COUNT];
	char *dir; /* NULL: scratch or image */
	char *path;
	uint64_t map_asked;   /* bytes */
	uint64_t limit_asked; /* bytes; 0 = from the map */
	store_verify_fn *verifier;
	void (*on_damage)(void *arg, const char *what);
	void *on_damage_arg;
	bool read_only;
	bool sync_commits;
	_Atomic bool dirty;       /* the dirty mark of this run stands */
	_Atomic bool sync_failed; /* final */
	_Atomic bool broken;      /* until it is opened anew */
	pthread_rwlock_t in_use;  /* held shared by sync and copy, alone by replace and close */
	_Atomic uint64_t copy_since_ms;
	_Atomic uint64_t used_bytes, file_bytes, limit_bytes, reserve_bytes, page_bytes;
	_Atomic uint32_t readers;
	_Atomic uint64_t commits_begun; /* see ensure_own_commit */
	struct store_copy *compaction;  /* NULL: none records written keys; apply thread */
	struct store_usage usage;       /* as of the newest commit; apply thread */
	uint64_t length;                /* the file is at least as long; 0 = not looked; apply thread */
	uint64_t written_back;          /* up to here the file was asked to go to the disk; apply thread */
};

enum store_position { STORE_OFF_RECORD, STORE_ON_RECORD, STORE_ON_VERIFIED };

struct store_txn {
	struct store *store;
	MDB_txn *txn;    /* innermost */
	MDB_txn *parent; /* NULL unless a child is open */
	bool writes;
	store_verify_fn *verify;      /* NULL: reads are not verified */
	bool touched[STORE_DB_COUNT]; /* written to by this transaction */
	/* The position of the last access to each database, or NULL. It finds the same key without a search, and a key
	 * on the same page without a descent from the root. */
	MDB_cursor *near[STORE_DB_COUNT];
	uint8_t position[STORE_DB_COUNT]; /* enum store_position, of `near` */
	uint32_t bulk_steps;
	struct row_cache *rows;      /* Set once the transaction is in bulk mode. */
	bool made_dbs;               /* store_create_missing ran: handles live or die with the commit */
	bool had_db[STORE_DB_COUNT]; /* before it did */
	struct err error;
};

struct store_cursor {
	MDB_cursor *cursor; /* NULL: the database is missing, so it is empty */
	struct store_txn *txn;
	enum store_db db;
};

/* Our code for LMDB's or the system's. */
int store_code(int rc);
/* Fills `e` with "<what>: <LMDB's or the system's text>" and returns the code. */
int store_fail(struct err *e, int rc, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* Room as of `t`, to be shown once it is committed. */
int store_measure(struct store_txn *t, struct store_usage *out);
void store_show_usage(struct store *s, const struct store_usage *u);
void store_grow_file(struct store *s); /* after a commit whose usage is shown */

/* meta.c: renumbers the newest commit of a closed file, and extends the file to its last page. */
MUST_CHECK int store_set_txn_id(int fd, const char *path, uint64_t txn_id, struct err *e);

/* copy.c: only while s->compaction is set. */
void store_journal_key(struct store *s, enum store_db db, struct str key);

/* mark.c; durable on return */
MUST_CHECK int store_mark_dirty(const char *dir, struct err *e);
MUST_CHECK int store_mark_clean(const char *dir, uint64_t txn_id, struct err *e);

#endif /* STORE_STORE_INTERNAL_H */
