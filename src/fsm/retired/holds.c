/* The verdicts of a hold that began before format 5.
 *
 * A reported log is accounted for once its partition is served from it, or from a log that supersedes it. Until then it
 * is at risk. */
#include "fsm/retired/holds.h"

#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/topics/topics_internal.h"

struct review {
	struct inventory_row *rows; /* in the arena */
	size_t count;
	struct legacy_context context;
	bool is_restored;
	const struct held_partition *held; /* NULL unless the partition is being resumed */
};

static bool is_superseded(const struct review *r, const struct inventory_row *row)
{
	for (size_t i = 0; i < r->count; i++) {
		const struct inventory_row *by = &r->rows[i];
		struct legacy_context context = r->context;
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
	if (!place_roles(p, member) || str_eq(p->owner, member))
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
	for (size_t i = 0; i < p->set.count && !r->held && legacy_is_at_risk(owner); i++)
		if (!has_log_of(r, p->set.items[i].id, owner))
			replicas_set_in_sync(&p->set.items[i], false);
	const int rc = legacy_is_at_risk(owner) ? withdraw_proofs(a, r, &owner->log) : 0;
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

/* Once the cluster is upgraded, only a prefix counts, as in a newer hold. */
static int load_context(struct apply *a, const struct fsm_recovery *hold, struct str topic,
                        const struct fsm_replicas *set, struct legacy_context *out)
{
	struct topic_extra extra;
	const int rc = topic_extra_load(a, topic, &extra);
	*out = (struct legacy_context){ .replicated = set->count > 0,
		                        .forked = hold->forked,
		                        .unclean = rc || format_of(a) >= FSM_FORMAT_5 || extra.unclean ||
		                                   recovery_was_unclean(a->txn, topic),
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
	rc = load_context(a, &hold, p->topic, &p->set, &out->context);
	if (rc == 0)
		rc = store_get(a->txn, STORE_TOPICS, p->topic, &record);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	out->is_restored = hold.restored;
	return inventory_load_partition(a, p->topic, arena_str(a->arena, fsm_topic_id(record)), p->partition,
	                                &out->rows, &out->count);
}

int legacy_review(struct apply *a, struct place *p, const struct held_partition *held)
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
		if (!legacy_is_at_risk(row))
			continue;
		if (is_superseded(&r, row) && !is_unread(a, &r, p, row->member))
			rc = set_accounted(a, row, true);
		else if (owner.session.len) /* Otherwise the owner serves nothing yet, and may never return. */
			rc = exclude(a, p, row->member);
	}
	return rc;
}

/* Compares two reports of one member. Equal ends are enough unless the epochs can show another writer. */
static bool adds_nothing(const struct fsm_log *log, const struct fsm_log *old, struct legacy_context context)
{
	const bool has_epochs = !context.legacy && log->epochs.len > 0 && old->epochs.len > 0;
	return (!has_epochs && fsm_log_end_cmp(log->end, old->end) == 0) || log_is_superseded(log, old, context);
}

/* Did the member get this log from this cluster? Any other log of a partition in service needs proof that it is
 * superseded. `old` is the member's earlier report of the partition, or NULL. */
static bool is_own_log(struct apply *a, const struct fsm_recovery *hold, const struct inventory_row *row,
                       const struct inventory_row *old, const struct relevance *is, struct legacy_context context,
                       bool from_predecessor)
{
	const uint64_t epoch = row->log.end.epoch;
	const bool reviewed = recovery_has_reviewed(a->txn, row->member);
	const bool was_at_risk = old && legacy_is_at_risk(old);
	if (was_at_risk && !is->assigned && !context.legacy)
		return false;
	/* A member serves nothing before its first inventory, so until then such an epoch is from an earlier restore.
	 */
	if (hold->restored && reviewed && epoch > tokens_floor(a, hold) && epoch <= fsm_log_epoch(&is->set))
		return true;
	if (was_at_risk)
		return false;
	if (old && adds_nothing(&row->log, &old->log, context))
		return true;
	if (!recovery_has_resumed(hold, &is->set))
		return reviewed || !(hold->restored || from_predecessor);
	/* After a restore, each session may come with another snapshot of the disk. */
	return is->assigned && (hold->restored ? fsm_member_has_reported(a->txn, row->member) : reviewed);
}

int legacy_account_report(struct apply *a, const struct incoming_report *in)
{
	struct legacy_context context;
	const int rc = load_context(a, in->hold, in->row->topic, &in->is.set, &context);
	in->row->accounted =
	    rc == 0 && is_own_log(a, in->hold, in->row, in->old, &in->is, context, in->command->from_predecessor);
	return rc;
}

int legacy_unaccount(struct apply *a, const struct topic *topic)
{
	uint8_t prefix[STORE_KEY_MAX];
	struct row_iter it = { .prefix = key_pair(prefix, topic->name, STR_LIT("")) };
	struct inventory_row row;
	int rc;
	while ((rc = inventory_next(a->txn, &it, &row)) == 0) {
		if (!str_eq(row.topic_id, topic->id))
			continue;
		row.accounted = false;
		rc = inventory_put(a, &row);
		if (rc)
			return rc;
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}
