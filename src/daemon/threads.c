#include "daemon/threads.h"

#include <assert.h>
#include <ev.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "control/control.h"
#include "daemon/notify.h"
#include "http/server.h"
#include "node/gossip.h"
#include "service/status/verdict.h"

#define POOL_THREADS 2
#define HTTP_STALL_MS 1000 /* A longer turn may leave heartbeats unread in the sockets. */

#define PACE_MS 100      /* between two choices */
#define MANY_IN_FLIGHT 8 /* entries, on average; half of it is few again */

struct thread {
	pthread_t id;
	bool running;
};

struct consensus {
	struct thread thread;
	ev_prepare prepare;
	ev_check check;
	ev_io wake;
	ev_timer timer;
};

struct http_loop {
	ev_check woke;
	_Atomic uint64_t busy_since_ms; /* 0 while it waits for events */
	_Atomic uint64_t late_since_ms; /* 0 while its watches are up to date */
	struct thread thread;
	struct threads *t;
	struct ev_loop *loop;
	struct ev_prepare prepare;
	struct http_thread *http;
};

/* Of the consensus thread. */
struct pace {
	bool is_given;     /* the daemon was started with a policy of its own, and keeps it */
	uint64_t until_ms; /* monotonic */
	uint64_t in_flight, looks;
};

struct lane {
	struct thread thread;
	struct threads *t;
	enum control_lane lane;
};

struct threads {
	struct threads_options o;
	struct consensus consensus;
	struct thread log, apply;
	struct thread pool[POOL_THREADS];
	struct lane lanes[CONTROL_LANE_COUNT];
	struct http_loop *http;
	ev_timer health;  /* on the first HTTP loop */
	char status[320]; /* as last sent to systemd */
	struct pace pace;
	_Atomic bool many_writes;
	/* One for each thing to end, set before its wake is signalled. */
	_Atomic bool stop_lanes, stop_consensus, stop_log, stop_apply;
};

static bool is_set(const _Atomic bool *flag)
{
	return atomic_load_explicit(flag, memory_order_acquire);
}

/* ---- pace: many writes at once want batches, a few want each thread at once ----
 *
 * An ordinary thread that is woken pushes aside who runs. Where processors are scarce the threads of a write so cut
 * each other's batches short, and whoever was stopped waits although another processor is free. As SCHED_BATCH they let
 * each other's turn end: 12 to 17 % more writes where a node has one processor or three nodes share two, at a lower
 * p99, and no difference where there are enough. But beside somebody else's work on all processors a single write then
 * waits in each thread anew, 10 ms and not 1. So they do it only while many entries are under way, when each waits for
 * others anyway. */

static void choose_pace(struct threads *t, uint64_t now)
{
	struct pace *p = &t->pace;
	p->in_flight += node_in_flight(t->o.node);
	p->looks++;
	if (now < p->until_ms || p->is_given)
		return;
	const bool were_many = atomic_load_explicit(&t->many_writes, memory_order_relaxed);
	const bool are_many = p->in_flight / p->looks >= (were_many ? MANY_IN_FLIGHT / 2 : MANY_IN_FLIGHT);
	atomic_store_explicit(&t->many_writes, are_many, memory_order_relaxed);
	*p = (struct pace){ .until_ms = now + PACE_MS };
}

/* Each thread that a write goes through, before it looks for work. */
static void keep_pace(struct threads *t)
{
	static thread_local int policy = SCHED_OTHER;
	const int wanted = atomic_load_explicit(&t->many_writes, memory_order_relaxed) ? SCHED_BATCH : SCHED_OTHER;
	if (policy == wanted)
		return;
	(void)sched_setscheduler(0, wanted, &(struct sched_param){ 0 }); /* refused: it goes on as it is */
	policy = wanted;
}

/* ---- consensus: the turn runs before the loop blocks, so that all that came in since shares one ---- */

