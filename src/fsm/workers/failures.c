/* Record the failures of shards, and store the verdicts on them. Each row is MessagePack.
 *
 *   x_state   "shard_history" \0 topic \0 u16be partition -> struct fsm_shard_history
 *             "shard_failure" \0 topic \0 u16be partition u8 slot -> struct fsm_failure, in a ring
 *             "worker_history" \0 id -> struct fsm_worker_history */
#include "fsm/workers/failures.h"

#include "base/mem.h"
#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/workers/workers_internal.h"

#define SHARDS STR_LIT("shard_history")
#define FAILURES STR_LIT("shard_failure")
#define WORKERS STR_LIT("worker_history")

#define ERROR_ROW_GAP_MS 300000 /* A worker's error after this long without one begins a new row. */

static const struct field failure_fields[] = {
	FIELD(U32, fsm_failure, kind, "kind", 0),          FIELD(STR, fsm_failure, worker, "worker", 0),
	FIELD(BOOL, fsm_failure, was_proven, "proven", 0), FIELD(BOOL, fsm_failure, is_excused, "excused", 0),
	FIELD(U64, fsm_failure, token, "token", 0),        FIELD(U64, fsm_failure, steady_ms, "steady_ms", 0),
	FIELD(OPT_U64, fsm_failure, ran_ms, "ran_ms", 0),  FIELD(U64, fsm_failure, ran_after_ms, "ran_after_ms", 0),
};
static const struct record_type failure_type = RECORD_TYPE("failure of a shard", fsm_failure, failure_fields);

static const struct field shard_fields[] = {
	FIELD(U64, fsm_shard_history, failures, "failures", 0),
	FIELD(U64, fsm_shard_history, reviewed, "reviewed", 0),
	FIELD(BOOL, fsm_shard_history, has_unreviewed_error, "unreviewed_error", 0),
	FIELD(BOOL, fsm_shard_history, has_moved_on, "moved_on", 0),
	FIELD(BOOL, fsm_shard_history, is_down, "down", 0),
	FIELD(U64, fsm_shard_history, running_ms, "running_ms", 0),
	FIELD(U64, fsm_shard_history, ran_ms, "ran_ms", 0),
	FIELD_SUB(RECORD, fsm_shard_history, verdict, "verdict", 0, blame_verdict),
	FIELD(U64, fsm_shard_history, paused_until_ms, "paused_until_ms", 0),
};
static const struct record_type shard_type = RECORD_TYPE("history of a shard", fsm_shard_history, shard_fields);

static const struct field worker_fields[] = {
	FIELD(U64, fsm_worker_history, version, "version", 0),
	FIELD(U64, fsm_worker_history, failed_ms, "failed_ms", 0),
	FIELD(STR, fsm_worker_history, topic, "topic", 0),
	FIELD(U64, fsm_worker_history, cleared_ms, "cleared_ms", 0),
	FIELD_SUB(RECORD, fsm_worker_history, verdict, "verdict", 0, blame_verdict),
	FIELD(U64, fsm_worker_history, paused_until_ms, "paused_until_ms", 0),
	FIELD(U64, fsm_worker_history, trial_ms, "trial_ms", 0),
	FIELD(U64, fsm_worker_history, first_error_ms, "first_error_ms", 0),
	FIELD(U64, fsm_worker_history, last_error_ms, "last_error_ms", 0),
};
static const struct record_type worker_type = RECORD_TYPE("history of a worker", fsm_worker_history, worker_fields);

/* ---- Rows ---- */

struct fsm_shard_history fsm_get_shard_history(struct store_txn *txn, struct str topic, uint32_t partition)
{
	uint8_t key[STORE_KEY_MAX];
	struct fsm_shard_history h = { 0 };
	if (worker_row_get(txn, key_held(key, SHARDS, topic, partition), &shard_type, &h) != 0)
		return (struct fsm_shard_history){ 0 };
	return h;
}

static int put_shard(struct apply *a, struct str topic, uint32_t partition, const struct fsm_shard_history *h)
{
	uint8_t key[STORE_KEY_MAX];
	return worker_row_put(a, key_held(key, SHARDS, topic, partition), &shard_type, h);
}

int fsm_shard_histories_open(struct fsm_place_iter *it, struct store_txn *txn)
{
	return place_prefix_open(it, txn, STORE_X_STATE, SHARDS, NULL);
}

static struct str failure_key(uint8_t *out, struct fsm_place at, uint64_t number)
{
	const struct str shard = key_held(out, FAILURES, at.topic, at.partition);
	out[shard.len] = (uint8_t)(number % FSM_FAILURES_KEPT);
	return (struct str){ shard.p, shard.len + 1 };
}

