/* Sum up the time that partitions and shards spend in each bad condition.
 *
 * The real period and its replays are counted by this one module, so that their columns can be compared.
 * Thread: any, one at a time.
 */
#ifndef FSM_PARTITIONS_TALLY_H
#define FSM_PARTITIONS_TALLY_H

#include "base/buf.h"
#include "fsm/members/members.h"
#include "fsm/topics/topics.h"

enum tally_condition {
	/* These two begin when the cluster notices a failure. */
	TALLY_OFFLINE,   /* as in health, or it is a shard that waits for a worker or for an unplanned start */
	TALLY_BELOW_MIN, /* as in health */
	/* The next three treat a replica as lost from its member's last heartbeat, so a late notice gains nothing. */
	TALLY_DOWN,             /* in either of the above */
	TALLY_UNDER_REPLICATED, /* fewer replicas are in sync than its topic wants */
	TALLY_UNPROTECTED,      /* they are in fewer sites than its topic's replicas and the fleet allow */
	TALLY_DRAINING,         /* a draining member still holds it */
	TALLY_COUNT,
};
extern const char *const tally_names[TALLY_COUNT];

/* A member that has not served since a time, although the state does not show that yet. */
struct tally_absence {
	struct str id;
	uint64_t since_ms;
};

struct tally_state {
	struct store_txn *txn;
	struct fsm *changes; /* Optional: the state machine of `txn`, if it keeps its list of changes. */
	const struct fsm_members *members;
	struct str site_tag;
	const struct tally_absence *absences;
	size_t absence_count;
	/* Optional. It is called when a partition's conditions change, unless it has returned true for that partition
	 * in the last hour. */
	bool (*on_change)(void *context, const struct fsm_topic *t, uint32_t partition);
	void *context;
};

/* Zeroed is empty, and the first update starts the period. */
struct tally {
	uint64_t partitions[TALLY_COUNT]; /* now */
	uint64_t total_ms[TALLY_COUNT];   /* summed over the partitions */
	uint64_t most[TALLY_COUNT];       /* partitions at one time */
	uint64_t time_ms;

	struct buf topics; /* struct tally_topic, by name */
	/* The state at the last update. */
	uint64_t state_key, brokers_key, workers_key;
	raft_index index;
};

void tally_fini(struct tally *t);
/* Adds the time up to `time_ms`, from which on the state holds. The conditions that an absence causes are backdated. */
MUST_CHECK int tally_update(struct tally *t, const struct tally_state *state, uint64_t time_ms);
/* Counts the partitions of the absent members as offline until `time_ms`, because their leases had run out. The state
 * is that of the last update. */
MUST_CHECK int tally_add_outage(struct tally *t, const struct tally_state *state, uint64_t time_ms);

#endif /* FSM_PARTITIONS_TALLY_H */
