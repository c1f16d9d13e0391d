/* Decide which fleets the rebalance plans: the brokers, and each group of workers.
 *
 * A fleet is planned after its own changes and on its own timer. So the rollout of one service neither waits for the
 * brokers' timer, nor runs the policy for every other service. The scheduler keeps the brokers' timer. */
#ifndef CONTROL_CONTROLLERS_FLEETS_H
#define CONTROL_CONTROLLERS_FLEETS_H

#include "control/controllers/backlog.h"
#include "control/view/view_scope.h"

/* Begins a turn of the rebalance. `scopes` lists all scopes of the default view. Until the turn ends, the functions
 * below name a group by its position in that list, from 1, and the brokers by 0. */
void fleets_follow_changes(struct passes *p, const struct view_scope *scopes);
bool fleets_is_due(const struct passes *p, size_t fleet);
/* `first_part` is the length that the turn's parts had before the plan. Call this with the plan's view. */
void fleets_note_plan(struct passes *p, size_t fleet, bool has_proposed, const struct backlog_turn *turn,
                      size_t first_part);
/* Adds the queue of the fleet's last plan to a turn that does not plan it. */
void fleets_reuse_queue(const struct passes *p, size_t fleet, struct backlog_turn *turn);

/* Is a group's timer over? */
bool fleets_want_plan(const struct fleets *all, uint64_t now_ms);
/* The least time between two runs of a policy over a group that large, while only its topics change. */
uint64_t fleets_rest_ms(const struct view_scope *entered);
/* Returns true if the last plan of a group of workers has moves that wait. */
bool fleets_have_waiting_shards(const struct fleets *all);
void fleets_clear(struct fleets *all);

#endif /* CONTROL_CONTROLLERS_FLEETS_H */
