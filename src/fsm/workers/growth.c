/* Pause a topic that has gained shards, until all shards with the old number have stopped.
 *
 *   x_state   "shard_outdated" \0 topic \0 u16be partition -> struct fsm_outdated_shard as MessagePack */
#include "fsm/workers/growth.h"

#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/topics/topics_internal.h"
#include "fsm/workers/workers_internal.h"

#define KIND STR_LIT("shard_outdated")

static const struct field outdated_fields[] = {
	FIELD(U32, fsm_outdated_shard, partition, "partition", 0),
	FIELD(U32, fsm_outdated_shard, count, "count", 0),
	FIELD(U64, fsm_outdated_shard, since_ms, "since_ms", 0),
};
static const struct record_type outdated_type = RECORD_TYPE("outdated shard", fsm_outdated_shard, outdated_fields);

static struct str topic_prefix(uint8_t bytes[STORE_KEY_MAX], struct str topic)
{
	const struct str first = key_held(bytes, KIND, topic, 0);
	return (struct str){ first.p, first.len - sizeof(uint16_t) };
}

int fsm_get_outdated_shard(struct store_txn *txn, struct str topic, uint32_t partition, struct fsm_outdated_shard *out)
{
	uint8_t key[STORE_KEY_MAX];
	return worker_row_get(txn, key_held(key, KIND, topic, partition), &outdated_type, out);
}

int fsm_first_outdated_shard(struct store_txn *txn, struct str topic, struct fsm_outdated_shard *out)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str prefix = topic_prefix(bytes, topic);
	struct str key;
	const int rc = store_find(txn, STORE_X_STATE, prefix, false, &key, NULL);
	if (rc)
		return rc;
	return str_starts(key, prefix) ? worker_row_get(txn, key, &outdated_type, out) : ERR_NOTFOUND;
}

bool fsm_topic_is_growing(struct store_txn *txn, struct str topic)
{
	struct fsm_outdated_shard unused;
	return fsm_first_outdated_shard(txn, topic, &unused) != ERR_NOTFOUND;
}

int fsm_outdated_shards_open(struct fsm_place_iter *it, struct store_txn *txn)
{
	return place_prefix_open(it, txn, STORE_X_STATE, KIND, NULL);
}

/* This wakes the worker's long poll, the watches of its routes, and the rebalance. */
static int announce(struct apply *a, struct str owner)
{
	fsm_note(a, FSM_DOMAIN_MEMBERS, owner, FSM_OP_PUT);
	return broker_note_revoked(a, owner);
}

static int mark_outdated(struct apply *a, const struct cmd_shards_pause *c, uint32_t partition, struct str owner)
{
	uint8_t key[STORE_KEY_MAX];
	const struct fsm_outdated_shard shard = { partition, c->old_count, steady_time_of(a) };
	const int rc = worker_row_put(a, key_held(key, KIND, c->topic, partition), &outdated_type, &shard);
	return rc ? rc : announce(a, owner);
}

int fsm_shards_pause(struct apply *a, const void *command)
{
	const struct cmd_shards_pause *c = command;
	struct topic topic;
	struct packed packed;
	int rc = topic_record_load(a, c->topic, c->expect_id, &topic);
	if (rc == 0 && !fsm_topic_is_stateless(a->txn, c->topic))
		rc = FSM_INVALID;
	if (rc || is_judging(a))
		return rc;
	/* In a second growth, the shards that wait have not started, so only the first one's are still to stop. */
	const bool was_growing = fsm_topic_is_growing(a->txn, c->topic);
	rc = packed_load(a, c->topic, &packed);
	for (uint32_t p = 0; rc == 0 && !was_growing && p < packed.count; p++)
		if (packed.slots[p].owner.len > 0)
			rc = mark_outdated(a, c, p, packed.slots[p].owner);
	if (rc || !fsm_topic_is_growing(a->txn, c->topic))
		return rc;
	/* The pause can end before the new shards are placed, and their start must not look like an outage then. */
	for (uint32_t p = c->old_count; rc == 0 && p < packed.count && !packed.stopped; p++)
		if (packed.slots[p].owner.len == 0)
			rc = run_plan_start(a, c->topic, p);
	return rc;
}

