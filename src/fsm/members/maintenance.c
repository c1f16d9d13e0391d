/* Grant and end maintenance.
 *
 *   x_maintenance   member -> struct maintenance as MessagePack */
#include "fsm/members/maintenance.h"

#include "fsm/members/members_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/topics/topics_internal.h"

int fsm_get_maintenance(struct store_txn *txn, struct str id, struct maintenance *out)
{
	struct arena unused = { 0 }; /* The strings point into the row. */
	struct str row;
	struct err e;
	int rc = store_get(txn, STORE_X_MAINTENANCE, id, &row);
	*out = (struct maintenance){ 0 };
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	rc = record_read_mp(&maintenance_type, row.p, row.len, &unused, out, &e);
	arena_fini(&unused);
	return rc;
}

bool fsm_has_maintenance(struct store_txn *txn, struct str id)
{
	struct str row;
	return store_get(txn, STORE_X_MAINTENANCE, id, &row) != ERR_NOTFOUND;
}

void fsm_write_maintenance(struct json_writer *w, const struct maintenance *grant)
{
	if (!grant->deadline_ms)
		return;
	json_key(w, "maintenance");
	json_begin_object(w);
	record_write_json_fields(&maintenance_type, grant, RECORD_PUBLIC, w);
	json_end_object(w);
}

int maintenance_check_receiver(struct apply *a, struct str id)
{
	struct maintenance grant;
	const int rc = fsm_get_maintenance(a->txn, id, &grant);
	if (rc || !grant.deadline_ms)
		return rc;
	fsm_set_hint(a, id);
	return FSM_TARGET_NOT_PLACEABLE;
}

int maintenance_check_removal(struct apply *a, const struct place *p, struct str id)
{
	const struct fsm_replica *removed = fsm_replicas_find(&p->set, id);
	struct topic_extra topic;
	struct str absentee = { 0 };
	int64_t remaining = 0;
	if (!removed->in_sync || fsm_has_maintenance(a->txn, id))
		return 0;
	for (const struct fsm_replica *r = p->set.items; r < p->set.items + p->set.count; r++) {
		if (fsm_has_maintenance(a->txn, r->id))
			absentee = r->id;
		else
			remaining += r->in_sync && r != removed;
	}
	const int rc = absentee.len ? topic_extra_load(a, p->topic, &topic) : 0;
	if (rc || !absentee.len || remaining >= topic_min_in_sync(&topic))
		return rc;
	fsm_set_hint(a, absentee);
	return FSM_CANNOT_SPARE;
}

bool fsm_maintenance_breaks_quorum(const struct fsm_members *members, const struct cmd_maintenance_start *c)
{
	uint32_t remaining = 0;
	for (size_t v = 0; v < c->voters.count; v++) {
		bool stays = !fsm_in_maintenance(fsm_members_find(members, c->voters.items[v]));
		for (size_t i = 0; i < c->members.count; i++)
			stays = stays && !str_eq(c->members.items[i], c->voters.items[v]);
		remaining += stays;
	}
	return remaining < c->quorum;
}

static bool are_member_ids(struct str_list ids)
{
	for (size_t i = 0; i < ids.count; i++)
		if (!rule_member_id(ids.items[i]))
			return false;
	return ids.count > 0 && ids.count <= MAINTENANCE_MEMBERS_MAX;
}

/* Two callers must not share a grant: the first to finish would end it while the other still relies on it. */
static int check_members(struct apply *a, const struct fsm_members *members, const struct cmd_maintenance_start *c)
{
	for (size_t i = 0; i < c->members.count; i++) {
		const struct fsm_member *m = fsm_members_find_any(members, c->members.items[i]);
		if (m && (!fsm_in_maintenance(m) ||
		          (str_eq(m->maintenance.author, c->author) && str_eq(m->maintenance.reason, c->reason))))
			continue;
		fsm_set_hint(a, c->members.items[i]);
		return m ? FSM_IN_MAINTENANCE : FSM_MEMBER_NOT_FOUND;
	}
	return 0;
}

/* A pause of failover is no obstacle, because the handover is served during one. */
static int check_spare(struct apply *a, const struct fsm_members *members, const struct cmd_maintenance_start *c)
{
	struct fsm_stop_impact impact[STOP_RISK_COUNT];
	const int rc = fsm_stop_impact(a->txn, members, c->members, false, ~c->ignore, impact);
	if (rc)
		return rc;
	for (unsigned risk = 0; risk < STOP_RISK_COUNT; risk++)
		if (impact[risk].count > 0 && !(c->ignore & (1u << risk)))
			return FSM_CANNOT_SPARE;
	return fsm_maintenance_breaks_quorum(members, c) ? FSM_CANNOT_SPARE : 0;
}

static int check_start(struct apply *a, const struct cmd_maintenance_start *c)
{
	const struct fsm_members *members = NULL;
	if (!are_member_ids(c->members) || c->for_s == 0 || c->for_s > MAINTENANCE_MAX_S ||
	    !rule_pause_reason(c->reason))
		return FSM_INVALID;
	int rc = rollback_check(a);
	if (rc == 0)
		rc = fsm_members_load(a->txn, &members);
	if (rc == 0)
		rc = check_members(a, members, c);
	if (rc == 0)
		rc = check_spare(a, members, c);
	fsm_members_unref(members);
	return rc;
}

int maintenance_store(struct apply *a, struct str id, const struct maintenance *grant)
{
	buf_clear(&a->value);
	record_write_mp(&maintenance_type, grant, &(struct mp_writer){ &a->value });
	fsm_note(a, FSM_DOMAIN_MEMBERS, id, FSM_OP_PUT);
	return fsm_put(a, STORE_X_MAINTENANCE, id, (struct str){ (const char *)a->value.data, a->value.len }, 0);
}

static int store_grant(struct apply *a, struct str id, const struct cmd_maintenance_start *c)
{
	const int64_t now_s = (int64_t)(a->time_ms / 1000);
	struct maintenance old;
	const int rc = fsm_get_maintenance(a->txn, id, &old);
	if (rc)
		return rc;
	const struct maintenance grant = { c->reason, c->author, old.deadline_ms ? old.since : now_s, now_s + c->for_s,
		                           steady_time_of(a) + (uint64_t)c->for_s * 1000 };
	return maintenance_store(a, id, &grant);
}

int fsm_maintenance_start(struct apply *a, const void *command)
{
	const struct cmd_maintenance_start *c = command;
	int rc = check_start(a, c);
	for (size_t i = 0; rc == 0 && !is_judging(a) && i < c->members.count; i++)
		rc = store_grant(a, c->members.items[i], c);
	return rc;
}

int fsm_maintenance_end(struct apply *a, const void *command)
{
	const struct cmd_maintenance_end *c = command;
	int rc = are_member_ids(c->members) ? 0 : FSM_INVALID;
	for (size_t i = 0; rc == 0 && !is_judging(a) && i < c->members.count; i++) {
		struct maintenance grant;
		rc = fsm_get_maintenance(a->txn, c->members.items[i], &grant);
		if (rc || !grant.deadline_ms || (c->expired_at && grant.deadline_ms > c->expired_at))
			continue;
		fsm_note(a, FSM_DOMAIN_MEMBERS, c->members.items[i], FSM_OP_PUT);
		rc = fsm_del(a, STORE_X_MAINTENANCE, c->members.items[i]);
	}
	return rc;
}
