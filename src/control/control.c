#include "control/control.h"

#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "control/control_internal.h"

static bool queue_schema_check(void *arg, struct svc_schema_question *q)
{
	return queue_put(arg, &q);
}

static bool queue_policy_request(void *arg, struct svc_policy_question *q)
{
	struct control *c = arg;
	if (atomic_load(&c->shared.leading) == 0)
		return false;
	if (q->ask == SVC_ASK_ROLLBACK)
		return queue_put(c->requests.rollbacks, &q);
	return queue_put(q->ask == SVC_ASK_ADMIT || q->ask == SVC_ASK_ALLOWED ? c->requests.admissions.queue
	                                                                      : c->passes.questions,
	                 &q);
}

/* Consensus thread. */
static void on_leadership(void *arg, raft_term term)
{
	struct control *c = arg;
	atomic_store(&c->leading_since_ms, clock_mono_ms());
	atomic_store(&c->shared.leading, term);
	wake_signal(&c->requests.lane.wake);
	wake_signal(&c->passes.lane.wake);
	wake_signal(&c->failover.lane.wake);
}

static void init_background_lane(struct control *c, struct passes *p, const char *policy_dir)
{
	const struct passes_options o = { &c->shared, &c->heartbeats, policy_set_new(policy_dir),
		                          .is_failover = p == &c->failover };
	passes_init(p, &o);
}

/* Applied entries wake the lane, and what it reads is verified, because its decisions enter the log. */
static void attach_lane(struct control *c, struct lane *l)
{
	wake_init(&l->wake);
	l->watcher.wake = &l->wake;
	node_add_watcher(c->node, &l->watcher);
	fsm_reader_verify(&l->reader, true);
}

struct control *control_new(const struct control_options *o)
{
	struct control *c = mem_zalloc(sizeof(*c));
	c->node = o->node;
	c->policy_dir = o->policy_dir ? mem_strdup(o->policy_dir) : NULL;
	c->log_ends = o->log_ends;
	c->reports = o->reports;
	memcpy(c->flags, o->flags, sizeof(c->flags));
	c->decisions = decisions_new(DECISIONS_SAW_BYTES);
	c->host = server_host;
	c->host.serve_trial = o->serve_trial;
	lane_shared_init(&c->shared, &c->host, c, node_fsm(o->node));
	c->shared.pool = o->pool;
	pthread_mutex_init(&c->heartbeats.lock, NULL);
	requests_init(&c->requests, c, o->policy_dir);
	init_background_lane(c, &c->passes, o->policy_dir);
	init_background_lane(c, &c->failover, o->policy_dir);
	attach_lane(c, &c->requests.lane);
	attach_lane(c, &c->passes.lane);
	attach_lane(c, &c->failover.lane);
	node_set_policies_loaded(o->node, 0);
	node_on_leadership(o->node, on_leadership, c);
	svc_set_placer(requests_place, &c->requests);
	svc_set_schema_judge(queue_schema_check, c->requests.schemas);
	svc_set_policy_asker(queue_policy_request, c);
	report_register(c);
	return c;
}

void control_free(struct control *c)
{
	if (!c)
		return;
	svc_set_placer(NULL, NULL);
	svc_set_schema_judge(NULL, NULL);
	svc_set_policy_asker(NULL, NULL);
	svc_set_control(NULL);
	requests_fini(&c->requests);
	passes_fini(&c->passes);
	passes_fini(&c->failover);
	heartbeats_fini(&c->heartbeats);
	lane_shared_fini(&c->shared);
	decisions_free(c->decisions);
	mem_free(c->policy_dir);
	mem_free(c);
}

void control_reload(struct control *c)
{
	struct lane *lanes[] = { &c->requests.lane, &c->passes.lane, &c->failover.lane };
	for (size_t i = 0; i < ARRAY_LEN(lanes); i++) {
		policy_set_request_reload(lanes[i]->policies);
		wake_signal(&lanes[i]->wake);
	}
}

void control_set_stalled(struct control *c, bool stalled)
{
	atomic_store(&c->heartbeats.stalled, stalled);
}

void control_set_watches_late(struct control *c, bool late)
{
	atomic_store(&c->heartbeats.watches_late, late);
}

uint64_t control_turn(struct control *c, enum control_lane lane, uint64_t now_ms)
{
	if (lane != CONTROL_FAILOVER)
		return lane == CONTROL_REQUESTS ? requests_turn(&c->requests, now_ms) : passes_turn(&c->passes, now_ms);
	const uint64_t next_ms = passes_turn(&c->failover, now_ms);
	const bool busy = c->failover.outstanding > 0;
	if (atomic_exchange(&c->shared.failing_over, busy) && !busy)
		wake_signal(&c->passes.lane.wake);
	return next_ms;
}

struct wake *control_wake(struct control *c, enum control_lane lane)
{
	struct lane *lanes[CONTROL_LANE_COUNT] = { &c->requests.lane, &c->passes.lane, &c->failover.lane };
	return &lanes[lane]->wake;
}
