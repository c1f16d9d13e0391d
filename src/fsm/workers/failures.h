/* fsm/workers/failures.h - how shards have failed, and the liveness policy's verdicts on those failures.
 *
 * Apply records only facts. The policy decides on the leader whom to blame, and its verdicts arrive as entries. All of
 * this needs format 9; before that, no shard has a history and nothing has a verdict.
 *
 * Invariant: a verdict changes no owner. It can only keep a shard that has failed from being placed, and steer new
 * shards away from a worker.
 *
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_WORKERS_FAILURES_H
#define FSM_WORKERS_FAILURES_H

#include "fsm/partitions/assignments.h"
#include "model/workers.h"

#define FSM_FAILURES_KEPT 16 /* of each shard */

/* These numbers are stored. */
enum fsm_failure_kind {
	FSM_FAILURE_ERROR,  /* The worker released the shard with an error. */
	FSM_FAILURE_HANG,   /* Its start took move_stall_s. */
	FSM_FAILURE_EXPIRY, /* The worker expired while it owned the shard. */
	FSM_FAILURE_WARMUP, /* The target of a move could not warm the shard up. The shard stayed with its owner. */
};

/* One token has at most one failure, apart from those of warm-ups. */
struct fsm_failure {
	uint32_t kind; /* enum fsm_failure_kind */
	struct str worker;
	bool was_proven; /* the worker, at that time */
	bool is_excused; /* The policy has found a cause outside the shard. */
	uint64_t token, steady_ms;
	struct opt_u64 ran_ms; /* For how long the shard had run there. Starts are timed only after a first failure. */
	uint64_t ran_after_ms; /* Its longest later run that ended without a failure, before the next one. */
};

struct fsm_shard_history {
	uint64_t failures;         /* since the topic was created */
	uint64_t reviewed;         /* How many of them the verdict covers. */
	bool has_unreviewed_error; /* The last verdict is older than a release with an error. */
	bool has_moved_on;         /* It has left a worker without a failure since the last one. */
	bool is_down;              /* It has had no owner since the last one. */
	/* Under the present token: when it began to run, or 0 while it does not, and its longest finished run. */
	uint64_t running_ms, ran_ms;
	struct blame_verdict verdict;
	uint64_t paused_until_ms;
};

/* All zero for a shard that has never failed. */
struct fsm_shard_history fsm_get_shard_history(struct store_txn *txn, struct str topic, uint32_t partition);
/* Iterates over the shards that have a history, with fsm_place_next. */
MUST_CHECK int fsm_shard_histories_open(struct fsm_place_iter *it, struct store_txn *txn);
/* `number` counts from 0, and must be one of the last FSM_FAILURES_KEPT. */
MUST_CHECK int fsm_get_failure(struct store_txn *txn, struct fsm_place at, uint64_t number, struct fsm_failure *out);

static inline uint64_t fsm_first_kept_failure(const struct fsm_shard_history *h)
{
	return h->failures > FSM_FAILURES_KEPT ? h->failures - FSM_FAILURES_KEPT : 0;
}

/* Empty unless the shard has come to its present owner, or has none, because that worker expired. */
struct str fsm_find_expired_owner(struct store_txn *txn, struct str topic, uint32_t partition);
bool fsm_shard_is_blamed(struct store_txn *txn, struct str topic, uint32_t partition);
/* Has it failed or hung, and not run since? Then its next start shows little about its worker. */
bool fsm_shard_is_in_doubt(struct store_txn *txn, struct str topic, uint32_t partition);
/* Must placement leave the shard without an owner for now? */
bool fsm_shard_is_resting(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t steady_ms);

struct fsm_worker_history {
	uint64_t version;    /* changes with every other field */
	uint64_t failed_ms;  /* the last failure of a shard on it, */
	struct str topic;    /* and that shard's topic */
	uint64_t cleared_ms; /* when its last verdict ended */
	/* The first and the last error of its latest row of errors, including those after which it kept the shard. */
	uint64_t first_error_ms, last_error_ms;
	struct blame_verdict verdict;
	uint64_t paused_until_ms; /* 0 without a verdict */
	uint64_t trial_ms;        /* when it first got a shard after that pause was set; 0 if it has not */
};

/* All zero for a worker on which no shard has failed, and that has never had a verdict. */
struct fsm_worker_history fsm_get_worker_history(struct store_txn *txn, struct str id);
/* The `paused_until_ms` that this verdict would give the worker. */
uint64_t fsm_worker_pause_end(struct store_txn *txn, struct str id, const struct blame_verdict *verdict);

#endif /* FSM_WORKERS_FAILURES_H */
