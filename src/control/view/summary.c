#include "control/view/summary.h"

#include "base/mem.h"
#include "control/view/view_load.h"
#include "control/view/view_scope.h"
#include "fsm/changes/changes.h"
#include "fsm/members/pools.h"
#include "fsm/partitions/assignments.h"

#define ROUNDING 1e-9 /* the error of a share that is computed from weights */

/* A member, and its part of the current topic. */
struct tally {
	struct survey_member row;
	struct survey_holding held;
	uint32_t in_topic, position; /* in the summary's holdings, if it is in the topic */
	uint32_t leads;              /* scratch of find_skewed_leaders */
};

struct site {
	uint32_t pool;     /* scratch of count_pool_sites */
	uint32_t in_topic; /* scratch of find_skew */
	double weight;
	const struct tally *fullest;
};

struct summarizer {
	const struct cluster_view *view;
	const struct survey_query *query;
	struct tally *members, **table;
	size_t table_mask;
	struct site *sites;
	uint32_t *pool_sites;
	double *pool_weights; /* for leaderships */
	/* the current topic */
	struct arena arena;
	struct topic_summary *summary;
	struct tally **holders;
	struct buf findings, positions;
	uint32_t wanted;
	struct str pool_name;
	const struct tally *peak; /* a member with more of its replicas than the skew */
};

static struct tally **find_slot(const struct summarizer *s, struct str id, uint64_t hash)
{
	size_t i = hash & s->table_mask;
	while (s->table[i] && !str_eq(s->table[i]->row.id, id))
		i = (i + 1) & s->table_mask;
	return &s->table[i];
}

/* Records that the topic names the member. Returns NULL if the query does not have it. */
static struct tally *note_member(const struct summarizer *s, struct str id)
{
	const uint64_t hash = fsm_hash(id);
	const unsigned bit = summary_filter_bit(hash);
	s->summary->filter[bit / 64] |= UINT64_C(1) << bit % 64;
	return *find_slot(s, id, hash);
}

static void add_finding(struct summarizer *s, struct survey_finding f)
{
	buf_put(&s->findings, &f, sizeof(f));
	s->summary->finding_count++;
}

/* ---- one partition ---- */

static bool has_pools(const struct summarizer *s)
{
	return s->query->label.len || s->view->members->has_redis_agents;
}

static bool is_replaced(const struct fsm_replicas *set, struct str id)
{
	for (size_t i = 0; i < set->count; i++) {
		if (set->items[i].replaces.len && str_eq(set->items[i].replaces, id))
			return true;
	}
	return false;
}

static int list_holders(const struct summarizer *s, const struct fsm_topic *t, uint32_t p, struct tally **out,
                        size_t *n)
{
	struct fsm_replicas set;
	if (!t->replicated) {
		struct fsm_owner o;
		fsm_topic_owner(t, p, &o);
		out[0] = note_member(s, o.owner);
		if (o.target.len)
			out[0] = note_member(s, o.target);
		*n = out[0] != NULL;
		return 0;
	}
	const int rc = fsm_get_replicas_of(s->view->txn, t, p, &set);
	for (size_t i = 0; rc == 0 && i < set.count; i++) {
		out[*n] = note_member(s, set.items[i].id);
		*n += out[*n] && !is_replaced(&set, set.items[i].id);
	}
	return rc;
}

static uint32_t site_bit(uint32_t site)
{
	return site != SURVEY_NO_SITE && site <= SURVEY_BARRED_SITES ? 1u << (site - 1) : 0;
}

