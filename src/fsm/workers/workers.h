/* fsm/workers/workers.h - workers and the shards of stateless topics, for readers.
 *
 * A worker is a member with a broker's lease, and a shard is an unreplicated partition. Its token is its log_epoch.
 *
 * Invariant: a shard leaves a worker only when that worker releases the token, or its lease has run out. That
 * outlasts the topic; see endings.h. A restore forgets the owners without either, and so does a deletion before format
 * 9. They leave a *fence*: no shard of that topic, or of any, gets an owner until the controller has timed the longest
 * lease. tests/model/workers.pml models this.
 *
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_WORKERS_WORKERS_H
#define FSM_WORKERS_WORKERS_H

#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/workers/served.h"
#include "fsm/workers/stops.h"
#include "model/workers.h"

/* A list of topics or ids is stored with commas. Takes the first name from `rest`; false at the end. */
bool fsm_names_next(struct str *rest, struct str *name);
bool fsm_names_contain(struct str names, struct str wanted);
/* Does the worker accept shards of the topic, if only as a last resort? */
bool fsm_worker_receives(const struct fsm_member *m, struct str topic);
/* Does any worker other than `except`? */
bool fsm_topic_has_receiver(const struct fsm_members *workers, struct str topic, struct str except);

bool fsm_is_worker(struct store_txn *txn, struct str id); /* True also on a store error. */
/* False also if there is no such topic. */
bool fsm_topic_is_stateless(struct store_txn *txn, struct str topic);
bool fsm_any_topic_is_stateless(struct store_txn *txn, struct str topics); /* see fsm_names_next */
/* The owner and the target are empty if there is no such shard. */
struct fsm_owner fsm_shard_owner(struct store_txn *txn, struct str topic, uint32_t partition);
/* The moves that count against max_moves. It reads every move. */
MUST_CHECK int fsm_count_stored_moves(struct store_txn *txn, uint64_t *out);

/* Must the topic's shards wait for earlier leases, or for ending shards? True also on a store error. */
bool fsm_is_fenced(struct store_txn *txn, struct str topic);
/* The index of the newest fence and the longest lease behind any. All zero without a fence. */
MUST_CHECK int fsm_get_fences(struct store_txn *txn, struct fsm_lease *out);

/* For how long a failure is reported, and steers placement. */
#define FSM_SHARD_FAULT_MS 300000

/* The last time that a worker gave a shard up with an error. */
struct fsm_shard_fault {
	struct str worker, reason;
	uint64_t steady_ms;
	/* The shard tries every worker once per FSM_SHARD_FAULT_MS, and no more often: on a full one it displaces a
	 * healthy shard. */
	struct str tried; /* see fsm_names_next */
	uint64_t tried_since_ms;
	struct str blamed; /* The worker that is one shard short: the first of those, or the last to fail again. */
};
/* True for every worker once the list is full. */
bool fsm_shard_has_tried(const struct fsm_shard_fault *fault, struct str worker);
/* Unlike that, true only for a worker that is known to have tried. */
bool fsm_shard_was_given_up_by(const struct fsm_shard_fault *fault, struct str worker);
/* False unless the shard has failed recently, or with a `steady_ms` of 0, ever. */
bool fsm_get_shard_fault(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t steady_ms,
                         struct fsm_shard_fault *out);
/* Iterates over the shards that have ever failed, with fsm_place_next. */
MUST_CHECK int fsm_shard_faults_open(struct fsm_place_iter *it, struct store_txn *txn);

#endif /* FSM_WORKERS_WORKERS_H */
