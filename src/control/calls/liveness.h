/* control/calls/liveness.h - call the liveness policy about suspect members, and enforce the core's guarantees. */
#ifndef CONTROL_CALLS_LIVENESS_H
#define CONTROL_CALLS_LIVENESS_H

#include "control/calls/measures.h"
#include "control/calls/verdict.h"

struct liveness_measure {
	bool is_wanted; /* The policy returned it. */
	bool is_intent; /* It changes the record, or would have if it were not refused. */
	double for_s;
	struct str reason;
	const char *refused, *refusal; /* The code of the rule that it breaks, and the rule. */
};

struct review {
	struct evidence evidence; /* The call marks the moves to abort in here. */
	struct verdict dead;      /* Its reason may also say why the member is left alone. */
	bool is_judged;           /* `judge` decided `dead`. */
	struct liveness_measure measures[MEASURE_COUNT];
	struct fsm_observed next; /* The member's state with the accepted measures. */
};

/* The leader's two lanes each act on one part of a verdict. */
enum review_part {
	REVIEW_MEMBERS = 1, /* everything but the following */
	REVIEW_MOVES = 2,   /* `abort`, and an `avoid` that comes with one */
};

struct reviews {
	struct cluster_view *view;
	struct arena *arena;
	unsigned parts;
	struct review *items;
	size_t count;
	bool only_shipped;
	bool always_judges; /* A trial run calls `judge` even before dead_after_s. */
};

/* Does the core call the loaded policy's own `review`, rather than the built-in one? */
LUA_JUMPS bool liveness_uses_review(lua_State *L);

/* Fills `items` with the suspect members. With REVIEW_MOVES alone, those are the targets of stalled moves. */
void liveness_select(struct reviews *all);
/* Calls the policy for each item in one run, and validates the results. ERR_INVALID if no policy returned one. */
MUST_CHECK int liveness_call(struct policy_set *ps, const struct sandbox_budget *budget, struct reviews *all,
                             struct sandbox_fault *fault);
void liveness_validate(const struct reviews *all); /* liveness_guards.c; part of liveness_call */

/* `heartbeat` is the last_heartbeat that the verdict rests on. `legacy` selects the unconditional entry type. */
void liveness_add_dead(struct entry_builder *b, struct str member, int64_t heartbeat, bool legacy);

#endif /* CONTROL_CALLS_LIVENESS_H */
