/* Create a topic. One entry holds the topic, its schema, options, placements and labels, so all of them or none exist.
 */
#include "base/clock.h"
#include "base/rand.h"
#include "service/topics/default_replicas.h"
#include "service/topics/topic_write.h"

struct create_write {
	struct svc_topic_write topic;
	struct topic_create body;
	/* These are generated once, so that every attempt uses the same. */
	char id[HEX64_SIZE], attach_epoch[HEX64_SIZE];
	int64_t created_at;
};

static bool parse(struct svc_task *t, struct svc_answer *a)
{
	struct create_write *w = t->data;
	struct topic_create *b = &w->body;
	struct record_fault fault = { 0 };
	struct err e = { 0 };
	uint64_t ids[2];

	if (!svc_write_read_body(t, &topic_create_type, b, a))
		return false;
	t->target = t->rq.topic = b->name;
	if (!svc_topic_check_max_partitions(t, b->partitions.value, a) ||
	    !svc_write_check_rules(rules_check_topic_create(b, &fault, &e), &fault, &e, a))
		return false;
	svc_schema_set_document(t, b->schema);
	rand_secure(ids, sizeof(ids));
	hex64(w->id, ids[0]);
	hex64(w->attach_epoch, ids[1]);
	w->created_at = (int64_t)(clock_wall_ms() / 1000);
	return true;
}

static enum svc_verdict authorize(struct svc_task *t, struct str name, struct svc_answer *a)
{
	if (rights_may(t->write->rights, "create", name))
		return SVC_VERDICT_OK;
	svc_fail_write(a, 403, "forbidden", "none", fsm_reader_index(&t->svc->reader),
	               "create not allowed on this topic");
	return SVC_VERDICT_REFUSED;
}

/* A missing parent is not an error here, and leaves `parent` untouched. The command's validation reports it, but only
 * after errors that take precedence, such as a name that is taken. */
static enum svc_verdict load_parent(struct svc_task *t, struct store_txn *txn, struct str name, struct topic *parent,
                                    struct svc_answer *a, int *rc)
{
	struct svc_answer missing = { 0 };
	const enum svc_verdict v = svc_topic_load_record(t, txn, name, FSM_PARENT_NOT_FOUND, parent, &missing, rc);

	buf_fini(&missing.body);
	if (v == SVC_VERDICT_REFUSED)
		return SVC_VERDICT_OK;
	if (v != SVC_VERDICT_OK)
		return v;
	return svc_topic_authorize(t, parent, a);
}

static int64_t default_partitions(const struct svc_task *t, const struct topic *parent)
{
	const int64_t count = svc_setting(t->svc->shared, FSM_SETTING_DEFAULT_PARTITIONS);
	const int64_t most = svc_setting(t->svc->shared, FSM_SETTING_MAX_PARTITIONS);

	if (parent->name.len > 0)
		return parent->partitions;
	return count < most ? count : most;
}

/* The record without its link to a parent. */
static struct topic new_record(const struct svc_task *t, const struct topic *parent)
{
	const struct create_write *w = t->data;
	const struct topic_create *b = &w->body;
	struct topic topic = {
		.name = b->name,
		.id = str_of(w->id),
		.partitions = svc_value_or_default(&b->partitions, default_partitions(t, parent)),
		.retention_ms = b->retention_ms.set ? b->retention_ms.value : TOPIC_DEFAULT_RETENTION_MS,
		.visibility_timeout_ms = svc_value_or_default(&b->visibility_timeout_ms, TOPIC_DEFAULT_VISIBILITY_MS),
		.max_in_flight_per_partition =
		    svc_value_or_default(&b->max_in_flight_per_partition, TOPIC_DEFAULT_MAX_IN_FLIGHT),
		.max_acked_ahead_per_partition =
		    svc_value_or_default(&b->max_acked_ahead_per_partition, TOPIC_DEFAULT_MAX_ACKED_AHEAD),
		.created_at = w->created_at,
	};

	if (!t->rq.principal.anonymous)
		topic.owner = str_of(t->rq.principal.name);
	return topic;
}

