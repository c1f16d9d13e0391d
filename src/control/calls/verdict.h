/* control/calls/verdict.h - the liveness and drain policies, which each decide yes or no about one member. */
#ifndef CONTROL_CALLS_VERDICT_H
#define CONTROL_CALLS_VERDICT_H

#include "control/calls/allowed.h"
#include "model/entry.h"

struct verdict {
	struct str member;
	struct str record; /* JSON that a trial run passes instead of the stored member; may be empty */
	double silent_s;   /* for liveness: how long this leader has not heard it */
	/* The result. */
	bool yes;            /* it is dead, or may be removed; false if that was refused */
	const char *refused; /* error code, or NULL */
	const char *refusal; /* its message, for a drain */
	struct str reason;   /* the policy's */
};

/* Calls the policy for each member in one run, and validates the results. ERR_INVALID if no policy returned one. */
MUST_CHECK int verdict_call(struct policy_set *ps, enum policy_kind kind, const struct sandbox_budget *budget,
                            struct cluster_view *view, struct arena *a, struct verdict *all, size_t count,
                            struct sandbox_fault *fault);

/* `heartbeat` is the last_heartbeat that the verdict rests on. `legacy` selects the unconditional entry type. */
void verdict_add_dead(struct entry_builder *b, struct str member, int64_t heartbeat, bool legacy);
void verdict_add_removal(struct entry_builder *b, struct str member, int64_t now_s, bool legacy);

const struct view_server *verdict_find_server(const struct cluster_view *v, struct str id); /* or NULL */

#endif /* CONTROL_CALLS_VERDICT_H */
