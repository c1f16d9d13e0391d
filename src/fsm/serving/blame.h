/* Decide whose fault it is when a follower, or the target of a move, makes no progress under a leader.
 *
 * The two brokers can only report each other, so neither is blamed without evidence from a third. Each search reads a
 * few rows and then gives up, which blames no broker.   Thread: any, each with its own transaction. */
#ifndef FSM_SERVING_BLAME_H
#define FSM_SERVING_BLAME_H

#include "fsm/serving/serving.h"

/* Does `m` report that it cannot reach some leader other than `peer`? */
bool fsm_accuses_another(struct store_txn *txn, const struct fsm_member *m, struct str peer);
/* Has the follower a fault of its own, or trouble with another leader, or does the leader serve another follower? */
bool fsm_is_follower_to_blame(struct store_txn *txn, const struct fsm_members *members, struct str leader,
                              const struct fsm_member *follower, struct str topic, uint32_t partition);

#endif /* FSM_SERVING_BLAME_H */
