#include "control/view/view_scope.h"

#include <stdlib.h>
#include <string.h>

#include "control/view/view_replicas.h"
#include "control/view/view_show.h"
#include "fsm/workers/returns.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"

#define SCOPE_MOVES_MAX 8192 /* This keeps a plan below the limit on its length. */
#define OUTAGE_END_MS 30000  /* The workers' last failures in one outage are at most this far apart. */

/* A worker serves a topic. Sorted, those of one topic form a run. */
struct offer {
	struct str topic;
	size_t worker;
};

struct run {
	const struct offer *first;
	size_t count;
};

static int compare_offers(const void *a, const void *b)
{
	const struct offer *x = a, *y = b;
	const int order = str_cmp(x->topic, y->topic);
	return order ? order : (x->worker > y->worker) - (x->worker < y->worker);
}

static int compare_workers(const struct run *x, const struct run *y)
{
	for (size_t i = 0; i < x->count && i < y->count; i++)
		if (x->first[i].worker != y->first[i].worker)
			return x->first[i].worker < y->first[i].worker ? -1 : 1;
	return (x->count > y->count) - (x->count < y->count);
}

static int compare_runs(const void *a, const void *b)
{
	const struct run *x = a, *y = b;
	const int order = compare_workers(x, y);
	return order ? order : str_cmp(x->first->topic, y->first->topic);
}

/* Returns a run for each stateless topic that has workers. Those with the same workers are adjacent. */
static struct run *list_runs(const struct cluster_view *v, struct arena *arena, size_t *count)
{
	const struct fsm_members *workers = v->members->workers;
	struct buf list = { 0 };
	for (size_t i = 0; i < workers->count; i++)
		for (struct str rest = workers->rows[i].topics, name; fsm_names_next(&rest, &name);)
			buf_put(&list, &(struct offer){ name, i }, sizeof(struct offer));
	const size_t total = list.len / sizeof(struct offer);
	struct offer *offers = arena_dup(arena, list.data, list.len);
	struct run *runs = arena_alloc(arena, (total + 1) * sizeof(*runs));
	buf_fini(&list);
	qsort(offers, total, sizeof(*offers), compare_offers);
	*count = 0;
	for (size_t i = 0, end = 0; i < total; i = end) {
		while (end < total && str_eq(offers[end].topic, offers[i].topic))
			end++;
		if (fsm_topic_is_stateless(v->txn, offers[i].topic))
			runs[(*count)++] = (struct run){ &offers[i], end - i };
	}
	qsort(runs, *count, sizeof(*runs), compare_runs);
	return runs;
}

static struct view_scope *new_scope(const struct cluster_view *v, const struct run *runs, size_t count,
                                    struct arena *arena)
{
	struct view_scope *s = arena_zalloc(arena, sizeof(*s));
	struct str *topics = arena_alloc(arena, count * sizeof(*topics));
	for (size_t i = 0; i < count; i++)
		topics[i] = runs[i].first->topic;
	s->topics = (struct str_list){ topics, count };
	s->rows = arena_alloc(arena, runs->count * sizeof(*s->rows));
	for (size_t i = 0; i < runs->count; i++)
		s->rows[i] = v->members->workers->rows[runs->first[i].worker];
	s->workers = (struct fsm_members){ .version = v->members->version, .count = runs->count, .rows = s->rows };
	return s;
}

struct view_scope *view_list_scopes(const struct cluster_view *v, struct str topic, struct arena *arena)
{
	struct view_scope *first = NULL, **tail = &first;
	size_t count = 0;
	const struct run *runs = v->members->workers && v->members->workers->count ? list_runs(v, arena, &count) : NULL;
	for (size_t i = 0, end = 0; i < count; i = end) {
		bool is_wanted = topic.len == 0;
		for (; end < count && compare_workers(&runs[i], &runs[end]) == 0; end++)
			is_wanted |= str_eq(runs[end].first->topic, topic);
		if (!is_wanted)
			continue;
		*tail = new_scope(v, &runs[i], end - i, arena);
		tail = &(*tail)->next;
	}
	return first;
}

/* Is the shard to blame for its failure on this new worker? After an outage, every shard has failed on proven workers.
 * That must not excuse a bad release, so the excuse ends when the shard runs again. If the new worker was the last to
 * give it up, the excuse begins only when it has failed on the next one. */
static bool is_excused(const struct cluster_view *v, struct str worker, struct str topic, uint32_t partition,
                       const struct fsm_shard_fault *fault)
{
	const bool has_owner = fsm_shard_owner(v->txn, topic, partition).owner.len > 0;
	const struct fsm_run run = fsm_get_run(v->txn, topic, partition);
	const bool is_running = has_owner && run.state == SHARD_RUNNING;
	if (str_eq(fault->worker, worker) && !(has_owner && fsm_run_is_offline(&run)))
		return false;
	return !is_running && fsm_shard_was_given_up_by(fault, worker) && fsm_shard_fails_on_proven(v->txn, fault);
}

