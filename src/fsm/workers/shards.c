/* Who owns a shard. Every change of its owner or token goes through pass_on.
 *
 *   x_state   "shard_fault" \0 topic \0 u16be partition -> struct fsm_shard_fault as MessagePack */
#include "base/fault.h"
#include "codec/utf8.h"
#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/topics/topics_internal.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/workers_internal.h"

#define FAULTS STR_LIT("shard_fault")
#define TRIED_BYTES 1024 /* at least 16 ids */

bool fsm_topic_is_stateless(struct store_txn *txn, struct str topic)
{
	struct fsm_topic t;
	struct str row;
	return topic.len > 0 && topic.len <= TOPIC_STORED_NAME_MAX && store_get(txn, STORE_X_TOPIC, topic, &row) == 0 &&
	       packed_read_topic(row, &t) && t.stateless;
}

bool fsm_any_topic_is_stateless(struct store_txn *txn, struct str topics)
{
	struct fsm_served_iter it = { .txn = txn, .topics = topics };
	const bool is_found = fsm_served_next(&it, &(struct fsm_topic){ 0 });
	fsm_served_close(&it);
	return is_found;
}

struct fsm_owner fsm_shard_owner(struct store_txn *txn, struct str topic, uint32_t partition)
{
	struct fsm_owner o = { .owner = STR_LIT(""), .target = STR_LIT("") };
	struct fsm_topic t;
	if (fsm_get_topic(txn, topic, &t) == 0 && t.stateless && partition < t.partition_count)
		fsm_topic_owner(&t, partition, &o);
	return o;
}

