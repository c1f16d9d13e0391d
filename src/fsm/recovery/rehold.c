/* Hold a partition again, so that it can resume from the log of a broker that reported late.
 *
 * This is a new restore of one partition. Its brokers keep their sessions, and may have written since they reported.
 * Their reports are therefore outdated, which puts their logs at risk, until each has sent an inventory that it
 * collected after its role in the partition had ended. */
#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/serving/serving_internal.h"
#include "fsm/topics/topics_internal.h"

/* Only a broker with `protocol_3` states when it collected an inventory. A leader with `quorum_acks` starts from the
 * newest replica that it can reach, and would overwrite the very log that it was chosen for. */
bool rehold_accepts_features(uint32_t features)
{
	return (features & BROKER_PROTOCOL_3) && !(features & BROKER_QUORUM_ACKS);
}

bool rehold_is_supported(struct store_txn *txn, struct str member)
{
	struct fsm_broker b;
	return fsm_get_broker(txn, member, &b) == 0 && rehold_accepts_features(b.features);
}

bool rehold_may_be_writing(struct store_txn *txn, const struct risk_basis *basis, struct str member)
{
	struct fsm_broker b;
	return risk_is_outdated(txn, basis, member) &&
	       (fsm_get_broker(txn, member, &b) != 0 || fsm_broker_is_leased(&b, false));
}

bool fsm_recovery_has_reheld(struct store_txn *txn)
{
	struct str value;
	return recovery_get_mark(txn, MARK_REHELD, STR_LIT(""), &value) == 0;
}

/* The mark keeps the oldest request that the member has not responded to. */
static int ask_for_report(struct apply *a, struct str member)
{
	char bytes[sizeof(a->index)];
	const struct str index = { bytes, sizeof(bytes) };
	struct str since;
	put_le64(bytes, a->index);
	int rc = recovery_get_mark(a->txn, MARK_OUTDATED, member, &since);
	if (rc == ERR_NOTFOUND)
		rc = recovery_put_mark(a, MARK_OUTDATED, member, index);
	return rc ? rc : recovery_put_mark(a, MARK_AGAIN, member, index);
}

/* A log may have been deleted since its report, and the next inventory would then not replace that report. This holds
 * even for a log at risk, which may have been a prefix until the resumed log changed. Its report is therefore marked as
 * expired. Any other member gets the report of an empty log. */
static int expire_report(struct apply *a, const struct fsm_recovery *hold, const struct cmd_recovery_rehold *c,
                         struct str member)
{
	struct inventory_row blank = { c->topic, c->expect_id, member, .partition = c->partition }, old = blank;
	struct member_row sender;
	if (member.len == 0)
		return 0;
	int rc = member_row_load(a, member, &sender);
	if (rc || sender.session.len == 0)
		return rc;
	blank.session = sender.session;
	rc = inventory_get_any(a->txn, &old);
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	const bool is_at_risk = rc == 0 && inventory_is_at_risk(a->txn, hold, &old);
	old.is_expired = true;
	rc = inventory_put(a, is_at_risk ? &old : &blank);
	return rc ? rc : ask_for_report(a, member);
}

static int expire_reports(struct apply *a, const struct fsm_recovery *hold, const struct cmd_recovery_rehold *c,
                          const struct place *p)
{
	struct inventory_row *rows;
	size_t count;
	int rc = inventory_load_partition(a, c->topic, c->expect_id, c->partition, &rows, &count);
	for (size_t i = 0; rc == 0 && i < count; i++)
		rc = expire_report(a, hold, c, rows[i].member);
	for (size_t i = 0; rc == 0 && i < p->set.count; i++)
		rc = expire_report(a, hold, c, p->set.items[i].id);
	if (rc == 0)
		rc = expire_report(a, hold, c, p->owner);
	return rc ? rc : expire_report(a, hold, c, p->target);
}

static int check(struct apply *a, const struct fsm_recovery *hold, const struct cmd_recovery_rehold *c, struct place *p)
{
	struct topic topic;
	raft_index version;
	int rc = topic_record_load(a, c->topic, c->expect_id, &topic);
	if (rc)
		return rc;
	if (!hold->index || hold->is_legacy || c->partition >= topic.partitions)
		return FSM_RECOVERY_CHANGED;
	rc = recovery_check_partition(a, c->topic, c->partition);
	if (rc == 0)
		rc = place_load(a, c->topic, c->partition, p);
	if (rc == 0)
		rc = place_version(a, c->topic, c->partition, &version);
	if (rc)
		return rc == ERR_NOTFOUND ? FSM_RECOVERY_CHANGED : rc;
	if (version != c->version || !rehold_is_supported(a->txn, p->owner))
		return FSM_RECOVERY_CHANGED;
	return observed_check_deposed(a);
}

static int rehold(struct apply *a, const void *command)
{
	const struct cmd_recovery_rehold *c = command;
	const struct inventory_item name = { c->topic, c->expect_id, .partition = c->partition };
	struct fsm_recovery hold;
	struct place p;
	if (fsm_inventory_item_fault(&name) || !rule_member_id(c->member))
		return FSM_INVALID;
	int rc = fsm_get_recovery(a->txn, &hold);
	if (rc == 0)
		rc = check(a, &hold, c, &p);
	if (rc || is_judging(a))
		return rc;
	rc = expire_reports(a, &hold, c, &p);
	if (rc == 0)
		rc = resumed_store(a, &p, &(struct resumed_log){ 0 }, a->index);
	if (rc == 0)
		rc = recovery_hold_again(a, &p, c);
	if (rc == 0)
		rc = recovery_put_mark(a, MARK_REHELD, STR_LIT(""), STR_LIT(""));
	return rc ? rc : recovery_note_evidence(a);
}

int fsm_recovery_rehold(struct apply *a, const void *command)
{
	return recovery_run_step(a, rehold, command);
}
