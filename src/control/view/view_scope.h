/* control/view/view_scope.h - run the same policies on workers as on brokers.
 *
 * A view shows one fleet. By default that is the brokers and the stored topics. A *scope* is another: a group of
 * workers (fsm/workers/groups.h) and their stateless topics. A policy therefore sees all shards of each worker that it
 * sees.
 *
 * In a *mixed* scope, some workers serve only a part of the topics. Policies need not know about that: placement sees
 * only the topic's own workers as placeable, and cluster:allowed refuses the others.
 */
#ifndef CONTROL_VIEW_VIEW_SCOPE_H
#define CONTROL_VIEW_VIEW_SCOPE_H

#include "control/view/view.h"

/* The reasons to give a worker no shard. */
struct view_worker {
	bool receives;    /* It accepts shards, if only as a last resort. */
	bool is_failing;  /* It has given up a shard with an error, and the liveness policy has not reviewed that. */
	bool is_short;    /* It lacks a shard only because a blamed one is being tried elsewhere. */
	bool is_suspect;  /* It is paused, delayed or about to be, or its first shards are failing. No cap applies. */
	bool is_on_trial; /* Its pause is over, and the rebalance may send it one shard. */
	bool is_delayed;  /* Its name has expired before. */
	bool is_late;     /* It has missed a heartbeat, so it may be dead. */
	bool has_verdict; /* of the liveness policy, for shards that have failed on it */
	uint32_t placed;  /* Set by placement: the shards that it has proposed for the worker in this turn. */
	bool is_barred;   /* Set by the rebalance: the layout permits no shard on it. */
};

struct view_scope {
	struct str_list patterns; /* as in the group */
	bool is_mixed;
	struct str placed_topic; /* Set by placement: view_avoid_workers leaves only this topic's workers. */
	struct str_list topics;  /* sorted; empty until the scope is entered */
	struct fsm_members workers;
	struct fsm_member *rows;          /* of `workers`, as policies see them */
	struct fsm_member_counts *counts; /* by row */
	uint64_t moves;
	uint64_t shards;
	uint64_t sibling_shards; /* They have an owner, and their topic has other shards. */
	uint64_t tenants;        /* a digest of the topics of one shard; 0 without any */
	uint64_t resting_shards; /* They are blamed and have no owner, and must not keep a worker unready. */
	bool has_orphans;        /* A shard has had no owner since its worker expired. */
	struct view_scope *next;
	struct view_worker *standing;     /* by row */
	const struct view_outage *outage; /* NULL until view_find_outage has been called */
	bool most_fail; /* The cause is then likely shared, and the few others must not get every shard. */
};

/* Which workers get no shard, from the strictest level. Each level also avoids those of the next ones. */
enum view_avoid {
	VIEW_AVOID_FAILING, /* those that are failing or short, and those that this shard has tried */
	VIEW_AVOID_SUSPECT, /* the suspects */
	VIEW_AVOID_LAST,    /* the one on which this shard last failed */
	VIEW_AVOID_LATE,    /* those that may be dead */
	VIEW_AVOID_NONE,
};
struct fsm_shard_fault;

/* Lists the scopes of a default view, in the arena. With `topic`, only the one that has it. NULL: there is none. */
struct view_scope *view_list_scopes(const struct cluster_view *v, struct str topic, struct arena *arena);
bool view_worker_serves(const struct view_scope *s, const struct fsm_member *m, struct str topic);
/* False only for a worker of the view that does not serve the topic. */
bool view_member_serves(const struct cluster_view *v, struct str id, struct str topic);
#define VIEW_NOT_SERVED "%s does not serve the topic %s"
/* The position of the scope's first topic that is not before `name`. */
size_t view_scope_seek(const struct view_scope *s, struct str name);
bool view_scope_has_topic(const struct view_scope *s, struct str name);
/* Makes a default view show the scope. The caller keeps a copy to return to. */
void view_enter_scope(struct cluster_view *v, struct view_scope *scope, struct arena *arena);

/* An entered scope starts at the strictest level that leaves a worker, but always avoids the late ones. `fault` is that
 * of the shard to be placed, or NULL. Returns how many workers are left. */
size_t view_avoid_workers(struct view_scope *s, enum view_avoid level, const struct fsm_shard_fault *fault);
/* Placement hands out many shards at once, so it leaves the trials to the rebalance. */
void view_avoid_trials(struct view_scope *s);
bool view_worker_is_late(const struct cluster_view *v, struct str id);
/* Does the view show the topic? `stateless` is the topic's option. */
bool view_shows_topic(const struct cluster_view *v, struct str name, bool stateless);

#endif /* CONTROL_VIEW_VIEW_SCOPE_H */
