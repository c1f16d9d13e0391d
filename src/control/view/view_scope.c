#include "control/view/view_scope.h"

#include "control/view/view_replicas.h"
#include "control/view/view_show.h"
#include "fsm/changes/changes.h"
#include "fsm/workers/failures.h"
#include "fsm/workers/groups.h"
#include "fsm/workers/returns.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"

#define SCOPE_MOVES_MAX 8192 /* This keeps a plan below the limit on its length. */
#define FIRST_SHARD_DELAY_MS 20000

static struct view_scope *new_scope(const struct cluster_view *v, const struct fsm_worker_group *g, struct arena *arena)
{
	struct view_scope *s = arena_alloc(arena, sizeof(*s));
	*s = (struct view_scope){ .patterns = g->patterns, .is_mixed = g->is_mixed };
	s->rows = arena_alloc(arena, g->worker_count * sizeof(*s->rows));
	for (size_t i = 0; i < g->worker_count; i++)
		s->rows[i] = *g->workers[i];
	s->workers = (struct fsm_members){ .version = v->members->version, .count = g->worker_count, .rows = s->rows };
	return s;
}

struct view_scope *view_list_scopes(const struct cluster_view *v, struct str topic, struct arena *arena)
{
	struct view_scope *first = NULL, **tail = &first;
	if (!v->members->workers)
		return NULL;
	for (struct fsm_worker_group *g = fsm_list_worker_groups(v->txn, v->members->workers, arena); g; g = g->next) {
		if (topic.len > 0 && !patterns_match(g->patterns.items, g->patterns.count, topic))
			continue;
		*tail = new_scope(v, g, arena);
		tail = &(*tail)->next;
	}
	return first;
}

static void count_shards(const struct cluster_view *v, struct view_scope *s, const struct fsm_topic *t)
{
	s->shards += t->partition_count;
	if (t->partition_count == 1)
		s->tenants += fsm_hash(t->name);
	for (uint32_t p = 0; p < t->partition_count; p++) {
		struct fsm_owner o;
		fsm_topic_owner(t, p, &o);
		s->sibling_shards += o.owner.len > 0 && t->partition_count > 1;
		s->resting_shards += o.owner.len == 0 && fsm_shard_is_blamed(v->txn, t->name, p);
		if (o.owner.len == 0 && !s->has_orphans)
			s->has_orphans = fsm_find_expired_owner(v->txn, t->name, p).len > 0;
	}
}

/* The patterns are sorted and do not overlap, so their topics arrive in order. */
static void list_topics(const struct cluster_view *v, struct view_scope *s, struct arena *arena)
{
	struct buf names = { 0 };
	s->shards = s->sibling_shards = s->resting_shards = s->tenants = 0;
	s->has_orphans = false;
	for (size_t i = 0; i < s->patterns.count; i++) {
		struct fsm_served_iter it = { .txn = v->txn, .topics = s->patterns.items[i] };
		for (struct fsm_topic t; fsm_served_next(&it, &t);) {
			if (fsm_topic_has_ended(&t))
				continue;
			buf_put(&names, &t.name, sizeof(t.name));
			count_shards(v, s, &t);
		}
		fsm_served_close(&it);
	}
	s->topics = (struct str_list){ arena_dup(arena, names.data, names.len), names.len / sizeof(struct str) };
	buf_fini(&names);
}

bool view_worker_serves(const struct view_scope *s, const struct fsm_member *m, struct str topic)
{
	return !s->is_mixed || fsm_topics_match(m->topics, topic);
}

bool view_member_serves(const struct cluster_view *v, struct str id, struct str topic)
{
	const struct fsm_member *m = v->scope && v->scope->is_mixed ? fsm_members_find(v->members, id) : NULL;
	return !m || view_worker_serves(v->scope, m, topic);
}

