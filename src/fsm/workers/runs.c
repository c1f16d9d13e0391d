/* Store the run of each shard.
 *
 *   x_state   "shard_run" \0 topic \0 u16be partition -> struct fsm_run as MessagePack, unless it is all zero */
#include "fsm/workers/runs.h"

#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/reports/load.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/warmups.h"
#include "fsm/workers/workers_internal.h"

#define KIND STR_LIT("shard_run")

static const struct field run_fields[] = {
	FIELD(U32, fsm_run, state, "state", 0),
	FIELD(U32, fsm_run, port, "port", 0),
	FIELD(STR, fsm_run, error, "error", FIELD_OMITEMPTY),
	FIELD(U64, fsm_run, started_ms, "started_ms", 0),
	FIELD(BOOL, fsm_run, is_planned, "planned", 0),
	FIELD(BOOL, fsm_run, is_stalled, "stalled", 0),
	FIELD(U64, fsm_run, confirmed_move, "confirmed_move", 0),
	FIELD(U64, fsm_run, confirmed_ms, "confirmed_ms", 0),
	FIELD(BOOL, fsm_run, is_checking, "checking", FIELD_OMITEMPTY | FIELD_ADDED),
	FIELD(BOOL, fsm_run, is_pause_overdue, "pause_overdue", FIELD_OMITEMPTY | FIELD_ADDED),
	FIELD(BOOL, fsm_run, is_retry, "retry", FIELD_OMITEMPTY | FIELD_ADDED),
	FIELD(BOOL, fsm_run, is_warming, "warming", FIELD_OMITEMPTY | FIELD_ADDED),
	FIELD(U64, fsm_run, warming_move, "warming_move", FIELD_OMITEMPTY | FIELD_ADDED),
	FIELD(U64, fsm_run, warming_ms, "warming_ms", FIELD_OMITEMPTY | FIELD_ADDED),
};
static const struct record_type run_type = RECORD_TYPE("run", fsm_run, run_fields);

struct fsm_run fsm_get_run(struct store_txn *txn, struct str topic, uint32_t partition)
{
	uint8_t key[STORE_KEY_MAX];
	struct fsm_run run = { 0 };
	const int rc = worker_row_get(txn, key_held(key, KIND, topic, partition), &run_type, &run);
	if ((rc && rc != ERR_NOTFOUND) || run.state >= SHARD_STATE_COUNT)
		return (struct fsm_run){ .state = SHARD_FAILED, .error = STR_LIT("its stored state is unreadable") };
	return run;
}

int fsm_runs_open(struct fsm_place_iter *it, struct store_txn *txn, const struct fsm_place *after)
{
	return place_prefix_open(it, txn, STORE_X_STATE, KIND, after);
}

static int store_run(struct apply *a, struct str topic, uint32_t partition, const struct fsm_run *run)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str key = key_held(bytes, KIND, topic, partition);
	if (run->state == SHARD_RUNNING && !run->is_checking && !run->is_planned && !run->port &&
	    !run->confirmed_move && !run->is_pause_overdue && !run->warming_move)
		return fsm_del(a, STORE_X_STATE, key);
	return worker_row_put(a, key, &run_type, run);
}

static bool is_start_planned(struct store_txn *txn, const struct place *before, struct str owner)
{
	if (before->owner.len == 0 && fsm_get_run(txn, before->topic, before->partition).is_planned)
		return true;
	return str_eq(owner, before->target) || fsm_topic_is_growing(txn, before->topic) ||
	       fsm_shard_is_recalled(txn, before->topic, before->partition, NULL);
}

/* Such a worker waits out its delay before it starts the shard, and gives it up again after one failure. In an outage
 * the shard would thus never be reported as failed. */
static bool is_retry(struct apply *a, struct str topic, uint32_t partition, struct str owner)
{
	struct fsm_shard_fault fault;
	return format_of(a) >= FSM_FORMAT_9 &&
	       fsm_get_shard_fault(a->txn, topic, partition, steady_time_of(a), &fault) &&
	       fsm_shard_was_given_up_by(&fault, owner);
}

