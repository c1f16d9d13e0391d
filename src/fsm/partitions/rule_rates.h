/* The copy rates that the rules of the rebalance last gave to brokers.
 *
 * A new Raft leader uses them until it has asked the rules itself, which it does not do while the rebalance is paused.
 */
#ifndef FSM_PARTITIONS_RULE_RATES_H
#define FSM_PARTITIONS_RULE_RATES_H

#include "model/moves.h"
#include "store/store.h"

/* Returns false if no rule gave the member a rate. */
bool fsm_get_rule_rate(struct store_txn *txn, struct str member, int64_t *rate);
bool fsm_has_rule_rates(struct store_txn *txn, const struct cmd_rule_rates *rates); /* exactly these, in this order */

#endif /* FSM_PARTITIONS_RULE_RATES_H */
