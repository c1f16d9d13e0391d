/* Keep the summaries of all topics, and running totals over them.
 *
 * The list of changes names the topics to read again. Load reports have no such list, and may all change every few
 * seconds, so each survey checks a share of the topics for them, in proportion to the time since the last one.
 *
 * A minimum or a set of sites cannot be subtracted from a total, and sums of doubles drift. So between two recounts,
 * `lightest` can be too low and `open_sites` too many. Both only make a policy search where it will find nothing. */
#include "control/view/survey.h"

#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "control/view/summary.h"
#include "control/view/view_scope.h"
#include "fsm/changes/changes.h"
#include "fsm/fsm.h"
#include "fsm/reports/reports.h"

#define BUCKET_TOPICS 2          /* on average, when the table is built */
#define LOAD_BUCKETS 8192        /* checked for load reports per SURVEY_LOAD_MS */
#define RECOUNT_MS 1000          /* after a change, at the latest, */
#define RECOUNT_TOPICS 10000     /* and as long again for each so many topics; */
#define RECOUNT_FRACTION 16      /* or once this part of the topics has changed */
#define NEW_REPORTS_DIVISOR 1000 /* When this part of the partitions has a first report, those are read at once. */
#define CANCELLATION 1e6         /* Subtracting a load this much larger than the rest leaves mostly rounding error. */

struct survey_bucket {
	struct topic_summary *first; /* in order of hash, so that no result depends on the size of the table */
	uint32_t findings[SURVEY_KINDS];
};

struct update {
	const struct cluster_view *view;
	struct survey_cache *cache;
	struct summarizer *summarizer;
	uint64_t partitions_read, loads_read;
};

/* ---- totals ---- */

static struct survey_bucket *bucket_of(const struct survey_cache *c, uint64_t hash)
{
	return &c->buckets[survey_slice_of(hash, c->bucket_count)];
}

static void add_totals(struct survey_cache *c, const struct topic_summary *sum)
{
	c->topics++;
	c->totals.partitions += sum->partitions;
	c->totals.reported += sum->reported;
	c->totals.reported_sum += sum->reported_sum;
	c->totals.sized += sum->sized;
	c->totals.sized_sum += sum->sized_sum;
	if (sum->moved_at > c->totals.moved_at)
		c->totals.moved_at = sum->moved_at;
	for (const struct survey_holding *h = sum->holdings; h < sum->holdings + sum->holding_count; h++) {
		struct survey_holding *total = &c->totals.members[h->member];
		total->load += h->load;
		total->bytes += h->bytes;
		total->lightest = h->lightest < total->lightest ? h->lightest : total->lightest;
		total->unreported += h->unreported;
		total->replicas += h->replicas;
		total->open_sites |= h->open_sites;
	}
	for (uint32_t i = 0; i < sum->finding_count; i++) {
		bucket_of(c, sum->name_hash)->findings[sum->findings[i].kind]++;
		c->totals.found[sum->findings[i].kind].total++;
	}
}

static void subtract_totals(struct survey_cache *c, const struct topic_summary *sum)
{
	c->topics--;
	c->totals.partitions -= sum->partitions;
	c->totals.reported -= sum->reported;
	c->totals.reported_sum -= sum->reported_sum;
	c->totals.sized -= sum->sized;
	c->totals.sized_sum -= sum->sized_sum;
	for (const struct survey_holding *h = sum->holdings; h < sum->holdings + sum->holding_count; h++) {
		struct survey_holding *total = &c->totals.members[h->member];
		total->load -= h->load;
		total->bytes -= h->bytes;
		total->unreported -= h->unreported;
		total->replicas -= h->replicas;
		if (!(h->load <= CANCELLATION * total->load))
			c->changes += c->topics;
	}
	for (uint32_t i = 0; i < sum->finding_count; i++) {
		bucket_of(c, sum->name_hash)->findings[sum->findings[i].kind]--;
		c->totals.found[sum->findings[i].kind].total--;
	}
}