static void on_consensus_prepare(struct ev_loop *loop, ev_prepare *w, int revents)
{
	(void)revents;
	struct threads *t = CONTAINER_OF(w, struct threads, consensus.prepare);
	if (is_set(&t->stop_consensus)) {
		ev_break(loop, EVBREAK_ALL);
		return;
	}
	/* Announced before the turn looks into its queues: what is put behind its look then rings. */
	wake_prepare(node_wake(t->o.node));
	const uint64_t now = clock_mono_ms();
	const uint64_t next = node_turn(t->o.node, now);
	choose_pace(t, now);
	keep_pace(t);
	ev_timer_stop(loop, &t->consensus.timer);
	if (next == UINT64_MAX)
		return;
	/* The loop's idea of now is as old as its wake-up; a timer counted from there would fire early and for nothing.
	 */
	ev_now_update(loop);
	ev_timer_set(&t->consensus.timer, next > now ? (double)(next - now) / 1000 : 0, 0);
	ev_timer_start(loop, &t->consensus.timer);
}

static void on_consensus_check(struct ev_loop *loop, ev_check *w, int revents)
{
	(void)loop;
	(void)revents;
	struct threads *t = CONTAINER_OF(w, struct threads, consensus.check);
	wake_clear(node_wake(t->o.node));
}

/* Both only end the loop's sleep. */
static void on_consensus_wake(struct ev_loop *loop, ev_io *w, int revents)
{
	(void)loop;
	(void)w;
	(void)revents;
}

static void on_consensus_timer(struct ev_loop *loop, ev_timer *w, int revents)
{
	(void)loop;
	(void)w;
	(void)revents;
}

static void init_consensus(struct threads *t)
{
	struct consensus *c = &t->consensus;
	ev_prepare_init(&c->prepare, on_consensus_prepare);
	ev_check_init(&c->check, on_consensus_check);
	ev_io_init(&c->wake, on_consensus_wake, node_wake(t->o.node)->fd, EV_READ);
	ev_timer_init(&c->timer, on_consensus_timer, 0, 0);
	ev_prepare_start(t->o.consensus_loop, &c->prepare);
	ev_check_start(t->o.consensus_loop, &c->check);
	ev_io_start(t->o.consensus_loop, &c->wake);
}

static void fini_consensus(struct threads *t)
{
	struct consensus *c = &t->consensus;
	ev_prepare_stop(t->o.consensus_loop, &c->prepare);
	ev_check_stop(t->o.consensus_loop, &c->check);
	ev_io_stop(t->o.consensus_loop, &c->wake);
	ev_timer_stop(t->o.consensus_loop, &c->timer);
}

static void *consensus_main(void *arg)
{
	struct threads *t = arg;
	ev_run(t->o.consensus_loop, 0);
	return NULL;
}

/* ---- log and apply: turns until there is nothing, then sleep ---- */

static void run_turns(struct threads *t, bool (*turn)(struct node *n), struct wake *wake, const _Atomic bool *stop)
{
	struct node *n = t->o.node;
	for (;;) {
		keep_pace(t);
		if (turn(n))
			continue;
		if (is_set(stop))
			return;
		wake_prepare(wake);
		if (!turn(n) && !is_set(stop))
			wake_wait(wake, -1);
		wake_clear(wake);
	}
}

static void *log_main(void *arg)
{
	struct threads *t = arg;
	run_turns(t, node_log_turn, node_log_wake(t->o.node), &t->stop_log);
	return NULL;
}

static void *apply_main(void *arg)
{
	struct threads *t = arg;
	run_turns(t, node_apply_turn, node_apply_wake(t->o.node), &t->stop_apply);
	return NULL;
}

/* ---- the others ---- */

static void on_http_prepare(struct ev_loop *loop, ev_prepare *w, int revents)
{
	(void)loop;
	(void)revents;
	struct http_loop *h = CONTAINER_OF(w, struct http_loop, prepare);
	atomic_store_explicit(&h->busy_since_ms, 0, memory_order_relaxed);
	atomic_store_explicit(&h->late_since_ms, http_thread_late_since_ms(h->http), memory_order_relaxed);
	keep_pace(h->t);
}

