/* Decide which requests are a member's, from the caller's grants and session. See service/rank.h. */
#include "service/auth/auth.h"
#include "service/rank.h"
#include "service/session_header.h"

static bool is_session(struct store_txn *txn, struct str header)
{
	const struct str id = svc_session_header_member(header);
	struct fsm_member_extra member;

	if (id.len == 0 || header.len <= id.len + 1 || fsm_get_member_extra(txn, id, &member) != 0)
		return false;
	return str_eq(member.session, (struct str){ header.p + id.len + 1, header.len - id.len - 1 });
}

bool svc_rank_is_session(struct svc *s, struct str header)
{
	struct store_txn *txn;
	struct err e;

	return header.len > 0 && fsm_read(&s->reader, &txn, &e) == 0 && is_session(txn, header);
}

/* The Go library and the brokers of 0.1.0 watch without their session, and name themselves in the filter. */
static struct str find_watching_member(struct store_txn *txn, const struct svc_request *rq, const struct rights *rights)
{
	const struct str id = rq->member.len ? rq->member : rq->topics_of;
	struct str record;

	if (rights->is_broker && is_session(txn, rq->session))
		return svc_session_header_member(rq->session);
	if (id.len > 0 && rights_may(rights, "member", id) && fsm_get_member_record(txn, id, &record) == 0)
		return id;
	return STR_LIT("");
}

void svc_rank_identify(struct svc *s, struct svc_request *rq)
{
	const struct svc_operation *op = &svc_ops[rq->op];
	const bool is_of_brokers = op->grant == SVC_GRANT_MEMBER || op->flags & OP_CONFIRM;
	const bool is_of_workers = op->grant == SVC_GRANT_WORK;
	const bool has_session = op->flags & OP_MEMBER_READ && rq->session.len > 0;
	const struct rights *rights;
	struct store_txn *txn;
	struct err e;

	if (!is_of_brokers && !is_of_workers && !has_session && rq->op != SVC_WATCH)
		return;
	if (fsm_read(&s->reader, &txn, &e) != 0 || auth_rights_of(s, txn, &rq->principal, &rights) != 0)
		return;
	if (is_of_brokers) {
		rq->is_of_member = rights->is_broker;
	} else if (is_of_workers) {
		rq->is_of_member = rights->is_worker;
	} else if (has_session) {
		rq->is_of_member = (rights->is_broker || rights->is_worker) && is_session(txn, rq->session);
	} else {
		rq->watching_member = find_watching_member(txn, rq, rights);
		rq->is_of_member = rq->watching_member.len > 0;
	}
}
