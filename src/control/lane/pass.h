/* control/lane/pass.h - the state of the background controllers, and how they propose entries. */
#ifndef CONTROL_LANE_PASS_H
#define CONTROL_LANE_PASS_H

#include "control/calls/liveness.h"
#include "control/calls/plan.h"
#include "control/calls/verdict.h"
#include "control/lane/heartbeats.h"
#include "control/lane/lane.h"
#include "control/lane/move_pace.h"
#include "fsm/partitions/move_list.h"
#include "model/entry.h"

#define PASS_PROPOSALS_MAX 64 /* outstanding at once */
#define PASS_TICK_MS 10000    /* Policies run at least this often. */

#define BLOCKED_SAID_MAX 64

/* What a completion is about; found by its slot. */
struct pass_sent {
	unsigned kind; /* enum pass_kind */
	size_t intents;
	uint64_t decision; /* that they are of; 0 = none */
	size_t first;      /* of them in it */
};

/* A failover scan visits the affected partitions in topic order, one bounded entry at a time. */
struct failover_scan {
	bool running;
	bool actionable; /* Some partition could change, so the policy is asked again every second. */
	size_t visited;
	unsigned exhausted; /* See struct policy_call. */
	uint64_t inputs;    /* A hash of what elections depend on, at the start. */
	uint64_t idle_ms;   /* Time since its end. */
};

struct eviction_scan {
	bool wanted, running;
	bool retry;          /* Something was left for the next look at the heartbeats. */
	uint64_t placements; /* A hash of what silent brokers held when the scan began. */
	struct buf position;
};

struct supervisor {
	uint64_t turn;               /* counts them, and skips one to restart all timers */
	raft_term term;              /* of the last turn, */
	uint64_t turn_ms, paused_ms; /* its time, and that of struct heartbeats then */
	bool blames_source;          /* of the move in `alarm` */
	uint64_t alarm_until_ms;     /* for the last abort that no member is avoided for */
	char alarm[FSM_MOVE_ALARM_MAX];
};

struct audit_round {
	struct view_audit audit;
	struct buf list;
	size_t fleet; /* 0 for the brokers, and then the position of a scope of workers, from 1 */
	bool only_shipped;
	raft_index state; /* changes with whatever the round depends on */
	uint64_t began_ms, rest_until_ms;
	raft_index members_version; /* when the round began */
	uint64_t topics_rest_ms;    /* see fleets_rest_ms; the longest of this round */
};

/* See controllers/fleets.h. */
struct fleets {
	struct fleet *items;
	size_t count;
	raft_index index; /* Changes up to this one have been read. */
	size_t member_count;
	uint64_t turn_ms;         /* The scheduler sets this and the next two. */
	bool wants_all;           /* Every fleet is to be planned. */
	bool has_ticked;          /* The same for the brokers. */
	bool brokers_wait;        /* They have changed, and wait for next_plan_ms. */
	bool has_skipped_brokers; /* in this turn; the scheduler resets it */
};

/* When the rebalance may plan. */
enum pass_planning {
	PLAN_ON_SCHEDULE, /* on a server */
	PLAN_ONCE,        /* at the next opportunity, and then not until the host allows it again */
	PLAN_NOT,
};

