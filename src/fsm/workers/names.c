/* Carry what is known of an expired worker over to the next registrations of its name.
 *
 *   x_state   "worker_name" \0 name / user -> struct fsm_worker_name as MessagePack */
#include "fsm/workers/names.h"

#include <ctype.h>
#include <stdio.h>

#include "fsm/members/maintenance.h"
#include "fsm/members/members_internal.h"
#include "fsm/serving/serving_internal.h"
#include "fsm/workers/workers_internal.h"

#define KIND STR_LIT("worker_name")
#define LOST_BYTES_MAX 32768 /* Each expiry rewrites the list. Any further workers of one name are not awaited. */
#define LOST_FIXED_BYTES 32  /* about what a lost worker takes besides its topics and tags */

static const struct field lost_fields[] = {
	FIELD(U64, fsm_lost_worker, expired_ms, "expired_ms", 0),
	FIELD(U64, fsm_lost_worker, registration, "registration", 0),
	FIELD(U64, fsm_lost_worker, heard_index, "heard_index", 0),
	FIELD(STR, fsm_lost_worker, topics, "topics", 0),
	FIELD(STR, fsm_lost_worker, tags, "tags", 0),
};
static const struct record_type fsm_lost_worker_type = RECORD_TYPE("lost worker", fsm_lost_worker, lost_fields);

static const struct field name_fields[] = {
	FIELD_SUB(RECORD, fsm_worker_name, login, "login", 0, broker_login),
	FIELD(STR, fsm_worker_name, topics, "topics", 0),
	FIELD(U64, fsm_worker_name, expired_ms, "expired_ms", 0),
	FIELD(U64, fsm_worker_name, heard_index, "heard_index", 0),
	FIELD(BOOL, fsm_worker_name, has_returned, "returned", 0),
	FIELD(U32, fsm_worker_name, expiries, "expiries", 0),
	FIELD(U32, fsm_worker_name, failures, "failures", 0),
	FIELD(U64, fsm_worker_name, failed_index, "failed_index", 0),
	FIELD(STR, fsm_worker_name, labels, "labels", FIELD_OMITEMPTY),
	FIELD(BOOL, fsm_worker_name, cordoned, "cordoned", 0),
	FIELD_SUB(RECORD, fsm_worker_name, maintenance, "maintenance", 0, maintenance),
	FIELD_SUB(RECORD_LIST, fsm_worker_name, lost, "lost", FIELD_OMITEMPTY | FIELD_ADDED, fsm_lost_worker),
};
static const struct record_type name_type = RECORD_TYPE("worker name", fsm_worker_name, name_fields);

/* A server always appends the digits. An id without them comes from a spec, and is its own name. */
struct str fsm_worker_name_of(struct str id)
{
	if (id.len <= WORKER_ID_DIGITS + 1)
		return id;
	const struct str name = { id.p, id.len - WORKER_ID_DIGITS - 1 };
	for (size_t i = name.len + 1; i < id.len; i++)
		if (!isxdigit((unsigned char)id.p[i]))
			return id;
	return id.p[name.len] == '-' ? name : id;
}

static int get_login(struct store_txn *txn, struct str id, struct broker_login *out)
{
	const int rc = fsm_get_login(txn, id, out);
	if (rc)
		*out = (struct broker_login){ .member = id, .username = STR_LIT("") };
	return rc == ERR_NOTFOUND ? 0 : rc;
}

struct str fsm_worker_user(struct store_txn *txn, struct str id)
{
	struct broker_login login;
	(void)get_login(txn, id, &login);
	return login.username;
}

bool fsm_worker_has_identity(struct store_txn *txn, struct str id, struct str name, struct str user)
{
	return str_eq(fsm_worker_name_of(id), name) && str_eq(fsm_worker_user(txn, id), user);
}

int fsm_next_worker_named(struct store_txn *txn, struct str name, struct str *id)
{
	char bytes[MEMBER_ID_MAX + 2];
	const int len = snprintf(bytes, sizeof(bytes), STR_FMT "-", STR_ARG(name));
	const struct str prefix = { bytes, (size_t)len };
	if (prefix.len >= sizeof(bytes))
		return ERR_NOTFOUND;
	if (!id->p && str_eq(fsm_worker_name_of(name), name) && fsm_is_worker(txn, name)) {
		*id = name;
		return 0;
	}
	for (;;) {
		const int rc = store_find(txn, STORE_MEMBERS, id->p ? *id : prefix, true, id, NULL);
		if (rc || !str_starts(*id, prefix))
			return rc ? rc : ERR_NOTFOUND;
		if (str_eq(fsm_worker_name_of(*id), name) && fsm_is_worker(txn, *id))
			return 0;
	}
}

