/* Before format 5 the length of a measure cannot be stored. Every leader of a mixed cluster must derive the same one,
 * so these are the rules of 0.4.0. They never change. */
#include "control/calls/measures.h"

#define DELAY_DOUBLINGS_MAX 6
#define AVOID_LIMITS 5
#define AVOID_DOUBLINGS_MAX 3

uint64_t measures_legacy_delay_ms(const struct cluster_view *v, const struct fsm_observed *o)
{
	const uint64_t first_ms = (uint64_t)v->settings[FSM_SETTING_FAILOVER_AFTER_S] * 1000;
	const uint32_t doublings = o->failures > 2 ? o->failures - 2 : 0;
	return first_ms << (doublings < DELAY_DOUBLINGS_MAX ? doublings : DELAY_DOUBLINGS_MAX);
}

uint64_t measures_legacy_avoid_ms(const struct cluster_view *v, const struct fsm_observed *o)
{
	const uint64_t first_ms = AVOID_LIMITS * (uint64_t)v->settings[FSM_SETTING_MOVE_STALL_S] * 1000;
	const uint32_t doublings = o->stalls > 1 ? o->stalls - 1 : 0;
	return first_ms << (doublings < AVOID_DOUBLINGS_MAX ? doublings : AVOID_DOUBLINGS_MAX);
}
