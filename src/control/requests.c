/* The lane in which a client waits: owners for the partitions of a create or an increase, schemas, admission.
 *
 * Questions are answered in order of arrival, each on the newest state. While the cluster forms (some voters have a
 * member row, others none) they wait up to two seconds for the rest, counted from when forming was first seen, so a
 * voter that never registers costs one wait and not one per create. */
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "control/calls/place.h"
#include "control/control_internal.h"
#include "fsm/fsm.h"
#include "fsm/topics/topics.h"

#define FORMING_WAIT_MS 2000
#define WAKE_EVERY_NS 4000000
#define FILES_EVERY_MS 1000 /* a server that does not lead says what its files are, too */

void requests_init(struct requests *r, struct control *c, const char *policy_dir)
{
	r->control = c;
	lane_init(&r->lane, &c->shared, policy_set_new(policy_dir));
	r->queue = queue_new(REQUESTS_MAX, sizeof(struct svc_placement *), &r->lane.wake);
	r->rollbacks = queue_new(REQUESTS_MAX, sizeof(struct svc_policy_question *), &r->lane.wake);
	r->admissions.queue = queue_new(ADMISSIONS_MAX, sizeof(struct svc_policy_question *), &r->lane.wake);
	r->has_dir = policy_dir != NULL;
	r->schemas = queue_new(REQUESTS_MAX, sizeof(struct svc_schema_question *), &r->lane.wake);
}

/* ---- answering ---- */

/* The service may have given the question up meanwhile: then nothing comes of it. */
static void settle_unheard(struct requests *r, const struct svc_placement *p)
{
	if (p->decision && atomic_load(&p->refs) == 1)
		decisions_settle(r->control->decisions, p->decision, 0, SIZE_MAX, SVC_INTENT_DROPPED, "gave_up", 0);
}

static void answer(struct svc_placement *p, enum svc_place_result result)
{
	p->result = result;
	lane_reply(p->reply);
	svc_placement_unref(p);
}

/* What the answer is before any policy is asked: Narad tells "nobody is there" from "everybody is leaving". */
static enum svc_place_result receivers(const struct fsm_members *m)
{
	bool alive = false;
	for (size_t i = 0; i < m->count; i++) {
		if (!m->rows[i].alive || !m->rows[i].placeable)
			continue;
		if (!m->rows[i].draining)
			return SVC_PLACE_DONE;
		alive = true;
	}
	return alive ? SVC_PLACE_ALL_DRAINING : SVC_PLACE_NO_MEMBER;
}

static void place(struct requests *r, struct svc_placement *p, uint64_t now_ms)
{
	struct cluster_view *v = &r->lane.lv.view;
	const enum svc_place_result who =
	    lane_is_paused(&r->lane, POLICY_PLACEMENT) ? SVC_PLACE_PAUSED : receivers(v->members);
	if (who != SVC_PLACE_DONE) {
		answer(p, who);
		return;
	}
	const uint64_t began_ns = clock_mono_ns();
	pending_begin(&r->lane, now_ms);
	const struct place_request q = {
		.topic_json = p->topic_json,
		.partitions = p->partitions,
		.count = p->partition_count,
		.replicas = p->replicas,
		.avoid = p->avoid,
		.avoid_count = p->avoid_count,
	};
	struct place_result a;
	struct sandbox_fault fault;
	const int rc = place_call(r->lane.policies, &sandbox_budget_request, v, &q, &p->arena, &a, &fault);
	pending_end(&r->lane, p->topic, p->partition_count, rc == 0 ? &a : NULL, now_ms);
	if (rc != 0) {
		snprintf(p->reason, sizeof(p->reason), "%.255s", fault.message);
		answer(p, SVC_PLACE_FAILED);
		return;
	}
	lane_count_intents(r->lane.shared, POLICY_PLACEMENT, SVC_INTENT_REFUSED, a.refused);
	struct decision_draft d = decision_draft_placement(&r->lane, p->topic, &q, &a, "request", began_ns);
	p->decision = decision_record(&r->lane, &d);
	p->owners = a.owners;
	snprintf(p->reason, sizeof(p->reason), "%.255s", a.reason);
	settle_unheard(r, p);
	answer(p, SVC_PLACE_DONE);
}

/* Results that reach an HTTP thread together also share a sync of the log and a transaction on every server. Those cost
 * more than a placement, so the thread is woken for many results at once. */
static void place_waiting(struct requests *r, uint64_t now_ms)
{
	uint64_t woken_ns = clock_mono_ns();
	if (r->waiting_count > 1)
		policy_begin_batch(r->lane.policies);
	wake_gather();
	for (size_t i = 0; i < r->waiting_count; i++) {
		place(r, r->waiting[i], now_ms);
		if (clock_mono_ns() - woken_ns < WAKE_EVERY_NS)
			continue;
		wake_release();
		wake_gather();
		woken_ns = clock_mono_ns();
	}
	wake_release();
	policy_end_batch(r->lane.policies);
}

