/* Tell whether a copy is losing: it advances, but what remains does not fall. Thread: any one.
 *
 * The remainder is a sawtooth, because the copy lowers it all the time, and each report of the source's size raises
 * it. So time is cut into periods that each have such a report, and only their troughs and their peaks are compared.
 * A copy is losing after two periods in a row in which neither fell. One burst of writes spoils only one, or else the
 * peak falls in the second. */
#ifndef FSM_PARTITIONS_MOVE_TREND_H
#define FSM_PARTITIONS_MOVE_TREND_H

#include <stdint.h>

struct fsm_move_reading {
	uint64_t at_ms;       /* monotonic */
	uint64_t position;    /* changes whenever the copy advances; 0 until it has begun */
	bool is_known;        /* The next two fields are valid. */
	uint64_t remaining;   /* in any unit, which must be the same throughout a move */
	uint64_t size_age_ms; /* of the source's size from which it was derived */
};

/* The lowest and the highest remainder. */
struct fsm_move_range {
	uint64_t least, most;
};

/* Zero it to start again. */
struct fsm_move_trend {
	uint64_t began_ms;                         /* of the current period; 0 before the first */
	uint64_t position;                         /* at that time */
	struct fsm_move_range range, range_before; /* of the current period, and of the last one */
	uint64_t lost_periods;                     /* in a row */
};

void fsm_move_trend_add(struct fsm_move_trend *trend, const struct fsm_move_reading *reading, uint64_t period_ms);
bool fsm_move_trend_is_losing(const struct fsm_move_trend *trend);

#endif /* FSM_PARTITIONS_MOVE_TREND_H */
