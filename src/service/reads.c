/* What is answered from this replica, at one index. */
#include <assert.h>
#include <string.h>

#include "fsm/changes/changes.h"
#include "model/records.h"
#include "service/auth/auth.h"
#include "service/backlog.h"
#include "service/reads.h"

static void fail_not_ready(struct svc_answer *a, const char *why)
{
	svc_fail(a, 503, "not_ready", NULL, "%s", why);
}

/* A grant on its name, or being its owner. Of a topic that is not there the read itself speaks. */
static int may_read_topic(struct svc *s, struct store_txn *txn, struct str name, bool *may)
{
	struct fsm_topic stored;
	struct topic rec = { 0 };
	int rc;

	*may = rights_may_any(s->rights, name);
	if (*may)
		return 0;
	rc = fsm_get_topic(txn, name, &stored);
	if (rc == 0)
		rc = record_read_json(&topic_type, stored.record, &s->arena, &rec, NULL, NULL);
	*may = rc == ERR_NOTFOUND || (rc == 0 && rights_may_manage(s->rights, rec.owner));
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* The step stands before every read, so that none can be added without passing it. */
static int may_read(struct svc *s, struct store_txn *txn, const struct svc_request *rq, bool *may, struct svc_answer *a)
{
	s->rights = &rights_of_all;
	*may = true;
	if (rq->grant == SVC_GRANT_NONE)
		return 0;
	int rc = auth_check(s, txn, rq, &s->rights, may, a);

	if (rc != 0 || !*may || rq->grant != SVC_GRANT_READ)
		return rc;
	rc = may_read_topic(s, txn, rq->topic, may);
	if (rc == 0 && !*may)
		svc_fail(a, 403, "forbidden", NULL, "reading this topic requires ownership or a grant on its name");
	return rc;
}

void svc_read_answer(struct svc *s, const struct svc_request *rq, struct svc_answer *a)
{
	const struct svc_operation *op = &svc_ops[rq->op];
	struct store_txn *txn;
	struct err e = { 0 };
	bool may;

	if (op->flags & OP_NO_STORE) {
		assert(op->grant == SVC_GRANT_NONE);
		(void)op->read(s, NULL, rq, a); /* only the store can fail */
		svc_etag_check_read(rq, a);
		return;
	}
	if (!(op->flags & OP_UNJOINED) && !svc_may_read_replica(s, rq, a))
		return;
	if (fsm_read(&s->reader, &txn, &e) != 0) {
		fail_not_ready(a, "the replica is being replaced; try again");
		return;
	}
	a->index = fsm_reader_index(&s->reader);
	arena_reset(&s->arena);
	int rc = may_read(s, txn, rq, &may, a);

	/* The routes that describe the server return no record, and must still report that damage has stopped it. */
	fsm_reader_verify(&s->reader, !(op->flags & OP_UNJOINED));
	if (rc == 0 && may)
		rc = op->read(s, txn, rq, a);
	fsm_reader_verify(&s->reader, true);

	if (rc != 0) {
		log_error("svc.read", "op=%s code=%s error=\"%s\"", op->name, err_name(rc), store_txn_error(txn)->msg);
		a->etag[0] = '\0';
		svc_fail(a, 503, "not_ready", NULL, "this node cannot read its replica; try another node");
	}
	svc_etag_check_read(rq, a);
}

static void free_partial_answer(struct svc_task *t)
{
	buf_fini(&((struct svc_answer *)t->data)->body);
}

static void read_step(struct svc_task *t, enum svc_wake why)
{
	struct svc_answer *partial = t->data;

	svc_read_answer(t->svc, &t->rq, partial);
	if (partial->status == 0) {
		/* It goes before the requests that have not begun, or every step would wait for the whole queue. */
		svc_backlog_add(t, why, true);
		return;
	}
	struct svc_answer a = *partial; /* Copy first: the task's arena is freed before the response is sent. */

	t->cleanup = NULL;
	svc_task_answer(t, &a);
}

void svc_read_in_steps(struct svc_task *t)
{
	t->data = arena_zalloc(&t->arena, sizeof(struct svc_answer));
	t->cleanup = free_partial_answer;
	t->resume = read_step;
	read_step(t, SVC_WAKE_REACHED);
}
