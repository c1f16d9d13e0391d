/* Keep the shards of a deleted topic until their workers have released them.
 *
 *   x_state   "shard_ending" \0 topic \0 u16be partition -> struct fsm_ending_shard as MessagePack */
#include "fsm/workers/endings.h"

#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/topics/topics_internal.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/workers_internal.h"

#define KIND STR_LIT("shard_ending")

static const struct field ending_fields[] = {
	FIELD(STR, fsm_ending_shard, owner, "owner", 0),
	FIELD(STR, fsm_ending_shard, topic_id, "topic_id", 0),
	FIELD(U32, fsm_ending_shard, count, "count", 0),
	FIELD(U64, fsm_ending_shard, token, "token", 0),
	FIELD(BOOL, fsm_ending_shard, write_without_lease, "write_without_lease", 0),
};
static const struct record_type ending_type = RECORD_TYPE("ending shard", fsm_ending_shard, ending_fields);

int fsm_ending_shards_open(struct fsm_place_iter *it, struct store_txn *txn)
{
	return place_prefix_open(it, txn, STORE_X_STATE, KIND, NULL);
}

int fsm_get_ending_shard(struct store_txn *txn, struct fsm_place at, struct fsm_ending_shard *out)
{
	uint8_t key[STORE_KEY_MAX];
	return worker_row_get(txn, key_held(key, KIND, at.topic, at.partition), &ending_type, out);
}

int fsm_first_ending_shard(struct store_txn *txn, struct str topic, struct fsm_ending_shard *out)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str first = key_held(bytes, KIND, topic, 0);
	struct str key;
	const int rc = store_find(txn, STORE_X_STATE, first, false, &key, NULL);
	if (rc || !str_starts(key, (struct str){ first.p, first.len - sizeof(uint16_t) }))
		return rc ? rc : ERR_NOTFOUND;
	return worker_row_get(txn, key, &ending_type, out);
}

static int begin_one(struct apply *a, struct fsm_place at, struct fsm_ending_shard shard)
{
	uint8_t key[STORE_KEY_MAX];
	struct fsm_outdated_shard outdated;
	struct place p;
	int rc = place_load(a, at.topic, at.partition, &p);
	if (rc || p.owner.len == 0)
		return rc == ERR_NOTFOUND ? 0 : rc;
	shard.owner = p.owner;
	shard.token = fsm_log_epoch(&p.set);
	if (fsm_get_outdated_shard(a->txn, at.topic, at.partition, &outdated) == 0)
		shard.count = outdated.count;
	else if (fsm_topic_is_growing(a->txn, at.topic))
		return 0; /* Its worker has never been told of this token. */
	rc = worker_row_put(a, key_held(key, KIND, at.topic, at.partition), &ending_type, &shard);
	return rc ? rc : broker_note_revoked(a, p.owner);
}

int endings_begin(struct apply *a, struct str topic)
{
	struct topic_extra extra;
	struct fsm_topic t;
	int rc = fsm_get_topic(a->txn, topic, &t);
	if (rc == 0)
		rc = fsm_get_topic_extra(a->txn, topic, a->arena, &extra);
	if (rc)
		return rc;
	const struct fsm_ending_shard shared = { .topic_id = arena_str(a->arena, fsm_topic_id(t.record)),
		                                 .count = t.partition_count,
		                                 .write_without_lease = extra.write_without_lease };
	for (uint32_t p = 0; rc == 0 && p < shared.count; p++)
		rc = begin_one(a, (struct fsm_place){ .topic = topic, .partition = p }, shared);
	return rc;
}

static int finish(struct apply *a, struct fsm_place at)
{
	uint8_t key[STORE_KEY_MAX];
	fsm_touch(a, FSM_DOMAIN_MEMBERS); /* Triggers placement. */
	return fsm_del(a, STORE_X_STATE, key_held(key, KIND, at.topic, at.partition));
}

int endings_on_release(struct apply *a, struct str id, const struct shard_release *r)
{
	const struct fsm_place at = { .topic = r->topic, .partition = r->partition };
	struct fsm_ending_shard shard;
	const int rc = r->partition <= UINT16_MAX ? fsm_get_ending_shard(a->txn, at, &shard) : ERR_NOTFOUND;
	if (rc || !str_eq(shard.owner, id) || shard.token != r->token)
		return rc == ERR_NOTFOUND ? 0 : rc;
	return finish(a, at);
}

/* The list is complete before any row goes, because a write invalidates the iterator. */
int endings_forget_worker(struct apply *a, struct str id)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_ending_shard shard;
	struct buf list = { 0 };
	struct fsm_place at;
	int rc = fsm_ending_shards_open(&it, a->txn);
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0 &&
	       (rc = fsm_get_ending_shard(a->txn, at, &shard)) == 0) {
		if (!str_eq(shard.owner, id))
			continue;
		at.topic = arena_str(a->arena, at.topic);
		buf_put(&list, &at, sizeof(at));
	}
	fsm_place_close(&it);
	rc = rc == ERR_NOTFOUND ? 0 : rc;
	for (size_t i = 0; rc == 0 && i < list.len / sizeof(at); i++)
		rc = finish(a, ((const struct fsm_place *)list.data)[i]);
	buf_fini(&list);
	return rc;
}
