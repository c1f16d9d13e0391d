/* The list of topics, with its filters and the counts of each topic's partitions by their state. */
#include <assert.h>
#include <string.h>
#include <strings.h>

#include "base/mem.h"
#include "fsm/partitions/redundancy.h"
#include "model/records.h"
#include "model/rules.h"
#include "service/auth/permissions.h"
#include "service/partitions/states.h"
#include "service/topics/topics.h"

#define SCAN_MAX 10000  /* topics looked at for one page when a filter lets few through */
#define DETAIL_MAX 3000 /* a page with partition counts ends after this many partitions, or heartbeats would wait */

static bool has_label(const struct str_map *labels, struct str key, struct str value)
{
	for (size_t i = 0; i < labels->count; i++) {
		if (str_eq(labels->items[i].key, key))
			return str_eq(labels->items[i].value, value);
	}
	return false;
}

static bool contains_ignoring_case(struct str name, struct str part)
{
	for (size_t i = 0; part.len > 0 && i + part.len <= name.len; i++) {
		if (strncasecmp(name.p + i, part.p, part.len) == 0)
			return true;
	}
	return part.len == 0;
}

/* This resets `scratch`. That cannot be the service's arena, which holds the facts for the whole page. */
static int passes(struct svc *s, struct store_txn *txn, const struct svc_request *rq, const struct fsm_topic *t,
                  struct arena *scratch, bool *yes)
{
	struct topic_extra extra;
	struct topic rec;
	int rc;

	*yes = contains_ignoring_case(t->name, rq->search);
	if (!*yes)
		return 0;
	arena_reset(scratch);
	if (rq->label_key.p) {
		rc = fsm_get_topic_extra(txn, t->name, scratch, &extra);
		if (rc != 0)
			return rc;
		*yes = has_label(&extra.labels, rq->label_key, rq->label_value);
		if (!*yes)
			return 0;
	}
	const bool is_granted = rights_may_any(s->rights, t->name);

	if (is_granted && !rq->owner.p && !rq->role.p)
		return 0;
	rc = record_read_json(&topic_type, t->record, scratch, &rec, NULL, NULL);
	if (rc != 0)
		return rc;
	*yes = (is_granted || rights_may_manage(s->rights, rec.owner)) &&
	       (!rq->owner.p || str_eq(rec.owner, rq->owner)) &&
	       (!rq->role.p || str_eq(rec.role.len ? rec.role : STR_LIT(TOPIC_ROLE_STANDALONE), rq->role));
	return 0;
}

struct partition_counts {
	uint32_t health[FSM_HEALTH_COUNT], unplaced, moving;
};

static void count_partition(struct partition_counts *n, const struct fsm_owner *o, const struct fsm_replicas *set,
                            const struct topic_extra *extra)
{
	n->unplaced += o->owner.len == 0 && !o->leaderless && !extra->stopped;
	n->moving += o->target.len > 0 || fsm_is_copying(set);
	for (enum fsm_health h = FSM_HEALTH_UNDER_REPLICATED; h < FSM_HEALTH_COUNT; h++)
		n->health[h] += fsm_lacks_replicas(h, set, extra);
}

/* The partitions of one topic by their conditions. Unlike in partition_counts, each is counted exactly once. */
struct condition_counts {
	struct condition_count {
		struct svc_condition condition;
		uint32_t partitions;
	} items[SVC_STATE_ONLINE + 1];
	size_t count;
};

static int count_condition(struct condition_counts *n, const struct svc_topic_facts *facts, uint32_t number,
                           const struct fsm_replicas *set)
{
	struct svc_partition p;
	const int rc = svc_partition_read(facts, number, set, &p);

	if (rc != 0)
		return rc;
	const struct svc_condition c = svc_partition_state(&p).condition;

	for (struct condition_count *known = n->items; known < n->items + n->count; known++) {
		if (known->condition.level == c.level && strcmp(known->condition.state, c.state) == 0) {
			known->partitions++;
			return 0;
		}
	}
	assert(n->count < ARRAY_LEN(n->items));
	n->items[n->count++] = (struct condition_count){ { .state = c.state, .level = c.level }, 1 };
	return 0;
}

static void put_condition_counts(const struct condition_counts *n, struct buf *out)
{
	struct json_writer w = { .out = out };

	buf_puts(out, ",\"condition_counts\":");
	json_begin_array(&w);
	for (size_t i = 0; i < n->count; i++) {
		json_begin_object(&w);
		svc_write_condition(&w, "condition", n->items[i].condition);
		json_field_u64(&w, "partitions", n->items[i].partitions);
		json_end_object(&w);
	}
	json_end_array(&w);
}

