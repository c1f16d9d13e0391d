/* Each partition has a leaky bucket, which every change fills by one. A change that a member explains, by failing,
 * leaving or joining, empties it. So drains, growth and rolling restarts never fill one, however long they take. */
#include "control/controllers/churn.h"

#include <math.h>
#include <string.h>

#include "codec/utf8.h"
#include "control/view/view_load.h"
#include "fsm/partitions/move_list.h"
#include "fsm/workers/workers.h"

#define CHANGES_MAX 7.5    /* The eighth change in quick succession is reported. */
#define LEAK_MS 7200000.0  /* One change is forgotten in this time. */
#define REST_MIN_MS 120000 /* A partition is at rest after this time without a change, */
#define REST_GAPS 3        /* and after this multiple of the longest recent gap between two. */
#define RESTLESS_MAX 1000
#define NAMES_SHOWN 3
#define GOAL_BYTES 65

/* The value of FSM_REPORT_CHURN. */
struct bucket {
	double level;
	int64_t gap_ms;
	raft_index version; /* of the partition before its last counted change */
	raft_index index;   /* of the view then */
	int64_t unix_s;
};

struct restless {
	struct fsm_report_key key;
	int64_t until_ms;
	char topic[TOPIC_STORED_NAME_MAX + 1];
	char goal[GOAL_BYTES];
};

static bool has_arrived_since(const struct cluster_view *v, struct str id, const struct bucket *b)
{
	const struct fsm_member *m = fsm_members_find(v->members, id);
	struct fsm_history history;
	return m &&
	       (m->registration > b->index || (view_member_history(v, id, &history) == 0 && history.at > b->unix_s));
}

static bool is_explained(const struct cluster_view *v, const struct plan_intent *in, const struct bucket *b)
{
	const bool is_transfer = in->leader.len > 0;
	const struct fsm_member *from =
	    fsm_members_find(v->members, in->replicated && !is_transfer ? in->from : in->owner);
	if (from && (!fsm_member_is_serving(from) || from->draining || from->cordoned || fsm_in_maintenance(from)))
		return true;
	struct fsm_shard_fault fault;
	if (v->scope && fsm_get_shard_fault(v->txn, in->topic, (uint32_t)in->partition, v->steady_ms, &fault))
		return true; /* While shards fail, the counts keep changing, and the balance follows them. */
	return has_arrived_since(v, is_transfer ? in->leader : in->to, b);
}

static void add_restless(struct buf *list, struct fsm_report_key key, const struct plan_intent *in, int64_t until_ms)
{
	struct restless *items = (struct restless *)(void *)list->data;
	const size_t count = list->len / sizeof(*items);
	struct restless item = { .key = key, .until_ms = until_ms };
	(void)utf8_copy_clean(item.topic, sizeof(item.topic), in->topic);
	(void)utf8_copy_clean(item.goal, sizeof(item.goal), in->goal);
	for (size_t i = 0; i < count; i++) {
		if (items[i].key.subject == key.subject && items[i].key.partition == key.partition) {
			if (in->leader.len > 0) /* The leadership only follows the moves, so their goal is the cause. */
				memcpy(item.goal, items[i].goal, sizeof(item.goal));
			items[i] = item;
			return;
		}
	}
	if (count < RESTLESS_MAX)
		buf_put(list, &item, sizeof(item));
}

void churn_note_intent(struct buf *restless, const struct cluster_view *v, const struct plan_intent *in)
{
	const struct fsm_report_key key = { FSM_REPORT_CHURN, (uint32_t)in->partition,
		                            fsm_topic_key_of(in->topic, in->topic_id) };
	struct bucket b = { 0 };
	if (!v->reports || (in->to.len == 0 && in->leader.len == 0))
		return;
	const int64_t age_ms = fsm_reports_get(v->reports, key, &b, v->reports_ms);
	if (age_ms >= 0 && b.version == in->version) /* The last proposal has changed nothing. */
		return;
	if (age_ms < 0 || is_explained(v, in, &b)) {
		b = (struct bucket){ .level = 1 };
	} else {
		b.level = 1 + fmin(fmax(b.level - (double)age_ms / LEAK_MS, 0), CHANGES_MAX);
		b.gap_ms = age_ms > b.gap_ms / 2 ? age_ms : b.gap_ms / 2;
	}
	b.version = in->version;
	b.index = v->index;
	b.unix_s = (int64_t)v->now_s;
	(void)fsm_reports_put(v->reports, key, &b, sizeof(b), v->reports_ms);
	if (b.level > CHANGES_MAX) {
		const int64_t rest_ms = REST_GAPS * b.gap_ms;
		add_restless(restless, key, in, v->reports_ms + (rest_ms > REST_MIN_MS ? rest_ms : REST_MIN_MS));
	}
}

static void describe(const struct restless *items, size_t count, struct fsm_churn_alarm *out)
{
	struct buf text = { 0 };
	buf_printf(&text, "the rebalance keeps changing %s%zu partition%s:", count == RESTLESS_MAX ? "at least " : "",
	           count, count == 1 ? "" : "s");
	for (size_t i = 0; i < count && i < NAMES_SHOWN; i++) {
		buf_printf(&text, "%s %s/%u", i ? "," : "", items[i].topic, items[i].key.partition);
		if (items[i].goal[0])
			buf_printf(&text, " (goal %s)", items[i].goal);
	}
	buf_printf(&text, "%s; see `veena why TOPIC`", count > NAMES_SHOWN ? ", ..." : "");
	out->count = count;
	(void)utf8_copy_clean(out->message, sizeof(out->message), str_of(buf_cstr(&text)));
	buf_fini(&text);
}

void churn_publish(struct buf *restless, const struct cluster_view *v)
{
	struct restless *items = (struct restless *)(void *)restless->data;
	struct fsm_churn_alarm alarm = { 0 };
	size_t kept = 0;
	if (!v->reports || restless->len == 0)
		return;
	for (size_t i = 0; i < restless->len / sizeof(*items); i++) {
		if (items[i].until_ms > v->reports_ms)
			items[kept++] = items[i];
	}
	restless->len = kept * sizeof(*items);
	describe(items, kept, &alarm);
	(void)fsm_reports_put(v->reports, (struct fsm_report_key){ .kind = FSM_REPORT_CHURN_ALARM }, &alarm,
	                      kept ? sizeof(alarm) : 0, v->reports_ms);
}
