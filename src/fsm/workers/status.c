/* Apply what a heartbeat shows about a worker's progress, and derive its readiness.
 *
 *   x_state   "worker_status" \0 id -> struct fsm_worker as MessagePack */
#include "fsm/workers/status.h"

#include <stdio.h>

#include "base/fault.h"
#include "fsm/members/members_internal.h"
#include "fsm/workers/warmups.h"
#include "fsm/workers/workers_internal.h"
#include "model/liveness.h"

#define KIND STR_LIT("worker_status")

static const struct field worker_fields[] = {
	FIELD(U32, fsm_worker, readiness, "readiness", 0),
	FIELD(U64, fsm_worker, since_ms, "since_ms", 0),
	FIELD(BOOL, fsm_worker, reports_states, "reports_states", 0),
	FIELD(BOOL, fsm_worker, is_leaving, "leaving", 0),
	FIELD(U32, fsm_worker, warm_limit, "warm_limit", FIELD_OMITEMPTY | FIELD_ADDED),
};
static const struct record_type worker_type = RECORD_TYPE("stored worker status", fsm_worker, worker_fields);

int fsm_get_worker(struct store_txn *txn, struct str id, struct fsm_worker *out)
{
	uint8_t key[STORE_KEY_MAX];
	*out = (struct fsm_worker){ 0 };
	const int rc = worker_row_get(txn, key_pair(key, KIND, id), &worker_type, out);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

static int store_worker(struct apply *a, struct str id, const struct fsm_worker *worker)
{
	uint8_t key[STORE_KEY_MAX];
	fsm_note(a, FSM_DOMAIN_MEMBERS, id, FSM_OP_PUT);
	return worker_row_put(a, key_pair(key, KIND, id), &worker_type, worker);
}

int worker_set_warm_limit(struct apply *a, struct str id, uint32_t limit)
{
	struct fsm_worker worker;
	const int rc = fsm_get_worker(a->txn, id, &worker);
	if (rc || worker.warm_limit == limit)
		return rc;
	worker.warm_limit = limit;
	return store_worker(a, id, &worker);
}

int worker_erase_status(struct apply *a, struct str id)
{
	uint8_t key[STORE_KEY_MAX];
	return fsm_del(a, STORE_X_STATE, key_pair(key, KIND, id));
}

/* ---- Readiness ---- */

bool fsm_shard_fails_on_proven(struct store_txn *txn, const struct fsm_shard_fault *fault)
{
	struct fsm_worker worker;
	for (struct str rest = fault->tried, id; fsm_names_next(&rest, &id);)
		if (fsm_get_worker(txn, id, &worker) == 0 && worker.readiness == FSM_WORKER_PROVEN)
			return true;
	return false;
}

/* Has a shard of the topic failed on the worker, while none runs there? One shard that fails everywhere must not stop a
 * rollout, so it does not count. A shard that the worker has given up counts however long ago that was, or the worker
 * would become ready by waiting. */
static bool has_only_failed(struct store_txn *txn, struct str id, struct str topic)
{
	struct fsm_topic t;
	bool has_failed = false;
	if (fsm_get_topic(txn, topic, &t) != 0 || !t.stateless)
		return false;
	/* Such a tenant keeps running where it is, so no other worker would ever show that it is at fault. */
	if (t.partition_count == 1 && fsm_warmup_failed_recently(txn, topic, 0, 0) &&
	    !str_eq(fsm_shard_owner(txn, topic, 0).owner, id))
		return false;
	for (uint32_t p = 0; p < t.partition_count; p++) {
		struct fsm_shard_fault fault;
		struct fsm_owner o;
		fsm_topic_owner(&t, p, &o);
		const bool is_owner = str_eq(o.owner, id);
		if (is_owner && fsm_get_run(txn, topic, p).state == SHARD_RUNNING)
			return false;
		if (fsm_shard_is_blamed(txn, topic, p))
			continue;
		/* Until this worker has given the shard up, the stored fault may be from an outage weeks ago. */
		if (fsm_get_shard_fault(txn, topic, p, 0, &fault) && fsm_shard_was_given_up_by(&fault, id))
			has_failed |= !fsm_shard_fails_on_proven(txn, &fault);
		else
			has_failed |= is_owner;
	}
	return has_failed;
}

/* A release can be broken for just one of a worker's topics. Call this only while none of its shards is starting. */
static bool has_failed_topic(struct store_txn *txn, struct str id)
{
	struct fsm_served_iter it = { .txn = txn };
	bool is_found = worker_get_topics(txn, id, &it.topics) != 0;
	for (struct fsm_topic t; !is_found && fsm_served_next(&it, &t);)
		is_found = has_only_failed(txn, id, t.name);
	fsm_served_close(&it);
	return is_found;
}

static enum fsm_readiness readiness_from_runs(struct store_txn *txn, struct str id)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	bool has_running = false, has_starting = false, has_offline = false;
	for (int rc = fsm_held_open(&it, txn, id, NULL); rc == 0 && fsm_place_next(&it, &at) == 0;) {
		if (!(at.roles & FSM_ROLE_OWNER))
			continue;
		const struct fsm_run run = fsm_get_run(txn, at.topic, at.partition);
		has_running |= run.state == SHARD_RUNNING && !run.is_checking;
		if (fsm_shard_is_blamed(txn, at.topic, at.partition))
			continue;
		/* A release that listens but fails its live check must not prove the worker. */
		has_starting |= run.is_checking;
		has_starting |= fsm_run_is_starting(&run) && !fsm_shard_is_in_doubt(txn, at.topic, at.partition);
		has_offline |= fsm_run_is_offline(&run);
	}
	fsm_place_close(&it);
	const struct blame_verdict verdict = fsm_get_worker_history(txn, id).verdict;
	if (verdict.blame == BLAME_RELEASE)
		return FSM_WORKER_FAILING;
	if (has_running && !has_starting && !verdict.is_unready)
		return has_failed_topic(txn, id) ? FSM_WORKER_FAILING : FSM_WORKER_PROVEN;
	return has_offline ? FSM_WORKER_FAILING : FSM_WORKER_WAITING;
}

