/* Write the failures of shards that a replay repeats: each release with an error, and each start that hangs. */
#include "service/replay/incident.h"

#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"
#include "model/commands.h"

#define HANG_MIN_MS 3000 /* A start that fails sooner has not hung. */

static void begin_shard_event(struct incident_events *out, const struct incident_change *c, const char *name,
                              struct fsm_place at)
{
	incident_begin_event(out, name, c->time_ms);
	json_field_str(&out->w, "topic", at.topic);
	json_field_u64(&out->w, "partition", at.partition);
}

static bool write_release_error(struct incident_events *out, const struct incident_change *c, struct fsm_place at)
{
	struct fsm_shard_fault now, earlier = { 0 };
	if (!fsm_get_shard_fault(c->after.txn, at.topic, at.partition, 0, &now) ||
	    (fsm_get_shard_fault(c->before.txn, at.topic, at.partition, 0, &earlier) &&
	     earlier.steady_ms == now.steady_ms))
		return false;
	begin_shard_event(out, c, "shard_failure", at);
	/* After failures on several workers, the fault follows the shard to wherever a replay has put it. */
	if (str_eq(now.tried, now.worker))
		json_field_str(&out->w, "from", now.worker);
	json_end_object(&out->w);
	return true;
}

/* A hang shows only when its start stalls or fails, so the event has its length until then. */
static void write_hang(struct incident_events *out, const struct incident_change *c, struct fsm_place at,
                       uint64_t for_ms)
{
	begin_shard_event(out, c, "shard_hang", at);
	json_field_str(&out->w, "from", fsm_shard_owner(c->before.txn, at.topic, at.partition).owner);
	json_field_u64(&out->w, "for_s", for_ms / 1000);
	json_end_object(&out->w);
}

static void follow_start(struct incident_events *out, const struct incident_change *c, struct fsm_place at,
                         bool is_released)
{
	const struct fsm_run before = fsm_get_run(c->before.txn, at.topic, at.partition);
	const struct fsm_run after = fsm_get_run(c->after.txn, at.topic, at.partition);
	uint64_t offset_ms;
	if (before.state != SHARD_STARTING || fsm_get_clock_offset(c->after.txn, &offset_ms) != 0 ||
	    c->time_ms - offset_ms < before.started_ms)
		return;
	const uint64_t for_ms = c->time_ms - offset_ms - before.started_ms;
	const bool fails_late = (is_released || after.state == SHARD_FAILED) && for_ms >= HANG_MIN_MS;
	if (!before.is_stalled && (after.is_stalled || fails_late))
		write_hang(out, c, at, for_ms);
	if (after.is_stalled || !(before.is_stalled || fails_late))
		return;
	begin_shard_event(out, c, "end_shard_hang", at);
	json_end_object(&out->w);
}

static void follow_releases(struct incident_events *out, const struct incident_change *c,
                            const struct cmd_worker_report *report)
{
	const struct shard_release *released = report->released.items;
	for (size_t i = 0; i < report->released.count; i++) {
		const struct fsm_place at = { .topic = released[i].topic, .partition = released[i].partition };
		if (fsm_topic_is_stateless(c->before.txn, at.topic))
			follow_start(out, c, at, write_release_error(out, c, at));
	}
}

/* A shard that has also been released in this entry has had its events. */
static void follow_states(struct incident_events *out, const struct incident_change *c,
                          const struct cmd_worker_status *status)
{
	const struct shard_status *states = status->states.items;
	for (size_t i = 0; i < status->states.count; i++) {
		const struct fsm_place at = { .topic = states[i].topic, .partition = states[i].partition };
		if (str_eq(fsm_shard_owner(c->after.txn, at.topic, at.partition).owner, status->id))
			follow_start(out, c, at, false);
	}
}

static void follow_stalls(struct incident_events *out, const struct incident_change *c)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	for (int rc = fsm_runs_open(&it, c->after.txn, NULL); rc == 0 && fsm_place_next(&it, &at) == 0;)
		follow_start(out, c, at, false);
	fsm_place_close(&it);
}

void incident_write_shard_failures(struct incident_events *out, const struct incident_change *c, unsigned type,
                                   const void *args)
{
	if (type == CMD_WORKER_REPORT)
		follow_releases(out, c, args);
	else if (type == CMD_WORKER_STATUS)
		follow_states(out, c, args);
	else if (type == CMD_WORKERS_TIMEOUT)
		follow_stalls(out, c);
}
