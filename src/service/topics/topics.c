/* Reads of topics. A GET copies the stored record and formats a tail: nothing is parsed, nothing allocated. */
#include <string.h>
#include <strings.h>

#include "fsm/partitions/redundancy.h"
#include "model/records.h"
#include "model/rules.h"
#include "service/auth/permissions.h"
#include "service/topics/topics.h"

#define SCAN_MAX 10000   /* topics looked at for one page when a filter lets few through */
#define DETAIL_MAX 20000 /* a page with partition counts ends after this many partitions */

void svc_fail_topic_missing(struct svc_answer *a)
{
	svc_fail(a, 404, "topic_not_found", NULL, "topic not found");
}

uint32_t svc_topic_page_end(const struct svc_request *rq, const struct fsm_topic *t)
{
	const uint64_t end = rq->first + rq->limit;

	return rq->has_limit && end < t->partition_count ? (uint32_t)end : t->partition_count;
}

/* Records are written by the state machine as "{...}": the brace is put back behind what is added. */
void svc_put_topic_open(struct buf *out, const struct fsm_topic *t)
{
	buf_put(out, t->record.p, t->record.len - 1);
	buf_put(out, t->tail.p, t->tail.len);
}

/* The same for whoever asks: who paused or made a link to another cluster is shown to admins. Only stubs have one, and
 * stubs have no partitions. */
static int put_topic_shown(struct svc *s, const struct fsm_topic *t, struct buf *out)
{
	if (t->partition_count > 0 || !s->rights || s->rights->is_admin) {
		svc_put_topic_open(out, t);
		return 0;
	}
	const int rc = fsm_put_topic_public(t, &s->arena, out);

	out->len -= rc == 0;
	return rc;
}

/* ---- partition_stats: what metadata knows of each partition ---- */

const char *svc_owner_liveness(const struct fsm_members *members, struct str owner)
{
	const struct fsm_member *m;

	if (owner.len == 0)
		return "unassigned";
	m = fsm_members_find_any(members, owner);
	if (!m)
		return "unknown";
	return m->alive ? "alive" : "dead";
}

/* Returns whether the owner is unavailable. */
static bool put_partition_stat(struct buf *out, const struct fsm_topic *t, uint32_t p,
                               const struct fsm_members *members)
{
	struct fsm_owner o;

	fsm_topic_owner(t, p, &o);
	buf_puts(out, "{\"index\":");
	buf_put_u64(out, p);
	if (o.owner.len > 0) {
		/* Member ids are letters, digits, '.', '_' and '-': nothing to escape. */
		buf_puts(out, ",\"owner_node\":\"");
		buf_put(out, o.owner.p, o.owner.len);
		buf_putc(out, '"');
	}
	const char *liveness = svc_owner_liveness(members, o.owner);
	const bool unavailable = strcmp(liveness, "alive") != 0;

	buf_puts(out, ",\"owner_liveness\":\"");
	buf_puts(out, liveness);
	if (unavailable)
		buf_puts(out, "\",\"status\":\"owner_unavailable");
	buf_puts(out, "\"}");
	return unavailable;
}

static int put_schema(struct svc_answer *a, struct store_txn *txn, const struct fsm_topic *t)
{
	struct json_writer w = { .out = &a->body };
	struct str doc;
	int rc;

	if (t->schema_version == 0)
		return 0;
	rc = fsm_get_schema(txn, t->name, t->schema_version, &doc);
	if (rc != 0)
		return rc == ERR_NOTFOUND ? ERR_CORRUPT : rc;
	buf_puts(&a->body, ",\"schema\":");
	json_put_doc(&w, doc);
	return 0;
}

/* What a GET joins from others to the topic that the body shows, up to the object's end, and the tag of it all. */
static int put_joined(struct svc *s, struct store_txn *txn, const struct fsm_topic *t, int64_t partition,
                      struct svc_answer *a)
{
	const size_t own = a->body.len;
	bool partial = false;
	const struct fsm_members *members;
	struct err e;
	int rc = fsm_reader_members(&s->reader, &members, &e);

	if (rc != 0)
		return rc;
	buf_puts(&a->body, ",\"schema_version\":");
	buf_put_u64(&a->body, t->schema_version);
	rc = put_schema(a, txn, t);
	if (rc != 0)
		return rc;
	buf_puts(&a->body, ",\"partition_stats\":[");
	if (partition >= 0) {
		partial |= put_partition_stat(&a->body, t, (uint32_t)partition, members);
	} else {
		for (uint32_t p = 0; p < t->partition_count; p++) {
			if (p > 0)
				buf_putc(&a->body, ',');
			partial |= put_partition_stat(&a->body, t, p, members);
		}
	}
	buf_puts(&a->body, partial ? "],\"partial\":true}" : "]}");
	svc_etag_record(a, own);
	return 0;
}

static int put_topic(struct svc *s, struct store_txn *txn, const struct fsm_topic *t, int64_t partition,
                     struct svc_answer *a)
{
	int rc = put_topic_shown(s, t, &a->body);

