/* fsm/policies/policies_internal.h - the commands on policies and pauses. */
#ifndef FSM_POLICIES_POLICIES_INTERNAL_H
#define FSM_POLICIES_POLICIES_INTERNAL_H

#include "fsm/fsm_internal.h"

fsm_command_fn fsm_policy_push, fsm_policy_return, fsm_control_pause, fsm_policy_push_4, fsm_policy_return_4;

/* ---- policies.c ---- */

/* As watchers are shown them. ERR_NOTFOUND. */
MUST_CHECK int policies_render(struct store_txn *txn, struct arena *arena, enum policy_kind kind, struct buf *out);
MUST_CHECK int control_render(struct store_txn *txn, struct arena *arena, struct str kind, struct buf *out);

/* Returns FSM_PAUSED if the entry comes from a policy that has been paused since it decided. */
MUST_CHECK int control_check_actor(struct apply *a, struct str actor);

#endif /* FSM_POLICIES_POLICIES_INTERNAL_H */
