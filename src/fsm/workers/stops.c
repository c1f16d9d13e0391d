/* Stop and start a stateless topic, and recall shards from their workers.
 *
 *   x_state   "shard_recalled" \0 topic \0 u16be partition -> u64, the steady time of the recall */
#include "fsm/workers/stops.h"

#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/topics/topics_internal.h"
#include "fsm/workers/workers_internal.h"

#define KIND STR_LIT("shard_recalled")

bool fsm_topic_is_stopped(struct store_txn *txn, struct str topic)
{
	struct fsm_topic t;
	return fsm_get_topic(txn, topic, &t) == 0 && t.stopped;
}

bool fsm_topic_has_ended(const struct fsm_topic *t)
{
	for (uint32_t p = 0; t->stopped && p < t->partition_count; p++) {
		struct fsm_owner o;
		fsm_topic_owner(t, p, &o);
		if (o.owner.len > 0)
			return false;
	}
	return t->stopped;
}

bool fsm_shard_is_recalled(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t *since_ms)
{
	uint8_t key[STORE_KEY_MAX];
	struct str row;
	if (store_get(txn, STORE_X_STATE, key_held(key, KIND, topic, partition), &row) != 0 ||
	    row.len != sizeof(*since_ms))
		return false;
	if (since_ms)
		*since_ms = get_le64(row.p);
	return true;
}

int fsm_recalled_shards_open(struct fsm_place_iter *it, struct store_txn *txn)
{
	return place_prefix_open(it, txn, STORE_X_STATE, KIND, NULL);
}

int shard_recall(struct apply *a, struct str topic, uint32_t partition, struct str owner)
{
	uint8_t key[STORE_KEY_MAX];
	char row[sizeof(uint64_t)];
	if (fsm_shard_is_recalled(a->txn, topic, partition, NULL))
		return 0;
	put_le64(row, steady_time_of(a));
	fsm_note(a, FSM_DOMAIN_MEMBERS, owner, FSM_OP_PUT);
	const int rc =
	    fsm_put(a, STORE_X_STATE, key_held(key, KIND, topic, partition), (struct str){ row, sizeof(row) }, 0);
	return rc ? rc : broker_note_revoked(a, owner);
}

int stops_on_new_token(struct apply *a, struct str topic, uint32_t partition)
{
	uint8_t key[STORE_KEY_MAX];
	return fsm_del(a, STORE_X_STATE, key_held(key, KIND, topic, partition));
}

/* Stopping a topic is how an operator silences one that keeps failing, so its failures are forgotten. */
int stops_on_stop(struct apply *a, struct str topic)
{
	struct packed packed;
	int rc = packed_load(a, topic, &packed);
	for (uint32_t p = 0; rc == 0 && p < packed.count; p++) {
		const struct str owner = packed.slots[p].owner;
		rc = owner.len > 0 ? shard_recall(a, topic, p, owner) : run_forget(a, topic, p);
	}
	if (rc == 0)
		rc = restarts_abort(a, topic, STR_LIT("the topic was stopped"));
	return rc ? rc : shards_forget_failures(a, topic);
}

/* The start is an operator's, so it must not look like an outage. */
int stops_on_start(struct apply *a, struct str topic)
{
	struct packed packed;
	int rc = packed_load(a, topic, &packed);
	for (uint32_t p = 0; rc == 0 && p < packed.count; p++)
		if (packed.slots[p].owner.len == 0)
			rc = run_plan_start(a, topic, p);
	return rc;
}

int stops_forget_topic(struct apply *a, struct str topic)
{
	uint8_t key[STORE_KEY_MAX];
	const struct str first = key_held(key, KIND, topic, 0);
	return recovery_delete_prefix(a, STORE_X_STATE, (struct str){ first.p, first.len - sizeof(uint16_t) });
}
