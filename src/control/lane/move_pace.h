/* Estimate when the repairs and drains will be done, from what the recent passes have found copied. Thread: any one. */
#ifndef CONTROL_LANE_MOVE_PACE_H
#define CONTROL_LANE_MOVE_PACE_H

#include <stdint.h>

struct move_work {
	double moves;
	double bytes; /* still to be copied; 0 if brokers report no sizes */
};

/* What one pass of the rebalance has found. */
struct move_sample {
	uint64_t at_ms;             /* monotonic */
	struct move_work in_flight; /* before the pass */
	struct move_work started;
	struct move_work waiting;
	bool has_unmeasured; /* The remaining bytes of a move in flight are unknown. */
	bool has_losing;     /* A move in flight cannot finish. */
};

/* Zero it to start again. */
struct move_pace {
	struct move_sample last;
	struct move_work done; /* in `seconds`; both fade with age */
	double seconds;
	double idle_s; /* since the last progress */
};

void move_pace_add(struct move_pace *pace, const struct move_sample *sample);
/* In seconds. Negative if it is unknown: nothing is in flight, the remaining work has not fallen lately, or a copy is
 * losing. */
int64_t move_pace_time_left(const struct move_pace *pace);

#endif /* CONTROL_LANE_MOVE_PACE_H */
