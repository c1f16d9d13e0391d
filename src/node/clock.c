/* Timestamps of log entries, and clock skew between servers.
 *
 * Log time is the timestamp of the newest entry plus the monotonic time since, so every server tracks it without its
 * wall clock. The leader stamps entries with its wall clock while the two agree. When they differ, because the clock
 * was set or leadership moved, it first appends the difference as a clock step. The state machine subtracts the steps
 * from the time on which deadlines are set, so timestamps follow the wall clock and deadlines do not. */
#include "node/clock.h"

#include <inttypes.h>

#include "base/clock.h"
#include "node/node_internal.h"

#define TOLERANCE_MS 2000 /* a smaller difference is drift or replication delay */
#define DOWNTIME_MAX_MS 60000
#define PING_MS 2000

static bool differs(uint64_t a, uint64_t b, uint64_t tolerance)
{
	return (a > b ? a - b : b - a) > tolerance;
}

static void set_time(struct node_clock *c, uint64_t time_ms, uint64_t mono_ms)
{
	atomic_store_explicit(&c->last_ms, time_ms, memory_order_relaxed);
	c->base = time_ms - mono_ms;
}

static void note_step(struct node_clock *c, raft_index index)
{
	c->step_index = index;
	c->base_before_step = c->base;
}

void node_clock_follow(struct node *n, const struct entry *e)
{
	struct node_clock *c = &n->clock;
	if (e->index <= c->step_index)
		node_clock_reset(n, c->base_before_step + n->now);
	const uint64_t ms = e->kind == ENTRY_COMMAND ? entry_time_ms(e->data, e->len) : 0;
	if (ms == 0)
		return;
	if (differs(ms, c->base + n->now, TOLERANCE_MS) && entry_max_type(e->data, e->len) == CMD_CLOCK_STEP)
		note_step(c, e->index);
	set_time(c, ms, n->now);
}

void node_clock_reset(struct node *n, uint64_t time_ms)
{
	n->clock.step_index = 0;
	set_time(&n->clock, time_ms, n->now);
}

/* Only the wall clock knows how long this node was down, and it may be wrong, so it is trusted for a short time only.
 * The estimate matters after a restart of the whole cluster; otherwise the leader's next entry replaces it. */
void node_clock_resume(struct node *n, uint64_t applied_ms)
{
	struct node_clock *c = &n->clock;
	const uint64_t wall = clock_wall_ms(), last = c->last_ms;
	const uint64_t downtime = wall > last ? node_sooner(wall - last, DOWNTIME_MAX_MS) : 0;
	c->base += downtime;
	fsm_sync_clock(n->fsm, applied_ms ? applied_ms + downtime : wall);
}

/* Returns false if the step cannot be appended now. At most one is uncommitted, so that a truncation can undo it. */
static bool append_step(struct node *n, uint64_t from_ms, uint64_t to_ms)
{
	const struct cmd_clock_step step = { (int64_t)(to_ms - from_ms) };
	const struct entry_header h = { .origin = str_of(n->o.id) };
	struct slab *slab;
	if (!node_gate_lets(n, CMD_CLOCK_STEP) || n->clock.step_index > n->view.commit_index)
		return false;
	entry_builder_clear(&n->builder);
	entry_builder_add(&n->builder, CMD_CLOCK_STEP, &step);
	if (entry_builder_finish(&n->builder, &h, &slab, NULL) != 0)
		return false;
	entry_stamp_time(slab, to_ms);
	struct entry e = { .kind = ENTRY_COMMAND, .len = (uint32_t)slab->len, .data = slab->data, .slab = slab };
	const bool appended = raft_propose(n->raft, &e, 1) == 0;
	if (appended) {
		note_step(&n->clock, e.index);
		node_gate_note_use(n, &e);
		log_info("clock.stepped", "delta_ms=%" PRId64 " index=%" PRIu64, step.delta_ms, e.index);
	}
	entry_unref(&e);
	return appended;
}

uint64_t node_clock_stamp(struct node *n)
{
	struct node_clock *c = &n->clock;
	const uint64_t mono = clock_mono_ms(), wall = clock_wall_ms();
	const uint64_t last = c->last_ms, log_time = c->base + mono;
	if (last == 0 || !differs(wall, log_time, TOLERANCE_MS))
		set_time(c, wall > last ? wall : last, mono);
	else
		set_time(c, append_step(n, log_time, wall) ? wall : log_time, mono);
	return c->last_ms;
}

/* ---- skew ---- */

struct ping {
	uint64_t sent_ms; /* on the requester's monotonic clock; echoed */
	uint64_t wall_ms; /* of the responder; 0 in the request */
};
static const struct field ping_fields[] = {
	FIELD(U64, ping, sent_ms, "sent_ms", 0),
	FIELD(U64, ping, wall_ms, "wall_ms", 0),
};
static const struct record_type ping_type = RECORD_TYPE("clock ping", ping, ping_fields);

void node_clock_turn(struct node *n)
{
	const struct ping ping = { .sent_ms = n->now };
	if (n->now < n->clock.next_ping_ms)
		return;
	n->clock.next_ping_ms = n->now + PING_MS;
	for (uint32_t i = 0; i < n->conf.count; i++) {
		const struct net_hello *peer = node_links_heard(n, &n->conf.servers[i]);
		if (peer)
			(void)node_send_record(n, peer->name, WIRE_CLOCK, &ping_type, &ping);
	}
}

void node_clock_on_frame(struct node *n, const struct node_event *ev)
{
	struct ping ping;
	struct err e = { 0 };
	arena_reset(&n->scratch);
	if (record_read_mp_extensible(&ping_type, ev->body, ev->len, &n->scratch, &ping, &e) != 0) {
		node_bad_frame(n, ev, e.msg);
		return;
	}
	if (!raft_conf_find(&n->conf, ev->hello.incarnation))
		return;
	const uint64_t wall = clock_wall_ms();
	if (ping.wall_ms == 0) {
		ping.wall_ms = wall;
		(void)node_send_record(n, ev->hello.name, WIRE_CLOCK, &ping_type, &ping);
		return;
	}
	/* The peer read its clock at some point of the round trip, so a slow response proves less. */
	const uint64_t round_trip = clock_mono_ms() - ping.sent_ms;
	const int64_t skew = (int64_t)(ping.wall_ms - wall);
	if (differs(ping.wall_ms, wall, TOLERANCE_MS + round_trip) &&
	    node_raise_alarm(n, NODE_ALARM_CLOCK_SKEW, ev->hello.name, skew, 5 * PING_MS / 2))
		log_warn("clock.skew", "peer=%s skew_ms=%" PRId64 " remedy=\"check NTP on both servers\"",
		         ev->hello.name, skew);
}
