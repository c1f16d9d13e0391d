/* An operator accepts that a partition has lost records. See fsm/serving/losses.h. */
#include "service/partitions/assignments.h"
#include "service/topics/topics.h"
#include "service/write.h"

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
