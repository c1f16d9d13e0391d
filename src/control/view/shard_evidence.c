/* lua/policy/types/liveness.lua describes each field. */
#include "control/view/shard_evidence.h"

#include <math.h>

#include "base/mem.h"
#include "fsm/workers/names.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"

#define RECENT_MS 600000
/* More would exceed the memory of a call. So many failures are an outage, for which nothing is blamed. */
#define FAILURES_MAX 16384

struct shard_case *shard_evidence_list(const struct cluster_view *v, struct arena *arena, size_t *count)
{
	struct fsm_place_iter it = { 0 };
	struct shard_case c = { 0 };
	struct buf list = { 0 };
	for (int rc = fsm_shard_histories_open(&it, v->txn); rc == 0 && fsm_place_next(&it, &c.at) == 0;) {
		c.history = fsm_get_shard_history(v->txn, c.at.topic, c.at.partition);
		if (fsm_get_failure(v->txn, c.at, c.history.failures - 1, &c.last) == 0 &&
		    (v->steady_ms < c.last.steady_ms + RECENT_MS || !blame_verdict_is_empty(&c.history.verdict)))
			buf_put(&list, &c, sizeof(c));
	}
	fsm_place_close(&it);
	*count = list.len / sizeof(c);
	struct shard_case *cases = arena_dup(arena, list.data, list.len);
	buf_fini(&list);
	return cases;
}

bool shard_evidence_concerns_worker(const struct cluster_view *v, const struct fsm_worker_history *h)
{
	return h->paused_until_ms > 0 || (h->last_error_ms > 0 && v->steady_ms < h->last_error_ms + RECENT_MS);
}

static void write_seconds(struct json_writer *w, const char *name, uint64_t ms)
{
	json_key(w, name);
	json_put_double(w, (double)ms / 1000);
}

/* A time of 0 stands for never, and writes nothing. */
static void write_age(struct json_writer *w, const struct cluster_view *v, const char *name, uint64_t steady_ms)
{
	if (steady_ms)
		write_seconds(w, name, v->steady_ms > steady_ms ? v->steady_ms - steady_ms : 0);
}

/* Workers without a name of their own have nothing to do with each other. */
static struct str machine_of(struct str id)
{
	const struct str name = fsm_worker_name_of(id);
	return str_is(name, WORKER_DEFAULT_NAME) ? id : name;
}

static void write_verdict(struct json_writer *w, const struct blame_verdict *verdict, bool is_paused)
{
	json_field_bool(w, "paused", is_paused);
	if (blame_verdict_is_empty(verdict))
		return;
	json_key(w, "verdict");
	json_begin_object(w);
	if (verdict->blame != BLAME_NONE)
		json_field_cstr(w, "blame", blame_names[verdict->blame]);
	write_seconds(w, "pause_s", verdict->pause_ms);
	if (verdict->is_unready)
		json_field_bool(w, "unready", true);
	json_field_str(w, "reason", verdict->reason);
	json_end_object(w);
}

static void write_failure(struct json_writer *w, const struct cluster_view *v, const struct fsm_failure *f)
{
	static const char *const kinds[] = {
		[FSM_FAILURE_ERROR] = "error",
		[FSM_FAILURE_HANG] = "hang",
		[FSM_FAILURE_EXPIRY] = "expiry",
		[FSM_FAILURE_WARMUP] = "warmup",
	};
	json_begin_object(w);
	json_field_cstr(w, "kind", f->kind < ARRAY_LEN(kinds) ? kinds[f->kind] : "error");
	json_field_str(w, "worker", f->worker);
	json_field_str(w, "machine", machine_of(f->worker));
	json_field_bool(w, "proven", f->was_proven);
	if (f->is_excused)
		json_field_bool(w, "own", false);
	write_age(w, v, "age_s", f->steady_ms);
	if (f->ran_ms.set)
		write_seconds(w, "ran_s", f->ran_ms.value);
	write_seconds(w, "ran_after_s", f->ran_after_ms);
	json_end_object(w);
}

static void write_shard(struct json_writer *w, const struct cluster_view *v, const struct shard_case *c)
{
	const struct str owner = fsm_shard_owner(v->txn, c->at.topic, c->at.partition).owner;
	json_begin_object(w);
	json_field_str(w, "topic", c->at.topic);
	json_field_u64(w, "partition", c->at.partition);
	if (owner.len > 0)
		json_field_str(w, "owner", owner);
	write_age(w, v, "running_s", c->history.running_ms);
	write_verdict(w, &c->history.verdict, v->steady_ms < c->history.paused_until_ms);
	json_key(w, "failures");
	json_begin_array(w);
	for (uint64_t number = fsm_first_kept_failure(&c->history); number < c->history.failures; number++) {
		struct fsm_failure f;
		if (fsm_get_failure(v->txn, c->at, number, &f) == 0)
			write_failure(w, v, &f);
	}
	json_end_array(w);
	json_end_object(w);
}

