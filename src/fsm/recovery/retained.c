/* Keep a deleted topic's numeric settings and assignments for a day, from format 7 on.
 *
 * Losing a record is safe: an adoption then infers the topic from the brokers' logs. A record outlives the adoption, so
 * that the later requests of one undelete wait for the same members.
 *
 *   x_recovery   "retained" \0 crc \0 id                    struct retained_topic, as JSON
 *                "retained_at" \0 u64be version, the key    u64 steady time of the deletion
 *                "retained_bytes" \0                        u64 size of all records; absent if there are none */
#include "fsm/recovery/retained.h"

#include <stdlib.h>
#include <string.h>

#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/topics/topics_internal.h"

#define RECORD STR_LIT("retained")
#define QUEUE STR_LIT("retained_at\0")
#define KEY_BYTES STR_LIT("retained_bytes\0")
#define QUEUE_HEADER (QUEUE.len + sizeof(uint64_t))
#define EXPIRED_PER_ENTRY_MAX 256 /* Bounds the time that applying one entry takes. */

/* The names are short, because a deletion must still free space on a low disk. */
static const struct field retained_partition_fields[] = {
	FIELD(STR, held_partition, leader, "l", 0),
	FIELD(U64, held_partition, epoch, "e", FIELD_OMITEMPTY),
	FIELD(STR_LIST, held_partition, in_sync, "s", FIELD_OMITEMPTY),
	FIELD(BOOL, held_partition, pinned, "p", FIELD_OMITEMPTY),
	FIELD(STR, held_partition, late_member, "m", FIELD_OMITEMPTY),
	FIELD(BOOL, held_partition, is_chosen, "c", FIELD_OMITEMPTY),
	FIELD(STR_LIST, held_partition, replicas, "r", FIELD_OMITEMPTY),
};
static const struct record_type retained_partition_type =
    RECORD_TYPE("retained partition", held_partition, retained_partition_fields);

static const struct field retained_fields[] = {
	FIELD(U64, retained_topic, version, "v", 0),
	FIELD(U64, retained_topic, index, "i", 0),
	FIELD(I64, retained_topic, retention_ms, "r", FIELD_OMITEMPTY),
	FIELD(I64, retained_topic, visibility_timeout_ms, "t", FIELD_OMITEMPTY),
	FIELD(I64, retained_topic, max_in_flight_per_partition, "f", FIELD_OMITEMPTY),
	FIELD(I64, retained_topic, max_acked_ahead_per_partition, "a", FIELD_OMITEMPTY),
	FIELD(I64, retained_topic, created_at, "c", 0),
	FIELD_SUB(RECORD, retained_topic, options, "o", 0, topic_extra),
	FIELD_SUB(RECORD_LIST, retained_topic, partitions, "p", 0, retained_partition),
};
static const struct record_type retained_type = RECORD_TYPE("retained topic", retained_topic, retained_fields);

/* ---- Reading ---- */

static int read_record(struct store_txn *txn, struct str key, struct arena *arena, struct retained_topic *out)
{
	struct str row;
	const int rc = store_get(txn, STORE_X_RECOVERY, key, &row);
	if (rc)
		return rc;
	return record_read_json(&retained_type, arena_str(arena, row), arena, out, NULL, NULL) ? ERR_CORRUPT : 0;
}

int retained_get_any(struct store_txn *txn, struct str topic, struct str id, struct arena *arena,
                     struct retained_topic *out)
{
	uint8_t key[STORE_KEY_MAX];
	return read_record(txn, tombstone_key(key, RECORD, topic, id), arena, out);
}

int retained_get(struct store_txn *txn, struct str topic, struct str id, struct arena *arena,
                 struct retained_topic *out)
{
	const uint64_t deleted = tombstone_version(txn, topic, id);
	if (deleted == 0)
		return ERR_NOTFOUND;
	const int rc = retained_get_any(txn, topic, id, arena, out);
	return rc == 0 && out->version != deleted ? ERR_NOTFOUND : rc;
}

int retained_next_id(struct store_txn *txn, struct str topic, struct str *id)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str after = tombstone_key(bytes, RECORD, topic, *id);
	const struct str prefix = { after.p, after.len - id->len };
	struct str key;
	const int rc = store_find(txn, STORE_X_RECOVERY, after, true, &key, NULL);
	if (rc)
		return rc;
	if (!str_starts(key, prefix))
		return ERR_NOTFOUND;
	*id = (struct str){ key.p + prefix.len, key.len - prefix.len };
	return 0;
}