static void recount(struct survey_cache *c, size_t members, int64_t now_ms)
{
	c->totals = (struct survey_result){ .members = c->totals.members };
	c->topics = c->changes = 0;
	c->recounted_ms = now_ms;
	for (size_t i = 0; i < members; i++)
		c->totals.members[i] = summary_empty_holding(i);
	for (struct survey_bucket *b = c->buckets; b < c->buckets + c->bucket_count; b++) {
		memset(b->findings, 0, sizeof(b->findings));
		for (const struct topic_summary *sum = b->first; sum; sum = sum->next)
			add_totals(c, sum);
	}
}

/* ---- one topic ---- */

/* Returns the link to the topic's summary, or to the place where it belongs. */
static struct topic_summary **find_link(const struct survey_cache *c, struct str name, bool *found)
{
	const uint64_t hash = fsm_hash(name);
	struct topic_summary **link = &bucket_of(c, hash)->first;
	while (*link && ((*link)->name_hash < hash || ((*link)->name_hash == hash && str_cmp((*link)->name, name) < 0)))
		link = &(*link)->next;
	*found = *link && str_eq((*link)->name, name);
	return link;
}

static void drop_summary(struct survey_cache *c, struct topic_summary **link)
{
	struct topic_summary *sum = *link;
	*link = sum->next;
	c->changes++;
	subtract_totals(c, sum);
	mem_free(sum);
}

/* Reads the topic's partitions if it has changed, or with `force`. */
static int refresh_topic(struct update *u, const struct fsm_topic *t, bool force)
{
	const uint64_t inputs[] = { fsm_hash(t->record), t->changed.assignments, t->partition_count,
		                    fsm_hash(t->tail) };
	const uint64_t stamp = fsm_hash((struct str){ (const char *)inputs, sizeof(inputs) });
	struct topic_summary *sum;
	bool found;
	struct topic_summary **link = find_link(u->cache, t->name, &found);
	if (!view_shows_topic(u->view, t->name, t->stateless)) {
		if (found)
			drop_summary(u->cache, link);
		return 0;
	}
	if (force || !found || (*link)->stamp != stamp) {
		const int rc = summarizer_run(u->summarizer, t, &sum);
		if (rc != 0)
			return rc;
		u->partitions_read += t->partition_count;
		u->cache->changes += !found;
		sum->stamp = stamp;
		add_totals(u->cache, sum);
		if (found)
			drop_summary(u->cache, link);
		sum->next = *link;
		*link = sum;
	}
	(*link)->is_seen = true;
	return 0;
}

/* The name may belong to the summary that this frees. */
static int refresh_name(struct update *u, struct str name, bool force)
{
	struct fsm_topic t;
	bool found;
	const int rc = fsm_get_topic(u->view->txn, name, &t);
	if (rc != ERR_NOTFOUND)
		return rc ? rc : refresh_topic(u, &t, force);
	struct topic_summary **link = find_link(u->cache, name, &found);
	if (found)
		drop_summary(u->cache, link);
	return 0;
}

/* ---- finding what has changed ---- */

