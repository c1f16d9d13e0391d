/* fsm/recovery/recovery_internal.h - storage of the recovery hold, and the hooks that other commands call.
 *
 *   x_recovery    "hold"                                u64 index, u8 flags
 *                 "predecessor" \0 cluster id           outlives the hold
 *                 "reported" \0 member                  the session that sent a complete inventory
 *                 "ahead" \0 member                     the member has seen more than the log held; in format 4,
 *                                                       u64 its index, u64 the log's index, user
 *                 "all" \0                              an operator holds all deletions
 *                 "deleted" \0 topic \0 id              deleted during the hold
 *                 "replaced" \0 topic \0 id             an adoption gave the topic another id
 *                 "again" \0 member                     u64 index that its next inventory must have seen
 *                 "outdated" \0 member                  u64 index of the first rehold since its last inventory
 *                 "reheld" \0                           some partition was held again
 *                 "store" \0 hash of a store id         a member of the restored state had it; outlives the hold
 *                 "forked" \0                           the restored state had been rolled back
 *                 "unclean" \0 topic \0                 the setting was turned off during a legacy hold
 *                 "guessed" \0 topic \0 id              see guesses.c
 *                 "provisional" \0 topic \0 u16be     see provisional.c
 *                 "retained" \0 crc \0 id               see retained.c; outlives the hold
 *                 "evidence" \0                         u64 registrations and inventories so far
 *   x_held        topic \0 u16be                        struct held_partition, as JSON
 *   x_inventory   topic \0 id \0 u16be member           u64 epoch, u64 leo, u64 leader epoch, u8 flags,
 *                                                       with ROW_EPOCHS u8 count and the epochs, session
 *   x_resumed     topic \0 u16be                        see resumed.c
 */
#ifndef FSM_RECOVERY_RECOVERY_INTERNAL_H
#define FSM_RECOVERY_RECOVERY_INTERNAL_H

#include "fsm/fsm_internal.h"
#include "fsm/protocol/restore.h"
#include "fsm/recovery/recovery.h"
#include "model/recovery.h"

#define MARK_REPORTED STR_LIT("reported")
#define MARK_AHEAD STR_LIT("ahead")
#define MARK_UNPROVEN STR_LIT("unproven")
#define MARK_AGAIN STR_LIT("again")
#define MARK_OUTDATED STR_LIT("outdated")
#define MARK_GUESSED STR_LIT("guessed")
#define MARK_REPLACED STR_LIT("replaced")
#define MARK_PROVISIONAL STR_LIT("provisional")
#define MARK_REHELD STR_LIT("reheld")

fsm_command_fn fsm_inventory, fsm_member_seen, fsm_recovery_begin, fsm_recovery_finish;
fsm_command_fn fsm_recovery_topic, fsm_recovery_resume, fsm_recovery_hold, fsm_recovery_rehold;

/* Did the partition come back into service during this hold? If not, it was created in it or was never held. */
static inline bool recovery_has_resumed(const struct fsm_recovery *hold, const struct fsm_replicas *set)
{
	return set->epoch >= hold->index;
}

/* ---- hooks ---- */

/* FSM_RECOVERY_HOLD if the partition is held, and FSM_ROLLBACK_HOLD if all are. */
MUST_CHECK int recovery_check_partition(struct apply *a, struct str topic, int64_t partition);
/* FSM_RECOVERY_HOLD if a partition of the topic is held, or brokers store partitions that the topic lacks. */
MUST_CHECK int recovery_check_topic(struct apply *a, const struct topic *topic);
/* Call it before the topic grows to `count` partitions. */
MUST_CHECK int recovery_on_topic_grown(struct apply *a, const struct topic *topic, int64_t count);
MUST_CHECK int recovery_on_topic_deleted(struct apply *a, const struct topic *topic);
/* The brokers' logs still come from the elections that the setting permitted, so a legacy hold remembers it. */
MUST_CHECK int recovery_on_unclean_disabled(struct apply *a, struct str topic);
bool recovery_was_unclean(struct store_txn *txn, struct str topic);
/* An adoption has taken the topic's replica count from the reports. If `is_created`, it knew no other setting. */
MUST_CHECK int guesses_note(struct apply *a, struct str topic, struct str id, uint32_t replicas, bool is_created);
/* The partition is no longer leaderless, so its replicas' reports are obsolete. */
MUST_CHECK int inventory_on_leader(struct apply *a, struct str topic, uint32_t partition);

/* ---- review.c ---- */

/* Is there a hold with reports, in format 3? */
bool recovery_is_active(struct apply *a);
/* Drops from `p` the members whose logs are at risk. */
MUST_CHECK int recovery_review(struct apply *a, struct place *p);
/* The same for a partition that resumes, after storing its leader's log. `is_reported`: the plan used that log. */
MUST_CHECK int recovery_review_resumed(struct apply *a, struct place *p, const struct held_partition *held,
                                       bool is_reported);
