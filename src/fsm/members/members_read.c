#include "fsm/members/members.h"

#include <assert.h>
#include <string.h>

#include "base/mem.h"
#include "fsm/formats.h"
#include "fsm/members/maintenance.h"
#include "fsm/members/members_internal.h"
#include "fsm/members/pools.h"
#include "fsm/serving/serving.h"
#include "fsm/serving/withheld.h"
#include "fsm/workers/workers_internal.h"

/* ---- single rows ---- */

const char *fsm_member_kind_name(enum fsm_member_kind k)
{
	return k == FSM_KIND_WORKER   ? MEMBER_KIND_WORKER
	       : k == FSM_KIND_BROKER ? MEMBER_KIND_BROKER
	                              : MEMBER_KIND_SERVER;
}

int fsm_get_member_record(struct store_txn *txn, struct str id, struct str *record)
{
	return store_get(txn, STORE_MEMBERS, id, record);
}

static int get_member_row(struct store_txn *txn, struct str id, struct member_row *out)
{
	struct str v;
	const int rc = store_get(txn, STORE_X_MEMBER, id, &v);
	*out = member_row_default;
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	return member_row_decode(v, out) ? 0 : ERR_CORRUPT;
}

int fsm_get_member_counts(struct store_txn *txn, struct str id, struct fsm_member_counts *out)
{
	struct member_row row;
	const int rc = get_member_row(txn, id, &row);
	*out = row.counts;
	return rc;
}

int fsm_get_member_extra(struct store_txn *txn, struct str id, struct fsm_member_extra *out)
{
	struct member_row row;
	int rc = get_member_row(txn, id, &row);
	if (rc)
		return rc;
	*out = (struct fsm_member_extra){
		.kind = row.kind,
		.placeable = row.offers && !row.cordoned,
		.offers = row.offers,
		.cordoned = row.cordoned,
		.tags = row.tags.len ? row.tags : STR_LIT("{}"),
		.labels = row.labels.len ? row.labels : STR_LIT("{}"),
		.session = row.session,
		.store_id = row.store_id,
		.counts = row.counts,
	};
	rc = fsm_get_broker(txn, id, &out->broker);
	/* The server stays alive when the broker beside it is down, but could not serve a new partition. */
	if (out->broker.beside && out->broker.status != FSM_BROKER_ACTIVE)
		out->placeable = false;
	if (rc == 0 && row.kind == FSM_KIND_WORKER)
		rc = worker_get_topics(txn, id, &out->topics);
	if (rc == 0 && row.kind == FSM_KIND_WORKER)
		rc = fsm_get_worker(txn, id, &out->worker);
	if (rc == 0)
		rc = fsm_get_observed(txn, id, &out->observed);
	if (out->observed.reason.len || (out->observed.marks & (MARK_NO_LEASE | MARK_UNRESPONSIVE)))
		out->placeable = false;
	out->awaits_verdict = row.kind == FSM_KIND_BROKER && out->broker.status == FSM_BROKER_STOPPED &&
	                      !out->observed.liveness.is_given_up && fsm_get_format(txn) >= FSM_FORMAT_6;
	if (rc == 0)
		rc = fsm_get_maintenance(txn, id, &out->maintenance);
	if (out->maintenance.deadline_ms)
		out->placeable = false;
	out->last_resort = out->placeable && fsm_withholds(&out->observed, WITHHOLD_WORK);
	out->placeable = out->placeable && !out->last_resort;
	return rc;
}

static void write_observed(struct json_writer *w, const struct fsm_member_extra *x, bool alive)
{
	const struct fsm_member m = { .kind = x->kind,
		                      .alive = alive,
		                      .broker_status = x->broker.status,
		                      .registration = x->broker.registration,
		                      .observed = x->observed };
	const struct fsm_fault fault = fsm_member_fault(&m);
	if (alive || fault.cause != FSM_FAULT_DOWN) /* "dead" says it all. */
		fsm_write_fault(w, fault);
	if (x->observed.failures)
		json_field_u64(w, "failures", x->observed.failures);
	if (x->observed.failure.len)
		json_field_str(w, "last_failure", x->observed.failure);
	if (x->observed.marks & MARK_DELAYED)
		json_field_bool(w, "delayed", true);
	if (x->observed.marks & MARK_AVOIDED)
		json_field_bool(w, "avoided", true);
	fsm_write_withheld(w, &x->observed);
	if (x->observed.liveness.reason.len)
		json_field_str(w, "liveness_reason", x->observed.liveness.reason);
	if (x->observed.liveness.rule.len)
		json_field_str(w, "liveness_rule", x->observed.liveness.rule);
	if (x->awaits_verdict)
		json_field_bool(w, "awaits_verdict", true);
	if (x->observed.prompt)
		json_field_u64(w, "prompt", x->observed.prompt);
}

