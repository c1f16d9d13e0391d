/* When members and partitions last changed, and each partition's preferred leader. Recorded from format 2 on.
 *
 * Thread: any, each with its own transaction.
 */
#ifndef FSM_HISTORY_H
#define FSM_HISTORY_H

#include "fsm/causes.h"
#include "fsm/partitions/assignments.h"

#define FSM_STABLE_S 3600 /* a status that lasts this long resets a member's count of changes */

struct fsm_history {
	int64_t at;                        /* Unix seconds of the last status change or move; 0 if unknown */
	uint32_t changes;                  /* of a member's status */
	char preferred[MEMBER_ID_MAX + 1]; /* of a partition; "" means its first replica */
	/* 0 unless the topic's replica count was raised. Then the most replicas that the partition has had: with fewer,
	 * it has lost one. */
	uint8_t had;
	struct fsm_cause cause;
};

/* A missing row reads as zeros. */
MUST_CHECK int fsm_get_member_history(struct store_txn *txn, struct str id, struct fsm_history *out);
MUST_CHECK int fsm_get_partition_history(struct store_txn *txn, struct str topic, uint32_t partition,
                                         struct fsm_history *out);

/* FSM_EFFECT_UNKNOWN if the partition has not changed since the upgrade to format 4. */
MUST_CHECK int fsm_get_cause(struct store_txn *txn, struct str topic, uint32_t partition, struct fsm_cause *out);

/* Are the replicas that the partition lacks new ones, rather than lost ones? */
bool fsm_history_is_raised(const struct fsm_history *h, const struct fsm_replicas *set);
uint32_t fsm_history_recent_changes(const struct fsm_history *h, int64_t now_s);
struct str fsm_history_preferred(const struct fsm_history *h, const struct fsm_replicas *set); /* "" if unreplicated */

/* Write the known fields into an open JSON object. */
void fsm_write_member_history(struct json_writer *w, const struct fsm_history *h, int64_t now_s);
void fsm_write_partition_history(struct json_writer *w, const struct fsm_history *h, const struct fsm_replicas *set);

/* ---- the rules, which the test kit shares ---- */

struct fsm_holders {
	struct str owner;
	const struct fsm_replicas *set;
	struct str target;
};

/* List the members that store the partition in `x` but not in `y`. A replica counts once it has been in sync. */
size_t fsm_holders_subtract(struct fsm_holders x, struct fsm_holders y, struct str out[FSM_REPLICAS_MAX]);
void fsm_history_note_raise(struct fsm_history *h, const struct fsm_replicas *set, int64_t old_count);
void fsm_history_note_status(struct fsm_history *h, int64_t now_s);
void fsm_history_note_holders(struct fsm_history *h, struct fsm_holders before, struct fsm_holders now, int64_t now_s);

#endif /* FSM_HISTORY_H */