/* FSM_LOG_AT_RISK if giving the partition to the member could overwrite records. */
MUST_CHECK int recovery_check_receiver(struct apply *a, const struct place *p, struct str member);
/* FSM_NAME_REPORTED if brokers store records under the name that were not adopted. */
MUST_CHECK int recovery_check_name(struct apply *a, struct str topic);

/* ---- provisional.c ---- */

fsm_command_fn fsm_recovery_provisional;
/* The member's inventory is complete. Holds the partitions again that it would start empty. */
MUST_CHECK int provisional_on_inventory(struct apply *a, struct str member);

/* ---- rollback.c ---- */

MUST_CHECK int rollback_check(struct apply *a); /* 0 or FSM_ROLLBACK_HOLD */
MUST_CHECK int rollback_dismiss(struct apply *a);

/* ---- tokens.c ---- */

MUST_CHECK int tokens_load(struct store_txn *txn, struct fsm_tokens *out);
raft_index tokens_first_index(const struct fsm_state *restored, uint64_t now_ms);
/* Raises `*token` above itself and above every token that any shard has had. */
MUST_CHECK int tokens_next_for_shard(struct apply *a, uint64_t *token);
MUST_CHECK int tokens_on_restore(struct apply *a);
MUST_CHECK int tokens_on_adoption(struct apply *a, const struct fsm_recovery *hold);
/* A broker has reported an index or an epoch. `is_foreign`: it cannot have got it from this cluster. */
MUST_CHECK int tokens_on_evidence(struct apply *a, const struct fsm_recovery *hold, uint64_t token, bool is_foreign);
/* The partitions that resume from now on get higher epochs. */
uint64_t tokens_floor(const struct apply *a, const struct fsm_recovery *hold);

/* ---- retained.c ---- */

/* Call it before the topic's rows are erased. */
MUST_CHECK int retained_add(struct apply *a, const struct topic *topic);
/* Drops the records that are a day old. Every entry of format 7 does that, so it needs no timer. */
MUST_CHECK int retained_expire(struct apply *a);

/* ---- tombstones.c ---- */

#define TOMBSTONE STR_LIT("tombstone")

/* kind \0 the CRC of the name \0 id */
struct str tombstone_key(uint8_t key[STORE_KEY_MAX], struct str kind, struct str topic, struct str id);
MUST_CHECK int recovery_put_number(struct apply *a, struct str key, uint64_t number);
MUST_CHECK int recovery_get_number(struct store_txn *txn, struct str key, uint64_t *out); /* 0 without a row */
MUST_CHECK int tombstone_add(struct apply *a, const struct topic *topic);
MUST_CHECK int tombstone_remove(struct apply *a, struct str topic, struct str id);
/* The version at which the topic was deleted, or 0. */
uint64_t tombstone_version(struct store_txn *txn, struct str topic, struct str id);

/* ---- hold.c ---- */

struct str recovery_topic_key(uint8_t *out, struct str kind, struct str topic, struct str id);
bool recovery_has_deleted(struct store_txn *txn, struct str topic, struct str id); /* during the hold */
/* Did a member of the restored state have this store? */
bool recovery_knew_store(struct store_txn *txn, struct str store_id);
MUST_CHECK int recovery_get_mark(struct store_txn *txn, struct str kind, struct str name, struct str *value);
MUST_CHECK int recovery_put_mark(struct apply *a, struct str kind, struct str name, struct str value);
/* Has any session of the member sent a complete inventory during the hold? */
bool recovery_has_reviewed(struct store_txn *txn, struct str member);
/* Voids a finish that was planned before this entry. It does nothing outside a hold. */
MUST_CHECK int recovery_note_evidence(struct apply *a);
/* An adoption gives the topic `id` in place of its own. */
MUST_CHECK int recovery_on_id_replaced(struct apply *a, const struct topic *topic, struct str id);
/* The first key that starts with `prefix`. ERR_NOTFOUND. */
MUST_CHECK int recovery_find_prefix(struct store_txn *txn, enum store_db db, struct str prefix, struct str *key);
MUST_CHECK int recovery_delete_prefix(struct apply *a, enum store_db db, struct str prefix);

/* ---- partitions.c ---- */

MUST_CHECK int recovery_hold_all(struct apply *a);
MUST_CHECK int recovery_hold_again(struct apply *a, const struct place *p, const struct cmd_recovery_rehold *c);
/* Runs one step in an arena of its own, because an entry may cover every partition of the cluster. */
MUST_CHECK int recovery_run_step(struct apply *a, fsm_command_fn *step, const void *arg);
/* ERR_NOTFOUND: the partition is not held. */
MUST_CHECK int recovery_get_held(struct store_txn *txn, struct str topic, uint32_t partition, struct arena *arena,
                                 struct held_partition *out);

/* ---- inventory.c ---- */

