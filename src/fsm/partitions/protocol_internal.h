/* fsm/partitions/protocol_internal.h - what the commands on brokers and on replica sets share. */
#ifndef FSM_PARTITIONS_PROTOCOL_INTERNAL_H
#define FSM_PARTITIONS_PROTOCOL_INTERNAL_H

#include "fsm/fsm_internal.h"

fsm_command_fn fsm_broker_register, fsm_broker_heartbeat, fsm_broker_timeout, fsm_broker_stop;
fsm_command_fn fsm_broker_renew, fsm_member_step, fsm_member_down;
fsm_command_fn fsm_maintenance_start, fsm_maintenance_end;
fsm_command_fn fsm_leader_elect, fsm_replica_report, fsm_replica_resign, fsm_replicas_evict, fsm_topic_durability;
fsm_command_fn fsm_move_cancel, fsm_drain_status, fsm_min_in_sync_wanted;

/* members/brokers.c */

/* Remove the member's data from one partition. With `stays`, it remains a replica that has no records. */
MUST_CHECK int member_release_partition(struct apply *a, struct str id, const struct fsm_place *at, bool stays);
/* `keeps_partitions`: another store than the recorded one is no loss, because the record is out of date. */
MUST_CHECK int member_register(struct apply *a, const struct cmd_member_register *c, bool beside,
                               bool keeps_partitions);

/* members/guards.c */

/* Does a member other than `id` have a complete replica that is not in doubt? */
bool member_has_stand_in(struct store_txn *txn, const struct place *p, struct str id);
/* A move that was planned before the grant must not add to what stops with the member. */
MUST_CHECK int maintenance_check_receiver(struct apply *a, struct str id);
/* Nor may the removal of the replica on `id` take away what a grant relies on. */
MUST_CHECK int maintenance_check_removal(struct apply *a, const struct place *p, struct str id);
/* FSM_STORE_IN_USE if a member other than `id` has the store. It reads every member. */
MUST_CHECK int member_check_store_is_free(struct apply *a, struct str id, struct str store_id);
/* May the member have got this store after the backup from which the cluster was restored? */
bool member_may_have_new_store(struct store_txn *txn, const struct cmd_member_register *m);

/* members/leases.c */

MUST_CHECK int brokers_on_conf_change(struct apply *a, const struct raft_conf *before, const struct raft_conf *now);
/* Mark a stopped broker dead once it leads nothing, so that no watcher sees a partition with a dead leader. */
MUST_CHECK int broker_finish_stop(struct apply *a, struct str id);
/* Record that this entry takes a leadership from the member. */
MUST_CHECK int broker_note_revoked(struct apply *a, struct str id);

/* partitions/replicas.c */

MUST_CHECK bool replicas_decode(struct str row, struct fsm_replicas *out);
/* Load a replicated partition of this incarnation of the topic. */
MUST_CHECK int replicas_load_partition(struct apply *a, struct str topic, struct str topic_id, int64_t partition,
                                       struct place *out);
void replicas_set_in_sync(struct fsm_replica *r, bool in_sync);
size_t replicas_count_in_sync(const struct fsm_replicas *r);
/* Drop each follower whose replacement is in sync. */
void replicas_drop_replaced(struct place *p);

/* partitions/rows.c */

/* Write the topic and member rows that place_store kept open while a->places_follow was set. */
MUST_CHECK int places_flush(struct apply *a);
/* The version of a live partition, including changes that are not flushed yet. */
MUST_CHECK int place_version(struct apply *a, struct str topic, uint32_t partition, raft_index *out);

/* partitions/in_sync.c */

/* The numbers are stored, and give the order in which several events are applied to a partition. */
enum broker_event {
	BROKER_STOPPED,   /* It stopped cleanly, and keeps its data. */
	BROKER_RETURNED,  /* It started again after a clean stop. */
	BROKER_RESTARTED, /* It may have lost the tail of any log. */
	BROKER_DISK_LOST, /* The disk that had its data is gone. */
	BROKER_EMPTIED,   /* It has a new disk. */
	BROKER_LOST,      /* It will not return. */
};
/* Update one replica set that names the member. */
MUST_CHECK int replicas_on_broker_event(struct apply *a, struct str id, const struct fsm_place *at,
                                        enum broker_event event);

/* members/steps.c */

/* Apply the event to every partition that names the member, now or in later steps. */
MUST_CHECK int member_on_event(struct apply *a, struct str id, enum broker_event event);
MUST_CHECK int member_finish_steps(struct apply *a); /* of all members, in this entry */

#endif /* FSM_PARTITIONS_PROTOCOL_INTERNAL_H */
