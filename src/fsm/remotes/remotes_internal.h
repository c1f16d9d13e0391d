/* fsm/remotes/remotes_internal.h - the commands on remotes, and their hooks in other commands. */
#ifndef FSM_REMOTES_REMOTES_INTERNAL_H
#define FSM_REMOTES_REMOTES_INTERNAL_H

#include "fsm/fsm_internal.h"

fsm_command_fn fsm_remote_child_attach, fsm_remote_child_state, fsm_remote_create, fsm_remote_change;
fsm_command_fn fsm_remote_delete;

/* ---- remotes.c ---- */

/* Counts the seals of an entry that was refused, which left nothing else. */
MUST_CHECK int remote_count_refused(struct apply *a);
/* Nothing to the index by remotes unless the topic is a stub: `was` and `is` say what stood and what shall stand. */
MUST_CHECK int remote_index_stub(struct apply *a, struct str name, const struct remote_link *was,
                                 const struct remote_link *is);

#endif /* FSM_REMOTES_REMOTES_INTERNAL_H */
