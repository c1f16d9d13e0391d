/* The beginning and the end of a worker in a test cluster; see `describes_workers` in fsm/fsm.h.
 * No server runs this. */
#include "fsm/members/members_internal.h"
#include "fsm/workers/workers_internal.h"

/* A worker that is registered only changes its topics. One that has ended starts again with its tags and labels. */
int described_worker_register(struct apply *a, const struct cmd_worker_register *c)
{
	struct member old = { .id = c->id, .addr = STR_LIT("") };
	struct member_row row;
	if (!rule_member_id(c->id))
		return FSM_INVALID;
	const bool is_registered = fsm_is_worker(a->txn, c->id);
	fsm_note(a, FSM_DOMAIN_MEMBERS, c->id, FSM_OP_PUT);
	int rc = worker_store_topics(a, c->id, c->topics);
	if (rc || is_registered)
		return rc;
	rc = member_row_load(a, c->id, &row);
	if (rc)
		return rc;
	const bool is_new = row.kind != FSM_KIND_WORKER;
	rc = is_new ? 0 : member_load(a, c->id, &old);
	struct member now = old;
	now.status = STR_LIT(MEMBER_ALIVE);
	now.last_heartbeat = c->at;
	row.kind = FSM_KIND_WORKER;
	row.session = c->session;
	if (rc == 0)
		rc = member_store(a, is_new ? NULL : &old, &now);
	if (rc == 0)
		rc = member_row_store(a, c->id, &row);
	return rc ? rc : broker_start_lease(a, c->id, c->lease_ms);
}

/* The record that stays has no topics, so the worker is in no group that a controller shows to a policy. */
int described_worker_end(struct apply *a, struct str id)
{
	struct member_row row;
	struct member m;
	int rc = member_load_whole(a, id, &m, &row);
	if (rc)
		return rc;
	m.status = STR_LIT(MEMBER_DEAD);
	m.draining = false;
	row.session = STR_LIT("");
	rc = member_forget(a, id);
	if (rc == 0)
		rc = member_store(a, NULL, &m);
	return rc ? rc : member_row_store(a, id, &row);
}