/* Returns the number of distinct sites. */
static size_t count_sites(struct tally *const *holders, size_t n)
{
	uint32_t peers[FSM_REPLICAS_MAX] = { 0 };
	bool repeated[FSM_REPLICAS_MAX] = { false };
	size_t distinct = 0;
	for (size_t i = 0; i < n; i++) {
		for (size_t k = 0; k < i && holders[i]->row.site != SURVEY_NO_SITE; k++) {
			const bool same = holders[k]->row.site == holders[i]->row.site;
			peers[i] += same;
			peers[k] += same;
			repeated[i] |= same;
		}
	}
	for (size_t i = 0; i < n; i++) {
		uint32_t barred = 0;
		for (size_t k = 0; k < n; k++)
			barred |= peers[k] >= peers[i] ? site_bit(holders[k]->row.site) : 0;
		holders[i]->held.open_sites |= ~barred | site_bit(holders[i]->row.site);
		holders[i]->held.replicas++;
		distinct += !repeated[i];
	}
	return distinct;
}

static int count_history(struct summarizer *s, const struct fsm_topic *t, uint32_t partition)
{
	struct view_partition p = { .topic = t->name, .topic_key = s->summary->topic_key, .partition = partition };
	struct fsm_history history;
	const int rc = view_partition_history(s->view, &p, &history);
	if (rc != 0)
		return rc;
	fsm_topic_owner(t, partition, &p.owner);
	if (t->replicated && history.preferred[0] && !str_is(p.owner.owner, history.preferred))
		add_finding(s, (struct survey_finding){ SURVEY_DISPLACED, .partition = partition });
	if (history.at > s->summary->moved_at)
		s->summary->moved_at = history.at;
	return 0;
}

static int count_partition(struct summarizer *s, const struct fsm_topic *t, uint32_t p)
{
	struct tally *holders[FSM_REPLICAS_MAX];
	size_t n = 0;
	bool misplaced = false;
	const int rc = list_holders(s, t, p, holders, &n);
	buf_put(&s->positions, &(uint32_t){ (uint32_t)n }, sizeof(uint32_t));
	if (rc != 0 || n == 0)
		return rc;
	for (size_t i = 0; i < n; i++) {
		struct tally *m = holders[i];
		if (m->in_topic++ == 0) {
			m->position = s->summary->holding_count++;
			s->holders[m->position] = m;
		}
		buf_put(&s->positions, &m->position, sizeof(m->position));
		s->summary->uses_weights |= m->in_topic > s->query->skew;
		if (m->in_topic > s->query->skew && m->row.weight > 0)
			s->peak = m;
		misplaced |= has_pools(s) && !str_eq(m->row.pool_name, s->pool_name);
	}
	const size_t sites = t->replicated ? count_sites(holders, n) : 1;
	if (sites < n && sites < s->pool_sites[holders[0]->row.pool])
		add_finding(s, (struct survey_finding){ SURVEY_CROWDED, .partition = p });
	if (sites < n)
		add_finding(s, (struct survey_finding){ SURVEY_SHARED, .partition = p });
	if (misplaced)
		add_finding(s, (struct survey_finding){ SURVEY_MISPLACED, .partition = p });
	if (n < s->wanted)
		add_finding(s, (struct survey_finding){ SURVEY_LACKING, .partition = p });
	return s->query->with_history ? count_history(s, t, p) : 0;
}

/* ---- load ---- */

/* Leaves `out` empty if there is no report. */
static void read_report(const struct cluster_view *v, struct topic_summary *sum, uint32_t p, struct fsm_stats *out)
{
	const struct fsm_report_key key = { FSM_REPORT_PARTITION_STATS, p, sum->topic_key };
	if (sum->reports_version == 0 || !fsm_stats_get(v->reports, key, out, v->reports_ms)) {
		out->count = 0;
		return;
	}
	const int64_t expiry_ms = v->reports_ms - out->age_ms + FSM_STATS_TTL_MS;
	if (expiry_ms < sum->valid_until_ms)
		sum->valid_until_ms = expiry_ms;
}