static void on_health_timer(struct ev_loop *loop, ev_timer *w, int revents)
{
	(void)loop;
	(void)revents;
	struct threads *t = CONTAINER_OF(w, struct threads, health);
	char why[300], status[sizeof(t->status)];
	if (svc_health_publish(http_server_service(t->o.http), why, sizeof(why)))
		snprintf(status, sizeof(status), "ready, %s", node_is_leader(t->o.node) ? "leader" : "follower");
	else
		snprintf(status, sizeof(status), "not ready: %s", why);
	if (strcmp(status, t->status) != 0)
		notify_send("STATUS=%s", status);
	memcpy(t->status, status, strlen(status) + 1);
}

static void *http_main(void *arg)
{
	struct http_loop *h = arg;
	ev_run(h->loop, 0);
	return NULL;
}

static void on_http_woke(struct ev_loop *loop, ev_check *w, int revents)
{
	(void)loop;
	(void)revents;
	atomic_store_explicit(&CONTAINER_OF(w, struct http_loop, woke)->busy_since_ms, clock_mono_ms(),
	                      memory_order_relaxed);
}

static bool is_long_ago(const _Atomic uint64_t *time_ms)
{
	const uint64_t since_ms = atomic_load_explicit(time_ms, memory_order_relaxed);
	return since_ms && clock_mono_ms() > since_ms + HTTP_STALL_MS;
}

static void report_http_delays(const struct threads *t)
{
	bool stalled = false, late = false;
	for (size_t i = 0; i < t->o.http_count; i++) {
		stalled |= is_long_ago(&t->http[i].busy_since_ms);
		late |= is_long_ago(&t->http[i].late_since_ms);
	}
	control_set_stalled(t->o.control, stalled);
	control_set_watches_late(t->o.control, late);
}

static void *lane_main(void *arg)
{
	const struct lane *l = arg;
	struct control *c = l->t->o.control;
	struct wake *wake = control_wake(c, l->lane);
	while (!is_set(&l->t->stop_lanes)) {
		wake_prepare(wake);
		if (l->lane == CONTROL_FAILOVER)
			report_http_delays(l->t);
		const uint64_t next = control_turn(c, l->lane, clock_mono_ms());
		const uint64_t now = clock_mono_ms();
		if (next > now && !is_set(&l->t->stop_lanes))
			wake_wait(wake, next == UINT64_MAX ? -1 : (int64_t)(next - now));
		wake_clear(wake);
	}
	return NULL;
}

static void *pool_main(void *arg)
{
	struct pool *p = arg;
	while (pool_wait(p, -1))
		(void)pool_turn(p); /* false: another thread was faster */
	return NULL;
}

/* ---- starting and ending ---- */

static int start(struct thread *th, const char *name, void *(*body)(void *), void *arg, struct err *e)
{
	const int errnum = pthread_create(&th->id, NULL, body, arg);
	if (errnum)
		return err_set_errno(e, ERR_SYSTEM, errnum, "cannot start the thread %s", name);
	th->running = true;
	(void)pthread_setname_np(th->id, name); /* for top and gdb; a kernel without it runs as well */
	return 0;
}

static void join(struct thread *th)
{
	if (!th->running)
		return;
	const int errnum = pthread_join(th->id, NULL);
	assert(errnum == 0);
	th->running = false;
}

int threads_start(struct threads *t, struct err *e)
{
	int rc = start(&t->log, "veena-log", log_main, t, e);
	if (!rc)
		rc = start(&t->apply, "veena-apply", apply_main, t, e);
	for (size_t i = 0; !rc && i < POOL_THREADS; i++)
		rc = start(&t->pool[i], "veena-pool", pool_main, t->o.pool, e);
	for (size_t i = 0; !rc && t->o.control && i < CONTROL_LANE_COUNT; i++)
		rc = start(&t->lanes[i].thread, "veena-control", lane_main, &t->lanes[i], e);
	if (!rc)
		rc = start(&t->consensus.thread, "veena-raft", consensus_main, t, e);
	for (size_t i = 0; !rc && i < t->o.http_count; i++)
		rc = start(&t->http[i].thread, "veena-http", http_main, &t->http[i], e);
	return rc;
}

