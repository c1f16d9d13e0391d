/* control/lane/heartbeats.h - when this Raft leader last heard each member, on its monotonic clock.
 *
 * Every timer starts when the failover lane first sees a heartbeat in the current term, which is after the member sent
 * it. Silence ends when a heartbeat arrives; a lease is timed only from the applied entry. The failover lane owns the
 * table: only it may reset, update and find.
 */
#ifndef CONTROL_LANE_HEARTBEATS_H
#define CONTROL_LANE_HEARTBEATS_H

#include "control/lane/lane.h"

/* What a broker's heartbeats in this term said about its lease. */
struct heard_lease {
	bool known;
	uint64_t invalid_since_ms; /* The first of an unbroken run without a valid lease, or 0. */
	uint64_t invalid_for_ms;   /* From then to the latest. */
};

/* The timers of controllers/observer.c. Each measures how long `key` has not changed, not counting stalls. */
enum { TIMER_PROMPT, TIMER_ISOLATION, TIMER_START, TIMER_FAILURE, TIMER_DEPOSED, TIMER_COUNT };
struct heard_timer {
	uint64_t key, since_ms;
};

struct heard {
	char id[RAFT_NAME_MAX + 1];
	int64_t heartbeat; /* The timestamp in its record; only compared for equality. */
	struct fsm_broker broker;
	uint64_t since_ms;        /* The member's last heartbeat. A grace period can put it in the future. */
	uint64_t broker_since_ms; /* The same, except for a broker beside a server. */
	uint64_t lease_since_ms, longer_since_ms;
	bool arrived;             /* A heartbeat arrived since the last update. Guarded by the lock. */
	raft_index awaited;       /* Its heartbeat is queued in the log, at or before this index. */
	struct heard_lease lease; /* Guarded by the lock. */
	struct heard_timer timers[TIMER_COUNT];
	uint32_t unconfirmed; /* The leaderships that TIMER_START waits for. */
};

struct heartbeats {
	pthread_mutex_t lock; /* Held to replace `items`, and by other threads to read them. */
	struct heard *items;  /* Sorted by id. */
	size_t count;
	uint64_t looked_ms; /* 0: not yet in this term */
	struct member_timing timing;
	raft_index applied, appended; /* At the last update. */
	_Atomic bool stalled;         /* See control_set_stalled. */
};

void heartbeats_note_arrival(struct heartbeats *all, struct str id, bool lease_valid);
void heartbeats_reset(struct heartbeats *all);
void heartbeats_update(struct heartbeats *all, struct lane_view *lv, uint64_t now_ms);
const struct heard *heartbeats_find(const struct heartbeats *all, struct str id);
struct heard *heartbeats_edit(struct heartbeats *all, struct str id);
struct heard_lease heartbeats_lease(struct heartbeats *all, const struct heard *h);
/* Show policies the ages at the last update. For a server with a broker beside it, `of_brokers` selects whose. */
void heartbeats_publish(struct heartbeats *all, struct lane_view *lv, bool of_brokers);
/* The age at the last update, or -1 if the member is unknown. */
int64_t heartbeats_silence_ms(struct heartbeats *all, struct str id);

#endif /* CONTROL_LANE_HEARTBEATS_H */
