#include "fsm/serving/blame.h"

#define ROWS_MAX 64 /* per search */

bool fsm_accuses_another(struct store_txn *txn, const struct fsm_member *m, struct str peer)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_replicas set;
	struct fsm_place at;
	bool found = false;
	if (!fsm_has_reported(&m->observed, REPLICA_ACCUSES))
		return false;
	const int rc = fsm_conditions_open(&it, txn, REPLICA_ACCUSES, m->id);
	for (size_t n = 0; rc == 0 && !found && n < ROWS_MAX && fsm_place_next(&it, &at) == 0; n++)
		found = fsm_get_replicas(txn, at.topic, at.partition, &set) == 0 && set.count > 0 &&
		        !str_eq(set.items[0].id, peer);
	fsm_place_close(&it);
	return found;
}

/* The followers of an idle partition stay in sync under a leader that is cut off, and a broker lists only some of its
 * accusations. So a witness must be able to accuse, and have no accusation at all. */
static bool has_witness(struct store_txn *txn, const struct fsm_members *members, struct str topic, uint32_t partition,
                        struct str follower)
{
	struct fsm_replicas set;
	const int rc = fsm_get_replicas(txn, topic, partition, &set);
	for (size_t i = 1; rc == 0 && i < set.count; i++) {
		const struct fsm_member *m = fsm_members_find(members, set.items[i].id);
		if (set.items[i].in_sync && !fsm_replica_fault(txn, m, topic, partition).cause &&
		    !str_eq(m->id, follower) && (m->features & BROKER_PROTOCOL_3) &&
		    !fsm_has_reported(&m->observed, REPLICA_ACCUSES))
			return true;
	}
	return false;
}

static bool serves_another(struct store_txn *txn, const struct fsm_members *members, struct str leader,
                           struct str follower)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	bool found = false;
	const int rc = fsm_held_open(&it, txn, leader, NULL);
	for (size_t n = 0; rc == 0 && !found && n < ROWS_MAX && fsm_place_next(&it, &at) == 0; n++)
		found = (at.roles & FSM_ROLE_OWNER) && has_witness(txn, members, at.topic, at.partition, follower);
	fsm_place_close(&it);
	return found;
}

bool fsm_is_follower_to_blame(struct store_txn *txn, const struct fsm_members *members, struct str leader,
                              const struct fsm_member *follower, struct str topic, uint32_t partition)
{
	return fsm_replica_fault(txn, follower, topic, partition).cause ||
	       has_witness(txn, members, topic, partition, follower->id) ||
	       fsm_accuses_another(txn, follower, leader) || serves_another(txn, members, leader, follower->id);
}