static void set_stop(_Atomic bool *flag, struct wake *wake)
{
	atomic_store_explicit(flag, true, memory_order_release);
	wake_signal(wake);
}

void threads_stop(struct threads *t)
{
	/* Answers in hand need everybody else. */
	for (size_t i = 0; i < t->o.http_count; i++)
		http_thread_begin_stop(t->http[i].http);
	for (size_t i = 0; i < t->o.http_count; i++)
		join(&t->http[i].thread);
	/* Lanes propose to consensus, and nobody asks them any more. */
	for (size_t i = 0; t->o.control && i < CONTROL_LANE_COUNT; i++)
		set_stop(&t->stop_lanes, control_wake(t->o.control, t->lanes[i].lane));
	for (size_t i = 0; i < CONTROL_LANE_COUNT; i++)
		join(&t->lanes[i].thread);
	/* Consensus feeds log and apply; these two end only when their queues are empty. */
	set_stop(&t->stop_consensus, node_wake(t->o.node));
	join(&t->consensus.thread);
	set_stop(&t->stop_log, node_log_wake(t->o.node));
	join(&t->log);
	set_stop(&t->stop_apply, node_apply_wake(t->o.node));
	join(&t->apply);
	/* All of them may have left jobs; those are run to the end. */
	pool_close(t->o.pool);
	for (size_t i = 0; i < POOL_THREADS; i++)
		join(&t->pool[i]);
	while (pool_turn(t->o.pool))
		; /* what came while no pool thread ran */
}

struct threads *threads_new(const struct threads_options *o)
{
	struct threads *t = mem_zalloc(sizeof(*t));
	t->o = *o;
	t->pace.is_given = sched_getscheduler(0) != SCHED_OTHER;
	init_consensus(t);
	for (size_t i = 0; i < CONTROL_LANE_COUNT; i++) {
		t->lanes[i].t = t;
		t->lanes[i].lane = (enum control_lane)i;
	}
	t->http = mem_zalloc(o->http_count * sizeof(*t->http));
	for (size_t i = 0; i < o->http_count; i++) {
		t->http[i].loop = ev_loop_new(EVFLAG_NOENV);
		assert(t->http[i].loop); /* every Linux has poll at least */
		t->http[i].http = http_thread_new(o->http, t->http[i].loop);
		t->http[i].t = t;
		ev_prepare_init(&t->http[i].prepare, on_http_prepare);
		ev_set_priority(&t->http[i].prepare, EV_MINPRI);
		ev_prepare_start(t->http[i].loop, &t->http[i].prepare);
		ev_check_init(&t->http[i].woke, on_http_woke);
		ev_set_priority(&t->http[i].woke, EV_MAXPRI);
		ev_check_start(t->http[i].loop, &t->http[i].woke);
	}
	ev_timer_init(&t->health, on_health_timer, 0, NODE_GOSSIP_EVERY_MS / 1000.0);
	ev_timer_start(t->http[0].loop, &t->health);
	return t;
}

void threads_free(struct threads *t)
{
	if (!t)
		return;
	ev_timer_stop(t->http[0].loop, &t->health);
	for (size_t i = 0; i < t->o.http_count; i++) {
		http_thread_free(t->http[i].http);
		ev_prepare_stop(t->http[i].loop, &t->http[i].prepare);
		ev_check_stop(t->http[i].loop, &t->http[i].woke);
		ev_loop_destroy(t->http[i].loop);
	}
	mem_free(t->http);
	fini_consensus(t);
	mem_free(t);
}
