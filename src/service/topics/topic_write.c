/* The writes of topics: create, alter, delete. Each is one entry, so all of it happens or nothing. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/rand.h"
#include "fsm/partitions/placements.h"
#include "service/topics/topic_write.h"

static int64_t or_default(const struct opt_i64 *v, int64_t value)
{
	return v->set && v->value != 0 ? v->value : value;
}

static int64_t max_partitions(const struct svc_task *t)
{
	return svc_setting(t->svc->shared, FSM_SETTING_MAX_PARTITIONS);
}

static int64_t default_partitions(const struct svc_task *t)
{
	const int64_t count = svc_setting(t->svc->shared, FSM_SETTING_DEFAULT_PARTITIONS);

	return count < max_partitions(t) ? count : max_partitions(t);
}

static bool check_max_partitions(const struct svc_task *t, int64_t count, struct svc_answer *a)
{
	if (count <= max_partitions(t))
		return true;
	svc_fail(a, 400, "bad_field", "partitions", "partitions: must be at most %" PRId64 " (setting max_partitions)",
	         max_partitions(t));
	return false;
}

/* Most writes place nothing, so there is room for it only here. */
static void want_partitions(struct svc_task *t, int64_t from, int64_t to)
{
	struct svc_topic_write *w = t->data;

	w->want_count = 0;
	w->unplaced[0] = '\0';
	if (!w->avoid)
		w->avoid = arena_alloc(&t->arena, SVC_AVOID_MAX * sizeof(*w->avoid));
	if (from < to && w->capacity < (size_t)to) {
		w->capacity = (size_t)to;
		w->wants = arena_alloc(&t->arena, w->capacity * sizeof(*w->wants));
		w->left_out = arena_zalloc(&t->arena, w->capacity * sizeof(*w->left_out));
	}
	for (int64_t p = from; p < to; p++)
		w->wants[w->want_count++] = (struct svc_new_partition){ .partition = (uint32_t)p };
}

static void add_placements(struct svc_task *t, struct entry_builder *b)
{
	const struct svc_topic_write *w = t->data;
	const bool legacy = !svc_write_entry_enabled(t, CMD_PARTITION_PLACE);
	const bool replicated = w->has_extra && w->extra.replicas > 1;

	for (size_t i = 0; i < w->want_count; i++) {
		if (w->wants[i].owners.count > 0)
			fsm_add_placement(b, &w->plan.topic, w->wants[i].partition, &w->wants[i].owners, replicated,
			                  legacy);
	}
}

static void warn_unplaced(const struct svc_topic_write *w, const char *what)
{
	if (w->unplaced[0] != '\0')
		log_warn("topic.unplaced", "msg=\"%s\" topic=%.*s error=\"%s\"", what, STR_ARG(w->plan.topic.name),
		         w->unplaced);
}

static void add_labels(const struct svc_topic_write *w, const struct str_map *labels, struct entry_builder *b)
{
	const struct cmd_topic_labels cmd = { .topic = w->plan.topic.name,
		                              .expect_id = w->plan.topic.id,
		                              .labels = *labels };

	if (labels->count > 0)
		entry_builder_add(b, CMD_TOPIC_LABELS, &cmd);
}

static void put_after(struct svc_task *t, struct buf *json)
{
	const struct svc_topic_write *w = t->data;

	svc_topic_put_planned(&w->plan, json);
}

static void put_intents(struct svc_task *t, struct json_writer *w)
{
	const struct topic *topic = &((const struct svc_topic_write *)t->data)->plan.topic;

	json_begin_object(w);
	json_field_cstr(w, "op", t->rq.op == SVC_TOPIC_CREATE ? "create" : "alter");
	json_field_str(w, "topic", topic->name);
	json_field_i64(w, "partitions", topic->partitions);
	json_end_object(w);
}

static void cleanup(struct svc_task *t)
{
	svc_placement_cleanup(t);
	svc_schema_cleanup(t);
}

/* ---- create ---- */

