/* fsm/workers/workers_internal.h - what other commands need to know about workers and shards. */
#ifndef FSM_WORKERS_WORKERS_INTERNAL_H
#define FSM_WORKERS_WORKERS_INTERNAL_H

#include "fsm/fsm_internal.h"
#include "fsm/workers/failures.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"

#define KEY_SHARD_TOKEN STR_LIT("shard_token") /* see recovery/tokens.c */

fsm_command_fn fsm_worker_register, fsm_worker_topics, fsm_worker_report, fsm_fences_end;
fsm_command_fn fsm_worker_status, fsm_worker_spare, fsm_workers_timeout, fsm_shards_pause, fsm_shards_restart;
fsm_command_fn fsm_shard_verdict, fsm_worker_verdict, fsm_worker_warmups;

/* workers.c */

/* Read and write a row of x_state as MessagePack. Strings point into the row, and the record must have no lists.
 * A field that a released row lacks needs FIELD_ADDED. While it is empty, the row keeps its released bytes, on which
 * the digests of a mixed cluster depend. */
MUST_CHECK int worker_row_get(struct store_txn *txn, struct str key, const struct record_type *type, void *out);
MUST_CHECK int worker_row_put(struct apply *a, struct str key, const struct record_type *type, const void *record);
/* Empty unless the member is a worker. */
MUST_CHECK int worker_get_topics(struct store_txn *txn, struct str id, struct str *out);
/* FSM_IS_WORKER if it is one. For the commands that concern only brokers and servers. */
MUST_CHECK int worker_refuse(struct apply *a, struct str id);
/* Forget a worker that is silent and has no lease left. Other members are left alone. */
MUST_CHECK int worker_on_timeout(struct apply *a, struct str id, const struct fsm_broker *b);
MUST_CHECK int workers_on_restore(struct apply *a);
MUST_CHECK int worker_store_topics(struct apply *a, struct str id, struct str_list topics);

/* served.c */

MUST_CHECK int served_forget_worker(struct apply *a, struct str id);

/* described.c */

MUST_CHECK int described_worker_register(struct apply *a, const struct cmd_worker_register *c);
MUST_CHECK int described_worker_end(struct apply *a, struct str id);

/* shards.c */

/* FSM_STATELESS if it is. For the commands that concern only stored partitions. */
MUST_CHECK int shard_refuse(struct apply *a, struct str topic);
/* Shards go only to the workers that serve their topic, and stored partitions to no worker. */
MUST_CHECK int shard_check_receiver(struct apply *a, struct str topic, struct str id);
MUST_CHECK int shard_place(struct apply *a, const struct cmd_partition_place *c);
MUST_CHECK int shards_release(struct apply *a, struct str id, const struct record_list *released);
/* Pass on everything that the worker owns, and abort the moves to it. */
MUST_CHECK int shards_release_all(struct apply *a, struct str id, bool has_expired);
/* Abandon the shard's move, and count that as a failed start on its target. */
MUST_CHECK int shard_fail_warmup(struct apply *a, const struct place *p, struct str reason);
MUST_CHECK int shards_forget_failures(struct apply *a, struct str topic);
/* Call it while the topic still has its owners. */
MUST_CHECK int shards_on_topic_deleted(struct apply *a, struct str topic);

/* failures.c */

/* Call it before the shard leaves its owner. */
MUST_CHECK int failures_record(struct apply *a, const struct place *p, enum fsm_failure_kind kind);
MUST_CHECK int failures_record_warmup(struct apply *a, const struct place *p);
MUST_CHECK int failures_on_state(struct apply *a, struct str topic, uint32_t partition, struct str owner,
                                 enum shard_state state);
/* Call it after run_begin. */
MUST_CHECK int failures_on_new_owner(struct apply *a, const struct place *before, struct str owner);
MUST_CHECK int failures_end_pause(struct apply *a, struct str topic, uint32_t partition);
MUST_CHECK int failures_forget_worker(struct apply *a, struct str id);
MUST_CHECK int failures_forget_topic(struct apply *a, struct str topic);

/* status.c */

/* The workers that only this shard has made unready start over. */
MUST_CHECK int workers_on_shard_blamed(struct apply *a, struct str topic, uint32_t partition);
MUST_CHECK int worker_on_release_blamed(struct apply *a, struct str id); /* It must prove itself again. */
MUST_CHECK int worker_on_failed_start(struct apply *a, struct str id);
MUST_CHECK int worker_on_target_renewed(struct apply *a, struct str id); /* It is the target of a move. */
MUST_CHECK int worker_set_warm_limit(struct apply *a, struct str id, uint32_t limit);
MUST_CHECK int worker_erase_status(struct apply *a, struct str id);

/* names.c */

MUST_CHECK int names_on_expiry(struct apply *a, struct str id); /* Call it while the worker is still a member. */
/* The worker, whose first heartbeat came at `since_ms`, inherits what is remembered of its name. */
MUST_CHECK int names_on_return(struct apply *a, struct str id, uint64_t since_ms);
MUST_CHECK int names_forget_outdated(struct apply *a);

