/* Remember the workers that shards have had to leave.
 *
 *   x_state   "shard_former" \0 topic \0 u16be partition -> struct former_owner as MessagePack
 *             "worker_probe" \0 id -> u64 index at which the worker was asked for a heartbeat, until it sends one */
#include "fsm/workers/returns.h"

#include "fsm/members/maintenance.h"
#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/workers/names.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers_internal.h"

#define FORMER STR_LIT("shard_former")
#define PROBE STR_LIT("worker_probe")

#define RECOVERED_MS 15000 /* A shard that has failed returns once it has run for this long. */
#define STABLE_MS 60000    /* A failure after a run of this length has nothing to do with the earlier ones. */

#define SAME_TIME_MS 30000 /* Failures of several shards within this time may have one cause. */
#define NEIGHBOURS 64      /* shards of the topic to look at for such failures */
#define WITNESSES 2        /* One shard with bad data fails wherever it is, and so shows nothing. */

/* Why the shard has left. These values are stored, and all but the first need format 7. */
enum departure {
	DEPARTURE_FORCED,         /* The worker stopped, expired, was drained or went into maintenance. */
	DEPARTURE_FAILED,         /* The shard failed there. That machine may be broken, so it does not return. */
	DEPARTURE_SHARED_FAILURE, /* It or its like failed on other workers too, so this one was not the cause. */
	DEPARTURE_SENT_BACK,      /* It has been moved back after that. If it fails there again, it stays away. */
};

struct former_owner {
	struct str name, user;
	uint32_t departure;
	uint64_t left_ms;                     /* steady time; after a failure, that of its last failure or start */
	raft_index registration, heard_index; /* The worker's registration, and its last heartbeat by then. */
};

static const struct field former_fields[] = {
	FIELD(STR, former_owner, name, "name", 0),
	FIELD(STR, former_owner, user, "user", FIELD_OMITEMPTY),
	FIELD(U64, former_owner, left_ms, "left_ms", 0),
	FIELD(U64, former_owner, registration, "registration", 0),
	FIELD(U64, former_owner, heard_index, "heard_index", 0),
	FIELD(U32, former_owner, departure, "departure", FIELD_OMITEMPTY | FIELD_ADDED),
};
static const struct record_type former_type = RECORD_TYPE("former owner", former_owner, former_fields);

static bool has_own_name(struct str id)
{
	return !str_is(fsm_worker_name_of(id), WORKER_DEFAULT_NAME);
}

static raft_index get_registration(struct store_txn *txn, struct str id)
{
	struct fsm_broker broker;
	return fsm_get_broker(txn, id, &broker) == 0 ? broker.registration : 0;
}

/* ---- Former owners ---- */

static bool get_former(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t steady_ms,
                       struct former_owner *out)
{
	uint8_t key[STORE_KEY_MAX];
	*out = (struct former_owner){ .user = STR_LIT("") };
	return worker_row_get(txn, key_held(key, FORMER, topic, partition), &former_type, out) == 0 &&
	       steady_ms < out->left_ms + FSM_FORMER_OWNER_MS;
}

static bool has_run_for(struct store_txn *txn, struct str topic, uint32_t partition, const struct former_owner *former,
                        uint64_t steady_ms, uint64_t duration_ms)
{
	return steady_ms >= former->left_ms + duration_ms && fsm_get_run(txn, topic, partition).state == SHARD_RUNNING;
}

struct str fsm_find_former_owner(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t steady_ms)
{
	struct former_owner former;
	struct str newest = STR_LIT("");
	raft_index newest_index = 0;
	if (!get_former(txn, topic, partition, steady_ms, &former) || former.departure == DEPARTURE_FAILED)
		return newest;
	/* Workers that share a name share a machine, so a shard on any of them is at home. */
	const struct str owner = fsm_shard_owner(txn, topic, partition).owner;
	if (fsm_worker_has_identity(txn, owner, former.name, former.user))
		return owner;
	/* A return while the outage lasts would fail, and count against the former owner. */
	if (former.departure != DEPARTURE_FORCED && owner.len > 0 &&
	    !has_run_for(txn, topic, partition, &former, steady_ms, RECOVERED_MS))
		return newest;
	for (struct str id = { 0 }; fsm_next_worker_named(txn, former.name, &id) == 0;) {
		const raft_index registration = get_registration(txn, id);
		/* A namesake that ran beside the former owner is another process, with shards of its own. */
		const bool has_returned = registration > former.heard_index || registration == former.registration;
		/* A machine may run one worker for each topic, all under its host name. */
		if (has_returned && registration > newest_index &&
		    fsm_worker_has_identity(txn, id, former.name, former.user) && fsm_worker_serves(txn, id, topic)) {
			newest = id;
			newest_index = registration;
		}
	}
	return newest;
}

static int is_being_emptied(struct apply *a, struct str id, bool *out)
{
	struct member member;
	const int rc = member_load(a, id, &member);
	*out = rc == 0 && (member.draining || fsm_has_maintenance(a->txn, id));
	return rc == FSM_MEMBER_NOT_FOUND ? 0 : rc;
}

