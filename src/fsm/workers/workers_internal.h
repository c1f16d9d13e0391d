/* fsm/workers/workers_internal.h - what other commands need to know about workers and shards. */
#ifndef FSM_WORKERS_WORKERS_INTERNAL_H
#define FSM_WORKERS_WORKERS_INTERNAL_H

#include "fsm/fsm_internal.h"
#include "fsm/workers/workers.h"

#define KEY_SHARD_TOKEN STR_LIT("shard_token") /* see recovery/tokens.c */

fsm_command_fn fsm_topic_stateless, fsm_worker_register, fsm_worker_report, fsm_fences_end;

/* workers.c */

/* Empty unless the member is a worker. */
MUST_CHECK int worker_get_topics(struct store_txn *txn, struct str id, struct str *out);
/* FSM_IS_WORKER if it is one. For the commands that concern only brokers and servers. */
MUST_CHECK int worker_refuse(struct apply *a, struct str id);
/* Forget a worker that is silent and has no lease left. Other members are left alone. */
MUST_CHECK int worker_on_timeout(struct apply *a, struct str id, const struct fsm_broker *b);
MUST_CHECK int workers_on_restore(struct apply *a);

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

/* fences.c. An empty topic stands for all. */
MUST_CHECK int fence_add(struct apply *a, struct str topic, uint64_t lease_ms);

#endif /* FSM_WORKERS_WORKERS_INTERNAL_H */