static void write_topics(struct json_writer *w, struct str topics)
{
	json_key(w, "topics");
	json_begin_array(w);
	for (struct str name; fsm_names_next(&topics, &name);)
		json_put_str(w, name);
	json_end_array(w);
}

void fsm_write_member_extra(struct json_writer *w, const struct fsm_member_extra *x, bool alive)
{
	static const char *const statuses[] = { "active", "silent", "stopped" };
	json_field_cstr(w, "kind", fsm_member_kind_name(x->kind));
	json_field_bool(w, "placeable", x->placeable);
	json_key(w, "tags");
	json_put_raw(w, x->tags);
	json_key(w, "labels");
	json_put_raw(w, x->labels);
	if (x->topics.len > 0)
		write_topics(w, x->topics);
	if (x->store_id.len > 0)
		json_field_str(w, "store_id", x->store_id);
	if (x->broker.features)
		broker_features_write(w, x->broker.features);
	if (x->broker.beside)
		json_field_cstr(w, "broker_status", statuses[x->broker.status]);
	write_observed(w, x, alive);
	if (x->cordoned)
		json_field_bool(w, "cordoned", true);
	fsm_write_maintenance(w, &x->maintenance);
}

int fsm_get_tombstone(struct store_txn *txn, struct str id, int64_t *removed_at_s)
{
	struct removed_member r;
	struct str v;
	int rc = store_get(txn, STORE_REMOVED_MEMBERS, id, &v);
	if (rc || !removed_at_s)
		return rc;
	struct arena a = { 0 };
	rc = record_read_json(&removed_member_type, v, &a, &r, NULL, NULL) ? ERR_CORRUPT : 0;
	arena_fini(&a);
	if (rc == 0)
		*removed_at_s = r.removed_at;
	return rc;
}

int fsm_member_iter_open(struct fsm_member_iter *it, struct store_txn *txn, struct str after)
{
	*it = (struct fsm_member_iter){ .txn = txn, .after = after };
	return store_cursor_open(txn, STORE_MEMBERS, &it->cursor);
}

int fsm_member_iter_next(struct fsm_member_iter *it, struct str *id, struct str *record)
{
	int rc;
	if (it->started)
		return store_cursor_next(it->cursor, id, record);
	it->started = true;
	rc = store_cursor_seek(it->cursor, it->after, id, record);
	if (rc == 0 && it->after.len && str_eq(*id, it->after))
		rc = store_cursor_next(it->cursor, id, record);
	return rc;
}

void fsm_member_iter_close(struct fsm_member_iter *it)
{
	store_cursor_close(it->cursor);
	it->cursor = NULL;
}

/* ---- the table ---- */

struct members_table {
	struct fsm_members shown, workers;
	bool lacks_workers;
	_Atomic uint32_t refs;
	struct arena arena; /* rows and their strings */
};

static struct members_table *table_of(const struct fsm_members *m)
{
	return (struct members_table *)(uintptr_t)m; /* `shown` is the first member */
}

const struct fsm_members *members_ref(const struct fsm_members *m)
{
	atomic_fetch_add(&table_of(m)->refs, 1);
	return m;
}

void fsm_members_unref(const struct fsm_members *m)
{
	if (!m)
		return;
	struct members_table *t = table_of(m);
	if (atomic_fetch_sub(&t->refs, 1) > 1)
		return;
	arena_fini(&t->arena);
	mem_free(t);
}

static const struct fsm_member **find_slot(const struct fsm_members *m, struct str id)
{
	size_t at = fsm_hash(id) & m->hash_mask;
	while (m->by_hash[at] && !str_eq(m->by_hash[at]->id, id))
		at = (at + 1) & m->hash_mask;
	return &m->by_hash[at];
}

const struct fsm_member *fsm_members_find(const struct fsm_members *m, struct str id)
{
	if (m->by_hash)
		return *find_slot(m, id);
	for (size_t i = 0; i < m->count; i++)
		if (str_eq(m->rows[i].id, id))
			return &m->rows[i];
	return NULL;
}

const struct fsm_member *fsm_members_find_any(const struct fsm_members *m, struct str id)
{
	const struct fsm_member *found = fsm_members_find(m, id);
	return found || !m->workers ? found : fsm_members_find(m->workers, id);
}

const struct fsm_member *fsm_members_next(const struct fsm_members *table, const struct fsm_member *previous)
{
	if (previous && previous->kind == FSM_KIND_WORKER && table->workers)
		table = table->workers;
	const size_t next = previous ? (size_t)(previous - table->rows) + 1 : 0;
	if (next < table->count)
		return &table->rows[next];
	return table->workers && table->workers->count > 0 ? table->workers->rows : NULL;
}

