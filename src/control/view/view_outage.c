#include "control/view/view_outage.h"

#include <math.h>
#include <stdlib.h>
#include <sys/param.h>

#include "fsm/fleet.h"
#include "fsm/members/tags.h"
#include "fsm/workers/names.h"
#include "fsm/workers/workers.h"

#define AFTER_EXPIRY_MS 3000
/* A request that was sent just before the outage ended may first have to time out, and the worker then pauses. */
#define AFTER_ARRIVAL_MS 5000
#define ROUNDING_ERROR 1e-6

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

static bool has_share(const struct view_scope *s, size_t row, uint32_t most_failures)
{
	const struct fsm_member *m = &s->rows[row];
	const struct view_worker *w = &s->standing[row];
	return w->receives && !w->is_failing && !w->has_verdict && m->worker.readiness != FSM_WORKER_FAILING &&
	       m->observed.failures <= most_failures;
}

/* The workers that share the shards. As in the engine, one without a valid weight has the mean of the others. */
struct sharers {
	size_t count, weighted;
	double weight_sum;
};

/* Returns a negative number if the tags have no valid weight. */
static double read_weight(const struct cluster_view *v, struct str tags, struct arena *arena)
{
	const struct str name = str_of(v->fleet.values[FSM_FLEET_WEIGHT_TAG]);
	const struct str value = name.len > 0 ? fsm_find_tag(tags, name, arena) : STR_LIT("");
	char *end;
	if (value.len == 0)
		return -1;
	const double weight = strtod(arena_strndup(arena, value.p, value.len), &end);
	return *end == '\0' && isfinite(weight) ? weight : -1;
}

static void add_sharer(struct sharers *all, double weight)
{
	all->count++;
	if (weight >= 0) {
		all->weighted++;
		all->weight_sum += weight;
	}
}

static uint32_t find_limit(const struct sharers *all, double weight, uint64_t shards)
{
	if (weight < 0 || !(all->weight_sum > 0))
		return (uint32_t)MAX(1, 2 * shards / all->count);
	if (weight == 0)
		return 0;
	const double share = (double)shards * (weight / all->weight_sum) * (double)all->weighted / (double)all->count;
	return (uint32_t)MAX(1, MIN(2 * share + ROUNDING_ERROR, (double)shards));
}

struct view_outage view_find_outage(const struct cluster_view *v, struct view_scope *s, struct arena *arena)
{
	struct sharers all = { 0 };
	struct fsm_worker_name name;
	uint32_t fewest_failures = UINT32_MAX;
	size_t delayed = 0, late = 0;

	for (size_t i = 0; i < s->workers.count; i++)
		if (has_share(s, i, UINT32_MAX))
			fewest_failures = MIN(fewest_failures, s->rows[i].observed.failures);
	if (fewest_failures == UINT32_MAX)
		return (struct view_outage){ 0 };
	for (struct str key = { 0 }; fsm_next_worker_name(v->txn, &key, &name) == 0;)
		if (is_awaited(v, &name))
			add_sharer(&all, read_weight(v, name.tags, arena));
	const size_t awaited = all.count;
	struct view_outage outage = { .failures = fewest_failures + 1, .awaits_workers = awaited > 0 };
	for (size_t i = 0; i < s->workers.count; i++) {
		/* A late worker has probably been cut off with those that are awaited. */
		if (!has_share(s, i, outage.failures) || (s->standing[i].is_late && awaited == 0))
			continue;
		add_sharer(&all, read_weight(v, s->rows[i].tags, arena));
		delayed += s->standing[i].is_suspect;
		late += s->standing[i].is_late;
	}
	/* The crash of one worker is not an outage, and its shards must not wait, however large it was. */
	if (delayed == 0 && awaited + late <= 1)
		return outage;
	for (size_t i = 0; i < s->workers.count; i++) {
		s->standing[i].limit = find_limit(&all, read_weight(v, s->rows[i].tags, arena), s->shards);
		outage.has_limits |= s->standing[i].limit < s->shards;
	}
	return outage;
}

size_t view_avoid_full_workers(struct view_scope *s, enum view_avoid level, const struct view_outage *outage)
{
	size_t free = 0;
	(void)view_avoid_workers(s, level, NULL);
	for (size_t i = 0; i < s->workers.count; i++) {
		struct fsm_member *m = &s->rows[i];
		const uint32_t held = s->counts[i].owned + s->counts[i].coming + s->standing[i].placed;
		const uint32_t limit = s->standing[i].limit;
		if (!s->standing[i].receives)
			continue;
		m->placeable = m->placeable && has_share(s, i, outage->failures) && held < limit;
		m->last_resort = false;
		free += m->placeable ? limit - held : 0;
	}
	return free;
}