int fsm_count_stored_moves(struct store_txn *txn, uint64_t *out)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	struct str topic = STR_LIT("");
	bool is_stateless = false;
	int rc = fsm_moves_open(&it, txn, NULL);
	*out = 0;
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0) {
		is_stateless = str_eq(topic, at.topic) ? is_stateless : fsm_topic_is_stateless(txn, at.topic);
		topic = at.topic;
		*out += !is_stateless;
	}
	fsm_place_close(&it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int shard_refuse(struct apply *a, struct str topic)
{
	return fsm_topic_is_stateless(a->txn, topic) ? FSM_STATELESS : 0;
}

int shard_check_receiver(struct apply *a, struct str topic, struct str id)
{
	struct str topics;
	if (!fsm_topic_is_stateless(a->txn, topic))
		return worker_refuse(a, id);
	const int rc = worker_get_topics(a->txn, id, &topics);
	if (rc || fsm_topics_match(topics, topic))
		return rc;
	fsm_set_hint(a, id);
	return FSM_NOT_SERVED;
}

/* ---- Failures ---- */

static const struct field fault_fields[] = {
	FIELD(STR, fsm_shard_fault, worker, "worker", 0),
	FIELD(STR, fsm_shard_fault, reason, "reason", 0),
	FIELD(U64, fsm_shard_fault, steady_ms, "steady_ms", 0),
	FIELD(STR, fsm_shard_fault, tried, "tried", 0),
	FIELD(U64, fsm_shard_fault, tried_since_ms, "tried_since_ms", 0),
	FIELD(STR, fsm_shard_fault, blamed, "blamed", 0),
};
static const struct record_type fault_type = RECORD_TYPE("shard fault", fsm_shard_fault, fault_fields);

bool fsm_get_shard_fault(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t steady_ms,
                         struct fsm_shard_fault *out)
{
	uint8_t key[STORE_KEY_MAX];
	return worker_row_get(txn, key_held(key, FAULTS, topic, partition), &fault_type, out) == 0 &&
	       steady_ms < out->steady_ms + FSM_SHARD_FAULT_MS;
}

bool fsm_shard_has_tried(const struct fsm_shard_fault *fault, struct str worker)
{
	return fault->tried.len >= TRIED_BYTES || fsm_names_contain(fault->tried, worker);
}

bool fsm_shard_was_given_up_by(const struct fsm_shard_fault *fault, struct str worker)
{
	return str_eq(fault->worker, worker) || fsm_names_contain(fault->tried, worker);
}

int fsm_shard_faults_open(struct fsm_place_iter *it, struct store_txn *txn)
{
	return place_prefix_open(it, txn, STORE_X_STATE, FAULTS, NULL);
}

static int store_fault(struct apply *a, const struct place *p, struct str worker, struct str reason)
{
	uint8_t key[STORE_KEY_MAX];
	const uint64_t now_ms = steady_time_of(a);
	struct fsm_shard_fault f;
	if (!fsm_get_shard_fault(a->txn, p->topic, p->partition, now_ms, &f) ||
	    now_ms >= f.tried_since_ms + FSM_SHARD_FAULT_MS)
		f = (struct fsm_shard_fault){ .tried = worker, .tried_since_ms = now_ms };
	if (fsm_shard_has_tried(&f, worker))
		f.blamed = worker;
	else
		f.tried = str_of(arena_printf(a->arena, STR_FMT "," STR_FMT, STR_ARG(f.tried), STR_ARG(worker)));
	f.worker = worker;
	f.reason = reason;
	f.steady_ms = now_ms;
	return worker_row_put(a, key_held(key, FAULTS, p->topic, p->partition), &fault_type, &f);
}

static int record_fault(struct apply *a, const struct place *p, struct str reason)
{
	if (fsm_topic_is_stopped(a->txn, p->topic))
		return 0;
	int rc = store_fault(a, p, p->owner, reason);
	if (rc == 0)
		rc = failures_record(a, p, FSM_FAILURE_ERROR);
	if (rc == 0)
		rc = restarts_on_failure(a, p->topic, p->partition, p->owner, reason);
	if (rc || fsm_shard_is_blamed(a->txn, p->topic, p->partition))
		return rc;
	return worker_on_failed_start(a, p->owner);
}

int shard_fail_warmup(struct apply *a, const struct place *p, struct str reason)
{
	struct place aborted = *p;
	struct entry_cause *entry;
	aborted.target = STR_LIT("");
	int rc = cause_of_entry(a, FSM_EFFECT_MOVE_ABORTED, &entry);
	if (rc)
		return rc;
	entry->cause.agent = FSM_BY_CORE; /* The heartbeat's user has asked for nothing. */
	(void)utf8_copy_clean(entry->cause.name, sizeof(entry->cause.name), STR_LIT("a failed warm-up"));
	rc = place_store(a, p, &aborted);
	if (rc || fsm_topic_is_stopped(a->txn, p->topic))
		return rc;
	rc = store_fault(a, p, p->target, reason);
	if (rc == 0)
		rc = failures_record_warmup(a, p);
	if (rc || fsm_shard_is_blamed(a->txn, p->topic, p->partition))
		return rc;
	return worker_on_failed_start(a, p->target);
}

int shards_forget_failures(struct apply *a, struct str topic)
{
	uint8_t key[STORE_KEY_MAX];
	const struct str first = key_held(key, FAULTS, topic, 0);
	const int rc = failures_forget_topic(a, topic);
	return rc ? rc
	          : recovery_delete_prefix(a, STORE_X_STATE, (struct str){ first.p, first.len - sizeof(uint16_t) });
}

/* ---- Ownership ---- */

/* Without a successor, the shard waits for placement. */
static int pass_on(struct apply *a, const struct place *before, struct str successor)
{
	struct place now = *before;
	uint64_t token = fsm_log_epoch(&before->set);
	int rc = successor.len ? tokens_next_for_shard(a, &token) : 0;
	if (rc == 0)
		rc = run_begin(a, before, successor);
	if (rc == 0)
		rc = failures_on_new_owner(a, before, successor);
	now.owner = successor;
	now.target = STR_LIT("");
	now.set.epoch = token - 1;
	if (rc == 0)
		rc = place_store(a, before, &now);
	if (rc == 0)
		rc = growth_on_new_token(a, before->topic, before->partition);
	if (rc == 0)
		rc = stops_on_new_token(a, before->topic, before->partition);
	return rc || successor.len == 0 ? rc : restarts_on_run(a, before->topic, before->partition);
}

int shard_place(struct apply *a, const struct cmd_partition_place *c)
{
	struct place p;
	/* A test cluster can be the copy of one whose stopped topic still has shards to end. */
	const bool is_stopped = fsm_topic_is_stopped(a->txn, c->topic);
	int rc = is_stopped && !a->describes_workers ? FSM_STOPPED : shard_check_receiver(a, c->topic, c->owner_id);
	if (rc == 0)
		rc = rollback_check(a);
	if (rc == 0 && fsm_is_fenced(a->txn, c->topic))
		rc = FSM_LEASE_ACTIVE;
	if (rc == 0)
		rc = place_load(a, c->topic, c->partition, &p);
	if (rc != ERR_NOTFOUND)
		return rc ? rc : FSM_PARTITION_ASSIGNED;
	if (is_judging(a))
		return 0;
	rc = pass_on(a, &p, c->owner_id);
	return rc || !is_stopped ? rc : shard_recall(a, c->topic, p.partition, c->owner_id);
}

/* A target that has begun to leave would only pass the shard on again. */
static int release(struct apply *a, const struct place *p, enum release_cause cause)
{
	struct member target = { .draining = true };
	int rc = returns_on_release(a, p, cause);
	if (rc == 0 && p->target.len && !fsm_topic_is_stopped(a->txn, p->topic))
		rc = member_load(a, p->target, &target);
	return rc ? rc : pass_on(a, p, target.draining ? STR_LIT("") : p->target);
}

/* A shard that has stopped only for a growth or a restart stays on its worker, which may have its files and caches. */
static bool stays_with_owner(struct store_txn *txn, const struct place *p)
{
	struct fsm_outdated_shard outdated;
	struct fsm_worker owner;
	const bool starts_again = fsm_get_outdated_shard(txn, p->topic, p->partition, &outdated) == 0 ||
	                          fsm_shard_is_recalled(txn, p->topic, p->partition, NULL);
	return p->target.len == 0 && starts_again && !fsm_topic_is_stopped(txn, p->topic) &&
	       fsm_worker_serves(txn, p->owner, p->topic) && fsm_get_worker(txn, p->owner, &owner) == 0 &&
	       !owner.is_leaving;
}

static int release_one(struct apply *a, struct str id, const struct shard_release *r)
{
	struct place p;
	int rc = rule_stored_topic_name(r->topic) ? endings_on_release(a, id, r) : ERR_NOTFOUND;
	if (rc == 0)
		rc = place_load(a, r->topic, r->partition, &p);
	if (rc || !str_eq(p.owner, id) || (fsm_log_epoch(&p.set) != r->token && !SIM_FAULT("release-ignores-token")))
		return rc == ERR_NOTFOUND ? 0 : rc;
	if (r->error.len == 0 && stays_with_owner(a->txn, &p))
		return pass_on(a, &p, p.owner);
	if (r->error.len > 0 && r->error.len <= FAULT_REASON_MAX)
		rc = record_fault(a, &p, r->error);
	return rc ? rc : release(a, &p, r->error.len > 0 ? RELEASE_FAILED : RELEASE_REPORTED);
}

int shards_release(struct apply *a, struct str id, const struct record_list *released)
{
	const struct shard_release *items = released->items;
	int rc = 0;
	a->places_follow = true;
	for (size_t i = 0; rc == 0 && i < released->count; i++)
		rc = release_one(a, id, &items[i]);
	a->places_follow = false;
	return rc ? rc : places_flush(a);
}

static int load_first_held(struct apply *a, struct str id, struct place *out)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	int rc = fsm_held_open(&it, a->txn, id, NULL);
	if (rc == 0)
		rc = fsm_place_next(&it, &at);
	if (rc == 0)
		at.topic = arena_str(a->arena, at.topic);
	fsm_place_close(&it);
	return rc ? rc : place_load(a, at.topic, at.partition, out);
}

