/* Measure how long the shards of each topic take to warm up, start and stop, so that a replay lets them take as long.
 */
#include "service/replay/incident.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "fsm/workers/growth.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/warmups.h"
#include "fsm/workers/workers.h"

enum step { STEP_START, STEP_STOP, STEP_WARM, STEP_COUNT };
static const char *const field_names[STEP_COUNT] = { "start_ms", "stop_ms", "warm_ms" };

struct topic_times {
	char name[TOPIC_NAME_MAX + 1];
	struct buf samples[STEP_COUNT]; /* of uint64_t ms */
};

static struct topic_times *find_or_add_topic(struct buf *topics, struct str name)
{
	struct topic_times *all = (void *)topics->data;
	const size_t count = topics->len / sizeof(*all);
	for (size_t i = 0; i < count; i++) {
		if (str_is(name, all[i].name))
			return &all[i];
	}
	struct topic_times added = { 0 };
	memcpy(added.name, name.p, MIN(name.len, TOPIC_NAME_MAX));
	buf_put(topics, &added, sizeof(added));
	return (struct topic_times *)(void *)topics->data + count;
}

static void add_sample(struct incident_outcome *o, struct str topic, enum step step, uint64_t ms)
{
	buf_put(&find_or_add_topic(&o->shard_times, topic)->samples[step], &ms, sizeof(ms));
}

void incident_time_shard(struct incident_outcome *o, const struct incident_change *c, struct str topic, uint32_t p)
{
	uint64_t offset_ms;
	if (!fsm_topic_is_stateless(c->after.txn, topic) || fsm_get_clock_offset(c->after.txn, &offset_ms) != 0)
		return;
	const uint64_t steady_ms = c->time_ms - offset_ms;
	const struct fsm_owner old = fsm_shard_owner(c->before.txn, topic, p);
	const struct str owner = fsm_shard_owner(c->after.txn, topic, p).owner;
	const struct fsm_run before = fsm_get_run(c->before.txn, topic, p);
	const struct fsm_run after = fsm_get_run(c->after.txn, topic, p);
	const bool is_running = owner.len > 0 && after.state == SHARD_RUNNING;
	struct fsm_outdated_shard outdated, still;
	if (fsm_get_outdated_shard(c->before.txn, topic, p, &outdated) == 0 &&
	    fsm_get_outdated_shard(c->after.txn, topic, p, &still) != 0 && steady_ms >= outdated.since_ms) {
		add_sample(o, topic, STEP_STOP, steady_ms - outdated.since_ms); /* It has stopped for a growth. */
		return;
	}
	if (str_eq(owner, old.owner)) {
		const uint64_t took_ms = steady_ms > before.started_ms ? steady_ms - before.started_ms : 0;
		const struct opt_u64 warmed_ms = fsm_warmup_age_ms(c->before.txn, topic, p, steady_ms);
		if (warmed_ms.set && fsm_get_warmup_phase(c->after.txn, topic, p) == FSM_WARMUP_DONE)
			add_sample(o, topic, STEP_WARM, warmed_ms.value);
		if (before.is_warming && !after.is_warming && after.state != SHARD_FAILED)
			add_sample(o, topic, STEP_WARM, took_ms);
		if (is_running && before.state == SHARD_STARTING)
			add_sample(o, topic, STEP_START, before.is_warming ? 0 : took_ms);
		return;
	}
	if (is_running) /* Its new worker reports no states. */
		add_sample(o, topic, STEP_START, 0);
	if (old.move_id && before.confirmed_move == old.move_id)
		add_sample(o, topic, STEP_STOP, fsm_handover_age_ms(c->before.txn, topic, p, old.move_id, steady_ms));
}

static int compare_ms(const void *a, const void *b)
{
	const uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;
	return (left > right) - (left < right);
}

/* Unlike a mean, the median is not spoilt by one shard that was stuck. */
static void write_median(struct json_writer *w, const char *name, struct buf *samples)
{
	uint64_t *ms = (void *)samples->data;
	const size_t count = samples->len / sizeof(*ms);
	if (count == 0)
		return;
	qsort(ms, count, sizeof(*ms), compare_ms);
	json_field_u64(w, name, ms[(count - 1) / 2]);
}

void incident_write_shard_times(struct incident_outcome *o, struct json_writer *w)
{
	struct topic_times *all = (void *)o->shard_times.data;
	json_begin_array(w);
	for (size_t i = 0; i < o->shard_times.len / sizeof(*all); i++) {
		json_begin_object(w);
		json_field_cstr(w, "topic", all[i].name);
		for (enum step step = 0; step < STEP_COUNT; step++)
			write_median(w, field_names[step], &all[i].samples[step]);
		json_end_object(w);
	}
	json_end_array(w);
}

void incident_free_shard_times(struct incident_outcome *o)
{
	struct topic_times *all = (void *)o->shard_times.data;
	for (size_t i = 0; i < o->shard_times.len / sizeof(*all); i++) {
		for (enum step step = 0; step < STEP_COUNT; step++)
			buf_fini(&all[i].samples[step]);
	}
	buf_fini(&o->shard_times);
}
