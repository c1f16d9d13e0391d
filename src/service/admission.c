/* Asking the control plane about policies: whether texts that are pushed work, what one would say, and whether a
 * request may be at all.
 *
 * The last is asked of whatever a check found nothing against, where an admission policy is in force; its refusal
 * counts only on a state at or above the confirmed one, as any other. It binds every user. Pushes and pauses are
 * exempt, so that a policy that refuses everything can be taken back. */
#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "fsm/changes/changes.h"
#include "fsm/members/pools.h"
#include "service/members/members.h"
#include "service/write.h"

static struct {
	svc_policy_asker ask;
	void *arg;
} registered; /* set before the http threads start */

void svc_set_policy_asker(svc_policy_asker ask, void *arg)
{
	registered.ask = ask;
	registered.arg = arg;
}

void svc_policy_call_clear(struct svc_policy_call *call)
{
	svc_policy_question_unref(call->question);
	call->question = NULL;
	call->answered = false;
}

struct svc_policy_question *svc_policy_call_init(struct svc_policy_call *call, enum svc_policy_ask ask)
{
	struct svc_policy_question *q = mem_zalloc(sizeof(*q));

	svc_policy_call_clear(call);
	atomic_init(&q->refs, 1);
	q->ask = ask;
	call->question = q;
	return q;
}

static void on_policy(struct svc_task *t, enum svc_wake why)
{
	svc_write_end_stage(t, SVC_STAGE_JUDGE);
	if (why == SVC_WAKE_TIMEOUT) {
		svc_write_fail(t, 503, "policy_failed", "none",
		               "the control plane timed out; nothing was done, try again");
		return;
	}
	t->write->pending_call->answered = true;
	svc_write_check(t);
}

static void send_call(struct svc_task *t)
{
	struct svc_policy_question *q = t->write->pending_call->question;

	atomic_store(&q->refs, 2);
	if (!registered.ask || !svc_task_prepare_ask(t, &q->reply) || !registered.ask(registered.arg, q)) {
		atomic_store(&q->refs, 1);
		svc_write_fail(t, 503, "policy_failed", "none",
		               "the leader is not ready to run policies; nothing was done, try again");
		return;
	}
	t->resume = on_policy;
	svc_task_wait_asked(t, SVC_POLICY_WAIT_MS);
}

enum svc_verdict svc_policy_call_defer(struct svc_task *t, struct svc_policy_call *call)
{
	t->write->pending_call = call;
	return svc_write_defer(t, send_call);
}

/* A refusal counts only if it was decided on a confirmed state. */
static bool needs_call(const struct svc_write *w, const struct svc_policy_call *call)
{
	return !call->answered ||
	       (call->question->result == SVC_POLICY_NO && w->is_confirmed && call->question->index < w->confirmed);
}

static enum svc_verdict check_driver(struct svc_task *t, struct store_txn *txn, struct str topic, struct str member,
                                     struct svc_answer *a, int *rc)
{
	const struct fsm_members *members;
	enum fsm_driver driver;
	struct err e;

	*rc = fsm_reader_members(&t->svc->reader, &members, &e);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	const struct fsm_member *m = fsm_members_find(members, member);

	if (!m || !members->has_redis_agents)
		return SVC_VERDICT_OK;
	*rc = fsm_get_topic_driver(txn, members, topic, &t->arena, &driver);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	const char *reason = fsm_driver_refusal(m, topic, driver, &t->arena);

	if (!reason)
		return SVC_VERDICT_OK;
	svc_fail_write(a, 409, "not_allowed", "none", fsm_reader_index(&t->svc->reader), "%s", reason);
	return SVC_VERDICT_REFUSED;
}

enum svc_verdict svc_policy_check_allowed(struct svc_task *t, struct store_txn *txn, struct str topic,
                                          int64_t partition, struct str member, struct svc_answer *a, int *rc)
{
	struct svc_policy_call *call = &t->write->allowed;
	struct svc_policy_question *q = call->question;
	uint64_t pushed;

	RETURN_UNLESS_OK(check_driver(t, txn, topic, member, a, rc));
	*rc = fsm_get_policy_number(txn, POLICY_PLACEMENT, &pushed);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	if (pushed == 0 && !svc_control_has_file(POLICY_PLACEMENT))
		return SVC_VERDICT_OK; /* the shipped policy has no `allowed` */
	if (needs_call(t->write, call) || !str_eq(q->topic, topic) || q->partition != partition ||
	    !str_eq(q->member, member)) {
		svc_policy_call_clear(&t->write->admission); /* an admitted write would wait for itself in the queue */
		q = svc_policy_call_init(call, SVC_ASK_ALLOWED);
		q->topic = arena_str(&q->arena, topic);
		q->partition = partition;
		q->member = arena_str(&q->arena, member);
		return svc_policy_call_defer(t, call);
	}
	if (q->result == SVC_POLICY_YES)
		return SVC_VERDICT_OK;
	if (q->result == SVC_POLICY_NO) {
		svc_fail_write(a, 409, "not_allowed", "none", fsm_reader_index(&t->svc->reader), "%s", q->reason);
		return SVC_VERDICT_REFUSED;
	}
	svc_fail_write(a, 503, "policy_failed", "none", 0, "%.300s; fix or roll back the placement policy", q->reason);
	return SVC_VERDICT_FAILED;
}

/* ---- admission ---- */

