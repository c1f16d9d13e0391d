/* Accept and show load reports. They stay in the leader's memory, so a report proposes no entry. */
#include <stdio.h>

#include "base/clock.h"
#include "codec/utf8.h"
#include "fsm/history.h"
#include "fsm/partitions/assignments.h"
#include "fsm/reports/load.h"
#include "service/members/members.h"
#include "service/members/workers.h"
#include "service/topics/topics.h"

#define REPORT_ITEMS_MAX 1000
#define ITEMS_PER_S 20000 /* from all brokers together, which takes about a tenth of a core */
#define INTERVAL_MAX_S 50 /* The policies expect a report within a minute. */

struct stats_item {
	struct str topic, topic_id, stats;
	uint32_t partition;
};

struct stats_report {
	struct str stats, warning;
	struct record_list partitions;
};

static const struct field item_fields[] = {
	FIELD(STR, stats_item, topic, "topic", FIELD_REQUIRED),
	FIELD(STR, stats_item, topic_id, "topic_id", FIELD_REQUIRED),
	FIELD(U32, stats_item, partition, "partition", FIELD_REQUIRED),
	FIELD(JSON, stats_item, stats, "stats", FIELD_REQUIRED),
};
static const struct record_type stats_item_type = RECORD_TYPE("stats_item", stats_item, item_fields);

static const struct field report_fields[] = {
	FIELD(JSON, stats_report, stats, "stats", FIELD_OPTIONAL),
	FIELD_SUB(RECORD_LIST, stats_report, partitions, "partitions", FIELD_OMITEMPTY, stats_item),
	FIELD(STR, stats_report, warning, "warning", FIELD_OMITEMPTY),
};
const struct record_type stats_report_type = RECORD_TYPE("stats_report", stats_report, report_fields);

static bool validate_stats(struct str json, const char *path, struct svc_answer *a)
{
	struct fsm_stats stats;
	const char *fault = fsm_stats_parse(json, &stats);

	if (fault)
		svc_fail(a, 400, "bad_field", path, "%s %s", path, fault);
	return !fault;
}

static bool parse(struct svc_task *t, struct svc_answer *a)
{
	struct stats_report *r = t->data;

	if (!svc_write_read_body(t, &stats_report_type, r, a))
		return false;
	if (r->partitions.count > REPORT_ITEMS_MAX)
		return svc_bad_field(a, "partitions", "partitions has more than 1000 items; send them in pages");
	if (r->warning.len > 0 && (!r->stats.p || t->rq.op == SVC_WORKER_STATS))
		return svc_bad_field(a, "warning", "warning must be sent by a broker, together with stats");
	for (size_t i = 0; i < r->partitions.count; i++) {
		char path[64];

		snprintf(path, sizeof(path), "partitions[%zu].stats", i);
		if (!validate_stats(((const struct stats_item *)r->partitions.items)[i].stats, path, a))
			return false;
	}
	return !r->stats.p || validate_stats(r->stats, "stats", a);
}

static enum fsm_load_outcome store_stats(struct svc_task *t, struct fsm_report_key key, struct str fleet,
                                         struct str json)
{
	struct fsm_stats stats;

	if (fsm_stats_parse(json, &stats))
		return FSM_LOAD_DROPPED;
	if (key.kind == FSM_REPORT_PARTITION_STATS)
		fsm_load_set_reporter(&stats, t->rq.member_id);
	return fsm_load_report(t->svc->shared->reports, key, fleet, &stats, (int64_t)clock_mono_ms(),
	                       (int64_t)(clock_wall_ms() / 1000));
}

/* An empty warning deletes the previous one. */
static void store_warning(struct svc_task *t, struct str member, struct str warning)
{
	char text[FSM_WARNING_MAX + 1];
	const size_t size = warning.len > 0 ? utf8_copy_clean(text, sizeof(text), warning) + 1 : 0;

	fsm_reports_put(t->svc->shared->reports, fsm_member_key(FSM_REPORT_WARNING, member), size > 0 ? text : "", size,
	                (int64_t)clock_mono_ms());
}

/* Only the owner's numbers count, since a follower or a move target may have only a part of the data. */
static int store_item(struct svc_task *t, struct store_txn *txn, const struct stats_item *item, size_t *accepted)
{
	struct fsm_report_key key = { FSM_REPORT_PARTITION_STATS, item->partition, 0 };
	struct fsm_topic topic;
	struct fsm_owner o;
	int rc = rule_stored_topic_name(item->topic) ? fsm_get_topic(txn, item->topic, &topic) : ERR_NOTFOUND;

	if (rc == 0)
		rc = fsm_topic_key(&topic, &t->arena, &key.subject);
	if (rc || item->partition >= topic.partition_count)
		return rc == ERR_NOTFOUND ? 0 : rc;
	fsm_topic_owner(&topic, item->partition, &o);
	if (!str_eq(o.owner, t->rq.member_id) || key.subject != fsm_topic_key_of(item->topic, item->topic_id))
		return 0;
	const enum fsm_load_outcome outcome =
	    store_stats(t, key, topic.stateless ? item->topic : FSM_BROKERS, item->stats);
	struct fsm_history h;

	*accepted += outcome != FSM_LOAD_DROPPED;
	if (outcome != FSM_LOAD_FIRST_SIZE)
		return 0;
	rc = fsm_get_partition_history(txn, item->topic, item->partition, &h);
	return rc ? rc
	          : fsm_load_note_missed_move(t->svc->shared->reports, key, txn, item->topic, o.owner, h.at,
	                                      (int64_t)(clock_wall_ms() / 1000));
}