static bool create_parse(struct svc_task *t, struct svc_answer *a)
{
	struct svc_topic_write *w = t->data;
	struct topic_create *b = &w->body.create;
	struct record_fault fault = { 0 };
	struct err e = { 0 };
	uint64_t ids[2];

	if (!svc_write_read_body(t, &topic_create_type, b, a))
		return false;
	t->target = t->rq.topic = b->name;
	if (!check_max_partitions(t, b->partitions.value, a) ||
	    !svc_write_check_rules(rules_check_topic_create(b, &fault, &e), &fault, &e, a))
		return false;
	svc_schema_set_document(t, b->schema);
	rand_secure(ids, sizeof(ids));
	hex64(w->id, ids[0]);
	hex64(w->epoch, ids[1]);
	w->created_at = (int64_t)(clock_wall_ms() / 1000);
	return true;
}

static enum svc_verdict may_create(struct svc_task *t, struct svc_answer *a)
{
	struct svc_topic_write *w = t->data;

	if (rights_may(t->write->rights, "create", w->body.create.name))
		return SVC_VERDICT_OK;
	svc_fail_write(a, 403, "forbidden", "none", fsm_reader_index(&t->svc->reader),
	               "create not allowed on this topic");
	return SVC_VERDICT_REFUSED;
}

/* Of a parent that is not there the state machine speaks, after what comes before it in its order. */
static enum svc_verdict load_parent(struct svc_task *t, struct store_txn *txn, bool *there, struct svc_answer *a,
                                    int *rc)
{
	struct svc_topic_write *w = t->data;
	struct svc_answer missing = { 0 };
	enum svc_verdict v;

	*there = false;
	if (w->body.create.parent.len == 0)
		return SVC_VERDICT_OK;
	v = svc_topic_load_record(t, txn, w->body.create.parent, FSM_PARENT_NOT_FOUND, &w->partner, &missing, rc);
	buf_fini(&missing.body);
	if (v == SVC_VERDICT_FAILED)
		return v;
	*there = v == SVC_VERDICT_OK;
	return *there ? svc_topic_authorize(t, &w->partner, a) : SVC_VERDICT_OK;
}

static void plan_create(struct svc_task *t, bool has_parent)
{
	struct svc_topic_write *w = t->data;
	const struct topic_create *b = &w->body.create;
	const int64_t partitions = has_parent ? w->partner.partitions : default_partitions(t);

	w->extra = TOPIC_EXTRA_DEFAULT;
	w->extra.labels = b->labels;
	w->has_extra = true;
	w->plan.topic = (struct topic){
		.name = b->name,
		.id = str_of(w->id),
		.partitions = or_default(&b->partitions, partitions),
		.retention_ms = b->retention_ms.set ? b->retention_ms.value : TOPIC_DEFAULT_RETENTION_MS,
		.visibility_timeout_ms = or_default(&b->visibility_timeout_ms, TOPIC_DEFAULT_VISIBILITY_MS),
		.max_in_flight_per_partition = or_default(&b->max_in_flight_per_partition, TOPIC_DEFAULT_MAX_IN_FLIGHT),
		.max_acked_ahead_per_partition =
		    or_default(&b->max_acked_ahead_per_partition, TOPIC_DEFAULT_MAX_ACKED_AHEAD),
		.created_at = w->created_at,
	};
	if (!t->rq.principal.anonymous)
		w->plan.topic.owner = str_of(t->rq.principal.name);
	if (b->parent.len > 0) {
		w->plan.topic.role = STR_LIT(TOPIC_ROLE_CHILD);
		w->plan.topic.parent = b->parent;
		w->plan.topic.attach_epoch = str_of(w->epoch);
		w->plan.topic.fanout_delay_ms = b->fanout_delay_ms.value;
	}
}

/* The topic comes into the world alone; the link beside it in the entry makes it a child. `link` is the caller's. */
static struct cmd_topic_create_with create_command(const struct svc_topic_write *w, struct cmd_create_link *link)
{
	struct cmd_topic_create_with cmd = { .topic = w->plan.topic, .schema = w->schema.document };