static void count_load(const struct summarizer *s, struct topic_summary *sum, uint32_t p, const uint32_t *holders)
{
	struct fsm_stats stats;
	read_report(s->view, sum, p, &stats);
	const struct fsm_stat *load = fsm_stats_find(&stats, s->query->metric);
	const struct fsm_stat *size = fsm_stats_find(&stats, STR_LIT("bytes"));
	const double value = load ? load->mean : 0, bytes = size ? size->value : 0;
	const bool known = load != NULL;
	sum->reported += known;
	sum->reported_sum += value;
	sum->sized += size != NULL;
	sum->sized_sum += bytes;
	for (size_t i = 1; i <= holders[0]; i++) {
		struct survey_holding *h = &sum->holdings[holders[i]];
		h->load += value;
		h->bytes += bytes;
		h->unreported += !known;
		if (known && value < h->lightest)
			h->lightest = value;
	}
}

void summarizer_update_load(const struct summarizer *s, struct topic_summary *sum)
{
	sum->valid_until_ms = INT64_MAX;
	sum->reported_sum = sum->sized_sum = 0;
	sum->reported = sum->sized = 0;
	for (struct survey_holding *h = sum->holdings; h < sum->holdings + sum->holding_count; h++) {
		h->load = h->bytes = 0;
		h->lightest = INFINITY;
		h->unreported = 0;
	}
	/* Read the version before the reports, so that one which arrives meanwhile invalidates the summary. */
	if (s->query->metric.len)
		sum->reports_version = fsm_reports_topic_version(s->view->reports, sum->topic_key);
	const uint32_t *holders = sum->holders;
	for (uint32_t p = 0; p < sum->partitions; p++, holders += holders[0] + 1)
		if (holders[0] > 0)
			count_load(s, sum, p, holders);
}

/* ---- one topic ---- */

static double excess(const struct summarizer *s, const struct tally *m)
{
	return m ? ((double)m->in_topic - s->query->skew) / m->row.weight : 0;
}

static bool is_comparable(const struct summarizer *s, const struct tally *m, struct str topic)
{
	return m->row.weight > 0 && m->row.pool == s->peak->row.pool && view_member_serves(s->view, m->row.id, topic);
}

static void add_to_group(const struct summarizer *s, struct site *group, const struct tally *m)
{
	group->in_topic += m->in_topic;
	group->weight += m->row.weight;
	if (excess(s, m) > excess(s, group->fullest))
		group->fullest = m;
}

/* Finds the two members that differ most, if the fuller one is well above its share. A site that has a replica
 * per partition is compared only within itself. */
static void find_skew(struct summarizer *s, const struct fsm_topic *t)
{
	struct site pool = { 0 };
	struct survey_finding worst = { .kind = SURVEY_SKEWED };
	double widest = 0;
	for (uint32_t i = 0; i <= s->query->site_count; i++)
		s->sites[i] = (struct site){ 0 };
	for (struct tally *m = s->members; m < s->members + s->query->count; m++) {
		if (is_comparable(s, m, t->name)) {
			add_to_group(s, &s->sites[m->row.site], m);
			add_to_group(s, &pool, m);
		}
	}
	for (const struct tally *m = s->members; m < s->members + s->query->count; m++) {
		const struct site *site = &s->sites[m->row.site];
		const bool saturated =
		    t->replicated && m->row.site != SURVEY_NO_SITE && site->in_topic >= t->partition_count;
		const struct site *group = saturated ? site : &pool;
		if (!is_comparable(s, m, t->name) || !group->fullest ||
		    excess(s, group->fullest) < group->in_topic / group->weight ||
		    group->fullest->in_topic / group->fullest->row.weight <
		        s->query->skew_ratio * group->in_topic / group->weight)
			continue;
		const double gap = excess(s, group->fullest) - (m->in_topic + 1) / m->row.weight;
		if (gap >= widest) {
			widest = gap;
			worst.from = group->fullest->held.member;
			worst.to = m->held.member;
		}
	}
	if (worst.from != worst.to)
		add_finding(s, worst);
}

