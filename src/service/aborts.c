/* Select moves in flight, and add their aborts to an entry. */
#include "service/aborts.h"

#include "base/clock.h"

enum svc_verdict svc_aborts_add_owner_move(struct svc_task *t, struct store_txn *txn, const struct fsm_move *m,
                                           struct svc_answer *a, int *rc)
{
	const struct cmd_move_abort_if cmd = { m->topic, m->partition, m->topic_id, m->move_id };

	return svc_write_add(t, txn, CMD_MOVE_ABORT_IF, &cmd, a, rc);
}

bool svc_move_is_abortable(struct svc_task *t, struct store_txn *txn, const struct fsm_move *m)
{
	struct cmd_move_cancel cancel = fsm_move_cancel_command(m);
	const struct fsm_question q = { CMD_MOVE_CANCEL, &cancel, clock_wall_ms(), NULL };
	struct arena scratch = { 0 };

	(void)t;
	cancel.if_in_flight = false;
	const int result = fsm_judge(txn, &q, &scratch, NULL, NULL);

	arena_fini(&scratch);
	return result != FSM_LAST_IN_SYNC;
}

enum svc_verdict svc_aborts_add(struct svc_task *t, struct store_txn *txn, svc_move_filter *filter,
                                struct fsm_moves *aborted, struct svc_answer *a, int *rc)
{
	struct fsm_moves all;

	*rc = fsm_list_moves(txn, NULL, FSM_MOVES_MAX, &t->arena, &all);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	const bool is_legacy = all.count > 0 && !svc_write_entry_enabled(t, CMD_MOVE_CANCEL);

	*aborted = (struct fsm_moves){ .items = all.items, .more = all.more };
	for (const struct fsm_move *m = all.items; m < all.items + all.count; m++) {
		if (!filter(t, txn, m))
			continue;
		if (aborted->count == SVC_MOVES_PER_ENTRY || (is_legacy && m->kind != FSM_MOVE_OWNER)) {
			aborted->more = true;
			continue;
		}
		const struct cmd_move_cancel cancel = fsm_move_cancel_command(m);

		if (is_legacy)
			RETURN_UNLESS_OK(svc_aborts_add_owner_move(t, txn, m, a, rc));
		else
			RETURN_UNLESS_OK(svc_write_add(t, txn, CMD_MOVE_CANCEL, &cancel, a, rc));
		aborted->items[aborted->count++] = *m;
	}
	return SVC_VERDICT_OK;
}