static int put_former(struct apply *a, struct str topic, uint32_t partition, struct former_owner *former)
{
	uint8_t key[STORE_KEY_MAX];
	former->left_ms = steady_time_of(a);
	return worker_row_put(a, key_held(key, FORMER, topic, partition), &former_type, former);
}

static int forget_former(struct apply *a, struct str topic, uint32_t partition)
{
	uint8_t key[STORE_KEY_MAX];
	return fsm_del(a, STORE_X_STATE, key_held(key, FORMER, topic, partition));
}

/* Makes the present owner the former one. */
static int remember_owner(struct apply *a, const struct place *p, enum departure departure)
{
	struct fsm_broker owner;
	const int rc = fsm_get_broker(a->txn, p->owner, &owner);
	if (rc)
		return rc;
	if (!has_own_name(p->owner))
		return forget_former(a, p->topic, p->partition);
	struct former_owner former = { .name = fsm_worker_name_of(p->owner),
		                       .user = fsm_worker_user(a->txn, p->owner),
		                       .departure = departure,
		                       .registration = owner.registration,
		                       .heard_index = owner.lease.from };
	return put_former(a, p->topic, p->partition, &former);
}

int returns_on_state(struct apply *a, struct str topic, uint32_t partition, struct str owner, enum shard_state state)
{
	struct former_owner former;
	if (!get_former(a->txn, topic, partition, steady_time_of(a), &former) || former.departure == DEPARTURE_FORCED)
		return 0;
	const bool is_home = fsm_worker_has_identity(a->txn, owner, former.name, former.user);
	/* Where the shard has settled, it has left the earlier failures behind. */
	if (has_run_for(a->txn, topic, partition, &former, steady_time_of(a), STABLE_MS) &&
	    (is_home || former.departure == DEPARTURE_FAILED))
		return forget_former(a, topic, partition);
	if (state == SHARD_FAILED && !is_home && former.departure == DEPARTURE_FAILED)
		former.departure = DEPARTURE_SHARED_FAILURE;
	return put_former(a, topic, partition, &former);
}

int returns_on_shared_failure(struct apply *a, struct str topic, uint32_t partition)
{
	struct former_owner former;
	if (!get_former(a->txn, topic, partition, steady_time_of(a), &former) || former.departure != DEPARTURE_FAILED)
		return 0;
	former.departure = DEPARTURE_SHARED_FAILURE;
	return put_former(a, topic, partition, &former);
}

/* A shard that has been failing for long has a fault of its own. */
static bool fails_elsewhere(struct apply *a, struct str topic, uint32_t partition, struct str name)
{
	const struct str owner = fsm_shard_owner(a->txn, topic, partition).owner;
	struct fsm_shard_fault fault;
	if (fsm_get_shard_fault(a->txn, topic, partition, steady_time_of(a), &fault))
		return steady_time_of(a) < fault.tried_since_ms + SAME_TIME_MS &&
		       !str_eq(fsm_worker_name_of(fault.worker), name);
	return owner.len > 0 && fsm_get_run(a->txn, topic, partition).state == SHARD_FAILED &&
	       !str_eq(fsm_worker_name_of(owner), name);
}

/* A short outage can end before the shard has tried another worker. Other shards then show that it was shared.
 * Only logs of formats 7 and 8 need this guess. Since then, the liveness policy's verdict reports an outage. */
static enum departure classify_failure(struct apply *a, const struct place *p)
{
	struct fsm_topic t;
	unsigned witnesses = 0;
	if (format_of(a) >= FSM_FORMAT_9 || fsm_get_topic(a->txn, p->topic, &t) != 0)
		return DEPARTURE_FAILED;
	for (uint32_t i = 1; i < t.partition_count && i <= NEIGHBOURS && witnesses < WITNESSES; i++)
		witnesses +=
		    fails_elsewhere(a, p->topic, (p->partition + i) % t.partition_count, fsm_worker_name_of(p->owner));
	return witnesses == WITNESSES ? DEPARTURE_SHARED_FAILURE : DEPARTURE_FAILED;
}

static int on_failed_release(struct apply *a, const struct place *p)
{
	struct former_owner former;
	const int rc = returns_on_state(a, p->topic, p->partition, p->owner, SHARD_FAILED);
	if (rc)
		return rc;
	if (!get_former(a->txn, p->topic, p->partition, steady_time_of(a), &former))
		return remember_owner(a, p, classify_failure(a, p));
	if (!fsm_worker_has_identity(a->txn, p->owner, former.name, former.user) ||
	    former.departure == DEPARTURE_SHARED_FAILURE)
		return 0;
	if (former.departure == DEPARTURE_SENT_BACK)
		return forget_former(a, p->topic, p->partition);
	return remember_owner(a, p, classify_failure(a, p));
}

/* A shard keeps its former owner while it is a guest elsewhere, because in a rolling reboot its host stops next. It
 * forgets that owner when a policy or an operator moves it away from there, and it must not move back. A move in the
 * midst of an outage changes nothing, since the balance then only follows the shards that fail. */
