#include "fsm/reports/kept_out.h"

#include "fsm/serving/withheld.h"

bool fsm_is_kept_out_of(const struct fsm_member *m, const struct fsm_replicas *set)
{
	if (!m || !fsm_withholds(&m->observed, WITHHOLD_IN_SYNC) || fsm_stated_floor(&m->observed) != 1)
		return false;
	const struct fsm_replica *own = fsm_replicas_find(set, m->id);
	size_t in_sync = 0;
	for (size_t i = 0; i < set->count; i++)
		in_sync += set->items[i].in_sync;
	return own && !own->in_sync && in_sync == 1;
}

struct fsm_kept_out fsm_get_kept_out(struct fsm_reports *r, const struct fsm_member *m)
{
	const uint64_t measure_ms = m->observed.liveness.measures[MEASURE_SET_ASIDE].since_ms;
	struct fsm_kept_out known;
	if (fsm_reports_get(r, fsm_member_key(FSM_REPORT_KEPT_OUT, m->id), &known, 0) < 0 ||
	    known.measure_ms != measure_ms)
		return (struct fsm_kept_out){ .measure_ms = measure_ms };
	return known;
}

static void add_news(void *value, const void *arg)
{
	struct fsm_kept_out *known = value;
	const struct fsm_kept_out *news = arg;
	if (known->measure_ms != news->measure_ms)
		*known = (struct fsm_kept_out){ .measure_ms = news->measure_ms };
	if (news->lag_at_ms) {
		known->lag_ms = news->lag_ms;
		known->lag_at_ms = news->lag_at_ms;
		known->keeps_up_since_ms = 0;
	}
	if (!known->keeps_up_since_ms)
		known->keeps_up_since_ms = news->keeps_up_since_ms;
	known->trials += news->trials;
}

void fsm_note_kept_out(struct fsm_reports *r, struct str id, struct fsm_kept_out news)
{
	fsm_reports_update(r, fsm_member_key(FSM_REPORT_KEPT_OUT, id), sizeof(news), add_news, &news);
}
