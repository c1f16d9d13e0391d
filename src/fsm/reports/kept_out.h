/* fsm/reports/kept_out.h - how a broker that is set aside follows the partitions that have only one in-sync replica.
 *
 * No write waits for such a broker, so the absence of waits does not show that it has recovered. Its lag does.
 * Only the Raft leader knows. Times are steady, and 0 stands for never. Thread: any. */
#ifndef FSM_REPORTS_KEPT_OUT_H
#define FSM_REPORTS_KEPT_OUT_H

#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/reports/reports.h"

struct fsm_kept_out {
	uint64_t measure_ms;        /* The start of the set-aside measure that the other fields belong to. */
	uint64_t lag_ms, lag_at_ms; /* The last lag or wait that was long enough to count, and when it was reported. */
	uint64_t keeps_up_since_ms; /* When it was first reported to have fetched a write quickly, after that lag. */
	uint64_t trials;            /* How often the floor has been raised to let it rejoin. */
};

/* Is the member set aside with a floor of one, and out of sync in this partition, which has one in-sync replica? */
bool fsm_is_kept_out_of(const struct fsm_member *m, const struct fsm_replicas *set);

/* Returns what is known about the member's latest measure. */
struct fsm_kept_out fsm_get_kept_out(struct fsm_reports *r, const struct fsm_member *m);

/* Adds news about the measure that began at `measure_ms`, and forgets an earlier measure. A lag replaces the last one,
 * and ends the time for which the broker has kept up. Trials add up. */
void fsm_note_kept_out(struct fsm_reports *r, struct str id, struct fsm_kept_out news);

#endif /* FSM_REPORTS_KEPT_OUT_H */