bool fsm_has_broker(const struct fsm_members *table)
{
	for (size_t i = 0; i < table->count; i++) {
		if (table->rows[i].kind == FSM_KIND_BROKER || table->rows[i].registration)
			return true;
	}
	return false;
}

bool fsm_server_lacks_broker(const struct fsm_members *table, const struct fsm_member *m)
{
	return m->kind == FSM_KIND_SERVER && !m->registration && fsm_has_broker(table);
}

size_t fsm_members_position(const struct fsm_members *table, const struct fsm_member *m)
{
	if (m->kind == FSM_KIND_WORKER && table->workers)
		return table->count + (size_t)(m - table->workers->rows);
	return (size_t)(m - table->rows);
}

size_t fsm_members_total(const struct fsm_members *table)
{
	return table->count + (table->workers ? table->workers->count : 0);
}

int fsm_receiver_refusal(bool alive, bool draining, bool placeable)
{
	if (!alive)
		return FSM_TARGET_NOT_ALIVE;
	if (draining)
		return FSM_TARGET_DRAINING;
	return placeable ? 0 : FSM_TARGET_NOT_PLACEABLE;
}

int fsm_members_receiver(const struct fsm_members *m, struct str id)
{
	const struct fsm_member *found = fsm_members_find(m, id);
	return found ? fsm_receiver_refusal(found->alive, found->draining, found->placeable) : FSM_MEMBER_NOT_FOUND;
}

int fsm_members_replica_receiver(const struct fsm_members *m, struct str id)
{
	const int refusal = fsm_members_receiver(m, id);
	return refusal == FSM_TARGET_NOT_PLACEABLE && fsm_members_find(m, id)->last_resort ? 0 : refusal;
}

static int read_row(struct store_txn *txn, struct str id, struct str record, struct arena *a, struct fsm_member *out)
{
	struct fsm_member_extra extra;
	struct member m;
	const struct str copy = arena_str(a, record);
	if (record_read_json(&member_type, copy, a, &m, NULL, NULL) || !str_eq(m.id, id))
		return ERR_CORRUPT;
	int rc = fsm_get_member_extra(txn, id, &extra);
	if (rc)
		return rc;
	*out = (struct fsm_member){
		.id = m.id,
		.addr = m.addr,
		.cluster_addr = m.cluster_addr,
		.build = m.build,
		.entry_types = m.entry_types,
		.kind = extra.kind,
		.alive = str_is(m.status, MEMBER_ALIVE),
		.awaits_verdict = extra.awaits_verdict,
		.draining = m.draining,
		.placeable = extra.placeable,
		.offers = extra.offers,
		.last_resort = extra.last_resort,
		.broker_status = extra.broker.status,
		.features = extra.broker.features,
		.registration = extra.broker.registration,
		.leased = fsm_broker_is_leased(&extra.broker, str_is(m.status, MEMBER_ALIVE)),
		.tags = { arena_dup(a, extra.tags.p, extra.tags.len), extra.tags.len },
		.labels = { arena_dup(a, extra.labels.p, extra.labels.len), extra.labels.len },
		.observed = extra.observed,
		.cordoned = extra.cordoned,
		.maintenance = extra.maintenance,
		.worker = extra.worker,
	};
	if (extra.topics.len)
		out->topics = arena_str(a, extra.topics);
	fsm_observed_keep(&out->observed, a);
	if (fsm_in_maintenance(out)) {
		out->maintenance.reason = arena_str(a, extra.maintenance.reason);
		out->maintenance.author = arena_str(a, extra.maintenance.author);
	}
	return 0;
}

static int read_rows(struct store_txn *txn, bool with_workers, struct members_table *t)
{
	struct fsm_member_iter it;
	struct str id, record;
	uint64_t count;
	int rc = store_count(txn, STORE_MEMBERS, &count);
	if (rc)
		return rc;
	struct fsm_member *rows = arena_alloc(&t->arena, (count + 1) * sizeof(*rows));
	struct fsm_member *workers = arena_alloc(&t->arena, (count + 1) * sizeof(*workers));
	rc = fsm_member_iter_open(&it, txn, (struct str){ "", 0 });
	while (rc == 0 && (rc = fsm_member_iter_next(&it, &id, &record)) == 0) {
		struct fsm_member m;
		assert(t->shown.count + t->workers.count < count);
		if (!with_workers && fsm_is_worker(txn, id)) {
			t->lacks_workers = true;
			continue;
		}
		rc = read_row(txn, id, record, &t->arena, &m);
		if (rc != 0)
			break;
		m.is_redis_agent = m.kind != FSM_KIND_WORKER && fsm_tags_name_redis(m.tags, &t->arena);
		t->shown.has_redis_agents |= m.is_redis_agent;
		*(m.kind == FSM_KIND_WORKER ? &workers[t->workers.count++] : &rows[t->shown.count++]) = m;
	}
	fsm_member_iter_close(&it);
	t->shown.rows = rows;
	t->shown.workers = &t->workers;
	t->workers.rows = workers;
	t->workers.version = t->shown.version;
	return rc == ERR_NOTFOUND ? 0 : rc;
}

