#include "control/view/view_outage.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "fsm/fleet.h"
#include "fsm/members/tags.h"
#include "fsm/topics/topics.h"
#include "fsm/workers/names.h"
#include "fsm/workers/served.h"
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

/* ---- the workers that share the shards ---- */

struct sharer {
	struct str topics;
	double weight; /* negative if its tags have no valid one */
	size_t row;    /* in the scope; ABSENT if it is awaited */
	double share;
};
#define ABSENT SIZE_MAX

static double read_weight(const struct cluster_view *v, struct str tags, struct arena *arena)
{
	const struct str name = str_of(v->fleet.values[FSM_FLEET_WEIGHT_TAG]);
	const struct str value = name.len > 0 ? fsm_find_tag(tags, name, arena) : STR_LIT("");
	char *end;
	if (value.len == 0)
		return -1;
	const char *text = arena_strndup(arena, value.p, value.len);
	const double weight = strtod(text, &end);
	return end > text && end[strspn(end, " ")] == '\0' && isfinite(weight) ? weight : -1;
}

/* A worker is awaited just after it has expired, and again just after the first other one has arrived. */
static bool is_awaited(const struct cluster_view *v, uint64_t expired_ms)
{
	uint64_t first_arrival_ms = UINT64_MAX;
	FSM_EACH_MEMBER (m, v->members)
		if (m->worker.since_ms >= expired_ms)
			first_arrival_ms = MIN(first_arrival_ms, m->worker.since_ms);
	if (first_arrival_ms == UINT64_MAX)
		return v->steady_ms < expired_ms + AFTER_EXPIRY_MS;
	return v->steady_ms < first_arrival_ms + AFTER_ARRIVAL_MS;
}

/* Rates how unreliable a name is. `failures` rises above 1 only if a worker expires with shards, which a delayed one
 * seldom has. So a second expiry counts too. Further ones do not, because a fast loop is counted only roughly. */
static uint32_t score_name(const struct fsm_worker_name *name)
{
	return MAX(name->failures, MIN(name->expiries, 2));
}

/* Counts the workers of this name that have started since the heartbeat at `heard_index`. */
static size_t count_successors(const struct cluster_view *v, const struct fsm_worker_name *name, raft_index heard_index)
{
	const struct str worker_name = fsm_worker_name_of(name->login.member);
	size_t count = 0;
	FSM_EACH_MEMBER (m, v->members)
		count += m->registration > heard_index && m->worker.readiness != FSM_WORKER_UNKNOWN &&
		         fsm_worker_has_identity(v->txn, m->id, worker_name, name->login.username);
	return count;
}

static uint64_t find_last_expiry(const struct cluster_view *v, struct fsm_worker_names names)
{
	uint64_t last_ms = 0;
	for (const struct fsm_worker_name *name = names.items; name < names.items + names.count; name++) {
		const struct fsm_lost_worker *lost = name->lost.items;
		for (size_t i = 0; i < name->lost.count; i++)
			if (serves_scope(v, lost[i].topics))
				last_ms = MAX(last_ms, lost[i].expired_ms);
	}
	return last_ms;
}

/* Only the last outage counts. Otherwise each replacement of a crashed pod would be the first arrival for the workers
 * of earlier losses, and its shards would wait for those. */
static void list_awaited(const struct cluster_view *v, struct fsm_worker_names names, uint32_t worst_score,
                         struct buf *sharers, struct arena *arena)
{
	const uint64_t last_expiry_ms = find_last_expiry(v, names);
	for (const struct fsm_worker_name *name = names.items; name < names.items + names.count; name++) {
		const struct fsm_lost_worker *lost = name->lost.items;
		size_t returned = 0;
		if (score_name(name) > worst_score)
			continue;
		for (size_t i = 0; i < name->lost.count; i++) {
			const struct fsm_lost_worker *w = &lost[i];
			if (w->expired_ms + FSM_SAME_OUTAGE_MS <= last_expiry_ms || !serves_scope(v, w->topics))
				continue;
			if (count_successors(v, name, w->heard_index) > returned) {
				returned++;
			} else if (is_awaited(v, w->expired_ms)) {
				const struct sharer sharer = { w->topics, read_weight(v, w->tags, arena), ABSENT, 0 };
				buf_put(sharers, &sharer, sizeof(sharer));
			}
		}
	}
}

static bool is_sound(const struct view_scope *s, size_t row)
{
	const struct view_worker *w = &s->standing[row];
	return w->receives && !w->is_failing && !w->has_verdict && s->rows[row].worker.readiness != FSM_WORKER_FAILING;
}

/* Returns the score of each row. A worker that is not delayed has 0, even if a namesake keeps crashing. */
static const uint32_t *score_present(const struct cluster_view *v, const struct view_scope *s,
                                     struct fsm_worker_names names, struct arena *arena)
{
	uint32_t *scores = arena_alloc(arena, s->workers.count * sizeof(*scores));
	for (size_t i = 0; i < s->workers.count; i++)
		scores[i] = s->rows[i].observed.failures;
	for (const struct fsm_worker_name *name = names.items; name < names.items + names.count; name++) {
		const struct str worker_name = fsm_worker_name_of(name->login.member);
		for (size_t i = 0; i < s->workers.count; i++)
			if (scores[i] > 0 &&
			    fsm_worker_has_identity(v->txn, s->rows[i].id, worker_name, name->login.username))
				scores[i] = MAX(scores[i], score_name(name));
	}
	return scores;
}

/* A worker whose score is two above another's is in a crash loop or behind a link that flaps. It has no share and is
 * not awaited, because it would take those shards down again. Returns 0 if no worker is sound. */
