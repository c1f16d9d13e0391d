/* Choose and record the steps of warm-ups. Their state is part of each shard's run. */
#include "fsm/workers/warmups.h"

#include <sys/param.h>

#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/workers/workers_internal.h"
#include "model/faults.h"

/* The pause before a shard's next warm-up doubles with each failure in a row. A drain then hands it over cold. These
 * give it half a minute, so that a brief outage of what it loads from stops no shard. */
#define FIRST_PAUSE_MS 2000
#define DRAIN_ATTEMPTS 5
#define ROW_MAX_MS                                                                                                     \
	3600000 /* Older failures belong to another incident. This many attempts fit, even if they time out. */

enum fsm_warmup_phase fsm_get_warmup_phase(struct store_txn *txn, struct str topic, uint32_t partition)
{
	const struct fsm_owner o = fsm_shard_owner(txn, topic, partition);
	if (o.target.len == 0)
		return FSM_WARMUP_NONE;
	const struct fsm_run run = fsm_get_run(txn, topic, partition);
	if (run.confirmed_move == o.move_id)
		return run.warming_move == o.move_id ? FSM_WARMUP_DONE : FSM_WARMUP_NONE;
	return run.warming_move == o.move_id ? FSM_WARMUP_ACTIVE : FSM_WARMUP_WAITING;
}

struct opt_u64 fsm_warmup_age_ms(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t steady_ms)
{
	if (fsm_get_warmup_phase(txn, topic, partition) != FSM_WARMUP_ACTIVE)
		return (struct opt_u64){ 0 };
	const uint64_t began_ms = fsm_get_run(txn, topic, partition).warming_ms;
	return (struct opt_u64){ steady_ms > began_ms ? steady_ms - began_ms : 0, .set = true };
}

static bool next_move_to(struct fsm_place_iter *it, struct fsm_place *at)
{
	while (fsm_place_next(it, at) == 0)
		if (at->roles & FSM_ROLE_TARGET)
			return true;
	return false;
}

static uint32_t count_active(struct store_txn *txn, struct str target)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	uint32_t count = 0;
	for (const int rc = fsm_held_open(&it, txn, target, NULL); rc == 0 && next_move_to(&it, &at);)
		count += fsm_get_warmup_phase(txn, at.topic, at.partition) == FSM_WARMUP_ACTIVE;
	fsm_place_close(&it);
	return count;
}

/* A shard's last failures, as far as they are those of warm-ups under its present token. */
struct failed_warmups {
	uint64_t count, last_ms;
};

/* All zero unless the last one is recent. With a `steady_ms` of 0, any is. */
static struct failed_warmups find_failed(struct store_txn *txn, struct fsm_place at, uint64_t steady_ms)
{
	const struct fsm_shard_history h = fsm_get_shard_history(txn, at.topic, at.partition);
	struct failed_warmups found = { 0 };
	struct fsm_replicas set;
	if (h.failures == 0 || fsm_get_replicas(txn, at.topic, at.partition, &set) != 0)
		return found;
	for (struct fsm_failure f; h.failures - found.count > fsm_first_kept_failure(&h); found.count++) {
		if (fsm_get_failure(txn, at, h.failures - found.count - 1, &f) != 0 || f.kind != FSM_FAILURE_WARMUP ||
		    f.token != fsm_log_epoch(&set) || f.steady_ms + ROW_MAX_MS < found.last_ms)
			break;
		found.last_ms = MAX(found.last_ms, f.steady_ms);
	}
	return steady_ms < found.last_ms + FSM_SHARD_FAULT_MS ? found : (struct failed_warmups){ 0 };
}

/* A long pause would use up the time for which a stopping owner waits. */
static bool is_pausing(const struct fsm_member *owner, struct failed_warmups failed, uint64_t steady_ms)
{
	if (failed.count == 0)
		return false;
	if (owner && owner->worker.is_leaving)
		return steady_ms < failed.last_ms + FIRST_PAUSE_MS / 2;
	return steady_ms < failed.last_ms + ((uint64_t)FIRST_PAUSE_MS << (MIN(failed.count, DRAIN_ATTEMPTS) - 1));
}

bool fsm_warmup_failed_recently(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t steady_ms)
{
	return find_failed(txn, (struct fsm_place){ .topic = topic, .partition = partition }, steady_ms).count > 0;
}

/* A move after a failed warm-up may have to pause, so it waits for a regular heartbeat. */
bool fsm_warmup_can_begin(struct store_txn *txn, struct str target, uint32_t limit)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	bool is_found = false;
	for (const int rc = fsm_held_open(&it, txn, target, NULL); rc == 0 && !is_found && next_move_to(&it, &at);)
		is_found = fsm_get_warmup_phase(txn, at.topic, at.partition) == FSM_WARMUP_WAITING &&
		           find_failed(txn, at, 0).count == 0;
	fsm_place_close(&it);
	return is_found && count_active(txn, target) < limit;
}

static bool is_in_phase(struct store_txn *txn, struct str target, const struct shard_warmup *s,
                        enum fsm_warmup_phase phase)
{
	const struct fsm_owner o = fsm_shard_owner(txn, s->topic, s->partition);
	return str_eq(o.target, target) && o.move_id == s->move_id &&
	       fsm_get_warmup_phase(txn, s->topic, s->partition) == phase;
}

