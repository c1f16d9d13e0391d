#include "control/view/view_outage.h"

#include <sys/param.h>

#include "fsm/fleet.h"
#include "fsm/topics/topics.h"
#include "fsm/workers/names.h"
#include "fsm/workers/returns.h"
#include "fsm/workers/workers.h"

#define AFTER_EXPIRY_MS 3000
/* A request that was sent just before the outage ended may first have to time out, and the worker then pauses. */
#define AFTER_ARRIVAL_MS 5000

static bool serves_scope(const struct cluster_view *v, struct str topics)
{
	for (struct str pattern; fsm_names_next(&topics, &pattern);) {
		const size_t at = view_scope_seek(v->scope, pattern_prefix(pattern));
		if (at < v->scope->topics.count && pattern_matches(pattern, v->scope->topics.items[at]))
			return true;
	}
	return false;
}

/* A worker is awaited just after it has expired, and again just after the first other one has arrived. */
static bool is_awaited(const struct cluster_view *v, const struct fsm_worker_name *name)
{
	uint64_t first_arrival_ms = UINT64_MAX;
	if (name->has_returned || !serves_scope(v, name->topics))
		return false;
	FSM_EACH_MEMBER (m, v->members)
		if (m->worker.since_ms >= name->expired_ms)
			first_arrival_ms = MIN(first_arrival_ms, m->worker.since_ms);
	if (first_arrival_ms == UINT64_MAX)
		return v->steady_ms < name->expired_ms + AFTER_EXPIRY_MS;
	return v->steady_ms < first_arrival_ms + AFTER_ARRIVAL_MS;
}

static size_t count_awaited(const struct cluster_view *v)
{
	struct fsm_worker_name name;
	size_t count = 0;
	for (struct str key = { 0 }; fsm_next_worker_name(v->txn, &key, &name) == 0;)
		count += is_awaited(v, &name);
	return count;
}

static bool has_share(const struct view_scope *s, size_t row, uint32_t most_failures)
{
	const struct fsm_member *m = &s->rows[row];
	const struct view_worker *w = &s->standing[row];
	return w->receives && !w->is_failing && !w->has_verdict && m->worker.readiness != FSM_WORKER_FAILING &&
	       m->observed.failures <= most_failures;
}

static void count_usual_in_topic(const struct cluster_view *v, struct view_scope *s, struct str name)
{
	struct fsm_topic t;
	if (fsm_get_topic(v->txn, name, &t) != 0)
		return;
	for (uint32_t partition = 0; partition < t.partition_count; partition++) {
		const struct str id = fsm_find_former_owner(v->txn, name, partition, v->steady_ms);
		const struct fsm_member *m = fsm_members_find(&s->workers, id);
		/* Shards also remember a survivor that was restarted lately, but it must not hold up a failover. */
		if (m && s->standing[m - s->rows].is_suspect)
			s->standing[m - s->rows].usual++;
	}
}

/* Returns false if no tag is set for weights. */
static bool count_usual_shares(const struct cluster_view *v, struct view_scope *s)
{
	struct fsm_fleet fleet;
	if (fsm_get_stored_fleet(v->txn, &fleet) != 0 || !fleet.is_stored[FSM_FLEET_WEIGHT_TAG] ||
	    fsm_fleet_is_default(&fleet, FSM_FLEET_WEIGHT_TAG))
		return false;
	for (size_t i = 0; !s->has_usual && i < s->topics.count; i++)
		count_usual_in_topic(v, s, s->topics.items[i]);
	s->has_usual = true;
	return true;
}

struct view_outage view_find_outage(const struct cluster_view *v, struct view_scope *s)
{
	const size_t awaited = count_awaited(v);
	uint32_t fewest_failures = UINT32_MAX;
	size_t present = 0, delayed = 0;
	for (size_t i = 0; i < s->workers.count; i++)
		if (has_share(s, i, UINT32_MAX))
			fewest_failures = MIN(fewest_failures, s->rows[i].observed.failures);
	if (fewest_failures == UINT32_MAX)
		return (struct view_outage){ 0 };
	struct view_outage outage = { .failures = fewest_failures + 1, .awaits_workers = awaited > 0 };
	for (size_t i = 0; i < s->workers.count; i++) {
		/* A late worker has probably been cut off with those that are awaited. */
		if (!has_share(s, i, outage.failures) || (s->standing[i].is_late && awaited == 0))
			continue;
		present++;
		delayed += s->standing[i].is_suspect;
	}
	if (awaited + delayed == 0)
		return outage;
	outage.limit = (uint32_t)MAX(1, 2 * s->shards / (present + awaited));
	if (!count_usual_shares(v, s) && outage.limit >= s->shards)
		outage.limit = 0;
	return outage;
}

size_t view_avoid_full_workers(struct view_scope *s, enum view_avoid level, const struct view_outage *outage)
{
	size_t free = 0;
	(void)view_avoid_workers(s, level, NULL);
	for (size_t i = 0; i < s->workers.count; i++) {
		struct fsm_member *m = &s->rows[i];
		const uint32_t held = s->counts[i].owned + s->counts[i].coming + s->standing[i].placed;
		const uint32_t limit = s->standing[i].usual > 0 ? 2 * s->standing[i].usual : outage->limit;
		if (!s->standing[i].receives)
			continue;
		m->placeable = m->placeable && has_share(s, i, outage->failures) && held < limit;
		m->last_resort = false;
		free += m->placeable ? limit - held : 0;
	}
	return free;
}
