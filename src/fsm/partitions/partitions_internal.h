/* fsm/partitions/partitions_internal.h - the commands on assignments, and their storage and indexes. */
#ifndef FSM_PARTITIONS_PARTITIONS_INTERNAL_H
#define FSM_PARTITIONS_PARTITIONS_INTERNAL_H

#include "fsm/fsm_internal.h"
#include "fsm/partitions/facts.h"

struct packed;

fsm_command_fn fsm_partition_assign, fsm_partition_place, fsm_partition_prune, fsm_replicas_place, fsm_leader_change;
fsm_command_fn fsm_in_sync_change, fsm_replicas_change, fsm_move_target, fsm_move_complete, fsm_move_abort;
fsm_command_fn fsm_move_set_if, fsm_move_complete_if, fsm_move_abort_if, fsm_partition_pin, fsm_early_handover;
fsm_command_fn fsm_leader_elect, fsm_replica_report, fsm_leader_confirm, fsm_replica_resign, fsm_replicas_evict;
fsm_command_fn fsm_move_cancel, fsm_move_cause, fsm_rule_rates;

/* ---- rows.c: one row of `assignments` with everything derived from it ---- */

MUST_CHECK int place_load(struct apply *a, struct str topic, int64_t partition, struct place *out); /* ERR_NOTFOUND */
uint8_t place_roles(const struct place *p, struct str member); /* bits of enum fsm_role */
/* Pins a partition of a live topic, or lets it go. */
MUST_CHECK int place_pin(struct apply *a, struct str topic, uint32_t partition, bool pinned);
/* The row becomes `now` (owner "": goes, and its pin with it). */
MUST_CHECK int place_store(struct apply *a, const struct place *before, const struct place *now);
/* facts.c: load the facts, and pass the event to partition_apply. The second also stores the result. */
MUST_CHECK int place_decide(struct apply *a, const struct place *p, const struct partition_event *e,
                            struct partition_change *out);
MUST_CHECK int place_apply(struct apply *a, const struct place *p, const struct partition_event *e);
/* The list of a topic that has none yet, for the placements that follow. */
void places_begin(struct apply *a, struct str topic, const struct packed *packed);

/* May a partition be given to this member? assignments.c */
MUST_CHECK int judge_placeable_owner(struct apply *a, struct str owner);
MUST_CHECK int judge_single(struct apply *a, struct str topic); /* no copies of its partitions are wanted */
/* Write the topic and member rows that place_store kept open while a->places_follow was set. */
MUST_CHECK int places_flush(struct apply *a);

/* ---- replicas.c ---- */

/* These two know only x_replicas; place_load and place_store also use the slots. Loads into the arena. */
MUST_CHECK int replicas_load(struct apply *a, struct str topic, uint32_t partition, struct fsm_replicas *out);
MUST_CHECK int replicas_save(struct apply *a, const struct place *before, const struct place *now);
/* Copies that nobody leads have no row in `assignments`: theirs go here. */
MUST_CHECK int replicas_clear_topic(struct apply *a, struct str topic);
MUST_CHECK bool replicas_decode(struct str row, struct fsm_replicas *out);
void replicas_encode(const struct fsm_replicas *r, struct buf *out);

/* ---- replica_index.c: the indexes that are derived from replica sets ---- */

MUST_CHECK int copies_update(struct apply *a, const struct place *before, const struct place *now);
/* The topic wants another number of copies, which is stored behind this. */
MUST_CHECK int copies_want(struct apply *a, const struct topic_state *t, int64_t was, int64_t is);
/* redundancy.c. Call redundancy_update_topic before `now` is stored. */
MUST_CHECK int redundancy_update_place(struct apply *a, const struct place *before, const struct place *now);
MUST_CHECK int redundancy_update_topic(struct apply *a, const struct topic_state *t, const struct topic_extra *now);
MUST_CHECK int redundancy_backfill(struct apply *a, struct str key);
/* The first parts of the keys in x_pending, which have the form of key_held. */
#define PENDING_HANDOVER STR_LIT("handover")
#define PENDING_MINIMUM STR_LIT("min_in_sync")
#define PENDING_DRAIN STR_LIT("drain")
#define PENDING_CAUSE STR_LIT("cause")
MUST_CHECK int handover_backfill(struct apply *a, struct str key);
MUST_CHECK int slots_backfill(struct apply *a, struct str key);
/* Iterates over an index that is keyed by key_place. */
MUST_CHECK int place_index_open(struct fsm_place_iter *it, struct store_txn *txn, enum store_db db,
                                const struct fsm_place *after);
/* The same for the keys of key_held that start with `member`. */
MUST_CHECK int place_prefix_open(struct fsm_place_iter *it, struct store_txn *txn, enum store_db db, struct str member,
                                 const struct fsm_place *after);
/* First part of a key of x_unsettled: so many copies, too few; 0 = too many. */
struct str copies_rank(size_t count);
/* That of a row as it ought to be; "" = none. */
MUST_CHECK int copies_rank_of(struct apply *reader, const struct place *row, struct str *rank);

/* ---- move_causes.c ---- */

/* Forgets the causes of the moves that this change ends. */
MUST_CHECK int move_causes_update_place(struct apply *a, const struct place *before, const struct place *now);
/* Is the stored row well-formed, and is each of its moves in flight? */
bool move_causes_match_place(struct str row, const struct place *p);

/* ---- slots.c ---- */

/* Fills in the owner and the replicas of `p`, in the arena. ERR_NOTFOUND: it has no slot that holds its replicas. */
MUST_CHECK int slots_load(struct apply *a, struct place *p);
/* Updates the slot, or the index of orphans if there is none, and stores the replicas. */
MUST_CHECK int slots_store(struct apply *a, const struct place *before, const struct place *now);
MUST_CHECK int slots_flush(struct apply *a);
/* The version of a live partition, including changes that are not flushed yet. */
MUST_CHECK int place_version(struct apply *a, struct str topic, uint32_t partition, raft_index *out);

#endif /* FSM_PARTITIONS_PARTITIONS_INTERNAL_H */
