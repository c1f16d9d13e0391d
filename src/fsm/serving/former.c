/* Former replicas. A row normally lasts about a second, so there is no index by member. There are none before format 4.
 *
 *   x_conditions   'f', topic \0 u32 partition, member -> u64 the first assignment version without the member */
#include "fsm/serving/former.h"

#include <string.h>

#include "fsm/members/members_internal.h"
#include "fsm/serving/serving_internal.h"

struct former_row {
	struct str key; /* empty before the first row */
	struct fsm_former replica;
	uint64_t version;
};

/* The prefix of a partition's keys, or of all keys if there is no topic. */
static struct str key_prefix(char out[STORE_KEY_MAX], struct str topic, uint32_t partition)
{
	out[0] = 'f';
	if (topic.len == 0)
		return (struct str){ out, 1 };
	memcpy(out + 1, topic.p, topic.len);
	out[1 + topic.len] = '\0';
	put_le32(out + 2 + topic.len, partition);
	return (struct str){ out, topic.len + 6 };
}

static int find_next(struct store_txn *txn, struct fsm_former filter, struct former_row *row)
{
	char bytes[STORE_KEY_MAX];
	const struct str prefix = key_prefix(bytes, filter.topic, filter.partition);
	do {
		struct str key, value;
		const int rc =
		    store_find(txn, STORE_X_CONDITIONS, row->key.len ? row->key : prefix, true, &key, &value);
		if (rc || !str_starts(key, prefix))
			return rc ? rc : ERR_NOTFOUND;
		const size_t end = strnlen(key.p, key.len);
		if (key.len < end + 5 || value.len != 8)
			return ERR_CORRUPT;
		row->key = key;
		row->replica.topic = (struct str){ key.p + 1, end - 1 };
		row->replica.partition = get_le32(key.p + end + 1);
		row->replica.member = (struct str){ key.p + end + 5, key.len - end - 5 };
		row->version = get_le64(value.p);
	} while (filter.member.len && !str_eq(filter.member, row->replica.member));
	return 0;
}

bool fsm_find_former(struct store_txn *txn, struct fsm_former filter, struct fsm_former *out)
{
	struct former_row row = { .replica.topic = STR_LIT("") };
	const int rc = find_next(txn, filter, &row);
	if (out)
		*out = row.replica;
	return rc != ERR_NOTFOUND;
}

int fsm_each_former(struct store_txn *txn, struct fsm_former filter, void (*visit)(void *arg, struct str member),
                    void *arg)
{
	struct former_row row = { 0 };
	int rc;
	while ((rc = find_next(txn, filter, &row)) == 0)
		visit(arg, row.replica.member);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int former_release(struct apply *a, struct fsm_former filter, uint64_t version)
{
	struct former_row row = { 0 };
	int rc;
	while ((rc = find_next(a->txn, filter, &row)) == 0) {
		row.key = arena_str(a->arena, row.key); /* Copy first: a write invalidates LMDB pointers. */
		if (row.version <= version && (rc = fsm_del(a, STORE_X_CONDITIONS, row.key)))
			return rc;
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* A leader without the feature may be idle and never report, so nothing is recorded for it. */
int former_record(struct apply *a, const struct place *now, struct str member, uint64_t version)
{
	char bytes[STORE_KEY_MAX], value[8];
	struct fsm_broker b;
	if (format_of(a) < FSM_FORMAT_4 || now->set.count == 0 || member.len > MEMBER_ID_MAX)
		return 0;
	const struct str leader = now->owner.len ? now->owner : member;
	const int rc = fsm_get_broker(a->txn, leader, &b);
	if (rc || !((b.features | broker_awaited_features(a, leader)) & BROKER_QUORUM_ACKS))
		return rc;
	struct str key = key_prefix(bytes, now->topic, now->partition);
	memcpy(bytes + key.len, member.p, member.len);
	key.len += member.len;
	put_le64(value, version);
	return fsm_put(a, STORE_X_CONDITIONS, key, (struct str){ value, sizeof(value) }, 0);
}
