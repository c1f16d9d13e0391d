/* Conditions on a member that must hold when an entry is applied, and not only when it is planned. */
#include "base/fault.h"
#include "fsm/members/members_internal.h"
#include "fsm/partitions/facts.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/serving/former.h"
#include "fsm/serving/serving.h"
#include "fsm/serving/serving_internal.h"
#include "fsm/workers/workers_internal.h"

/* Only a recovery takes an epoch this high, so a partition that was created since does not count. */
static bool was_resumed(struct store_txn *txn, const struct place *p)
{
	return p->set.epoch >= RECOVERY_INDEX_MARGIN && !fsm_partition_is_held(txn, p->topic, p->partition);
}

static int count_sole_replicas(struct store_txn *txn, struct str id, bool only_resumed, uint32_t *out)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	int rc = fsm_held_open(&it, txn, id, NULL);
	*out = 0;
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0) {
		struct place p = { .topic = at.topic, .partition = at.partition };
		struct partition_facts facts;
		rc = fsm_get_replicas(txn, at.topic, at.partition, &p.set);
		if (rc == 0)
			rc = fsm_get_broker_facts(txn, &p, true, &facts);
		if (rc == 0 && (at.roles & (FSM_ROLE_OWNER | FSM_ROLE_REPLICA)) &&
		    (!only_resumed || was_resumed(txn, &p)))
			*out += !partition_has_stand_in(&p, &facts, id);
	}
	fsm_place_close(&it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int fsm_count_sole_replicas(struct store_txn *txn, struct str id, uint32_t *out)
{
	return count_sole_replicas(txn, id, false, out);
}

/* Nothing proves that the store is the member's own. That is tolerable while the reports still decide where its
 * partitions resume, but not once a partition has resumed on the strength of the old disk. */
bool member_may_have_new_store(struct store_txn *txn, const struct cmd_member_register *m)
{
	uint32_t sole;
	return !recovery_knew_store(txn, m->store_id) &&
	       (m->accept_data_loss || (count_sole_replicas(txn, m->id, true, &sole) == 0 && sole == 0));
}

/* A broker can be marked dead within its lease if the timeouts were lowered after the lease was granted. */
static int check_down(struct apply *a, struct str id)
{
	struct fsm_member_extra x;
	struct member m;
	int rc = member_load(a, id, &m);
	if (rc == 0)
		rc = fsm_get_member_extra(a->txn, id, &x);
	if (rc)
		return rc == FSM_MEMBER_NOT_FOUND ? 0 : rc;
	if (str_is(m.status, MEMBER_ALIVE))
		return FSM_MEMBER_ALIVE;
	const bool may_write = x.counts.owned + x.counts.follows > 0 && fsm_broker_is_leased(&x.broker, false);
	return may_write && !SIM_FAULT("lost-ignores-lease") ? FSM_LEASE_ACTIVE : 0;
}

/* A leader sends its first report only after it has collected every acknowledged write. No report is awaited from one
 * that has not registered since a restore. */
static bool has_taken_over(struct store_txn *txn, const struct fsm_partition *p)
{
	const uint32_t partition = (uint32_t)p->at.partition;
	return p->leader.len && !fsm_member_missed_restore(txn, p->leader) &&
	       !fsm_replica_is_in_doubt(txn, p->leader, p->at.topic, partition) &&
	       !fsm_get_condition(txn, REPLICA_UNCONFIRMED, p->leader, p->at.topic, partition, NULL);
}

/* With `quorum_acks`, a write may be on only two replicas. If one replica is down, or has been lost or emptied
 * already, any other may have the last copy, whatever the in-sync set shows. */
static bool may_have_last_copy(struct store_txn *txn, struct str id, const struct fsm_place *at)
{
	struct arena scratch = { 0 };
	struct topic_extra topic;
	struct fsm_partition p;
	int64_t filled = 0, down = 0, silent = 0;
	int rc = fsm_get_partition(txn, at->topic, at->partition, &p);
	if (rc)
		return rc != ERR_NOTFOUND;
	if (!str_eq(p.leader, id) && has_taken_over(txn, &p))
		return false;
	for (const struct fsm_replica *r = p.set.items; r < p.set.items + p.set.count; r++) {
		const bool is_own = str_eq(r->id, id);
		struct fsm_broker b;
		if (fsm_get_broker(txn, r->id, &b) != 0)
			return true;
		if (fsm_member_missed_restore(txn, r->id))
			b.status = FSM_BROKER_SILENT;
		down += !is_own && b.status != FSM_BROKER_ACTIVE;
		silent += b.status == FSM_BROKER_SILENT && (!is_own || fsm_replica_is_complete(r));
		filled += is_own || !r->coming;
	}
	/* A fleet that was shut down may have one disk replaced, also if it had already gone on without that disk. */
	if (down > 0 && silent > 0)
		return true;
	rc = fsm_get_topic_extra(txn, at->topic, &scratch, &topic);
	arena_fini(&scratch);
	return rc || filled < topic.replicas;
}

bool fsm_find_uncopied_writes(struct store_txn *txn, struct str id, struct fsm_former *out)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	if (fsm_find_former(txn, (struct fsm_former){ .member = id }, out))
		return true;
	if (fsm_get_format(txn) < FSM_FORMAT_5 || !(broker_last_features(txn, id) & BROKER_QUORUM_ACKS))
		return false;
	int rc = fsm_held_open(&it, txn, id, NULL);
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0) {
		if (may_have_last_copy(txn, id, &at)) {
			*out = (struct fsm_former){ at.topic, at.partition, id };
			break;
		}
	}
	fsm_place_close(&it);
	return rc != ERR_NOTFOUND;
}

int member_check_nothing_lost(struct apply *a, struct str id)
{
	struct fsm_former where;
	uint32_t sole;
	const int rc = fsm_count_sole_replicas(a->txn, id, &sole);
	if (rc)
		return rc;
	const bool has_uncopied = fsm_find_uncopied_writes(a->txn, id, &where);
	return sole > 0 || has_uncopied || fsm_recovery_needs_member(a->txn, id) ? FSM_DATA_LOSS : 0;
}

int fsm_member_down(struct apply *a, const void *command)
{
	const struct cmd_member_down *c = command;
	if (!rule_member_id(c->id))
		return FSM_INVALID;
	if (!is_judging(a) && SIM_FAULT("lost-checked-before-apply"))
		return 0;
	int rc = rollback_check(a);
	if (rc == 0)
		rc = worker_refuse(a, c->id);
	if (rc == 0)
		rc = check_down(a, c->id);
	if (rc == 0)
		rc = observed_check_deposed(a);
	return rc || !c->nothing_lost ? rc : member_check_nothing_lost(a, c->id);
}

int member_check_store_is_free(struct apply *a, struct str id, struct str store_id)
{
	struct str other = STR_LIT(""), bytes;
	struct member_row row;
	int rc;
	while ((rc = store_find(a->txn, STORE_X_MEMBER, other, other.len > 0, &other, &bytes)) == 0) {
		if (!member_row_decode(bytes, &row))
			return fsm_corrupt(a, STORE_X_MEMBER, other, "unsupported row format");
		if (str_eq(row.store_id, store_id) && !str_eq(other, id)) {
			fsm_set_hint(a, other);
			return FSM_STORE_IN_USE;
		}
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}