size_t view_scope_seek(const struct view_scope *s, struct str name)
{
	size_t low = 0, high = s->topics.count;
	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (str_cmp(s->topics.items[middle], name) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

bool view_scope_has_topic(const struct view_scope *s, struct str name)
{
	const size_t at = view_scope_seek(s, name);
	return at < s->topics.count && str_eq(s->topics.items[at], name);
}

/* Without a verdict, a shard that also fails on a proven worker must not keep a new one from getting others. That
 * excuse ends when the shard runs again, and begins only when it has failed after the new worker gave it up. */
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
	if (!fsm_run_is_offline(&run) || fsm_shard_is_blamed(v->txn, topic, partition))
		return false;
	return !(fsm_get_shard_fault(v->txn, topic, partition, v->steady_ms, &fault) &&
	         is_excused(v, owner, topic, partition, &fault));
}

/* A worker is in only one scope, so its stored counts are those of this one, and no topic has to be read. */
static void count_by_worker(const struct cluster_view *v, struct view_scope *s, size_t row)
{
	const struct fsm_member *m = &s->rows[row];
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	if (fsm_get_member_counts(v->txn, m->id, &s->counts[row]) == 0)
		s->moves += s->counts[row].coming;
	if (m->worker.readiness != FSM_WORKER_FAILING)
		return;
	for (int rc = fsm_held_open(&it, v->txn, m->id, NULL); rc == 0 && fsm_place_next(&it, &at) == 0;)
		if (at.roles & FSM_ROLE_OWNER)
			s->standing[row].is_suspect |= counts_against_owner(v, m->id, at.topic, at.partition);
	fsm_place_close(&it);
}

/* This stands in for the liveness policy, in format 8 or while it is paused. A worker that has given up a shard gets no
 * more for a while, or as the emptiest it would attract them all. A shard counts against only one proven worker, so
 * that one which fails everywhere does not close the whole fleet. */
static void weigh_unreviewed_fault(const struct cluster_view *v, struct view_scope *s, struct fsm_place at,
                                   const struct fsm_shard_fault *fault)
{
	for (size_t i = 0; i < s->workers.count; i++) {
		const struct fsm_member *m = &s->rows[i];
		struct view_worker *w = &s->standing[i];
		if (m->worker.readiness != FSM_WORKER_FAILING)
			w->is_failing |= str_eq(m->id, fault->blamed);
		else if (!w->is_suspect && fsm_shard_was_given_up_by(fault, m->id))
			w->is_suspect = !is_excused(v, m->id, at.topic, at.partition, fault);
	}
}

/* Otherwise each try of a bad shard would push a healthy one to the worker that it has left. */
static void keep_place_of_blamed_shard(const struct cluster_view *v, struct view_scope *s, struct fsm_place at,
                                       const struct fsm_shard_fault *fault)
{
	const struct fsm_member *m = fsm_members_find(&s->workers, fault->blamed);
	const struct str owner = fsm_shard_owner(v->txn, at.topic, at.partition).owner;
	if (m && m->worker.readiness == FSM_WORKER_PROVEN && owner.len > 0 && !str_eq(owner, m->id))
		s->standing[m - s->rows].is_short = true;
}

static void weigh_faults(const struct cluster_view *v, struct view_scope *s)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_shard_fault fault;
	struct fsm_place at;
	for (int rc = fsm_shard_faults_open(&it, v->txn); rc == 0 && fsm_place_next(&it, &at) == 0;) {
		if (!fsm_get_shard_fault(v->txn, at.topic, at.partition, v->steady_ms, &fault) ||
		    !view_shows_topic(v, at.topic, true))
			continue;
		const struct fsm_shard_history h = fsm_get_shard_history(v->txn, at.topic, at.partition);
		if (h.verdict.blame == BLAME_SHARD)
			keep_place_of_blamed_shard(v, s, at, &fault);
		else if (h.failures == 0 || h.has_unreviewed_error)
			weigh_unreviewed_fault(v, s, at, &fault);
	}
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

static void follow_verdict(const struct cluster_view *v, struct view_scope *s, size_t row)
{
	const struct fsm_worker_history h = fsm_get_worker_history(v->txn, s->rows[row].id);
	struct view_worker *w = &s->standing[row];
	if (!h.paused_until_ms)
		return;
	w->has_verdict = true;
	w->is_on_trial = v->steady_ms >= h.paused_until_ms && !h.trial_ms && s->counts[row].coming == 0;
	/* A worker keeps a shard that hangs. One such shard may be at fault itself, so it does not prevent the trial.
	 */
	w->is_suspect = !w->is_on_trial || (w->is_suspect && s->counts[row].owned != 1);
}

/* A delay grows to minutes, and a rollback inherits it. So a delayed worker gets the one shard that makes it ready. */
static void follow_delay(const struct cluster_view *v, struct view_scope *s, size_t row)
{
	const struct fsm_member *m = &s->rows[row];
	struct view_worker *w = &s->standing[row];
	w->is_delayed = m->last_resort;
	if (!w->is_delayed)
		return;
	const bool is_untried = m->worker.readiness != FSM_WORKER_PROVEN &&
	                        s->counts[row].owned + s->counts[row].coming == 0 &&
	                        (w->is_on_trial || m->worker.readiness == FSM_WORKER_WAITING);
	w->is_on_trial = is_untried && v->steady_ms >= m->worker.since_ms + FIRST_SHARD_DELAY_MS;
	w->has_verdict |= w->is_on_trial;
	w->is_suspect |= !w->is_on_trial;
}

/* Suspects do not count towards a majority: a crash loop or a bad release can leave any number of them. Nor do
 * workers that are not ready. The balance takes no shard from an avoided worker, so a new one beside a single failing
 * worker would not get its share. */
static void assess_workers(const struct cluster_view *v, struct view_scope *s)
{
	size_t receivers = 0, failing = 0;
	for (size_t i = 0; i < s->workers.count; i++) {
		const struct fsm_member *m = &s->rows[i];
		struct view_worker *w = &s->standing[i];
		w->receives = m->alive && (m->placeable || m->last_resort) && !m->draining;
		follow_verdict(v, s, i);
		w->is_suspect |= fsm_worker_awaits_predecessor(v->txn, m->id);
		w->is_suspect |= is_stated_as(v, m->id, "suspect");
		follow_delay(v, s, i);
		w->is_failing |= is_stated_as(v, m->id, "failing");
		w->is_late = view_worker_is_late(v, m->id);
		const bool is_unready =
		    m->worker.readiness == FSM_WORKER_WAITING || m->worker.readiness == FSM_WORKER_FAILING;
		if (w->receives && !w->is_suspect && !is_unready) {
			receivers++;
			failing += w->is_failing || w->is_short;
		}
	}
	s->most_fail = 2 * failing > receivers;
}

static bool is_avoided(const struct view_scope *s, size_t row, enum view_avoid level,
                       const struct fsm_shard_fault *fault)
{
	const struct view_worker *w = &s->standing[row];
	const struct str id = s->rows[row].id;
	const bool has_failed = w->is_failing || w->is_short || (fault && fsm_shard_has_tried(fault, id));
	if (level <= VIEW_AVOID_FAILING && !s->most_fail && has_failed)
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
		const bool serves = s->placed_topic.len == 0 || view_worker_serves(s, m, s->placed_topic);
		m->placeable = serves && !is_avoided(s, i, level, fault);
		m->last_resort = serves && !m->placeable && !fault && !s->standing[i].is_late;
		left += m->placeable;
	}
	return left;
}

