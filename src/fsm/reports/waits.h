/* fsm/reports/waits.h - which brokers hold up writes, from the lag that the leaders of partitions report.
 *
 * Only the Raft leader knows. Health and the liveness policy read the same table. Times are steady. Thread: any. */
#ifndef FSM_REPORTS_WAITS_H
#define FSM_REPORTS_WAITS_H

#include "fsm/members/members.h"
#include "fsm/reports/reports.h"

/* `replica` may be the leader itself, whose lag is the time that one of its writes takes. */
struct fsm_wait {
	struct str topic, leader, replica;
	uint32_t partition;
	uint64_t lag_ms;
	uint64_t first_ms, last_ms;     /* The first wait began at first_ms, and the last was reported at last_ms. */
	bool is_sampled;                /* The lag may include the interval at which the follower acknowledges. */
	const struct fsm_member *cause; /* Set by fsm_list_waits: the end that is more likely at fault. */
	size_t involved;                /* The number of waits that involve it. */
};

/* Ignores a wait that is too short to matter. `period_ms` is failover_after_s. */
void fsm_note_wait(struct fsm_reports *r, const struct fsm_wait *wait, uint64_t period_ms);

struct fsm_wait_query {
	const struct fsm_members *members;
	uint64_t now_ms, period_ms;
	bool skips_links; /* Leave out the waits that one bad link can explain. */
};
/* Lists the current waits whose cause is a running broker, one for each leader and replica. Returns their number. */
size_t fsm_list_waits(struct fsm_reports *r, struct fsm_wait_query q, struct arena *arena, struct fsm_wait **out);

#endif /* FSM_REPORTS_WAITS_H */
