/* How fresh an answer is to be: reads that wait for an index, reads confirmed by a majority, the barrier.
 *
 * A strong read asks the node for a read index after the request came, waits until this replica has applied it, and
 * answers from a transaction at or above it. Whatever is missing on that way (a leader, a majority behind it, this
 * replica) is a 503: never an answer that might be old. It works on every node; a follower's question travels to the
 * leader. */
#include <string.h>

#include "base/clock.h"
#include "fsm/recovery/recovery.h"
#include "service/reads.h"

/* ---- what a read of the replica demands ---- */

static bool is_stale(struct svc *s, const struct svc_request *rq, struct svc_answer *a)
{
	int64_t age_ms = node_staleness_ms(s->shared->node);

	if (age_ms >= 0 && (uint64_t)age_ms <= rq->max_age_ms && node_is_reconciled(s->shared->node))
		return false;
	if (node_contact_age_ms(s->shared->node) < 0)
		svc_fail(a, 503, "stale", NULL, "this node has not heard from a leader yet; try another node");
	else if (age_ms >= 0 && (uint64_t)age_ms > rq->max_age_ms)
		svc_fail(a, 503, "stale", NULL,
		         "this node was last in sync %lld ms ago, which exceeds max_age_ms (%llu ms); try "
		         "another node",
		         (long long)age_ms, (unsigned long long)rq->max_age_ms);
	else
		svc_fail(a, 503, "stale", NULL, "this node has not caught up since it started; try another node");
	return true;
}

bool svc_may_read_replica(struct svc *s, const struct svc_request *rq, struct svc_answer *a)
{
	if (!svc_node_status(s, NULL)->configured) {
		svc_fail(a, 503, "not_ready", NULL, "this node is not part of a cluster yet: %s",
		         svc_node_status(s, NULL)->waiting);
		return false;
	}
	return !rq->has_max_age || !is_stale(s, rq, a);
}

/* ---- the cluster that a request is meant for ---- */

bool svc_names_this_cluster(struct svc *s, const struct svc_request *rq)
{
	uint64_t id;

	return !rq->cluster.p || (hex64_parse(rq->cluster, &id) && id == svc_node_status(s, NULL)->cluster_id);
}

bool svc_names_other_cluster(struct svc *s, const struct svc_request *rq)
{
	struct store_txn *txn;
	struct err e;

	if (svc_names_this_cluster(s, rq))
		return false;
	return !svc_ops[rq->op].write || fsm_read(&s->reader, &txn, &e) != 0 || !fsm_is_predecessor(txn, rq->cluster);
}

/* ---- min_index ---- */

static void fail_behind(struct svc_task *t, raft_index want)
{
	struct svc_answer a = { 0 };

	if (svc_ops[t->rq.op].flags & OP_CONFIRM) {
		svc_fail_not_confirmed(&a, t->rq.op, "the leader timed out applying committed entries");
		svc_task_answer(t, &a);
		return;
	}
	svc_fail(&a, 503, "behind", NULL,
	         "this node has applied index %llu, not yet %llu; try again or use another node",
	         (unsigned long long)svc_applied_index(t->svc), (unsigned long long)want);
	svc_task_answer(t, &a);
}

static void on_read_index(struct svc_task *t, enum svc_wake why)
{
	struct svc_answer a = { 0 };

	if (why != SVC_WAKE_REACHED) {
		fail_behind(t, t->want);
		return;
	}
	if (svc_ops[t->rq.op].task) {
		svc_ops[t->rq.op].task(t);
		return;
	}
	if (svc_ops[t->rq.op].flags & OP_STEPS) {
		svc_read_in_steps(t);
		return;
	}
	svc_read_answer(t->svc, &t->rq, &a);
	if (svc_ops[t->rq.op].flags & OP_CONFIRM && a.status >= 500 && strcmp(a.code, "not_confirmed") != 0)
		svc_fail_not_confirmed(&a, t->rq.op, "the leader could not read its state");
	svc_task_answer(t, &a);
}

