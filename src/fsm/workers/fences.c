/* Keep shards without an owner while workers that the state has forgotten may still hold their leases.
 *
 *   x_state   "fence" \0 topic, or nothing for all topics -> u64 index, u64 lease ms */
#include "fsm/workers/endings.h"
#include "fsm/workers/workers_internal.h"

#define KIND STR_LIT("fence")
#define ROW_BYTES 16

static int decode(struct str row, struct fsm_lease *out)
{
	if (row.len != ROW_BYTES)
		return ERR_CORRUPT;
	*out = (struct fsm_lease){ get_le64(row.p), get_le64(row.p + 8) };
	return 0;
}

static int get_fence(struct store_txn *txn, struct str topic, struct fsm_lease *out)
{
	uint8_t key[STORE_KEY_MAX];
	struct str row;
	const int rc = store_get(txn, STORE_X_STATE, key_pair(key, KIND, topic), &row);
	return rc ? rc : decode(row, out);
}

/* Advances `key`, which starts zeroed. ERR_NOTFOUND: the end. */
static int next_fence(struct store_txn *txn, struct str *key, struct fsm_lease *out)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str prefix = key_pair(bytes, KIND, STR_LIT(""));
	struct str row;
	const int rc = store_find(txn, STORE_X_STATE, key->p ? *key : prefix, key->p != NULL, key, &row);
	return rc ? rc : str_starts(*key, prefix) ? decode(row, out) : ERR_NOTFOUND;
}

bool fsm_is_fenced(struct store_txn *txn, struct str topic)
{
	struct fsm_lease unused;
	return get_fence(txn, STR_LIT(""), &unused) != ERR_NOTFOUND || get_fence(txn, topic, &unused) != ERR_NOTFOUND ||
	       fsm_first_ending_shard(txn, topic, &(struct fsm_ending_shard){ 0 }) != ERR_NOTFOUND;
}

int fsm_get_fences(struct store_txn *txn, struct fsm_lease *out)
{
	struct str key = { 0 };
	struct fsm_lease one;
	int rc;
	*out = (struct fsm_lease){ 0 };
	while ((rc = next_fence(txn, &key, &one)) == 0) {
		out->from = one.from > out->from ? one.from : out->from;
		out->ms = one.ms > out->ms ? one.ms : out->ms;
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int fence_add(struct apply *a, struct str topic, uint64_t lease_ms)
{
	uint8_t key[STORE_KEY_MAX];
	char row[ROW_BYTES];
	struct fsm_lease old = { 0 };
	const int rc = get_fence(a->txn, topic, &old);
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	if (lease_ms == 0 || format_of(a) < FSM_FORMAT_4)
		return 0;
	put_le64(row, a->index);
	put_le64(row + 8, old.ms > lease_ms ? old.ms : lease_ms);
	return fsm_put(a, STORE_X_STATE, key_pair(key, KIND, topic), (struct str){ row, sizeof(row) }, 0);
}

int fsm_fences_end(struct apply *a, const void *command)
{
	const struct cmd_fences_end *c = command;
	struct str key = { 0 };
	struct fsm_lease fence;
	int rc = 0;
	if (is_judging(a))
		return 0;
	while (rc == 0 && (rc = next_fence(a->txn, &key, &fence)) == 0) {
		key = arena_str(a->arena, key); /* Copy first: a write invalidates LMDB pointers. */
		if (fence.from <= c->index)
			rc = fsm_del(a, STORE_X_STATE, key);
	}
	fsm_touch(a, FSM_DOMAIN_MEMBERS); /* Triggers placement. */
	return rc == ERR_NOTFOUND ? 0 : rc;
}
