/* A cluster that is behind one of its brokers.
 *
 * Its state is known to be stale, so it may already have issued any epoch that it would issue next. No assignment
 * changes until it is recovered, or until an operator dismisses the evidence. Brokers may still stop and register,
 * and the steps that update their partitions wait for a dismissal.
 *
 * Any token with a `member` grant can invent a member and an index. So from format 9 on, only a member that holds
 * partitions stops the cluster. Any other member's report is unproven, and stops only that member. It may be true all
 * the same, if the member joined after the state to which the servers went back. */
#include <string.h>

#include "base/fault.h"
#include "fsm/members/members_internal.h"
#include "fsm/recovery/recovery_internal.h"

#define WITNESS_HEADER 16

static bool can_prove(struct store_txn *txn, enum fsm_format format, struct str member)
{
	struct fsm_member_extra x;
	if (format < FSM_FORMAT_9 || fsm_is_rolled_back(txn))
		return true;
	const int rc = rule_member_id(member) ? fsm_get_member_extra(txn, member, &x) : ERR_NOTFOUND;
	if (rc)
		return rc != ERR_NOTFOUND;
	return x.kind != FSM_KIND_WORKER && x.counts.owned + x.counts.coming + x.counts.follows > 0;
}

bool fsm_member_can_prove_rollback(struct store_txn *txn, struct str member)
{
	return can_prove(txn, fsm_get_format(txn), member);
}

/* The mark is stored because the log soon grows past the broker's index, which would hide the rollback. */
int fsm_member_seen(struct apply *a, const void *command)
{
	const struct cmd_member_seen *c = command;
	if (c->member.len && !rule_member_id(c->member)) /* Release 0.2.0 also proposed it without a member. */
		return FSM_INVALID;
	if (is_judging(a) || c->index < a->index || fsm_member_has_unproven_report(a->txn, c->member))
		return 0;
	const struct str kind = can_prove(a->txn, format_of(a), c->member) ? MARK_AHEAD : MARK_UNPROVEN;
	if (c->user.len == 0)
		return recovery_put_mark(a, kind, c->member, STR_LIT(""));
	char *value = arena_alloc(a->arena, WITNESS_HEADER + c->user.len);
	put_le64(value, c->index);
	put_le64(value + 8, a->index - 1);
	memcpy(value + WITNESS_HEADER, c->user.p, c->user.len);
	return recovery_put_mark(a, kind, c->member, (struct str){ value, WITNESS_HEADER + c->user.len });
}

static int next_witness_of_kind(struct store_txn *txn, struct fsm_witness *w)
{
	uint8_t bytes[STORE_KEY_MAX];
	struct str key, value;
	const struct str kind = w->is_unproven ? MARK_UNPROVEN : MARK_AHEAD;
	const struct str from = key_pair(bytes, kind, w->member.p ? w->member : STR_LIT(""));
	const struct str prefix = { from.p, kind.len + 1 };
	const int rc = store_find(txn, STORE_X_RECOVERY, from, w->member.p != NULL, &key, &value);
	if (rc || !str_starts(key, prefix))
		return rc ? rc : ERR_NOTFOUND;
	*w = (struct fsm_witness){ .member = { key.p + prefix.len, key.len - prefix.len },
		                   .is_unproven = w->is_unproven };
	if (value.len > WITNESS_HEADER) {
		w->seen_index = get_le64(value.p);
		w->log_index = get_le64(value.p + 8);
		w->user = (struct str){ value.p + WITNESS_HEADER, value.len - WITNESS_HEADER };
	}
	return 0;
}

int fsm_next_witness(struct store_txn *txn, struct fsm_witness *w)
{
	const int rc = next_witness_of_kind(txn, w);
	if (rc != ERR_NOTFOUND || w->is_unproven)
		return rc;
	*w = (struct fsm_witness){ .is_unproven = true };
	return next_witness_of_kind(txn, w);
}

bool fsm_member_has_unproven_report(struct store_txn *txn, struct str member)
{
	struct str value;
	return recovery_get_mark(txn, MARK_UNPROVEN, member, &value) != ERR_NOTFOUND;
}

bool fsm_member_is_ahead(struct store_txn *txn, struct str member)
{
	struct str value;
	return recovery_get_mark(txn, MARK_AHEAD, member, &value) != ERR_NOTFOUND ||
	       fsm_member_has_unproven_report(txn, member);
}

bool fsm_has_unproven_reports(struct store_txn *txn)
{
	struct str key;
	return recovery_find_prefix(txn, STORE_X_RECOVERY, MARK_UNPROVEN, &key) != ERR_NOTFOUND;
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
	int rc = recovery_delete_prefix(a, STORE_X_RECOVERY, MARK_AHEAD);
	if (rc == 0)
		rc = recovery_delete_prefix(a, STORE_X_RECOVERY, MARK_UNPROVEN);
	fsm_touch(a, FSM_DOMAIN_MEMBERS); /* Triggers the controllers. */
	/* The brokers that registered meanwhile did not wait for their steps, and are about to get a lease. */
	return rc ? rc : member_finish_steps(a);
}
