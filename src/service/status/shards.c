#include "service/status/shards.h"

#include <inttypes.h>

#include "base/prom.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/warmups.h"
#include "fsm/workers/workers.h"
#include "service/partitions/moves.h"
#include "service/status/blame.h"
#include "service/status/status.h"

/* A message names one shard and counts the others. */
struct sample {
	size_t count;
	struct fsm_place first;
};

struct survey {
	struct sample starting, failed, stalled;
	size_t planned_starts;
	size_t warmups;       /* on owners, and on the targets of moves */
	size_t paused_starts; /* of `starting`, those that wait for the end of a growth */
};

static void add_to_sample(struct sample *sample, struct fsm_place at)
{
	if (sample->count++ == 0)
		sample->first = at;
}

static const char *name_first(struct store_txn *txn, const struct sample *sample, const char *verb, struct arena *arena)
{
	const struct fsm_place at = sample->first;
	const struct str owner = fsm_shard_owner(txn, at.topic, at.partition).owner;

	return arena_printf(arena, STR_FMT "/%u %s " STR_FMT, STR_ARG(at.topic), at.partition, verb, STR_ARG(owner));
}

static const char *count_others(const struct sample *sample, struct arena *arena)
{
	if (sample->count == 1)
		return "";
	return arena_printf(arena, " (and %zu other shard%s)", sample->count - 1, sample->count == 2 ? "" : "s");
}

static struct survey survey_runs(struct store_txn *txn)
{
	struct fsm_place_iter it = { 0 };
	struct survey found = { 0 };
	struct fsm_place at;

	for (int rc = fsm_runs_open(&it, txn, NULL); rc == 0 && fsm_place_next(&it, &at) == 0;) {
		const struct fsm_run run = fsm_get_run(txn, at.topic, at.partition);

		found.warmups += run.is_warming;
		found.warmups +=
		    run.warming_move && fsm_get_warmup_phase(txn, at.topic, at.partition) == FSM_WARMUP_ACTIVE;
		if (run.state == SHARD_FAILED && fsm_shard_owner(txn, at.topic, at.partition).owner.len == 0)
			continue; /* It waits for its retry. */
		if (run.state == SHARD_FAILED) {
			add_to_sample(&found.failed, at);
		} else if (run.is_stalled) {
			add_to_sample(&found.stalled, at);
		} else if (run.state == SHARD_STARTING) {
			add_to_sample(&found.starting, at);
			found.planned_starts += run.is_planned;
			found.paused_starts += fsm_topic_is_growing(txn, at.topic);
		}
	}
	fsm_place_close(&it);
	return found;
}

/* The shards that growing topics wait for. With `only_stuck`, those that have taken move_stall_s. */
static struct sample survey_outdated(struct svc *s, struct store_txn *txn, bool only_stuck)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_outdated_shard shard;
	struct sample found = { 0 };
	struct fsm_place at;

	for (int rc = fsm_outdated_shards_open(&it, txn); rc == 0 && fsm_place_next(&it, &at) == 0;)
		if (!only_stuck || fsm_get_outdated_shard(txn, at.topic, at.partition, &shard) != 0 ||
		    svc_growth_stuck_s(s, &shard) > 0)
			add_to_sample(&found, at);
	fsm_place_close(&it);
	return found;
}

const char *svc_describe_starts(struct svc *s, struct store_txn *txn, bool *are_planned)
{
	const struct survey found = survey_runs(txn);
	const struct sample outdated = survey_outdated(s, txn, false);
	struct arena *arena = &s->arena;

	*are_planned = found.planned_starts == found.starting.count;
	if (*are_planned && outdated.count > 0)
		return arena_printf(arena, STR_FMT " has grown, and is paused while %s%s",
		                    STR_ARG(outdated.first.topic), name_first(txn, &outdated, "stops on", arena),
		                    count_others(&outdated, arena));
	if (found.starting.count == 0)
		return NULL;
	const bool is_warming = fsm_get_run(txn, found.starting.first.topic, found.starting.first.partition).is_warming;

	return arena_printf(arena, "%s%s",
	                    name_first(txn, &found.starting, is_warming ? "is warming up on" : "is starting on", arena),
	                    count_others(&found.starting, arena));
}