static int release_from_gone(struct apply *a, const struct place *p, bool has_expired)
{
	int rc = has_expired ? failures_record(a, p, FSM_FAILURE_EXPIRY) : 0;
	if (rc == 0 && has_expired)
		rc = restarts_on_failure(a, p->topic, p->partition, p->owner, STR_LIT("the worker lost its lease"));
	return rc ? rc : release(a, p, RELEASE_WORKER_GONE);
}

int shards_release_all(struct apply *a, struct str id, bool has_expired)
{
	struct place p;
	int rc = 0;
	a->places_follow = true;
	while (rc == 0 && (rc = load_first_held(a, id, &p)) == 0) {
		struct place aborted = p;
		aborted.target = STR_LIT("");
		replicas_drop(&aborted.set, id); /* A worker is never a replica, but this loop must end in any state. */
		rc = str_eq(p.owner, id) ? release_from_gone(a, &p, has_expired) : place_store(a, &p, &aborted);
	}
	a->places_follow = false;
	return rc == ERR_NOTFOUND ? places_flush(a) : rc;
}

static int fence_owners(struct apply *a, struct str topic)
{
	struct packed packed;
	uint64_t lease_ms = 0;
	int rc = packed_load(a, topic, &packed);
	for (uint32_t p = 0; rc == 0 && p < packed.count; p++) {
		struct fsm_broker b;
		rc = fsm_get_broker(a->txn, packed.slots[p].owner, &b);
		lease_ms = b.lease.ms > lease_ms ? b.lease.ms : lease_ms;
		lease_ms = b.longer.ms > lease_ms ? b.longer.ms : lease_ms;
	}
	return rc ? rc : fence_add(a, topic, lease_ms);
}

/* The workers of a test cluster release only the shards of topics that exist. */
int shards_on_topic_deleted(struct apply *a, struct str topic)
{
	int rc = 0;
	if (!fsm_topic_is_stateless(a->txn, topic))
		return 0;
	if (format_of(a) < FSM_FORMAT_9 || a->describes_workers)
		rc = fence_owners(a, topic);
	else if (!SIM_FAULT("delete-forgets-leases"))
		rc = endings_begin(a, topic);
	if (rc == 0)
		rc = runs_forget_topic(a, topic);
	if (rc == 0)
		rc = returns_forget_topic(a, topic);
	if (rc == 0)
		rc = growth_forget_topic(a, topic);
	if (rc == 0)
		rc = stops_forget_topic(a, topic);
	if (rc == 0)
		rc = restarts_forget_topic(a, topic);
	return rc ? rc : shards_forget_failures(a, topic);
}