	if (w->plan.topic.parent.len == 0)
		return cmd;
	*link = (struct cmd_create_link){
		.parent = w->plan.topic.parent,
		.parent_id = w->partner.id,
		.epoch = w->plan.topic.attach_epoch,
		.delay_ms = w->plan.topic.fanout_delay_ms,
	};
	cmd.link = link;
	cmd.topic.role = cmd.topic.parent = cmd.topic.attach_epoch = (struct str){ "", 0 };
	cmd.topic.fanout_delay_ms = 0;
	return cmd;
}

static enum svc_verdict create_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_topic_write *w = t->data;
	struct cmd_create_link link;
	struct cmd_topic_create_with cmd;
	bool has_parent = false;
	enum svc_verdict v = may_create(t, a);

	if (v == SVC_VERDICT_OK && w->body.create.labels.count > 0)
		v = svc_write_require_entry(t, CMD_TOPIC_LABELS, a);
	if (v == SVC_VERDICT_OK)
		v = load_parent(t, txn, &has_parent, a, rc);
	if (v != SVC_VERDICT_OK)
		return v;
	plan_create(t, has_parent);
	v = svc_replication_check_create(t, a);
	if (v != SVC_VERDICT_OK)
		return v;
	svc_topic_plan_extra(t, &w->plan, &w->extra);
	cmd = create_command(w, &link);
	v = svc_topic_validate(t, txn, &w->plan, CMD_TOPIC_CREATE_WITH, &cmd, a, rc);
	if (v == SVC_VERDICT_OK && w->schema.document.p)
		v = svc_schema_check(t, txn, &w->plan.topic, 0, a, rc);
	if (v == SVC_VERDICT_OK)
		want_partitions(t, 0, w->plan.topic.partitions);
	if (v == SVC_VERDICT_OK && t->rq.dry_run)
		svc_replication_warn_new(t);
	return v;
}

static void create_build(struct svc_task *t, struct entry_builder *b)
{
	struct svc_topic_write *w = t->data;
	struct cmd_create_link link;
	struct cmd_topic_create_with cmd = create_command(w, &link);

	svc_add_topic_create(t, b, &cmd);
	svc_replication_build(w, b);
	w->lead = b->count;
	add_placements(t, b);
	add_labels(w, &w->body.create.labels, b);
}

static void create_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct svc_topic_write *w = t->data;

	warn_unplaced(t->data, "topic created without immediate partition assignment");
	svc_replication_warn_new(t);
	svc_topic_respond(t, &w->plan, 201, index, a);
}

const struct svc_write_kind svc_topic_create_kind = {
	.state_size = sizeof(struct svc_topic_write),
	.creates = true,
	.parse = create_parse,
	.check = create_check,
	.build = create_build,
	.answer = create_answer,
	.intents = put_intents,
	.after = put_after,
	.prepare = svc_placement_prepare,
	.completed = svc_placement_completed,
	.cleanup = cleanup,
};

/* ---- alter ---- */

static bool alter_parse(struct svc_task *t, struct svc_answer *a)
{
	struct svc_topic_write *w = t->data;
	struct topic_alter *b = &w->body.alter;
	struct record_fault fault = { 0 };
	struct err e = { 0 };

	if (!svc_write_read_body(t, &topic_alter_type, b, a) || !check_max_partitions(t, b->partitions.value, a) ||
	    !svc_write_check_rules(rules_check_topic_alter(b, &fault, &e), &fault, &e, a))
		return false;
	svc_schema_set_document(t, b->schema);
	w->has_config = b->partitions.value != 0 || b->retention_ms.set || b->max_in_flight_per_partition.set ||
	                b->max_acked_ahead_per_partition.set;
	return true;
}

