/* GET /v1/replay: what `veena simulate --since` needs to replay a past period.
 *
 * The work runs on the pool in short steps, so that other jobs run between them and a shutdown ends it. A node serves
 * one such request at a time, because each needs a copy of the database. */
#include <inttypes.h>
#include <time.h>

#include "base/clock.h"
#include "base/mem.h"
#include "service/reads.h"
#include "service/replay/incident.h"

#define STEP_MS 600000 /* The first step copies a snapshot. */

/* The task holds it, and so does the pool during a step. */
struct replay {
	struct job job;
	_Atomic uint32_t refs;
	const struct svc_task *task;
	struct svc_shared *shared;
	struct incident *incident;
};

static void unref(struct replay *r)
{
	if (atomic_fetch_sub(&r->refs, 1) > 1)
		return;
	incident_free(r->incident);
	atomic_store(&r->shared->is_replaying, false);
	mem_free(r);
}

static void cleanup(struct svc_task *t)
{
	unref(t->data);
}

static void run_step(struct job *j)
{
	struct replay *r = CONTAINER_OF(j, struct replay, job);
	const struct svc_task *t = r->task;
	struct err e = { 0 };
	const int rc = incident_step(r->incident, &e);
	if (rc)
		log_warn("replay.failed", "reason=\"%s\"", e.msg[0] ? e.msg : err_text(rc));
	unref(r);
	svc_task_complete(t, rc);
}

static void start_step(struct svc_task *t)
{
	struct replay *r = t->data;
	atomic_fetch_add(&r->refs, 1);
	svc_task_expect(t);
	pool_submit(t->svc->shared->pool, &r->job);
	svc_task_wait_expected(t, STEP_MS);
}

static void fail(struct svc_answer *a, int code)
{
	if (code == ERR_FULL)
		svc_fail(a, 503, "storage_full", NULL,
		         "this node has too little disk space for a copy of the database; try another node");
	else if (code == ERR_NOTFOUND)
		svc_fail(a, 410, "compacted", NULL, "this node compacted its log during the request; try again");
	else if (code == ERR_INVALID)
		svc_fail(a, 413, "too_large", NULL, "the state and the events of this period exceed 128 MiB");
	else
		svc_fail(a, 503, "snapshot_failed", NULL, "cannot rebuild the earlier state; see this node's log");
}

static void fail_too_early(struct svc_answer *a, uint64_t oldest_ms)
{
	const time_t seconds = (time_t)((oldest_ms + 999) / 1000);
	char text[32] = "";
	struct tm utc;
	if (gmtime_r(&seconds, &utc))
		strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%SZ", &utc);
	svc_fail(a, 410, "compacted", NULL, "the period ends before %s, the oldest time that this node can replay",
	         text);
}

static void on_step(struct svc_task *t, enum svc_wake why)
{
	const struct replay *r = t->data;
	const int code = why == SVC_WAKE_COMPLETED ? t->completion.code : ERR_TIMEOUT;
	struct svc_answer a = { 0 };
	if (code == 0 && !incident_is_complete(r->incident)) {
		start_step(t);
		return;
	}
	if (code)
		fail(&a, code);
	else if (incident_take_response(r->incident, &a.body))
		svc_answer_json(&a, 200);
	else
		fail_too_early(&a, incident_start_ms(r->incident));
	svc_task_answer(t, &a);
}

/* Returns false with the error in `a`. Otherwise this request has the node's one turn. */
static bool admit(struct svc_task *t, const struct incident_options *o, struct svc_answer *a)
{
	if (!svc_task_authorize(t, a) || !svc_may_read_replica(t->svc, &t->rq, a))
		return false;
	if (o->since_ms >= o->until_ms)
		svc_fail(a, 400, "bad_request", NULL, "since_ms must be before until_ms, and in the past");
	else if (svc_node_status(t->svc, NULL)->room.low)
		fail(a, ERR_FULL);
	else if (atomic_exchange(&t->svc->shared->is_replaying, true))
		svc_fail(a, 503, "overloaded", "none", "this node is preparing another replay; try again");
	else
		return true;
	return false;
}

void svc_replay_get(struct svc_task *t)
{
	struct svc_shared *shared = t->svc->shared;
	const uint64_t now_ms = (uint64_t)clock_wall_ms();
	const struct incident_options o = {
		.node = shared->node,
		.flags = shared->flags,
		.since_ms = t->rq.since_ms,
		.until_ms = t->rq.until_ms > 0 && t->rq.until_ms < now_ms ? t->rq.until_ms : now_ms,
		.last_index = svc_applied_index(t->svc),
	};
	struct svc_answer a = { 0 };
	if (!admit(t, &o, &a)) {
		svc_task_answer(t, &a);
		return;
	}
	struct replay *r = mem_zalloc(sizeof(*r));
	atomic_init(&r->refs, 1);
	r->job.run = run_step;
	r->task = t;
	r->shared = shared;
	r->incident = incident_new(&o);
	t->data = r;
	t->cleanup = cleanup;
	t->resume = on_step;
	start_step(t);
}
