/* fsm/retired/holds.h - the rules of a hold that began before format 5.
 *
 * Such a hold has not stored the logs from which its partitions resumed. It keeps a verdict with each report instead,
 * until it is lifted. Released entries replay through this code, so its results in formats 2 to 4 must never change.
 */
#ifndef FSM_RETIRED_HOLDS_H
#define FSM_RETIRED_HOLDS_H

#include "fsm/recovery/recovery_internal.h"

struct legacy_context {
	bool replicated, forked, in_sync; /* See struct log_context. */
	bool unclean; /* An election does not prove that the records it cut off were unacknowledged. */
	bool legacy;  /* The state is older than format 4. */
};

/* Is every acknowledged record of `log` taken to be in `by`? */
bool log_is_superseded(const struct fsm_log *log, const struct fsm_log *by, struct legacy_context context);

static inline bool legacy_is_at_risk(const struct inventory_row *row)
{
	return !row->accounted && row->log.end.leo > 0;
}

/* Sets `accounted` in a new report. */
MUST_CHECK int legacy_account_report(struct apply *a, const struct incoming_report *in);
/* Accounts for the partition's reported logs, and drops from `p` the members whose logs stay at risk. `held` is NULL
 * unless the partition is being resumed. */
MUST_CHECK int legacy_review(struct apply *a, struct place *p, const struct held_partition *held);
/* The topic's id is replaced, so its logs are at risk again. */
MUST_CHECK int legacy_unaccount(struct apply *a, const struct topic *topic);

#endif /* FSM_RETIRED_HOLDS_H */