static int compare_ids(const void *left, const void *right)
{
	return str_cmp(*(const struct str *)left, *(const struct str *)right);
}

/* Appends a struct str for each replica, with repeats. */
static int add_current_members(struct store_txn *txn, const struct fsm_topic *topic, struct buf *ids)
{
	for (uint32_t p = 0; p < topic->partition_count; p++) {
		struct fsm_replicas set;
		struct fsm_owner owner;
		const int rc = fsm_get_replicas(txn, topic->name, p, &set);
		if (rc)
			return rc;
		for (size_t i = 0; i < set.count; i++)
			buf_put(ids, &set.items[i].id, sizeof(struct str));
		fsm_topic_owner(topic, p, &owner);
		if (owner.owner.len)
			buf_put(ids, &owner.owner, sizeof(struct str));
		if (owner.target.len)
			buf_put(ids, &owner.target, sizeof(struct str));
	}
	return 0;
}

static void add_recorded_members(const struct retained_topic *record, enum retained_scope scope, struct buf *ids)
{
	const struct held_partition *partitions = record->partitions.items;
	for (size_t p = 0; p < record->partitions.count; p++) {
		const struct str_list *list =
		    scope == RETAINED_COMPLETE ? &partitions[p].in_sync : &partitions[p].replicas;
		for (size_t i = 0; i < list->count; i++)
			buf_put(ids, &list->items[i], sizeof(struct str));
	}
}

static struct str_list sort_distinct(struct buf *ids, struct arena *arena)
{
	const struct str *all = (const void *)ids->data;
	const size_t count = ids->len / sizeof(*all);
	struct str *distinct = arena_alloc(arena, (count + 1) * sizeof(*distinct));
	size_t kept = 0;
	if (count > 0)
		qsort(ids->data, count, sizeof(*all), compare_ids);
	for (size_t i = 0; i < count; i++)
		if (kept == 0 || !str_eq(distinct[kept - 1], all[i]))
			distinct[kept++] = arena_str(arena, all[i]);
	return (struct str_list){ distinct, kept };
}

int retained_list_members(struct store_txn *txn, const struct fsm_recovery *hold, struct str topic, struct str id,
                          enum retained_scope scope, struct arena *arena, struct str_list *out)
{
	struct retained_topic record;
	struct fsm_topic current;
	struct buf ids = { 0 };
	/* The topic may have been brought back, and moved to any broker, in the time that the state lacks. */
	if (hold->restored || hold->rolled_back || id.len != INCARNATION_LEN)
		return ERR_NOTFOUND;
	int rc = fsm_get_topic(txn, topic, &current);
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	const bool exists = rc == 0;
	if (exists && str_eq(fsm_topic_id(current.record), id))
		rc = retained_get_any(txn, topic, id, arena, &record);
	else
		rc = retained_get(txn, topic, id, arena, &record);
	if (rc)
		return rc;
	add_recorded_members(&record, scope, &ids);
	if (exists)
		rc = add_current_members(txn, &current, &ids);
	*out = sort_distinct(&ids, arena);
	buf_fini(&ids);
	return rc;
}

/* `mark` is the topic's name and id. A deletion during the hold shows that the hold began for another reason. */
static int add_undeleted_members(struct store_txn *txn, const struct fsm_recovery *hold, struct str mark,
                                 struct arena *arena, struct buf *ids)
{
	struct retained_topic record;
	struct str_list members;
	if (mark.len <= INCARNATION_LEN)
		return ERR_NOTFOUND;
	const struct str topic = { mark.p, mark.len - INCARNATION_LEN - 1 };
	const struct str id = { mark.p + topic.len + 1, INCARNATION_LEN };
	int rc = retained_get_any(txn, topic, id, arena, &record);
	if (rc == 0 && record.index >= hold->index)
		rc = ERR_NOTFOUND;
	if (rc == 0)
		rc = retained_list_members(txn, hold, topic, id, RETAINED_COMPLETE, arena, &members);
	if (rc == 0)
		buf_put(ids, members.items, members.count * sizeof(struct str));
	return rc;
}