/* ---- Failures ---- */

static const char *describe_offline(struct store_txn *txn, struct arena *arena)
{
	const struct survey found = survey_runs(txn);

	if (found.failed.count > 0) {
		const struct str error = fsm_get_run(txn, found.failed.first.topic, found.failed.first.partition).error;

		return arena_printf(arena, "%s%s" STR_FMT "%s", name_first(txn, &found.failed, "failed on", arena),
		                    error.len ? ": " : "", STR_ARG(error), count_others(&found.failed, arena));
	}
	if (found.stalled.count == 0)
		return NULL;
	return arena_printf(arena, "%s within move_stall_s%s",
	                    name_first(txn, &found.stalled, "has not started on", arena),
	                    count_others(&found.stalled, arena));
}

/* The shards that workers have released with an error. They may well run elsewhere by now. A failure ends with
 * its worker's registration, so that health recovers as soon as a bad release is rolled back. */
static const char *describe_given_up(struct store_txn *txn, uint64_t steady_ms, struct arena *arena)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_shard_fault fault, latest = { 0 };
	struct fsm_place at, latest_at = { 0 };
	size_t count = 0;

	for (int rc = fsm_shard_faults_open(&it, txn); rc == 0 && fsm_place_next(&it, &at) == 0;) {
		if (!fsm_get_shard_fault(txn, at.topic, at.partition, steady_ms, &fault) ||
		    !fsm_is_worker(txn, fault.worker))
			continue;
		if (count++ == 0 || fault.steady_ms > latest.steady_ms) {
			latest = fault;
			latest_at = at;
		}
	}
	fsm_place_close(&it);
	if (count == 0)
		return NULL;
	return arena_printf(arena,
	                    STR_FMT "/%u failed on " STR_FMT ": " STR_FMT "; %zu shard%s failed in the last %d minutes",
	                    STR_ARG(latest_at.topic), latest_at.partition, STR_ARG(latest.worker),
	                    STR_ARG(latest.reason), count, count == 1 ? "" : "s", FSM_SHARD_FAULT_MS / 60000);
}

/* ---- Handovers ---- */

static const char *describe_stuck_handovers(struct svc *s, struct store_txn *txn)
{
	struct fsm_place_iter it = { 0 };
	struct sample stuck = { 0 };
	struct fsm_place at;

	for (int rc = fsm_moves_open(&it, txn, NULL); rc == 0 && fsm_place_next(&it, &at) == 0;)
		if (svc_handover_stuck_s(s, txn, at.topic, at.partition,
		                         fsm_shard_owner(txn, at.topic, at.partition).move_id))
			add_to_sample(&stuck, at);
	fsm_place_close(&it);
	if (stuck.count == 0)
		return NULL;
	return arena_printf(&s->arena,
	                    "%s within move_stall_s%s, so its successor cannot start; wait if it is finishing a job, "
	                    "which a restart would kill, and otherwise restart that worker",
	                    name_first(txn, &stuck, "has not been released by", &s->arena),
	                    count_others(&stuck, &s->arena));
}

static const char *describe_stuck_recalls(struct svc *s, struct store_txn *txn)
{
	struct fsm_place_iter it = { 0 };
	struct sample stuck = { 0 };
	struct fsm_place at;

	for (int rc = fsm_recalled_shards_open(&it, txn); rc == 0 && fsm_place_next(&it, &at) == 0;)
		if (svc_recall_stuck_s(s, txn, at.topic, at.partition) > 0)
			add_to_sample(&stuck, at);
	fsm_place_close(&it);
	if (stuck.count == 0)
		return NULL;
	return arena_printf(&s->arena,
	                    "%s within move_stall_s%s of a stop or restart; wait if it is finishing a job, and "
	                    "otherwise restart that worker",
	                    name_first(txn, &stuck, "has not been released by", &s->arena),
	                    count_others(&stuck, &s->arena));
}

