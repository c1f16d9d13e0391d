/* Check the grant that a route requires of an authenticated caller. */
#include "service/auth/auth_internal.h"

int auth_rights_of(struct svc *s, struct store_txn *txn, const struct svc_principal *p, const struct rights **out)
{
	struct auth_user *u;

	*out = &rights_of_all;
	if (!s->shared->auth)
		return 0;
	if (p->anonymous)
		return ERR_NOTFOUND;
	int rc = auth_get_user(s, txn, str_of(p->name), &u);

	if (rc != 0)
		return rc;
	*out = &u->rights;
	return u->rights.credential == p->credential ? 0 : auth_recheck_token(txn, p, u->version);
}

static bool has_grant(const struct rights *r, enum svc_grant grant)
{
	switch (grant) {
	case SVC_GRANT_ADMIN: return r->is_admin;
	case SVC_GRANT_MEMBER: return r->is_broker;
	case SVC_GRANT_WORK: return r->is_worker;
	case SVC_GRANT_OBSERVE: return r->reads_all;
	default: return true;
	}
}

int auth_check(struct svc *s, struct store_txn *txn, const struct svc_request *rq, const struct rights **out, bool *may,
               struct svc_answer *a)
{
	int rc = auth_rights_of(s, txn, &rq->principal, out);

	*may = false;
	if (rc == ERR_NOTFOUND) {
		svc_fail(a, 401, "unauthenticated", NULL, "authentication required");
		return 0;
	}
	if (rc != 0)
		return rc;
	*may = has_grant(*out, rq->grant);
	if (!*may)
		svc_fail(a, 403, "forbidden", NULL,
		         rq->grant == SVC_GRANT_ADMIN    ? "admin privileges required"
		         : rq->grant == SVC_GRANT_WORK   ? "this request requires the work or admin grant"
		         : rq->grant == SVC_GRANT_MEMBER ? "this request requires the member or admin grant"
		                                         : "this request requires the observe, member or admin grant");
	return 0;
}

bool svc_task_authorize(struct svc_task *t, struct svc_answer *a)
{
	struct svc *s = t->svc;
	const struct rights *rights;
	struct store_txn *txn;
	struct err e = { 0 };
	bool may = false;

	if (fsm_read(&s->reader, &txn, &e) != 0 || auth_check(s, txn, &t->rq, &rights, &may, a) != 0) {
		svc_fail_write(a, 503, "not_ready", "none", 0, "this node cannot read its replica; try another node");
		return false;
	}
	if (!may)
		a->index = fsm_reader_index(&s->reader);
	return may;
}
