/* fsm/workers/runs.h - whether an assigned shard runs, and how far its handover has come.
 *
 * A *run* is the time that a shard spends with one owner under one token. Routes, health, `why`, the readiness of
 * workers and the pacing of moves all read it here. It affects availability only: nothing here changes an owner.
 * Before format 5, every assigned shard counts as running.
 *
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_WORKERS_RUNS_H
#define FSM_WORKERS_RUNS_H

#include "fsm/partitions/assignments.h"
#include "model/workers.h"

/* All zero for a shard that runs on its worker's address and is not being handed over. */
struct fsm_run {
	uint32_t state; /* enum shard_state */
	uint32_t port;
	struct str error;          /* with SHARD_FAILED */
	uint64_t started_ms;       /* With SHARD_STARTING, the steady time at which the start began. */
	bool is_planned;           /* That start is the second half of a move, or part of a reload or a growth. */
	bool is_stalled;           /* It has taken longer than move_stall_s. */
	bool is_checking;          /* With SHARD_RUNNING, it has not passed its first live check. */
	bool is_pause_overdue;     /* Its topic has been paused for move_stall_s; see growth.h. From format 9. */
	bool is_retry;             /* That start is on a worker that has just given the shard up. From format 9. */
	raft_index confirmed_move; /* The target of this move has been heard since it was chosen, or is warm, */
	uint64_t confirmed_ms;     /* at this steady time. */
	/* These are from format 9; see warmups.h. */
	bool is_warming;         /* With SHARD_STARTING, the owner is warming the shard up. That never stalls. */
	raft_index warming_move; /* The target of this move has been asked to warm the shard up, */
	uint64_t warming_ms;     /* at this steady time. */
};

/* A row that cannot be read counts as failed. */
struct fsm_run fsm_get_run(struct store_txn *txn, struct str topic, uint32_t partition);
/* Iterates over the shards whose run is not all zero, with fsm_place_next. `after` may be NULL. */
MUST_CHECK int fsm_runs_open(struct fsm_place_iter *it, struct store_txn *txn, const struct fsm_place *after);

static inline bool fsm_run_is_starting(const struct fsm_run *run)
{
	return run->state == SHARD_STARTING && !run->is_stalled;
}

/* Every move includes a start, so a start makes a shard offline only once it has stalled. */
static inline bool fsm_run_is_offline(const struct fsm_run *run)
{
	return run->state == SHARD_FAILED || run->is_stalled;
}

/* What health counts as offline. An overdue pause or a pending retry shows nothing new about the shard or its worker,
 * so it blames neither. */
static inline bool fsm_run_is_down(const struct fsm_run *run)
{
	return fsm_run_is_offline(run) || run->is_pause_overdue || run->is_retry;
}

MUST_CHECK int fsm_count_offline_shards(struct store_txn *txn, uint64_t *out);
/* Would CMD_WORKERS_TIMEOUT mark a start as stalled? */
bool fsm_has_overdue_start(struct store_txn *txn, uint64_t steady_ms, uint64_t stall_ms);

/* May the owner be asked to release the shard for the move with this id? */
bool fsm_handover_is_confirmed(struct store_txn *txn, struct str topic, uint32_t partition, raft_index move_id);
/* Does any move wait for the next heartbeat of this worker? */
bool fsm_handover_awaits(struct store_txn *txn, struct str target);
/* For how long the owner has been asked to release the shard for that move. 0 if it has not been. */
uint64_t fsm_handover_age_ms(struct store_txn *txn, struct str topic, uint32_t partition, raft_index move_id,
                             uint64_t steady_ms);

#endif /* FSM_WORKERS_RUNS_H */
