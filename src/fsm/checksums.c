/* Per-record checksums, from format 2 on.
 *
 * The scrub finds a damaged record only on its next round. Until then a request could copy the damage into a log entry,
 * or a confirmation could rest on it. So apply, write planning, the controllers and confirmations verify each record
 * that they read, and also that a missing record has no checksum. Plain reads skip this.
 *
 *   x_checksums   record key, u8 database -> u64 digest_of(key, value)
 *
 * The database comes last so that the checksums of one topic share a page. */
#include <string.h>

#include "fsm/fsm_internal.h"

#define CHECKSUM_SIZE 8

/* Indexes only point to these records, and apply compares what it reads of `assignments` with x_topic. Changing this
 * list takes a new format with a backfill. */
static const bool covered[STORE_DB_COUNT] = {
	[STORE_TOPICS] = true,     [STORE_X_TOPIC] = true,    [STORE_X_LABELS] = true,  [STORE_X_REPLICAS] = true,
	[STORE_MEMBERS] = true,    [STORE_X_MEMBER] = true,   [STORE_USERS] = true,     [STORE_REMOTES] = true,
	[STORE_X_POLICIES] = true, [STORE_X_RECOVERY] = true, [STORE_X_HELD] = true,    [STORE_X_INVENTORY] = true,
	[STORE_X_BROKER] = true,   [STORE_X_TOKENS] = true,   [STORE_X_RESUMED] = true,
};

/* Empty if the record has no checksum. */
static struct str checksum_key(char out[STORE_KEY_MAX], enum store_db db, struct str key)
{
	if (!covered[db] || key.len >= STORE_KEY_MAX)
		return STR_LIT("");
	memcpy(out, key.p, key.len);
	out[key.len] = (char)db;
	return (struct str){ out, key.len + 1 };
}

int checksum_put(struct apply *a, enum store_db db, struct str key, uint64_t hash)
{
	char bytes[STORE_KEY_MAX], value[CHECKSUM_SIZE];
	const struct str at = checksum_key(bytes, db, key);
	if (at.len == 0 || format_of(a) < FSM_FORMAT_2)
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

int checksum_verify(struct store_txn *txn, enum store_db db, struct str key, const struct str *value)
{
	char bytes[STORE_KEY_MAX];
	struct str sum;
	const struct str at = checksum_key(bytes, db, key);
	if (at.len == 0)
		return 0;
	const int rc = store_get(txn, STORE_X_CHECKSUMS, at, &sum);
	if (rc == ERR_NOTFOUND && !(value && fsm_is_migrated(txn, FSM_FORMAT_2)))
		return 0;
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	if (rc == 0 && value && sum.len == CHECKSUM_SIZE && get_le64(sum.p) == digest_of(key, *value))
		return 0;
	return store_report_damage(txn, db, value ? "a record does not match its checksum" : "a record is missing");
}

int checksum_check_all(struct store_txn *txn)
{
	struct str at = STR_LIT(""), value;
	int rc = 0;
	for (int i = 0; i < STORE_DB_COUNT; i++) {
		const enum store_db db = (enum store_db)i;
		struct str key = STR_LIT("");
		for (rc = 0; covered[db] && rc == 0 && (rc = store_find(txn, db, key, true, &key, &value)) == 0;)
			rc = checksum_verify(txn, db, key, &value);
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
