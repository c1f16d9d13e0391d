/* control/lane/heartbeats.h - when each member was last heard, and the clock for every deadline that blames one.
 *
 * A member's clock pauses while veena could not have heard it: while this server is stalled, while the log stands
 * still, and while one of its requests waits here. A pause moves the start of each of its timers forward.
 *
 * Followers keep the table too, from the entries that they apply, so an election loses no time. A follower cannot see
 * what reaches the leader, so its clocks run only while it sees some broker's heartbeats.
 *
 * The table is updated only about once a second, but a broker's silence counts from the arrival of its heartbeat.
 *
 * Leases are on real time. Each is timed from when this server saw its entry applied, which is after the broker asked
 * for it. The failover lane owns the table: only it may update and find.
 */
#ifndef CONTROL_LANE_HEARTBEATS_H
#define CONTROL_LANE_HEARTBEATS_H

#include "control/lane/lane.h"
#include "fsm/partitions/assignments.h"

/* What a broker's heartbeats to this server said about its lease. */
struct heard_lease {
	bool known;                /* One has arrived in this term. */
	uint64_t invalid_since_ms; /* The first of an unbroken run without a valid lease, or 0. */
	uint64_t invalid_for_ms;   /* From then to the latest. */
};

/* The timers of controllers/observer.c. Each measures how long `key` has not changed. */
enum { TIMER_PROMPT, TIMER_ISOLATION, TIMER_START, TIMER_DEPOSED, TIMER_COUNT };
struct heard_timer {
	uint64_t key, since_ms;
};

/* A broker's reports that wait in this server. */
struct heard_requests {
	uint32_t count;
	uint64_t since_ms;         /* There has been one ever since, and none was served. */
	uint64_t arrived_ms;       /* The latest. */
	uint64_t refused_until_ms; /* It was told to try again later. */
};

struct heard {
	char id[RAFT_NAME_MAX + 1];
	int64_t heartbeat; /* The timestamp in its record, but 0 for a worker; only compared for equality. */
	bool alive, is_worker;
	struct fsm_broker broker;
	uint64_t since_ms;        /* The member's last heartbeat. A grace period can put it in the future. */
	uint64_t broker_since_ms; /* The same, except for a broker beside a server. */
	uint64_t lease_since_ms, longer_since_ms;
	bool arrived;                   /* A heartbeat arrived since the last update. Guarded by the lock. */
	uint64_t arrived_ms;            /* The latest one, until a renewal is seen; or 0. Guarded by the lock. */
	uint64_t last_arrival_ms;       /* The latest one, or 0. Guarded by the lock. */
	raft_index awaited;             /* Its heartbeat is queued in the log, at or before this index. */
	struct heard_lease lease;       /* Guarded by the lock. */
	struct heard_requests requests; /* Guarded by the lock. */
	struct heard_timer timers[TIMER_COUNT];
	raft_index logged_failure;          /* The last failure whose delay this server has logged. */
	uint32_t unconfirmed;               /* The leaderships that TIMER_START waits for, */
	uint32_t unconfirmed_newer;         /* and those that came after it began. */
	uint32_t started;                   /* Its other partitions, while there are any of those. */
	struct fsm_bookmark isolated_at;    /* The evidence for TIMER_ISOLATION. */
	struct fsm_bookmark accusations_at; /* The last of its accusations that was checked. */
};

/* The entries up to `index` had been applied at `at_ms`. */
struct applied_at {
	raft_index index;
	uint64_t at_ms;
};

/* The failover lane rests for at least 20 ms between entries, so this is enough for one second. */
#define HEARTBEATS_APPLIED_MAX 64

struct heartbeats {
	pthread_mutex_t lock; /* Held to replace `items`, and by other threads to read them. */
	struct heard *items;  /* Sorted by id. */
	size_t count;
	uint64_t looked_ms;         /* The last update, or 0. */
	raft_term term;             /* In which this server led then, or 0. */
	uint64_t broker_heard_ms;   /* The last update that saw a heartbeat of any broker. */
	uint64_t listened_ms;       /* For how long the clocks have run, */
	_Atomic uint64_t paused_ms; /* and for how long all deadlines have been paused. */
	struct member_timing timing;
	raft_index applied, appended; /* At the last update. */
	raft_index timed_index;       /* The entry whose commit is being timed. */
	uint64_t timed_since_ms;      /* The update that first saw that entry. */
	_Atomic bool stalled;         /* See control_set_stalled. */
	_Atomic bool watches_late;    /* See control_set_watches_late. */

	struct applied_at progress[HEARTBEATS_APPLIED_MAX]; /* Since the last update, in ascending order. */
	size_t progress_count;
};

void heartbeats_note_arrival(struct heartbeats *all, struct str id, bool lease_valid);
void heartbeats_note_request(struct heartbeats *all, struct str id, enum svc_request_event event);
void heartbeats_fini(struct heartbeats *all);
/* Call with each new view, so that the next update can tell when a renewal was applied. */
void heartbeats_note_applied(struct heartbeats *all, struct lane *l);
/* The time between two regular updates. */
uint64_t heartbeats_interval_ms(const struct lane_view *lv);
void heartbeats_update(struct heartbeats *all, struct lane *l, uint64_t now_ms);
const struct heard *heartbeats_find(const struct heartbeats *all, struct str id);
struct heard *heartbeats_edit(struct heartbeats *all, struct str id);
struct heard_lease heartbeats_lease(struct heartbeats *all, const struct heard *h);
/* Show policies the ages at the last update. For a server with a broker beside it, `of_brokers` selects whose. */
void heartbeats_publish(struct heartbeats *all, struct lane_view *lv, bool of_brokers);
/* The age at the last update, or -1 if the member is unknown. */
int64_t heartbeats_silence_ms(struct heartbeats *all, struct str id);
/* The time since a heartbeat of the member last arrived here, or -1 if none has. */
int64_t heartbeats_since_arrival_ms(struct heartbeats *all, struct str id);

#endif /* CONTROL_LANE_HEARTBEATS_H */
