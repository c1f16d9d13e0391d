/* Propose the next steps of the changes that concern all partitions of a member; see fsm/members/steps.h. The log
 * records the progress, so a new controller continues where the last one ended. */
#include "control/controllers/controllers.h"
#include "fsm/members/members.h"
#include "fsm/members/steps.h"

void member_steps_turn(struct passes *p)
{
	struct store_txn *txn = p->lane.lv.view.txn;
	struct str id = STR_LIT("");
	struct entry_builder b;
	entry_builder_init(&b);
	for (uint32_t left = FSM_STEP_PARTITIONS; left > 0 && fsm_next_member_with_steps(txn, id, &id) == 0;) {
		struct fsm_member_counts n;
		/* A step that finds fewer partitions than it may visit is the last. */
		const uint32_t enough =
		    fsm_get_member_counts(txn, id, &n) == 0 ? n.owned + n.coming + n.follows + 1 : left;
		const struct cmd_member_step step = { id, enough < left ? enough : left };
		entry_builder_add(&b, CMD_MEMBER_STEP, &step);
		left -= step.partitions;
	}
	if (b.count > 0)
		(void)pass_propose_as(p, "core:leases", PASS_LEASES, &b, 0); /* The next turn retries. */
	else
		entry_builder_fini(&b);
}