/* How long the questions in hand must wait for the cluster to form; 0: not. */
static uint64_t forming_until(struct requests *r, uint64_t now_ms)
{
	if (!lane_is_forming(&r->lane)) {
		r->forming_since_ms = 0;
		return 0;
	}
	if (!r->forming_since_ms)
		r->forming_since_ms = now_ms;
	const uint64_t until = r->forming_since_ms + FORMING_WAIT_MS;
	return now_ms < until ? until : 0;
}

static bool lacks_members(const struct requests *r)
{
	const struct fsm_members *m = r->lane.lv.view.members;
	size_t wanted = 0;
	for (size_t i = 0; i < r->waiting_count; i++)
		wanted = r->waiting[i]->replicas > wanted ? r->waiting[i]->replicas : wanted;
	for (size_t i = 0; i < m->count && wanted > 0; i++)
		wanted -= fsm_receiver_refusal(m->rows[i].alive, m->rows[i].draining, m->rows[i].placeable) == 0;
	return wanted > 0;
}

/* A follower can show a new member before the leader has applied its registration. A client that saw the member there
 * must not get too few replicas, so a request that lacks members waits for the entries that are already in the log. */
static bool awaits_members(struct requests *r)
{
	if (!r->awaited_index && lacks_members(r))
		r->awaited_index = r->lane.lv.status.last_index;
	return r->lane.lv.view.index < r->awaited_index;
}

static void take_queued(struct requests *r)
{
	while (r->waiting_count < REQUESTS_MAX && queue_take(r->queue, &r->waiting[r->waiting_count]))
		r->waiting_count++;
}

static void answer_all(struct requests *r, enum svc_place_result result)
{
	for (size_t i = 0; i < r->waiting_count; i++)
		answer(r->waiting[i], result);
	r->waiting_count = 0;
	r->awaited_index = 0;
}

static uint64_t placements_turn(struct requests *r, uint64_t now_ms)
{
	take_queued(r);
	if (r->waiting_count == 0)
		return UINT64_MAX;
	if (atomic_load(&r->lane.shared->leading) == 0) {
		/* The entries would be refused anyway; the service knows what that means. */
		answer_all(r, SVC_PLACE_FAILED);
		return UINT64_MAX;
	}
	lane_watch_applied(&r->lane);
	if (!lane_open_view(&r->lane, now_ms))
		return now_ms + LANE_RETRY_MS;
	const uint64_t until = forming_until(r, now_ms);
	if (until == 0 && !awaits_members(r)) {
		struct cluster_view *v = &r->lane.lv.view;
		v->fleet_rows = arena_zalloc(&r->lane.lv.arena, (v->members->count + 1) * sizeof(*v->fleet_rows));
		place_waiting(r, now_ms);
		r->waiting_count = 0;
		r->awaited_index = 0;
	}
	lane_close_view(&r->lane);
	return until ? until : UINT64_MAX;
}

uint64_t requests_turn(struct requests *r, uint64_t now_ms)
{
	lane_refresh(&r->lane, now_ms);
	if (r->has_dir)
		node_set_policies(r->control->node, policy_files_digest());
	const uint64_t rollback_ms = rollback_turn(&r->lane, r->rollbacks, now_ms);
	const uint64_t admit_ms = admission_turn(&r->lane, &r->admissions, now_ms),
		       place_ms = placements_turn(r, now_ms);
	uint64_t next_ms = admit_ms < place_ms ? admit_ms : place_ms;
	if (rollback_ms < next_ms)
		next_ms = rollback_ms;
	if (r->has_dir && next_ms > now_ms + FILES_EVERY_MS)
		next_ms = now_ms + FILES_EVERY_MS;
	/* One at a time, so that a create behind many documents does not wait for all of them. */
	return schema_turn(&r->lane, r->schemas) ? now_ms : next_ms;
}

bool requests_place(void *arg, struct svc_placement *p)
{
	struct requests *r = arg;
	return atomic_load(&r->lane.shared->leading) != 0 && queue_put(r->queue, &p);
}

void requests_fini(struct requests *r)
{
	take_queued(r);
	for (size_t i = 0; i < r->waiting_count; i++)
		svc_placement_unref(r->waiting[i]); /* the asking threads have ended */
	queue_free(r->queue);
	struct svc_policy_question *q;
	while (queue_take(r->admissions.queue, &q))
		svc_policy_question_unref(q);
	queue_free(r->admissions.queue);
	while (queue_take(r->rollbacks, &q))
		svc_policy_question_unref(q);
	queue_free(r->rollbacks);
	svc_policy_question_unref(r->admissions.head);
	struct svc_schema_question *schema;
	while (queue_take(r->schemas, &schema))
		svc_schema_question_unref(schema);
	queue_free(r->schemas);
	lane_fini(&r->lane);
}