static bool counts_against_owner(const struct cluster_view *v, struct str owner, struct str topic, uint32_t partition)
{
	const struct fsm_run run = fsm_get_run(v->txn, topic, partition);
	struct fsm_shard_fault fault;
	return fsm_run_is_offline(&run) && !(fsm_get_shard_fault(v->txn, topic, partition, v->steady_ms, &fault) &&
	                                     is_excused(v, owner, topic, partition, &fault));
}

static void count_shards(const struct cluster_view *v, struct view_scope *s, struct str name)
{
	struct fsm_topic t;
	if (fsm_get_topic(v->txn, name, &t) != 0)
		return;
	for (uint32_t p = 0; p < t.partition_count; p++) {
		struct fsm_owner o;
		fsm_topic_owner(&t, p, &o);
		const struct fsm_member *owner = fsm_members_find(&s->workers, o.owner);
		const struct fsm_member *target = o.target.len ? fsm_members_find(&s->workers, o.target) : NULL;
		if (owner) {
			s->counts[owner - s->rows].owned++;
			s->counts[owner - s->rows].leaving += target != NULL;
		}
		if (owner && owner->worker.readiness == FSM_WORKER_FAILING)
			s->standing[owner - s->rows].is_suspect |= counts_against_owner(v, owner->id, name, p);
		if (target)
			s->counts[target - s->rows].coming++;
		s->moves += target != NULL;
	}
}

/* A worker that has given up a shard with an error gets no more for a while, or as the emptiest it would attract them
 * all. That also keeps the rebalance from sending it a healthy shard in exchange. Each shard blames only one worker,
 * so that one which fails everywhere does not close the whole fleet.
 *
 * A worker that has never proven itself probably has a bad release, so every shard that it has given up counts against
 * it, however many such workers there are. But if the shard fails on a proven worker too, the new one needs other
 * shards to become ready. */
static void weigh_fault(const struct cluster_view *v, struct view_scope *s, struct fsm_place at,
                        const struct fsm_shard_fault *fault)
{
	for (size_t i = 0; i < s->workers.count; i++) {
		const struct fsm_member *m = &s->rows[i];
		struct view_worker *w = &s->standing[i];
		if (str_eq(m->id, fault->worker) && fault->steady_ms > w->failed_ms)
			w->failed_ms = fault->steady_ms;
		if (m->worker.readiness == FSM_WORKER_FAILING) {
			if (!w->is_suspect && fsm_shard_was_given_up_by(fault, m->id))
				w->is_suspect = !is_excused(v, m->id, at.topic, at.partition, fault);
		} else if (str_eq(m->id, fault->blamed)) {
			w->is_blamed = true;
			w->fails_alone |= fsm_shard_failed_only_on(v->txn, at.topic, at.partition, m->id, v->steady_ms);
		}
	}
}

static void weigh_faults(const struct cluster_view *v, struct view_scope *s)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_shard_fault fault;
	struct fsm_place at;
	for (int rc = fsm_shard_faults_open(&it, v->txn); rc == 0 && fsm_place_next(&it, &at) == 0;)
		if (fsm_get_shard_fault(v->txn, at.topic, at.partition, v->steady_ms, &fault) &&
		    view_shows_topic(v, at.topic, true))
			weigh_fault(v, s, at, &fault);
	fsm_place_close(&it);
}

bool view_worker_is_late(const struct cluster_view *v, struct str id)
{
	return cluster_view_watched_silence(v, id) * 1000 >= (double)worker_timing_of(view_timing(v)).late_ms;
}

/* A test cluster has no failed shards. Its description says which workers are avoided, for as long as a failure counts.
 */
static bool is_stated_as(const struct cluster_view *v, struct str id, const char *avoided)
{
	return (int64_t)v->steady_ms <
	       view_get_stated_integer(v, fsm_member_key(FSM_REPORT_STATED, id), avoided, INT64_MIN);
}

static int compare_times(const void *a, const void *b)
{
	const uint64_t *x = a, *y = b;
	return (*x > *y) - (*x < *y);
}

/* Most workers are blamed for minutes after an outage, or if a small group has a shard with bad data. A machine that is
 * broken meanwhile shows in a failure that no other worker has shared, or that comes well after those of the others. */
static bool is_broken(const struct view_scope *s, const struct view_worker *w)
{
	const bool fails_later = w->failed_ms > s->outage_ms + OUTAGE_END_MS;
	return w->is_blamed && (fails_later || (w->fails_alone && !s->most_fail_alone));
}

/* Suspects do not count towards a majority: a crash loop or a bad release can leave any number of them. Nor do
 * workers that are not ready. The rebalance takes no shard from an avoided worker, so a new one beside a single blamed
 * worker would pass for a spare, and its release would go untested. */
