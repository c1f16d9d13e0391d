/* Enforces the rule of protocol/restore.h during a hold. Every change of an assignment and every report passes through
 * recovery_review, and the commands that would endanger a log at risk are refused. */
#include "base/fault.h"
#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/reconcile.h"
#include "fsm/retired/holds.h"
#include "fsm/workers/workers.h"

/* ---- one partition ---- */

struct review {
	struct risk_basis basis;
	struct inventory_row *rows; /* in the arena */
	size_t count;
	struct str owner_session;
};

static int load_review(struct apply *a, const struct fsm_recovery *hold, const struct place *p, struct review *out)
{
	struct resumed_log *resumed = &out->basis.facts.resumed;
	struct member_row owner = member_row_default;
	struct str record;
	int rc = store_get(a->txn, STORE_TOPICS, p->topic, &record);
	if (rc == 0 && p->owner.len)
		rc = member_row_load(a, p->owner, &owner);
	if (rc == 0)
		rc = risk_load_place(a->txn, hold, p, &out->basis);
	if (rc)
		return rc;
	out->owner_session = owner.session;
	/* Copy first: a write invalidates LMDB pointers. */
	resumed->member = arena_str(a->arena, resumed->member);
	resumed->log.epochs = arena_str(a->arena, resumed->log.epochs);
	return inventory_load_partition(a, p->topic, arena_str(a->arena, fsm_topic_id(record)), p->partition,
	                                &out->rows, &out->count);
}

static int apply_rule(struct apply *a, const struct review *r, struct place *p, bool *has_new_log)
{
	const struct restore_report *leader = NULL;
	struct restore_review result;
	*has_new_log = false;
	/* An owner without a session serves nothing yet. It may never return, so its followers must stay. */
	if (r->count == 0 || r->owner_session.len == 0)
		return 0;
	struct restore_report *reports = arena_alloc(a->arena, r->count * sizeof(*reports));
	for (size_t i = 0; i < r->count; i++) {
		const struct inventory_row *row = &r->rows[i];
		reports[i] = risk_report_of(a->txn, &r->basis, row);
		if (str_eq(row->member, p->owner) && str_eq(row->session, r->owner_session) && !row->is_expired)
			leader = &reports[i];
	}
	restore_review(p, &r->basis.facts, reports, r->count, leader, &result);
	int rc = result.has_new_log ? resumed_store(a, p, &result.facts.resumed, r->basis.reheld) : 0;
	for (size_t i = 0; rc == 0 && i < r->count; i++)
		if (place_roles(p, reports[i].member) && !place_roles(&result.now, reports[i].member))
			rc = broker_note_revoked(a, reports[i].member);
	*p = result.now;
	*has_new_log = result.has_new_log;
	return rc;
}

int recovery_review(struct apply *a, struct place *p)
{
	struct fsm_recovery hold;
	struct review r;
	bool has_new_log;
	int rc = fsm_get_recovery(a->txn, &hold);
	if (rc || !hold.index || p->owner.len == 0)
		return rc;
	if (hold.is_legacy)
		return legacy_review(a, p, NULL);
	rc = load_review(a, &hold, p, &r);
	if (rc || !r.basis.in_service)
		return rc == ERR_NOTFOUND ? 0 : rc;
	rc = apply_rule(a, &r, p, &has_new_log);
	return rc == 0 && has_new_log ? recovery_note_evidence(a) : rc;
}

/* Call it while the stored assignment is still that of the backup. */
static int store_origin(struct apply *a, struct inventory_row *row, const struct held_partition *held,
                        const struct fsm_log *resumed)
{
	struct fsm_replicas restored;
	const int rc = fsm_get_replicas(a->txn, row->topic, row->partition, &restored);
	if (rc)
		return rc;
	row->origin.was_in_sync = recovery_list_has(&held->in_sync, row->member);
	if ((broker_last_features(a->txn, row->member) & BROKER_QUORUM_ACKS) &&
	    !fsm_replicas_find(&restored, row->member))
		row->origin.is_unread |= restore_skips_log(resumed, &row->log);
	return inventory_put(a, row);
}

