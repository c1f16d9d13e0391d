/* What a broker asks before it deletes: is this gone for good?
 *
 * A copy that is deleted is lost, so the answer is a definite one, from the leader after a barrier, or a 503: never
 * this replica's guess, and never one that is missing somewhere. The leader asks a majority for a read index begun
 * after the question came, applies up to it, and reads its state anew. A follower passes the question on. Whatever is
 * doubtful on the way ends as not_confirmed, upon which the data is kept. */
#include <string.h>

#include "base/fault.h"
#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/recovery/recovery.h"
#include "fsm/serving/former.h"
#include "fsm/serving/losses.h"
#include "fsm/serving/serving.h"
#include "model/records.h"
#include "service/partitions/assignments.h"
#include "service/topics/topics.h"

static void end_answer(struct json_writer *w, struct svc_answer *a)
{
	json_field_bool(w, "confirmed", true);
	json_field_u64(w, "index", a->index);
	json_end_object(w);
	svc_answer_json(a, 200);
}

/* Why no deletion can be confirmed now, or NULL. `is_current`: the request names the id of an existing topic. */
static const char *find_doubt(struct svc *s, struct store_txn *txn, const struct svc_request *rq, bool is_current)
{
	struct fsm_recovery hold;

	if (fsm_get_recovery(txn, &hold) != 0)
		return "the leader cannot read its state";
	if (hold.rolled_back)
		return "the cluster was rolled back";
	if (fsm_hold_keeps_topic(txn, &hold, rq->topic, rq->id, is_current) &&
	    !(hold.restored && SIM_FAULT("hold-confirms-deletions")))
		return hold.keeps_all ? "deletions are held until `veena recovery finish`"
		                      : "deletions of unknown topic ids are held until `veena recovery finish`";
	if (!rq->cluster.p && rq->member.p && fsm_member_missed_restore(txn, rq->member))
		return "the member has not registered since the cluster was restored";
	return node_state_doubt(svc_node_status(s, NULL));
}

/* Returns true if `a` holds a refusal. A response that keeps the data is withheld only from a broker that is ahead. */
static bool withhold(struct svc *s, struct store_txn *txn, const struct svc_request *rq, bool exists, bool keeps,
                     struct svc_answer *a)
{
	const char *doubt = keeps ? NULL : find_doubt(s, txn, rq, exists && rq->id.p);

	if (rq->member.p && fsm_member_is_ahead(txn, rq->member))
		doubt = "this member has reported that the cluster was rolled back";
	else if (rq->seen_index > a->index)
		doubt = "the cluster is behind seen_index, so it was rolled back";
	else if (!doubt && !keeps && exists && rq->op == SVC_CONFIRM_PARTITION &&
	         fsm_recovery_protects_log(txn, rq->topic, (uint32_t)rq->partition, rq->member))
		doubt = "this log may hold records that were not adopted; see `veena recovery status`";
	if (doubt)
		svc_fail_not_confirmed(a, rq->op, doubt);
	return doubt != NULL;
}

/* The topic, if it is the incarnation that is meant. Non-zero: the store failed. */
static int find_topic(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct fsm_topic *stored,
                      struct topic *rec, bool *exists)
{
	int rc = fsm_get_topic(txn, rq->topic, stored);

	*exists = false;
	if (rc == ERR_NOTFOUND)
		return 0;
	if (rc == 0)
		rc = record_read_json(&topic_type, stored->record, &s->arena, rec, NULL, NULL);
	if (rc == 0)
		*exists = !rq->id.p || str_eq(rec->id, rq->id);
	return rc;
}

int svc_confirm_topic(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };
	struct fsm_topic stored;
	struct topic rec = { 0 };
	bool exists;
	int rc = find_topic(s, txn, rq, &stored, &rec, &exists);

	if (rc != 0)
		return rc;
	const bool matches = exists && (!rq->attach_epoch.p || str_eq(rec.attach_epoch, rq->attach_epoch));

	if (withhold(s, txn, rq, exists, matches, a))
		return 0;
	json_begin_object(&w);
	json_field_bool(&w, "exists", matches);
	end_answer(&w, a);
	return 0;
}

/* What the member is to the partition, as the answer says it; NULL: nothing. */
static const char *role_of(const struct fsm_owner *o, const struct fsm_replicas *set, struct str member)
{
	if (o->owner.len > 0 && str_eq(o->owner, member))
		return "owner";
	if (fsm_replicas_find(set, member) && !SIM_FAULT("confirm-ignores-replicas"))
		return "replica";
	/* Of a partition without an owner any copy may be the last one. */
	if (o->owner.len == 0)
		return "unplaced";
	return o->target.len > 0 && str_eq(o->target, member) ? "target" : NULL;
}

