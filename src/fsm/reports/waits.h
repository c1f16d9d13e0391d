/* fsm/reports/waits.h - which brokers hold up writes, from the lag that the leaders of partitions report.
 *
 * Only the Raft leader knows. Health and the liveness policy read the same table. Times are steady. Thread: any. */
#ifndef FSM_REPORTS_WAITS_H
#define FSM_REPORTS_WAITS_H

#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/reports/reports.h"

/* `replica` may be the leader itself, whose lag is the time that one of its writes takes.
 *
 * Waits for the same broker that follow each other closely form a *run*. Load moves with a leadership, so a run can end
 * and another begin on the next leader. Runs that follow each other among the replicas of a partition form a *spell*.
 */
struct fsm_wait {
	struct str topic, leader, replica;
	uint32_t partition;
	uint64_t lag_ms;                /* In a list, the longest of the run's recent waits. */
	uint64_t first_ms, last_ms;     /* The run began at first_ms, and its last wait was reported at last_ms. */
	uint64_t spell_ms;              /* When its spell began. fsm_note_wait works that out if it is 0. */
	bool is_sampled;                /* The lag may include the interval at which the follower acknowledges. */
	bool is_unreplicated;           /* The partition has no other replica that could relieve the leader. */
	const struct fsm_replicas *set; /* For fsm_note_wait: the partition's replicas, or NULL. */
	/* Set by fsm_list_waits: */
	const struct fsm_member *cause; /* The end that is more likely at fault, */
	size_t involved;                /* and the number of waits that involve it. */
	bool is_link;                   /* Each end waits only for the other, so the link between them is slow. */
	bool has_ended;                 /* The run is over; see `with_ended`. */
};

/* Returns the end of the wait that is not its cause, or the leader if it waits for itself. */
static inline struct str fsm_wait_other_end(const struct fsm_wait *w)
{
	return str_eq(w->cause->id, w->leader) ? w->replica : w->leader;
}

/* Is the wait long enough to matter? `period_ms` is failover_after_s. */
bool fsm_wait_is_long(const struct fsm_wait *wait, uint64_t period_ms);
/* Ignores a wait that is not. */
void fsm_note_wait(struct fsm_reports *r, const struct fsm_wait *wait, uint64_t period_ms);

struct fsm_wait_query {
	const struct fsm_members *members;
	uint64_t now_ms, period_ms;
	bool with_ended; /* Also list the runs that ended a short while ago. */
};
/* Lists the current waits whose cause is a running broker, one for each leader and replica, and one for a leader's
 * unreplicated partitions. Returns their number. */
size_t fsm_list_waits(struct fsm_reports *r, struct fsm_wait_query q, struct arena *arena, struct fsm_wait **out);

#endif /* FSM_REPORTS_WAITS_H */
