/* Protects the logs that are at risk during a hold.
 *
 * A reported log is accounted for once its partition is served from it, or from a log that provably supersedes it.
 * Until then it is at risk, and its member must not follow a leader or copy from an owner, because either would
 * overwrite it. Every change of an assignment and every report passes through recovery_review, which enforces that. */
#include "base/fault.h"
#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/reconcile.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/topics/topics_internal.h"
#include "fsm/workers/workers.h"

/* ---- one partition ---- */

struct review {
	struct inventory_row *rows; /* in the arena */
	size_t count;
	struct log_context context;
	bool is_restored;
	const struct held_partition *held; /* NULL unless the partition is being resumed */
};

static bool is_superseded(const struct review *r, const struct inventory_row *row)
{
	for (size_t i = 0; i < r->count; i++) {
		const struct inventory_row *by = &r->rows[i];
		struct log_context context = r->context;
		context.in_sync = r->held && recovery_list_has(&r->held->in_sync, row->member) &&
		                  recovery_list_has(&r->held->in_sync, by->member);
		if (by->accounted && log_is_superseded(&row->log, &by->log, context))
			return true;
	}
	return false;
}

static int set_accounted(struct apply *a, struct inventory_row *row, bool accounted)
{
	if (row->accounted == accounted)
		return 0;
	row->accounted = accounted;
	return inventory_put(a, row);
}

static int exclude(struct apply *a, struct place *p, struct str member)
{
	if (!place_roles(p, member) || str_eq(p->owner, member) || SIM_FAULT("hold-assigns-over-log"))
		return 0;
	if (str_eq(p->target, member))
		p->target = STR_LIT("");
	replicas_drop(&p->set, member);
	return broker_note_revoked(a, member);
}

static bool has_log_of(const struct review *r, struct str member, const struct inventory_row *owner)
{
	for (size_t i = 0; i < r->count; i++)
		if (str_eq(r->rows[i].member, member))
			return fsm_log_end_cmp(r->rows[i].log.end, owner->log.end) >= 0;
	return false;
}

/* The partition is now served from another log, so the logs that it does not supersede are at risk again. */
static int withdraw_proofs(struct apply *a, const struct review *r, const struct fsm_log *served)
{
	int rc = 0;
	if (r->context.legacy || served->epochs.len == 0)
		return 0;
	for (size_t i = 0; rc == 0 && i < r->count; i++)
		if (r->rows[i].log.epochs.len > 0 && !log_is_superseded(&r->rows[i].log, served, r->context))
			rc = set_accounted(a, &r->rows[i], false);
	return rc;
}

/* Placement takes a partition for empty, and starts all its replicas in sync. If the leader brings records, a follower
 * must copy them before it may lead. A resumption has already compared the logs. */
static int adopt_owners_log(struct apply *a, const struct review *r, struct place *p, struct inventory_row *owner)
{
	for (size_t i = 0; i < p->set.count && !r->held && inventory_is_at_risk(owner); i++)
		if (!has_log_of(r, p->set.items[i].id, owner))
			replicas_set_in_sync(&p->set.items[i], false);
	const int rc = inventory_is_at_risk(owner) ? withdraw_proofs(a, r, &owner->log) : 0;
	return rc ? rc : set_accounted(a, owner, true);
}

/* With `quorum_acks`, the end that a crashed replica reports is a lower bound, and only a new leader reads the real
 * one. Nothing shows that the leader has read an unassigned log that was reported after the partition resumed. */
static bool is_unread(struct apply *a, const struct review *r, const struct place *p, struct str member)
{
	struct fsm_broker b;
	return r->is_restored && !r->held && !r->context.legacy && !place_roles(p, member) &&
	       (fsm_get_broker(a->txn, member, &b) != 0 || (b.features & BROKER_QUORUM_ACKS));
}

int recovery_log_context(struct apply *a, const struct fsm_recovery *hold, struct str topic,
                         const struct fsm_replicas *set, struct log_context *out)
{
	struct topic_extra extra;
	const int rc = topic_extra_load(a, topic, &extra);
	*out = (struct log_context){ .replicated = set->count > 0,
		                     .forked = hold->forked,
		                     .unclean = rc || extra.unclean || recovery_was_unclean(a->txn, topic),
		                     .legacy = format_of(a) < FSM_FORMAT_4 };
	return rc;
}

static int load_review(struct apply *a, const struct place *p, struct review *out)
{
	struct fsm_recovery hold;
	struct str record;
	int rc = fsm_get_recovery(a->txn, &hold);
	if (rc || !hold.index || (!out->held && fsm_partition_is_held(a->txn, p->topic, p->partition)))
		return rc;
	rc = recovery_log_context(a, &hold, p->topic, &p->set, &out->context);
	if (rc == 0)
		rc = store_get(a->txn, STORE_TOPICS, p->topic, &record);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	out->is_restored = hold.restored;
	return inventory_load_partition(a, p->topic, arena_str(a->arena, fsm_topic_id(record)), p->partition,
	                                &out->rows, &out->count);
}

int recovery_review(struct apply *a, struct place *p, const struct held_partition *held)
{
	struct review r = { .held = held };
	struct member_row owner;
	int rc = p->owner.len ? load_review(a, p, &r) : 0;
	if (rc || r.count == 0)
		return rc;
	rc = member_row_load(a, p->owner, &owner);
	for (size_t i = 0; rc == 0 && i < r.count; i++)
		if (str_eq(r.rows[i].member, p->owner) && str_eq(r.rows[i].session, owner.session))
			rc = adopt_owners_log(a, &r, p, &r.rows[i]);
	for (size_t i = 0; rc == 0 && i < r.count; i++) {
		struct inventory_row *row = &r.rows[i];
		if (!inventory_is_at_risk(row))
			continue;
		if (is_superseded(&r, row) && !is_unread(a, &r, p, row->member))
			rc = set_accounted(a, row, true);
		else if (owner.session.len) /* Otherwise the owner serves nothing yet, and may never return. */
			rc = exclude(a, p, row->member);
	}
	return rc;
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
	if (rc != ERR_NOTFOUND && (rc || inventory_is_at_risk(&row)))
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
	       inventory_find_at_risk(txn, STR_LIT(""), member) != ERR_NOTFOUND;
}

int recovery_check_name(struct apply *a, struct str topic)
{
	if (!recovery_is_active(a))
		return 0;
	const int rc = inventory_find_at_risk(a->txn, topic, STR_LIT(""));
	if (rc == ERR_NOTFOUND)
		return 0;
	return rc ? rc : FSM_NAME_REPORTED;
}