/* The shards that a worker owns, without those that are blamed. */
struct tally {
	uint64_t running, starting, failing;
};

static void write_topic(struct json_writer *w, const struct cluster_view *v, struct str name, struct tally *by_row)
{
	struct fsm_topic t;
	if (fsm_get_topic(v->txn, name, &t) != 0)
		return;
	json_begin_object(w);
	json_field_str(w, "name", name);
	json_field_u64(w, "shards", t.partition_count);
	json_key(w, "failing");
	json_begin_array(w);
	for (uint32_t p = 0; p < t.partition_count; p++) {
		struct fsm_owner o;
		fsm_topic_owner(&t, p, &o);
		const struct fsm_member *owner = fsm_members_find(v->members, o.owner);
		if (!owner || fsm_shard_is_blamed(v->txn, name, p))
			continue;
		const struct fsm_run run = fsm_get_run(v->txn, name, p);
		struct tally *tally = &by_row[owner - v->members->rows];
		tally->running += run.state == SHARD_RUNNING && !run.is_checking;
		tally->starting += fsm_run_is_starting(&run) || run.is_checking;
		tally->failing += fsm_run_is_offline(&run);
		if (!fsm_run_is_offline(&run))
			continue;
		json_begin_object(w);
		json_field_u64(w, "partition", p);
		json_field_str(w, "machine", machine_of(owner->id));
		json_end_object(w);
	}
	json_end_array(w);
	json_end_object(w);
}

static void write_worker(struct json_writer *w, const struct cluster_view *v, const struct fsm_member *m,
                         const struct fsm_worker_history *h, struct tally tally)
{
	json_begin_object(w);
	json_field_str(w, "id", m->id);
	json_field_str(w, "machine", machine_of(m->id));
	json_field_bool(w, "proven", m->worker.readiness == FSM_WORKER_PROVEN);
	json_field_u64(w, "running", tally.running);
	json_field_u64(w, "starting", tally.starting);
	json_field_u64(w, "failing", tally.failing);
	write_age(w, v, "age_s", m->worker.since_ms);
	write_seconds(w, "silent_s", (uint64_t)(fmax(0, cluster_view_watched_silence(v, m->id)) * 1000));
	write_age(w, v, "failure_age_s", h->failed_ms);
	write_age(w, v, "first_error_age_s", h->first_error_ms);
	write_age(w, v, "last_error_age_s", h->last_error_ms);
	write_age(w, v, "cleared_age_s", h->cleared_ms);
	write_age(w, v, "trial_age_s", h->trial_ms);
	write_verdict(w, &h->verdict, v->steady_ms < h->paused_until_ms);
	json_end_object(w);
}

static struct str write_group(const struct cluster_view *v, const struct shard_evidence *e, struct arena *arena)
{
	struct tally *by_row = arena_zalloc(arena, e->worker_count * sizeof(*by_row));
	struct buf text = { 0 };
	struct json_writer w = { .out = &text };
	json_begin_object(&w);
	json_key(&w, "topics");
	json_begin_array(&w);
	for (size_t i = 0; i < v->scope->topics.count; i++)
		write_topic(&w, v, v->scope->topics.items[i], by_row);
	json_end_array(&w);
	json_key(&w, "shards");
	json_begin_array(&w);
	for (size_t i = 0; i < e->shard_count; i++)
		write_shard(&w, v, &e->shards[i]);
	json_end_array(&w);
	json_key(&w, "workers");
	json_begin_array(&w);
	for (size_t i = 0; i < e->worker_count; i++)
		write_worker(&w, v, &v->members->rows[i], &e->workers[i].history, by_row[i]);
	json_end_array(&w);
	json_end_object(&w);
	const struct str json = arena_str(arena, (struct str){ (const char *)text.data, text.len });
	buf_fini(&text);
	return json;
}

struct shard_evidence shard_evidence_of(const struct cluster_view *v, const struct shard_case *all, size_t count,
                                        struct arena *arena)
{
	struct shard_evidence e = { .shards = arena_alloc(arena, (count + 1) * sizeof(*e.shards)),
		                    .workers = arena_alloc(arena, v->members->count * sizeof(*e.workers)) };
	uint64_t failures = 0;
	bool has_worker = false;
	for (const struct shard_case *c = all; c < all + count; c++) {
		if (!view_shows_topic(v, c->at.topic, true))
			continue;
		e.shards[e.shard_count++] = *c;
		failures += c->history.failures - fsm_first_kept_failure(&c->history);
	}
	FSM_EACH_MEMBER (m, v->members) {
		const struct fsm_worker_history history = fsm_get_worker_history(v->txn, m->id);
		e.workers[e.worker_count++] = (struct worker_case){ m->id, .history = history };
		has_worker |= shard_evidence_concerns_worker(v, &history);
	}
	if ((failures > 0 || has_worker) && failures <= FAILURES_MAX)
		e.json = write_group(v, &e, arena);
	return e;
}
