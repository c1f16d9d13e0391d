/* fsm/partitions/assignments.h - partitions by place: one row, those of a member, moves under way, orphans.
 *
 * Every list is an index walk from a key, never a scan: what it costs is what it returns.
 * Ownership: everything is borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_PARTITIONS_ASSIGNMENTS_H
#define FSM_PARTITIONS_ASSIGNMENTS_H

#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/entry.h"
#include "base/err.h"
#include "fsm/topics/topics.h"
#include "model/rules.h"
#include "store/store.h"

/* Narad's row as stored, orphans too. ERR_NOTFOUND: unplaced, or no such topic or partition. */
MUST_CHECK int fsm_get_assignment_record(struct store_txn *txn, struct str topic, uint32_t partition,
                                         struct str *record);

/* What a row says to the API. `moving` and `owner_dead` may both be true: what needs a person comes first, and
 * target_id shows the move anyway. */
const char *fsm_assignment_state(const struct fsm_owner *o, bool owner_alive);
enum fsm_role {
	FSM_ROLE_OWNER = 1,
	FSM_ROLE_TARGET = 2,
	FSM_ROLE_REPLICA = 4, /* it has a copy of a replicated partition; its leader too, beside FSM_ROLE_OWNER */
};

/* A partition and what it is to somebody. */
struct fsm_place {
	struct str topic;
	uint32_t partition;
	uint32_t roles; /* of enum fsm_role; of moves FSM_ROLE_TARGET, of orphans 0 */
};

/* Names a partition beyond the end of a transaction, for example to continue a search there. */
struct fsm_bookmark {
	char topic[TOPIC_NAME_MAX + 1]; /* Empty: none. */
	uint32_t partition;
};

struct fsm_place_iter {
	struct store_cursor *cursor;
	struct str value; /* of the last row; borrowed from the transaction */
	bool started;
	uint16_t prefix_len; /* bytes of `key` that every key of the walk begins with: the member and a NUL, or 0 */
	uint16_t key_len;
	uint8_t key[STORE_KEY_MAX + 1]; /* where the walk begins */
};
/* Partitions that name `member`, by topic and partition, behind `after` (NULL: from the first). */
MUST_CHECK int fsm_held_open(struct fsm_place_iter *it, struct store_txn *txn, struct str member,
                             const struct fsm_place *after);
/* Moves under way (rows with a target), all topics, by topic and partition. */
/* The same from the first partition of `topic` on. */
MUST_CHECK int fsm_held_open_topic(struct fsm_place_iter *it, struct store_txn *txn, struct str member,
                                   struct str topic);
MUST_CHECK int fsm_moves_open(struct fsm_place_iter *it, struct store_txn *txn, const struct fsm_place *after);
/* Rows of topics that are gone or of partitions past the topic's count: what type 30 prunes. */
MUST_CHECK int fsm_orphans_open(struct fsm_place_iter *it, struct store_txn *txn, const struct fsm_place *after);
/* Partitions that have copies and no leader. */
MUST_CHECK int fsm_leaderless_open(struct fsm_place_iter *it, struct store_txn *txn);
MUST_CHECK int fsm_leaderless_open_after(struct fsm_place_iter *it, struct store_txn *txn,
                                         const struct fsm_place *after);
/* Partitions with so many copies, fewer than their topics want; `copies` 0: those that have more. */
MUST_CHECK int fsm_unsettled_open(struct fsm_place_iter *it, struct store_txn *txn, uint32_t copies,
                                  const struct fsm_place *after);
/* Partitions to which a copy was added that has not been in sync yet. */
MUST_CHECK int fsm_copying_open(struct fsm_place_iter *it, struct store_txn *txn, const struct fsm_place *after);
/* Partitions whose leader has been replaced, and stays until another replica leads. */
MUST_CHECK int fsm_handover_open(struct fsm_place_iter *it, struct store_txn *txn, const struct fsm_place *after);
MUST_CHECK int fsm_place_next(struct fsm_place_iter *it, struct fsm_place *out); /* ERR_NOTFOUND: the end */
bool fsm_place_precedes(const struct fsm_place *a, const struct fsm_place *b);   /* by topic and partition */
void fsm_place_close(struct fsm_place_iter *it); /* accepts a zeroed one; before the transaction ends */

MUST_CHECK int fsm_count_moves(struct store_txn *txn, uint64_t *out);       /* constant time */
MUST_CHECK int fsm_count_copying(struct store_txn *txn, uint64_t *out);     /* constant time; partitions */
MUST_CHECK int fsm_count_leaderless(struct store_txn *txn, uint64_t *out);  /* constant time; partitions */
MUST_CHECK int fsm_count_assignments(struct store_txn *txn, uint64_t *out); /* constant time; rows, orphans too */
MUST_CHECK int fsm_count_orphans(struct store_txn *txn, uint64_t *out);     /* constant time; rows of no partition */

