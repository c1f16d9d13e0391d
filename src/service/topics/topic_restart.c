/* Begin a restart of a topic's shards, and report its progress. See fsm/workers/restarts.h. */
#include "fsm/workers/restarts.h"
#include "fsm/workers/workers.h"
#include "service/topics/topics.h"

struct topic_restart {
	struct opt_i64 partition;
};
static const struct field restart_fields[] = {
	FIELD(OPT_I64, topic_restart, partition, "partition", FIELD_OMITEMPTY),
};
const struct record_type topic_restart_type = RECORD_TYPE("restart", topic_restart, restart_fields);

struct restart_write {
	struct svc_topic_plan plan;
	struct topic_restart body;
	struct cmd_shards_restart command;
};

/* `r` is NULL for a topic that was never restarted. */
static void put_restart(struct str topic, const struct fsm_restart *r, int status, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };

	json_begin_object(&w);
	json_field_str(&w, "topic", topic);
	if (!r) {
		json_field_cstr(&w, "state", "none");
	} else {
		const char *outcome = r->error.len > 0 ? "failed" : "done";

		json_field_cstr(&w, "state", fsm_restart_is_active(r) ? "restarting" : outcome);
		json_field_u64(&w, "index", r->index);
		json_field_u64(&w, "first", r->first);
		json_field_u64(&w, "last", r->last);
		json_field_u64(&w, "restarted", r->current - r->first);
		if (r->error.len > 0)
			json_field_str(&w, "failure", r->error);
	}
	json_end_object(&w);
	svc_answer_json(a, status);
}

int svc_topic_restart_get(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct fsm_restart restart;
	struct fsm_topic topic;
	int rc = fsm_get_topic(txn, rq->topic, &topic);

	(void)s;
	if (rc == ERR_NOTFOUND) {
		svc_fail_topic_missing(a);
		return 0;
	}
	if (rc == 0)
		rc = fsm_get_restart(txn, rq->topic, &restart);
	if (rc != 0 && rc != ERR_NOTFOUND)
		return rc;
	put_restart(rq->topic, rc == 0 ? &restart : NULL, 200, a);
	return 0;
}

static bool parse(struct svc_task *t, struct svc_answer *a)
{
	struct topic_restart *b = &((struct restart_write *)t->data)->body;

	if (!svc_write_read_body(t, &topic_restart_type, b, a))
		return false;
	if (!b->partition.set)
		return true;
	t->rq.partition = b->partition.value; /* for admission and the audit line */
	return b->partition.value >= 0 || svc_bad_field(a, "partition", "partition must not be negative");
}

/* Without a worker, the restart would wait for ever. */
static enum svc_verdict check_workers(struct svc_task *t, const struct fsm_topic *stored, struct svc_answer *a, int *rc)
{
	const struct fsm_members *members;
	struct fsm_owner first;
	struct err e;

	*rc = fsm_reader_members(&t->svc->reader, &members, &e);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	fsm_topic_owner(stored, ((const struct restart_write *)t->data)->command.first, &first);
	if (first.owner.len > 0 || fsm_topic_has_receiver(members->workers, stored->name, STR_LIT("")))
		return SVC_VERDICT_OK;
	svc_fail_write(a, 409, "no_receivers", "none", fsm_reader_index(&t->svc->reader),
	               "no worker accepts shards of " STR_FMT "; start one", STR_ARG(stored->name));
	return SVC_VERDICT_REFUSED;
}

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct restart_write *w = t->data;
	const struct topic *topic = &w->plan.topic;
	const struct opt_i64 only = w->body.partition;
	struct fsm_topic stored;

	RETURN_UNLESS_OK(svc_topic_load(t, txn, &w->plan, &stored, a, rc));
	RETURN_UNLESS_OK(svc_topic_authorize(t, topic, a));
	if (!stored.stateless) {
		svc_fail_write(a, 409, "not_stateless", "none", fsm_reader_index(&t->svc->reader),
		               STR_FMT " stores data on brokers; only the shards of a stateless topic can be restarted",
		               STR_ARG(topic->name));
		return SVC_VERDICT_REFUSED;
	}
	if (only.set && only.value >= topic->partitions) {
		svc_fail_write(a, 404, "partition_not_found", "none", fsm_reader_index(&t->svc->reader),
		               "the topic has no shard %lld", (long long)only.value);
		return SVC_VERDICT_REFUSED;
	}
	w->command = (struct cmd_shards_restart){ topic->name, topic->id, 0, stored.partition_count - 1 };
	if (only.set)
		w->command.first = w->command.last = (uint32_t)only.value;
	RETURN_UNLESS_OK(svc_write_add(t, txn, CMD_SHARDS_RESTART, &w->command, a, rc));
	if (only.set)
		svc_write_predict(t, "restart", STR_FMT "/%lld restarts with the topic's current labels",
		                  STR_ARG(topic->name), (long long)only.value);
	else
		svc_write_predict(t, "restart",
		                  "the workers restart %s with the current labels, one at a time, until one fails",
		                  svc_count(&t->arena, stored.partition_count, "shard"));
	return check_workers(t, &stored, a, rc);
}

static void intents(struct svc_task *t, struct json_writer *w)
{
	const struct restart_write *write = t->data;

	json_begin_object(w);
	json_field_cstr(w, "op", "restart");
	json_field_str(w, "topic", write->command.topic);
	if (write->body.partition.set)
		json_field_u64(w, "partition", write->command.first);
	else
		json_field_u64(w, "partitions", write->command.last + 1);
	json_end_object(w);
}

static void answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	const struct cmd_shards_restart *c = &((const struct restart_write *)t->data)->command;
	const struct fsm_restart begun = { .index = index, .first = c->first, .last = c->last, .current = c->first };

	put_restart(c->topic, &begun, 202, a);
	a->index = index;
}

const struct svc_write_kind svc_topic_restart_kind = {
	.state_size = sizeof(struct restart_write),
	.uses_reserve = true,
	.parse = parse,
	.check = check,
	.intents = intents,
	.answer = answer,
};
