/* GET /v1/recovery: survey the cluster in steps, and return the report. */
#include "service/members/refusals.h"
#include "service/reads.h"
#include "service/recovery/survey.h"

#define STEP_PAUSE_MS 1

static void status_cleanup(struct svc_task *t)
{
	svc_survey_fini(t->data);
}

static int continue_survey(struct svc_task *t, struct store_txn *txn, struct survey *s)
{
	if (s->position.len == 0)
		return svc_survey_run(t->svc, txn, &t->rq, &(struct recovery_body){ .topic = t->rq.topic }, true, s);
	return svc_survey_continue(txn, s);
}

/* The thread serves heartbeats and other requests between two steps. */
static void status_step(struct svc_task *t, enum svc_wake why)
{
	struct survey *s = t->data;
	struct svc_answer a = { 0 };
	struct store_txn *txn;
	struct err e;

	(void)why;
	if (fsm_read(&t->svc->reader, &txn, &e) != 0 || continue_survey(t, txn, s) != 0) {
		svc_fail(&a, 503, "not_ready", NULL, "the leader cannot read its replica; try again");
	} else if (s->position.len > 0) {
		svc_task_wait_applied(t, UINT64_MAX, STEP_PAUSE_MS); /* Only the timeout ends this wait. */
		return;
	} else {
		struct json_writer w = { .out = &a.body };

		json_begin_object(&w);
		svc_survey_put_fields(&w, s);
		svc_refusals_write(t->svc, txn, &w);
		json_end_object(&w);
		svc_answer_json(&a, 200);
		a.index = fsm_reader_index(&t->svc->reader);
	}
	svc_task_answer(t, &a);
}

void svc_recovery_get(struct svc_task *t)
{
	struct svc_answer a = { 0 };

	if (!svc_may_read_replica(t->svc, &t->rq, &a) || !svc_task_authorize(t, &a)) {
		svc_task_answer(t, &a);
		return;
	}
	t->data = arena_zalloc(&t->arena, sizeof(struct survey));
	t->cleanup = status_cleanup;
	t->resume = status_step;
	status_step(t, SVC_WAKE_REACHED);
}