static int resume(struct apply *a, struct str topic)
{
	struct packed packed;
	int rc = places_flush(a); /* The entry may have changed owners that are not stored yet. */
	if (rc == 0)
		rc = packed_load(a, topic, &packed);
	for (uint32_t p = 0; rc == 0 && p < packed.count; p++) {
		if (packed.slots[p].owner.len == 0)
			continue;
		rc = run_resume(a, topic, p);
		if (rc == 0)
			rc = announce(a, packed.slots[p].owner);
	}
	return rc;
}

int growth_on_new_token(struct apply *a, struct str topic, uint32_t partition)
{
	uint8_t key[STORE_KEY_MAX];
	struct fsm_outdated_shard shard;
	int rc = fsm_get_outdated_shard(a->txn, topic, partition, &shard);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	rc = fsm_del(a, STORE_X_STATE, key_held(key, KIND, topic, partition));
	return rc || fsm_topic_is_growing(a->txn, topic) ? rc : resume(a, topic);
}

/* ---- A pause that lasts too long ---- */

/* Advances `topic`, which starts zeroed, to the next one that has been paused for `stall_ms`. ERR_NOTFOUND: the end. */
static int next_overdue_topic(struct store_txn *txn, uint64_t steady_ms, uint64_t stall_ms, struct str *topic)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at = { .topic = *topic, .partition = UINT16_MAX };
	struct fsm_outdated_shard shard;
	if (fsm_get_format(txn) < FSM_FORMAT_9)
		return ERR_NOTFOUND;
	int rc = place_prefix_open(&it, txn, STORE_X_STATE, KIND, topic->p ? &at : NULL);
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0) {
		rc = fsm_get_outdated_shard(txn, at.topic, at.partition, &shard);
		if (rc == 0 && steady_ms >= shard.since_ms + stall_ms)
			break;
	}
	fsm_place_close(&it);
	*topic = at.topic;
	return rc;
}

/* Advances `partition` to the first shard from there on that has an owner, and is not marked as overdue. */
static bool find_unmarked(struct store_txn *txn, struct str topic, uint32_t *partition)
{
	struct fsm_topic t;
	struct fsm_owner o;
	if (fsm_get_topic(txn, topic, &t) != 0)
		return false;
	for (; *partition < t.partition_count; ++*partition) {
		fsm_topic_owner(&t, *partition, &o);
		if (o.owner.len > 0 && !fsm_get_run(txn, topic, *partition).is_pause_overdue)
			return true;
	}
	return false;
}

bool fsm_has_overdue_pause(struct store_txn *txn, uint64_t steady_ms, uint64_t stall_ms)
{
	for (struct str topic = { 0 }; next_overdue_topic(txn, steady_ms, stall_ms, &topic) == 0;)
		if (find_unmarked(txn, topic, &(uint32_t){ 0 }))
			return true;
	return false;
}

int growth_mark_overdue(struct apply *a, uint64_t stall_ms)
{
	struct str topic = { 0 };
	int rc = 0;
	while (rc == 0 && (rc = next_overdue_topic(a->txn, steady_time_of(a), stall_ms, &topic)) == 0) {
		topic = arena_str(a->arena, topic); /* Copy first: a write invalidates LMDB pointers. */
		for (uint32_t p = 0; rc == 0 && find_unmarked(a->txn, topic, &p); p++) {
			const struct str owner = arena_str(a->arena, fsm_shard_owner(a->txn, topic, p).owner);
			fsm_note(a, FSM_DOMAIN_MEMBERS, owner, FSM_OP_PUT);
			rc = run_mark_pause_overdue(a, topic, p);
		}
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int growth_forget_topic(struct apply *a, struct str topic)
{
	uint8_t bytes[STORE_KEY_MAX];
	return recovery_delete_prefix(a, STORE_X_STATE, topic_prefix(bytes, topic));
}
