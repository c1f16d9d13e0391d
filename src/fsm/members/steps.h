/* Changes that concern all partitions of a member: a stop, a restart, a new disk, or its loss.
 *
 * The decision is one entry. If that entry starts with MEMBER_STEP and the member is large, its partitions are visited
 * by later MEMBER_STEP entries, which the controller proposes, so that heartbeats are applied in between.
 *
 * A partition that has not been visited is as it was before the decision: its broker is down and veena has not noticed.
 * The protocol is safe in that state for any length of time, provided that the broker does not serve. So a registration
 * gets its response, and the index that its watch must reach, only after the last step.
 *
 * No partition is visited while the cluster is rolled back. It grants no lease then, so no response needs to wait.
 */
#ifndef FSM_MEMBERS_STEPS_H
#define FSM_MEMBERS_STEPS_H

#include "store/store.h"

#ifdef VEENA_SIM /* Its members are small. */
#define FSM_STEP_FIRST 2
#define FSM_STEP_PARTITIONS 2
#else
#define FSM_STEP_FIRST 64        /* A member with no more partitions needs no steps. */
#define FSM_STEP_PARTITIONS 1024 /* per entry */
#endif

/* Are steps left for this member, or with an empty id for any? True if the store cannot be read. */
bool fsm_member_has_steps(struct store_txn *txn, struct str id);
/* Must a response wait for this member's steps? */
bool fsm_member_is_stepping(struct store_txn *txn, struct str id);
/* The next member after `after` with steps left, borrowed from the transaction. ERR_NOTFOUND: there is none. */
MUST_CHECK int fsm_next_member_with_steps(struct store_txn *txn, struct str after, struct str *id);

#endif /* FSM_MEMBERS_STEPS_H */
