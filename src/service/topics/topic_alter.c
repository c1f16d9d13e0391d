/* Change a topic. One entry holds all the changes of a request, so all of them or none take effect. */
#include <inttypes.h>

#include "fsm/recovery/reconcile.h"
#include "service/topics/topic_write.h"

struct alter_write {
	struct svc_topic_write topic;
	struct topic_alter body;
};

static bool parse(struct svc_task *t, struct svc_answer *a)
{
	struct topic_alter *b = &((struct alter_write *)t->data)->body;
	struct record_fault fault = { 0 };
	struct err e = { 0 };

	if (!svc_write_read_body(t, &topic_alter_type, b, a) ||
	    !svc_topic_check_max_partitions(t, b->partitions.value, a) ||
	    !svc_write_check_rules(rules_check_topic_alter(b, &fault, &e), &fault, &e, a))
		return false;
	svc_schema_set_document(t, b->schema);
	return true;
}

static enum svc_verdict check_growth(struct svc_task *t, struct store_txn *txn, struct str topic, struct svc_answer *a,
                                     int *rc)
{
	const struct fsm_members *members;
	struct err e;

	*rc = fsm_reader_members(&t->svc->reader, &members, &e);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	const struct str awaited = fsm_recovery_blocks_growth(txn, members, topic);

	if (awaited.len == 0)
		return SVC_VERDICT_OK;
	svc_fail_write(a, 409, "recovery_hold", "none", fsm_reader_index(&t->svc->reader),
	               STR_FMT " has not reported since the restore, and may store further partitions of the topic; "
	                       "see `veena recovery status`",
	               STR_ARG(awaited));
	return SVC_VERDICT_REFUSED;
}

/* Change the fields of Narad's record, if the request names any. */
static enum svc_verdict add_record(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct alter_write *w = t->data;
	const struct topic_alter *b = &w->body;
	struct topic *topic = &w->topic.plan.topic;

	if (b->partitions.value == 0 && !b->retention_ms.set && !b->max_in_flight_per_partition.set &&
	    !b->max_acked_ahead_per_partition.set)
		return SVC_VERDICT_OK;
	if (b->partitions.value != 0 && b->partitions.value <= topic->partitions) {
		a->index = fsm_reader_index(&t->svc->reader);
		svc_fail(a, 400, "bad_field", "partitions",
		         "partitions: the topic has %" PRId64 "; the count can only grow, up to %" PRId64,
		         topic->partitions, svc_setting(t->svc->shared, FSM_SETTING_MAX_PARTITIONS));
		return SVC_VERDICT_REFUSED;
	}
	if (b->partitions.value != 0) {
		RETURN_UNLESS_OK(check_growth(t, txn, topic->name, a, rc));
		topic->partitions = b->partitions.value;
	}
	if (b->retention_ms.set)
		topic->retention_ms = b->retention_ms.value;
	if (b->max_in_flight_per_partition.set)
		topic->max_in_flight_per_partition =
		    svc_value_or_default(&b->max_in_flight_per_partition, TOPIC_DEFAULT_MAX_IN_FLIGHT);
	if (b->max_acked_ahead_per_partition.set)
		topic->max_acked_ahead_per_partition =
		    svc_value_or_default(&b->max_acked_ahead_per_partition, TOPIC_DEFAULT_MAX_ACKED_AHEAD);
	const struct cmd_topic_update_if cmd = { .topic = *topic, .expect_id = topic->id };

	return svc_write_add(t, txn, CMD_TOPIC_UPDATE_IF, &cmd, a, rc);
}

/* Work out the options and labels that the topic will have. The schema policy sees them, so this precedes its call. */
static enum svc_verdict plan_extra(struct svc_task *t, struct store_txn *txn, const struct fsm_topic *stored,
                                   struct svc_answer *a, int *rc)
{
	struct alter_write *w = t->data;
	const struct topic_alter *b = &w->body;
	struct topic_extra *extra = &w->topic.extra;

	*rc = fsm_get_topic_extra(txn, stored->name, &t->arena, extra);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	w->topic.old_extra = *extra;
	if (!topic_alter_has_options(b) && b->labels.count == 0 && b->partitions.value == 0 && !stored->stateless)
		return SVC_VERDICT_OK;
	RETURN_UNLESS_OK(svc_replication_plan_alter(t, txn, b, a, rc));
	if (b->labels.count > 0)
		extra->labels = fsm_merge_labels(&extra->labels, &b->labels, &t->arena);
	if (extra->labels.count > LABELS_MAX) {
		a->index = fsm_reader_index(&t->svc->reader);
		svc_fail(a, 400, "bad_field", "labels", "labels: the topic would have %zu, at most %d are allowed",
		         extra->labels.count, LABELS_MAX);
		return SVC_VERDICT_REFUSED;
	}
	svc_topic_plan_extra(t, &w->topic.plan, extra);
	return SVC_VERDICT_OK;
}