int fsm_get_failure(struct store_txn *txn, struct fsm_place at, uint64_t number, struct fsm_failure *out)
{
	uint8_t key[STORE_KEY_MAX];
	*out = (struct fsm_failure){ 0 };
	return worker_row_get(txn, failure_key(key, at, number), &failure_type, out);
}

static int put_failure(struct apply *a, struct fsm_place at, uint64_t number, const struct fsm_failure *f)
{
	uint8_t key[STORE_KEY_MAX];
	return worker_row_put(a, failure_key(key, at, number), &failure_type, f);
}

struct fsm_worker_history fsm_get_worker_history(struct store_txn *txn, struct str id)
{
	uint8_t key[STORE_KEY_MAX];
	struct fsm_worker_history h = { 0 };
	if (id.len > MEMBER_ID_MAX || worker_row_get(txn, key_pair(key, WORKERS, id), &worker_type, &h) != 0)
		return (struct fsm_worker_history){ 0 };
	return h;
}

static int put_worker(struct apply *a, struct str id, struct fsm_worker_history *h)
{
	uint8_t key[STORE_KEY_MAX];
	h->version++;
	return worker_row_put(a, key_pair(key, WORKERS, id), &worker_type, h);
}

/* A worker without a failure of its own can have a verdict for the crashes of its predecessors. */
uint64_t fsm_worker_pause_end(struct store_txn *txn, struct str id, const struct blame_verdict *verdict)
{
	const uint64_t failed_ms = fsm_get_worker_history(txn, id).failed_ms;
	struct fsm_worker worker;
	if (blame_verdict_is_empty(verdict) || fsm_get_worker(txn, id, &worker) != 0)
		return 0;
	return (failed_ms ? failed_ms : worker.since_ms) + verdict->pause_ms;
}

struct str fsm_find_expired_owner(struct store_txn *txn, struct str topic, uint32_t partition)
{
	const struct fsm_shard_history h = fsm_get_shard_history(txn, topic, partition);
	const struct fsm_place at = { .topic = topic, .partition = partition };
	struct fsm_failure last;
	if (h.failures == 0 || h.has_moved_on || fsm_get_failure(txn, at, h.failures - 1, &last) != 0)
		return STR_LIT("");
	return last.kind == FSM_FAILURE_EXPIRY ? last.worker : STR_LIT("");
}

bool fsm_shard_is_blamed(struct store_txn *txn, struct str topic, uint32_t partition)
{
	return fsm_get_shard_history(txn, topic, partition).verdict.blame == BLAME_SHARD;
}

bool fsm_shard_is_in_doubt(struct store_txn *txn, struct str topic, uint32_t partition)
{
	const struct fsm_shard_history h = fsm_get_shard_history(txn, topic, partition);
	const struct fsm_place at = { .topic = topic, .partition = partition };
	struct fsm_failure last;
	if (h.failures == 0 || h.running_ms || h.ran_ms || fsm_get_failure(txn, at, h.failures - 1, &last) != 0)
		return false;
	return last.kind != FSM_FAILURE_EXPIRY && last.ran_after_ms == 0;
}

bool fsm_shard_is_resting(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t steady_ms)
{
	return steady_ms < fsm_get_shard_history(txn, topic, partition).paused_until_ms;
}

int failures_forget_worker(struct apply *a, struct str id)
{
	uint8_t key[STORE_KEY_MAX];
	return format_of(a) < FSM_FORMAT_9 ? 0 : fsm_del(a, STORE_X_STATE, key_pair(key, WORKERS, id));
}

int failures_forget_topic(struct apply *a, struct str topic)
{
	const struct str kinds[] = { SHARDS, FAILURES };
	int rc = 0;
	for (size_t i = 0; rc == 0 && i < ARRAY_LEN(kinds); i++) {
		uint8_t key[STORE_KEY_MAX];
		const struct str first = key_held(key, kinds[i], topic, 0);
		rc = recovery_delete_prefix(a, STORE_X_STATE, (struct str){ first.p, first.len - sizeof(uint16_t) });
	}
	return rc;
}

/* ---- Facts ---- */

static void end_run(struct fsm_shard_history *h, uint64_t now_ms)
{
	if (h->running_ms && now_ms > h->running_ms + h->ran_ms)
		h->ran_ms = now_ms - h->running_ms;
	h->running_ms = 0;
}

static void note_error(struct fsm_worker_history *h, uint64_t now_ms)
{
	if (!h->last_error_ms || now_ms >= h->last_error_ms + ERROR_ROW_GAP_MS)
		h->first_error_ms = now_ms;
	h->last_error_ms = now_ms;
}

