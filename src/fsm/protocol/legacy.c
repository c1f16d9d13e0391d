/* The rules for brokers that lack a feature, for older formats, and for the unconditional entry types. */
#include "fsm/protocol/partition_internal.h"

/* ---- Types 82 and 83, which know no eligible replicas. Old logs have them, and the test kit builds with them. ---- */

int legacy_elect(const struct transition *t)
{
	const struct partition_event *e = t->event;
	struct place *p = t->now;
	const struct fsm_replica *r = replicas_find(&p->set, e->replica);
	if (e->replica.len == 0) {
		t->change->is_stored = p->owner.len > 0;
		p->owner = STR_LIT("");
		return 0;
	}
	if (str_eq(e->replica, p->owner))
		return FSM_PARTITION_ASSIGNED;
	if (!r || (!r->in_sync && !e->unclean))
		return FSM_NOT_IN_SYNC;
	replicas_change_leader(&p->set, &p->owner, e->replica, !r->in_sync);
	return 0;
}

int legacy_report(const struct transition *t)
{
	const struct partition_event *e = t->event;
	struct place *p = t->now;
	const struct fsm_replica *r = replicas_find(&p->set, e->replica);
	if (p->owner.len == 0)
		return FSM_STALE_EPOCH;
	if (str_eq(e->replica, p->owner) || (r && r->in_sync == e->in_sync)) {
		t->change->is_stored = false;
		return str_eq(e->replica, p->owner) && !e->in_sync ? FSM_LAST_IN_SYNC : 0;
	}
	if (!r && p->set.count == FSM_REPLICAS_MAX)
		return FSM_REPLICA_LIMIT;
	if (!r)
		fsm_replicas_put(&p->set, e->replica, STR_LIT(""));
	replicas_set_in_sync(replicas_find(&p->set, e->replica), e->in_sync);
	replicas_drop_replaced(&p->set, p->owner);
	return 0;
}

/* ---- Brokers that lack a feature ---- */

/* Logs can be compared only if every broker reports its log end. Otherwise the last complete replica stays the best
 * choice, even if it may have lost records. So does the only replica. */
bool legacy_keeps_status(const struct transition *t, struct str id)
{
	bool all_report = t->before->set.count > 1;
	for (size_t i = 0; i < t->before->set.count; i++)
		all_report &= (t->facts->brokers[i].features & BROKER_LOG_ENDS) != 0;
	return !all_report && !fsm_replicas_complete_without(&t->before->set, id);
}

/* Without `fencing`, the leader would report the position of the follower's previous process. A new epoch makes it
 * forget that position. */
bool legacy_needs_new_epoch(const struct transition *t, struct str follower)
{
	const uint32_t shared = partition_broker(t->before, t->facts, t->now->owner)->features &
	                        partition_broker(t->before, t->facts, follower)->features;
	return t->now->owner.len && !(shared & BROKER_FENCING) && !SIM_FAULT("restart-unfenced");
}

/* An older owner stamps no epoch on unreplicated records, so its restart ends none. */
bool legacy_keeps_owner_epoch(const struct transition *t)
{
	return t->facts->format < FSM_FORMAT_3 ||
	       (t->event->kind == EVENT_RESTARTED && !(t->facts->brokers[0].features & BROKER_PROTOCOL_3));
}

/* Such an owner keeps its freeze on the disk, and may have lost it. So from format 4, its move gets a new id anyway. */
bool legacy_keeps_move(const struct transition *t)
{
	return t->facts->format < FSM_FORMAT_4 || !t->before->target.len;
}

/* A clean successor fences the old leader by no longer fetching from it, so it need not wait out the long lease of a
 * 0.1.0 broker. Any other successor must, also for a former leader that was replaced in that way. */
bool legacy_lease_blocks(const struct broker_facts *b, const struct fsm_replica *r, bool leads, bool clean)
{
	return !clean && (leads || (r->eligible && b->status == FSM_BROKER_SILENT)) &&
	       !SIM_FAULT("legacy-lease-ignored");
}

/* ---- Checks that older formats did not make ---- */

bool legacy_removes_unchecked(const struct partition_facts *facts)
{
	return facts->format < FSM_FORMAT_3 || SIM_FAULT("removal-checked-before-apply");
}

bool legacy_adds_in_same_epoch(const struct partition_facts *facts)
{
	return facts->format < FSM_FORMAT_4;
}

bool legacy_waives_all_leases(const struct partition_facts *facts)
{
	return facts->format < FSM_FORMAT_3;
}
