/* fsm/workers/status.h - what a worker's heartbeats have shown, and whether it is ready.
 *
 * Thread: any, each with its own transaction.
 */
#ifndef FSM_WORKERS_STATUS_H
#define FSM_WORKERS_STATUS_H

#include "codec/json.h"
#include "model/workers.h"
#include "store/store.h"

/* A worker only advances in this list, unless its release or the shard that has failed on it is blamed. These numbers
 * are stored. */
enum fsm_readiness {
	FSM_WORKER_UNKNOWN, /* It has sent no heartbeat in format 5. */
	FSM_WORKER_WAITING, /* It waits for its first shards, or they are starting. */
	FSM_WORKER_SPARE,   /* It could get no shard. It counts as ready. */
	FSM_WORKER_FAILING, /* A start has failed or stalled before the worker had proven itself. */
	FSM_WORKER_PROVEN,  /* At some time a shard ran on it, none was starting, and no topic had only failed. */
};

struct fsm_worker {
	uint32_t readiness; /* enum fsm_readiness */
	uint64_t since_ms;  /* the steady time of its first heartbeat */
	bool reports_states;
	bool is_leaving;     /* It is stopping, as opposed to being drained by an operator. */
	uint32_t warm_limit; /* How many moves it warms up for at once; 0 if it has no warm-up. From format 9. */
};

/* Never ERR_NOTFOUND: all zero if nothing is known. */
MUST_CHECK int fsm_get_worker(struct store_txn *txn, struct str id, struct fsm_worker *out);
/* Would the command change anything? Most heartbeats would not, and can then share a log entry. */
bool fsm_worker_status_is_news(struct store_txn *txn, const struct cmd_worker_status *c);

struct fsm_shard_fault;
/* Has a proven worker given this shard up too? Its failure on a new worker then shows nothing about that worker. */
bool fsm_shard_fails_on_proven(struct store_txn *txn, const struct fsm_shard_fault *fault);

struct fsm_member_extra;
/* Write the fields "ready" and "unready_reason" of an open JSON object, if the member is a worker and they are known.
 * `why_no_moves` is the reason of a worker that waits for a shard while none can move, or else NULL. */
void fsm_write_readiness(struct json_writer *w, struct store_txn *txn, struct str id, const struct fsm_member_extra *x,
                         const char *why_no_moves);

#endif /* FSM_WORKERS_STATUS_H */