static int charge_worker(struct apply *a, struct str id, struct str topic, const struct fsm_shard_history *shard)
{
	struct fsm_worker_history h = fsm_get_worker_history(a->txn, id);
	h.failed_ms = steady_time_of(a);
	h.topic = topic;
	if (shard->verdict.blame != BLAME_SHARD)
		note_error(&h, h.failed_ms);
	return put_worker(a, id, &h);
}

int failures_record(struct apply *a, const struct place *p, enum fsm_failure_kind kind)
{
	const struct fsm_place at = { .topic = p->topic, .partition = p->partition };
	struct fsm_failure last = { 0 };
	struct fsm_worker owner;
	if (format_of(a) < FSM_FORMAT_9 || fsm_topic_is_stopped(a->txn, p->topic))
		return 0;
	struct fsm_shard_history h = fsm_get_shard_history(a->txn, p->topic, p->partition);
	int rc = fsm_get_worker(a->txn, p->owner, &owner);
	if (rc == 0 && h.failures > 0)
		rc = fsm_get_failure(a->txn, at, h.failures - 1, &last);
	if (rc)
		return rc;
	end_run(&h, steady_time_of(a));
	const struct fsm_failure f = { .kind = kind,
		                       .worker = p->owner,
		                       .was_proven = owner.readiness == FSM_WORKER_PROVEN,
		                       .token = fsm_log_epoch(&p->set),
		                       .steady_ms = steady_time_of(a),
		                       .ran_ms = { h.ran_ms, .set = h.failures > 0 } };
	if (h.failures == 0 || last.token != f.token || last.kind == FSM_FAILURE_WARMUP)
		h.failures++;
	h.has_unreviewed_error |= kind == FSM_FAILURE_ERROR;
	h.has_moved_on = false;
	h.is_down = kind != FSM_FAILURE_HANG;
	rc = put_shard(a, p->topic, p->partition, &h);
	if (rc == 0)
		rc = put_failure(a, at, h.failures - 1, &f);
	return rc || kind == FSM_FAILURE_EXPIRY ? rc : charge_worker(a, p->owner, p->topic, &h);
}

int failures_record_warmup(struct apply *a, const struct place *p)
{
	const struct fsm_place at = { .topic = p->topic, .partition = p->partition };
	struct fsm_shard_history h = fsm_get_shard_history(a->txn, p->topic, p->partition);
	struct fsm_worker target;
	int rc = fsm_get_worker(a->txn, p->target, &target);
	const struct fsm_failure f = { .kind = FSM_FAILURE_WARMUP,
		                       .worker = p->target,
		                       .was_proven = target.readiness == FSM_WORKER_PROVEN,
		                       .is_excused = true,
		                       .token = fsm_log_epoch(&p->set),
		                       .steady_ms = steady_time_of(a) };
	if (h.failures == 0 && fsm_get_run(a->txn, p->topic, p->partition).state == SHARD_RUNNING)
		h.running_ms = f.steady_ms;
	h.failures++;
	h.has_unreviewed_error = true;
	if (rc == 0)
		rc = put_shard(a, p->topic, p->partition, &h);
	if (rc == 0)
		rc = put_failure(a, at, h.failures - 1, &f);
	return rc ? rc : charge_worker(a, p->target, p->topic, &h);
}

int failures_on_state(struct apply *a, struct str topic, uint32_t partition, struct str owner, enum shard_state state)
{
	if (state == SHARD_FAILED && format_of(a) >= FSM_FORMAT_9 && !fsm_shard_is_blamed(a->txn, topic, partition)) {
		struct fsm_worker_history worker = fsm_get_worker_history(a->txn, owner);
		note_error(&worker, steady_time_of(a));
		const int rc = put_worker(a, owner, &worker);
		if (rc)
			return rc;
	}
	struct fsm_shard_history h = fsm_get_shard_history(a->txn, topic, partition);
	if (h.failures == 0)
		return 0;
	end_run(&h, steady_time_of(a));
	if (state == SHARD_RUNNING)
		h.running_ms = steady_time_of(a);
	return put_shard(a, topic, partition, &h);
}

static int begin_trial(struct apply *a, struct str id)
{
	struct fsm_worker_history h = fsm_get_worker_history(a->txn, id);
	if (!h.paused_until_ms || h.trial_ms)
		return 0;
	h.trial_ms = steady_time_of(a);
	return put_worker(a, id, &h);
}

