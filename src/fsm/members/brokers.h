/* fsm/members/brokers.h - the replicated state of a broker: registration, declared features and lease.
 *
 * The state machine has no clock. It records each lease with the index that granted it; the controller times the lease
 * and proposes a timeout. A new controller starts every timer again, so a lease can only end late, never early.
 */
#ifndef FSM_MEMBERS_BROKERS_H
#define FSM_MEMBERS_BROKERS_H

#include "base/entry.h"
#include "model/protocol.h"
#include "store/store.h"

enum fsm_broker_status {
	FSM_BROKER_ACTIVE,
	FSM_BROKER_SILENT,  /* It sent no heartbeat for failover_after_s. */
	FSM_BROKER_STOPPED, /* It shut down cleanly. */
};

struct fsm_lease {
	raft_index from;
	uint64_t ms; /* 0: it has run out */
};

/* All zero for a server without a broker session, and for a broker last heard by release 0.1.0. */
struct fsm_broker {
	enum fsm_broker_status status;
	bool beside;
	uint32_t features;       /* enum broker_feature */
	raft_index registration; /* Identifies the process. */
	raft_index revoked;      /* The last entry that took a leadership from it, or changed a worker's shards. */
	uint64_t resumed;        /* Hash of the session that this process last presented when it registered, or 0. */
	struct fsm_lease lease;
	struct fsm_lease longer; /* Granted before the timeouts were lowered. The broker may still rely on it. */
};

static inline bool fsm_broker_is_known(const struct fsm_broker *b)
{
	return b->lease.from != 0;
}

/* May the member still be writing? Without a recorded lease it may until it is marked dead. */
static inline bool fsm_broker_is_leased(const struct fsm_broker *b, bool alive)
{
	return fsm_broker_is_known(b) ? b->lease.ms > 0 || b->longer.ms > 0 : alive;
}

/* An empty store id means that the broker did not say. */
static inline bool fsm_store_id_changed(struct str before, struct str now)
{
	return before.len && now.len && !str_eq(before, now);
}

/* Never ERR_NOTFOUND. */
MUST_CHECK int fsm_get_broker(struct store_txn *txn, struct str id, struct fsm_broker *out);

/* Counts the partitions of which no other member has a complete replica. */
MUST_CHECK int fsm_count_sole_replicas(struct store_txn *txn, struct str id, uint32_t *out);

/* Finds a partition whose in-sync replicas may lack acknowledged writes that the member has, which is possible only
 * with `quorum_acks`. A store error also returns true, which keeps the data. */
struct fsm_former;
bool fsm_find_uncopied_writes(struct store_txn *txn, struct str id, struct fsm_former *out);

/* Does `presented` show that the process behind the member's current `session` is still running? */
bool fsm_broker_is_running(const struct fsm_broker *b, struct str session, struct str presented);

#endif /* FSM_MEMBERS_BROKERS_H */
