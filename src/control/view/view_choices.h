/* control/view/view_choices.h - show `allowed` the targets that it has accepted earlier in the same decision, as if
 * they were applied. Otherwise each could pass a limit that they break together. */
#ifndef CONTROL_VIEW_VIEW_CHOICES_H
#define CONTROL_VIEW_VIEW_CHOICES_H

#include "control/view/view_load.h"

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

#endif /* CONTROL_VIEW_VIEW_CHOICES_H */
