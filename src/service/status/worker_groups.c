/* Report the size and the load of each group of workers, which is what an autoscaler needs.
 *
 * A query must keep its series whichever other workers come and go. So these groups are not those of the policies,
 * which merge: a worker counts under the first name or pattern of its own registration, and groups may overlap. A
 * topic without any worker counts under the name that its workers would probably have, so that they can scale up from
 * zero. Tenants add no series either way. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/prom.h"
#include "fsm/reports/reports.h"
#include "fsm/workers/workers.h"
#include "service/status/shards.h"

#define UNSERVED_GROUPS_MAX 16 /* of patterns, and again of names; further topics count under the empty name */

struct group {
	struct str name;
	struct str_list patterns; /* sorted; none matches another */
	uint64_t workers, shards, unplaced;
	struct fsm_stats load; /* the sums of the shards' last reports */
	struct group *next;
};

/* The names that do not fit into one report are left out, so that no worker can add series without limit. */
static void add_load(struct fsm_stats *total, const struct fsm_stats *report)
{
	for (const struct fsm_stat *stat = report->items; stat < report->items + report->count; stat++) {
		struct fsm_stat *sum = fsm_stats_find(total, (struct str){ stat->name, stat->name_len });
		if (sum)
			sum->value += stat->value;
		else if (total->count < FSM_STATS_MAX)
			total->items[total->count++] = *stat;
	}
}

static int add_topic(struct svc *s, struct store_txn *txn, struct str name, bool with_load, struct group *g)
{
	struct fsm_report_key key = { .kind = FSM_REPORT_PARTITION_STATS };
	struct fsm_topic t;
	int rc = fsm_get_topic(txn, name, &t);

	if (rc == 0 && with_load)
		rc = fsm_topic_key(&t, &s->arena, &key.subject);
	if (rc != 0 || t.stopped)
		return rc;
	g->shards += t.partition_count;
	for (; key.partition < t.partition_count; key.partition++) {
		struct fsm_stats report;
		struct fsm_owner o;

		fsm_topic_owner(&t, key.partition, &o);
		g->unplaced += o.owner.len == 0;
		/* An unplaced shard's load counts while its report lasts, or a crash would look like less demand. */
		if (with_load && fsm_stats_get(s->shared->reports, key, &report, (int64_t)clock_mono_ms()))
			add_load(&g->load, &report);
	}
	return 0;
}

static int add_served_topics(struct svc *s, struct store_txn *txn, bool with_load, struct group *g)
{
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < g->patterns.count; i++) {
		struct fsm_served_iter it = { .txn = txn, .topics = g->patterns.items[i] };

		for (struct fsm_topic t; rc == 0 && fsm_served_next(&it, &t);)
			rc = add_topic(s, txn, t.name, with_load, g);
		fsm_served_close(&it);
	}
	return rc;
}

static bool has_worker(const struct group *groups, struct str topic)
{
	for (const struct group *g = groups; g; g = g->next)
		if (patterns_match(g->patterns.items, g->patterns.count, topic))
			return true;
	return false;
}

/* Returns the link to the group of this name, or to its place in the sorted list. */
static struct group **find_group(struct group **list, struct str name)
{
	while (*list && str_cmp((*list)->name, name) < 0)
		list = &(*list)->next;
	return list;
}

static bool has_group(struct group **list, struct str name)
{
	const struct group *g = *find_group(list, name);

	return g && str_eq(g->name, name);
}

static struct group *get_group(struct group **list, struct str name, struct arena *arena)
{
	struct group **link = find_group(list, name);

	if (!has_group(list, name)) {
		struct group *g = arena_alloc(arena, sizeof(*g));

		*g = (struct group){ .name = name, .next = *link };
		*link = g;
	}
	return *link;
}

static int add_unserved_topics(struct svc *s, struct store_txn *txn, struct group **groups)
{
	size_t added_names = 0, added_patterns = 0;
	int rc = 0;

	for (struct str topic = STR_LIT(""); rc == 0 && fsm_next_unplaced(txn, topic, &topic) == 0;) {
		if (!fsm_topic_is_stateless(txn, topic) || fsm_topic_is_stopped(txn, topic) ||
		    has_worker(*groups, topic))
			continue;
		const char *dot = memchr(topic.p, '.', topic.len);
		size_t *added = dot ? &added_patterns : &added_names;
		struct str name =
		    dot ? str_of(arena_printf(&s->arena, "%.*s.*", (int)(dot - topic.p), topic.p)) : topic;

		if (!has_group(groups, name) && ++*added > UNSERVED_GROUPS_MAX)
			name = STR_LIT("");
		rc = add_topic(s, txn, topic, false, get_group(groups, name, &s->arena));
	}
	return rc;
}

