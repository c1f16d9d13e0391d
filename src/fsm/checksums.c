/* Per-record checksums, from format 2 on.
 *
 * The scrub finds a damaged record only on its next round. Until then a request could copy the damage into a log entry,
 * or a broker could delete data by it. So apply, the controllers, requests and watches verify each record that they
 * read, and also that a missing record has no checksum.
 *
 *   x_checksums   record key, u8 database -> u64 digest_of(key, value)
 *
 * The database comes last so that the checksums of one topic share a page. */
#include <string.h>

#include "fsm/fsm_internal.h"

#define CHECKSUM_SIZE 8
#define MATCHED_SLOTS 4096

/* The format from which the records of each database have checksums. Indexes only point to these records, and apply
 * compares what it reads of `assignments` with x_topic. An addition takes a new format with a backfill. */
static const enum fsm_format covered_since[STORE_DB_COUNT] = {
	[STORE_TOPICS] = FSM_FORMAT_2,     [STORE_X_TOPIC] = FSM_FORMAT_2,    [STORE_X_LABELS] = FSM_FORMAT_2,
	[STORE_X_REPLICAS] = FSM_FORMAT_2, [STORE_MEMBERS] = FSM_FORMAT_2,    [STORE_X_MEMBER] = FSM_FORMAT_2,
	[STORE_USERS] = FSM_FORMAT_2,      [STORE_REMOTES] = FSM_FORMAT_2,    [STORE_X_POLICIES] = FSM_FORMAT_2,
	[STORE_X_RECOVERY] = FSM_FORMAT_2, [STORE_X_HELD] = FSM_FORMAT_2,     [STORE_X_INVENTORY] = FSM_FORMAT_2,
	[STORE_X_BROKER] = FSM_FORMAT_2,   [STORE_X_TOKENS] = FSM_FORMAT_2,   [STORE_X_RESUMED] = FSM_FORMAT_2,
	[STORE_SCHEMAS] = FSM_FORMAT_9,    [STORE_X_SETTINGS] = FSM_FORMAT_9, [STORE_X_CONTROL] = FSM_FORMAT_9,
};

/* Empty if the record has no checksum. */
static struct str checksum_key(char out[STORE_KEY_MAX], enum store_db db, struct str key)
{
	if (!covered_since[db] || key.len >= STORE_KEY_MAX)
		return STR_LIT("");
	memcpy(out, key.p, key.len);
	out[key.len] = (char)db;
	return (struct str){ out, key.len + 1 };
}

int checksum_put(struct apply *a, enum store_db db, struct str key, uint64_t hash)
{
	char bytes[STORE_KEY_MAX], value[CHECKSUM_SIZE];
	const struct str at = checksum_key(bytes, db, key);
	if (at.len == 0 || format_of(a) < covered_since[db])
		return 0;
	put_le64(value, hash);
	return fsm_put(a, STORE_X_CHECKSUMS, at, (struct str){ value, sizeof(value) }, PUT_QUIET);
}

int checksum_del(struct apply *a, enum store_db db, struct str key)
{
	char bytes[STORE_KEY_MAX];
	const struct str at = checksum_key(bytes, db, key);
	return at.len ? fsm_del(a, STORE_X_CHECKSUMS, at) : 0;
}

int checksum_backfill(struct apply *a, enum store_db db, struct str key)
{
	struct str value;
	const int rc = store_get(a->txn, db, key, &value);
	return rc ? rc : checksum_put(a, db, key, digest_of(key, value));
}

/* `digest` is that of the record, or NULL if the record is missing. */
static int compare_with_stored(struct store_txn *txn, enum store_db db, struct str key, const uint64_t *digest)
{
	char bytes[STORE_KEY_MAX];
	struct str sum;
	const struct str at = checksum_key(bytes, db, key);
	if (at.len == 0)
		return 0;
	const int rc = store_get(txn, STORE_X_CHECKSUMS, at, &sum);
	if (rc == ERR_NOTFOUND && !(digest && fsm_is_migrated(txn, covered_since[db])))
		return 0;
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	if (rc == 0 && digest && sum.len == CHECKSUM_SIZE && get_le64(sum.p) == *digest)
		return 0;
	return store_report_damage(txn, db, digest ? "a record does not match its checksum" : "a record is missing");
}

/* Finding the stored checksum costs several times as much as the digest. So each thread remembers the digests that have
 * matched in a commit. The record itself is hashed at every read, because the file can be damaged at any time. */
int checksum_verify(struct store_txn *txn, enum store_db db, struct str key, const struct str *value)
{
	static thread_local uint64_t matched[MATCHED_SLOTS];
	if (!covered_since[db])
		return 0;
	/* Every write reads several settings, of which most are absent. A lost one is left to the scrub. */
	if (!value && db == STORE_X_SETTINGS)
		return 0;
	if (!value)
		return compare_with_stored(txn, db, key, NULL);
	const uint64_t digest = digest_of(key, *value);
	const uint64_t tag = digest + store_txn_id(txn) * STORE_DB_COUNT + db;
	uint64_t *slot = &matched[digest % MATCHED_SLOTS];
	if (*slot == tag)
		return 0;
	const int rc = compare_with_stored(txn, db, key, &digest);
	if (rc == 0)
		*slot = tag;
	return rc;
}

int checksum_check_all(struct store_txn *txn)
{
	struct str at = STR_LIT(""), value;
	int rc = 0;
	for (int i = 0; i < STORE_DB_COUNT; i++) {
		const enum store_db db = (enum store_db)i;
		struct str key = STR_LIT("");
		for (rc = 0;
		     covered_since[db] && rc == 0 && (rc = store_find(txn, db, key, true, &key, &value)) == 0;) {
			const uint64_t digest = digest_of(key, value);
			rc = compare_with_stored(txn, db, key, &digest);
		}
		if (rc && rc != ERR_NOTFOUND)
			return rc;
	}
	while ((rc = store_find(txn, STORE_X_CHECKSUMS, at, true, &at, NULL)) == 0) {
		const enum store_db db = (enum store_db)(uint8_t)at.p[at.len - 1];
		if (db >= STORE_DB_COUNT || store_get(txn, db, (struct str){ at.p, at.len - 1 }, &value) != 0)
			return store_report_damage(txn, STORE_X_CHECKSUMS, "a checksum has no record");
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}