	if (rc == 0)
		rc = put_joined(s, txn, t, partition, a);
	if (rc == 0)
		svc_answer_json(a, 200);
	return rc;
}

void svc_tag_topic(struct svc *s, struct store_txn *txn, const struct fsm_topic *t, struct svc_answer *a)
{
	const size_t own = a->body.len - 1;

	a->body.len = own;
	(void)put_joined(s, txn, t, -1, a); /* failing that there is no tag */
	a->body.len = own;
	buf_putc(&a->body, '}');
}

int svc_topic_get(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct fsm_topic t;
	int rc = fsm_get_topic(txn, rq->topic, &t);

	if (rc == ERR_NOTFOUND) {
		svc_fail_topic_missing(a);
		return 0;
	}
	if (rc != 0)
		return rc;
	if (rq->partition >= (int64_t)t.partition_count) {
		svc_fail(a, 400, "bad_parameter", "partition", "invalid partition");
		return 0;
	}
	return put_topic(s, txn, &t, rq->partition, a);
}

/* ---- the list ---- */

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

static int passes(struct svc *s, struct store_txn *txn, const struct svc_request *rq, const struct fsm_topic *t,
                  bool *yes)
{
	struct topic_extra extra;
	struct topic rec;
	int rc;

	*yes = contains_ignoring_case(t->name, rq->search);
	if (!*yes)
		return 0;
	arena_reset(&s->arena);
	if (rq->label_key.p) {
		rc = fsm_get_topic_extra(txn, t->name, &s->arena, &extra);
		if (rc != 0)
			return rc;
		*yes = has_label(&extra.labels, rq->label_key, rq->label_value);
		if (!*yes)
			return 0;
	}
	const bool is_granted = rights_may_any(s->rights, t->name);

	if (is_granted && !rq->owner.p && !rq->role.p)
		return 0;
	rc = record_read_json(&topic_type, t->record, &s->arena, &rec, NULL, NULL);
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
	n->unplaced += o->owner.len == 0 && !o->leaderless;
	n->moving += o->target.len > 0 || fsm_is_copying(set);
	for (enum fsm_health h = FSM_HEALTH_UNDER_REPLICATED; h < FSM_HEALTH_COUNT; h++)
		n->health[h] += fsm_lacks_replicas(h, set, extra);
}

static int put_partition_counts(struct svc *s, struct store_txn *txn, const struct fsm_topic *t, struct buf *out)
{
	struct json_writer w = { .out = out };
	struct partition_counts n = { 0 };
	struct fsm_replicas set = { 0 };
	const struct fsm_members *members;
	struct topic_extra extra;
	struct err e;
	int rc = fsm_reader_members(&s->reader, &members, &e);

	if (rc == 0)
		rc = fsm_get_topic_extra(txn, t->name, &s->arena, &extra);
	for (uint32_t p = 0; rc == 0 && p < t->partition_count; p++) {
		struct fsm_owner o;

		fsm_topic_owner(t, p, &o);
		rc = t->replicated ? fsm_get_replicas_of(txn, t, p, &set) : 0;
		if (rc == 0)
			count_partition(&n, &o, &set, &extra);
		n.health[FSM_HEALTH_OFFLINE] += fsm_is_offline(txn, members, t, p);
	}
	buf_puts(out, ",\"partition_counts\":");
	json_begin_object(&w);
	for (enum fsm_health h = 0; h < FSM_HEALTH_COUNT; h++)
		json_field_u64(&w, fsm_health_names[h], n.health[h]);
	json_field_u64(&w, "unplaced", n.unplaced);
	json_field_u64(&w, "moving", n.moving);
	json_end_object(&w);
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
static int put_page(struct svc *s, struct fsm_topic_iter *it, const struct svc_request *rq, struct svc_answer *a)
{
	struct fsm_topic t;
	struct str last = { "", 0 };
	uint32_t shown = 0, seen = 0, counted = 0;
	bool more = false;
	int rc;

	while ((rc = fsm_topic_iter_next(it, &t)) == 0) {
		bool yes;

		if (shown == rq->limit || seen == SCAN_MAX || counted >= DETAIL_MAX) {
			more = true;
			break;
		}
		rc = passes(s, it->txn, rq, &t, &yes);
		if (rc != 0)
			return rc;
		seen++;
		last = t.name;
		if (!yes)
			continue;
		if (shown++ > 0)
			buf_putc(&a->body, ',');
		rc = put_topic_shown(s, &t, &a->body);
		if (rc == 0 && rq->detail) {
			counted += t.partition_count;
			rc = put_partition_counts(s, it->txn, &t, &a->body);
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
	if (svc_etag_list(txn, rq, domains, rq->detail ? 4 : 2, a, &rc) || rc != 0)
		return rc;
	buf_puts(&a->body, "{\"topics\":[");
	rc = fsm_topic_iter_open(&it, txn, prefix, after);
	if (rc == 0)
		rc = put_page(s, &it, rq, a);
	else if (rc == ERR_NOTFOUND) {
		end_list(a, (struct str){ "", 0 });
		rc = 0;
	}
	fsm_topic_iter_close(&it);
	return rc;
}
