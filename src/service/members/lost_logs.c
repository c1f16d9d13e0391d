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
