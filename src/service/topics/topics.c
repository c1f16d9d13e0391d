/* Reads of topics. A GET copies the stored record and formats a tail: nothing is parsed, nothing allocated. */
#include <string.h>

#include "service/auth/permissions.h"
#include "service/topics/topics.h"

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
int svc_put_topic_shown(struct svc *s, const struct fsm_topic *t, struct buf *out)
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
	int rc = svc_put_topic_shown(s, t, &a->body);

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
