/* trial/spec_leader.h - the Raft leader of a test cluster: the server's own lanes, on a simulated clock.
 * Thread: that of the lua_State. */
#ifndef TRIAL_SPEC_LEADER_H
#define TRIAL_SPEC_LEADER_H

#include "control/controllers/scheduler.h"
#include "trial/spec_decisions.h"
#include "trial/spec_internal.h"
#include "trial/spec_rest.h"

struct spec_leader {
	struct spec_cluster *cluster;
	struct lane_shared shared;
	struct heartbeats heartbeats;
	struct passes passes, failover;
	struct buf proposals; /* of struct node_proposal; the cluster holds their entries */
	uint64_t skipped_ms;  /* by which the controllers' clock is ahead of the cluster's */
	bool has_ticked;      /* The members have acted since the last turn. */
	struct spec_rest rest;

	/* What the caller of a turn sets. */
	struct policy_preview policies;
	struct view_policy placement, layout;
	bool is_paused[POLICY_KIND_COUNT];
	bool ignores_rules, ignores_bytes; /* as in struct cluster_view */

	/* What the turn has done so far. */
	struct spec_decisions decisions;
	struct buf touched; /* of struct spec_place */
	size_t applied_intents, leader_changes;
	bool has_repeated_plan;
};

struct spec_place {
	struct str topic; /* in the arena of the decisions */
	uint32_t partition;
};

/* `plan_window` is as in struct passes_options. */
struct spec_leader *spec_leader_new(struct spec_cluster *c, uint32_t plan_window);
uint64_t spec_leader_now_ms(const struct spec_leader *leader);
/* Applies what the lanes have proposed, and sends them the results. Returns the number of entries that took effect. */
LUA_JUMPS size_t spec_leader_commit(lua_State *L, struct spec_leader *leader);
LUA_JUMPS void spec_leader_expire(lua_State *L, struct spec_leader *leader, bool evicts); /* see spec_run_timeouts */

#endif /* TRIAL_SPEC_LEADER_H */