/* For changes that no heartbeat has caused. The new version makes the worker fetch them. */
static int advance_readiness(struct apply *a, struct str id, enum fsm_readiness readiness)
{
	struct fsm_worker worker;
	int rc = fsm_get_worker(a->txn, id, &worker);
	if (rc || worker.readiness == FSM_WORKER_UNKNOWN || worker.readiness >= readiness)
		return rc;
	worker.readiness = readiness;
	rc = store_worker(a, id, &worker);
	return rc ? rc : broker_note_revoked(a, id);
}

int worker_on_failed_start(struct apply *a, struct str id)
{
	return advance_readiness(a, id, FSM_WORKER_FAILING);
}

int worker_on_release_blamed(struct apply *a, struct str id)
{
	struct fsm_worker worker;
	int rc = fsm_get_worker(a->txn, id, &worker);
	if (rc || worker.readiness == FSM_WORKER_UNKNOWN || worker.readiness == FSM_WORKER_FAILING)
		return rc;
	worker.readiness = FSM_WORKER_FAILING;
	rc = store_worker(a, id, &worker);
	return rc ? rc : broker_note_revoked(a, id);
}

static bool has_given_up_unblamed_shard(struct store_txn *txn, struct str id)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_shard_fault fault;
	struct fsm_place at;
	bool found = false;
	for (int rc = fsm_shard_faults_open(&it, txn); rc == 0 && !found && fsm_place_next(&it, &at) == 0;)
		found = fsm_get_shard_fault(txn, at.topic, at.partition, 0, &fault) &&
		        fsm_shard_was_given_up_by(&fault, id) && !fsm_shard_is_blamed(txn, at.topic, at.partition);
	fsm_place_close(&it);
	return found;
}

static int start_over(struct apply *a, struct str id)
{
	struct fsm_worker worker;
	int rc = fsm_get_worker(a->txn, id, &worker);
	if (rc || worker.readiness != FSM_WORKER_FAILING || has_given_up_unblamed_shard(a->txn, id))
		return rc;
	worker.readiness = readiness_from_runs(a->txn, id);
	rc = store_worker(a, id, &worker);
	return rc ? rc : broker_note_revoked(a, id);
}

