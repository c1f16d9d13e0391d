/* A cluster that is behind one of its brokers.
 *
 * Its state is known to be stale, so it may already have issued any epoch that it would issue next. No assignment
 * changes until it is recovered, or until an operator dismisses the evidence. Brokers may still register, and their
 * restarts take effect after a dismissal. */
#include "base/fault.h"
#include "fsm/partitions/protocol_internal.h"
#include "fsm/recovery/recovery_internal.h"

/* The mark is stored because the log soon grows past the broker's index, which would hide the rollback. */
int fsm_member_seen(struct apply *a, const void *command)
{
	const struct cmd_member_seen *c = command;
	if (c->member.len && !rule_member_id(c->member)) /* Release 0.2.0 also proposed it without a member. */
		return FSM_INVALID;
	if (is_judging(a) || c->index < a->index)
		return 0;
	return recovery_put_mark(a, MARK_AHEAD, c->member, STR_LIT(""));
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

int rollback_defer_restart(struct apply *a, struct str member, bool clean)
{
	struct str unclean;
	const int rc = recovery_get_mark(a->txn, MARK_RESTARTED, member, &unclean);
	if (rc != ERR_NOTFOUND && (rc || unclean.len))
		return rc;
	return recovery_put_mark(a, MARK_RESTARTED, member, clean ? STR_LIT("") : STR_LIT("unclean"));
}

int rollback_dismiss(struct apply *a)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str prefix = key_pair(bytes, MARK_RESTARTED, STR_LIT(""));
	struct str key, unclean;
	int rc = recovery_delete_prefix(a, STORE_X_RECOVERY, MARK_AHEAD);
	while (rc == 0 && (rc = recovery_find_prefix(a->txn, STORE_X_RECOVERY, prefix, &key)) == 0) {
		key = arena_str(a->arena, key);
		const struct str member = { key.p + prefix.len, key.len - prefix.len };
		rc = fsm_get_copy(a, STORE_X_RECOVERY, key, &unclean);
		if (rc == 0)
			rc = fsm_del(a, STORE_X_RECOVERY, key);
		if (rc == 0)
			rc = member_on_event(a, member, unclean.len ? BROKER_RESTARTED : BROKER_RETURNED);
	}
	fsm_touch(a, FSM_DOMAIN_MEMBERS); /* Triggers the controllers. */
	return rc == ERR_NOTFOUND ? 0 : rc;
}
