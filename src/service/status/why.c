/* Why a partition is as it is: its state, the policies' last word on it, who stands in the way, and what happens next.
 *
 * The leader answers, since only it knows what policies said. */
#include <stdio.h>

#include "fsm/recovery/recovery.h"
#include "fsm/serving/losses.h"
#include "service/partitions/assignments.h"
#include "service/status/why_internal.h"
#include "service/topics/topics.h"

static void (*const explainers[])(struct why *y) = {
#define STATE(id, applies, name, level, code, explain) explain,
#include "service/partitions/states.def"
};

static const char *status_of(const struct why *y, struct str id)
{
	const struct fsm_member *m = fsm_members_find(y->members, id);

	return !m ? "not_a_member" : !m->alive ? "dead" : m->draining ? "draining" : "alive";
}

/* A worker's condition depends on all of its shards, so it is computed once for the request. */
static struct svc_condition condition_of_member(const struct why *y, const struct fsm_member *m)
{
	struct svc_condition *condition = &y->member_conditions[fsm_members_position(y->facts->members, m)];

	if (!condition->state)
		*condition = svc_member_condition(y->svc, y->txn, m);
	return *condition;
}

static void put(const struct why *y, struct svc_condition condition, struct json_writer *w)
{
	const struct fsm_member *blocker = fsm_members_find_any(y->facts->members, y->state.blocker);
	struct str lost_on;

	json_begin_object(w);
	json_field_u64(w, "partition", y->partition);
	json_field_cstr(w, "state", svc_assignment_state(&y->o, y->members));
	svc_write_condition(w, "condition", condition);
	if (y->since_ms)
		json_field_u64(w, "since", y->since_ms / 1000);
	json_field_cstr(w, "code", y->state.code);
	json_field_cstr(w, "reason", y->reason);
	if (y->state.blocker.len > 0) {
		json_key(w, "blocked_by");
		json_begin_object(w);
		json_field_str(w, "member", y->state.blocker);
		json_field_cstr(w, "status", status_of(y, y->state.blocker));
		fsm_write_fault(w, y->state.fault);
		json_end_object(w);
	}
	if (fsm_get_loss(y->txn, y->topic->name, y->partition, &lost_on))
		json_field_str(w, "records_lost_on", lost_on);
	if (y->word.id[0]) {
		json_field_cstr(w, "decision_id", y->word.id);
		json_field_cstr(w, "decision_kind", policy_kind_name(y->word_kind));
	}
	json_field_cstr(w, "next", y->next);
	if (blocker)
		svc_write_condition(w, "blocker_condition", condition_of_member(y, blocker));
	if (y->cause_text)
		svc_put_cause(w, &y->cause, y->cause_text);
	why_put_wait(y, w);
	svc_put_violations(w, y->layout, y->partition, &y->set, &y->svc->arena);
	json_end_object(w);
}

static int explain(struct why *y, struct json_writer *w)
{
	struct svc_partition p;
	int rc = svc_get_replicas(y->txn, y->topic, y->partition, &y->set);

	if (rc == 0)
		rc = svc_partition_read(y->facts, y->partition, &y->set, &p);
	if (rc == 0 && (p.owner.owner.len > 0 || p.owner.leaderless))
		rc = fsm_get_cause(y->txn, y->topic->name, y->partition, &y->cause);
	if (rc != 0)
		return rc;
	const struct svc_state state = svc_partition_state(&p);

	y->o = p.owner;
	y->moves = p.moves;
	y->cause_text =
	    y->cause.change ? svc_describe_cause(y->txn, &y->cause, y->topic->stateless, &y->svc->arena) : NULL;
	if (y->topic->stateless)
		why_add_expired_owner(y);
	y->since_ms = fsm_time_of(y->svc->shared->fsm, fsm_index_of_version(y->txn, y->o.version));
	y->state = svc_explaining_state(&p, state);
	explainers[y->state.id](y);
	if (!y->reason[0])
		snprintf(y->reason, sizeof(y->reason), "%s", y->word.reason[0] ? y->word.reason : y->state.cause);
	why_add_wait(y);
	if (svc_leader_lacks_broker(&p))
		why_explain_bare_server(y);
	why_add_remedy(y);
	why_add_liveness_reason(y);
	put(y, state.condition, w);
	return 0;
}

int svc_why_get(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };
	const struct fsm_members *members;
	struct svc_topic_facts facts;
	struct fsm_topic t;
	struct err e;
	int rc = fsm_get_topic(txn, rq->topic, &t);

	if (rc == ERR_NOTFOUND) {
		svc_fail_topic_missing(a);
		return 0;
	}
	if (rc != 0 || (rc = fsm_reader_members(&s->reader, &members, &e)) != 0)
		return rc;
	if (rq->partition >= (int64_t)t.partition_count) {
		svc_fail(a, 404, "partition_not_found", NULL, "the topic has partitions 0 to %u",
		         t.partition_count - 1);
		return 0;
	}
	struct svc_decision_search decisions = { .topic = t.name,
		                                 .partition_count = t.partition_count,
		                                 .arena = &s->arena };
	struct svc_condition *conditions = arena_zalloc(&s->arena, fsm_members_total(members) * sizeof(*conditions));

	rc = svc_facts_init(s, txn, &facts);
	if (rc == 0)
		rc = svc_facts_set_topic(&facts, &t);
	members = t.stateless ? members->workers : members;
	struct svc_layout_facts layout = { .members = members };

	if (rc == 0)
		rc = svc_layout_facts_read(txn, t.name, &s->arena, &layout);
	struct why_queue queue = { 0 };

	if (rc == 0)
		rc = why_read_queue(s, txn, &t, &queue);
	json_begin_object(&w);
	json_field_u64(&w, "index", fsm_reader_index(&s->reader));
	json_key(&w, "partitions");
	json_begin_array(&w);
	for (uint32_t p = (uint32_t)rq->first; p < svc_topic_page_end(rq, &t) && rc == 0; p++) {
		struct why y = { .svc = s,
			         .txn = txn,
			         .members = members,
			         .topic = &t,
			         .partition = p,
			         .facts = &facts,
			         .layout = &layout,
			         .decisions = &decisions,
			         .queue = &queue,
			         .member_conditions = conditions };

		if (rq->partition < 0 || rq->partition == (int64_t)p)
			rc = explain(&y, &w);
	}
	json_end_array(&w);
	json_end_object(&w);
	svc_answer_json(a, 200);
	return rc;
}