int workers_on_shard_blamed(struct apply *a, struct str topic, uint32_t partition)
{
	const struct fsm_shard_history h = fsm_get_shard_history(a->txn, topic, partition);
	int rc = 0;
	for (uint64_t number = fsm_first_kept_failure(&h); rc == 0 && number < h.failures; number++) {
		struct fsm_failure f;
		rc = fsm_get_failure(a->txn, (struct fsm_place){ .topic = topic, .partition = partition }, number, &f);
		if (rc == 0) /* Copy first: a write invalidates LMDB pointers. */
			rc = start_over(a, arena_str(a->arena, f.worker));
	}
	return rc;
}

int fsm_worker_spare(struct apply *a, const void *command)
{
	const struct str id = ((const struct cmd_name *)command)->name;
	struct fsm_member_counts counts;
	const int rc = rule_member_id(id) ? fsm_get_member_counts(a->txn, id, &counts) : FSM_INVALID;
	if (rc || is_judging(a) || counts.owned + counts.coming > 0)
		return rc;
	return advance_readiness(a, id, FSM_WORKER_SPARE);
}

static bool has_checking_shard(struct store_txn *txn, struct str id)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	bool found = false;
	for (int rc = fsm_held_open(&it, txn, id, NULL); rc == 0 && !found && fsm_place_next(&it, &at) == 0;)
		found = (at.roles & FSM_ROLE_OWNER) && fsm_get_run(txn, at.topic, at.partition).is_checking;
	fsm_place_close(&it);
	return found;
}

static const char *find_unready_reason(struct store_txn *txn, struct str id, const struct fsm_member_extra *x,
                                       const char *why_no_moves)
{
	if (x->worker.readiness == FSM_WORKER_PROVEN || x->worker.readiness == FSM_WORKER_SPARE)
		return NULL;
	const struct fsm_worker_history h = fsm_get_worker_history(txn, id);
	const bool has_inherited_blame = h.verdict.blame == BLAME_RELEASE && !h.failed_ms;
	if (h.verdict.blame == BLAME_RELEASE && !has_inherited_blame)
		return "shards have failed on it, and its release is blamed; `veena members uncordon` ends its pause";
	if (x->worker.readiness == FSM_WORKER_FAILING && !has_inherited_blame)
		return "its first shards have failed to start";
	if (has_checking_shard(txn, id))
		return "its first shards have not passed their live check";
	if (x->counts.owned > 0)
		return "its first shards are still starting";
	if (x->counts.coming > 0 && x->worker.warm_limit > 0)
		return "it is warming up its first shards";
	if (!fsm_any_topic_is_stateless(txn, x->topics))
		return "none of its topics exists";
	if (x->last_resort)
		return "it gets a shard only after a delay of up to 20 s, because an earlier worker of this name has "
		       "failed; `veena members uncordon` ends that pause";
	return why_no_moves ? why_no_moves : "it waits for its first shards";
}

static bool has_or_awaits_shard(struct store_txn *txn, struct str id, struct str topic)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	bool found = false;
	for (int rc = fsm_held_open(&it, txn, id, NULL); rc == 0 && !found && fsm_place_next(&it, &at) == 0;)
		found = str_eq(at.topic, topic);
	fsm_place_close(&it);
	return found;
}

/* Find a topic that keeps the worker unready, and of which it has no shard left to try. If the topic has fewer shards
 * than workers, the rebalance may never send another, so the operator has to know. */
static bool find_abandoned_topic(struct store_txn *txn, struct str id, struct str topics, struct str *out)
{
	struct fsm_served_iter it = { .txn = txn, .topics = topics };
	bool is_found = false;
	for (struct fsm_topic t; !is_found && fsm_served_next(&it, &t); *out = t.name)
		is_found = has_only_failed(txn, id, t.name) && !has_or_awaits_shard(txn, id, t.name);
	fsm_served_close(&it);
	return is_found;
}