/* It notes no evidence, because a finish may follow in the same entry. */
int recovery_review_resumed(struct apply *a, struct place *p, const struct held_partition *held, bool is_reported)
{
	struct fsm_recovery hold;
	struct review r;
	bool has_new_log;
	int rc = fsm_get_recovery(a->txn, &hold);
	if (rc == 0 && hold.is_legacy)
		return recovery_is_active(a) ? legacy_review(a, p, held) : 0;
	if (rc == 0)
		rc = load_review(a, &hold, p, &r);
	if (rc)
		return rc;
	struct resumed_log *resumed = &r.basis.facts.resumed;
	*resumed = (struct resumed_log){ .member = p->owner,
		                         .first_epoch = fsm_log_epoch(&p->set),
		                         .replicated = p->set.count > 0,
		                         .was_in_sync = recovery_list_has(&held->in_sync, p->owner) };
	for (size_t i = 0; is_reported && i < r.count; i++)
		if (str_eq(r.rows[i].member, p->owner))
			resumed->log = r.rows[i].log;
	for (size_t i = 0; rc == 0 && i < r.count; i++)
		rc = store_origin(a, &r.rows[i], held, &resumed->log);
	if (rc == 0)
		rc = resumed_store(a, p, resumed, r.basis.reheld);
	return rc ? rc : apply_rule(a, &r, p, &has_new_log);
}

bool recovery_is_active(struct apply *a)
{
	struct fsm_recovery hold;
	uint64_t reports;
	if (format_of(a) < FSM_FORMAT_3 || (store_count(a->txn, STORE_X_INVENTORY, &reports) == 0 && reports == 0))
		return false;
	return fsm_get_recovery(a->txn, &hold) != 0 || hold.index > 0;
}

/* ---- what a hold refuses ---- */

bool fsm_recovery_protects_log(struct store_txn *txn, struct str topic, uint32_t partition, struct str member)
{
	struct fsm_recovery hold;
	struct fsm_replicas set;
	struct fsm_topic stored;
	if (fsm_get_recovery(txn, &hold) != 0)
		return true;
	if (!hold.index || !rule_member_id(member) || fsm_topic_is_stateless(txn, topic) ||
	    SIM_FAULT("hold-assigns-over-log"))
		return false;
	if (fsm_get_topic(txn, topic, &stored) != 0 || fsm_get_replicas(txn, topic, partition, &set) != 0)
		return true;
	struct inventory_row row = { topic, fsm_topic_id(stored.record), member, .partition = partition };
	const int rc = inventory_get_any(txn, &row);
	if (rc != ERR_NOTFOUND && (rc || inventory_is_at_risk(txn, &hold, &row)))
		return true;
	return recovery_has_resumed(&hold, &set) && !fsm_member_has_reported(txn, member);
}

int recovery_check_receiver(struct apply *a, const struct place *p, struct str member)
{
	if (!fsm_recovery_protects_log(a->txn, p->topic, p->partition, member) || format_of(a) < FSM_FORMAT_3)
		return 0;
	fsm_set_hint(a, member);
	return FSM_LOG_AT_RISK;
}

/* A broker with `protocol_3` names the cluster that its data belongs to. If its first registration comes after the
 * hold, that starts another one, which protects its logs. With `quorum_acks`, a leader may need its records now. */
bool fsm_recovery_can_end_without(struct store_txn *txn, const struct fsm_recovery *hold, struct str member)
{
	struct fsm_member_extra x;
	if (hold->is_legacy || !hold->restored || hold->held > 0 || fsm_get_member_extra(txn, member, &x) != 0)
		return false;
	if (x.session.len || x.counts.owned || x.counts.follows || x.counts.coming)
		return false;
	const uint32_t features = broker_last_features(txn, member);
	return (features & BROKER_PROTOCOL_3) && !(features & BROKER_QUORUM_ACKS);
}

bool fsm_recovery_needs_member(struct store_txn *txn, struct str member)
{
	struct fsm_recovery hold;
	if (fsm_get_recovery(txn, &hold) != 0 || hold.rolled_back)
		return true;
	if (!hold.index || SIM_FAULT("hold-removes-reporter"))
		return false;
	/* The hold after a load may stay for good, so it must not keep a member that has no way to report. */
	struct fsm_broker broker;
	const bool is_awaited = hold.restored || fsm_get_broker(txn, member, &broker) != 0 || broker.features;
	return (is_awaited && fsm_recovery_waits_for(txn, &(struct fsm_member){ .id = member })) ||
	       fsm_member_must_report_again(txn, member) ||
	       inventory_find_at_risk(txn, &hold, STR_LIT(""), member) != ERR_NOTFOUND;
}

int recovery_check_name(struct apply *a, struct str topic)
{
	struct fsm_recovery hold;
	if (!recovery_is_active(a))
		return 0;
	int rc = fsm_get_recovery(a->txn, &hold);
	if (rc == 0)
		rc = inventory_find_at_risk(a->txn, &hold, topic, STR_LIT(""));
	if (rc == ERR_NOTFOUND)
		return 0;
	return rc ? rc : FSM_NAME_REPORTED;
}
