/* control/view/view_scope.h - run the same policies on workers as on brokers.
 *
 * A view shows one fleet. By default that is the brokers and the stored topics. A *scope* is another: the stateless
 * topics that have the same workers, and those workers. Every member that a policy sees can therefore take every
 * partition that it sees, and no policy needs to know about workers.
 */
#ifndef CONTROL_VIEW_VIEW_SCOPE_H
#define CONTROL_VIEW_VIEW_SCOPE_H

#include "control/view/view.h"

struct view_scope {
	struct str_list topics; /* sorted */
	struct fsm_members workers;
	struct fsm_member *rows;          /* of `workers`, as policies see them */
	struct fsm_member_counts *counts; /* by row, over these topics only */
	uint64_t moves;
	struct view_scope *next;
};

/* Lists the scopes of a default view, in the arena. With `topic`, only the one that has it. NULL: there is none. */
struct view_scope *view_list_scopes(const struct cluster_view *v, struct str topic, struct arena *arena);
/* Makes a default view show the scope. The caller keeps a copy to return to. */
void view_enter_scope(struct cluster_view *v, struct view_scope *scope, struct arena *arena);

/* Does the view show the topic? `stateless` is the topic's option. */
bool view_shows_topic(const struct cluster_view *v, struct str name, bool stateless);

#endif /* CONTROL_VIEW_VIEW_SCOPE_H */
