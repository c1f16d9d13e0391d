/* Record that a partition's only complete replica has lost records, and let an operator accept that. */
#include "service/partitions/losses.h"

#include "fsm/protocol/partition.h"
#include "service/partitions/assignments.h"
#include "service/topics/topics.h"

static int get_place(struct store_txn *txn, const struct lost_log *log, struct place *out)
{
	struct fsm_topic topic;
	struct fsm_owner owner;
	const int rc = rule_stored_topic_name(log->topic) ? fsm_get_topic(txn, log->topic, &topic) : ERR_NOTFOUND;

	if (rc || log->partition >= topic.partition_count)
		return rc ? rc : ERR_NOTFOUND;
	fsm_topic_owner(&topic, log->partition, &owner);
	*out = (struct place){ .owner = owner.owner };
	return svc_get_replicas(txn, &topic, log->partition, &out->set);
}

int svc_losses_select(struct svc_task *t, struct store_txn *txn, struct str member, struct record_list logs,
                      struct cmd_logs_lost *out)
{
	*out = (struct cmd_logs_lost){ .member = member };
	if (logs.count == 0 || !svc_write_entry_enabled(t, CMD_LOGS_LOST))
		return 0;

	const struct lost_log *reported = logs.items;
	struct lost_log *selected = arena_alloc(&t->arena, logs.count * sizeof(*selected));

	out->logs.items = selected;
	for (size_t i = 0; i < logs.count; i++) {
		struct place p;
		const int rc = get_place(txn, &reported[i], &p);

		if (rc && rc != ERR_NOTFOUND)
			return rc;
		if (rc == 0 && partition_depends_on(&p, member))
			selected[out->logs.count++] = reported[i];
	}
	return 0;
}

struct loss_accept {
	struct str topic_id;
};
static const struct field loss_accept_fields[] = {
	FIELD(STR, loss_accept, topic_id, "topic_id", FIELD_REQUIRED),
};
const struct record_type loss_accept_type = RECORD_TYPE("accepted loss", loss_accept, loss_accept_fields);

struct loss_write {
	struct loss_accept body;
	struct svc_topic_plan plan;
	struct lost_log log;
};

static bool parse(struct svc_task *t, struct svc_answer *a)
{
	struct loss_write *w = t->data;

	return svc_write_read_body(t, &loss_accept_type, &w->body, a);
}

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct loss_write *w = t->data;
	struct fsm_topic stored;
	enum svc_verdict v = svc_write_require_entry(t, CMD_LOSS_ACCEPT, a);

	if (v == SVC_VERDICT_OK)
		v = svc_partition_load(t, txn, &w->plan, w->body.topic_id, &stored, a, rc);
	if (v != SVC_VERDICT_OK)
		return v;
	w->log = (struct lost_log){ w->plan.topic.name, w->plan.topic.id, (uint32_t)t->rq.partition };
	return svc_topic_validate(t, txn, &w->plan, CMD_LOSS_ACCEPT, &w->log, a, rc);
}

static void build(struct svc_task *t, struct entry_builder *b)
{
	const struct loss_write *w = t->data;

	entry_builder_add(b, CMD_LOSS_ACCEPT, &w->log);
}

static void answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	(void)t;
	a->status = 204;
	a->index = index;
}

const struct svc_write_kind svc_loss_accept_kind = {
	.state_size = sizeof(struct loss_write),
	.uses_reserve = true,
	.parse = parse,
	.check = check,
	.build = build,
	.answer = answer,
};