static int put_partition_counts(struct svc_topic_facts *facts, const struct fsm_topic *t, struct buf *out)
{
	struct store_txn *txn = facts->txn;
	struct condition_counts conditions = { 0 };
	struct json_writer w = { .out = out };
	struct partition_counts n = { 0 };
	struct fsm_replicas set = { 0 };
	struct topic_extra extra;
	int rc = svc_facts_set_topic(facts, t);

	if (rc == 0)
		rc = fsm_get_topic_extra(txn, t->name, facts->arena, &extra);
	for (uint32_t p = 0; rc == 0 && p < t->partition_count; p++) {
		struct fsm_owner o;

		fsm_topic_owner(t, p, &o);
		rc = t->replicated ? fsm_get_replicas_of(txn, t, p, &set) : 0;
		if (rc == 0)
			rc = count_condition(&conditions, facts, p, &set);
		if (rc == 0)
			count_partition(&n, &o, &set, &extra);
		n.health[FSM_HEALTH_OFFLINE] += fsm_is_offline(txn, facts->members, t, p);
	}
	buf_puts(out, ",\"partition_counts\":");
	json_begin_object(&w);
	for (enum fsm_health h = 0; h < FSM_HEALTH_COUNT; h++)
		json_field_u64(&w, fsm_health_names[h], n.health[h]);
	json_field_u64(&w, "unplaced", n.unplaced);
	json_field_u64(&w, "moving", n.moving);
	json_end_object(&w);
	put_condition_counts(&conditions, out);
	return rc;
}

static void end_list(struct svc_answer *a, struct str token)
{
	struct json_writer w = { .out = &a->body };

	buf_puts(&a->body, "],\"next_page_token\":");
	json_put_str(&w, token);
	buf_putc(&a->body, '}');
	svc_answer_json(a, 200);
}

/* One page. The token is the last name looked at, and there is one only when something stands behind it. */
static int put_page(struct svc *s, struct fsm_topic_iter *it, const struct svc_request *rq, struct arena *scratch,
                    struct svc_answer *a)
{
	struct fsm_topic t;
	struct str last = { "", 0 };
	uint32_t shown = 0, seen = 0, counted = 0;
	struct svc_topic_facts facts = { 0 };
	bool more = false;
	int rc = rq->detail ? svc_facts_init(s, it->txn, &facts) : 0;

	if (rc != 0)
		return rc;
	while ((rc = fsm_topic_iter_next(it, &t)) == 0) {
		bool yes;

		if (shown == rq->limit || seen == SCAN_MAX || counted >= DETAIL_MAX) {
			more = true;
			break;
		}
		rc = passes(s, it->txn, rq, &t, scratch, &yes);
		if (rc != 0)
			return rc;
		seen++;
		last = t.name;
		if (!yes)
			continue;
		if (shown++ > 0)
			buf_putc(&a->body, ',');
		rc = svc_put_topic_shown(s, &t, &a->body);
		if (rc == 0 && rq->detail) {
			counted += t.partition_count;
			rc = put_partition_counts(&facts, &t, &a->body);
		}
		if (rc != 0)
			return rc;
		buf_putc(&a->body, '}');
	}
	if (rc != 0 && rc != ERR_NOTFOUND)
		return rc;
	end_list(a, more ? last : (struct str){ "", 0 });
	return 0;
}

int svc_topic_list(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct fsm_topic_iter it = { 0 };
	struct arena scratch = { 0 };
	struct str prefix = rq->prefix.p ? rq->prefix : (struct str){ "", 0 };
	struct str after = rq->page_token.p ? rq->page_token : (struct str){ "", 0 };
	int rc;

	/* No key is longer, so nothing begins with or stands behind such a text in a way that matters. */
	if (prefix.len > TOPIC_STORED_NAME_MAX || after.len > STORE_KEY_MAX) {
		svc_fail(a, 400, "bad_parameter", prefix.len > TOPIC_STORED_NAME_MAX ? "prefix" : "page_token",
		         "exceeds the maximum length of a topic name");
		return 0;
	}
	/* What a user sees depends on the grants too, and the partition counts on all four domains. */
	static const enum fsm_domain domains[] = { FSM_DOMAIN_TOPICS, FSM_DOMAIN_USERS, FSM_DOMAIN_ASSIGNMENTS,
		                                   FSM_DOMAIN_MEMBERS };

	rc = 0;
	if (rq->detail) /* Conditions also change by themselves, so the preconditions are evaluated after the page. */
		(void)svc_etag_list(txn, &(struct svc_request){ 0 }, domains, ARRAY_LEN(domains), a, &rc);
	else if (svc_etag_list(txn, rq, domains, 2, a, &rc))
		return rc;
	if (rc != 0)
		return rc;
	buf_puts(&a->body, "{\"topics\":[");
	rc = fsm_topic_iter_open(&it, txn, prefix, after);
	if (rc == 0)
		rc = put_page(s, &it, rq, &scratch, a);
	else if (rc == ERR_NOTFOUND) {
		end_list(a, (struct str){ "", 0 });
		rc = 0;
	}
	fsm_topic_iter_close(&it);
	arena_fini(&scratch);
	if (rc == 0 && rq->detail)
		svc_etag_number(a, fsm_hash(str_of(a->etag)), svc_etag_fold(0, a, 0));
	return rc;
}