static void put_interval(struct json_writer *w, struct store_txn *txn)
{
	uint64_t partitions;
	const uint64_t seconds = fsm_count_assignments(txn, &partitions) == 0 ? partitions / ITEMS_PER_S : 0;

	if (seconds > 0)
		json_field_u64(w, "min_interval_s", seconds < INTERVAL_MAX_S ? seconds : INTERVAL_MAX_S);
}

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	const struct stats_report *r = t->data;
	struct json_writer w = { .out = &a->body };
	struct fsm_member_extra extra;
	struct member m;
	size_t accepted = 0;

	if (t->rq.op == SVC_WORKER_STATS)
		RETURN_UNLESS_OK(svc_worker_check(t, txn, &extra, a, rc));
	else
		RETURN_UNLESS_OK(svc_session_check(t, txn, t->rq.member_id, a, rc));
	RETURN_UNLESS_OK(svc_member_load(t, txn, &m, &extra, a, rc));
	if (!svc_write_is_confirmed(t))
		return SVC_VERDICT_UNCHANGED;      /* The next check stores the report. */
	fsm_reader_verify(&t->svc->reader, false); /* Nothing that is read from here on reaches the log. */
	if (r->stats.p) {
		store_stats(t, fsm_member_key(FSM_REPORT_MEMBER_STATS, m.id), FSM_BROKERS, r->stats);
		store_warning(t, m.id, r->warning);
	}
	for (size_t i = 0; i < r->partitions.count; i++) {
		*rc = store_item(t, txn, (const struct stats_item *)r->partitions.items + i, &accepted);
		if (*rc)
			return SVC_VERDICT_FAILED;
	}
	json_begin_object(&w);
	json_field_u64(&w, "accepted", accepted);
	json_field_u64(&w, "ignored", r->partitions.count - accepted);
	put_interval(&w, txn);
	json_end_object(&w);
	svc_answer_json(a, 200);
	return SVC_VERDICT_UNCHANGED;
}

const struct svc_write_kind svc_stats_report_kind = {
	.state_size = sizeof(struct stats_report),
	.uses_reserve = true,
	.parse = parse,
	.check = check,
};

int svc_member_stats(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };
	const struct fsm_members *members;
	struct err e;
	int rc = fsm_reader_members(&s->reader, &members, &e);

	(void)rq;
	if (rc != 0)
		return rc;
	json_begin_object(&w);
	json_key(&w, "members");
	json_begin_array(&w);
	FSM_EACH_MEMBER (m, members) {
		const struct str id = m->id;
		struct fsm_history h;

		rc = fsm_get_member_history(txn, id, &h);
		if (rc != 0)
			return rc;
		json_begin_object(&w);
		json_field_str(&w, "id", id);
		fsm_write_member_history(&w, &h, (int64_t)(clock_wall_ms() / 1000));
		fsm_write_stats(&w, s->shared->reports, fsm_member_key(FSM_REPORT_MEMBER_STATS, id),
		                (int64_t)clock_mono_ms());
		json_end_object(&w);
	}
	json_end_array(&w);
	json_end_object(&w);
	svc_answer_json(a, 200);
	return rc;
}

static int write_partition(struct json_writer *w, struct svc *s, struct store_txn *txn, const struct fsm_topic *topic,
                           struct fsm_report_key key)
{
	struct fsm_replicas set;
	struct fsm_history h;
	int rc = fsm_get_replicas_of(txn, topic, key.partition, &set);

	if (rc == 0)
		rc = fsm_get_partition_history(txn, topic->name, key.partition, &h);
	if (rc)
		return rc;
	json_begin_object(w);
	json_field_u64(w, "partition", key.partition);
	fsm_write_partition_history(w, &h, &set);
	fsm_write_stats(w, s->shared->reports, key, (int64_t)clock_mono_ms());
	json_end_object(w);
	return 0;
}

int svc_topic_stats(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct fsm_report_key key = { .kind = FSM_REPORT_PARTITION_STATS };
	struct json_writer w = { .out = &a->body };
	struct fsm_topic topic;
	int rc = rule_stored_topic_name(rq->topic) ? fsm_get_topic(txn, rq->topic, &topic) : ERR_NOTFOUND;

	if (rc == ERR_NOTFOUND) {
		svc_fail_topic_missing(a);
		return 0;
	}
	if (rc == 0)
		rc = fsm_topic_key(&topic, &s->arena, &key.subject);
	json_begin_object(&w);
	json_field_str(&w, "topic", rq->topic);
	json_key(&w, "partitions");
	json_begin_array(&w);
	for (key.partition = (uint32_t)rq->first; rc == 0 && key.partition < svc_topic_page_end(rq, &topic);
	     key.partition++)
		rc = write_partition(&w, s, txn, &topic, key);
	json_end_array(&w);
	json_end_object(&w);
	svc_answer_json(a, 200);
	return rc;
}
