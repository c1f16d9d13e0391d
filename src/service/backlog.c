#include "service/backlog.h"

#include "base/clock.h"
#include "service/rank.h"
#include "service/session_header.h"
#include "service/write.h"

#define TURN_NS 4000000       /* for requests as they arrive, and as much again for the queue */
#define BULK_BYTES (4u << 10) /* A request with a larger body does not overtake the queue. */

bool svc_has_backlog(const struct svc *s)
{
	return s->backlog.members.first || s->backlog.begun.first || s->backlog.fresh.first;
}

bool svc_backlog_admits(struct svc *s, const struct svc_request *rq)
{
	const enum svc_rank rank = svc_rank_of(rq);

	if (!s->backlog.enabled || rank == SVC_RANK_URGENT)
		return true;
	if (s->backlog.members.first || (rq->body.len > BULK_BYTES && svc_has_backlog(s)))
		return false;
	const uint64_t now_ns = clock_mono_ns();

	if (s->backlog.turn_ends_ns == 0)
		s->backlog.turn_ends_ns = now_ns + TURN_NS;
	return now_ns < s->backlog.turn_ends_ns;
}

void svc_backlog_add(struct svc_task *t, enum svc_wake why, bool has_begun)
{
	struct svc_task_queue *q = has_begun ? &t->svc->backlog.begun : &t->svc->backlog.fresh;

	if (t->rq.is_of_member)
		q = &t->svc->backlog.members;
	t->state = SVC_TASK_QUEUED;
	t->queued_why = why;
	t->queued_next = NULL;
	*(q->first ? &q->last->queued_next : &q->first) = t;
	q->last = t;
}

static void run_first(struct svc_task_queue *q)
{
	struct svc_task *t = q->first;

	q->first = t->queued_next;
	t->state = SVC_TASK_RUNNING;
	t->resume(t, t->queued_why);
}

void svc_backlog_turn(struct svc *s)
{
	if (!svc_has_backlog(s))
		return;
	const uint64_t ends_ns = clock_mono_ns() + TURN_NS;

	while (s->backlog.members.first) {
		run_first(&s->backlog.members);
		if (clock_mono_ns() >= ends_ns)
			break;
	}
	/* One other request runs even if the members have used the whole turn, so an operator is never shut out. */
	while (s->backlog.begun.first || s->backlog.fresh.first) {
		run_first(s->backlog.begun.first ? &s->backlog.begun : &s->backlog.fresh);
		if (clock_mono_ns() >= ends_ns)
			break;
	}
}

void svc_limit_turns(struct svc *s)
{
	s->backlog.enabled = true;
}

void svc_note_arrival(struct svc_task *t)
{
	const struct str id = svc_session_member(t), session = svc_presented_session(t, id);
	struct fsm_member_extra member;
	struct store_txn *txn;
	struct err e;

	if (t->rq.op != SVC_REPLICAS_FETCH || session.len == 0 || !node_is_leader(t->svc->shared->node) ||
	    fsm_read(&t->svc->reader, &txn, &e) != 0 || fsm_get_member_extra(txn, id, &member) != 0)
		return;
	if (str_eq(member.session, session)) {
		t->waiting_broker = arena_str(&t->arena, id);
		svc_control_note_request(id, SVC_REQUEST_ARRIVED);
	}
}

void svc_note_departure(struct svc_task *t, bool is_postponed)
{
	if (t->waiting_broker.len > 0)
		svc_control_note_request(t->waiting_broker, is_postponed ? SVC_REQUEST_POSTPONED : SVC_REQUEST_SERVED);
	t->waiting_broker = (struct str){ 0 };
}
