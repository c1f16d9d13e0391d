/* control/view/view_choices.h - show `allowed` the targets that it has accepted earlier in the same decision, as if
 * they were applied. Otherwise each could pass a limit that they break together. */
#ifndef CONTROL_VIEW_VIEW_CHOICES_H
#define CONTROL_VIEW_VIEW_CHOICES_H

#include "control/view/view_load.h"
#include "fsm/partitions/assignments.h"

enum view_choice_role {
	VIEW_CHOICE_OWNER,    /* of a new, unreplicated partition */
	VIEW_CHOICE_LEADER,   /* of a new, replicated partition */
	VIEW_CHOICE_FOLLOWER, /* of the same */
	VIEW_CHOICE_MOVE,     /* the target of a move */
	VIEW_CHOICE_REPLICA,  /* an additional replica */
};

struct view_choice {
	struct str topic;
	int64_t partition;
	struct str member;
	enum view_choice_role role;
	struct str from; /* the owner that it moves from, or the replica that it replaces; may be empty */
};

/* Adds to v->choices, which lives in the arena. The strings are borrowed. */
void view_choices_add(struct cluster_view *v, struct arena *a, const struct view_choice *choice);

/* These add the choices to what was read from the store. `holders` has one count for each member. */
void view_choices_count(const struct cluster_view *v, struct str id, struct fsm_member_counts *counts);
void view_choices_count_holders(const struct cluster_view *v, struct str topic, uint32_t *holders);
void view_choices_overlay(const struct cluster_view *v, struct view_partition *p);
/* One more than the highest partition that was chosen, which may not be stored yet; 0 if there is none. */
uint32_t view_choices_extent(const struct cluster_view *v, struct str topic);
/* Finds the first choice after `after` (NULL: from the start) in the order of the store's indexes. `roles` has a bit
 * for each enum view_choice_role, and a `member` with p NULL matches any. If `found`, `out` is the next stored row, and
 * is replaced only by an earlier choice. Returns whether `out` is set. */
bool view_choices_next(const struct cluster_view *v, struct str member, unsigned roles, const struct fsm_place *after,
                       bool found, struct fsm_place *out);
/* Adds the member's choices to the result of cluster:holdings on top of the stack. */
LUA_JUMPS void view_choices_extend_holdings(lua_State *L, const struct cluster_view *v, struct str member);

#endif /* CONTROL_VIEW_VIEW_CHOICES_H */
