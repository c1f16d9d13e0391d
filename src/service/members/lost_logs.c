#include "service/members/lost_logs.h"

#include "fsm/partitions/assignments.h"
#include "fsm/protocol/partition.h"
#include "model/rules.h"

static int get_place(struct store_txn *txn, const struct lost_log *log, struct place *out)
{
	struct fsm_topic topic;
	struct fsm_owner owner;
	const int rc = rule_stored_topic_name(log->topic) ? fsm_get_topic(txn, log->topic, &topic) : ERR_NOTFOUND;

	if (rc || log->partition >= topic.partition_count)
		return rc ? rc : ERR_NOTFOUND;
	fsm_topic_owner(&topic, log->partition, &owner);
	*out = (struct place){ .owner = owner.owner };
	return fsm_get_replicas_of(txn, &topic, log->partition, &out->set);
}

enum svc_verdict svc_losses_add(struct svc_task *t, struct store_txn *txn, struct str member, struct record_list logs,
                                struct svc_answer *a, int *rc)
{
	if (logs.count == 0)
		return SVC_VERDICT_OK;

	const struct lost_log *reported = logs.items;
	struct lost_log *selected = arena_alloc(&t->arena, logs.count * sizeof(*selected));
	struct cmd_logs_lost cmd = { .member = member, .logs.items = selected };

	for (size_t i = 0; i < logs.count; i++) {
		struct place p;
		const int found = get_place(txn, &reported[i], &p);

		if (found != 0 && found != ERR_NOTFOUND) {
			*rc = found;
			return SVC_VERDICT_FAILED;
		}
		if (found == 0 && partition_depends_on(&p, member))
			selected[cmd.logs.count++] = reported[i];
	}
	return cmd.logs.count > 0 ? svc_write_add(t, txn, CMD_LOGS_LOST, &cmd, a, rc) : SVC_VERDICT_OK;
}
