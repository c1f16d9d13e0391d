/* control/lane/copy_rates.h - the rates that the rules of the rebalance have given brokers in place of max_copy_rate.
 *
 * The pass lane replaces them with each plan of the brokers, and any thread may read them. From a Raft election until
 * the first plan, the rates in the log apply (fsm/partitions/rule_rates.h). */
#ifndef CONTROL_LANE_COPY_RATES_H
#define CONTROL_LANE_COPY_RATES_H

#include <pthread.h>

#include "control/view/view.h"
#include "model/moves.h"

struct copy_rates {
	pthread_mutex_t lock;
	struct buf given; /* of struct view_copy_rate, by member */
	bool is_planned;  /* A plan has set them in this term. */
	bool is_paused;   /* The rules are no longer asked. */
};

void copy_rates_init(struct copy_rates *r);
void copy_rates_fini(struct copy_rates *r);
void copy_rates_forget(struct copy_rates *r);
/* Takes over the contents of `given`, and logs each rate that has changed. Returns true if one has. */
bool copy_rates_replace(struct copy_rates *r, struct buf *given);
/* Pass lane: the rates as the command that logs them. */
struct cmd_rule_rates copy_rates_command(const struct copy_rates *r, struct arena *arena);
/* An operator who pauses the rebalance wants less load. So until the next plan, a broker gets the lower of its last
 * rate and the setting. */
void copy_rates_pause(struct copy_rates *r);
/* The member's limit in bytes per second, given the value of the setting. 0 means none. `txn` may be NULL. */
int64_t copy_rates_get(struct copy_rates *r, struct store_txn *txn, struct str member, int64_t setting);

#endif /* CONTROL_LANE_COPY_RATES_H */
