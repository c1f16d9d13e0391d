/* trial/spec_decisions.h - what the controllers of a test cluster have decided during one turn.
 * Thread: that of the lua_State. */
#ifndef TRIAL_SPEC_DECISIONS_H
#define TRIAL_SPEC_DECISIONS_H

#include "control/lane/decisions.h"

/* Zeroed when empty. */
struct spec_decisions {
	struct arena arena;
	struct buf intents; /* of struct kept_intent */
	struct buf logs;
	struct str plan_reason; /* `p` is NULL unless the rebalance policy was called. */
	struct view_outcome plan_outcome;
	struct str reasons; /* a JSON object of the last review's reasons by member, or empty */
	uint64_t count;     /* of all decisions so far, which numbers them */
};

/* As decisions_add and decisions_settle. */
uint64_t spec_decisions_add(struct spec_decisions *d, const struct decision_draft *draft);
void spec_decisions_settle(struct spec_decisions *d, uint64_t number, size_t first, size_t count,
                           enum svc_intent_outcome outcome, const char *code);
void spec_decisions_set_plan(struct spec_decisions *d, struct str reason, const struct view_outcome *outcome);
/* Sets `intents`, `logs`, `reason` and `reasons` of the table on top of the stack. lua/spec/leader.lua describes them.
 */
LUA_JUMPS void spec_decisions_push(lua_State *L, const struct spec_decisions *d);
void spec_decisions_clear(struct spec_decisions *d); /* also frees the memory */

#endif /* TRIAL_SPEC_DECISIONS_H */
