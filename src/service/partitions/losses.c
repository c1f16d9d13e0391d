/* An operator accepts that a partition has lost records, and cannot overwrite its old logs until then. See
 * fsm/serving/losses.h. */
#include "service/partitions/losses.h"

#include <inttypes.h>

#include "fsm/serving/losses.h"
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
};

enum svc_verdict svc_check_old_log(struct svc_task *t, struct store_txn *txn, struct str member, struct svc_answer *a)
{
	const struct str topic = t->rq.topic;
	const uint32_t partition = (uint32_t)t->rq.partition;
	struct str lost_on;

	if (!fsm_get_loss(txn, topic, partition, &lost_on) || !fsm_may_have_old_log(txn, topic, partition, member))
		return SVC_VERDICT_OK;
	svc_fail_write(a, 409, "data_loss", "none", fsm_reader_index(&t->svc->reader),
	               "the partition has lost records, and this would overwrite the old log that " STR_FMT
	               " may have; save that log, then run `veena topics accept-loss " STR_FMT "/%" PRIu32 "`",
	               STR_ARG(member), STR_ARG(topic), partition);
	return SVC_VERDICT_REFUSED;
}

static bool parse(struct svc_task *t, struct svc_answer *a)
{
	struct loss_write *w = t->data;

	return svc_write_read_body(t, &loss_accept_type, &w->body, a);
}

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct loss_write *w = t->data;
	struct fsm_topic stored;

	RETURN_UNLESS_OK(svc_partition_load(t, txn, &w->plan, w->body.topic_id, &stored, a, rc));
	const struct lost_log log = { w->plan.topic.name, w->plan.topic.id, (uint32_t)t->rq.partition };

	return svc_write_add(t, txn, CMD_LOSS_ACCEPT, &log, a, rc);
}

const struct svc_write_kind svc_loss_accept_kind = {
	.state_size = sizeof(struct loss_write),
	.uses_reserve = true,
	.parse = parse,
	.check = check,
	.answer = svc_write_no_content,
};
