/* Replace a leader that has probably crashed, without waiting for its lease.
 *
 * The evidence only decides when this is worth doing. Safety rests on the brokers' promise that the old leader cannot
 * acknowledge once its successor does, so a wrong or late accusation loses nothing. A successor that is not in sync
 * gives no such guarantee. Until the lease has run out, MARK_DEPOSED therefore blocks every change that bypasses
 * replication. It blocks them for all partitions, because the old leader may have left the replica set by then. */
#include "base/fault.h"
#include "fsm/partitions/protocol_internal.h"
#include "fsm/serving/serving.h"
#include "fsm/serving/serving_internal.h"

int fsm_check_early_handover(struct store_txn *txn, struct str topic, struct str leader, const struct fsm_replicas *set,
                             struct str successor)
{
	const struct fsm_replica *r = fsm_replicas_find(set, successor);
	struct arena scratch = { 0 };
	struct topic_extra extra;
	struct fsm_observed o;
	int rc = fsm_get_observed(txn, leader, &o);
	if (rc || !(o.marks & MARK_UNRESPONSIVE) || !r || !r->in_sync || str_eq(leader, successor))
		return rc ? rc : FSM_LEASE_ACTIVE;
	/* Followers take part in fencing the old leader, so all of them must have made the promise. */
	for (size_t i = 0; i < set->count && !SIM_FAULT("handover-without-feature"); i++) {
		struct fsm_broker b;
		rc = fsm_get_broker(txn, set->items[i].id, &b);
		if (rc || !(b.features & BROKER_EARLY_HANDOVER))
			return rc ? rc : FSM_LEASE_ACTIVE;
	}
	rc = fsm_get_topic_extra(txn, topic, &scratch, &extra);
	arena_fini(&scratch);
	return rc ? rc : extra.unclean && !SIM_FAULT("handover-on-unclean-topic") ? FSM_LEASE_ACTIVE : 0;
}

static int mark_deposed(struct apply *a, struct str id)
{
	struct fsm_observed o;
	struct fsm_broker b;
	int rc = observed_load(a, id, &o);
	if (rc == 0)
		rc = fsm_get_broker(a->txn, id, &b);
	if (rc || o.deposed_index == a->index || SIM_FAULT("unclean-ignores-earlier-lease"))
		return rc;
	o.marks |= MARK_DEPOSED;
	o.deposed_index = a->index;
	o.deposed_ms = b.lease.ms > b.longer.ms ? b.lease.ms : b.longer.ms;
	return observed_store(a, id, &o);
}

int fsm_early_handover(struct apply *a, const void *command)
{
	struct cmd_leader_elect c = *(const struct cmd_leader_elect *)command;
	struct place p;
	int rc = replicas_load_partition(a, c.at.topic, c.at.topic_id, c.at.partition, &p);
	if (rc == 0)
		rc = fsm_check_early_handover(a->txn, p.topic, p.owner, &p.set, c.leader);
	if (rc)
		return rc;
	c.handover = true;
	rc = fsm_leader_elect(a, &c);
	return rc || is_judging(a) ? rc : mark_deposed(a, p.owner);
}