/* returns.c */

enum release_cause { RELEASE_REPORTED, RELEASE_FAILED, RELEASE_WORKER_GONE };
/* Call it before the shard leaves its owner, and while that worker is still a member. */
MUST_CHECK int returns_on_release(struct apply *a, const struct place *p, enum release_cause cause);
/* Call it before the shard's run changes to that state. */
MUST_CHECK int returns_on_state(struct apply *a, struct str topic, uint32_t partition, struct str owner,
                                enum shard_state state);
MUST_CHECK int returns_on_shared_failure(struct apply *a, struct str topic, uint32_t partition);
MUST_CHECK int returns_forget_topic(struct apply *a, struct str topic);
MUST_CHECK int returns_probe_predecessors(struct apply *a, struct str id); /* at its first heartbeat */
MUST_CHECK int returns_end_probe(struct apply *a, struct str id);          /* at any heartbeat, and at its end */

/* runs.c */

/* The shard passes to `owner`, or to no worker if that is empty. */
MUST_CHECK int run_begin(struct apply *a, const struct place *before, struct str owner);
/* The first start of this shard, which has no owner yet, will count as planned. */
MUST_CHECK int run_plan_start(struct apply *a, struct str topic, uint32_t partition);
MUST_CHECK int run_mark_pause_overdue(struct apply *a, struct str topic, uint32_t partition);
/* The pause has ended. The shard's start and its handover begin only now, because its worker has not known of it. */
MUST_CHECK int run_resume(struct apply *a, struct str topic, uint32_t partition);
/* The shard has no owner, and counts as failed until it gets one. */
MUST_CHECK int run_rest(struct apply *a, struct str topic, uint32_t partition, struct str reason);
MUST_CHECK int run_forget(struct apply *a, struct str topic, uint32_t partition); /* It must have no owner. */
MUST_CHECK int runs_forget_topic(struct apply *a, struct str topic);
/* False also unless the worker owns the shard under the report's token. */
bool run_is_changed_by(struct store_txn *txn, struct str worker, const struct shard_status *s);
MUST_CHECK int run_report(struct apply *a, struct str worker, const struct shard_status *s);
MUST_CHECK int runs_mark_stalled(struct apply *a, uint64_t stall_ms);
/* Advances `at`, which starts zeroed, to the next move that this heartbeat of `target` confirms. ERR_NOTFOUND: the end.
 */
MUST_CHECK int run_next_unconfirmed(struct store_txn *txn, struct str target, raft_index arrived_index,
                                    struct fsm_place *at);
MUST_CHECK int run_begin_warmup(struct apply *a, struct str topic, uint32_t partition);
/* The owner is asked to release the shard for its move. */
MUST_CHECK int run_confirm_handover(struct apply *a, struct str topic, uint32_t partition);
MUST_CHECK int runs_confirm_handovers(struct apply *a, struct str target, raft_index arrived_index);

/* growth.c */

/* Call it once the shard's former token is gone. The topic resumes after its last outdated shard. */
MUST_CHECK int growth_on_new_token(struct apply *a, struct str topic, uint32_t partition);
MUST_CHECK int growth_mark_overdue(struct apply *a, uint64_t stall_ms);
MUST_CHECK int growth_forget_topic(struct apply *a, struct str topic);

/* stops.c */

MUST_CHECK int shard_recall(struct apply *a, struct str topic, uint32_t partition, struct str owner);
MUST_CHECK int stops_on_new_token(struct apply *a, struct str topic, uint32_t partition);
/* Call these after the topic's option has changed. */
MUST_CHECK int stops_on_stop(struct apply *a, struct str topic);
MUST_CHECK int stops_on_start(struct apply *a, struct str topic);
MUST_CHECK int stops_forget_topic(struct apply *a, struct str topic);

/* restarts.c */

/* Call it after the run of a shard that has an owner has changed. */
MUST_CHECK int restarts_on_run(struct apply *a, struct str topic, uint32_t partition);
/* Call it before the shard leaves its owner. */
MUST_CHECK int restarts_on_failure(struct apply *a, struct str topic, uint32_t partition, struct str owner,
                                   struct str reason);
MUST_CHECK int restarts_abort(struct apply *a, struct str topic, struct str reason);
MUST_CHECK int restarts_forget_topic(struct apply *a, struct str topic);

/* endings.c */

MUST_CHECK int endings_begin(struct apply *a, struct str topic); /* Call it while the topic still has its owners. */
MUST_CHECK int endings_on_release(struct apply *a, struct str id, const struct shard_release *r);
MUST_CHECK int endings_forget_worker(struct apply *a, struct str id);

/* fences.c. An empty topic stands for all. */
MUST_CHECK int fence_add(struct apply *a, struct str topic, uint64_t lease_ms);

#endif /* FSM_WORKERS_WORKERS_INTERNAL_H */