struct inventory_row {
	struct str topic, topic_id, member, session;
	uint32_t partition;
	struct fsm_log log;
	uint64_t leader_epoch;
	struct report_origin origin;
	bool is_expired; /* The report precedes a rehold. It keeps its log at risk, but no partition resumes from it. */
	bool accounted;  /* The verdict of a legacy hold. Outside a hold: the assignment names the member. */
};

struct relevance {
	bool in_service; /* the partition exists and is not held */
	bool assigned;   /* it also names the member */
	bool electing;   /* it also has no leader, in the reported leader epoch */
	struct fsm_replicas set;
};

struct incoming_report {
	const struct fsm_recovery *hold;
	const struct cmd_inventory *command;
	struct inventory_row *row;
	const struct inventory_row *old; /* The member's earlier report of the partition, or NULL. */
	struct relevance is;
};

/* An iterator over the rows under a prefix that stays valid across writes. */
struct row_iter {
	struct str prefix;
	size_t len; /* of the last key */
	char key[STORE_KEY_MAX];
};
MUST_CHECK int inventory_next(struct store_txn *txn, struct row_iter *it, struct inventory_row *out);

/* The rows of a topic name that current sessions reported, ordered by id, partition and member. `*out` is an array of
 * struct inventory_row whose strings are borrowed from the transaction. `*missing` gets the logs at risk that
 * their member has not reported again after a restart or a rehold. */
MUST_CHECK int inventory_list(struct store_txn *txn, const struct fsm_recovery *hold, struct str topic, struct buf *out,
                              struct buf *missing);
/* The rows of one partition, of any session, copied into the arena. */
MUST_CHECK int inventory_load_partition(struct apply *a, struct str topic, struct str id, uint32_t partition,
                                        struct inventory_row **out, size_t *count);
/* Is a log at risk? An empty `topic` or `member` matches any. 0 or ERR_NOTFOUND. */
MUST_CHECK int inventory_find_at_risk(struct store_txn *txn, const struct fsm_recovery *hold, struct str topic,
                                      struct str member);
MUST_CHECK int inventory_put(struct apply *a, const struct inventory_row *row);
/* Fills in the row that `row` names. ERR_NOTFOUND: it has expired, or the current session has not reported it. */
MUST_CHECK int inventory_get(struct store_txn *txn, struct inventory_row *row);
MUST_CHECK int inventory_get_any(struct store_txn *txn, struct inventory_row *row); /* of any session */
/* Returns the highest reported epoch of a partition that resumes. Format 2 also accounts for every older log. */
MUST_CHECK int inventory_account(struct apply *a, const struct cmd_recovery_resume *c, uint64_t *max_epoch);
/* A hold begins. The reports that elections are waiting for describe this cluster's own logs. */
MUST_CHECK int inventory_on_hold(struct apply *a);
/* Deletes every row that no leaderless partition needs. */
MUST_CHECK int inventory_prune(struct apply *a);
/* Is a partition at or beyond the topic's partition count reported? 0 or ERR_NOTFOUND. */
MUST_CHECK int inventory_find_beyond(struct store_txn *txn, const struct topic *topic);

/* ---- resumed.c ---- */

/* What the reports of one partition are compared with. Its strings are borrowed from the transaction. */
struct risk_basis {
	struct restore_facts facts;
	raft_index reheld; /* The entry that last held the partition again, or 0. */
	bool in_service;   /* Otherwise the partition is held or unknown, and all its records are at risk. */
	bool is_legacy;
};

MUST_CHECK int resumed_store(struct apply *a, const struct place *p, const struct resumed_log *resumed,
                             raft_index reheld);
/* The first takes an assignment that need not be stored yet, and the second the partition that `row` names. */
MUST_CHECK int risk_load_place(struct store_txn *txn, const struct fsm_recovery *hold, const struct place *p,
                               struct risk_basis *out);
MUST_CHECK int risk_load(struct store_txn *txn, const struct fsm_recovery *hold, const struct inventory_row *row,
                         struct risk_basis *out);
struct restore_report risk_report_of(struct store_txn *txn, const struct risk_basis *basis,
                                     const struct inventory_row *row);
/* When the store fails, these return true, which keeps the data. The last one loads the basis itself. */
bool risk_is_outdated(struct store_txn *txn, const struct risk_basis *basis, struct str member);
bool risk_applies(struct store_txn *txn, const struct risk_basis *basis, const struct inventory_row *row);
bool inventory_is_at_risk(struct store_txn *txn, const struct fsm_recovery *hold, const struct inventory_row *row);

/* ---- rehold.c ---- */

/* Can a partition be held again if a broker has these features, or those of this member's session? */
bool rehold_accepts_features(uint32_t features);
bool rehold_is_supported(struct store_txn *txn, struct str member);
/* Does the member have a lease, without having shown that it knows of the partition's rehold? */
bool rehold_may_be_writing(struct store_txn *txn, const struct risk_basis *basis, struct str member);

#endif /* FSM_RECOVERY_RECOVERY_INTERNAL_H */
