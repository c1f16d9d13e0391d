/* What is derived from the copies of partitions: which partitions have not as many as their topic wants, and which are
 * getting one. Policies find their work here, whatever else the cluster holds.
 *
 *   x_unsettled   how many there are, in hexadecimal (too few), or '+' (too many) \0 topic \0 u16be
 *   x_copying     topic \0 u16be: a copy was added and has not been in sync yet
 *   x_pending     "handover" \0 topic \0 u16be: a replacement has caught up, but the old replica still leads */
#include <assert.h>

#include "fsm/partitions/partitions_internal.h"
#include "fsm/topics/topics_internal.h"

struct str copies_rank(size_t count)
{
	static const char digits[] = "+123456789abcdef";
	static_assert(FSM_REPLICAS_MAX < sizeof(digits), "one digit for fewer copies than there may be");
	assert(count < sizeof(digits) - 1);
	return (struct str){ digits + count, 1 };
}

/* "" = as many as wanted, or no copies at all. */
static struct str rank_of(const struct fsm_replicas *set, int64_t wanted)
{
	if (set->count == 0 || (int64_t)set->count == wanted)
		return (struct str){ "", 0 };
	return copies_rank((int64_t)set->count > wanted ? 0 : set->count);
}

static int move_rank(struct apply *a, const struct place *at, struct str was, struct str is)
{
	uint8_t key[STORE_KEY_MAX];
	if (str_eq(was, is))
		return 0;
	int rc = was.len ? fsm_del(a, STORE_X_UNSETTLED, key_held(key, was, at->topic, at->partition)) : 0;
	if (rc || is.len == 0)
		return rc;
	return fsm_put(a, STORE_X_UNSETTLED, key_held(key, is, at->topic, at->partition), (struct str){ "", 0 }, 0);
}

bool fsm_is_copying(const struct fsm_replicas *set)
{
	for (size_t i = 0; i < set->count; i++)
		if (set->items[i].coming)
			return true;
	return false;
}

bool fsm_awaits_handover(const struct fsm_replicas *set)
{
	for (size_t i = 0; i < set->count; i++)
		if (set->items[i].replaces.len && !set->items[i].coming)
			return true;
	return false;
}

static int index_handover(struct apply *a, const struct place *row)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str key = key_held(bytes, PENDING_HANDOVER, row->topic, row->partition);
	return fsm_awaits_handover(&row->set) ? fsm_put(a, STORE_X_PENDING, key, STR_LIT(""), 0)
	                                      : fsm_del(a, STORE_X_PENDING, key);
}

int handover_backfill(struct apply *a, struct str key)
{
	struct place row = { 0 };
	if (!key_place_parse(key, &row.topic, &row.partition))
		return fsm_corrupt(a, STORE_X_REPLICAS, key, "invalid key");
	const int rc = replicas_load(a, row.topic, row.partition, &row.set);
	return rc ? rc : index_handover(a, &row);
}

int copies_update(struct apply *a, const struct place *before, const struct place *now)
{
	uint8_t key[STORE_KEY_MAX];
	struct topic_extra extra;
	const bool was = fsm_is_copying(&before->set), is = fsm_is_copying(&now->set);
	const struct str at = key_place(key, now->topic, now->partition);
	int rc = 0;
	if (was != is)
		rc = is ? fsm_put(a, STORE_X_COPYING, at, (struct str){ "", 0 }, 0) : fsm_del(a, STORE_X_COPYING, at);
	if (rc == 0 && fsm_awaits_handover(&before->set) != fsm_awaits_handover(&now->set) &&
	    format_of(a) >= FSM_FORMAT_3)
		rc = index_handover(a, now);
	if (rc || before->set.count == now->set.count)
		return rc;
	rc = topic_extra_load(a, now->topic, &extra);
	return rc ? rc : move_rank(a, now, rank_of(&before->set, extra.replicas), rank_of(&now->set, extra.replicas));
}

int copies_want(struct apply *a, const struct topic_state *t, int64_t was, int64_t is)
{
	for (uint32_t p = 0; p < t->packed.count; p++) {
		struct place row;
		if (slot_is_unplaced(&t->packed.slots[p]))
			continue;
		int rc = place_load(a, t->rec.name, p, &row);
		if (rc == 0)
			rc = move_rank(a, &row, rank_of(&row.set, was), rank_of(&row.set, is));
		if (rc && rc != ERR_NOTFOUND)
			return rc;
	}
	return 0;
}

int copies_rank_of(struct apply *reader, const struct place *row, struct str *rank)
{
	struct topic_extra extra;
	int rc = topic_extra_load(reader, row->topic, &extra);
	*rank = rc ? (struct str){ "", 0 } : rank_of(&row->set, extra.replicas);
	return rc;
}