/* A warm-up for the move goes on if the shard arrives before its end, as when the old owner has failed. */
static void inherit_warmup(struct store_txn *txn, const struct place *before, struct str owner, struct fsm_run *run)
{
	const struct fsm_run old = fsm_get_run(txn, before->topic, before->partition);
	const raft_index move_id = fsm_shard_owner(txn, before->topic, before->partition).move_id;
	const bool has_begun = str_eq(owner, before->target) && old.warming_move == move_id;
	run->is_warming = !has_begun || old.confirmed_move != move_id;
	if (has_begun && run->is_warming)
		run->started_ms = old.warming_ms;
}

int run_begin(struct apply *a, const struct place *before, struct str owner)
{
	struct fsm_worker worker = { 0 };
	struct fsm_run run = { 0 };
	const int rc = owner.len ? fsm_get_worker(a->txn, owner, &worker) : 0;
	if (worker.reports_states)
		run = (struct fsm_run){ .state = SHARD_STARTING,
			                .started_ms = steady_time_of(a),
			                .is_planned = is_start_planned(a->txn, before, owner),
			                .is_retry = before->owner.len == 0 &&
			                            is_retry(a, before->topic, before->partition, owner) };
	if (worker.reports_states && worker.warm_limit > 0)
		inherit_warmup(a->txn, before, owner, &run);
	run.is_pause_overdue = owner.len > 0 && fsm_get_run(a->txn, before->topic, before->partition).is_pause_overdue;
	return rc ? rc : store_run(a, before->topic, before->partition, &run);
}

int run_plan_start(struct apply *a, struct str topic, uint32_t partition)
{
	return store_run(a, topic, partition, &(struct fsm_run){ .is_planned = true });
}

int run_forget(struct apply *a, struct str topic, uint32_t partition)
{
	return store_run(a, topic, partition, &(struct fsm_run){ 0 });
}

int run_rest(struct apply *a, struct str topic, uint32_t partition, struct str reason)
{
	return store_run(a, topic, partition, &(struct fsm_run){ .state = SHARD_FAILED, .error = reason });
}

int run_mark_pause_overdue(struct apply *a, struct str topic, uint32_t partition)
{
	struct fsm_run run = fsm_get_run(a->txn, topic, partition);
	run.is_pause_overdue = true;
	return store_run(a, topic, partition, &run);
}

int run_resume(struct apply *a, struct str topic, uint32_t partition)
{
	struct fsm_run run = fsm_get_run(a->txn, topic, partition);
	run.is_pause_overdue = false;
	if (run.state == SHARD_STARTING)
		run.started_ms = steady_time_of(a);
	if (run.confirmed_move)
		run.confirmed_ms = steady_time_of(a);
	return store_run(a, topic, partition, &run);
}

int runs_forget_topic(struct apply *a, struct str topic)
{
	uint8_t key[STORE_KEY_MAX];
	const struct str first = key_held(key, KIND, topic, 0);
	return recovery_delete_prefix(a, STORE_X_STATE, (struct str){ first.p, first.len - sizeof(uint16_t) });
}

/* ---- Reported states ---- */

static struct str error_of(const struct shard_status *s)
{
	return shard_state_parse(s->state) == SHARD_FAILED ? s->error : STR_LIT("");
}

static bool reports_checking(struct store_txn *txn, const struct shard_status *s)
{
	return shard_state_parse(s->state) == SHARD_RUNNING && str_is(s->error, SHARD_CHECKING) &&
	       fsm_get_format(txn) >= FSM_FORMAT_7;
}

static bool reports_warming(struct store_txn *txn, const struct shard_status *s)
{
	return shard_state_parse(s->state) == SHARD_STARTING && str_is(s->error, SHARD_WARMING) &&
	       fsm_get_format(txn) >= FSM_FORMAT_9;
}

bool run_is_changed_by(struct store_txn *txn, struct str worker, const struct shard_status *s)
{
	struct fsm_replicas set;
	if (!str_eq(fsm_shard_owner(txn, s->topic, s->partition).owner, worker) ||
	    fsm_get_replicas(txn, s->topic, s->partition, &set) != 0 || fsm_log_epoch(&set) != s->token)
		return false;
	const struct fsm_run run = fsm_get_run(txn, s->topic, s->partition);
	return run.state != shard_state_parse(s->state) || run.port != s->port || !str_eq(run.error, error_of(s)) ||
	       run.is_checking != reports_checking(txn, s) || run.is_warming != reports_warming(txn, s);
}