void view_avoid_trials(struct view_scope *s)
{
	for (size_t i = 0; i < s->workers.count; i++)
		s->standing[i].is_suspect |= s->standing[i].is_on_trial;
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

static bool has_placeable_worker(const struct view_scope *s, struct str topic)
{
	FSM_EACH_MEMBER (m, &s->workers)
		if (m->placeable && !m->draining && view_worker_serves(s, m, topic))
			return true;
	return false;
}

/* In a mixed scope, a level that leaves a worker may leave none for the topic of a shard that has to move. */
static void admit_last_resorts(const struct cluster_view *v, struct view_scope *s, struct str draining)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	for (int rc = fsm_held_open(&it, v->txn, draining, NULL); rc == 0 && fsm_place_next(&it, &at) == 0;) {
		if (has_placeable_worker(s, at.topic))
			continue;
		for (struct fsm_member *m = s->rows; m < s->rows + s->workers.count; m++) {
			if (m->last_resort && view_worker_serves(s, m, at.topic)) {
				m->placeable = true;
				m->last_resort = false;
			}
		}
	}
	fsm_place_close(&it);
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
	list_topics(v, s, arena);
	for (size_t i = 0; i < s->workers.count; i++)
		count_by_worker(v, s, i);
	if (v->settings[FSM_SETTING_MAX_MOVES] > 0)
		v->settings[FSM_SETTING_MAX_MOVES] = move_budget(v, s);
	weigh_faults(v, s);
	assess_workers(v, s);
	for (enum view_avoid level = VIEW_AVOID_FAILING; level < VIEW_AVOID_NONE; level++)
		if (view_avoid_workers(s, level, NULL) > 0)
			break;
	for (size_t i = 0; s->is_mixed && i < s->workers.count; i++)
		if (s->rows[i].draining)
			admit_last_resorts(v, s, s->rows[i].id);
}

bool view_shows_topic(const struct cluster_view *v, struct str name, bool stateless)
{
	return v->scope ? view_scope_has_topic(v->scope, name) : !stateless || v->shows_stateless;
}