static int walk_topics(struct update *u)
{
	struct survey_cache *c = u->cache;
	struct fsm_topic_iter it = { 0 };
	struct fsm_topic t;
	for (size_t i = 0; i < c->bucket_count; i++)
		for (struct topic_summary *sum = c->buckets[i].first; sum; sum = sum->next)
			sum->is_seen = false;
	const struct view_scope *scope = u->view->scope;
	int rc = scope ? 0 : fsm_topic_iter_open(&it, u->view->txn, STR_LIT(""), STR_LIT(""));
	for (size_t i = 0; rc == 0 && scope && i < scope->topics.count; i++)
		rc = refresh_name(u, scope->topics.items[i], false);
	while (rc == 0 && !scope && (rc = fsm_topic_iter_next(&it, &t)) == 0)
		rc = refresh_topic(u, &t, false);
	fsm_topic_iter_close(&it);
	for (size_t i = 0; i < c->bucket_count; i++) {
		for (struct topic_summary **link = &c->buckets[i].first; *link;) {
			if ((*link)->is_seen)
				link = &(*link)->next;
			else
				drop_summary(c, link);
		}
	}
	c->index = u->view->index;
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* ERR_NOTFOUND: the list no longer reaches back to the last survey. */
static int follow_changes(struct update *u)
{
	struct survey_cache *c = u->cache;
	/* A view can show a commit just before its changes are listed. The next survey then reads them. */
	const raft_index listed = fsm_applied_index(c->fsm), end = listed < u->view->index ? listed : u->view->index;
	struct fsm_change_pos pos = { 0 };
	struct fsm_change change;
	int rc = fsm_changes_seek(c->fsm, c->index, &pos);
	while (rc == 0 && (rc = fsm_changes_next(c->fsm, &pos, &change)) == 0 && change.index <= end) {
		const char *slash = memrchr(change.key.p, '/', change.key.len);
		if (change.domain == FSM_DOMAIN_TOPICS)
			rc = refresh_name(u, change.key, false);
		else if (change.domain == FSM_DOMAIN_ASSIGNMENTS && slash)
			rc = refresh_name(u, (struct str){ change.key.p, (size_t)(slash - change.key.p) }, false);
	}
	fsm_changes_leave(&pos);
	c->index = end > c->index ? end : c->index;
	return rc == ERR_TIMEOUT ? 0 : rc;
}

static void refresh_load(struct update *u, const struct survey_bucket *b, bool only_incomplete)
{
	for (struct topic_summary *sum = b->first; sum; sum = sum->next) {
		if (only_incomplete && sum->reported == sum->partitions)
			continue;
		if (u->view->reports_ms <= sum->valid_until_ms &&
		    sum->reports_version == fsm_reports_topic_version(u->view->reports, sum->topic_key))
			continue;
		u->loads_read += sum->partitions;
		u->cache->changes++;
		subtract_totals(u->cache, sum);
		summarizer_update_load(u->summarizer, sum);
		add_totals(u->cache, sum);
	}
}

static int refresh_weights(struct update *u, const struct survey_bucket *b)
{
	int rc = 0;
	for (const struct topic_summary *sum = b->first, *next; rc == 0 && sum; sum = next) {
		next = sum->next;
		if (sum->uses_weights)
			rc = refresh_name(u, sum->name, true);
	}
	return rc;
}

/* The number of bucket checks that are due since the clock started. With many topics, a round takes longer. */
static uint64_t checks_due(const struct update *u)
{
	const uint64_t buckets = u->cache->bucket_count, factor = buckets / LOAD_BUCKETS;
	const uint64_t slower = factor < 1 ? 1 : factor < SURVEY_LOAD_FACTOR_MAX ? factor : SURVEY_LOAD_FACTOR_MAX;
	return (uint64_t)u->view->reports_ms * buckets / (slower * SURVEY_LOAD_MS);
}

static bool must_be_exact(const struct survey_cache *c)
{
	return c->is_exact || c->totals.partitions <= SURVEY_EXACT_PARTITIONS;
}

/* Balancing without the first reports of a member would move partitions that its reports then move back. */
static void follow_load(struct update *u)
{
	struct survey_cache *c = u->cache;
	const uint64_t first_reports = fsm_reports_count_first(u->view->reports);
	const uint64_t due = checks_due(u);
	if (must_be_exact(c) || due - c->checked >= c->bucket_count) {
		c->checked = due - c->bucket_count;
		c->first_reports = first_reports;
	} else if (first_reports - c->first_reports > c->totals.partitions / NEW_REPORTS_DIVISOR) {
		for (size_t i = 0; i < c->bucket_count; i++)
			refresh_load(u, &c->buckets[i], true);
		c->first_reports = first_reports;
	}
	for (; c->checked != due; c->checked++)
		refresh_load(u, &c->buckets[c->checked % c->bucket_count], false);
}

void survey_cache_clear(struct survey_cache *cache)
{
	for (size_t i = 0; i < cache->bucket_count; i++) {
		for (struct topic_summary *sum = cache->buckets[i].first, *next; sum; sum = next) {
			next = sum->next;
			mem_free(sum);
		}
	}
	mem_free(cache->buckets);
	mem_free(cache->totals.members);
	*cache = (struct survey_cache){ .fsm = cache->fsm, .is_exact = cache->is_exact };
}

static size_t count_buckets(uint64_t topics)
{
	size_t count = 1;
	while (count * BUCKET_TOPICS < topics)
		count *= 2;
	return count;
}

/* The number of buckets decides where a sample starts. */
static bool must_resize(const struct survey_cache *c, uint64_t topics)
{
	return c->is_exact ? c->bucket_count != count_buckets(topics) : topics > 4 * BUCKET_TOPICS * c->bucket_count;
}

static int rebuild(struct update *u, const struct survey_query *q, uint64_t topics)
{
	struct survey_cache *c = u->cache;
	survey_cache_clear(c);
	c->bucket_count = count_buckets(topics);
	c->buckets = mem_zalloc(c->bucket_count * sizeof(*c->buckets));
	c->totals.members = mem_alloc((q->count + 1) * sizeof(*c->totals.members));
	c->first_reports = fsm_reports_count_first(u->view->reports);
	c->checked = checks_due(u);
	recount(c, q->count, u->view->reports_ms);
	return walk_topics(u);
}

static uint64_t hash_weights(const struct survey_query *q)
{
	uint64_t hash = 0;
	for (const struct survey_member *m = q->members; m < q->members + q->count; m++) {
		const double weights[] = { m->weight, m->leader_weight };
		hash = hash * 31 + fsm_hash((struct str){ (const char *)weights, sizeof(weights) });
	}
	return hash;
}

static int follow(struct update *u, const struct survey_query *q, bool weights_changed)
{
	struct survey_cache *c = u->cache;
	int rc = c->fsm ? follow_changes(u) : ERR_NOTFOUND;
	if (rc == ERR_NOTFOUND)
		rc = walk_topics(u);
	for (size_t i = 0; rc == 0 && weights_changed && i < c->bucket_count; i++)
		rc = refresh_weights(u, &c->buckets[i]);
	if (rc == 0 && q->metric.len && fsm_reports_ever_had_load(u->view->reports))
		follow_load(u);
	return rc;
}

static int update_cache(struct update *u, const struct survey_query *q)
{
	struct survey_cache *c = u->cache;
	const uint64_t query_hash = summarizer_hash(u->summarizer), weights_hash = hash_weights(q);
	const int64_t now_ms = u->view->reports_ms;
	uint64_t topics;
	int rc = fsm_count_topics(u->view->txn, &topics);
	if (rc != 0)
		return rc;
	topics = u->view->scope ? u->view->scope->topics.count : topics;
	if (!c->buckets || c->query_hash != query_hash || must_resize(c, topics))
		rc = rebuild(u, q, topics);
	else
		rc = follow(u, q, c->weights_hash != weights_hash);
	c->query_hash = query_hash;
	c->weights_hash = weights_hash;
	const int64_t recount_ms = c->recounted_ms + RECOUNT_MS * (int64_t)(1 + c->topics / RECOUNT_TOPICS);
	if (c->changes > 0 && (must_be_exact(c) || c->changes * RECOUNT_FRACTION >= c->topics || now_ms >= recount_ms))
		recount(c, q->count, now_ms);
	return rc;
}

/* ---- the result ---- */

static int compare_items(const void *a, const void *b)
{
	const struct survey_item *x = a, *y = b;
	const int order = str_cmp(x->topic, y->topic);
	return order ? order
	             : (x->finding.partition > y->finding.partition) - (x->finding.partition < y->finding.partition);
}

/* Reservoir sampling. `seen` counts the findings that were offered. */
static void sample_topic(const struct cluster_view *v, const struct topic_summary *sum, enum survey_kind kind,
                         struct rand *rand, struct survey_sample *sample, size_t *seen)
{
	struct str name = { 0 };
	for (const struct survey_finding *f = sum->findings; f < sum->findings + sum->finding_count; f++) {
		if (f->kind != kind)
			continue;
		const size_t at = *seen < SURVEY_SAMPLE_MAX ? *seen : rand_below(rand, *seen + 1);
		++*seen;
		name = name.p ? name : arena_str(v->scratch, sum->name);
		if (at < SURVEY_SAMPLE_MAX)
			sample->items[at] = (struct survey_item){ name, *f };
	}
}

/* Starts at a random bucket, so that findings which cannot be fixed do not hide the others in every pass. */
static void take_sample(const struct cluster_view *v, const struct survey_cache *c, enum survey_kind kind,
                        struct rand *rand, struct survey_sample *sample)
{
	const size_t count = sample->total < SURVEY_SAMPLE_MAX ? sample->total : SURVEY_SAMPLE_MAX;
	size_t seen = 0;
	sample->items = arena_alloc(v->scratch, SURVEY_SAMPLE_MAX * sizeof(*sample->items));
	for (size_t i = rand_below(rand, c->bucket_count); seen < count; i = (i + 1) % c->bucket_count) {
		for (const struct topic_summary *sum = c->buckets[i].first; sum && c->buckets[i].findings[kind];
		     sum = sum->next)
			if (sum->finding_count > 0)
				sample_topic(v, sum, kind, rand, sample, &seen);
	}
	qsort(sample->items, count, sizeof(*sample->items), compare_items);
}

static bool is_listed(const struct survey_query *q, enum survey_kind kind)
{
	if (kind == SURVEY_SHARED)
		return q->with_shared;
	return kind != SURVEY_SKEWED_LEADER || q->with_leaders;
}

int survey_run(const struct cluster_view *v, const struct survey_query *q, struct survey_result *out)
{
	struct survey_cache temporary = { 0 };
	struct update u = { v, v->surveys ? v->surveys : &temporary, summarizer_new(v, q), 0, 0 };
	struct rand rand;
	const int rc = update_cache(&u, q);
	summarizer_fini(u.summarizer);
	if (rc == 0) {
		*out = u.cache->totals;
		out->members = arena_dup(v->scratch, out->members, (q->count + 1) * sizeof(*out->members));
		out->partitions_read = u.partitions_read;
		out->loads_read = u.loads_read;
		/* The index of an idle cluster stands still, and the sample must still change. */
		rand_seed(&rand, v->index + (uint64_t)(int64_t)v->now_s);
		for (enum survey_kind kind = 0; kind < SURVEY_KINDS; kind++)
			if (out->found[kind].total > 0 && is_listed(q, kind))
				take_sample(v, u.cache, kind, &rand, &out->found[kind]);
	}
	if (rc != 0 || !v->surveys)
		survey_cache_clear(u.cache);
	return rc;
}

/* ---- the topics of a member ---- */

static int compare_names(const void *a, const void *b)
{
	return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

bool survey_list_topics(const struct cluster_view *v, struct str member, uint64_t slice, uint64_t slices,
                        struct buf *names)
{
	const struct survey_cache *c = v->surveys;
	const unsigned bit = summary_filter_bit(fsm_hash(member));
	if (!c || !c->buckets || !c->fsm || c->index != v->index || slice >= slices)
		return false;
	const size_t last = ((slice + 1) * c->bucket_count - 1) / slices;
	for (size_t i = slice * c->bucket_count / slices; i <= last; i++) {
		for (const struct topic_summary *sum = c->buckets[i].first; sum; sum = sum->next)
			if (sum->filter[bit / 64] >> bit % 64 & 1 && survey_slice_of(sum->name_hash, slices) == slice)
				buf_put(names, &sum->name, sizeof(sum->name));
	}
	if (names->len > 0)
		qsort(names->data, names->len / sizeof(struct str), sizeof(struct str), compare_names);
	return true;
}