static int compare_names(const void *a, const void *b)
{
	return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

/* The '*' sorts before every character of a name, so a pattern is followed directly by all that it matches. */
static struct str_list merge_patterns(struct str_list known, struct str topics, struct arena *arena)
{
	struct buf list = { 0 };

	for (size_t i = 0; i < known.count; i++)
		buf_put(&list, &known.items[i], sizeof(struct str));
	for (struct str pattern; fsm_names_next(&topics, &pattern);)
		buf_put(&list, &pattern, sizeof(pattern));
	struct str *items = (struct str *)list.data;
	const size_t total = list.len / sizeof(*items);
	size_t count = 0;

	if (total > 0)
		qsort(items, total, sizeof(*items), compare_names);
	for (size_t i = 0; i < total; i++)
		if (count == 0 || !pattern_matches(items[count - 1], items[i]))
			items[count++] = items[i];
	const struct str_list merged = { arena_dup(arena, items, count * sizeof(*items)), count };

	buf_fini(&list);
	return merged;
}

static int add_workers(struct svc *s, struct store_txn *txn, const struct fsm_members *workers, struct group **groups)
{
	FSM_EACH_MEMBER (m, workers) {
		struct str wanted, name;
		const int rc = fsm_get_wanted_topics(txn, m->id, &wanted);

		if (rc != 0)
			return rc;
		if (!fsm_names_next(&wanted, &name))
			continue;
		struct group *g = get_group(groups, name, &s->arena);

		g->workers += !m->draining;
		g->patterns = merge_patterns(g->patterns, m->topics, &s->arena);
	}
	return 0;
}

/* Only the leader has the load reports. */
static int list_groups(struct svc *s, struct store_txn *txn, const struct fsm_members *members, struct group **out)
{
	const bool with_load = svc_node_status(s, NULL)->role == RAFT_LEADER;

	*out = NULL;
	int rc = add_workers(s, txn, members->workers, out);

	for (struct group *g = *out; g && rc == 0; g = g->next)
		rc = add_served_topics(s, txn, with_load, g);
	return rc ? rc : add_unserved_topics(s, txn, out);
}

static void write_group(struct json_writer *w, const struct group *g)
{
	json_begin_object(w);
	json_field_str(w, "name", g->name);
	json_key(w, "topics");
	json_begin_array(w);
	for (size_t i = 0; i < g->patterns.count; i++)
		json_put_str(w, g->patterns.items[i]);
	json_end_array(w);
	json_field_u64(w, "workers", g->workers);
	json_field_u64(w, "shards", g->shards);
	json_field_u64(w, "unplaced", g->unplaced);
	json_key(w, "load");
	json_begin_object(w);
	for (const struct fsm_stat *stat = g->load.items; stat < g->load.items + g->load.count; stat++) {
		json_key_str(w, (struct str){ stat->name, stat->name_len });
		json_put_double(w, stat->value);
	}
	json_end_object(w);
	json_end_object(w);
}

int svc_worker_groups(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };
	const struct fsm_members *members;
	struct group *groups;
	struct err e;
	int rc = fsm_reader_members(&s->reader, &members, &e);

	(void)rq;
	if (rc == 0)
		rc = list_groups(s, txn, members, &groups);
	if (rc != 0)
		return rc;
	json_begin_object(&w);
	json_key(&w, "groups");
	json_begin_array(&w);
	for (const struct group *g = groups; g; g = g->next)
		write_group(&w, g);
	json_end_array(&w);
	json_end_object(&w);
	svc_answer_json(a, 200);
	return 0;
}

/* Leaves the labels open. */
static void begin_series(struct buf *out, const char *name, const struct group *g)
{
	buf_printf(out, "%s{group=\"", name);
	prom_put_label(out, g->name);
	buf_putc(out, '"');
}

static void put_counts(struct buf *out, const struct group *groups, const char *name, const char *help, size_t field)
{
	prom_put_head(out, name, "gauge", help);
	for (const struct group *g = groups; g; g = g->next) {
		begin_series(out, name, g);
		buf_printf(out, "} %" PRIu64 "\n", *(const uint64_t *)((const char *)g + field));
	}
}

int svc_worker_group_metrics(struct svc *s, struct store_txn *txn, const struct fsm_members *members, struct buf *out)
{
	struct group *groups;
	const int rc = list_groups(s, txn, members, &groups);

	if (rc != 0)
		return rc;
	put_counts(out, groups, "veena_group_workers", "Workers of a group that are not stopping or draining.",
	           offsetof(struct group, workers));
	put_counts(out, groups, "veena_group_shards", "Shards of a group's topics that are not stopped.",
	           offsetof(struct group, shards));
	put_counts(out, groups, "veena_group_shards_unplaced", "Shards of a group that wait for a worker.",
	           offsetof(struct group, unplaced));
	prom_put_head(out, "veena_group_load", "gauge", "Sum of a number that a group's shards report; on the leader.");
	for (const struct group *g = groups; g; g = g->next) {
		for (const struct fsm_stat *stat = g->load.items; stat < g->load.items + g->load.count; stat++) {
			begin_series(out, "veena_group_load", g);
			buf_puts(out, ",stat=\"");
			prom_put_label(out, (struct str){ stat->name, stat->name_len });
			buf_printf(out, "\"} %.15g\n", stat->value);
		}
	}
	return 0;
}
