/* The stored row of a partition's replicas. From format 4, only those that do not fit a slot have one: see slots.c.
 *
 * A partition of a topic with `replicas` above 1 has a row in x_replicas: the epoch of its leader and who has a copy,
 * the leader first. The leader is the owner of Narad's row; a partition with copies and without a leader has no such
 * row, and is not unplaced: its copies hold data.
 *
 *   0 u8 version 1   1 u8 copies   2 u64 epoch   10 per copy: u8 state, u8 length + id, u8 length + id it replaces
 *
 * A copy's state: 0 lacks something, 1 in sync, 2 was added and has not been in sync yet, 3 eligible. A row without
 * copies keeps the epoch of a partition that lost them: the next leader's is another, so that nobody takes it for the
 * one before. */
#include <assert.h>

#include "fsm/partitions/partitions_internal.h"
#include "fsm/topics/topics_internal.h"

#define HEADER 10

static bool take_name(struct str *rest, struct str *out)
{
	const size_t n = rest->len ? (uint8_t)rest->p[0] : 0;
	if (rest->len < 1 + n)
		return false;
	*out = (struct str){ rest->p + 1, n };
	*rest = (struct str){ rest->p + 1 + n, rest->len - 1 - n };
	return true;
}

bool replicas_decode(struct str row, struct fsm_replicas *out)
{
	const uint8_t *b = (const uint8_t *)row.p;
	struct str rest;
	if (row.len < HEADER || b[0] != FORMAT_X_REPLICAS || b[1] > FSM_REPLICAS_MAX)
		return false;
	out->epoch = get_le64(b + 2);
	out->count = b[1];
	rest = (struct str){ row.p + HEADER, row.len - HEADER };
	for (size_t i = 0; i < out->count; i++) {
		struct fsm_replica *r = &out->items[i];
		if (rest.len == 0 || (uint8_t)rest.p[0] > FSM_REPLICA_ELIGIBLE)
			return false;
		*r = fsm_replica_of(STR_LIT(""), (enum fsm_replica_state)rest.p[0]);
		rest = (struct str){ rest.p + 1, rest.len - 1 };
		if (!take_name(&rest, &r->id) || r->id.len == 0 || !take_name(&rest, &r->replaces))
			return false;
	}
	return rest.len == 0;
}

static void put_name(struct buf *out, struct str name)
{
	assert(name.len <= UINT8_MAX);
	buf_putc(out, (char)name.len);
	buf_put(out, name.p, name.len);
}

void replicas_encode(const struct fsm_replicas *r, struct buf *out)
{
	uint8_t head[HEADER] = { FORMAT_X_REPLICAS, (uint8_t)r->count };
	put_le64(head + 2, r->epoch);
	buf_put(out, head, sizeof(head));
	for (size_t i = 0; i < r->count; i++) {
		const struct fsm_replica *one = &r->items[i];
		buf_putc(out, (char)fsm_replica_state(one));
		put_name(out, r->items[i].id);
		put_name(out, r->items[i].replaces);
	}
}

int fsm_get_replicas(struct store_txn *txn, struct str topic, uint32_t partition, struct fsm_replicas *out)
{
	struct fsm_topic t = { .name = topic };
	const int rc = store_get(txn, STORE_X_TOPIC, topic, &t.packed);
	out->epoch = out->count = 0;
	return rc && rc != ERR_NOTFOUND ? rc : fsm_get_replicas_of(txn, &t, partition, out);
}

int fsm_get_replicas_of(struct store_txn *txn, const struct fsm_topic *t, uint32_t partition, struct fsm_replicas *out)
{
	uint8_t key[STORE_KEY_MAX];
	struct slot_replicas replicas;
	struct slot slot;
	struct str row;
	store_request_bulk(txn);
	out->epoch = out->count = 0;
	out->shows_log_epoch = false;
	if (packed_get_slot(t->packed, partition, &slot, &replicas) && slot.replicas) {
		packed_expand_replicas(slot.replicas, out);
		return 0;
	}
	const int rc = store_get(txn, STORE_X_REPLICAS, key_place(key, t->name, partition), &row);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	return replicas_decode(row, out) ? 0 : ERR_CORRUPT;
}

int replicas_load(struct apply *a, struct str topic, uint32_t partition, struct fsm_replicas *out)
{
	uint8_t key[STORE_KEY_MAX];
	struct str row;
	const struct str at = key_place(key, topic, partition);
	int rc = fsm_get_copy(a, STORE_X_REPLICAS, at, &row);
	out->epoch = out->count = 0;
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	return replicas_decode(row, out) ? 0 : fsm_corrupt(a, STORE_X_REPLICAS, at, "unsupported row format");
}

int replicas_save(struct apply *a, const struct place *before, const struct place *now)
{
	uint8_t key[STORE_KEY_MAX];
	const struct str at = key_place(key, now->topic, now->partition);
	if (replicas_equal(&before->set, &now->set))
		return 0;
	if (now->set.epoch == 0)
		return fsm_del(a, STORE_X_REPLICAS, at);
	buf_clear(&a->value);
	replicas_encode(&now->set, &a->value);
	return fsm_put(a, STORE_X_REPLICAS, at, (struct str){ (const char *)a->value.data, a->value.len },
	               before->set.epoch ? 0 : PUT_NEW);
}

/* The first row of the topic, its partition. ERR_NOTFOUND: there is none. */
static int first_of(struct apply *a, struct str topic, uint32_t *partition)
{
	uint8_t key[STORE_KEY_MAX];
	struct str found, name;
	int rc = store_find(a->txn, STORE_X_REPLICAS, key_place(key, topic, 0), false, &found, NULL);
	if (rc)
		return rc;
	return key_place_parse(found, &name, partition) && str_eq(name, topic) ? 0 : ERR_NOTFOUND;
}

int replicas_clear_topic(struct apply *a, struct str topic)
{
	struct place place;
	uint32_t p;
	int rc;
	while ((rc = first_of(a, topic, &p)) == 0) {
		const struct place gone = { .topic = topic, .partition = p };
		rc = place_load(a, topic, p, &place);
		if (rc == 0 || rc == ERR_NOTFOUND) /* an epoch alone */
			rc = place_store(a, &place, &gone);
		if (rc)
			return rc;
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}
