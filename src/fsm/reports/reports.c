/* The table of reports: a chained hash table whose inserts also remove expired entries. */
#include "fsm/reports/reports.h"

#include <pthread.h>
#include <stdatomic.h>

#include "base/mem.h"
#include "fsm/changes/changes.h"
#include "model/records.h"

#define BUCKETS_MIN 16
#define TOPIC_VERSIONS 4096 /* topics share them by hash */
#define SWEEP_BUCKETS 4     /* per insert */
#define GOLDEN_RATIO UINT64_C(0x9e3779b97f4a7c15)

struct report {
	struct report *next;
	struct fsm_report_key key;
	int64_t at_ms;
	size_t len;
	uint8_t value[];
};

struct fsm_reports {
	pthread_mutex_t lock;
	struct report **buckets;
	size_t bucket_count, count, bytes, max_bytes, swept;
	uint64_t topic_versions[TOPIC_VERSIONS];
	uint64_t changes;
	atomic_bool had_load;
	_Atomic uint64_t first_count;
};

uint64_t fsm_topic_key_of(struct str name, struct str id)
{
	return fsm_hash(name) * GOLDEN_RATIO + (id.len ? fsm_hash(id) : 0);
}

int fsm_topic_key(const struct fsm_topic *t, struct arena *arena, uint64_t *out)
{
	struct topic record = { .id = fsm_topic_id(t->record) }; /* quick, but empty if the id has escapes */
	if (record.id.len == 0 && record_read_json(&topic_type, t->record, arena, &record, NULL, NULL) != 0)
		return ERR_CORRUPT;
	*out = fsm_topic_key_of(t->name, record.id);
	return 0;
}

struct fsm_report_key fsm_member_key(enum fsm_report_kind kind, struct str id)
{
	return (struct fsm_report_key){ kind, 0, fsm_hash(id) };
}

/* Returns the link to the key's entry, or the end of its chain. */
static struct report **find(const struct fsm_reports *r, struct fsm_report_key key)
{
	/* A survey reads a topic's partitions in order, so their buckets are adjacent. */
	const uint64_t hash = (key.subject + key.kind) * GOLDEN_RATIO;
	struct report **link = &r->buckets[((hash >> 32) + key.partition) % r->bucket_count];
	for (; *link; link = &(*link)->next) {
		const struct fsm_report_key *k = &(*link)->key;
		if (k->subject == key.subject && k->partition == key.partition && k->kind == key.kind)
			break;
	}
	return link;
}

static void resize(struct fsm_reports *r, size_t bucket_count)
{
	struct report **old = r->buckets;
	const size_t old_count = r->bucket_count;
	r->buckets = mem_zalloc(bucket_count * sizeof(struct report *));
	r->bucket_count = bucket_count;
	for (size_t i = 0; i < old_count; i++) {
		while (old[i]) {
			struct report *e = old[i];
			old[i] = e->next;
			e->next = NULL;
			*find(r, e->key) = e;
		}
	}
	mem_free(old);
}

static bool is_of_rebalance(struct fsm_report_key key)
{
	return key.kind == FSM_REPORT_ROUND || key.kind == FSM_REPORT_PERIOD;
}

static void note_change(struct fsm_reports *r, struct fsm_report_key key)
{
	r->changes += !is_of_rebalance(key);
	if (key.kind != FSM_REPORT_PARTITION_STATS)
		return;
	r->topic_versions[key.subject % TOPIC_VERSIONS]++;
	atomic_store_explicit(&r->had_load, true, memory_order_relaxed);
}

static struct report *insert(struct fsm_reports *r, struct fsm_report_key key, const void *value, size_t len,
                             int64_t at_ms)
{
	struct report *e = mem_alloc(sizeof(*e) + len);
	*e = (struct report){ .key = key, .at_ms = at_ms, .len = len };
	if (value)
		memcpy(e->value, value, len);
	else
		memset(e->value, 0, len);
	*find(r, key) = e;
	note_change(r, key);
	r->bytes += sizeof(*e) + len;
	if (++r->count > r->bucket_count)
		resize(r, 2 * r->bucket_count);
	return e;
}

static void erase(struct fsm_reports *r, struct report **link)
{
	struct report *e = *link;
	*link = e->next;
	note_change(r, e->key);
	r->bytes -= sizeof(*e) + e->len;
	r->count--;
	mem_free(e);
}

static bool is_expired(const struct report *e, int64_t now_ms)
{
	const bool is_stats = e->key.kind == FSM_REPORT_MEMBER_STATS || e->key.kind == FSM_REPORT_PARTITION_STATS;
	const bool is_updated_in_place = e->key.kind == FSM_REPORT_DISK || e->key.kind == FSM_REPORT_STALL ||
	                                 e->key.kind == FSM_REPORT_REFUSALS || e->key.kind == FSM_REPORT_KEPT_OUT;
	return !is_updated_in_place && now_ms - e->at_ms > (is_stats ? FSM_STATS_TTL_MS : FSM_REPORT_TTL_MS);
}

/* While there is space, a partition's expired statistics stay for fsm_load_last_size. */
static bool is_obsolete(const struct fsm_reports *r, const struct report *e, int64_t now_ms)
{
	const bool is_kept = e->key.kind == FSM_REPORT_PARTITION_STATS && r->bytes < r->max_bytes / 2;
	return is_kept ? now_ms - e->at_ms > FSM_REPORT_TTL_MS : is_expired(e, now_ms);
}

