/* fsm/recovery/recovery_internal.h - storage of the recovery hold, and the hooks that other commands call.
 *
 *   x_recovery    "hold"                                u64 index, u8 restored
 *                 "predecessor" \0 cluster id           outlives the hold
 *                 "reported" \0 member                  the session that sent a complete inventory
 *                 "ahead" \0 member                     the member has seen more than the log held
 *                 "deleted" \0 topic \0 id              deleted during the hold
 *   x_held        topic \0 u16be                        struct held_partition, as JSON
 *   x_inventory   topic \0 id \0 u16be member           u64 epoch, u64 leo, u64 leader epoch, u8 accounted, session
 */
#ifndef FSM_RECOVERY_RECOVERY_INTERNAL_H
#define FSM_RECOVERY_RECOVERY_INTERNAL_H

#include "fsm/fsm_internal.h"
#include "fsm/recovery/recovery.h"
#include "model/recovery.h"

#define RECOVERY_REPORTED STR_LIT("reported")

fsm_command_fn fsm_inventory, fsm_member_seen, fsm_recovery_begin, fsm_recovery_finish;
fsm_command_fn fsm_recovery_topic, fsm_recovery_resume;

static inline bool recovery_list_has(const struct str_list *list, struct str id)
{
	for (size_t i = 0; i < list->count; i++)
		if (str_eq(list->items[i], id))
			return true;
	return false;
}

/* ---- hooks ---- */

/* FSM_RECOVERY_HOLD if the partition is held. */
MUST_CHECK int recovery_check_partition(struct apply *a, struct str topic, int64_t partition);
/* FSM_RECOVERY_HOLD if a partition of the topic is held, or brokers store partitions that the topic lacks. */
MUST_CHECK int recovery_check_topic(struct apply *a, const struct topic *topic);
MUST_CHECK int recovery_on_topic_deleted(struct apply *a, const struct topic *topic);
/* The partition is no longer leaderless, so its replicas' reports are obsolete. */
MUST_CHECK int inventory_on_leader(struct apply *a, struct str topic, uint32_t partition);

/* ---- hold.c ---- */

/* The first key that starts with `prefix`. ERR_NOTFOUND. */
MUST_CHECK int recovery_find_prefix(struct store_txn *txn, enum store_db db, struct str prefix, struct str *key);
MUST_CHECK int recovery_delete_prefix(struct apply *a, enum store_db db, struct str prefix);

/* ---- partitions.c ---- */

MUST_CHECK int recovery_hold_all(struct apply *a);
/* ERR_NOTFOUND: the partition is not held. */
MUST_CHECK int recovery_get_held(struct store_txn *txn, struct str topic, uint32_t partition, struct arena *arena,
                                 struct held_partition *out);

/* ---- inventory.c ---- */

struct inventory_row {
	struct str topic, topic_id, member, session;
	uint32_t partition;
	struct fsm_log_end end;
	uint64_t leader_epoch;
	bool accounted; /* the partition is served from a log that is at least as new */
};

/* The rows of a topic name that current sessions reported, ordered by id, partition and member. `*out` is an array of
 * struct inventory_row whose strings are borrowed from the transaction. */
MUST_CHECK int inventory_list(struct store_txn *txn, struct str topic, struct buf *out);
/* Fills in the row that `row` names. ERR_NOTFOUND: the member's current session has not reported it. */
MUST_CHECK int inventory_get(struct store_txn *txn, struct inventory_row *row);
/* Marks the partition's logs up to the one that it resumes from, and returns the highest reported epoch. */
MUST_CHECK int inventory_account(struct apply *a, const struct cmd_recovery_resume *c, uint64_t *max_epoch);
/* Deletes every row that no leaderless partition needs. */
MUST_CHECK int inventory_prune(struct apply *a);
/* Is a partition at or beyond the topic's partition count reported? 0 or ERR_NOTFOUND. */
MUST_CHECK int inventory_find_beyond(struct store_txn *txn, const struct topic *topic);

#endif /* FSM_RECOVERY_RECOVERY_INTERNAL_H */