static void assess_workers(const struct cluster_view *v, struct view_scope *s, struct arena *arena)
{
	uint64_t *failed_ms = arena_alloc(arena, (s->workers.count + 1) * sizeof(*failed_ms));
	size_t receivers = 0, blamed = 0, alone = 0;
	for (size_t i = 0; i < s->workers.count; i++) {
		const struct fsm_member *m = &s->rows[i];
		struct view_worker *w = &s->standing[i];
		w->receives = m->alive && (m->placeable || m->last_resort) && !m->draining;
		w->is_suspect |= m->last_resort || fsm_worker_awaits_predecessor(v->txn, m->id);
		w->is_suspect |= is_stated_as(v, m->id, "suspect");
		w->is_blamed |= is_stated_as(v, m->id, "failing");
		w->is_late = view_worker_is_late(v, m->id);
		const bool is_unready =
		    m->worker.readiness == FSM_WORKER_WAITING || m->worker.readiness == FSM_WORKER_FAILING;
		if (w->receives && !w->is_suspect && !is_unready) {
			failed_ms[receivers++] = w->failed_ms;
			blamed += w->is_blamed;
			alone += w->fails_alone;
		}
	}
	s->most_fail = 2 * blamed > receivers;
	s->most_fail_alone = 2 * alone > receivers;
	if (s->most_fail) {
		qsort(failed_ms, receivers, sizeof(*failed_ms), compare_times);
		s->outage_ms = failed_ms[(receivers - 1) / 2];
	}
}

static bool is_avoided(const struct view_scope *s, size_t row, enum view_avoid level,
                       const struct fsm_shard_fault *fault)
{
	const struct view_worker *w = &s->standing[row];
	const struct str id = s->rows[row].id;
	if (level <= VIEW_AVOID_FAILING && !s->most_fail && (w->is_blamed || (fault && fsm_shard_has_tried(fault, id))))
		return true;
	if (level <= VIEW_AVOID_FAILING && is_broken(s, w))
		return true;
	if (level <= VIEW_AVOID_SUSPECT && w->is_suspect)
		return true;
	if (level <= VIEW_AVOID_LAST && fault && str_eq(fault->worker, id))
		return true;
	return level <= VIEW_AVOID_LATE && w->is_late;
}

size_t view_avoid_workers(struct view_scope *s, enum view_avoid level, const struct fsm_shard_fault *fault)
{
	size_t left = 0;
	for (size_t i = 0; i < s->workers.count; i++) {
		struct fsm_member *m = &s->rows[i];
		if (!s->standing[i].receives)
			continue;
		m->placeable = !is_avoided(s, i, level, fault);
		m->last_resort = !m->placeable && !fault && !s->standing[i].is_late;
		left += m->placeable;
	}
	return left;
}

/* The move of a shard copies nothing, like a leadership transfer. A stopping worker's shards must all fit into one
 * plan, beside those of any drain, and the built-in policy gives one member only a part of the budget. The pacing then
 * cuts the plan down. */
static int64_t move_budget(const struct cluster_view *v, const struct view_scope *s)
{
	int64_t budget = v->settings[FSM_SETTING_MAX_TRANSFERS];
	for (size_t i = 0; i < s->workers.count; i++)
		if (s->rows[i].draining)
			budget += 2 * (int64_t)s->counts[i].owned;
	return budget < SCOPE_MOVES_MAX ? budget : SCOPE_MOVES_MAX;
}

void view_enter_scope(struct cluster_view *v, struct view_scope *s, struct arena *arena)
{
	v->scope = s;
	v->members = &s->workers;
	v->surveys = NULL;
	v->pending = NULL;
	v->pending_count = 0;
	fsm_members_index(&s->workers, arena);
	/* A worker that stops keeps nothing, so maintenance empties it. */
	for (size_t i = 0; i < s->workers.count; i++)
		s->rows[i].draining |= fsm_in_maintenance(&s->rows[i]);
	s->counts = arena_zalloc(arena, s->workers.count * sizeof(*s->counts));
	s->standing = arena_zalloc(arena, s->workers.count * sizeof(*s->standing));
	for (size_t i = 0; i < s->topics.count; i++)
		count_shards(v, s, s->topics.items[i]);
	if (v->settings[FSM_SETTING_MAX_MOVES] > 0)
		v->settings[FSM_SETTING_MAX_MOVES] = move_budget(v, s);
	weigh_faults(v, s);
	assess_workers(v, s, arena);
	for (enum view_avoid level = VIEW_AVOID_FAILING; level < VIEW_AVOID_NONE; level++)
		if (view_avoid_workers(s, level, NULL) > 0)
			break;
}

bool view_shows_topic(const struct cluster_view *v, struct str name, bool stateless)
{
	return v->scope ? str_is_among(name, v->scope->topics.items, v->scope->topics.count)
	                : !stateless || v->shows_stateless;
}