/* Looks into the state only when policies or pauses changed. */
static int look(struct svc *s, struct store_txn *txn)
{
	struct arena scratch = { 0 };
	struct policy_version v;
	struct control_pause pause;
	raft_index policies = 0, control = 0;
	uint64_t offset = 0;
	int rc = fsm_get_domain_version(txn, FSM_DOMAIN_POLICIES, &policies);

	if (rc == 0)
		rc = fsm_get_domain_version(txn, FSM_DOMAIN_CONTROL, &control);
	if (rc == 0)
		rc = fsm_get_clock_offset(txn, &offset);
	if (rc == 0)
		rc = fsm_get_policy(txn, POLICY_ADMISSION, 0, &scratch, &v);
	if (rc == 0 || rc == ERR_NOTFOUND) {
		s->admission.pushed = rc == 0 && v.source.p;
		rc = fsm_get_pause(txn, POLICY_ADMISSION, fsm_steady_ms(s->shared->fsm), &scratch, &pause);
	}
	if (rc == 0 || rc == ERR_NOTFOUND) {
		s->admission.paused_until_ms = rc ? 0 : pause.until_ms ? (uint64_t)pause.until_ms - offset : UINT64_MAX;
		s->admission.policies = policies + 1;
		s->admission.control = control + 1;
		rc = 0;
	}
	arena_fini(&scratch);
	return rc;
}

static bool is_in_force(const struct svc *s)
{
	return (s->admission.pushed || svc_control_has_file(POLICY_ADMISSION)) &&
	       s->admission.paused_until_ms <= fsm_steady_ms(s->shared->fsm);
}

static void put_request(struct svc_task *t, const char *word, struct buf *out)
{
	const struct svc_operation *op = &svc_ops[t->rq.op];
	const struct svc_request *rq = &t->rq;
	const struct str topic = rq->topic;
	struct json_writer j = { .out = out };

	json_begin_object(&j);
	json_field_cstr(&j, "op", word);
	json_field_str(&j, "user", svc_actor(&rq->principal));
	if (topic.len > 0)
		json_field_str(&j, "topic", topic);
	if (rq->partition >= 0 && topic.len > 0)
		json_field_i64(&j, "partition", rq->partition);
	if (rq->child.len > 0)
		json_field_str(&j, "child", rq->child);
	if (rq->member_id.len > 0)
		json_field_str(&j, "member", rq->member_id);
	json_key(&j, "body");
	json_put_doc(&j, (op->body || op->document) && rq->body.len > 0 ? rq->body : STR_LIT("{}"));
	if (t->write->kind->after) {
		json_key(&j, "after");
		t->write->kind->after(t, out);
		j.comma = true;
	}
	json_field_bool(&j, "dry_run", rq->dry_run);
	json_end_object(&j);
}

static enum svc_verdict ask_admission(struct svc_task *t, const char *word)
{
	struct svc_policy_question *q = svc_policy_call_init(&t->write->admission, SVC_ASK_ADMIT);
	struct buf request = { 0 };

	put_request(t, word, &request);
	q->kind = POLICY_ADMISSION;
	q->args = (struct str){ arena_dup(&q->arena, request.data, request.len), request.len };
	buf_fini(&request);
	return svc_policy_call_defer(t, &t->write->admission);
}

/* A source that has frozen its partition must be able to abort the move, or the partition would stay frozen.
 * Nor may a policy keep a broker from restarting. But a drain passes admission whoever starts it. */
static bool is_broker_protocol(const struct svc_task *t)
{
	const struct svc_request *rq = &t->rq;

	if (rq->op == SVC_MEMBER_DECOMMISSION)
		return false;
	if (t->write->kind->is_restart)
		return t->write->kind->is_restart(t);
	return (svc_ops[rq->op].flags & OP_SESSION) && rq->session.len > 0;
}

static const char *override_advice(const struct svc_task *t)
{
	if (!t->write->rights->is_admin || t->rq.principal.anonymous)
		return "";
	return "; to override the admission policy, run `veena control pause admission REASON --for-s 5m` first";
}

enum svc_verdict svc_policy_admit(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc *s = t->svc;
	struct svc_write *w = t->write;
	const struct svc_policy_question *q = w->admission.question;
	const char *word = svc_ops[t->rq.op].admission;

	if (!word || is_broker_protocol(t))
		return SVC_VERDICT_OK;
	if (s->admission.policies != fsm_domain_version(s->shared->fsm, FSM_DOMAIN_POLICIES) + 1 ||
	    s->admission.control != fsm_domain_version(s->shared->fsm, FSM_DOMAIN_CONTROL) + 1) {
		*rc = look(s, txn);
		if (*rc != 0)
			return SVC_VERDICT_FAILED;
	}
	if (!is_in_force(s))
		return SVC_VERDICT_OK;
	if (needs_call(w, &w->admission))
		return ask_admission(t, word);
	if (q->result == SVC_POLICY_YES)
		return SVC_VERDICT_OK;
	if (q->result == SVC_POLICY_NO) {
		svc_fail_write(a, 403, "refused_by_policy", "none", fsm_reader_index(&s->reader), "%s%s",
		               q->reason[0] ? q->reason : "rejected by the admission policy, which gave no reason",
		               override_advice(t));
		return SVC_VERDICT_REFUSED;
	}
	svc_fail_write(a, 503, "policy_failed", "none", 0,
	               "request rejected because the admission policy failed: %.300s; as an admin, push a fix or "
	               "pause admission",
	               q->reason);
	return SVC_VERDICT_FAILED;
}