static enum svc_verdict add_pause(struct svc_task *t, struct store_txn *txn, uint32_t old_count, struct svc_answer *a,
                                  int *rc)
{
	const struct alter_write *w = t->data;
	const struct cmd_shards_pause pause = { w->topic.plan.topic.name, w->topic.plan.topic.id, old_count };
	const char *effect = "until every shard has restarted with the new count, a key can have two owners";

	if (!w->body.without_pause) {
		RETURN_UNLESS_OK(svc_write_add(t, txn, CMD_SHARDS_PAUSE, &pause, a, rc));
		effect = "all shards of the topic pause, for as long as the slowest takes to stop, plus one start";
	}
	svc_write_warn(t, "keys_change_shard", old_count, "growing changes the shard of most keys; %s", effect);
	return SVC_VERDICT_OK;
}

static void predict_stop(struct svc_task *t, uint32_t shards)
{
	const struct svc_topic_write *w = &((const struct alter_write *)t->data)->topic;

	if (w->extra.stopped == w->old_extra.stopped)
		return;
	if (w->extra.stopped)
		svc_write_predict(t, "stop",
		                  "the workers end %s as in a handover; the topic keeps its labels and history",
		                  svc_count(&t->arena, shards, "shard"));
	else
		svc_write_predict(t, "start", "the workers start %s, with higher tokens",
		                  svc_count(&t->arena, shards, "shard"));
}

static enum svc_verdict answer_unchanged(struct svc_task *t, const struct fsm_topic *stored, struct svc_answer *a)
{
	svc_put_topic_open(&a->body, stored);
	buf_putc(&a->body, '}');
	a->index = fsm_reader_index(&t->svc->reader);
	svc_answer_json(a, 200);
	return SVC_VERDICT_UNCHANGED;
}

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct alter_write *w = t->data;
	const struct topic_alter *b = &w->body;
	const struct topic *topic = &w->topic.plan.topic;
	struct fsm_topic stored;

	RETURN_UNLESS_OK(svc_topic_load(t, txn, &w->topic.plan, &stored, a, rc));
	RETURN_UNLESS_OK(svc_topic_authorize(t, topic, a));
	const int64_t old_partitions = topic->partitions;
	const struct cmd_topic_labels labels = { topic->name, topic->id, b->labels };

	RETURN_UNLESS_OK(add_record(t, txn, a, rc));
	RETURN_UNLESS_OK(plan_extra(t, txn, &stored, a, rc));
	if (w->topic.schema.document.p)
		RETURN_UNLESS_OK(svc_schema_add_next(t, txn, &stored, &b->schema_base_version, a, rc));
	RETURN_UNLESS_OK(svc_options_add(t, txn, a, rc));
	RETURN_UNLESS_OK(svc_replication_abort_surplus(t, txn, a, rc));
	svc_placement_plan(t, old_partitions, topic->partitions);
	if (b->labels.count > 0)
		RETURN_UNLESS_OK(svc_write_add(t, txn, CMD_TOPIC_LABELS, &labels, a, rc));

	if (svc_write_is_empty(t))
		return t->rq.dry_run ? SVC_VERDICT_OK : answer_unchanged(t, &stored, a);
	if (stored.stateless && topic->partitions > old_partitions)
		RETURN_UNLESS_OK(add_pause(t, txn, (uint32_t)old_partitions, a, rc));
	if (stored.stateless)
		predict_stop(t, (uint32_t)topic->partitions);
	if (t->rq.dry_run)
		svc_replication_warn_new(t);
	return SVC_VERDICT_OK;
}

static void answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	const struct alter_write *w = t->data;

	svc_placement_log_unplaced(t, "partitions added without immediate assignment");
	svc_replication_warn_new(t);
	svc_topic_respond(t, &w->topic.plan, 200, index, a);
}

const struct svc_write_kind svc_topic_alter_kind = {
	.state_size = sizeof(struct alter_write),
	.locks_target = true,
	.parse = parse,
	.check = check,
	.answer = answer,
	.intents = svc_topic_put_intents,
	.after = svc_topic_put_after,
	.prepare = svc_placement_prepare,
	.completed = svc_placement_completed,
	.cleanup = svc_topic_cleanup,
};
