/* fsm/recovery/retained.h - what the servers knew about the topics that were deleted in the last day.
 *
 * Brokers report logs, and no settings or in-sync sets. With this record, an adoption does not have to guess them.
 *
 * Thread: any, each with its own transaction.
 */
#ifndef FSM_RECOVERY_RETAINED_H
#define FSM_RECOVERY_RETAINED_H

#include "fsm/recovery/recovery.h"
#include "model/records.h"

#define RETAINED_MS 86400000ull       /* of steady time */
#define RETAINED_BYTES_MAX (8u << 20) /* of all records; the oldest are dropped first */
#define RETAINED_RECORD_MAX (1u << 20)

/* It has no text of the topic: a deleted name or label must not stay in the database or in backups. */
struct retained_topic {
	uint64_t version; /* of the deletion */
	uint64_t index;   /* of its log entry; versions run ahead of indexes after any adoption */
	int64_t retention_ms, visibility_timeout_ms, max_in_flight_per_partition, max_acked_ahead_per_partition;
	int64_t created_at;
	struct topic_extra options;    /* without labels */
	struct record_list partitions; /* struct held_partition */
};

/* The record of a topic that is deleted now, in `arena`. ERR_NOTFOUND: there is none, or it is out of date. */
MUST_CHECK int retained_get(struct store_txn *txn, struct str topic, struct str id, struct arena *arena,
                            struct retained_topic *out);

/* The same, but also for a topic that has been brought back since. */
MUST_CHECK int retained_get_any(struct store_txn *txn, struct str topic, struct str id, struct arena *arena,
                                struct retained_topic *out);

enum retained_scope {
	RETAINED_REPLICAS, /* every replica at the deletion */
	RETAINED_COMPLETE, /* those that were in sync or eligible, whose reports decide an adoption */
};

/* Lists the replicas of this id at its deletion, and all those of the topic that has the name now, sorted and in
 * `arena`. ERR_NOTFOUND: any member may store it. */
MUST_CHECK int retained_list_members(struct store_txn *txn, const struct fsm_recovery *hold, struct str topic,
                                     struct str id, enum retained_scope scope, struct arena *arena,
                                     struct str_list *out);

/* The members whose reports decide the end of a hold that has only undone deletions: those of RETAINED_COMPLETE for
 * each topic that it has brought back, and the replicas of the topics that are still deleted. ERR_NOTFOUND: the hold
 * has done or may yet do more, so every member counts. */
MUST_CHECK int retained_list_undeleted_members(struct store_txn *txn, const struct fsm_recovery *hold,
                                               struct arena *arena, struct str_list *out);

/* Replaces `*id` with the next id of this name that has a record, borrowed from the transaction. Start with an empty
 * one. ERR_NOTFOUND: the end. */
MUST_CHECK int retained_next_id(struct store_txn *txn, struct str topic, struct str *id);

/* Does a tombstone of any id have the checksum of this name? */
bool fsm_name_was_deleted(struct store_txn *txn, struct str topic);

/* For the database's checker. ERR_CORRUPT: the records, their queue and their size disagree at `*key`. */
MUST_CHECK int retained_check(struct store_txn *txn, struct str *key);

#endif /* FSM_RECOVERY_RETAINED_H */