static enum svc_verdict alter_config(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_topic_write *w = t->data;
	const struct topic_alter *b = &w->body.alter;
	struct cmd_topic_update_if cmd = { 0 };
	int64_t before = w->plan.topic.partitions;
	enum svc_verdict v;

	if (b->partitions.value != 0 && b->partitions.value <= before) {
		a->index = fsm_reader_index(&t->svc->reader);
		svc_fail(a, 400, "bad_field", "partitions",
		         "partitions: the topic has %" PRId64 "; the count can only grow, up to %" PRId64, before,
		         max_partitions(t));
		return SVC_VERDICT_REFUSED;
	}
	if (b->partitions.value != 0)
		w->plan.topic.partitions = b->partitions.value;
	if (b->retention_ms.set)
		w->plan.topic.retention_ms = b->retention_ms.value;
	if (b->max_in_flight_per_partition.set)
		w->plan.topic.max_in_flight_per_partition =
		    or_default(&b->max_in_flight_per_partition, TOPIC_DEFAULT_MAX_IN_FLIGHT);
	if (b->max_acked_ahead_per_partition.set)
		w->plan.topic.max_acked_ahead_per_partition =
		    or_default(&b->max_acked_ahead_per_partition, TOPIC_DEFAULT_MAX_ACKED_AHEAD);
	cmd.topic = w->plan.topic;
	cmd.expect_id = w->plan.topic.id;
	v = svc_topic_validate(t, txn, &w->plan, CMD_TOPIC_UPDATE_IF, &cmd, a, rc);
	if (v == SVC_VERDICT_OK)
		want_partitions(t, before, w->plan.topic.partitions);
	return v;
}

static enum svc_verdict alter_labels(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_topic_write *w = t->data;
	const struct cmd_topic_labels cmd = { w->plan.topic.name, w->plan.topic.id, w->body.alter.labels };

	if (w->body.alter.labels.count == 0)
		return SVC_VERDICT_OK;
	w->extra.labels = fsm_merge_labels(&w->extra.labels, &w->body.alter.labels, &t->arena);
	if (w->extra.labels.count > LABELS_MAX) {
		a->index = fsm_reader_index(&t->svc->reader);
		svc_fail(a, 400, "bad_field", "labels", "labels: the topic would have %zu, at most %d are allowed",
		         w->extra.labels.count, LABELS_MAX);
		return SVC_VERDICT_REFUSED;
	}
	enum svc_verdict v = svc_write_require_entry(t, CMD_TOPIC_LABELS, a);

	return v == SVC_VERDICT_OK ? svc_topic_validate(t, txn, &w->plan, CMD_TOPIC_LABELS, &cmd, a, rc) : v;
}

/* Does it ask for what veena adds to the record? New partitions too need to know how many copies they shall have. */
static bool needs_extra(const struct svc_topic_write *w)
{
	const struct topic_alter *b = &w->body.alter;

	return b->labels.count > 0 || topic_alter_has_options(b) || w->want_count > 0;
}

static enum svc_verdict alter_extra(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_topic_write *w = t->data;
	enum svc_verdict v;

	*rc = fsm_get_topic_extra(txn, w->plan.topic.name, &t->arena, &w->extra);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	w->has_extra = true;
	v = svc_replication_check_alter(t, txn, a, rc);
	if (v == SVC_VERDICT_OK)
		v = alter_labels(t, txn, a, rc);
	svc_topic_plan_extra(t, &w->plan, &w->extra);
	return v;
}

/* Whoever asks for what is there already gets the topic as it is. */
static enum svc_verdict answer_unchanged(struct svc_task *t, const struct fsm_topic *stored, struct svc_answer *a)
{
	svc_put_topic_open(&a->body, stored);
	buf_putc(&a->body, '}');
	a->index = fsm_reader_index(&t->svc->reader);
	svc_answer_json(a, 200);
	return SVC_VERDICT_UNCHANGED;
}