/* ---- On the leader ---- */

static void add_results(struct store_txn *txn, const struct fsm_warmup_report *report, struct buf *steps)
{
	const struct shard_warmup *results = report->results.items;
	for (size_t i = 0; i < report->results.count; i++) {
		struct shard_warmup s = results[i];
		s.step = s.error.len > 0 ? WARMUP_FAILED : WARMUP_DONE;
		if (is_in_phase(txn, report->id, &s, FSM_WARMUP_ACTIVE))
			buf_put(steps, &s, sizeof(s));
	}
}

/* An operator who drains a worker needs it empty, even at the price of a cold start. A worker that stops has a time
 * limit of its own. */
static bool must_skip(const struct fsm_member *owner, struct failed_warmups failed)
{
	return owner && (owner->draining || fsm_in_maintenance(owner)) && !owner->worker.is_leaving &&
	       failed.count >= DRAIN_ATTEMPTS;
}

bool fsm_plan_warmups(struct store_txn *txn, const struct fsm_members *workers, const struct fsm_warmup_report *report,
                      uint64_t steady_ms, struct arena *arena, struct cmd_worker_warmups *out)
{
	const struct fsm_member *target = fsm_members_find(workers, report->id);
	struct fsm_place_iter it = { 0 };
	struct buf steps = { 0 };
	struct fsm_place at;
	if (!target)
		return false;
	/* No running shard should stop for a target that is leaving. The rebalance chooses another. */
	if (!report->is_leaving && !target->worker.is_leaving) {
		add_results(txn, report, &steps);
		int64_t free = (int64_t)report->limit - count_active(txn, report->id) +
		               (int64_t)(steps.len / sizeof(struct shard_warmup));
		for (const int rc = fsm_held_open(&it, txn, report->id, NULL);
		     rc == 0 && free > 0 && next_move_to(&it, &at);) {
			const struct fsm_owner o = fsm_shard_owner(txn, at.topic, at.partition);
			if (o.move_id > report->arrived_index ||
			    fsm_get_warmup_phase(txn, at.topic, at.partition) != FSM_WARMUP_WAITING)
				continue;
			const struct failed_warmups failed = find_failed(txn, at, steady_ms);
			const struct fsm_member *owner = fsm_members_find(workers, o.owner);
			const bool skips = must_skip(owner, failed);
			if (!skips && is_pausing(owner, failed, steady_ms))
				continue;
			const struct shard_warmup s = { arena_str(arena, at.topic), at.partition, o.move_id,
				                        skips ? WARMUP_SKIP : WARMUP_BEGIN, STR_LIT("") };
			buf_put(&steps, &s, sizeof(s));
			free--;
		}
		fsm_place_close(&it);
	}
	*out = (struct cmd_worker_warmups){
		.id = report->id,
		.session = report->session,
		.limit = report->limit,
		.steps = { arena_dup(arena, steps.data, steps.len), steps.len / sizeof(struct shard_warmup) },
	};
	buf_fini(&steps);
	return out->steps.count > 0 || target->worker.warm_limit != report->limit;
}

/* ---- Apply ---- */

static int fail(struct apply *a, const struct shard_warmup *s)
{
	struct place p;
	const int rc = place_load(a, s->topic, s->partition, &p);
	const char *reason = arena_printf(a->arena, "its warm-up failed: " STR_FMT, STR_ARG(s->error));
	return rc ? rc : shard_fail_warmup(a, &p, str_of(reason));
}

static int apply_step(struct apply *a, struct str target, const struct shard_warmup *s)
{
	const bool is_result = s->step == WARMUP_DONE || s->step == WARMUP_FAILED;
	if (!is_in_phase(a->txn, target, s, is_result ? FSM_WARMUP_ACTIVE : FSM_WARMUP_WAITING))
		return 0;
	fsm_note(a, FSM_DOMAIN_MEMBERS, target, FSM_OP_PUT);
	switch (s->step) {
	case WARMUP_BEGIN: return run_begin_warmup(a, s->topic, s->partition);
	case WARMUP_FAILED: return fail(a, s);
	default: return run_confirm_handover(a, s->topic, s->partition);
	}
}

static bool is_valid(const struct cmd_worker_warmups *c)
{
	const struct shard_warmup *steps = c->steps.items;
	for (size_t i = 0; i < c->steps.count; i++)
		if (!rule_stored_topic_name(steps[i].topic) || steps[i].step >= WARMUP_STEP_COUNT ||
		    steps[i].error.len > FAULT_REASON_MAX)
			return false;
	return rule_member_id(c->id) && c->limit > 0 && c->limit <= WORKER_WARMUPS_MAX;
}

int fsm_worker_warmups(struct apply *a, const void *command)
{
	const struct cmd_worker_warmups *c = command;
	const struct shard_warmup *steps = c->steps.items;
	struct member_row row;
	int rc = is_valid(c) ? member_row_load(a, c->id, &row) : FSM_INVALID;
	if (rc || is_judging(a) || row.kind != FSM_KIND_WORKER || !str_eq(row.session, c->session))
		return rc;
	rc = worker_set_warm_limit(a, c->id, c->limit);
	for (size_t i = 0; rc == 0 && i < c->steps.count; i++)
		rc = apply_step(a, c->id, &steps[i]);
	return rc;
}