/* Only a node that has led has reports. An error here must not change the entry's result. */
static void note_restart(struct apply *a, const struct shard_status *s)
{
	struct fsm_report_key key = { FSM_REPORT_PARTITION_STATS, s->partition, 0 };
	struct fsm_topic t;
	if (fsm_reports_ever_had_load(a->reports) && fsm_get_topic(a->txn, s->topic, &t) == 0 &&
	    fsm_topic_key(&t, a->arena, &key.subject) == 0)
		fsm_load_note_restart(a->reports, key);
}

int run_report(struct apply *a, struct str worker, const struct shard_status *s)
{
	if (!run_is_changed_by(a->txn, worker, s))
		return 0;
	const enum shard_state state = shard_state_parse(s->state);
	const bool is_warming = reports_warming(a->txn, s);
	struct fsm_run run = fsm_get_run(a->txn, s->topic, s->partition);
	if (state != run.state) {
		int rc = returns_on_state(a, s->topic, s->partition, worker, state);
		if (rc == 0)
			rc = failures_on_state(a, s->topic, s->partition, worker, state);
		if (rc)
			return rc;
		run.is_planned = format_of(a) >= FSM_FORMAT_6 && run.state == SHARD_RUNNING &&
		                 state == SHARD_STARTING && str_is(s->error, SHARD_RESTARTING);
		/* A shard of a worker that reports no starts has counted as running since it arrived. */
		run.is_retry =
		    state == SHARD_STARTING && !run.is_planned && is_retry(a, s->topic, s->partition, worker);
		note_restart(a, s);
	}
	if (state != run.state || is_warming != run.is_warming) {
		run.started_ms = state == SHARD_STARTING ? steady_time_of(a) : 0;
		run.is_stalled = false;
	}
	run.state = state;
	run.is_warming = is_warming;
	run.port = s->port;
	run.error = error_of(s);
	run.is_checking = reports_checking(a->txn, s);
	fsm_note(a, FSM_DOMAIN_MEMBERS, worker, FSM_OP_PUT); /* This wakes the watches of routes, and the rebalance. */
	const int rc = store_run(a, s->topic, s->partition, &run);
	if (rc)
		return rc;
	if (state == SHARD_FAILED)
		return restarts_on_failure(a, s->topic, s->partition, worker, s->error);
	return restarts_on_run(a, s->topic, s->partition);
}

