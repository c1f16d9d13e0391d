/* Asking the control plane about policies: whether texts that are pushed work, what one would say, and whether a
 * request may be at all.
 *
 * The last is asked of whatever a check found nothing against, where an admission policy is in force; its refusal
 * counts only on a state at or above the confirmed one, as any other. The root user is never asked, so that a policy
 * that refuses everything can be taken back; nor are pushes and pauses themselves. */
#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "fsm/changes/changes.h"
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

void svc_policy_question_unref(struct svc_policy_question *q)
{
	if (!q || atomic_fetch_sub(&q->refs, 1) > 1)
		return;
	buf_fini(&q->json);
	arena_fini(&q->arena);
	mem_free(q);
}

void svc_policy_drop(struct svc_task *t)
{
	svc_policy_question_unref(t->write->policy.question);
	t->write->policy.question = NULL;
	t->write->policy.answered = false;
}

struct svc_policy_question *svc_policy_question(struct svc_task *t, enum svc_policy_ask ask)
{
	struct svc_policy_question *q = mem_zalloc(sizeof(*q));

	svc_policy_drop(t);
	atomic_init(&q->refs, 1);
	q->ask = ask;
	t->write->policy.question = q;
	return q;
}

bool svc_policy_ask(struct svc_task *t)
{
	struct svc_policy_question *q = t->write->policy.question;
	struct svc *s = t->svc;

	if (!registered.ask || s->asked_out >= s->slot_count)
		return false;
	t->asked_seq = ++s->asked_seq;
	q->reply = (struct node_reply_to){ .queue = s->asked, .slot = t->slot, .generation = t->asked_seq };
	atomic_store(&q->refs, 2);
	if (registered.ask(registered.arg, q)) {
		s->asked_out++;
		return true;
	}
	svc_policy_question_unref(q);
	return false;
}

/* ---- admission ---- */

/* NULL: nobody is asked about it. */
static const char *admission_word(enum svc_op op)
{
	switch (op) {
	case SVC_TOPIC_CREATE: return "topic.create";
	case SVC_TOPIC_ALTER: return "topic.alter";
	case SVC_TOPIC_DELETE: return "topic.delete";
	case SVC_SCHEMA_PUT: return "schema.put";
	case SVC_CHILD_ATTACH: return "children.attach";
	case SVC_CHILD_DETACH: return "children.detach";
	case SVC_MOVE_SET: return "move.set";
	case SVC_MOVE_ABORT:
	case SVC_MOVE_ABORT_ALL: return "move.abort";
	case SVC_LEADER_SET: return "leader.set";
	case SVC_MEMBER_DECOMMISSION: return "member.decommission";
	case SVC_MEMBER_LOST: return "member.lost";
	case SVC_MEMBER_PATCH: return "member.patch";
	default: return NULL;
	}
}

/* Looks into the state only when policies or pauses changed. */
static int look(struct svc *s, struct store_txn *txn)
{
	struct arena scratch = { 0 };
	struct policy_version v;
	struct control_pause pause;
	raft_index policies = 0, control = 0;
	int rc = fsm_get_domain_version(txn, FSM_DOMAIN_POLICIES, &policies);

	if (rc == 0)
		rc = fsm_get_domain_version(txn, FSM_DOMAIN_CONTROL, &control);
	if (rc == 0)
		rc = fsm_get_policy(txn, POLICY_ADMISSION, 0, &scratch, &v);
	if (rc == 0 || rc == ERR_NOTFOUND) {
		s->admission.pushed = rc == 0 && v.source.p;
		rc = fsm_get_pause(txn, POLICY_ADMISSION, clock_wall_ms(), &scratch, &pause);
	}
	if (rc == 0 || rc == ERR_NOTFOUND) {
		s->admission.paused_until_ms = rc ? 0 : pause.until_ms ? (uint64_t)pause.until_ms : UINT64_MAX;
		s->admission.policies = policies + 1;
		s->admission.control = control + 1;
		rc = 0;
	}
	arena_fini(&scratch);
	return rc;
}

static bool is_in_force(const struct svc *s)
{
	return (s->admission.pushed || svc_control_has_admission()) && s->admission.paused_until_ms <= clock_wall_ms();
}

static void put_request(struct svc_task *t, const char *word, struct buf *out)
{
	const struct svc_write *w = t->write;
	const struct svc_request *rq = &t->rq;
	const struct str topic = rq->op == SVC_TOPIC_CREATE ? w->body.create.name : rq->topic;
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
	/* What the kind does not parse is no part of the request. */
	json_put_doc(&j, w->kind->parse && rq->body.len > 0 ? rq->body : STR_LIT("{}"));
	json_field_bool(&j, "dry_run", rq->dry_run);
	json_end_object(&j);
}

static enum svc_verdict ask_admission(struct svc_task *t, const char *word)
{
	struct svc_policy_question *q = svc_policy_question(t, SVC_ASK_ADMIT);
	struct buf request = { 0 };

	put_request(t, word, &request);
	q->kind = POLICY_ADMISSION;
	q->args = (struct str){ arena_dup(&q->arena, request.data, request.len), request.len };
	buf_fini(&request);
	return SVC_VERDICT_POLICY;
}

enum svc_verdict svc_policy_admit(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc *s = t->svc;
	struct svc_write *w = t->write;
	const struct svc_policy_question *q = w->policy.question;
	const char *word = admission_word(t->rq.op);

	if (!word || (w->rights->user.root && !t->rq.principal.anonymous))
		return SVC_VERDICT_OK;
	if (s->admission.policies != fsm_domain_version(s->shared->fsm, FSM_DOMAIN_POLICIES) + 1 ||
	    s->admission.control != fsm_domain_version(s->shared->fsm, FSM_DOMAIN_CONTROL) + 1) {
		*rc = look(s, txn);
		if (*rc != 0)
			return SVC_VERDICT_FAILED;
	}
	if (!is_in_force(s))
		return SVC_VERDICT_OK;
	if (!w->policy.answered || (q->result == SVC_POLICY_NO && w->is_confirmed && q->index < w->confirmed))
		return ask_admission(t, word);
	if (q->result == SVC_POLICY_YES)
		return SVC_VERDICT_OK;
	if (q->result == SVC_POLICY_NO) {
		svc_fail_write(a, 403, "refused_by_policy", "none", fsm_reader_index(&s->reader), "%s",
		               q->reason[0] ? q->reason : "the admission policy refuses it and gives no reason");
		return SVC_VERDICT_REFUSED;
	}
	svc_fail_write(
	    a, 503, "policy_failed", "none", 0,
	    "the admission policy failed, so nothing passes: %.300s; the root user can push another, or pause "
	    "admission",
	    q->reason);
	return SVC_VERDICT_FAILED;
}
