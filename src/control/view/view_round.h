/* control/view/view_round.h - what the engine remembers from one pass of the rebalance to the next.
 *
 * A policy keeps no state, so the engine reports its round as named numbers, and the next pass on the same fleet reads
 * them. policies/engine/admit/rounds.lua gives them their meaning. They are the Raft leader's own state, and a plan
 * that is only tried does not change them.
 */
#ifndef CONTROL_VIEW_VIEW_ROUND_H
#define CONTROL_VIEW_VIEW_ROUND_H

#include "control/view/view.h"
#include "fsm/reports/reports.h"

/* The number that the core adds: how many intents of the pass it has proposed. */
#define VIEW_ROUND_STARTED "started"

#define VIEW_ROUND_NUMBERS_MAX 80
#define VIEW_ROUND_NAME_SIZE 16

struct view_round_numbers {
	size_t count;
	struct view_round_number {
		char name[VIEW_ROUND_NAME_SIZE];
		double value;
	} items[VIEW_ROUND_NUMBERS_MAX];
};

/* The value of FSM_REPORT_ROUND, which is cut off after its last number. */
struct view_round {
	raft_term term;
	uint64_t reason_hash; /* of the last waiting plan that is among the decisions; only for workers */
	struct view_round_numbers numbers;
};

/* Returns false, and an empty round, if this Raft leader has none for the view's fleet. */
bool view_get_round(const struct cluster_view *v, struct view_round *out);
void view_put_round(const struct cluster_view *v, struct view_round *round);
void view_set_period(const struct cluster_view *v, double seconds); /* that the fleet's means cover */
/* Returns false if there is no space for the number or its name, or if it is negative or too large. */
bool view_add_round_number(struct view_round_numbers *numbers, const char *name, double value);
/* Reads the value on top of the stack. Returns false unless it is a table of such numbers. */
LUA_JUMPS bool view_read_round(lua_State *L, struct view_round_numbers *out);

/* engine_round(memory, options) copies the numbers into `memory`. It returns whether there were any, the number
 * VIEW_ROUND_STARTED, a digest of the members, settings, policies and `options`, and one of the stateless topics of one
 * shard, which is 0 without any. For workers, it also returns how many shards of other topics have an owner, and
 * a number that rises when a worker's delay or blame ends, or its trial is due. */
LUA_JUMPS int view_round(lua_State *L);

#endif /* CONTROL_VIEW_VIEW_ROUND_H */