static void sweep_bucket(struct fsm_reports *r, int64_t now_ms)
{
	for (struct report **link = &r->buckets[r->swept++ % r->bucket_count]; *link;) {
		if (is_obsolete(r, *link, now_ms))
			erase(r, link);
		else
			link = &(*link)->next;
	}
}

struct fsm_reports *fsm_reports_new(size_t max_bytes)
{
	struct fsm_reports *r = mem_zalloc(sizeof(*r));
	pthread_mutex_init(&r->lock, NULL);
	r->max_bytes = max_bytes;
	resize(r, BUCKETS_MIN);
	return r;
}

struct fsm_reports *fsm_reports_copy(struct fsm_reports *from)
{
	struct fsm_reports *r = fsm_reports_new(SIZE_MAX);
	if (!from)
		return r;
	pthread_mutex_lock(&from->lock);
	resize(r, from->bucket_count);
	for (size_t i = 0; i < from->bucket_count; i++) {
		for (const struct report *e = from->buckets[i]; e; e = e->next)
			insert(r, e->key, e->value, e->len, e->at_ms);
	}
	pthread_mutex_unlock(&from->lock);
	return r;
}

void fsm_reports_free(struct fsm_reports *r)
{
	if (!r)
		return;
	for (size_t i = 0; i < r->bucket_count; i++) {
		while (r->buckets[i])
			erase(r, &r->buckets[i]);
	}
	pthread_mutex_destroy(&r->lock);
	mem_free(r->buckets);
	mem_free(r);
}

void fsm_reports_forget(struct fsm_reports *r)
{
	pthread_mutex_lock(&r->lock);
	for (size_t i = 0; i < r->bucket_count; i++) {
		for (struct report **link = &r->buckets[i]; *link;) {
			if ((*link)->key.kind < FSM_REPORT_MEMBER_HISTORY)
				erase(r, link);
			else
				link = &(*link)->next;
		}
	}
	pthread_mutex_unlock(&r->lock);
}

bool fsm_reports_put(struct fsm_reports *r, struct fsm_report_key key, const void *value, size_t len, int64_t at_ms)
{
	pthread_mutex_lock(&r->lock);
	struct report *e = *find(r, key);
	if (e && e->len == len && !is_expired(e, at_ms)) {
		if (memcmp(e->value, value, len) != 0)
			note_change(r, key);
		memcpy(e->value, value, len);
		e->at_ms = at_ms;
		pthread_mutex_unlock(&r->lock);
		return true;
	}
	for (int i = 0; i < SWEEP_BUCKETS; i++)
		sweep_bucket(r, at_ms);
	struct report **link = find(r, key);
	const bool is_first = (!*link || is_expired(*link, at_ms)) && len > 0 && key.kind == FSM_REPORT_PARTITION_STATS;
	if (*link)
		erase(r, link);
	const bool fits =
	    len == 0 || key.kind == FSM_REPORT_MEMBER_STATS || is_of_rebalance(key) || r->bytes < r->max_bytes;
	if (fits && len > 0)
		insert(r, key, value, len, at_ms);
	if (fits && is_first)
		atomic_fetch_add_explicit(&r->first_count, 1, memory_order_relaxed);
	pthread_mutex_unlock(&r->lock);
	return fits;
}

void fsm_reports_update(struct fsm_reports *r, struct fsm_report_key key, size_t len, fsm_report_update_fn *fn,
                        const void *arg)
{
	pthread_mutex_lock(&r->lock);
	struct report *e = *find(r, key);
	if (!e && len > 0)
		e = insert(r, key, NULL, len, 0);
	if (e) {
		fn(e->value, arg);
		r->changes++;
	}
	pthread_mutex_unlock(&r->lock);
}

int64_t fsm_reports_get(struct fsm_reports *r, struct fsm_report_key key, void *out, int64_t now_ms)
{
	int64_t age_ms = -1;
	if (!r)
		return age_ms;
	pthread_mutex_lock(&r->lock);
	const struct report *e = *find(r, key);
	if (e && !is_expired(e, now_ms)) {
		memcpy(out, e->value, e->len);
		age_ms = now_ms > e->at_ms ? now_ms - e->at_ms : 0;
	}
	pthread_mutex_unlock(&r->lock);
	return age_ms;
}

uint64_t fsm_reports_count_changes(struct fsm_reports *r)
{
	if (!r)
		return 0;
	pthread_mutex_lock(&r->lock);
	const uint64_t changes = r->changes;
	pthread_mutex_unlock(&r->lock);
	return changes;
}

uint64_t fsm_reports_topic_version(struct fsm_reports *r, uint64_t topic_key)
{
	if (!r)
		return 0;
	pthread_mutex_lock(&r->lock);
	const uint64_t version = r->topic_versions[topic_key % TOPIC_VERSIONS];
	pthread_mutex_unlock(&r->lock);
	return version;
}

uint64_t fsm_reports_count_first(struct fsm_reports *r)
{
	return r ? atomic_load_explicit(&r->first_count, memory_order_relaxed) : 0;
}

bool fsm_reports_ever_had_load(struct fsm_reports *r)
{
	return r && atomic_load_explicit(&r->had_load, memory_order_relaxed);
}