static bool is_dependable(struct store_txn *txn, const struct fsm_members *members, const struct svc_request *rq,
                          struct str id)
{
	return fsm_member_is_serving(fsm_members_find(members, id)) &&
	       !fsm_replica_is_in_doubt(txn, id, rq->topic, (uint32_t)rq->partition);
}

/* Why a member that the assignment does not name must keep its data all the same, or NULL. */
static const char *reason_to_keep(struct store_txn *txn, const struct fsm_members *members, const struct fsm_owner *o,
                                  const struct fsm_replicas *set, const struct svc_request *rq)
{
	struct str lost_on;

	if (!fsm_members_find(members, rq->member) && fsm_get_tombstone(txn, rq->member, NULL) != 0)
		return "unknown_member";
	if (fsm_find_former(txn, (struct fsm_former){ rq->topic, (uint32_t)rq->partition, rq->member }, NULL))
		return "fallback";
	/* A log that is left from a move or a restore may be the last copy of the lost records. */
	if (fsm_get_loss(txn, rq->topic, (uint32_t)rq->partition, &lost_on))
		return "fallback";
	/* A broker of 0.3.0 cannot declare `quorum_acks`, but may need a former replica until its first report. */
	if (fsm_get_condition(txn, REPLICA_UNCONFIRMED, o->owner, rq->topic, (uint32_t)rq->partition, NULL))
		return "fallback";
	for (size_t i = 0; i < set->count; i++)
		if (set->items[i].in_sync && is_dependable(txn, members, rq, set->items[i].id))
			return NULL;
	return is_dependable(txn, members, rq, o->owner) ? NULL : "fallback";
}

static void put_member(void *writer, struct str member)
{
	json_put_str(writer, member);
}

static int put_former_replicas(struct json_writer *w, struct store_txn *txn, struct str topic, uint32_t partition)
{
	const struct fsm_former filter = { .topic = topic, .partition = partition };

	if (!fsm_find_former(txn, filter, NULL))
		return 0;
	json_key(w, "former_replicas");
	json_begin_array(w);
	const int rc = fsm_each_former(txn, filter, put_member, w);
	json_end_array(w);
	return rc;
}

static int put_partition(struct svc *s, struct store_txn *txn, struct svc_answer *a, const struct svc_request *rq,
                         const struct fsm_topic *t, struct str id, const struct fsm_members *members)
{
	struct json_writer w = { .out = &a->body };
	uint32_t p = (uint32_t)rq->partition;
	struct fsm_replicas set;
	struct fsm_owner o;
	int rc = svc_get_replicas(txn, t, p, &set);

	if (rc != 0)
		return rc;
	fsm_topic_owner(t, p, &o);

	/* Asked for no member in particular, somebody holds it: a partition that exists is never nobody's. */
	const char *as = rq->member.p || o.owner.len == 0 ? role_of(&o, &set, rq->member) : NULL;

	if (!as && rq->member.p && !SIM_FAULT("confirm-ignores-fallback"))
		as = reason_to_keep(txn, members, &o, &set, rq);
	if (withhold(s, txn, rq, true, as || !rq->member.p, a))
		return 0;
	json_begin_object(&w);
	json_field_bool(&w, "exists", true);
	json_field_bool(&w, "holds", as != NULL || !rq->member.p);
	json_key(&w, "as");
	if (as)
		json_put_cstr(&w, as);
	else
		json_put_null(&w);
	json_key(&w, "assignment");
	fsm_write_assignment(&w, t->name, id, p, &o, svc_assignment_state(&o, members), &set);
	if (o.owner.len > 0)
		json_field_cstr(&w, "owner_status", svc_owner_liveness(members, o.owner));
	rc = put_former_replicas(&w, txn, rq->topic, p);
	if (rc == 0)
		end_answer(&w, a);
	return rc;
}

int svc_confirm_partition(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };
	const struct fsm_members *members;
	struct fsm_topic stored;
	struct topic rec = { 0 };
	struct err e;
	bool exists;
	int rc = find_topic(s, txn, rq, &stored, &rec, &exists);

	if (rc == 0)
		rc = fsm_reader_members(&s->reader, &members, &e);
	if (rc != 0)
		return rc;
	if (exists && rq->partition < (int64_t)stored.partition_count)
		return put_partition(s, txn, a, rq, &stored, rec.id, members);
	if (withhold(s, txn, rq, exists, false, a))
		return 0;
	json_begin_object(&w);
	json_field_bool(&w, "exists", false);
	json_field_bool(&w, "holds", false);
	json_key(&w, "as");
	json_put_null(&w);
	end_answer(&w, a);
	return 0;
}
