/* Slow down the handovers of a partition that no replica can lead.
 *
 * A leader has a REPLICA_SUCCESSOR row if its predecessor failed. The row counts the handovers in a row in which each
 * leader failed as soon as it had taken over. Once they have gone around all replicas, the partition is the likelier
 * cause, and each further handover waits twice as long. They never stop, because a replica may have been repaired.
 *
 * In place of a reason, the row has: u32 handovers, u64 steady time of the last. */
#include "fsm/serving/serving.h"
#include "fsm/serving/serving_internal.h"

#define DETAIL_BYTES 12
#define PROBATION_LEASES 3 /* A leader that serves for this many leases has shown that it can. */
#define DOUBLINGS_MAX 6

struct succession {
	uint32_t handovers;
	uint64_t since_ms;
};

static struct succession get_succession(struct store_txn *txn, struct str leader, struct str topic, uint32_t partition)
{
	struct fsm_condition c;
	if (!fsm_get_condition(txn, REPLICA_SUCCESSOR, leader, topic, partition, &c) || c.reason.len != DETAIL_BYTES)
		return (struct succession){ 0 };
	return (struct succession){ get_le32(c.reason.p), get_le64(c.reason.p + 4) };
}

/* A fault of the whole broker says nothing about the partition. */
static bool fails_to_lead(struct store_txn *txn, const struct fsm_member *m, struct str topic, uint32_t partition)
{
	const enum fsm_fault_cause cause = fsm_own_fault(txn, m, topic, partition).cause;
	return !fsm_member_fault(m).cause && (cause == FSM_FAULT_FAILED || cause == FSM_FAULT_NOT_STARTED);
}

uint64_t fsm_next_handover_ms(struct store_txn *txn, const struct fsm_member *leader, struct str topic,
                              uint32_t partition, size_t replicas, uint64_t failover_ms)
{
	const struct succession s = get_succession(txn, leader->id, topic, partition);
	if (s.handovers < replicas || !fails_to_lead(txn, leader, topic, partition))
		return 0;
	const size_t doublings = s.handovers - replicas + 1;
	return s.since_ms + (failover_ms << (doublings < DOUBLINGS_MAX ? doublings : DOUBLINGS_MAX));
}

int succession_on_epoch(struct apply *a, const struct fsm_member *leader, const struct place *before,
                        const struct place *now, bool *blames_partition)
{
	const struct succession s = get_succession(a->txn, leader->id, before->topic, before->partition);
	const bool continues = now->owner.len && now->set.count && !str_eq(now->owner, leader->id) &&
	                       fails_to_lead(a->txn, leader, before->topic, before->partition);
	char detail[DETAIL_BYTES];
	*blames_partition = continues && s.handovers >= now->set.count;
	const int rc = s.handovers ? conditions_delete(a, REPLICA_SUCCESSOR, leader->id, before) : 0;
	if (rc || !continues)
		return rc;
	put_le32(detail, s.handovers + 1);
	put_le64(detail + 4, steady_time_of(a));
	return conditions_put(a, REPLICA_SUCCESSOR, now->owner, now, (struct str){ detail, sizeof(detail) });
}

/* The lease stands in for failover_after_s, whose default is not part of the replicated state. */
int succession_on_failure(struct apply *a, const struct place *p)
{
	const struct succession s = get_succession(a->txn, p->owner, p->topic, p->partition);
	struct fsm_broker leader;
	if (s.handovers == 0 || fsm_get_condition(a->txn, REPLICA_UNCONFIRMED, p->owner, p->topic, p->partition, NULL))
		return 0;
	const int rc = fsm_get_broker(a->txn, p->owner, &leader);
	if (rc || steady_time_of(a) < s.since_ms + PROBATION_LEASES * leader.lease.ms)
		return rc;
	return conditions_delete(a, REPLICA_SUCCESSOR, p->owner, p);
}
