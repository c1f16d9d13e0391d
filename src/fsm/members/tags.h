/* Look up a member's tags and labels. Thread: any. */
#ifndef FSM_MEMBERS_TAGS_H
#define FSM_MEMBERS_TAGS_H

#include "fsm/members/members.h"

/* The value of `key` in a member's JSON tags; p is NULL if it has none. */
struct str fsm_find_tag(struct str tags, struct str key, struct arena *arena);
/* The same for a member. With `or_label`, a label stands in for a missing tag. */
struct str fsm_find_member_tag(const struct fsm_member *m, struct str name, bool or_label, struct arena *arena);

#endif /* FSM_MEMBERS_TAGS_H */
