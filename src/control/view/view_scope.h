/* control/view/view_scope.h - run the same policies on workers as on brokers.
 *
 * A view shows one fleet. By default that is the brokers and the stored topics. A *scope* is another: the stateless
 * topics that have the same workers, and those workers. Every member that a policy sees can therefore take every
 * partition that it sees, and no policy needs to know about workers.
 */
#ifndef CONTROL_VIEW_VIEW_SCOPE_H
#define CONTROL_VIEW_VIEW_SCOPE_H

#include "control/view/view.h"

/* The reasons to give a worker no shard. */
struct view_worker {
	bool receives;      /* It accepts shards, if only as a last resort. */
	bool is_blamed;     /* It has recently given up a shard with an error. */
	bool is_suspect;    /* It is delayed or about to be, or its first shards have failed. No cap applies. */
	bool is_late;       /* It has missed a heartbeat, so it may be dead. */
	bool fails_alone;   /* A shard that blames it has failed nowhere else. */
	uint64_t failed_ms; /* the latest steady time at which it was a shard's last worker to fail; 0 if none */
};

struct view_scope {
	struct str_list topics; /* sorted */
	struct fsm_members workers;
	struct fsm_member *rows;          /* of `workers`, as policies see them */
	struct fsm_member_counts *counts; /* by row, over these topics only */
	uint64_t moves;
	bool is_settled; /* Set by the rebalance: no move is in flight, and its plan asked for none. */
	struct view_scope *next;
	struct view_worker *standing; /* by row */
	bool most_fail;       /* The cause is then likely shared, and the few others must not get every shard. */
	bool most_fail_alone; /* The same for `fails_alone`. */
	uint64_t outage_ms;   /* With `most_fail`, the time since which most workers have failed. */
};

/* Which workers get no shard, from the strictest level. Each level also avoids those of the next ones. */
enum view_avoid {
	VIEW_AVOID_FAILING, /* those that any shard blames, and those that this one has tried */
	VIEW_AVOID_SUSPECT, /* the suspects */
	VIEW_AVOID_LAST,    /* the one on which this shard last failed */
	VIEW_AVOID_LATE,    /* those that may be dead */
	VIEW_AVOID_NONE,
};
struct fsm_shard_fault;

/* Lists the scopes of a default view, in the arena. With `topic`, only the one that has it. NULL: there is none. */
struct view_scope *view_list_scopes(const struct cluster_view *v, struct str topic, struct arena *arena);
/* Makes a default view show the scope. The caller keeps a copy to return to. */
void view_enter_scope(struct cluster_view *v, struct view_scope *scope, struct arena *arena);

/* An entered scope starts at the strictest level that leaves a worker, but always avoids the late ones. `fault` is that
 * of the shard to be placed, or NULL. Returns how many workers are left. */
size_t view_avoid_workers(struct view_scope *s, enum view_avoid level, const struct fsm_shard_fault *fault);
bool view_worker_is_late(const struct cluster_view *v, struct str id);
/* Does the view show the topic? `stateless` is the topic's option. */
bool view_shows_topic(const struct cluster_view *v, struct str name, bool stateless);

#endif /* CONTROL_VIEW_VIEW_SCOPE_H */