int returns_on_release(struct apply *a, const struct place *p, enum release_cause cause)
{
	struct former_owner former;
	bool is_emptied = false;
	if (format_of(a) < FSM_FORMAT_6)
		return 0;
	if (cause == RELEASE_FAILED && format_of(a) >= FSM_FORMAT_7)
		return on_failed_release(a, p);
	const uint64_t now_ms = steady_time_of(a);
	const bool has_former = get_former(a->txn, p->topic, p->partition, now_ms, &former);
	const bool is_guest = has_former && !fsm_worker_has_identity(a->txn, p->owner, former.name, former.user);
	const bool is_in_outage = has_former && former.departure != DEPARTURE_FORCED &&
	                          !has_run_for(a->txn, p->topic, p->partition, &former, now_ms, RECOVERED_MS);
	if (is_guest && former.departure == DEPARTURE_SHARED_FAILURE && !is_in_outage &&
	    fsm_worker_has_identity(a->txn, p->target, former.name, former.user)) {
		former.departure = DEPARTURE_SENT_BACK;
		return put_former(a, p->topic, p->partition, &former);
	}
	if (is_guest && (former.departure != DEPARTURE_FAILED || is_in_outage))
		return 0;
	const int rc = is_being_emptied(a, p->owner, &is_emptied);
	if (rc)
		return rc;
	if (cause == RELEASE_WORKER_GONE || (cause == RELEASE_REPORTED && is_emptied))
		return remember_owner(a, p, DEPARTURE_FORCED);
	if (is_in_outage && former.departure != DEPARTURE_SENT_BACK)
		return 0;
	if (format_of(a) >= FSM_FORMAT_7 && !is_in_outage &&
	    fsm_get_run(a->txn, p->topic, p->partition).state == SHARD_FAILED)
		return remember_owner(a, p, classify_failure(a, p));
	return forget_former(a, p->topic, p->partition);
}

int returns_forget_topic(struct apply *a, struct str topic)
{
	uint8_t key[STORE_KEY_MAX];
	const struct str first = key_held(key, FORMER, topic, 0);
	return recovery_delete_prefix(a, STORE_X_STATE, (struct str){ first.p, first.len - sizeof(uint16_t) });
}

/* ---- A restart that overtakes the end of the old lease ---- */

static raft_index get_probe(struct store_txn *txn, struct str id)
{
	uint8_t key[STORE_KEY_MAX];
	struct str row;
	if (store_get(txn, STORE_X_STATE, key_pair(key, PROBE, id), &row) != 0 || row.len != sizeof(raft_index))
		return 0;
	return get_le64(row.p);
}

static bool is_predecessor(struct store_txn *txn, struct str other, struct str id)
{
	struct fsm_member_counts counts;
	return get_registration(txn, other) < get_registration(txn, id) &&
	       fsm_worker_has_identity(txn, other, fsm_worker_name_of(id), fsm_worker_user(txn, id)) &&
	       fsm_get_member_counts(txn, other, &counts) == 0 && counts.owned > 0;
}

/* Only a heartbeat tells a namesake that runs beside the new worker from one that has crashed. A new version makes a
 * live one send it at once. */
int returns_probe_predecessors(struct apply *a, struct str id)
{
	uint8_t key[STORE_KEY_MAX];
	char row[sizeof(raft_index)];
	struct str other = { 0 };
	int rc = 0;
	if (format_of(a) < FSM_FORMAT_6 || !has_own_name(id))
		return 0;
	put_le64(row, a->index);
	while (rc == 0 && (rc = fsm_next_worker_named(a->txn, fsm_worker_name_of(id), &other)) == 0) {
		other = arena_str(a->arena, other); /* Copy first: a write invalidates LMDB pointers. */
		if (!is_predecessor(a->txn, other, id))
			continue;
		rc = fsm_put(a, STORE_X_STATE, key_pair(key, PROBE, other), (struct str){ row, sizeof(row) }, 0);
		if (rc == 0)
			rc = broker_note_revoked(a, other);
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int returns_end_probe(struct apply *a, struct str id)
{
	uint8_t key[STORE_KEY_MAX];
	if (!get_probe(a->txn, id))
		return 0;
	fsm_note(a, FSM_DOMAIN_MEMBERS, id, FSM_OP_PUT); /* This wakes the rebalance. */
	return fsm_del(a, STORE_X_STATE, key_pair(key, PROBE, id));
}

bool fsm_worker_awaits_predecessor(struct store_txn *txn, struct str id)
{
	if (!has_own_name(id))
		return false;
	for (struct str other = { 0 }; fsm_next_worker_named(txn, fsm_worker_name_of(id), &other) == 0;) {
		struct fsm_broker broker;
		if (get_probe(txn, other) && is_predecessor(txn, other, id) &&
		    fsm_get_broker(txn, other, &broker) == 0 && broker.lease.from < get_registration(txn, id))
			return true;
	}
	return false;
}