/* ---- a confirmed index: strong reads, the barrier, and what the leader is asked to confirm ---- */

static void fail_unconfirmed(struct svc_task *t, int code)
{
	struct svc_answer a = { 0 };
	const char *word = code == ERR_FULL ? "overloaded" : code == ERR_STOPPED ? "stopped" : "no_leader";
	const char *text = code == ERR_FULL      ? "too many requests are queued on this node; try again"
	                   : code == ERR_STOPPED ? "this node stopped applying; try another node"
	                                         : "no leader with a quorum confirmed the read index; try again";

	if (svc_ops[t->rq.op].flags & OP_CONFIRM) {
		svc_fail_not_confirmed(&a, t->rq.op, text);
		svc_task_answer(t, &a);
		return;
	}
	if (t->rq.op == SVC_BARRIER)
		svc_fail_write(&a, 503, word, "none", 0, "%s", text);
	else
		svc_fail(&a, 503, word, NULL, "%s", text);
	svc_task_answer(t, &a);
}

static void answer_barrier(struct svc_task *t, enum svc_wake why)
{
	struct svc_answer a = { 0 };
	struct json_writer w = { .out = &a.body };

	if (why != SVC_WAKE_REACHED) {
		svc_fail_write(&a, 503, "behind", "none", 0, "this node did not apply everything committed within %d s",
		               SVC_CONFIRM_MS / 1000);
		svc_task_answer(t, &a);
		return;
	}
	json_begin_object(&w);
	json_field_u64(&w, "index", t->want);
	json_end_object(&w);
	svc_answer_json(&a, 200);
	svc_task_answer(t, &a);
}

/* The whole takes SVC_CONFIRM_MS at most, so what the question took is not given to applying once more. */
static void on_confirmed(struct svc_task *t, enum svc_wake why)
{
	uint64_t spent_ms = (clock_mono_ns() - t->since_ns) / 1000000;
	raft_index want = t->completion.index;

	if (why == SVC_WAKE_TIMEOUT || t->completion.code != 0 || spent_ms >= SVC_CONFIRM_MS) {
		fail_unconfirmed(t, why == SVC_WAKE_COMPLETED ? t->completion.code : ERR_TIMEOUT);
		return;
	}
	if (t->rq.min_index > want)
		want = t->rq.min_index;
	t->resume = t->rq.op == SVC_BARRIER ? answer_barrier : on_read_index;
	svc_task_wait_applied(t, want, SVC_CONFIRM_MS - spent_ms);
}

void svc_barrier(struct svc_task *t)
{
	t->resume = on_confirmed;
	svc_task_wait_read(t, SVC_CONFIRM_MS);
}

void svc_read_start(struct svc_task *t)
{
	const bool confirms = svc_ops[t->rq.op].flags & OP_CONFIRM;

	if (confirms && !node_is_leader(t->svc->shared->node)) {
		struct svc_answer a = { .not_leader = true };

		svc_fail_not_confirmed(&a, t->rq.op, "no leader is known");
		svc_task_answer(t, &a);
	} else if (confirms || (t->rq.strong && svc_node_status(t->svc, NULL)->configured)) {
		svc_barrier(t);
	} else {
		t->resume = on_read_index;
		svc_task_wait_applied(t, t->rq.min_index, SVC_MIN_INDEX_MS);
	}
}

void svc_end_index_waits(struct svc *s, uint64_t min_ms)
{
	const uint64_t now_ns = clock_mono_ns();

	for (struct svc_task *t = s->waiting; t; t = t->next) {
		const bool is_read = t->state == SVC_TASK_APPLIED && t->resume == on_read_index;

		if (!is_read || t->want != t->rq.min_index || t->rq.is_of_member)
			continue;
		if (now_ns - t->since_ns >= min_ms * 1000000)
			t->deadline_ms = now_ns / 1000000;
	}
}
