/* Remember the ids of deleted topics, so that a restore can tell their leftovers from topics that the backup lacks.
 *
 * Only the newest RECOVERY_TOMBSTONES are kept. Forgetting one is safe: its logs are then at risk. A key has
 * the CRC of the topic's name in hex, because a deleted name must not stay in the database or in backups.
 *
 *   x_recovery   "tombstone" \0 crc \0 id     u64 version of the deletion
 *                "ring" \0                    u64 deletions so far
 *                "ring" \0 u16be              the key of a tombstone */
#include <inttypes.h>
#include <stdio.h>

#include "base/crc32c.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/recovery/retained.h"

#define RING STR_LIT("ring")

struct str tombstone_key(uint8_t key[STORE_KEY_MAX], struct str kind, struct str topic, struct str id)
{
	char crc[sizeof("01234567")];
	snprintf(crc, sizeof(crc), "%08" PRIx32, crc32c(0, topic.p, topic.len));
	return recovery_topic_key(key, kind, (struct str){ crc, sizeof(crc) - 1 }, id);
}

int recovery_put_number(struct apply *a, struct str key, uint64_t number)
{
	char bytes[sizeof(number)];
	put_le64(bytes, number);
	return fsm_put(a, STORE_X_RECOVERY, key, (struct str){ bytes, sizeof(bytes) }, 0);
}

int recovery_get_number(struct store_txn *txn, struct str key, uint64_t *out)
{
	struct str row;
	const int rc = store_get(txn, STORE_X_RECOVERY, key, &row);
	*out = rc == 0 && row.len == sizeof(*out) ? get_le64(row.p) : 0;
	return rc == ERR_NOTFOUND ? 0 : rc;
}

uint64_t tombstone_version(struct store_txn *txn, struct str topic, struct str id)
{
	uint8_t key[STORE_KEY_MAX];
	uint64_t version;
	if (topic.len > TOPIC_STORED_NAME_MAX || id.len != INCARNATION_LEN)
		return 0;
	return recovery_get_number(txn, tombstone_key(key, TOMBSTONE, topic, id), &version) ? 0 : version;
}

bool fsm_name_was_deleted(struct store_txn *txn, struct str topic)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str prefix = tombstone_key(bytes, TOMBSTONE, topic, STR_LIT(""));
	struct str key;
	return recovery_find_prefix(txn, STORE_X_RECOVERY, prefix, &key) != ERR_NOTFOUND;
}

int tombstone_add(struct apply *a, const struct topic *topic)
{
	uint8_t counter_bytes[STORE_KEY_MAX], slot_bytes[STORE_KEY_MAX], key_bytes[STORE_KEY_MAX];
	const struct str counter = key_pair(counter_bytes, RING, STR_LIT(""));
	struct str oldest;
	uint64_t count;
	if (format_of(a) < FSM_FORMAT_3 || topic->id.len != INCARNATION_LEN)
		return 0;
	int rc = recovery_get_number(a->txn, counter, &count);
	const struct str slot = key_place(slot_bytes, RING, (uint32_t)(count % RECOVERY_TOMBSTONES));
	const struct str key = tombstone_key(key_bytes, TOMBSTONE, topic->name, topic->id);
	if (rc == 0 && count >= RECOVERY_TOMBSTONES) {
		rc = fsm_get_copy(a, STORE_X_RECOVERY, slot, &oldest);
		if (rc == 0)
			rc = fsm_del(a, STORE_X_RECOVERY, oldest);
	}
	if (rc == 0)
		rc = fsm_put(a, STORE_X_RECOVERY, slot, key, 0);
	if (rc == 0)
		rc = recovery_put_number(a, counter, count + 1);
	return rc ? rc : recovery_put_number(a, key, version_of(a));
}

int tombstone_remove(struct apply *a, struct str topic, struct str id)
{
	uint8_t key[STORE_KEY_MAX];
	return fsm_del(a, STORE_X_RECOVERY, tombstone_key(key, TOMBSTONE, topic, id));
}
