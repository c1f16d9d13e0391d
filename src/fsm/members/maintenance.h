/* fsm/members/maintenance.h - whether the cluster can spare members, and the grants that record it.
 *
 * A member in maintenance may stop at any moment, so every later check counts it as gone. The check runs when the
 * entry is applied: of two requests that are each safe alone, the second in the log is refused.
 *
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_MEMBERS_MAINTENANCE_H
#define FSM_MEMBERS_MAINTENANCE_H

#include "fsm/members/members.h"

/* Never ERR_NOTFOUND. */
MUST_CHECK int fsm_get_maintenance(struct store_txn *txn, struct str id, struct maintenance *out);
/* A store error counts as a grant. */
bool fsm_has_maintenance(struct store_txn *txn, struct str id);
/* Write the field "maintenance" of an open JSON object, if there is a grant. */
void fsm_write_maintenance(struct json_writer *w, const struct maintenance *grant);

struct fsm_stop_impact {
	uint64_t count;
	struct str topic; /* of the first such partition */
	uint32_t partition;
};

/* Counts the partitions that would suffer if the members `ids` stopped, along with those that are in maintenance.
 * Reads only the partitions that `ids` hold, and stops at the first one whose risk has a bit in `stop_at`. */
MUST_CHECK int fsm_stop_impact(struct store_txn *txn, const struct fsm_members *members, struct str_list ids,
                               bool failover_paused, uint32_t stop_at, struct fsm_stop_impact out[STOP_RISK_COUNT]);

/* Would too few of the command's voters remain? */
bool fsm_maintenance_breaks_quorum(const struct fsm_members *members, const struct cmd_maintenance_start *c);

#endif /* FSM_MEMBERS_MAINTENANCE_H */
