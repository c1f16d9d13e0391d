/* control/calls/verdict.h - a yes or no about one member, and the call of the drain policy. */
#ifndef CONTROL_CALLS_VERDICT_H
#define CONTROL_CALLS_VERDICT_H

#include "control/calls/allowed.h"
#include "model/entry.h"

struct verdict {
	struct str member;
	struct str record; /* JSON that a trial run passes instead of the stored member; may be empty */
	/* The result. */
	bool yes;            /* it is dead, or may be removed; false if that was refused */
	const char *refused; /* error code, or NULL */
	const char *refusal; /* its message */
	struct str reason;   /* the policy's */
};

/* Calls the policy for each member in one run, and validates the results. ERR_INVALID if no policy returned one. */
MUST_CHECK int verdict_call_drain(struct policy_set *ps, const struct sandbox_budget *budget, struct cluster_view *view,
                                  struct arena *a, struct verdict *all, size_t count, struct sandbox_fault *fault);

LUA_JUMPS void verdict_push_member(lua_State *L, const struct cluster_view *view, const struct verdict *v);
void verdict_refuse(struct verdict *v, const char *code, const char *message);
/* `legacy` selects the unconditional entry type. */
void verdict_add_removal(struct entry_builder *b, struct str member, int64_t now_s, bool legacy);

const struct view_server *verdict_find_server(const struct cluster_view *v, struct str id); /* or NULL */

#endif /* CONTROL_CALLS_VERDICT_H */
