/* fsm/workers/names.h - what veena remembers of workers that have expired, by name and user.
 *
 * Every registration has a new id, so only the name shows that a worker keeps crashing. The user is part of the key, so
 * that one user's workers cannot delay another's. A worker that leaves cleanly is remembered only by its shards;
 * see returns.h.
 *
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_WORKERS_NAMES_H
#define FSM_WORKERS_NAMES_H

#include "fsm/members/members.h"
#include "model/tokens.h"

#define FSM_WORKER_NAME_MS 300000 /* for how long after its last expiry a name is remembered */
#define FSM_SAME_OUTAGE_MS 10000  /* Workers that expire within this time were probably cut off together. */

struct fsm_worker_name {
	/* The registration that expired last. Without authentication, its login has only `member`. */
	struct broker_login login;
	struct str topics;
	uint64_t expired_ms;    /* steady time */
	raft_index heard_index; /* its last heartbeat */
	bool has_returned;      /* Another worker of this name has registered since then. */

	/* Of struct fsm_lost_worker: those of this name that have expired lately, in that order. From format 9. */
	struct record_list lost;

	uint32_t expiries;       /* Namesakes that expire together count once. */
	uint32_t failures;       /* The expiries that lengthen the delay, */
	raft_index failed_index; /* and the last of them. */

	/* What operators had set on that registration. It passes to the one that returns. */
	struct str labels;
	bool cordoned;
	struct maintenance maintenance;
};

struct fsm_lost_worker {
	uint64_t expired_ms;
	raft_index registration, heard_index;
	struct str topics, tags;
};

struct fsm_worker_names {
	const struct fsm_worker_name *items;
	size_t count;
};

struct str fsm_worker_name_of(struct str id);
/* Advances `id`, which starts zeroed, to the next registered worker of this name. ERR_NOTFOUND: the end. */
MUST_CHECK int fsm_next_worker_named(struct store_txn *txn, struct str name, struct str *id);
/* Empty without authentication. */
struct str fsm_worker_user(struct store_txn *txn, struct str id);
/* The user must match too, or one user's worker could attract the shards of another's by taking its name. */
bool fsm_worker_has_identity(struct store_txn *txn, struct str id, struct str name, struct str user);
/* Advances `key`, which starts zeroed, and leaves `lost` empty. ERR_NOTFOUND: the end. */
MUST_CHECK int fsm_next_worker_name(struct store_txn *txn, struct str *key, struct fsm_worker_name *out);
/* Lists all names with their lost workers, in the arena. */
struct fsm_worker_names fsm_list_worker_names(struct store_txn *txn, struct arena *arena);
/* Would CMD_WORKERS_TIMEOUT forget a name? */
bool fsm_has_outdated_worker_name(struct store_txn *txn, uint64_t steady_ms);

#endif /* FSM_WORKERS_NAMES_H */
