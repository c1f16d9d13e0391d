/* fsm/recovery/recovery.h - the recovery hold and the brokers' inventories, for readers.
 *
 * A restored state may be older than the data on the brokers. Until an operator lifts the hold, the cluster confirms
 * no deletion. Each restored partition is also held on its own: it has no leader and cannot be changed until the
 * inventories show where its newest log is (reconcile.h).
 *
 * Thread: any, each with its own transaction.
 */
#ifndef FSM_RECOVERY_RECOVERY_H
#define FSM_RECOVERY_RECOVERY_H

#include "base/entry.h"
#include "codec/field.h"
#include "fsm/protocol/logs.h"
#include "store/store.h"

/* A restore continues the index and the epochs from a clock that runs faster than any log grows. They then exceed every
 * token issued before, also by an earlier restore that the backup does not know. The clock stays below 10^14, which
 * JSON encoders with 14 digits write exactly, until 2055. */
#define RECOVERY_CLOCK_START_MS 1704067200000ull /* 2024-01-01 */
#define RECOVERY_TICKS_PER_MS 100
/* How far a restore advances them if that clock is behind the state. */
#define RECOVERY_INDEX_MARGIN 10000000000ull
#define RECOVERY_EPOCH_MARGIN 1000000ull

#define RECOVERY_TOMBSTONES 16384 /* The state remembers the ids of this many deleted topics. */

struct fsm;

/* Starts the hold on a restored state that does not serve yet. `predecessor` is the id of the cluster that the state
 * came from, or 0. `time_ms` is the state's own time. */
MUST_CHECK int fsm_begin_recovery(struct fsm *f, uint64_t predecessor, uint64_t time_ms, uint64_t now_ms,
                                  struct err *e);

struct fsm_recovery {
	raft_index index;  /* at which the hold began; 0 = no hold */
	bool restored;     /* the state may be stale */
	bool keeps_all;    /* false: only topic ids that this cluster never issued are held, as after a load */
	bool rolled_back;  /* a broker has acted on an index that the log had not reached */
	bool forked;       /* the restored state had been rolled back */
	bool is_legacy;    /* the hold began before format 5; see retired/holds.h */
	uint64_t evidence; /* registrations, reports and marks; more of them void a planned finish */
	uint64_t held;     /* partitions */
};
MUST_CHECK int fsm_get_recovery(struct store_txn *txn, struct fsm_recovery *out); /* constant time */

/* The log index at which an assignment got this version, for display. */
raft_index fsm_index_of_version(struct store_txn *txn, uint64_t version);

/* When the store fails, these predicates return the value that keeps the data. */
bool fsm_partition_is_held(struct store_txn *txn, struct str topic, uint32_t partition);
bool fsm_is_predecessor(struct store_txn *txn, struct str cluster_id);
/* Stores the ids of up to `cap` predecessors in ascending order, and returns how many. */
size_t fsm_list_predecessors(struct store_txn *txn, uint64_t *out, size_t cap);
bool fsm_is_rolled_back(struct store_txn *txn);
/* Has the member reported a rollback, proven or not? */
bool fsm_member_is_ahead(struct store_txn *txn, struct str member);
/* Would its report stop the cluster? Otherwise the report is unproven, and stops only that member. */
bool fsm_member_can_prove_rollback(struct store_txn *txn, struct str member);
bool fsm_member_has_unproven_report(struct store_txn *txn, struct str member);
bool fsm_has_unproven_reports(struct store_txn *txn);
/* Is the topic known to be deleted? An absent id (p NULL) matches any that was deleted during the hold. */
bool fsm_topic_was_deleted(struct store_txn *txn, struct str topic, struct str id);
/* Did an adoption give the topic another id in place of this one? An absent id matches any. */
bool fsm_topic_was_replaced(struct store_txn *txn, struct str topic, struct str id);
/* Has the member's current session sent a complete inventory during the hold? */
bool fsm_member_has_reported(struct store_txn *txn, struct str member);
/* May a broker with this id still act on the assignments of a predecessor, because it has not registered since? */
bool fsm_member_missed_restore(struct store_txn *txn, struct str member);
/* Was the member removed, and has the state not been restored since? */
bool fsm_member_is_given_up(struct store_txn *txn, struct str member);
/* Has a topic id that the member served been replaced since then, or has an operator renewed the hold or held one of
 * its partitions again? */
bool fsm_member_must_report_again(struct store_txn *txn, struct str member);
/* May the member store records of the partition that were not adopted? */
bool fsm_recovery_protects_log(struct store_txn *txn, struct str topic, uint32_t partition, struct str member);
/* The same for any partition. It reads every report. */
bool fsm_recovery_needs_member(struct store_txn *txn, struct str member);
/* Was any partition held again during this hold? */
bool fsm_recovery_has_reheld(struct store_txn *txn);
/* Does the hold only guard against data that no broker has shown? A load into a new cluster starts such a hold.
 * It reads every report. */
bool fsm_recovery_is_precaution(struct store_txn *txn);

/* Does the hold keep this topic id's logs from being deleted? `is_current`: it is the id of an existing topic. */
bool fsm_hold_keeps_topic(struct store_txn *txn, const struct fsm_recovery *hold, struct str topic, struct str id,
                          bool is_current);

/* A member that reported a rollback. Formats before 4 store only its id. */
struct fsm_witness {
	struct str member, user;
	uint64_t seen_index, log_index; /* what it had seen, and where the log ended then */
	bool is_unproven;               /* These come last. */
};
/* Replaces `*w` with the next witness, borrowed from the transaction. Start with a zeroed one. ERR_NOTFOUND: the end.
 */
MUST_CHECK int fsm_next_witness(struct store_txn *txn, struct fsm_witness *w);

/* What a replica of a leaderless partition stores. ERR_NOTFOUND: the member's current session has reported nothing for
 * this leader epoch. */
MUST_CHECK int fsm_get_log_end(struct store_txn *txn, struct str topic, struct str topic_id, uint32_t partition,
                               uint64_t leader_epoch, struct str member, struct fsm_log_end *out);

/* The name of the item's first invalid field, or NULL. */
const char *fsm_inventory_item_fault(const struct inventory_item *item);

#endif /* FSM_RECOVERY_RECOVERY_H */