/* The hold also keeps the topics that are still deleted, and the operator may be waiting for a broker to bring one
 * back. Deletions from before the oldest record are skipped, because the tombstones go back to the cluster's start.
 * ERR_NOTFOUND: a later deletion has no record, so any member may store that topic. */
static int add_members_of_deleted(struct store_txn *txn, struct arena *arena, struct buf *ids)
{
	uint8_t prefix_bytes[STORE_KEY_MAX], record_key[STORE_KEY_MAX];
	const struct str prefix = key_pair(prefix_bytes, TOMBSTONE, STR_LIT(""));
	struct str key, row;
	int rc = recovery_find_prefix(txn, STORE_X_RECOVERY, QUEUE, &key);
	if (rc)
		return rc;
	if (key.len <= QUEUE_HEADER)
		return ERR_CORRUPT;
	const uint64_t oldest = get_be64(key.p + QUEUE.len);
	key = prefix;
	while ((rc = store_find(txn, STORE_X_RECOVERY, key, true, &key, &row)) == 0 && str_starts(key, prefix)) {
		const struct str name = { key.p + prefix.len, key.len - prefix.len };
		struct retained_topic record;
		if (row.len != sizeof(uint64_t))
			return ERR_CORRUPT;
		const uint64_t deleted = get_le64(row.p);
		if (deleted < oldest)
			continue;
		rc = read_record(txn, key_pair(record_key, RECORD, name), arena, &record);
		if (rc)
			return rc;
		if (record.version != deleted)
			return ERR_NOTFOUND;
		add_recorded_members(&record, RETAINED_REPLICAS, ids);
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int retained_list_undeleted_members(struct store_txn *txn, const struct fsm_recovery *hold, struct arena *arena,
                                    struct str_list *out)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str prefix = key_pair(bytes, MARK_GUESSED, STR_LIT(""));
	struct str key;
	struct buf ids = { 0 };
	if (!hold->keeps_all || hold->held > 0)
		return ERR_NOTFOUND;
	/* Nothing records the members of a replaced id, and its logs may have acknowledged records. */
	int rc = recovery_find_prefix(txn, STORE_X_RECOVERY, MARK_REPLACED, &key);
	if (rc != ERR_NOTFOUND)
		return rc ? rc : ERR_NOTFOUND;
	rc = recovery_find_prefix(txn, STORE_X_RECOVERY, prefix, &key);
	while (rc == 0 && str_starts(key, prefix)) {
		rc = add_undeleted_members(txn, hold, (struct str){ key.p + prefix.len, key.len - prefix.len }, arena,
		                           &ids);
		if (rc)
			break;
		rc = store_find(txn, STORE_X_RECOVERY, key, true, &key, NULL);
		if (rc == ERR_NOTFOUND) {
			rc = 0;
			break;
		}
	}
	if (rc == 0)
		rc = add_members_of_deleted(txn, arena, &ids);
	*out = sort_distinct(&ids, arena);
	buf_fini(&ids);
	return rc;
}

/* ---- The queue, from the oldest record ---- */

static struct str queue_key(uint8_t out[STORE_KEY_MAX], uint64_t version, struct str key)
{
	memcpy(out, QUEUE.p, QUEUE.len);
	put_be64(out + QUEUE.len, version);
	memcpy(out + QUEUE_HEADER, key.p, key.len);
	return (struct str){ (const char *)out, QUEUE_HEADER + key.len };
}

static struct str record_key_of(struct str queued)
{
	return (struct str){ queued.p + QUEUE_HEADER, queued.len - QUEUE_HEADER };
}

/* Finds the first row of the queue after the key `after`, borrowed from the transaction. */
static int find_queued(struct store_txn *txn, struct str after, struct str *queued, uint64_t *time_ms)
{
	struct str value;
	const int rc = store_find(txn, STORE_X_RECOVERY, after, true, queued, &value);
	if (rc)
		return rc;
	if (!str_starts(*queued, QUEUE))
		return ERR_NOTFOUND;
	if (queued->len <= QUEUE_HEADER || value.len != sizeof(*time_ms))
		return ERR_CORRUPT;
	*time_ms = get_le64(value.p);
	return 0;
}

static int change_size(struct apply *a, size_t added, size_t removed)
{
	uint64_t bytes;
	const int rc = recovery_get_number(a->txn, KEY_BYTES, &bytes);
	if (rc)
		return rc;
	bytes = bytes + added - removed;
	return bytes ? recovery_put_number(a, KEY_BYTES, bytes) : fsm_del(a, STORE_X_RECOVERY, KEY_BYTES);
}

static int drop(struct apply *a, struct str queued)
{
	struct str row;
	queued = arena_str(a->arena, queued); /* Copy first: a write invalidates LMDB pointers. */
	int rc = store_get(a->txn, STORE_X_RECOVERY, record_key_of(queued), &row);
	if (rc)
		return rc == ERR_NOTFOUND ? ERR_CORRUPT : rc;
	rc = change_size(a, 0, row.len);
	if (rc == 0)
		rc = fsm_del(a, STORE_X_RECOVERY, record_key_of(queued));
	return rc ? rc : fsm_del(a, STORE_X_RECOVERY, queued);
}

int retained_expire(struct apply *a)
{
	const uint64_t now_ms = steady_time_of(a);
	int rc = 0;
	for (int i = 0; rc == 0 && i < EXPIRED_PER_ENTRY_MAX; i++) {
		struct str queued;
		uint64_t time_ms;
		rc = find_queued(a->txn, QUEUE, &queued, &time_ms);
		if (rc == 0 && (now_ms < time_ms || now_ms - time_ms < RETAINED_MS))
			return 0;
		if (rc == 0)
			rc = drop(a, queued);
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

static int free_space(struct apply *a, size_t needed)
{
	uint64_t bytes;
	int rc;
	while ((rc = recovery_get_number(a->txn, KEY_BYTES, &bytes)) == 0 && bytes + needed > RETAINED_BYTES_MAX) {
		struct str queued;
		uint64_t time_ms;
		rc = find_queued(a->txn, QUEUE, &queued, &time_ms);
		if (rc == 0)
			rc = drop(a, queued);
		if (rc)
			return rc == ERR_NOTFOUND ? ERR_CORRUPT : rc;
	}
	return rc;
}

static int store_record(struct apply *a, struct str key, struct str row)
{
	uint8_t queued[STORE_KEY_MAX];
	int rc = free_space(a, row.len);
	if (rc == 0)
		rc = fsm_put(a, STORE_X_RECOVERY, key, row, 0);
	if (rc == 0)
		rc = recovery_put_number(a, queue_key(queued, version_of(a), key), steady_time_of(a));
	return rc ? rc : change_size(a, row.len, 0);
}

int retained_check(struct store_txn *txn, struct str *key)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str records = key_pair(bytes, RECORD, STR_LIT(""));
	struct str row, queued = QUEUE;
	uint64_t time_ms, stated, queued_bytes = 0, stored_bytes = 0;
	int rc;
	while ((rc = find_queued(txn, queued, &queued, &time_ms)) == 0) {
		*key = queued;
		rc = store_get(txn, STORE_X_RECOVERY, record_key_of(queued), &row);
		if (rc)
			return rc == ERR_NOTFOUND ? ERR_CORRUPT : rc;
		queued_bytes += row.len;
	}
	*key = queued;
	if (rc != ERR_NOTFOUND)
		return rc;
	struct str at = records;
	while ((rc = store_find(txn, STORE_X_RECOVERY, at, true, &at, &row)) == 0 && str_starts(at, records))
		stored_bytes += row.len;
	*key = KEY_BYTES;
	if (rc == 0 || rc == ERR_NOTFOUND)
		rc = recovery_get_number(txn, KEY_BYTES, &stated);
	return rc == 0 && (stated != queued_bytes || stated != stored_bytes) ? ERR_CORRUPT : rc;
}

/* ---- A deletion ---- */

static struct str_list copy_ids(struct arena *arena, const struct str *ids, size_t count)
{
	struct str *copies = arena_alloc(arena, (count + 1) * sizeof(*copies));
	for (size_t i = 0; i < count; i++)
		copies[i] = arena_str(arena, ids[i]);
	return (struct str_list){ copies, count };
}

/* ERR_NOTFOUND: a recovery holds the partition, and the servers do not know where its records are. */
static int describe_partition(struct apply *a, struct str topic, uint32_t partition, struct held_partition *out)
{
	struct str replicas[FSM_REPLICAS_MAX], complete[FSM_REPLICAS_MAX];
	size_t replica_count = 0, complete_count = 0;
	struct place p;
	int rc = recovery_get_held(a->txn, topic, partition, a->arena, out);
	if (rc == 0)
		return out->replicas.count > 0 ? 0 : ERR_NOTFOUND;
	if (rc != ERR_NOTFOUND)
		return rc;
	*out = (struct held_partition){ .leader = STR_LIT("") };
	rc = place_load(a, topic, partition, &p);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	for (size_t i = 0; i < p.set.count; i++) {
		replicas[replica_count++] = p.set.items[i].id;
		if (fsm_replica_is_complete(&p.set.items[i]))
			complete[complete_count++] = p.set.items[i].id;
	}
	if (p.set.count == 0 && p.owner.len) {
		replicas[replica_count++] = p.owner;
		complete[complete_count++] = p.owner;
	}
	if (p.set.count == 0 && p.target.len && !str_eq(p.target, p.owner))
		replicas[replica_count++] = p.target;
	out->replicas = copy_ids(a->arena, replicas, replica_count);
	out->in_sync = copy_ids(a->arena, complete, complete_count);
	out->epoch = p.owner.len ? fsm_log_epoch(&p.set) : p.set.epoch;
	if (p.owner.len)
		out->leader = arena_str(a->arena, p.owner);
	else if (complete_count > 0)
		out->leader = out->in_sync.items[0];
	return 0;
}

/* ERR_NOTFOUND: the topic gets no record. */
static int describe_topic(struct apply *a, const struct topic *topic, struct retained_topic *out)
{
	struct fsm_recovery hold;
	struct packed packed;
	*out = (struct retained_topic){
		.version = version_of(a),
		.index = a->index,
		.retention_ms = topic->retention_ms,
		.visibility_timeout_ms = topic->visibility_timeout_ms,
		.max_in_flight_per_partition = topic->max_in_flight_per_partition,
		.max_acked_ahead_per_partition = topic->max_acked_ahead_per_partition,
		.created_at = topic->created_at,
	};
	int rc = fsm_get_recovery(a->txn, &hold);
	if (rc == 0)
		rc = packed_load(a, topic->name, &packed);
	if (rc == 0)
		rc = topic_extra_load(a, topic->name, &out->options);
	if (rc)
		return rc;
	/* A stale state may be wrong about the replicas. Shards and stubs have no logs to adopt. */
	if (hold.restored || hold.rolled_back || packed.stateless || packed.count == 0)
		return ERR_NOTFOUND;
	struct held_partition *partitions = arena_alloc(a->arena, packed.count * sizeof(*partitions));
	for (uint32_t p = 0; rc == 0 && p < packed.count; p++) {
		rc = describe_partition(a, topic->name, p, &partitions[p]);
		partitions[p].pinned |= rc == 0 && packed.slots[p].pinned;
	}
	out->options.labels = (struct str_map){ 0 };
	out->partitions = (struct record_list){ partitions, packed.count };
	return rc;
}

static int retain(struct apply *a, const void *deleted)
{
	const struct topic *topic = deleted;
	uint8_t key_bytes[STORE_KEY_MAX], queued[STORE_KEY_MAX];
	const struct str key = tombstone_key(key_bytes, RECORD, topic->name, topic->id);
	struct retained_topic record;
	struct buf row = { 0 };
	int rc = read_record(a->txn, key, a->arena, &record); /* The topic may have been deleted and brought back. */
	if (rc == 0)
		rc = drop(a, queue_key(queued, record.version, key));
	if (rc == 0 || rc == ERR_NOTFOUND)
		rc = describe_topic(a, topic, &record);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	record_put_json(&retained_type, &record, &row);
	if (row.len <= RETAINED_RECORD_MAX)
		rc = store_record(a, key, (struct str){ (const char *)row.data, row.len });
	buf_fini(&row);
	return rc;
}

int retained_add(struct apply *a, const struct topic *topic)
{
	if (format_of(a) < FSM_FORMAT_7 || topic->id.len != INCARNATION_LEN)
		return 0;
	return recovery_run_step(a, retain, topic);
}