static uint32_t find_worst_score(const struct view_scope *s, const uint32_t *scores)
{
	uint32_t best = UINT32_MAX;
	for (size_t i = 0; i < s->workers.count; i++)
		if (is_sound(s, i))
			best = MIN(best, scores[i]);
	return best == UINT32_MAX ? 0 : best + 1;
}

static void list_present(const struct cluster_view *v, const struct view_scope *s, const uint32_t *scores,
                         uint32_t worst_score, struct buf *sharers, struct arena *arena)
{
	const bool awaits_workers = sharers->len > 0;
	for (size_t i = 0; i < s->workers.count; i++) {
		const struct fsm_member *m = &s->rows[i];
		/* A late worker has probably been cut off with those that are awaited. */
		const bool is_expected = !s->standing[i].is_late || awaits_workers;
		if (!is_sound(s, i) || scores[i] > worst_score || !is_expected)
			continue;
		const struct sharer sharer = { m->topics, read_weight(v, m->tags, arena), i, 0 };
		buf_put(sharers, &sharer, sizeof(sharer));
	}
}

/* ---- their limits ---- */

/* As in the engine, a worker without a valid weight has the mean of the others. If all have 0, they are equal. */
static void complete_weights(struct sharer *sharers, size_t count)
{
	double sum = 0, weighted = 0;
	for (const struct sharer *w = sharers; w < sharers + count; w++) {
		if (w->weight >= 0) {
			sum += w->weight;
			weighted++;
		}
	}
	for (struct sharer *w = sharers; w < sharers + count; w++) {
		if (!(sum > 0))
			w->weight = 1;
		else if (w->weight < 0)
			w->weight = sum / weighted;
	}
}

/* Divides the shards among the workers that serve `topic`, or among all if it is empty. */
static void share_out(struct sharer *sharers, size_t count, struct str topic, uint64_t shards)
{
	double total = 0;
	for (const struct sharer *w = sharers; w < sharers + count; w++)
		if (topic.len == 0 || fsm_topics_match(w->topics, topic))
			total += w->weight;
	for (struct sharer *w = sharers; total > 0 && w < sharers + count; w++)
		if (topic.len == 0 || fsm_topics_match(w->topics, topic))
			w->share += (double)shards * (w->weight / total);
}

/* Returns NULL if every sharer may have all shards. */
static const uint32_t *find_limits(const struct cluster_view *v, const struct view_scope *s, struct sharer *sharers,
                                   size_t count, struct arena *arena)
{
	uint32_t *limits = arena_zalloc(arena, s->workers.count * sizeof(*limits));
	bool is_limited = false;
	struct fsm_topic t;

	complete_weights(sharers, count);
	if (!s->is_mixed)
		share_out(sharers, count, STR_LIT(""), s->shards);
	for (size_t i = 0; s->is_mixed && i < s->topics.count; i++)
		if (fsm_get_topic(v->txn, s->topics.items[i], &t) == 0)
			share_out(sharers, count, t.name, t.partition_count);
	for (const struct sharer *w = sharers; w < sharers + count; w++) {
		if (w->row == ABSENT)
			continue;
		if (w->share > 0)
			limits[w->row] = (uint32_t)MAX(1, 2 * w->share + ROUNDING_ERROR);
		is_limited |= limits[w->row] < s->shards;
	}
	return is_limited ? limits : NULL;
}

const struct view_outage *view_find_outage(const struct cluster_view *v, struct view_scope *s, struct arena *arena)
{
	struct arena scratch = { 0 }; /* `arena` would keep a list of all names for each scope of a sweep. */
	struct buf list = { 0 };
	size_t delayed = 0, late = 0;
	if (s->outage)
		return s->outage;

	struct view_outage *outage = arena_zalloc(arena, sizeof(*outage));
	const struct fsm_worker_names names = fsm_list_worker_names(v->txn, &scratch);
	const uint32_t *scores = score_present(v, s, names, &scratch);
	const uint32_t worst_score = find_worst_score(s, scores);
	/* The outage is over once the lost workers' shards have new owners. Otherwise a survivor that restarts cleanly
	 * would be the first arrival again, for as long as the names are remembered. */
	if (s->has_orphans)
		list_awaited(v, names, worst_score, &list, &scratch);
	const size_t awaited = list.len / sizeof(struct sharer);
	outage->awaits_workers = awaited > 0;
	list_present(v, s, scores, worst_score, &list, &scratch);
	struct sharer *sharers = (struct sharer *)list.data;
	const size_t count = list.len / sizeof(*sharers);
	for (size_t i = 0; i < count; i++) {
		if (sharers[i].row != ABSENT) {
			delayed += s->standing[sharers[i].row].is_suspect;
			late += s->standing[sharers[i].row].is_late;
		}
	}
	/* The crash of one worker is not an outage, and its shards must not wait, however large it was. */
	if (delayed > 0 || awaited + late > 1)
		outage->limits = find_limits(v, s, sharers, count, arena);
	buf_fini(&list);
	arena_fini(&scratch);
	s->outage = outage;
	return outage;
}

size_t view_avoid_full_workers(struct view_scope *s, enum view_avoid level, const struct view_outage *outage)
{
	size_t free = 0;
	(void)view_avoid_workers(s, level, NULL);
	for (size_t i = 0; i < s->workers.count; i++) {
		struct fsm_member *m = &s->rows[i];
		const uint32_t held = s->counts[i].owned + s->counts[i].coming + s->standing[i].placed;
		const uint32_t limit = outage->limits[i];
		if (!s->standing[i].receives)
			continue;
		m->placeable = m->placeable && held < limit;
		m->last_resort = false;
		free += m->placeable ? limit - held : 0;
	}
	return free;
}
