/* Digests: per database the sum, mod 2^64, of XXH3-64 over each record's length-prefixed key and value.
 *
 * A sum, so that it is kept up by adding what is written and subtracting what it replaces, in any order. fsm_meta is
 * rewritten with every batch, so its two records that count are hashed when the digest is asked for; txid differs
 * between nodes by nature (batches are cut differently) and is left out. x_meta holds the digests themselves. */
#include <inttypes.h>
#include <string.h>
#include <xxhash.h>

#include "base/mem.h"
#include "fsm/fsm_internal.h"

#define COPIED_MAX 4096 /* bytes of a value that is hashed in one piece with its key; a larger one in place */

uint64_t fsm_hash(struct str bytes)
{
	return XXH3_64bits(bytes.p ? bytes.p : "", bytes.len);
}

/* Of the two as one text. */
static uint64_t hash_both(struct str a, struct str b)
{
	XXH3_state_t *s = XXH3_createState();
	if (!s)
		mem_exhausted(sizeof(s));
	(void)XXH3_64bits_reset(s); /* fails for NULL only, as the next two */
	(void)XXH3_64bits_update(s, a.p, a.len);
	(void)XXH3_64bits_update(s, b.p, b.len);
	const uint64_t hash = XXH3_64bits_digest(s);
	(void)XXH3_freeState(s);
	return hash;
}

uint64_t digest_of(struct str key, struct str value)
{
	char bytes[4 + STORE_KEY_MAX + 4 + COPIED_MAX];
	if (key.len > STORE_KEY_MAX)
		return 0; /* read from a damaged page */
	const size_t head = 4 + key.len + 4;
	put_le32(bytes, (uint32_t)key.len);
	memcpy(bytes + 4, key.p, key.len);
	put_le32(bytes + 4 + key.len, (uint32_t)value.len);
	if (value.len > COPIED_MAX)
		return hash_both((struct str){ bytes, head }, value);
	if (value.len > 0)
		memcpy(bytes + head, value.p, value.len);
	return XXH3_64bits(bytes, head + value.len);
}

/* This runs for every entry. Empty databases add nothing, so releases with more databases agree. */
void digest_checkpoint(const struct fsm_state *s, struct fsm_checkpoints *into)
{
	uint64_t sum = 0;
	for (uint64_t db = 0; db < STORE_DB_COUNT; db++)
		sum += s->digest[db] * (2 * db + 1);
	into->slots[fsm_checkpoint_slot(s->applied)] = (struct fsm_checkpoint){ s->applied, s->term, sum };
}

void fsm_get_checkpoints(struct fsm *f, struct fsm_checkpoints *out)
{
	pthread_mutex_lock(&f->checkpoints_lock);
	*out = f->checkpoints;
	pthread_mutex_unlock(&f->checkpoints_lock);
}

bool digest_leaves_out(enum store_db db, struct str key)
{
	return db == STORE_X_META || (db == STORE_FSM_META && str_is(key, "txid"));
}

static int sum_db(struct store_txn *txn, enum store_db db, uint64_t *sum)
{
	struct store_cursor *c;
	struct str k, v;
	int rc = store_cursor_open(txn, db, &c);
	if (rc)
		return rc;
	*sum = 0;
	for (rc = store_cursor_seek(c, (struct str){ NULL, 0 }, &k, &v); rc == 0; rc = store_cursor_next(c, &k, &v))
		if (!digest_leaves_out(db, k))
			*sum += digest_of(k, v);
	store_cursor_close(c);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* Trailing empty databases are left out, so a release that does not know them computes the same total. */
static void add_up(struct fsm_digest *d)
{
	uint8_t b[8 * STORE_DB_COUNT];
	int count = STORE_DB_COUNT;
	while (count > fsm_formats[FSM_FORMAT_1].db_count && d->db[count - 1] == 0)
		count--;
	for (int db = 0; db < count; db++)
		put_le64(b + 8 * db, d->db[db]);
	d->total = XXH3_64bits(b, 8 * (size_t)count);
}

int fsm_get_digest(struct store_txn *txn, struct fsm_digest *out)
{
	struct fsm_digest d = { 0 };
	struct fsm_state s;
	int rc = fsm_state_load(txn, &s);
	if (rc == 0) {
		memcpy(d.db, s.digest, sizeof(d.db));
		rc = sum_db(txn, STORE_FSM_META, &d.db[STORE_FSM_META]);
	}
	if (rc)
		return rc;
	d.index = s.applied;
	add_up(&d);
	*out = d;
	return 0;
}

int fsm_count_digest(struct store_txn *txn, struct fsm_digest *out)
{
	struct fsm_digest d = { 0 };
	struct fsm_state s;
	int rc = fsm_state_load(txn, &s);
	for (int db = 0; rc == 0 && db < STORE_DB_COUNT; db++)
		if (db != STORE_X_META)
			rc = sum_db(txn, (enum store_db)db, &d.db[db]);
	if (rc)
		return rc;
	d.index = s.applied;
	add_up(&d);
	*out = d;
	return 0;
}

int fsm_scrub(struct store_txn *txn, enum store_db db, struct err *e)
{
	struct fsm_state s;
	uint64_t sum = 0;
	if (db == STORE_FSM_META || db == STORE_X_META)
		return 0;
	int rc = fsm_state_load(txn, &s);
	if (rc == 0)
		rc = sum_db(txn, db, &sum);
	if (rc)
		return err_set(e, rc, "bucket %s: %s", store_db_name(db), store_txn_error(txn)->msg);
	if (sum != s.digest[db])
		return err_set(e, ERR_CORRUPT,
		               "bucket %s is corrupt: at index %" PRIu64 " its digest is %016" PRIx64
		               ", expected %016" PRIx64,
		               store_db_name(db), s.applied, sum, s.digest[db]);
	return 0;
}

int fsm_scrub_image(const char *path, struct err *e)
{
	struct store *image;
	struct store_txn *txn;
	int rc = store_open_image(path, &image, e);
	if (rc)
		return rc;
	rc = store_begin_read(image, &txn, e);
	if (rc == 0) {
		for (int db = 0; rc == 0 && db < STORE_DB_COUNT; db++)
			rc = fsm_scrub(txn, (enum store_db)db, e);
		store_abort(txn);
	}
	const int closed = store_close(image, false, rc ? NULL : e);
	return rc ? rc : closed;
}
