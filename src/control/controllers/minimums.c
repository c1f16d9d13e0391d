/* Let a topic's wanted min_in_sync take effect once its partitions have that many replicas in sync. */
#include "base/log.h"
#include "control/controllers/controllers.h"
#include "fsm/members/steps.h"
#include "fsm/recovery/recovery.h"
#include "fsm/topics/minimum.h"

/* A held partition has no replicas yet, and may resume with its leader alone in sync. */
static bool has_held_partition(struct store_txn *txn, const struct fsm_topic *t)
{
	struct fsm_recovery hold;
	const bool may_be_held = fsm_get_recovery(txn, &hold) != 0 || hold.held > 0;
	for (uint32_t p = 0; may_be_held && p < t->partition_count; p++) {
		if (fsm_partition_is_held(txn, t->name, p))
			return true;
	}
	return false;
}

static void activate(struct passes *p, struct str name)
{
	struct lane_view *lv = &p->lane.lv;
	struct fsm_shortfall lacking;
	struct topic_extra extra;
	struct entry_builder b;
	struct fsm_topic t;
	if (fsm_get_topic(lv->view.txn, name, &t) != 0 || has_held_partition(lv->view.txn, &t) ||
	    fsm_get_topic_extra(lv->view.txn, name, &lv->arena, &extra) != 0 ||
	    fsm_count_shortfall(lv->view.txn, name, extra.min_in_sync_wanted, 1, &lacking) != 0 || lacking.in_sync > 0)
		return;
	entry_builder_init(&b);
	entry_builder_add(
	    &b, CMD_MIN_IN_SYNC_WANTED,
	    &(struct cmd_min_in_sync_wanted){ name, fsm_topic_id(t.record), extra.min_in_sync_wanted, true });
	if (pass_propose_as(p, "core:moves", PASS_SUPERVISOR, &b, 0))
		log_info("topic.min_in_sync", "topic=" STR_FMT " min_in_sync=%lld", STR_ARG(name),
		         (long long)extra.min_in_sync_wanted);
}

void minimums_turn(struct passes *p)
{
	struct store_txn *txn = p->lane.lv.view.txn;
	struct str name = STR_LIT("");
	/* While a member has steps left, in-sync sets overstate. */
	while (p->outstanding < PASS_PROPOSALS_MAX && fsm_next_wanted_minimum(txn, name, &name) == 0 &&
	       !fsm_member_has_steps(txn, STR_LIT("")))
		activate(p, name);
}