/* The key of a registered worker's name, in the arena. */
static int load_key(struct apply *a, struct str id, struct str *out)
{
	uint8_t key[STORE_KEY_MAX];
	struct broker_login login;
	const struct str name = fsm_worker_name_of(id);
	const int rc = get_login(a->txn, id, &login);
	const char *text = arena_printf(a->arena, STR_FMT "/%.*s", STR_ARG(name),
	                                (int)(login.username.len < USER_NAME_MAX ? login.username.len : USER_NAME_MAX),
	                                login.username.p);
	*out = arena_str(a->arena, key_pair(key, KIND, str_of(text)));
	return rc;
}

/* Into the arena. ERR_NOTFOUND: the name is not remembered. */
static int load_name(struct apply *a, struct str key, struct fsm_worker_name *out)
{
	struct str row;
	struct err e;
	const int rc = fsm_get_copy(a, STORE_X_STATE, key, &row);
	return rc ? rc : record_read_mp_extensible(&name_type, row.p, row.len, a->arena, out, &e);
}

/* ---- A name returns ---- */

/* Whatever an operator has already set on the new registration stays. */
static int inherit_settings(struct apply *a, struct str id, const struct fsm_worker_name *name)
{
	struct member_row row;
	int rc = member_row_load(a, id, &row);
	if (rc)
		return rc;
	row.cordoned |= name->cordoned;
	if (row.labels.len == 0 && name->labels.len > 0)
		row.labels = name->labels;
	fsm_note(a, FSM_DOMAIN_MEMBERS, id, FSM_OP_PUT);
	rc = member_row_store(a, id, &row);
	if (rc == 0 && name->maintenance.deadline_ms && !fsm_has_maintenance(a->txn, id))
		rc = maintenance_store(a, id, &name->maintenance);
	return rc;
}

/* The delay runs from the worker's first heartbeat, because it tests how long this registration lives. */
static int start_delay(struct apply *a, struct str id, uint64_t since_ms, uint32_t failures)
{
	struct fsm_observed o;
	int rc = observed_load(a, id, &o);
	if (rc || o.failures >= failures)
		return rc;
	rc = observed_start_delay(a, id, failures);
	if (rc == 0)
		rc = observed_load(a, id, &o);
	o.failed_ms = since_ms;
	return rc ? rc : observed_store(a, id, &o);
}

int names_on_return(struct apply *a, struct str id, uint64_t since_ms)
{
	struct fsm_worker_name name;
	struct str key;
	int rc = load_key(a, id, &key);
	if (rc == 0)
		rc = load_name(a, key, &name);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	rc = start_delay(a, id, since_ms, name.failures);
	if (rc || name.has_returned)
		return rc;
	name.has_returned = true;
	/* Workers without a name of their own have nothing to do with each other. */
	if (!str_is(fsm_worker_name_of(id), WORKER_DEFAULT_NAME))
		rc = inherit_settings(a, id, &name);
	return rc ? rc : worker_row_put(a, key, &name_type, &name);
}

/* ---- A worker expires ---- */

/* The delay grows only if it has proved too short: the worker was delayed for the last failure, and still took shards
 * with it. So it does not keep growing in a fast crash loop. A worker that is restarted at once registers before that
 * failure is counted, and was delayed only if it was still alive then. */
static void count_expiry(struct apply *a, struct fsm_worker_name *name, const struct fsm_member_extra *x)
{
	const bool is_successor = x->broker.registration > name->heard_index;
	const bool was_delayed = (is_successor ? x->broker.lease.from : x->broker.registration) > name->failed_index;
	if (is_successor)
		name->expiries++;
	if (name->failures == 0 || (x->counts.owned > 0 && was_delayed)) {
		name->failures++;
		name->failed_index = a->index;
	}
}

/* Two workers that never ran at the same time are one process that has restarted. They can expire in either order. */
static bool is_restart(const struct fsm_lost_worker *x, const struct fsm_lost_worker *y)
{
	return str_eq(x->topics, y->topics) && (x->registration > y->heard_index || y->registration > x->heard_index);
}

/* A restarted worker is listed once, or a crash loop would look like the loss of many. One that takes no shards is not
 * worth waiting for. */
static struct record_list list_lost(struct apply *a, struct record_list earlier, const struct fsm_member_extra *x)
{
	struct fsm_lost_worker last = { steady_time_of(a), x->broker.registration, x->broker.lease.from, x->topics,
		                        x->tags };
	struct fsm_lost_worker *lost = arena_alloc(a->arena, (earlier.count + 1) * sizeof(*lost));
	const struct fsm_lost_worker *items = earlier.items;
	size_t count = 0, bytes = 0;
	bool is_merged = false;
	for (size_t i = 0; i < earlier.count; i++) {
		const struct fsm_lost_worker *w = &items[i];
		if (w->expired_ms + FSM_SAME_OUTAGE_MS <= last.expired_ms)
			continue;
		if (is_merged || !is_restart(w, &last)) {
			lost[count++] = *w;
			bytes += LOST_FIXED_BYTES + w->topics.len + w->tags.len;
			continue;
		}
		is_merged = true;
		if (w->registration > last.registration) {
			last.registration = w->registration;
			last.heard_index = w->heard_index;
		}
	}
	if (!x->cordoned && !x->maintenance.deadline_ms && bytes < LOST_BYTES_MAX)
		lost[count++] = last;
	return (struct record_list){ lost, count };
}