/* Returns NULL if the partition has no leader, or if the query does not have that member. */
static struct tally *find_leader(const struct summarizer *s, const struct fsm_topic *t, uint32_t p)
{
	struct fsm_owner o;
	fsm_topic_owner(t, p, &o);
	struct tally *m = *find_slot(s, o.owner, fsm_hash(o.owner));
	return m && m->in_topic > 0 ? m : NULL;
}

static bool leads_too_many(const struct summarizer *s, const struct fsm_topic *t, const struct tally *m)
{
	if (!(m->row.leader_weight > 0))
		return false;
	const double share = t->partition_count * m->row.leader_weight / s->pool_weights[m->row.pool];
	return m->leads > s->query->skew_ratio * share + ROUNDING && m->leads + ROUNDING >= share + s->query->skew;
}

/* `holders` is the partition's part of the summary's list of that name. */
static bool has_better_leader(const struct summarizer *s, const struct tally *leader, const uint32_t *holders)
{
	for (uint32_t i = 1; i <= holders[0]; i++) {
		const struct tally *m = s->holders[holders[i]];
		if ((m->leads + 1) * leader->row.leader_weight < leader->leads * m->row.leader_weight)
			return true;
	}
	return false;
}

/* Finds the partitions whose leader leads well above its share of the topic, and that have a follower which leads
 * fewer. */
static void find_skewed_leaders(struct summarizer *s, const struct fsm_topic *t)
{
	bool is_skewed = false;
	for (uint32_t i = 0; i < s->summary->holding_count; i++)
		s->holders[i]->leads = 0;
	for (uint32_t p = 0; p < t->partition_count; p++) {
		struct tally *leader = find_leader(s, t, p);
		if (leader) {
			leader->leads++;
			is_skewed |= leads_too_many(s, t, leader);
		}
	}
	const uint32_t *holders = (const void *)s->positions.data;
	for (uint32_t p = 0; is_skewed && p < t->partition_count; p++, holders += holders[0] + 1) {
		const struct tally *leader = find_leader(s, t, p);
		if (leader && leads_too_many(s, t, leader) && has_better_leader(s, leader, holders))
			add_finding(s, (struct survey_finding){ SURVEY_SKEWED_LEADER, .partition = p });
	}
}

static int count_topic(struct summarizer *s, const struct fsm_topic *t)
{
	const struct str label = s->query->label;
	struct topic_extra extra = { 0 };
	int rc = t->replicated || has_pools(s) ? fsm_get_topic_extra(s->view->txn, t->name, &s->arena, &extra) : 0;
	s->peak = NULL;
	s->wanted = (uint32_t)extra.replicas;
	if (rc == 0 && has_pools(s))
		rc = fsm_get_topic_pool(s->view->txn, s->view->members, t->name,
		                        fsm_read_pool_labels(&extra.labels, label), label, &s->arena, &s->pool_name);
	for (uint32_t p = 0; rc == 0 && p < t->partition_count; p++)
		rc = count_partition(s, t, p);
	if (rc == 0 && s->peak)
		find_skew(s, t);
	if (rc == 0 && s->peak && t->replicated)
		find_skewed_leaders(s, t);
	return rc;
}

int summarizer_run(struct summarizer *s, const struct fsm_topic *t, struct topic_summary **out)
{
	*s->summary = (struct topic_summary){ .name_hash = fsm_hash(t->name), .partitions = t->partition_count };
	arena_reset(&s->arena);
	buf_clear(&s->findings);
	buf_clear(&s->positions);
	int rc = fsm_topic_key(t, &s->arena, &s->summary->topic_key);
	if (rc == 0)
		rc = count_topic(s, t);
	if (rc != 0)
		return rc;
	const size_t count = s->summary->holding_count, finding_bytes = s->findings.len;
	struct topic_summary *sum =
	    mem_alloc(sizeof(*sum) + count * sizeof(sum->holdings[0]) + finding_bytes + s->positions.len + t->name.len);
	*sum = *s->summary;
	for (size_t i = 0; i < count; i++) {
		struct tally *m = s->holders[i];
		sum->holdings[i] = m->held;
		m->held = summary_empty_holding(m->held.member);
		m->in_topic = 0;
	}
	char *tail = (char *)&sum->holdings[count];
	sum->findings = finding_bytes ? memcpy(tail, s->findings.data, finding_bytes) : NULL;
	tail += finding_bytes;
	sum->holders = s->positions.len ? memcpy(tail, s->positions.data, s->positions.len) : NULL;
	sum->name = (struct str){ memcpy(tail + s->positions.len, t->name.p, t->name.len), t->name.len };
	summarizer_update_load(s, sum);
	*out = sum;
	return 0;
}