void fsm_members_index(struct fsm_members *m, struct arena *arena)
{
	while (m->hash_mask < 2 * m->count)
		m->hash_mask = 2 * m->hash_mask + 1;
	m->by_hash = arena_zalloc(arena, (m->hash_mask + 1) * sizeof(*m->by_hash));
	for (size_t i = 0; i < m->count; i++)
		*find_slot(m, m->rows[i].id) = &m->rows[i];
}

static int load_table(struct store_txn *txn, bool with_workers, const struct fsm_members **out)
{
	struct members_table *t = mem_zalloc(sizeof(*t));
	atomic_init(&t->refs, 1);
	int rc = fsm_get_domain_version(txn, FSM_DOMAIN_MEMBERS, &t->shown.version);
	if (rc == 0)
		rc = read_rows(txn, with_workers, t);
	if (rc) {
		fsm_members_unref(&t->shown);
		return rc;
	}
	fsm_members_index(&t->shown, &t->arena);
	fsm_members_index(&t->workers, &t->arena);
	*out = &t->shown;
	return 0;
}

int fsm_members_load(struct store_txn *txn, const struct fsm_members **out)
{
	return load_table(txn, true, out);
}

/* ---- one table for all readers ----
 *
 * Two are kept: a reader whose transaction is a commit behind must not make the others build theirs again. */

static const struct fsm_members *cached(struct fsm *f, uint64_t generation, raft_index version)
{
	const struct fsm_members *found = NULL;
	pthread_mutex_lock(&f->members_lock);
	for (int i = 0; i < 2 && !found; i++) {
		const struct fsm_members *m = f->members[i];
		if (m && m->version == version && f->members_generation[i] == generation)
			found = members_ref(m);
	}
	pthread_mutex_unlock(&f->members_lock);
	return found;
}

static void keep(struct fsm *f, uint64_t generation, const struct fsm_members *m)
{
	pthread_mutex_lock(&f->members_lock);
	int slot = f->members[0] ? 1 : 0;
	if (f->members[0] && f->members[1])
		slot = f->members[0]->version < f->members[1]->version ? 0 : 1;
	const struct fsm_members *old = f->members[slot];
	f->members[slot] = members_ref(m);
	f->members_generation[slot] = generation;
	pthread_mutex_unlock(&f->members_lock);
	fsm_members_unref(old);
}

void members_cache_clear(struct fsm *f)
{
	pthread_mutex_lock(&f->members_lock);
	for (int i = 0; i < 2; i++) {
		fsm_members_unref(f->members[i]);
		f->members[i] = NULL;
	}
	pthread_mutex_unlock(&f->members_lock);
}

/* One count of the table is the caller's. */
static int find_or_load(struct fsm_reader *r, raft_index version, bool with_workers, const struct fsm_members **out,
                        struct err *e)
{
	*out = cached(r->fsm, r->generation, version);
	if (*out)
		return 0;
	const bool verified = fsm_reader_verify(r, true); /* all readers share the result */
	const int rc = load_table(r->txn, with_workers, out);
	fsm_reader_verify(r, verified);
	if (rc)
		return err_set(e, rc, "cannot read the members: %s", err_text(rc));
	if (!table_of(*out)->lacks_workers)
		keep(r->fsm, r->generation, *out);
	return 0;
}

int fsm_reader_members(struct fsm_reader *r, const struct fsm_members **out, struct err *e)
{
	raft_index version;
	if (r->members && r->members_index == r->index) {
		*out = r->members;
		return 0;
	}
	int rc = fsm_get_domain_version(r->txn, FSM_DOMAIN_MEMBERS, &version);
	if (rc)
		return fsm_txn_err(r->txn, rc, e);
	if (!r->members || r->members->version != version) {
		const struct fsm_members *m;
		rc = find_or_load(r, version, true, &m, e);
		if (rc)
			return rc;
		fsm_members_unref(r->members);
		r->members = m;
	}
	r->members_index = r->index;
	*out = r->members;
	return 0;
}

int fsm_reader_non_workers(struct fsm_reader *r, const struct fsm_members **out, struct err *e)
{
	raft_index version;
	const int rc = fsm_get_domain_version(r->txn, FSM_DOMAIN_MEMBERS, &version);
	return rc ? fsm_txn_err(r->txn, rc, e) : find_or_load(r, version, false, out, e);
}

uint64_t fsm_non_worker_version(const struct fsm *f)
{
	return f->work.non_worker_changes + fsm_generation(f);
}