int fsm_count_offline_shards(struct store_txn *txn, uint64_t *out)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	int rc = fsm_runs_open(&it, txn, NULL);
	*out = 0;
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0) {
		const struct fsm_run run = fsm_get_run(txn, at.topic, at.partition);
		*out += fsm_run_is_down(&run);
	}
	fsm_place_close(&it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* ---- Stalled starts ---- */

/* Advances `at`, which starts zeroed. ERR_NOTFOUND: the end. */
static int next_overdue_start(struct store_txn *txn, uint64_t steady_ms, uint64_t stall_ms, struct fsm_place *at)
{
	struct fsm_place_iter it = { 0 };
	int rc = fsm_runs_open(&it, txn, at->topic.p ? at : NULL);
	while (rc == 0 && (rc = fsm_place_next(&it, at)) == 0) {
		const struct fsm_run run = fsm_get_run(txn, at->topic, at->partition);
		if (fsm_run_is_starting(&run) && !run.is_warming && steady_ms >= run.started_ms + stall_ms &&
		    !fsm_topic_is_growing(txn, at->topic))
			break;
	}
	fsm_place_close(&it);
	return rc;
}

bool fsm_has_overdue_start(struct store_txn *txn, uint64_t steady_ms, uint64_t stall_ms)
{
	struct fsm_place at = { 0 };
	return next_overdue_start(txn, steady_ms, stall_ms, &at) == 0;
}

static int record_hang(struct apply *a, struct fsm_place at)
{
	struct place p;
	const int rc = place_load(a, at.topic, at.partition, &p);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	return failures_record(a, &p, FSM_FAILURE_HANG);
}

int runs_mark_stalled(struct apply *a, uint64_t stall_ms)
{
	struct fsm_place at = { 0 };
	int rc = 0;
	while (rc == 0 && (rc = next_overdue_start(a->txn, steady_time_of(a), stall_ms, &at)) == 0) {
		at.topic = arena_str(a->arena, at.topic); /* Copy first: a write invalidates LMDB pointers. */
		struct fsm_run run = fsm_get_run(a->txn, at.topic, at.partition);
		const struct str owner = arena_str(a->arena, fsm_shard_owner(a->txn, at.topic, at.partition).owner);
		run.is_stalled = true;
		fsm_note(a, FSM_DOMAIN_MEMBERS, owner, FSM_OP_PUT);
		rc = store_run(a, at.topic, at.partition, &run);
		if (rc == 0)
			rc = record_hang(a, at);
		if (rc == 0)
			rc = restarts_on_failure(a, at.topic, at.partition, owner,
			                         STR_LIT("its start took longer than move_stall_s"));
		if (rc == 0 && !fsm_shard_is_blamed(a->txn, at.topic, at.partition))
			rc = worker_on_failed_start(a, owner);
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* ---- Handovers ---- */

bool fsm_handover_is_confirmed(struct store_txn *txn, struct str topic, uint32_t partition, raft_index move_id)
{
	return fsm_get_format(txn) < FSM_FORMAT_5 || fsm_get_run(txn, topic, partition).confirmed_move == move_id;
}

uint64_t fsm_handover_age_ms(struct store_txn *txn, struct str topic, uint32_t partition, raft_index move_id,
                             uint64_t steady_ms)
{
	const struct fsm_run run = fsm_get_run(txn, topic, partition);
	if (!move_id || run.confirmed_move != move_id || steady_ms < run.confirmed_ms)
		return 0;
	return steady_ms - run.confirmed_ms;
}

int run_next_unconfirmed(struct store_txn *txn, struct str target, raft_index arrived_index, struct fsm_place *at)
{
	struct fsm_place_iter it = { 0 };
	int rc = fsm_held_open(&it, txn, target, at->topic.p ? at : NULL);
	while (rc == 0 && (rc = fsm_place_next(&it, at)) == 0) {
		if (!(at->roles & FSM_ROLE_TARGET))
			continue;
		const raft_index move_id = fsm_shard_owner(txn, at->topic, at->partition).move_id;
		if (move_id <= arrived_index && fsm_get_run(txn, at->topic, at->partition).confirmed_move != move_id)
			break;
	}
	fsm_place_close(&it);
	return rc;
}

bool fsm_handover_awaits(struct store_txn *txn, struct str target)
{
	struct fsm_place at = { 0 };
	struct fsm_worker worker;
	if (fsm_get_worker(txn, target, &worker) != 0 || worker.readiness == FSM_WORKER_UNKNOWN || worker.is_leaving)
		return false;
	if (worker.warm_limit > 0)
		return fsm_warmup_can_begin(txn, target, worker.warm_limit);
	return run_next_unconfirmed(txn, target, UINT64_MAX, &at) == 0;
}

int run_begin_warmup(struct apply *a, struct str topic, uint32_t partition)
{
	struct fsm_run run = fsm_get_run(a->txn, topic, partition);
	run.warming_move = fsm_shard_owner(a->txn, topic, partition).move_id;
	run.warming_ms = steady_time_of(a);
	return store_run(a, topic, partition, &run);
}

int run_confirm_handover(struct apply *a, struct str topic, uint32_t partition)
{
	const struct fsm_owner o = fsm_shard_owner(a->txn, topic, partition);
	const struct str owner = arena_str(a->arena, o.owner);
	struct fsm_run run = fsm_get_run(a->txn, topic, partition);
	run.confirmed_move = o.move_id;
	run.confirmed_ms = steady_time_of(a);
	const int rc = store_run(a, topic, partition, &run);
	return rc ? rc : broker_note_revoked(a, owner);
}

int runs_confirm_handovers(struct apply *a, struct str target, raft_index arrived_index)
{
	struct fsm_place at = { 0 };
	int rc = 0;
	while (rc == 0 && (rc = run_next_unconfirmed(a->txn, target, arrived_index, &at)) == 0) {
		at.topic = arena_str(a->arena, at.topic); /* Copy first: a write invalidates LMDB pointers. */
		rc = run_confirm_handover(a, at.topic, at.partition);
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}