/* ---- the query ---- */

uint64_t summarizer_hash(const struct summarizer *s)
{
	const struct survey_query *q = s->query;
	const uint64_t options[] = { s->view->term,
		                     fsm_hash(q->metric),
		                     fsm_hash(q->label),
		                     q->with_history,
		                     q->skew,
		                     (uint64_t)(q->skew_ratio * 1e6) };
	uint64_t hash = fsm_hash((struct str){ (const char *)options, sizeof(options) });
	for (const struct survey_member *m = q->members; m < q->members + q->count; m++) {
		/* No partition has more sites than replicas. */
		const uint32_t sites =
		    s->pool_sites[m->pool] < FSM_REPLICAS_MAX ? s->pool_sites[m->pool] : FSM_REPLICAS_MAX;
		const uint64_t row[] = { hash, fsm_hash(m->id), fsm_hash(m->pool_name), m->site, m->pool, sites };
		hash = fsm_hash((struct str){ (const char *)row, sizeof(row) });
	}
	return hash;
}

/* Counts the sites in which each pool has an eligible member. A member without a site counts as one. */
static void count_pool_sites(struct summarizer *s, size_t pools)
{
	s->pool_sites = arena_zalloc(s->view->scratch, (pools + 1) * sizeof(*s->pool_sites));
	for (uint32_t pool = 0; pool <= pools; pool++) {
		for (const struct tally *m = s->members; m < s->members + s->query->count; m++) {
			if (m->row.pool == pool && m->row.weight > 0) {
				s->pool_sites[pool] +=
				    m->row.site == SURVEY_NO_SITE || s->sites[m->row.site].pool != pool + 1;
				s->sites[m->row.site].pool = pool + 1;
			}
		}
	}
}

struct summarizer *summarizer_new(const struct cluster_view *v, const struct survey_query *q)
{
	struct summarizer *s = arena_alloc(v->scratch, sizeof(*s));
	*s = (struct summarizer){ .view = v, .query = q };
	while (s->table_mask < 4 * q->count)
		s->table_mask = 2 * s->table_mask + 1;
	s->table = arena_zalloc(v->scratch, (s->table_mask + 1) * sizeof(struct tally *));
	s->holders = arena_alloc(v->scratch, (q->count + 1) * sizeof(struct tally *));
	s->members = arena_alloc(v->scratch, (q->count + 1) * sizeof(*s->members));
	s->sites = arena_zalloc(v->scratch, (q->site_count + 1) * sizeof(*s->sites));
	s->summary = arena_alloc(v->scratch, sizeof(*s->summary));
	for (size_t i = 0; i < q->count; i++) {
		s->members[i] = (struct tally){ .row = q->members[i], .held = summary_empty_holding(i) };
		*find_slot(s, q->members[i].id, fsm_hash(q->members[i].id)) = &s->members[i];
	}
	count_pool_sites(s, q->pool_count);
	s->pool_weights = arena_zalloc(v->scratch, (q->pool_count + 1) * sizeof(*s->pool_weights));
	for (size_t i = 0; i < q->count; i++)
		s->pool_weights[q->members[i].pool] += q->members[i].leader_weight;
	return s;
}

void summarizer_fini(struct summarizer *s)
{
	arena_fini(&s->arena);
	buf_fini(&s->findings);
	buf_fini(&s->positions);
}