static enum svc_verdict alter_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_topic_write *w = t->data;
	struct fsm_topic stored;
	enum svc_verdict v = svc_topic_load(t, txn, &w->plan, &stored, a, rc);

	if (v == SVC_VERDICT_OK)
		v = svc_topic_authorize(t, &w->plan.topic, a);
	if (v == SVC_VERDICT_OK && w->has_config)
		v = alter_config(t, txn, a, rc);
	if (v == SVC_VERDICT_OK && (needs_extra(w) || stored.stateless))
		v = alter_extra(t, txn, a, rc);
	if (v == SVC_VERDICT_OK && stored.stateless && w->body.alter.partitions.value > stored.partition_count)
		svc_write_warn(
		    t, "keys_change_shard", stored.partition_count,
		    "growing changes the shard of most keys; until every shard has restarted with the new count, "
		    "a key can have two owners");
	if (v == SVC_VERDICT_OK && w->schema.document.p)
		v = svc_schema_check_next(t, txn, &stored, &w->body.alter.schema_base_version, a, rc);
	if (v == SVC_VERDICT_OK && !w->has_config && !w->schema.is_new && !w->has_replication && !w->has_durability &&
	    w->body.alter.labels.count == 0)
		return t->rq.dry_run ? svc_write_no_intents(t, a) : answer_unchanged(t, &stored, a);
	if (v == SVC_VERDICT_OK && t->rq.dry_run)
		svc_replication_warn_new(t);
	return v;
}

static void alter_build(struct svc_task *t, struct entry_builder *b)
{
	struct svc_topic_write *w = t->data;
	const struct cmd_topic_update_if update = { .topic = w->plan.topic, .expect_id = w->plan.topic.id };

	if (w->has_config)
		svc_add_topic_update(t, b, &update);
	svc_schema_build(t, b);
	if (w->has_replication || w->has_durability)
		t->write->partitions = (uint32_t)w->plan.topic.partitions;
	svc_replication_build(w, b);
	w->lead = b->count;
	add_placements(t, b);
	add_labels(w, &w->body.alter.labels, b);
}

static void alter_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct svc_topic_write *w = t->data;

	warn_unplaced(t->data, "partitions added without immediate assignment");
	svc_replication_warn_new(t);
	svc_topic_respond(t, &w->plan, 200, index, a);
}

const struct svc_write_kind svc_topic_alter_kind = {
	.state_size = sizeof(struct svc_topic_write),
	.locks_target = true,
	.parse = alter_parse,
	.check = alter_check,
	.build = alter_build,
	.answer = alter_answer,
	.intents = put_intents,
	.after = put_after,
	.prepare = svc_placement_prepare,
	.completed = svc_placement_completed,
	.cleanup = cleanup,
};

/* ---- delete ---- */

static enum svc_verdict delete_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_topic_write *w = t->data;
	struct cmd_topic_delete_if cmd;
	enum svc_verdict v = svc_topic_load(t, txn, &w->plan, NULL, a, rc);

	if (v == SVC_VERDICT_OK)
		v = svc_topic_authorize(t, &w->plan.topic, a);
	if (v != SVC_VERDICT_OK)
		return v;
	cmd = (struct cmd_topic_delete_if){ .name = w->plan.topic.name, .expect_id = w->plan.topic.id };
	return svc_topic_validate(t, txn, &w->plan, CMD_TOPIC_DELETE_IF, &cmd, a, rc);
}

static void delete_build(struct svc_task *t, struct entry_builder *b)
{
	struct svc_topic_write *w = t->data;
	struct cmd_topic_delete_if cmd = { .name = w->plan.topic.name, .expect_id = w->plan.topic.id };

	t->write->partitions = (uint32_t)w->plan.topic.partitions;
	svc_add_topic_delete(t, b, &cmd);
}

/* What goes, and which children stand alone from then on. */
static void delete_intents(struct svc_task *t, struct json_writer *w)
{
	struct svc_topic_write *wr = t->data;
	const struct topic *topic = &wr->plan.topic;

	json_begin_object(w);
	json_field_cstr(w, "op", "delete");
	json_field_str(w, "topic", topic->name);
	json_field_i64(w, "partitions", topic->partitions);
	json_key(w, "children_detached");
	json_begin_array(w);
	for (size_t i = 0; i < topic->children.count; i++)
		json_put_str(w, topic->children.items[i]);
	json_end_array(w);
	json_end_object(w);
}

const struct svc_write_kind svc_topic_delete_kind = {
	.state_size = sizeof(struct svc_topic_write),
	.uses_reserve = true,
	.check = delete_check,
	.build = delete_build,
	.intents = delete_intents,
	.answer = svc_write_no_content,
};
