/* control/lane/lane.h - a lane is a thread that runs policies, with its own reader, policy set and Lua state.
 * The request lane serves waiting clients; the pass and failover lanes (pass.h) run the background controllers. */
#ifndef CONTROL_LANE_LANE_H
#define CONTROL_LANE_LANE_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/queue.h"
#include "base/wake.h"
#include "control/calls/audit.h"
#include "control/calls/place.h"
#include "control/lane/copy_rates.h"
#include "control/lane/decisions.h"
#include "control/lane/host.h"
#include "control/view/survey.h"
#include "control/view/worklist.h"
#include "fsm/reader.h"
#include "node/node.h"

#define LANE_RETRY_MS 50 /* while no view can be opened */
#define PENDING_MAX 256  /* placements remembered until their entries are applied */

/* What one placement gives one member. */
struct pending_share {
	uint64_t id_hash;
	uint32_t partitions, copies, leads;
};

/* A placement whose entry is proposed but not yet applied. */
struct pending_placement {
	char *topic;          /* NULL: the slot is free */
	raft_index index;     /* the state it was decided on */
	raft_index looked_at; /* the last state in which it was not applied yet */
	uint64_t until_ms;    /* expires then: its entry was refused or lost */
	struct pending_share *shares;
	size_t count;
};

struct pending {
	pthread_mutex_t lock;
	struct pending_placement planned[PENDING_MAX];
	size_t next;                    /* ring */
	_Atomic uint64_t burst_ends_ms; /* monotonic; until then, creates count as a burst */
};

/* State of all lanes; any thread may use it. */
struct lane_shared {
	const struct lane_host *host;
	void *host_state;
	struct fsm *fsm;
	_Atomic raft_term leading; /* 0 = not the leader */
	_Atomic uint64_t intents[POLICY_KIND_COUNT][SVC_INTENT_OUTCOME_COUNT];
	_Atomic uint32_t moves_source_dead, moves_target_dead, moves_stalled,
	    moves_losing; /* gauges of blocked moves */
	_Atomic uint64_t stalled_aborts;
	_Atomic bool dead_refused;        /* marking the silent voters dead would break the quorum */
	_Atomic uint32_t leaders_accused; /* how many, if they are the majority */
	_Atomic bool failing_over;        /* the failover lane has proposals in flight */
	_Atomic uint64_t wakeups;         /* calls of svc_control_wake */
	struct pool *pool;                /* may be NULL */
	_Atomic bool is_checking;         /* a test on random clusters has a thread of the pool */
	struct pending pending;
	struct copy_rates copy_rates;
	struct {
		pthread_mutex_t lock;
		struct violations found; /* by the last complete audit; its own `list` is not valid */
		struct buf list;
	} violations;
	struct {
		pthread_mutex_t lock;
		struct arena arena;
		const struct move_queue *found; /* by the last turn of the rebalance; NULL if it reported none */
		raft_term term;
		uint64_t at_ms;      /* monotonic */
		int64_t time_left_s; /* negative if it is unknown */
	} queue;
};

/* The input of one decision: the state at one index, and the node's status. */
struct lane_view {
	struct cluster_view view;
	struct arena scratch; /* lives for one method call of the view */
	struct arena arena;   /* lives until the next view is opened */
	struct buf log;
	struct survey_cache surveys;
	struct worklists worklists;
	struct recent recent; /* Only the pass lane of a server adds to it. */
	struct node_status status;
};

struct lane {
	struct lane_shared *shared;
	struct wake wake; /* A server opens it, and registers the watcher. */
	struct node_watcher watcher;
	struct fsm_reader reader;
	struct policy_set *policies;
	struct fsm_fleet fleet;   /* the stored settings */
	raft_index fleet_version; /* of their domain, plus 1; 0 = not read yet */
	struct lane_view lv;
};

void lane_init(struct lane *l, struct lane_shared *c, struct policy_set *policies); /* takes `policies` over */
void lane_fini(struct lane *l);
void lane_refresh(struct lane *l, uint64_t now_ms); /* reloads changed files and pushed policies */
bool lane_load_pushed(struct lane *l);              /* false: the state cannot be read. Not with an open view */
bool lane_load_pushed_from(struct lane *l, struct store_txn *txn); /* the same, while a view is being opened */
void lane_watch_applied(struct lane *l);                           /* wakes the lane at the next applied entry */
/* Fails unless this node leads and has applied its term's first entry. Fills `lv.status` in any case. */
bool lane_open_view(struct lane *l, uint64_t now_ms);
/* The state may be outdated, and the view's term is 0. Nothing may be proposed from it. */
bool lane_open_follower_view(struct lane *l, uint64_t now_ms);
void lane_close_view(struct lane *l);
uint64_t lane_now_ms(const struct lane *l); /* The time of a turn is read before its view is opened. This one is not. */

/* These need an open view. A cluster is forming while some voters have a member record and others have none. */
bool lane_is_paused(struct lane *l, enum policy_kind kind);
bool lane_is_rebalance_off(struct lane *l); /* It is paused, or max_moves is 0. */
bool lane_voters_alive(const struct lane *l);
bool lane_is_forming(const struct lane *l);

void lane_shared_init(struct lane_shared *c, const struct lane_host *host, void *host_state, struct fsm *fsm);
void lane_shared_fini(struct lane_shared *c);
void lane_count_intents(struct lane_shared *c, enum policy_kind k, enum svc_intent_outcome outcome, size_t count);
void lane_reply(struct node_reply_to to);                             /* resumes the task that waits for a result */
void lane_fail_requests(struct queue *questions, const char *reason); /* of struct svc_policy_question * */

/* pending.c. Begin takes the lock under which owners are chosen, and adds the pending placements to the lane's view.
 * End records the result `a` (NULL: none) and releases the lock. */
void pending_init(struct pending *plans);
void pending_fini(struct pending *plans);
void pending_begin(struct lane *l, uint64_t now_ms);
void pending_end(const struct lane *l, struct str topic, size_t asked, const struct place_result *a, uint64_t now_ms);

/* decision_record.c. A draft borrows from the lane's arena and from `q`. */
uint64_t decision_record(struct lane *l, struct decision_draft *d);
struct decision_draft decision_draft_placement(struct lane *l, struct str topic, const struct place_request *q,
                                               const struct place_result *a, const char *trigger, uint64_t began_ns);

#endif /* CONTROL_LANE_LANE_H */
