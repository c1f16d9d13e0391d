/* fsm/workers/workers_internal.h - what other commands need to know about workers and shards. */
#ifndef FSM_WORKERS_WORKERS_INTERNAL_H
#define FSM_WORKERS_WORKERS_INTERNAL_H

#include "fsm/fsm_internal.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"

#define KEY_SHARD_TOKEN STR_LIT("shard_token") /* see recovery/tokens.c */

fsm_command_fn fsm_worker_register, fsm_worker_report, fsm_fences_end;
fsm_command_fn fsm_worker_status, fsm_worker_spare, fsm_workers_timeout, fsm_shards_pause;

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
MUST_CHECK int worker_store_topics(struct apply *a, const struct cmd_worker_register *c);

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
MUST_CHECK int shards_release_all(struct apply *a, struct str id);
/* Call it while the topic still has its owners. */
MUST_CHECK int shards_on_topic_deleted(struct apply *a, struct str topic);

/* status.c */

MUST_CHECK int worker_on_failed_start(struct apply *a, struct str id);
MUST_CHECK int worker_on_target_renewed(struct apply *a, struct str id); /* It is the target of a move. */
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
MUST_CHECK int returns_forget_topic(struct apply *a, struct str topic);
MUST_CHECK int returns_probe_predecessors(struct apply *a, struct str id); /* at its first heartbeat */
MUST_CHECK int returns_end_probe(struct apply *a, struct str id);          /* at any heartbeat, and at its end */

/* runs.c */

/* The shard passes to `owner`, or to no worker if that is empty. */
MUST_CHECK int run_begin(struct apply *a, const struct place *before, struct str owner);
/* The first start of this shard, which has no owner yet, will count as planned. */
MUST_CHECK int run_plan_start(struct apply *a, struct str topic, uint32_t partition);
/* The shard's start and its handover begin only now, because its worker has not known of it. */
MUST_CHECK int run_restart_timers(struct apply *a, struct str topic, uint32_t partition);
MUST_CHECK int runs_forget_topic(struct apply *a, struct str topic);
/* False also unless the worker owns the shard under the report's token. */
bool run_is_changed_by(struct store_txn *txn, struct str worker, const struct shard_status *s);
MUST_CHECK int run_report(struct apply *a, struct str worker, const struct shard_status *s);
MUST_CHECK int runs_mark_stalled(struct apply *a, uint64_t stall_ms);
/* Advances `at`, which starts zeroed, to the next move that this heartbeat of `target` confirms. ERR_NOTFOUND: the end.
 */
MUST_CHECK int run_next_unconfirmed(struct store_txn *txn, struct str target, raft_index arrived_index,
                                    struct fsm_place *at);
MUST_CHECK int runs_confirm_handovers(struct apply *a, struct str target, raft_index arrived_index);

/* growth.c */

/* Call it once the shard's former token is gone. The topic resumes after its last outdated shard. */
MUST_CHECK int growth_on_new_token(struct apply *a, struct str topic, uint32_t partition);
MUST_CHECK int growth_forget_topic(struct apply *a, struct str topic);

/* fences.c. An empty topic stands for all. */
MUST_CHECK int fence_add(struct apply *a, struct str topic, uint64_t lease_ms);

#endif /* FSM_WORKERS_WORKERS_INTERNAL_H */
