#include "fsm/partitions/move_trend.h"

#define LOSING_PERIODS 2
#define NO_READING UINT64_MAX

static void begin_period(struct fsm_move_trend *trend, const struct fsm_move_reading *reading,
                         struct fsm_move_range before)
{
	trend->began_ms = reading->at_ms;
	trend->position = reading->position;
	trend->range = (struct fsm_move_range){ NO_READING, 0 };
	trend->range_before = before;
}

void fsm_move_trend_add(struct fsm_move_trend *trend, const struct fsm_move_reading *reading, uint64_t period_ms)
{
	if (trend->began_ms == 0) {
		if (reading->is_known && reading->position > 0)
			begin_period(trend, reading, (struct fsm_move_range){ reading->remaining, reading->remaining });
		return;
	}
	if (reading->is_known && reading->remaining < trend->range.least)
		trend->range.least = reading->remaining;
	if (reading->is_known && reading->remaining > trend->range.most)
		trend->range.most = reading->remaining;
	const uint64_t length_ms = reading->at_ms - trend->began_ms;
	if (length_ms < period_ms || (reading->is_known && reading->size_age_ms >= length_ms))
		return;
	/* A copy that stands still is stalled, or waits for its turn. */
	if (trend->range.least == NO_READING || reading->position == trend->position) {
		*trend = (struct fsm_move_trend){ 0 };
		return;
	}
	const bool has_gained = trend->range.least < trend->range_before.least ||
	                        trend->range.most < trend->range_before.most || trend->range.least == 0;
	trend->lost_periods = has_gained ? 0 : trend->lost_periods + 1;
	begin_period(trend, reading, trend->range);
}

bool fsm_move_trend_is_losing(const struct fsm_move_trend *trend)
{
	return trend->lost_periods >= LOSING_PERIODS;
}
