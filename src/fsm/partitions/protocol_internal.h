/* fsm/partitions/protocol_internal.h - what the commands on brokers and on replica sets share. */
#ifndef FSM_PARTITIONS_PROTOCOL_INTERNAL_H
#define FSM_PARTITIONS_PROTOCOL_INTERNAL_H

#include "fsm/fsm_internal.h"
#include "fsm/partitions/facts.h"

fsm_command_fn fsm_broker_register, fsm_broker_register_4, fsm_broker_heartbeat, fsm_broker_timeout, fsm_broker_stop;
fsm_command_fn fsm_broker_renew, fsm_member_step, fsm_member_down, fsm_member_admit;
fsm_command_fn fsm_maintenance_start, fsm_maintenance_end;
fsm_command_fn fsm_early_handover;
fsm_command_fn fsm_leader_elect, fsm_replica_report, fsm_leader_confirm, fsm_replica_resign, fsm_replicas_evict,
    fsm_topic_durability;
fsm_command_fn fsm_move_cancel, fsm_drain_status, fsm_min_in_sync_wanted;

/* members/brokers.c */

/* `keeps_partitions`: another store than the recorded one is no loss, because the record is out of date. */
MUST_CHECK int member_register(struct apply *a, const struct cmd_member_register *c, bool beside,
                               bool keeps_partitions);

/* members/guards.c */

MUST_CHECK int maintenance_store(struct apply *a, struct str id, const struct maintenance *grant);
/* A move that was planned before the grant must not add to what stops with the member. */
MUST_CHECK int maintenance_check_receiver(struct apply *a, struct str id);
/* Nor may the removal of the replica on `id` take away what a grant relies on. */
MUST_CHECK int maintenance_check_removal(struct apply *a, const struct place *p, struct str id);
/* FSM_STORE_IN_USE if a member other than `id` has the store. It reads every member. */
MUST_CHECK int member_check_store_is_free(struct apply *a, struct str id, struct str store_id);
/* May the member have got this store after the backup from which the cluster was restored? */
bool member_may_have_new_store(struct store_txn *txn, const struct cmd_member_register *m);
/* FSM_DATA_LOSS if the member has the only complete replica of any records, or a hold waits for its data. */
MUST_CHECK int member_check_nothing_lost(struct apply *a, struct str id);

/* stores.c. If the cluster admits the registration's disk in place of the member's, this sets the flags in `m` that a
 * broker would need for it. FSM_STORE_REFUSED: it does not. */
MUST_CHECK int stores_review(struct apply *a, const struct cmd_broker_register *c, const struct member_row *row,
                             struct cmd_member_register *m);
/* `replaced` is the store that stores_review has replaced, or empty. */
MUST_CHECK int stores_on_register(struct apply *a, struct str id, struct str replaced);
MUST_CHECK int stores_forget_member(struct apply *a, struct str id);
MUST_CHECK int stores_on_restore(struct apply *a);

/* members/leases.c */

MUST_CHECK int brokers_on_conf_change(struct apply *a, const struct raft_conf *before, const struct raft_conf *now);
/* Mark a stopped broker dead once it leads nothing, so that no watcher sees a partition with a dead leader. */
MUST_CHECK int broker_finish_stop(struct apply *a, struct str id);
MUST_CHECK int broker_start_lease(struct apply *a, struct str id, uint64_t lease_ms); /* of a new worker */
/* Record that this entry takes a leadership from the member. */
MUST_CHECK int broker_note_revoked(struct apply *a, struct str id);

/* partitions/replicas.c */

MUST_CHECK bool replicas_decode(struct str row, struct fsm_replicas *out);
void replicas_encode(const struct fsm_replicas *r, struct buf *out);

/* partitions/rows.c */

/* Write the topic and member rows that place_store kept open while a->places_follow was set. */
MUST_CHECK int places_flush(struct apply *a);

/* partitions/slots.c */

/* Fills in the owner and the replicas of `p`, in the arena. ERR_NOTFOUND: it has no slot that holds its replicas. */
MUST_CHECK int slots_load(struct apply *a, struct place *p);
/* Updates the slot, or the index of orphans if there is none, and stores the replicas. */
MUST_CHECK int slots_store(struct apply *a, const struct place *before, const struct place *now);
MUST_CHECK int slots_flush(struct apply *a);
/* The version of a live partition, including changes that are not flushed yet. */
MUST_CHECK int place_version(struct apply *a, struct str topic, uint32_t partition, raft_index *out);

/* members/steps.c */

/* Apply the event to every partition that names the member, now or in later steps. */
MUST_CHECK int member_on_event(struct apply *a, struct str id, enum partition_event_kind event);
MUST_CHECK int member_finish_steps(struct apply *a); /* of all members, in this entry */

#endif /* FSM_PARTITIONS_PROTOCOL_INTERNAL_H */