void fsm_write_readiness(struct json_writer *w, struct store_txn *txn, struct str id, const struct fsm_member_extra *x,
                         const char *why_no_moves)
{
	char advice[TOPIC_STORED_NAME_MAX + LIVENESS_REASON_MAX + 160];
	struct str topic;
	if (x->worker.readiness == FSM_WORKER_UNKNOWN)
		return;
	const char *reason = find_unready_reason(txn, id, x, why_no_moves);
	if (x->worker.readiness == FSM_WORKER_FAILING && find_abandoned_topic(txn, id, x->topics, &topic)) {
		(void)snprintf(advice, sizeof(advice),
		               "its last shard of " STR_FMT " has failed; once the cause is fixed, restart the worker "
		               "or move a shard of that topic to it",
		               STR_ARG(topic));
		reason = advice;
	}
	const struct blame_verdict verdict =
	    reason ? fsm_get_worker_history(txn, id).verdict : (struct blame_verdict){ 0 };
	if (verdict.is_unready) {
		(void)snprintf(advice, sizeof(advice),
		               "it is on trial: " STR_FMT "; `veena members uncordon` ends that",
		               STR_ARG(verdict.reason));
		reason = advice;
	}
	json_field_bool(w, "ready", !reason);
	if (reason)
		json_field_cstr(w, "unready_reason", reason);
}

/* ---- Heartbeats ---- */

/* Returns true if it has changed the worker. */
static bool update_worker(struct store_txn *txn, const struct cmd_worker_status *c, struct fsm_worker *worker)
{
	const struct fsm_worker old = *worker;
	if (old.readiness < FSM_WORKER_PROVEN) {
		const enum fsm_readiness shown = readiness_from_runs(txn, c->id);
		worker->readiness = shown > old.readiness ? shown : old.readiness;
	}
	worker->reports_states |= c->reports_states;
	worker->is_leaving |= c->leaving;
	return worker->readiness != old.readiness || worker->reports_states != old.reports_states ||
	       worker->is_leaving != old.is_leaving;
}

/* No running shard should stop for a target that is leaving; the rebalance chooses another. A target with a warm-up
 * confirms its moves only through CMD_WORKER_WARMUPS. */
static bool confirms_at_once(const struct fsm_worker *worker)
{
	return !worker->is_leaving && (worker->warm_limit == 0 || SIM_FAULT("handover-skips-warmup"));
}

bool fsm_worker_status_is_news(struct store_txn *txn, const struct cmd_worker_status *c)
{
	const struct shard_status *states = c->states.items;
	struct fsm_place at = { 0 };
	struct fsm_worker worker;
	for (size_t i = 0; i < c->states.count; i++)
		if (run_is_changed_by(txn, c->id, &states[i]))
			return true;
	return fsm_get_worker(txn, c->id, &worker) != 0 || update_worker(txn, c, &worker) ||
	       (confirms_at_once(&worker) && run_next_unconfirmed(txn, c->id, c->arrived_index, &at) == 0);
}

/* A follower can announce a move before the leader has applied it. The heartbeat that this causes then arrives too
 * early to confirm the move, and a worker reacts to each version only once. So it gets another version. */
int worker_on_target_renewed(struct apply *a, struct str id)
{
	return fsm_handover_awaits(a->txn, id) ? broker_note_revoked(a, id) : 0;
}

static bool is_valid(const struct cmd_worker_status *c)
{
	const struct shard_status *states = c->states.items;
	for (size_t i = 0; i < c->states.count; i++)
		if (shard_status_invalid_field(&states[i]))
			return false;
	return rule_member_id(c->id) && c->states.count <= WORKER_STATES_MAX;
}

int fsm_worker_status(struct apply *a, const void *command)
{
	const struct cmd_worker_status *c = command;
	const struct shard_status *states = c->states.items;
	struct fsm_worker worker;
	struct member_row row;
	int rc = is_valid(c) ? member_row_load(a, c->id, &row) : FSM_INVALID;
	if (rc || is_judging(a) || row.kind != FSM_KIND_WORKER || !str_eq(row.session, c->session))
		return rc;
	rc = fsm_get_worker(a->txn, c->id, &worker);
	if (rc == 0 && worker.readiness == FSM_WORKER_UNKNOWN) {
		worker.since_ms = steady_time_of(a);
		rc = names_on_return(a, c->id, worker.since_ms);
		if (rc == 0)
			rc = returns_probe_predecessors(a, c->id);
	}
	for (size_t i = 0; rc == 0 && i < c->states.count; i++)
		rc = run_report(a, c->id, &states[i]);
	if (rc == 0 && update_worker(a->txn, c, &worker))
		rc = store_worker(a, c->id, &worker);
	return rc || !confirms_at_once(&worker) ? rc : runs_confirm_handovers(a, c->id, c->arrived_index);
}
