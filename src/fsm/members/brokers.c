/* What only brokers do, and what is done to a member that is lost: types 67, 69, 70.
 *
 * A broker's newest registration ends the session of the one before: whatever the older process still asks is refused,
 * because its commands stand behind type 69 in their entry. A member that came back with another disk, or does not come
 * back, no longer holds what rows say it holds; then, and only by an operator's word, its single copies lose their
 * owner and are placed anew, empty. */
#include "fsm/members/members_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/serving/serving_internal.h"
#include "fsm/workers/workers_internal.h"
#include "model/rules.h"

/* ---- 67 ---- */

static bool is_registration(const struct cmd_member_register *c)
{
	return rule_member_id(c->id) && rule_host_port(c->addr) && are_tags(&c->tags) && rule_incarnation(c->session) &&
	       (c->store_id.len == 0 || rule_idem_key(c->store_id));
}

/* Another disk than the one that partitions were placed on. */
static bool is_other_store(const struct cmd_member_register *c, const struct member_row *row)
{
	return c->store_id.len && row->store_id.len && !str_eq(c->store_id, row->store_id) &&
	       row->counts.owned + row->counts.coming + row->counts.follows > 0;
}

static int store_row(struct apply *a, const struct cmd_member_register *c, bool is_new, bool beside)
{
	struct member_row row, now;
	int rc = member_row_load(a, c->id, &row); /* after release: its counts moved */
	if (rc)
		return rc;
	now = row;
	if (!beside) {
		now.kind = FSM_KIND_BROKER;
		now.offers = true;
		now.tags = tags_json(a, &c->tags);
	}
	now.session = c->session;
	if (c->store_id.len)
		now.store_id = c->store_id;
	if (!is_new && (row.kind != now.kind || row.offers != now.offers || !str_eq(row.tags, now.tags)))
		fsm_note(a, FSM_DOMAIN_MEMBERS, c->id, FSM_OP_PUT);
	return member_row_store(a, c->id, &now);
}

int fsm_member_register(struct apply *a, const void *command)
{
	return member_register(a, command, false, false);
}

static int check_kind(bool is_new, enum fsm_member_kind kind, bool beside)
{
	const bool is_server = !is_new && kind == FSM_KIND_SERVER;
	if (is_server == beside)
		return 0;
	return is_server ? FSM_MEMBER_IS_SERVER : FSM_MEMBER_NOT_FOUND;
}

int member_register(struct apply *a, const struct cmd_member_register *c, bool beside, bool keeps_partitions)
{
	struct member_row row;
	struct member old;
	if (!is_registration(c))
		return FSM_INVALID;
	int rc = fsm_get_tombstone(a->txn, c->id, NULL);
	if (rc == 0 && !c->fresh)
		return FSM_MEMBER_REMOVED;
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	rc = member_row_load(a, c->id, &row);
	if (rc)
		return rc;
	rc = member_load(a, c->id, &old);
	const bool is_new = rc == FSM_MEMBER_NOT_FOUND;
	if (rc && !is_new)
		return rc;
	rc = row.kind == FSM_KIND_WORKER ? worker_refuse(a, c->id) : check_kind(is_new, row.kind, beside);
	if (rc)
		return rc;
	const bool other_store = is_other_store(c, &row) && !keeps_partitions;
	if (other_store)
		rc = rollback_check(a);
	if (rc == 0 && other_store && !c->accept_data_loss)
		rc = FSM_STORE_CHANGED;
	if (rc || is_judging(a))
		return rc;
	const struct member now = {
		.id = c->id,
		.addr = c->addr,
		.status = STR_LIT(MEMBER_ALIVE),
		.last_heartbeat = c->at,
		.draining = !is_new && old.draining,
	};
	rc = fsm_del(a, STORE_REMOVED_MEMBERS, c->id);
	if (rc == 0 && other_store)
		rc = member_on_event(a, c->id, EVENT_DISK_LOST);
	if (rc == 0 && !beside)
		rc = member_store(a, is_new ? NULL : &old, &now);
	return rc ? rc : store_row(a, c, is_new, beside);
}

/* ---- 69 ---- */

int fsm_member_session(struct apply *a, const void *command)
{
	const struct cmd_member_session *c = command;
	struct member_row row;
	struct fsm_broker broker;
	struct str record;
	int rc = fsm_get_member_record(a->txn, c->id, &record);
	if (rc)
		return rc == ERR_NOTFOUND ? FSM_MEMBER_NOT_FOUND : rc;
	rc = member_row_load(a, c->id, &row);
	if (rc)
		return rc;
	if (row.kind == FSM_KIND_WORKER)
		return worker_refuse(a, c->id);
	rc = fsm_get_broker(a->txn, c->id, &broker);
	if (rc)
		return rc;
	if (row.kind == FSM_KIND_SERVER && !broker.beside)
		return FSM_MEMBER_IS_SERVER;
	if (row.session.len == 0 && format_of(a) >= FSM_FORMAT_2)
		return FSM_MEMBER_NOT_FOUND; /* A restore ended its session; this makes it register again. */
	return c->session.len && str_eq(c->session, row.session) ? 0 : FSM_SESSION_REPLACED;
}

/* ---- 70 ---- */

int fsm_member_lost(struct apply *a, const void *command)
{
	const struct cmd_member_lost *c = command;
	struct member m;
	int rc = member_load(a, c->id, &m);
	if (rc == 0)
		rc = worker_refuse(a, c->id);
	if (rc)
		return rc;
	if (str_is(m.status, MEMBER_ALIVE))
		return FSM_MEMBER_ALIVE;
	rc = observed_check_deposed(a);
	if (rc || is_judging(a))
		return rc;
	rc = member_on_event(a, c->id, EVENT_LOST);
	return rc ? rc : member_erase(a, c->id, c->at);
}