static int remember(struct apply *a, struct str key, struct str id, const struct fsm_member_extra *x)
{
	struct fsm_worker_name name = { 0 };
	int rc = load_name(a, key, &name);
	if (rc == 0 || rc == ERR_NOTFOUND)
		rc = get_login(a->txn, id, &name.login);
	if (rc)
		return rc;
	count_expiry(a, &name, x);
	if (format_of(a) >= FSM_FORMAT_9)
		name.lost = list_lost(a, name.lost, x);
	name.topics = x->topics;
	name.expired_ms = steady_time_of(a);
	name.heard_index = x->broker.lease.from;
	name.has_returned = false;
	name.labels = str_is(x->labels, "{}") ? STR_LIT("") : x->labels;
	name.cordoned = x->cordoned;
	name.maintenance = x->maintenance;
	return worker_row_put(a, key, &name_type, &name);
}

/* A crashed worker is usually restarted long before its lease runs out. Its new registrations are those since its last
 * heartbeat; a namesake that ran beside it is another process. */
static int visit_namesake(struct apply *a, struct str id, struct str expired_key, raft_index heard_index)
{
	struct fsm_member_extra x;
	struct str key;
	int rc = fsm_get_member_extra(a->txn, id, &x);
	if (rc || x.worker.readiness == FSM_WORKER_UNKNOWN || x.broker.registration <= heard_index)
		return rc;
	rc = load_key(a, id, &key);
	return rc || !str_eq(key, expired_key) ? rc : names_on_return(a, id, x.worker.since_ms);
}

int names_on_expiry(struct apply *a, struct str id)
{
	const struct str name = fsm_worker_name_of(id);
	struct fsm_member_extra x;
	struct str key, other = name;
	int rc = fsm_get_member_extra(a->txn, id, &x);
	/* Without any heartbeat, the response to the registration was probably lost. That is no crash. */
	if (rc || x.worker.readiness == FSM_WORKER_UNKNOWN)
		return rc;
	rc = load_key(a, id, &key);
	if (rc == 0)
		rc = remember(a, key, id, &x);
	while (rc == 0 && (rc = store_find(a->txn, STORE_MEMBERS, other, true, &other, NULL)) == 0 &&
	       str_starts(other, name)) {
		other = arena_str(a->arena, other); /* Copy first: a write invalidates LMDB pointers. */
		rc = visit_namesake(a, other, key, x.broker.lease.from);
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* ---- Listing and forgetting ---- */

static int read_next_name(struct store_txn *txn, struct str *key, struct arena *arena, struct fsm_worker_name *out)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str prefix = key_pair(bytes, KIND, STR_LIT(""));
	struct str row;
	struct err e;
	const int rc = store_find(txn, STORE_X_STATE, key->p ? *key : prefix, true, key, &row);
	if (rc)
		return rc;
	if (!str_starts(*key, prefix))
		return ERR_NOTFOUND;
	return record_read_mp_extensible(&name_type, row.p, row.len, arena, out, &e);
}

int fsm_next_worker_name(struct store_txn *txn, struct str *key, struct fsm_worker_name *out)
{
	struct arena arena = { 0 };
	const int rc = read_next_name(txn, key, &arena, out);
	out->lost = (struct record_list){ 0 };
	arena_fini(&arena);
	return rc;
}

struct fsm_worker_names fsm_list_worker_names(struct store_txn *txn, struct arena *arena)
{
	struct fsm_worker_name name;
	struct buf list = { 0 };
	for (struct str key = { 0 }; read_next_name(txn, &key, arena, &name) == 0;)
		buf_put(&list, &name, sizeof(name));
	const struct fsm_worker_names names = { arena_dup(arena, list.data, list.len), list.len / sizeof(name) };
	buf_fini(&list);
	return names;
}

static int next_outdated(struct store_txn *txn, uint64_t steady_ms, struct str *key)
{
	struct fsm_worker_name name;
	int rc;
	do
		rc = fsm_next_worker_name(txn, key, &name);
	while (rc == 0 && steady_ms < name.expired_ms + FSM_WORKER_NAME_MS);
	return rc;
}

bool fsm_has_outdated_worker_name(struct store_txn *txn, uint64_t steady_ms)
{
	struct str key = { 0 };
	return next_outdated(txn, steady_ms, &key) == 0;
}

int names_forget_outdated(struct apply *a)
{
	struct str key = { 0 };
	int rc = 0;
	while (rc == 0 && (rc = next_outdated(a->txn, steady_time_of(a), &key)) == 0) {
		key = arena_str(a->arena, key);
		rc = fsm_del(a, STORE_X_STATE, key);
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}
