/* Select moves in flight, and add their aborts to an entry. */
#include "service/aborts.h"

enum svc_verdict svc_aborts_select(struct svc_task *t, struct store_txn *txn, svc_move_filter *filter,
                                   struct svc_aborts *out, struct svc_answer *a, int *rc)
{
	struct fsm_moves *moves = &out->moves;
	size_t count = 0;

	*rc = fsm_list_moves(txn, NULL, FSM_MOVES_MAX, &t->arena, moves);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	out->is_legacy = moves->count > 0 && !svc_write_entry_enabled(t, CMD_MOVE_CANCEL);
	for (const struct fsm_move *m = moves->items; m < moves->items + moves->count; m++) {
		if (filter && !filter(t, txn, m))
			continue;
		if (count == SVC_MOVES_PER_ENTRY || (out->is_legacy && m->kind != FSM_MOVE_OWNER))
			moves->more = true;
		else
			moves->items[count++] = *m;
	}
	moves->count = count;
	return count ? svc_write_require_entry(t, CMD_MOVE_ABORT_IF, a) : SVC_VERDICT_OK;
}

void svc_aborts_add_legacy(const struct fsm_move *m, struct entry_builder *b)
{
	entry_builder_add(b, CMD_MOVE_ABORT_IF,
	                  &(struct cmd_move_abort_if){ m->topic, m->partition, m->topic_id, m->move_id });
}

void svc_aborts_build(const struct svc_aborts *aborts, struct entry_builder *b)
{
	for (size_t i = 0; i < aborts->moves.count; i++) {
		const struct fsm_move *m = &aborts->moves.items[i];
		const struct cmd_move_cancel cmd = fsm_move_cancel_command(m);

		if (aborts->is_legacy)
			svc_aborts_add_legacy(m, b);
		else
			entry_builder_add(b, CMD_MOVE_CANCEL, &cmd);
	}
}