static enum svc_verdict add_topic(struct svc_task *t, struct store_txn *txn, const struct topic *parent,
                                  struct svc_answer *a, int *rc)
{
	struct create_write *w = t->data;
	struct topic *planned = &w->topic.plan.topic;
	const struct cmd_create_link link = {
		.parent = w->body.parent,
		.parent_id = parent->id,
		.epoch = str_of(w->attach_epoch),
		.delay_ms = w->body.fanout_delay_ms.value,
	};
	struct cmd_topic_create_with cmd = { .topic = new_record(t, parent), .schema = w->topic.schema.document };

	*planned = cmd.topic;
	/* Applying the link makes the topic a child. The planned record must show that already. */
	if (link.parent.len > 0) {
		cmd.link = &link;
		planned->role = STR_LIT(TOPIC_ROLE_CHILD);
		planned->parent = link.parent;
		planned->attach_epoch = link.epoch;
		planned->fanout_delay_ms = link.delay_ms;
	}
	svc_topic_plan_extra(t, &w->topic.plan, &w->topic.extra);
	return svc_write_add(t, txn, CMD_TOPIC_CREATE_WITH, &cmd, a, rc);
}

/* A child keeps one replica, because in Narad's fan-out the child itself is the parent's second copy. */
static int choose_replicas(struct svc_task *t, struct store_txn *txn)
{
	struct create_write *w = t->data;
	const struct topic_create *b = &w->body;
	const struct fsm_members *members;
	struct svc_replicators brokers;
	struct err e;

	if (b->replicas.set || b->stateless.value || b->parent.len > 0)
		return 0;
	int rc = fsm_reader_members(&t->svc->reader, &members, &e);

	if (rc == 0)
		rc = svc_list_replicators(txn, members, &t->arena, &brokers);
	if (rc == 0)
		rc = svc_default_replicas(txn, &brokers, STR_LIT(""), &b->labels, &t->arena, &w->topic.extra.replicas);
	return rc;
}

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct create_write *w = t->data;
	const struct topic_create *b = &w->body;
	const struct cmd_topic_labels labels = { b->name, str_of(w->id), b->labels };
	struct topic parent = { 0 };

	RETURN_UNLESS_OK(authorize(t, b->name, a));
	if (b->parent.len > 0)
		RETURN_UNLESS_OK(load_parent(t, txn, b->parent, &parent, a, rc));
	w->topic.extra = w->topic.old_extra = TOPIC_EXTRA_DEFAULT;
	w->topic.extra.labels = b->labels;
	*rc = choose_replicas(t, txn);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	RETURN_UNLESS_OK(svc_replication_plan_create(t, b, a));

	RETURN_UNLESS_OK(add_topic(t, txn, &parent, a, rc));
	RETURN_UNLESS_OK(svc_options_add(t, txn, a, rc));
	svc_placement_plan(t, 0, w->topic.plan.topic.partitions);
	if (b->labels.count > 0)
		RETURN_UNLESS_OK(svc_write_add_dependent(t, CMD_TOPIC_LABELS, &labels, a));

	if (w->topic.schema.document.p)
		RETURN_UNLESS_OK(svc_schema_check(t, txn, &w->topic.plan.topic, 0, a, rc));
	if (t->rq.dry_run)
		svc_replication_warn_new(t);
	return SVC_VERDICT_OK;
}

static void answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	const struct create_write *w = t->data;

	svc_placement_log_unplaced(t, "topic created without immediate partition assignment");
	svc_replication_warn_new(t);
	svc_topic_respond(t, &w->topic.plan, 201, index, a);
}

const struct svc_write_kind svc_topic_create_kind = {
	.state_size = sizeof(struct create_write),
	.creates = true,
	.parse = parse,
	.check = check,
	.answer = answer,
	.intents = svc_topic_put_intents,
	.after = svc_topic_put_after,
	.prepare = svc_placement_prepare,
	.completed = svc_placement_completed,
	.cleanup = svc_topic_cleanup,
};