int failures_on_new_owner(struct apply *a, const struct place *before, struct str owner)
{
	const struct fsm_place at = { .topic = before->topic, .partition = before->partition };
	struct fsm_failure last;
	int rc = owner.len ? begin_trial(a, owner) : 0;
	struct fsm_shard_history h = fsm_get_shard_history(a->txn, at.topic, at.partition);
	if (rc || h.failures == 0)
		return rc;
	end_run(&h, steady_time_of(a));
	const uint64_t clean_ms = h.is_down ? 0 : h.ran_ms;
	h.ran_ms = 0;
	h.has_moved_on |= !h.is_down && before->owner.len > 0;
	if (owner.len) {
		h.is_down = false;
		h.paused_until_ms = 0;
		if (fsm_get_run(a->txn, at.topic, at.partition).state == SHARD_RUNNING)
			h.running_ms = steady_time_of(a);
	}
	rc = put_shard(a, at.topic, at.partition, &h);
	if (rc == 0)
		rc = fsm_get_failure(a->txn, at, h.failures - 1, &last);
	if (rc || clean_ms <= last.ran_after_ms)
		return rc;
	last.ran_after_ms = clean_ms;
	return put_failure(a, at, h.failures - 1, &last);
}

/* ---- Verdicts ---- */

static int excuse_failure(struct apply *a, struct fsm_place at, uint64_t number)
{
	struct fsm_failure f;
	const int rc = fsm_get_failure(a->txn, at, number, &f);
	f.is_excused = true;
	return rc ? rc : put_failure(a, at, number, &f);
}

int fsm_shard_verdict(struct apply *a, const void *command)
{
	const struct cmd_shard_verdict *c = command;
	const struct fsm_place at = { .topic = c->topic, .partition = c->partition };
	struct fsm_failure last;
	if (!rule_stored_topic_name(c->topic) || c->partition > UINT16_MAX || !blame_verdict_is_valid(&c->verdict))
		return FSM_INVALID;
	struct fsm_shard_history h = fsm_get_shard_history(a->txn, c->topic, c->partition);
	if (is_judging(a) || h.failures == 0 || h.failures != c->failures)
		return 0;
	int rc = fsm_get_failure(a->txn, at, h.failures - 1, &last);
	if (rc)
		return rc;
	const bool is_newly_blamed = c->verdict.blame == BLAME_SHARD && h.verdict.blame != BLAME_SHARD;
	h.reviewed = h.failures;
	h.has_unreviewed_error = false;
	h.verdict = c->verdict;
	h.paused_until_ms = h.is_down && c->verdict.pause_ms ? last.steady_ms + c->verdict.pause_ms : 0;
	fsm_touch(a, FSM_DOMAIN_MEMBERS); /* Which workers are avoided depends on the verdict. */
	rc = put_shard(a, c->topic, c->partition, &h);
	const uint64_t first = fsm_first_kept_failure(&h);
	for (uint64_t number = first; rc == 0 && number < h.failures; number++)
		if (c->excused & (1u << (number - first)))
			rc = excuse_failure(a, at, number);
	if (rc == 0 && h.paused_until_ms)
		rc = run_rest(a, c->topic, c->partition, c->verdict.reason);
	if (rc == 0 && is_newly_blamed)
		rc = workers_on_shard_blamed(a, c->topic, c->partition);
	if (rc == 0 && c->verdict.blame == BLAME_OUTAGE)
		rc = returns_on_shared_failure(a, c->topic, c->partition);
	return rc;
}

int failures_end_pause(struct apply *a, struct str topic, uint32_t partition)
{
	struct fsm_shard_history h = fsm_get_shard_history(a->txn, topic, partition);
	if (!h.paused_until_ms)
		return 0;
	h.paused_until_ms = 0;
	h.is_down = false;                /* Otherwise a new verdict on the same failure would begin the pause again. */
	fsm_touch(a, FSM_DOMAIN_MEMBERS); /* Triggers placement. */
	return put_shard(a, topic, partition, &h);
}

int fsm_worker_verdict(struct apply *a, const void *command)
{
	const struct cmd_worker_verdict *c = command;
	if (!rule_member_id(c->id) || !blame_verdict_is_valid(&c->verdict))
		return FSM_INVALID;
	struct fsm_worker_history h = fsm_get_worker_history(a->txn, c->id);
	if (is_judging(a) || !fsm_is_worker(a->txn, c->id) || (c->version && c->version != h.version))
		return 0;
	const uint64_t until_ms = fsm_worker_pause_end(a->txn, c->id, &c->verdict);
	if (until_ms != h.paused_until_ms)
		h.trial_ms = 0;
	if (blame_verdict_is_empty(&c->verdict))
		h.cleared_ms = steady_time_of(a);
	h.verdict = c->verdict;
	h.paused_until_ms = until_ms;
	fsm_note(a, FSM_DOMAIN_MEMBERS, c->id, FSM_OP_PUT);
	const int rc = put_worker(a, c->id, &h);
	return rc || c->verdict.blame != BLAME_RELEASE ? rc : worker_on_release_blamed(a, c->id);
}