struct passes {
	struct lane lane;
	bool is_failover; /* The failover lane; otherwise the pass lane. */
	struct failover_scan scan;
	struct eviction_scan evictions;
	struct supervisor supervisor;
	struct audit_round audit;
	struct fleets fleets;
	struct move_pace pace;
	uint64_t rates_logged_ms; /* when the rules' copy rates were last proposed */
	int64_t paced_copy_rate;  /* the setting max_copy_rate under which `pace` was measured */
	struct buf restless;      /* see churn.h */
	struct fsm_lease fences;  /* those that are being timed, */
	uint64_t fences_since_ms; /* and since when */
	uint64_t next_expiry_ms;  /* The next end of a lease or of a broker's permitted silence. */
	uint64_t expiry_rest_ms;  /* The lane does not wake for one before this time. */
	bool observer_wanted;
	uint64_t wakeups;          /* lane_shared.wakeups before the view was opened */
	raft_index index_seen;     /* of the last turn's view */
	struct queue *completions; /* of struct node_completion */
	struct queue *questions;   /* of struct svc_policy_question *: smoke runs and tries */
	raft_term term;            /* the one this lane acts in; 0 = none */
	uint64_t term_began_ms;
	size_t recovery_brokers;      /* registered ones, while partitions are held */
	uint64_t recovery_arrival_ms; /* when that number last changed */
	uint64_t next_tick_ms, next_look_ms, next_blame_ms, next_prune_ms, next_sweep_ms, next_plan_ms, planned_ms;
	uint32_t outage_waits;  /* How often since the last look a sweep has left shards for workers that may return. */
	bool sweep_is_stuck;    /* The last sweep ended with unplaced partitions and no proposal. */
	bool only_evens_counts; /* The last plan and the moves in flight have no other goal. */
	bool was_off;           /* The rebalance has been paused, or max_moves 0, since its last turn. */
	raft_index members_seen;  /* version of the members looked at last */
	raft_index change_seen;   /* newest one of what else policies go by */
	struct buf receivers;     /* those that could be given partitions then */
	uint64_t settle_until_ms; /* 0: no arrival is waiting for its pass */
	uint32_t outstanding;     /* proposals and changes of the configuration */
	uint32_t generation;      /* of the pass whose completions count */
	bool sweep_due;           /* a change left something unplaced; it is swept at next_sweep_ms */
	bool prune_wanted, wanted[POLICY_KIND_COUNT]; /* passes that are due */
	struct pass_sent *sent;                       /* a ring with more slots than can be outstanding */
	uint32_t sent_count, sent_next;
	uint32_t plan_window, sweep_window; /* see struct passes_options */
	bool has_only_workers;              /* the same */
	size_t deferred_moves;              /* of shards, that the last plans wanted and the pacing put off */
	uint64_t blame_facts;               /* A sum that changes with each failure or new worker; see blame.c. */
	raft_index blame_idle_version;      /* of the members, when there was last no failure to review */
	enum pass_planning planning;
	uint64_t decision;   /* whose intents are being proposed */
	size_t said;         /* of them so far */
	const char *trigger; /* why passes run: "change", "timer" */
	struct buf resume;   /* topic after which the sweep or scan goes on; empty: from the start */

	struct heartbeats *heartbeats;
	raft_index blocked_said[BLOCKED_SAID_MAX]; /* moves of which the log said that they are blocked; ring */
	size_t blocked_next;
	uint64_t *orphans_logged; /* sorted hashes of the orphan rows that are logged and not yet pruned */
	size_t orphans_logged_count;
	uint64_t next_dead_review_ms; /* The steady time at which the liveness policy next sees the dead members. */
	bool dead_refused;    /* the last verdict of who is dead would have broken the quorum, and that was said */
	char drain_said[512]; /* what the log said last of what drains wait for */
};

/* Whose a proposal was; those below are policies'. */
enum pass_kind {
	PASS_POLICY = 0,
	PASS_PRUNE = POLICY_KIND_COUNT,
	PASS_CHANGE,
	PASS_TRANSFER,
	PASS_LEASES,
	PASS_RECOVERY,
	PASS_SUPERVISOR
};

/* Proposes the builder's entry under this term and ends the builder. False: not now. */
bool pass_propose(struct passes *p, enum policy_kind kind, struct entry_builder *b, size_t intents);
/* The same for intents of the named goal, which the history of their partitions then shows. */
bool pass_propose_for(struct passes *p, enum policy_kind kind, struct str goal, struct entry_builder *b,
                      size_t intents);
bool pass_propose_as(struct passes *p, const char *actor, unsigned kind, struct entry_builder *b, size_t intents);
struct node_reply_to pass_reply(struct passes *p, unsigned kind, size_t intents);
struct fsm_move;
/* The bytes per second to which the target limits its copies; 0 if it has no limit, ignores it, or exempts this one. */
int64_t pass_get_copy_rate(struct passes *p, const struct fsm_move *move);
/* Is a type held back by a member? Says so in the log; `falls_back`: an older one takes its place. */
bool pass_held_back(struct passes *p, unsigned type, bool falls_back);

/* decision_record.c. The intents proposed between a begin and the end belong to that decision, in its order. Those
 * that were not proposed by the end are recorded as dropped. */
void decision_begin(struct passes *p, struct decision_draft *d);
void decision_end(struct passes *p);
/* Records that the unplaced shards of the topic wait for lost workers, so that `veena why` can report it. */
void decision_record_outage_wait(struct passes *p, struct str topic);
void decision_begin_plan(struct passes *p, const struct plan_result *plan, uint64_t began_ns);
void decision_begin_drains(struct passes *p, const struct verdict *all, size_t count, uint64_t began_ns);
/* Records nothing if the policy had nothing to say. */
void decision_begin_reviews(struct passes *p, const struct reviews *all, uint64_t began_ns);

#endif /* CONTROL_LANE_PASS_H */