static const char *describe_stuck_growth(struct svc *s, struct store_txn *txn)
{
	const struct sample stuck = survey_outdated(s, txn, true);

	if (stuck.count == 0)
		return NULL;
	return arena_printf(&s->arena,
	                    "%s within move_stall_s%s, so no shard of the grown topic can start; wait if it is "
	                    "finishing a job, and otherwise stop that worker",
	                    name_first(txn, &stuck, "has not been released by", &s->arena),
	                    count_others(&stuck, &s->arena));
}

void svc_shard_alarms(struct svc *s, struct store_txn *txn, svc_alarm_fn *fn, void *arg)
{
	const char *failure = describe_offline(txn, &s->arena);
	const char *stuck = describe_stuck_growth(s, txn);

	if (!stuck)
		stuck = describe_stuck_handovers(s, txn);
	if (!stuck)
		stuck = describe_stuck_recalls(s, txn);
	if (!failure)
		failure = describe_given_up(txn, fsm_steady_ms(s->shared->fsm), &s->arena);
	svc_blame_alarms(s, txn, fn, arg);
	if (failure)
		fn(arg, SVC_ALARM_SHARD_FAILED, arena_printf(&s->arena, "%s; see the worker's log", failure), 0);
	if (stuck)
		fn(arg, SVC_ALARM_HANDOVER_STUCK, stuck, 0);
}

/* ---- Metrics ---- */

/* The shards of growing topics that have an owner, and have not failed. */
static size_t count_paused(struct store_txn *txn)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_topic t = { 0 };
	struct fsm_place at;
	size_t count = 0;

	for (int rc = fsm_outdated_shards_open(&it, txn); rc == 0 && fsm_place_next(&it, &at) == 0;) {
		if (str_eq(t.name, at.topic) || fsm_get_topic(txn, at.topic, &t) != 0)
			continue;
		for (uint32_t p = 0; p < t.partition_count; p++) {
			const struct fsm_run run = fsm_get_run(txn, t.name, p);
			struct fsm_owner o;

			fsm_topic_owner(&t, p, &o);
			count += o.owner.len > 0 && !fsm_run_is_offline(&run);
		}
	}
	fsm_place_close(&it);
	return count;
}

/* Every registration has a new id, so these series have no label for the worker. */
int svc_shard_metrics(struct store_txn *txn, const struct fsm_members *members, struct buf *out)
{
	const struct survey found = survey_runs(txn);
	const size_t paused = count_paused(txn), starting = found.starting.count - found.paused_starts;
	size_t assigned = 0, unready = 0;

	FSM_EACH_MEMBER (m, members->workers) {
		struct fsm_member_counts counts;
		const int rc = fsm_get_member_counts(txn, m->id, &counts);

		if (rc != 0)
			return rc;
		assigned += counts.owned;
		unready += m->worker.readiness == FSM_WORKER_WAITING || m->worker.readiness == FSM_WORKER_FAILING;
	}
	prom_put_head(out, "veena_shards", "gauge", "Shards that have an owner, by state.");
	buf_printf(out, "veena_shards{state=\"running\"} %zu\n",
	           assigned - paused - starting - found.failed.count - found.stalled.count);
	buf_printf(out, "veena_shards{state=\"starting\"} %zu\n", starting);
	buf_printf(out, "veena_shards{state=\"paused\"} %zu\n", paused);
	buf_printf(out, "veena_shards{state=\"failed\"} %zu\n", found.failed.count);
	buf_printf(out, "veena_shards{state=\"not_started\"} %zu\n", found.stalled.count);
	prom_put_gauge(out, "veena_shard_warmups", "Warm-ups in progress, for a move or before a start.",
	               (double)found.warmups);
	prom_put_gauge(out, "veena_workers_unready", "Workers that have not become ready.", (double)unready);
	return 0;
}
