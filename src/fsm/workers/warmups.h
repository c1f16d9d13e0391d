/* fsm/workers/warmups.h - the target of a planned move prepares the shard while its owner still runs it.
 *
 * A worker that declares a warm-up confirms a move only once it is warm. Until then it has no token, lease or route for
 * the shard. Invariant: a warm-up changes no owner. It only delays the request to release the shard, or ends the move.
 *
 * The Raft leader chooses the steps for each heartbeat, and CMD_WORKER_WARMUPS records them. The worker times each
 * warm-up itself. All of this needs format 9.
 *
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_WORKERS_WARMUPS_H
#define FSM_WORKERS_WARMUPS_H

#include "fsm/members/members.h"
#include "model/workers.h"

enum fsm_warmup_phase {
	FSM_WARMUP_NONE,    /* The shard has no move, or its handover has begun without a warm-up. */
	FSM_WARMUP_WAITING, /* It waits for the target's heartbeat, for another warm-up there, or for a retry. */
	FSM_WARMUP_ACTIVE,
	FSM_WARMUP_DONE,
};

/* Only a target that has declared a warm-up gets beyond FSM_WARMUP_WAITING. */
enum fsm_warmup_phase fsm_get_warmup_phase(struct store_txn *txn, struct str topic, uint32_t partition);
/* For how long the target of the shard's move has been warming it up. Unset unless it is doing that now. */
struct opt_u64 fsm_warmup_age_ms(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t steady_ms);
/* Would the next heartbeat of this worker advance a move that waits? */
bool fsm_warmup_can_begin(struct store_txn *txn, struct str target, uint32_t limit);
/* Has the shard's last failure been that of a warm-up under its present token, and within FSM_SHARD_FAULT_MS or, with a
 * `steady_ms` of 0, ever? */
bool fsm_warmup_failed_recently(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t steady_ms);

/* What a heartbeat says about its worker's warm-ups. */
struct fsm_warmup_report {
	struct str id, session;
	uint32_t limit;
	bool is_leaving;
	raft_index arrived_index;   /* as in struct cmd_worker_status */
	struct record_list results; /* of struct shard_warmup, whose `step` is not read */
};

/* Returns false if the heartbeat changes nothing. The command's strings are in the arena, or are the report's. */
bool fsm_plan_warmups(struct store_txn *txn, const struct fsm_members *workers, const struct fsm_warmup_report *report,
                      uint64_t steady_ms, struct arena *arena, struct cmd_worker_warmups *out);

#endif /* FSM_WORKERS_WARMUPS_H */
