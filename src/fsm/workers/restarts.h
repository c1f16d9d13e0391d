/* fsm/workers/restarts.h - restart a topic's shards one at a time.
 *
 * The current shard is recalled (see stops.h), and gets a new token on the same worker. Once it runs and has passed its
 * live check, the next one follows. The restart is part of the state, so it needs no client, and survives an election.
 * It ends early if a shard that it has restarted fails. A topic keeps only its last restart.
 *
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_WORKERS_RESTARTS_H
#define FSM_WORKERS_RESTARTS_H

#include "base/entry.h"
#include "store/store.h"

struct fsm_restart {
	raft_index index; /* of the entry that began it */
	uint32_t first, last;
	uint32_t current; /* The shards before it have restarted. It is `last` + 1 at the end. */
	struct str error; /* Why it has ended early, or empty. */
};

static inline bool fsm_restart_is_active(const struct fsm_restart *r)
{
	return r->current <= r->last && r->error.len == 0;
}

/* ERR_NOTFOUND: the topic was never restarted. */
MUST_CHECK int fsm_get_restart(struct store_txn *txn, struct str topic, struct fsm_restart *out);

#endif /* FSM_WORKERS_RESTARTS_H */
