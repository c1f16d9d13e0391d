/* Count and list the partitions that are offline or short of in-sync replicas.
 *
 *   x_under_replicated, x_below_min   topic \0 u16be partition -> nothing
 *
 * Offline partitions have no index of their own, so that marking a member dead stays one small write. They are found
 * through x_leaderless, the partitions of the members that are not serving, and the runs of shards. */
#include "fsm/partitions/redundancy.h"

#include <string.h>

#include "fsm/formats.h"
#include "fsm/members/brokers.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/serving/serving.h"
#include "fsm/topics/topics_internal.h"
#include "fsm/workers/runs.h"

const char *const fsm_health_names[FSM_HEALTH_COUNT] = { "offline", "under_replicated", "below_min_in_sync" };
static const enum store_db indexes[FSM_HEALTH_COUNT] = { STORE_X_LEADERLESS, STORE_X_UNDER_REPLICATED,
	                                                 STORE_X_BELOW_MIN };

bool fsm_is_offline(struct store_txn *txn, const struct fsm_members *members, const struct fsm_topic *t, uint32_t p)
{
	struct fsm_owner o;
	if (t->stateless) {
		const struct fsm_run run = fsm_get_run(txn, t->name, p);
		return fsm_run_is_down(&run);
	}
	fsm_topic_owner(t, p, &o);
	return o.owner.len ? fsm_leader_fault(txn, members, o.owner, t->name, p).cause != FSM_FAULT_NONE : o.leaderless;
}

bool fsm_lacks_replicas(enum fsm_health h, const struct fsm_replicas *set, const struct topic_extra *topic)
{
	return set->count > 0 && (int64_t)replicas_count_in_sync(set) <
	                             (h == FSM_HEALTH_BELOW_MIN ? (int64_t)topic_min_in_sync(topic) : topic->replicas);
}

/* ---- maintaining the indexes ---- */

/* `before` is the set that the indexes describe, or NULL if that is unknown. */
static int index_place(struct apply *a, const struct fsm_replicas *before, const struct place *row,
                       const struct topic_extra *topic)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str key = key_place(bytes, row->topic, row->partition);
	int rc = 0;
	for (enum fsm_health h = FSM_HEALTH_UNDER_REPLICATED; h < FSM_HEALTH_COUNT && rc == 0; h++) {
		const bool lacks = fsm_lacks_replicas(h, &row->set, topic);
		if (!before || fsm_lacks_replicas(h, before, topic) != lacks)
			rc = lacks ? fsm_put(a, indexes[h], key, STR_LIT(""), PUT_NEW) : fsm_del(a, indexes[h], key);
	}
	return rc;
}

static int index_stored(struct apply *a, struct str name, uint32_t partition, const struct topic_extra *topic)
{
	struct place row;
	const int rc = place_load(a, name, partition, &row);
	return rc == ERR_NOTFOUND ? 0 : rc ? rc : index_place(a, NULL, &row, topic);
}

int redundancy_update_place(struct apply *a, const struct place *before, const struct place *now)
{
	struct topic_extra topic;
	if (format_of(a) < FSM_FORMAT_2 || (before->set.count == now->set.count &&
	                                    replicas_count_in_sync(&before->set) == replicas_count_in_sync(&now->set)))
		return 0;
	const int rc = topic_extra_load(a, now->topic, &topic);
	/* When a topic is deleted, its options may be gone before its partitions. */
	return rc ? rc : index_place(a, now->set.count ? &before->set : NULL, now, &topic);
}

int redundancy_update_topic(struct apply *a, const struct topic_state *t, const struct topic_extra *now)
{
	struct topic_extra old;
	if (format_of(a) < FSM_FORMAT_2)
		return 0;
	int rc = topic_extra_load(a, t->rec.name, &old);
	if (rc || (old.replicas == now->replicas && old.min_in_sync == now->min_in_sync))
		return rc;
	for (uint32_t p = 0; p < t->packed.count && rc == 0; p++)
		rc = slot_is_unplaced(&t->packed.slots[p]) ? 0 : index_stored(a, t->rec.name, p, now);
	return rc;
}

int redundancy_backfill(struct apply *a, struct str key)
{
	struct topic_extra topic;
	struct str name;
	uint32_t partition;
	if (!key_place_parse(key, &name, &partition))
		return fsm_corrupt(a, STORE_X_REPLICAS, key, "invalid key");
	const int rc = topic_extra_load(a, name, &topic);
	return rc ? rc : index_stored(a, name, partition, &topic);
}

/* ---- reading ---- */

bool fsm_health_is_indexed(struct store_txn *txn, enum fsm_health h)
{
	return h == FSM_HEALTH_OFFLINE || fsm_is_migrated(txn, FSM_FORMAT_2);
}

int fsm_health_count(struct store_txn *txn, const struct fsm_members *members, enum fsm_health h, uint64_t *out)
{
	int rc = store_count(txn, indexes[h], out);
	for (size_t i = 0; h == FSM_HEALTH_OFFLINE && i < members->count && rc == 0; i++) {
		uint32_t unserved;
		rc = fsm_count_unserved(txn, members, &members->rows[i], &unserved);
		*out += unserved;
	}
	if (h == FSM_HEALTH_OFFLINE && rc == 0) {
		uint64_t shards;
		rc = fsm_count_offline_shards(txn, &shards);
		*out += shards;
	}
	return rc;
}

int fsm_health_open(struct fsm_place_merge *merge, struct store_txn *txn, const struct fsm_members *members,
                    enum fsm_health h, const struct fsm_place *after)
{
	fsm_place_merge_init(merge, h == FSM_HEALTH_OFFLINE ? members->count + 2 : 1);
	int rc = place_index_open(fsm_place_merge_add(merge), txn, indexes[h], after);
	if (h != FSM_HEALTH_OFFLINE)
		return rc;
	for (size_t i = 0; i < members->count && rc == 0; i++) {
		struct fsm_member_counts counts = { 0 };
		if (fsm_member_may_have_faults(&members->rows[i]))
			rc = fsm_get_member_counts(txn, members->rows[i].id, &counts);
		if (rc == 0 && counts.owned > 0)
			rc = fsm_held_open(fsm_place_merge_add(merge), txn, members->rows[i].id, after);
	}
	return rc ? rc : fsm_runs_open(fsm_place_merge_add(merge), txn, after);
}

int fsm_health_next(struct store_txn *txn, const struct fsm_members *members, enum fsm_health h,
                    const struct fsm_place *after, struct fsm_place *out)
{
	struct fsm_place_merge merge;
	int rc = fsm_health_open(&merge, txn, members, h, after);
	if (rc == 0)
		rc = fsm_place_merge_next(&merge, out);
	fsm_place_merge_close(&merge);
	return rc;
}

/* ---- draining ---- */

bool fsm_allows_fewer_replicas(struct str member_labels)
{
	/* Labels are stored as canonical JSON, and a quote inside a value is escaped. */
	return str_contains(member_labels, "\"" FSM_ALLOW_FEWER_REPLICAS "\":\"true\"");
}
