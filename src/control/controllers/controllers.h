/* control/controllers/controllers.h - one controller per policy kind. A controller selects the subjects, passes them
 * to control/calls/, and then proposes entries or replies to the waiting request. */
#ifndef CONTROL_CONTROLLERS_CONTROLLERS_H
#define CONTROL_CONTROLLERS_CONTROLLERS_H

#include "control/lane/pass.h"
#include "fsm/partitions/move_list.h"

enum pass_trigger {
	ON_MEMBERS = 1, /* a member changed */
	ON_SETTLED = 2, /* the same, but after members that start together have all arrived */
	ON_STATE = 4,   /* a topic, assignment, setting or policy changed; also every 10 s */
	ON_SECOND = 8,
};

/* Passes that run in the pass lane after placement, in this order: policy kind, function, triggers. */
#define PASS_MAP(X)                                                                                                    \
	X(REBALANCE, rebalance_turn, ON_SETTLED | ON_STATE)                                                            \
	X(DRAIN, drain_turn, ON_MEMBERS | ON_STATE)

#define PASS_DECLARE(kind, run, triggers) void run(struct passes *p);
PASS_MAP(PASS_DECLARE)

/* Reviews the failures of shards if there is a new one, or if it is time. Returns true if a shard's pause is over. */
bool blame_turn(struct passes *p, uint64_t now_ms);
void placement_sweep(struct passes *p, uint64_t now_ms); /* places partitions that have no owner */
bool placement_has_waiting_shards(const struct passes *p);
void placement_prune(struct passes *p);                /* deletes assignments of partitions that do not exist */
void recovery_turn(struct passes *p, uint64_t now_ms); /* resumes held partitions */
bool recovery_holds_partitions(const struct passes *p);
bool recovery_freezes_assignments(const struct passes *p); /* after a rollback */
void rebalance_note_pause(struct passes *p);               /* runs in every turn, before the rebalance */

/* These run in the pass lane every second. */
void supervisor_turn(struct passes *p, uint64_t now_ms); /* aborts stalled moves, and finishes replacements */
void rebalance_log_rates(struct passes *p, bool is_urgent, uint64_t now_ms); /* the rules' copy rates */
void minimums_turn(struct passes *p); /* lets wanted values of min_in_sync take effect */
void obstacles_turn(struct passes *p, const struct fsm_moves *moves); /* replicates what blocks each drain */
void audit_turn(struct passes *p, uint64_t now_ms);                   /* finds the partitions that break a rule */
void workers_turn(struct passes *p);                                  /* supervises the moves and starts of shards */
void supervisor_reset(struct passes *p);
/* For a host without brokers' reports: the move has made no progress for `idle_ms`. */
void supervisor_set_idle(struct passes *p, const struct cluster_view *v, const struct fsm_move *m, uint64_t idle_ms);
void audit_reset(struct passes *p);

/* Makes the workers ready that can get no shard. It skips the scopes that have not been entered. */
void workers_mark_spares(struct passes *p, const struct view_scope *scopes);

/* Remember what a plan, or the drain policy, has found in the way of drains. `code` is NULL for nothing. */
void obstacles_note_plan(struct passes *p, const struct plan_result *plan, const struct buf *reported);
void obstacles_note_verdict(struct passes *p, struct str member, const char *code, struct str message);
void obstacles_predict(struct passes *p, struct svc_policy_question *q); /* serves SVC_ASK_DRAIN */

/* These run in the failover lane. */
void failover_turn(struct passes *p); /* starts or continues a scan */
bool failover_needs_scan(struct passes *p, uint64_t elapsed_ms);
void liveness_turn(struct passes *p);
void liveness_expire_measures(struct passes *p); /* also while the policy is paused */
/* May bring the next look forward. Counting the leaders that have not started is costly, hence `checks_starts`. */
void observer_turn(struct passes *p, uint64_t now_ms, bool checks_starts);
void leases_expire(struct passes *p, uint64_t now_ms); /* Also sets next_expiry_ms. */
bool evictions_need_scan(const struct passes *p);
void evictions_turn(struct passes *p); /* starts or continues a scan */
void member_steps_turn(struct passes *p);
void maintenance_expire(struct passes *p);
void liveness_reset(struct passes *p);

size_t liveness_log_measures(const struct review *r); /* Returns the number of those that were accepted. */

#define ADMISSIONS_MAX 4096 /* waiting at once */
struct admissions {
	struct queue *queue;              /* of struct svc_policy_question * */
	struct svc_policy_question *head; /* taken from the queue and not decided yet */
	_Atomic uint32_t in_flight;       /* admitted writes that have not finished; the last one wakes the lane */
	bool reads_cluster;               /* the last decision did, so the next one probably will */
};

/* These run in the request lane. */
bool schema_turn(struct lane *l, struct queue *schemas); /* serves one request; true if more wait */
uint64_t admission_turn(struct lane *l, struct admissions *a, uint64_t now_ms);   /* returns the next deadline */
uint64_t rollback_turn(struct lane *l, struct queue *rollbacks, uint64_t now_ms); /* likewise */

#endif /* CONTROL_CONTROLLERS_CONTROLLERS_H */
