/* A cluster that is behind one of its brokers.
 *
 * Its state is known to be stale, so it may already have issued any epoch that it would issue next. No assignment
 * changes until it is recovered, or until an operator dismisses the evidence. Brokers may still stop and register,
 * and the steps that update their partitions wait for a dismissal. */
#include <string.h>

#include "base/fault.h"
#include "fsm/members/members_internal.h"
#include "fsm/recovery/recovery_internal.h"

#define WITNESS_HEADER 16

/* The mark is stored because the log soon grows past the broker's index, which would hide the rollback. */
int fsm_member_seen(struct apply *a, const void *command)
{
	const struct cmd_member_seen *c = command;
	if (c->member.len && !rule_member_id(c->member)) /* Release 0.2.0 also proposed it without a member. */
		return FSM_INVALID;
	if (is_judging(a) || c->index < a->index)
		return 0;
	if (c->user.len == 0)
		return recovery_put_mark(a, MARK_AHEAD, c->member, STR_LIT(""));
	char *value = arena_alloc(a->arena, WITNESS_HEADER + c->user.len);
	put_le64(value, c->index);
	put_le64(value + 8, a->index - 1);
	memcpy(value + WITNESS_HEADER, c->user.p, c->user.len);
	return recovery_put_mark(a, MARK_AHEAD, c->member, (struct str){ value, WITNESS_HEADER + c->user.len });
}

int fsm_next_witness(struct store_txn *txn, struct fsm_witness *w)
{
	uint8_t bytes[STORE_KEY_MAX];
	struct str key, value;
	const struct str from = key_pair(bytes, MARK_AHEAD, w->member.p ? w->member : STR_LIT(""));
	const struct str prefix = { from.p, MARK_AHEAD.len + 1 };
	const int rc = store_find(txn, STORE_X_RECOVERY, from, w->member.p != NULL, &key, &value);
	if (rc || !str_starts(key, prefix))
		return rc ? rc : ERR_NOTFOUND;
	*w = (struct fsm_witness){ .member = { key.p + prefix.len, key.len - prefix.len } };
	if (value.len > WITNESS_HEADER) {
		w->seen_index = get_le64(value.p);
		w->log_index = get_le64(value.p + 8);
		w->user = (struct str){ value.p + WITNESS_HEADER, value.len - WITNESS_HEADER };
	}
	return 0;
}

bool fsm_member_is_ahead(struct store_txn *txn, struct str member)
{
	struct str value;
	return recovery_get_mark(txn, MARK_AHEAD, member, &value) != ERR_NOTFOUND;
}

bool fsm_is_rolled_back(struct store_txn *txn)
{
	struct str key;
	return recovery_find_prefix(txn, STORE_X_RECOVERY, MARK_AHEAD, &key) != ERR_NOTFOUND;
}

int rollback_check(struct apply *a)
{
	const bool refuses = fsm_is_rolled_back(a->txn) && format_of(a) >= FSM_FORMAT_3;
	return refuses && !SIM_FAULT("rollback-grants-leases") ? FSM_ROLLBACK_HOLD : 0;
}

int rollback_dismiss(struct apply *a)
{
	const int rc = recovery_delete_prefix(a, STORE_X_RECOVERY, MARK_AHEAD);
	fsm_touch(a, FSM_DOMAIN_MEMBERS); /* Triggers the controllers. */
	/* The brokers that registered meanwhile did not wait for their steps, and are about to get a lease. */
	return rc ? rc : member_finish_steps(a);
}
