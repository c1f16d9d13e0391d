/* control/controllers/scheduler.h - run the controllers of one background lane. Thread: that of the lane. */
#ifndef CONTROL_CONTROLLERS_SCHEDULER_H
#define CONTROL_CONTROLLERS_SCHEDULER_H

#include "control/lane/pass.h"

#define PASS_QUESTIONS_MAX 256 /* trial runs that can wait at once */

struct passes_options {
	struct lane_shared *shared;
	struct heartbeats *heartbeats;
	struct policy_set *policies; /* The lane takes it over. */
	bool is_failover;
	/* How many entries a plan and a sweep may have in flight. 0 selects PASS_PROPOSALS_MAX. */
	uint32_t plan_window, sweep_window;
	bool has_only_workers; /* It is a test cluster of one group of workers, so the brokers get no plan. */
};

void passes_init(struct passes *p, const struct passes_options *o);
void passes_fini(struct passes *p);
uint64_t passes_turn(struct passes *p, uint64_t now_ms); /* returns the next deadline */

/* For a host whose clock jumps. The next turn looks at the heartbeats and moves, however little time has passed. */
void passes_look_now(struct passes *p, uint64_t now_ms);
/* For the same host, which from then on decides when the rebalance plans: once if `plans` is set, and else not. */
void passes_schedule_plan(struct passes *p, uint64_t now_ms, bool plans);

#endif /* CONTROL_CONTROLLERS_SCHEDULER_H */
