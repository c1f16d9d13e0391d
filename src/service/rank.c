#include "service/rank.h"

#include "service/write.h"

/* The allowance is one of the log's windows. The smallest share limits it to 128 entries. */
#define ALLOWANCE_BYTES (256u << 10)
#define SHARE_MIN_BYTES (2u << 10)
#define PARTITION_BYTES 64 /* for each partition that an entry changes without naming it */

enum svc_rank svc_rank_of(const struct svc_request *rq)
{
	const struct svc_write_kind *write = svc_ops[rq->op].write;

	if (rq->op == SVC_HEALTHZ || rq->op == SVC_READYZ || (write && write->urgent))
		return SVC_RANK_URGENT;
	return rq->is_of_member ? SVC_RANK_MEMBER : SVC_RANK_ORDINARY;
}

/* ---- the log ---- */

bool svc_rank_may_overtake(const struct svc_task *t)
{
	/* A server that doubts its state holds back writes, and only heartbeats may pass then. */
	return svc_rank_of(&t->rq) == SVC_RANK_MEMBER && !node_state_doubt(svc_node_status(t->svc, NULL)) &&
	       atomic_load_explicit(&t->svc->shared->overtaking_bytes, memory_order_relaxed) < ALLOWANCE_BYTES;
}

bool svc_rank_take_allowance(struct svc_task *t, const struct node_proposal *p)
{
	const size_t bytes = p->entry->len + (size_t)p->partitions * PARTITION_BYTES;

	if (!svc_rank_may_overtake(t))
		return false;
	t->overtaking_bytes = bytes > SHARE_MIN_BYTES ? bytes : SHARE_MIN_BYTES;
	atomic_fetch_add_explicit(&t->svc->shared->overtaking_bytes, t->overtaking_bytes, memory_order_relaxed);
	return true;
}

void svc_rank_return_allowance(struct svc_task *t)
{
	if (t->overtaking_bytes == 0)
		return;
	atomic_fetch_sub_explicit(&t->svc->shared->overtaking_bytes, t->overtaking_bytes, memory_order_relaxed);
	t->overtaking_bytes = 0;
}