/* ---- copies ---- */

#define FSM_REPLICAS_MAX TOPIC_REPLICAS_MAX

struct fsm_replica {
	struct str id;
	bool in_sync;
	bool coming;         /* it was added and has not been in sync yet */
	struct str replaces; /* member whose copy goes as soon as this one is in sync; "" = none */
	struct opt_u64 leo;  /* end of its log, where somebody filled it in: no state of the machine */
	bool eligible;       /* not in sync, but it holds every acknowledged record */
	/* Like `leo`, these are not stored. */
	bool lagging;              /* last reported below the high watermark */
	bool best;                 /* see fsm_mark_best_replicas */
	struct opt_u64 last_epoch; /* of the last record in its log */
};

/* Is the replica known to hold every acknowledged record? */
static inline bool fsm_replica_is_complete(const struct fsm_replica *r)
{
	return r->in_sync || r->eligible;
}

/* These numbers are stored. */
enum fsm_replica_state { FSM_REPLICA_BEHIND, FSM_REPLICA_IN_SYNC, FSM_REPLICA_COMING, FSM_REPLICA_ELIGIBLE };

static inline struct fsm_replica fsm_replica_of(struct str id, enum fsm_replica_state state)
{
	return (struct fsm_replica){ .id = id,
		                     .replaces = STR_LIT(""),
		                     .in_sync = state == FSM_REPLICA_IN_SYNC,
		                     .coming = state == FSM_REPLICA_COMING,
		                     .eligible = state == FSM_REPLICA_ELIGIBLE };
}

static inline enum fsm_replica_state fsm_replica_state(const struct fsm_replica *r)
{
	if (fsm_replica_is_complete(r))
		return r->in_sync ? FSM_REPLICA_IN_SYNC : FSM_REPLICA_ELIGIBLE;
	return r->coming ? FSM_REPLICA_COMING : FSM_REPLICA_BEHIND;
}

static inline bool fsm_replica_is_moving(const struct fsm_replica *r)
{
	return r->coming || r->replaces.len > 0;
}

void fsm_write_replica_fields(struct json_writer *w, const struct fsm_replica *r);
/* Write the "replicas" field of an open JSON object. */
struct fsm_replicas;
void fsm_write_replicas(struct json_writer *w, const struct fsm_replicas *set);

/* Of a replicated partition. The leader comes first; without one, the others in the order they came. */
struct fsm_replicas {
	uint64_t epoch; /* of its leader, from 1; never goes back */
	size_t count;   /* 0 = the partition is not replicated */
	struct fsm_replica items[FSM_REPLICAS_MAX];
	bool shows_log_epoch; /* Not stored. Before format 3, a change of owner did not raise the epoch. */
};

/* The epoch with which the owner stamps its records. Without replicas, `epoch` is the last one that has ended, so a
 * partition that is still with its first owner needs no row. */
static inline uint64_t fsm_log_epoch(const struct fsm_replicas *set)
{
	return set->epoch + (set->count == 0);
}

/* Never ERR_NOTFOUND: `count` 0 says that there are none. ERR_CORRUPT, ERR_IO. */
MUST_CHECK int fsm_get_replicas(struct store_txn *txn, struct str topic, uint32_t partition, struct fsm_replicas *out);
/* The same for a topic that has been read already, which saves a lookup. */
MUST_CHECK int fsm_get_replicas_of(struct store_txn *txn, const struct fsm_topic *t, uint32_t partition,
                                   struct fsm_replicas *out);
/* One partition as answers and watchers have it. */
void fsm_write_assignment(struct json_writer *w, struct str topic, struct str id, uint32_t p, const struct fsm_owner *o,
                          const char *state, const struct fsm_replicas *set);
void fsm_write_assignment_fields(struct json_writer *w, struct str topic, struct str id, uint32_t p,
                                 const struct fsm_owner *o, const char *state, const struct fsm_replicas *set);
/* NULL: it has no copy. */
const struct fsm_replica *fsm_replicas_find(const struct fsm_replicas *set, struct str id);

/* Is a new replica still catching up? */
bool fsm_is_copying(const struct fsm_replicas *set);
/* Has a replacement caught up, while the replica that it replaces still leads? */
bool fsm_awaits_handover(const struct fsm_replicas *set);

#endif /* FSM_PARTITIONS_ASSIGNMENTS_H */
