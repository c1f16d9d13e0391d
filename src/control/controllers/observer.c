/* Turn what brokers report, and what they fail to report, into marks in the log.
 *
 * The state machine has no clock, so the detectors that depend on time are here. The timers run on every server, on
 * the clock of lane/heartbeats.h, and the leader proposes the marks.
 */
#include <stdio.h>

#include "base/fault.h"
#include "base/log.h"
#include "control/controllers/controllers.h"
#include "control/view/view_replicas.h"
#include "fsm/serving/serving.h"
#include "fsm/serving/withheld.h"

#define PROMPT_MIN_MS 250
#define RECONNECT_MS 5000 /* Brokers get at most this long to find a server after an election. */
#define START_MIN_MS 3000
#define ACCUSATIONS_PER_TURN 256 /* of each follower */

struct observer {
	struct passes *p;
	const struct cluster_view *v;
	struct member_timing timing;
	uint64_t now_ms, failover_ms;
	struct subject *subjects; /* One for each member, in the same order. */
};

struct subject {
	const struct fsm_member *m;
	struct heard *heard;       /* NULL: the member is skipped. */
	struct cmd_broker_marks c; /* What its marks should be. */
	bool isolated;             /* Now, however briefly. */
	bool leads, lacks_lease;
};

static uint64_t at_least(uint64_t value, uint64_t least)
{
	return value > least ? value : least;
}

/* For how long has `key` been the same? The key 0 stops the timer. */
static uint64_t elapsed_ms(const struct observer *o, struct heard_timer *t, uint64_t key)
{
	if (key == 0 || key != t->key)
		*t = (struct heard_timer){ key, o->now_ms };
	return o->now_ms > t->since_ms ? o->now_ms - t->since_ms : 0;
}

static void set_mark(struct subject *s, uint32_t mark, bool on)
{
	s->c.marks = on ? s->c.marks | mark : s->c.marks & ~mark;
}

/* ---- The evidence on one broker ---- */

static bool is_isolated_at(const struct observer *o, const struct fsm_bookmark *at, struct subject **leader)
{
	const struct str topic = str_of(at->topic);
	struct fsm_replicas set;
	const bool found = fsm_get_replicas(o->v->txn, topic, at->partition, &set) == 0 && set.count;
	const struct fsm_member *m = found ? fsm_members_find(o->v->members, set.items[0].id) : NULL;
	*leader = fsm_member_is_serving(m) ? &o->subjects[m - o->v->members->rows] : NULL;
	return *leader && (*leader)->heard && !(*leader)->isolated &&
	       fsm_is_isolated(o->v->txn, o->v->members, topic, at->partition, &set, NULL);
}

/* One isolated partition is enough to mark its leader. It is remembered, and checked in every turn. */
static void check_isolation(const struct observer *o, struct fsm_bookmark at)
{
	struct subject *leader;
	if (at.topic[0] && is_isolated_at(o, &at, &leader)) {
		leader->isolated = true;
		leader->heard->isolated_at = at;
	}
}

/* Continues where the last turn stopped. */
static void search_accusations(const struct observer *o, const struct subject *accuser)
{
	struct fsm_bookmark *cursor = &accuser->heard->accusations_at;
	const struct fsm_place after = { .topic = str_of(cursor->topic), .partition = cursor->partition };
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	int rc =
	    fsm_conditions_resume(&it, o->v->txn, REPLICA_ACCUSES, accuser->m->id, cursor->topic[0] ? &after : NULL);
	for (size_t n = 0; rc == 0 && n < ACCUSATIONS_PER_TURN && (rc = fsm_place_next(&it, &at)) == 0; n++) {
		snprintf(cursor->topic, sizeof(cursor->topic), STR_FMT, STR_ARG(at.topic));
		cursor->partition = at.partition;
		check_isolation(o, *cursor);
	}
	if (rc != 0)
		cursor->topic[0] = '\0';
	fsm_place_close(&it);
}

static void find_isolated_leaders(const struct observer *o)
{
	struct subject *const end = o->subjects + o->v->members->count;
	for (struct subject *s = o->subjects; s < end; s++) {
		if (!s->heard)
			continue;
		check_isolation(o, s->heard->isolated_at);
		if (!s->isolated)
			s->heard->isolated_at.topic[0] = '\0';
	}
	for (const struct subject *s = o->subjects; s < end; s++)
		if (s->heard && fsm_has_reported(&s->m->observed, REPLICA_ACCUSES))
			search_accusations(o, s);
}

/* After an election, the broker must first find a server again, also for its watch. One that has reached this
 * controller needs no prompt to send its next heartbeat, so the wait ends when that is overdue. */
static uint64_t reconnect_deadline_ms(const struct observer *o, const struct subject *s, uint64_t wait_ms)
{
	const uint64_t reconnected_ms =
	    o->p->term_began_ms + (o->timing.late_ms < RECONNECT_MS ? o->timing.late_ms : RECONNECT_MS);
	const uint64_t overdue_ms = s->heard->broker_since_ms + o->timing.heartbeat_ms + wait_ms;
	return heartbeats_lease(o->p->heartbeats, s->heard).known && overdue_ms < reconnected_ms ? overdue_ms
	                                                                                         : reconnected_ms;
}

static void check_prompt(const struct observer *o, struct subject *s)
{
	const uint64_t wait_ms = at_least(o->failover_ms / 25, PROMPT_MIN_MS);
	struct heard_timer *t = &s->heard->timers[TIMER_PROMPT];
	(void)elapsed_ms(o, t, s->m->observed.prompt);
	if (!t->key || !o->v->term || (s->c.marks & MARK_UNRESPONSIVE))
		return;
	/* A broker that is known to be slow responds late, above all while it records its own handovers. Taking that
	 * for a crash would evict it from the very partitions that cannot spare it. */
	if (fsm_withholds(&s->m->observed, WITHHOLD_IN_SYNC))
		return;
	/* A heartbeat counts from its arrival. */
	const uint64_t deadline_ms =
	    at_least(at_least(t->since_ms, s->heard->broker_since_ms) + wait_ms, reconnect_deadline_ms(o, s, wait_ms));
	uint64_t next_ms = deadline_ms;
	if (o->now_ms > deadline_ms + wait_ms / 2) {
		/* This thread ran late, so the prompt or its answer may have been held up as well. */
		t->since_ms = o->now_ms - wait_ms / 2;
		next_ms = t->since_ms + wait_ms;
	} else if (o->now_ms >= deadline_ms) {
		s->c.marks |= MARK_UNRESPONSIVE;
		return;
	}
	if (next_ms < o->p->next_look_ms)
		o->p->next_look_ms = next_ms;
}

static void check_lease(const struct observer *o, struct subject *s)
{
	const struct heard_lease lease = heartbeats_lease(o->p->heartbeats, s->heard);
	if (!lease.known)
		return;
	s->lacks_lease = lease.invalid_since_ms != 0;
	if (!s->lacks_lease)
		set_mark(s, MARK_NO_LEASE, false);
	else if (lease.invalid_for_ms >= o->timing.lease_ms / 3 && !SIM_FAULT("deaf-leader-stays"))
		s->c.marks |= MARK_NO_LEASE;
}

/* A broker that is given many partitions is not overdue while they start, in whatever order. The deadline does not run
 * while a leader reports `starting`, because it may withdraw that a moment before its first report arrives. */
static void check_starts(const struct observer *o, struct subject *s)
{
	struct heard *h = s->heard;
	struct heard_timer *t = &h->timers[TIMER_START];
	struct fsm_place_iter it = { 0 };
	struct fsm_condition row;
	struct fsm_place at;
	uint32_t overdue = 0, timed = 0, newer = 0;
	const int rc = fsm_conditions_open(&it, o->v->txn, REPLICA_UNCONFIRMED, s->m->id);
	while (rc == 0 && fsm_conditions_next(&it, &at, &row)) {
		if (fsm_has_reported(&s->m->observed, REPLICA_STARTING) &&
		    fsm_get_condition(o->v->txn, REPLICA_STARTING, s->m->id, at.topic, at.partition, NULL))
			continue;
		overdue += row.index <= s->c.overdue;
		timed += row.index > s->c.overdue && row.index <= t->key;
		newer += row.index > s->c.overdue && row.index > t->key;
	}
	fsm_place_close(&it);
	if (overdue == 0)
		s->c.overdue = 0;
	/* A partition that is deleted or taken away stops waiting too, but leaves `started` as it was. */
	struct fsm_member_counts counts;
	const bool is_counted = timed + newer > 0 && fsm_get_member_counts(o->v->txn, s->m->id, &counts) == 0;
	const uint32_t started = is_counted ? counts.owned - overdue - timed - newer : 0;
	const bool has_fewer = timed < h->unconfirmed || newer < h->unconfirmed_newer;
	if (timed == 0 || timed > h->unconfirmed || (has_fewer && started != h->started)) {
		*t = (struct heard_timer){ o->v->index, o->now_ms };
		timed += newer;
		newer = 0;
	} else if (elapsed_ms(o, t, t->key) >= at_least(o->failover_ms * 2 / 3, START_MIN_MS)) {
		s->c.overdue = t->key;
	}
	h->unconfirmed = timed;
	h->unconfirmed_newer = newer;
	h->started = started;
}

static void check_deposed(const struct observer *o, struct subject *s)
{
	const struct fsm_observed *state = &s->m->observed;
	/* `now_ms` may precede the view, and the broker's clock may run 1% slow. */
	const uint64_t deposed_ms = elapsed_ms(o, &s->heard->timers[TIMER_DEPOSED], state->deposed_index);
	if (!s->m->leased || deposed_ms >= state->deposed_ms + state->deposed_ms / 10)
		set_mark(s, MARK_DEPOSED, false);
}

static void check_broker(const struct observer *o, struct subject *s, bool checks_starts)
{
	const bool up = fsm_member_is_serving(s->m);
	struct fsm_member_counts counts;
	s->leads = up && fsm_get_member_counts(o->v->txn, s->m->id, &counts) == 0 && counts.leads > 0;
	check_deposed(o, s);
	if (elapsed_ms(o, &s->heard->timers[TIMER_ISOLATION], s->isolated) >= o->timing.lease_ms / 2 || !s->isolated)
		set_mark(s, MARK_ISOLATED, s->isolated);
	if (!up)
		return;
	check_prompt(o, s);
	check_lease(o, s);
	if (checks_starts && (s->m->features & BROKER_PROTOCOL_3))
		check_starts(o, s);
}

/* ---- The fleet as a whole ---- */

static bool gains_mark(const struct subject *s, uint32_t marks)
{
	return s->c.marks & marks & ~s->m->observed.marks;
}

/* When most leaders are accused, the network is the likelier cause, and their successors would fare no better. */
static void withhold_mass_accusation(const struct observer *o)
{
	const uint32_t marks = MARK_ISOLATED | MARK_UNRESPONSIVE;
	struct subject *const end = o->subjects + o->v->members->count;
	uint32_t leaders = 0, accused = 0;
	bool due = false;
	for (const struct subject *s = o->subjects; s < end; s++) {
		leaders += s->leads;
		accused += s->leads && (s->isolated || s->m->observed.prompt);
		due |= gains_mark(s, marks);
	}
	const bool most = accused >= 2 && 2 * accused > leaders;
	const bool withholds = most && (due || atomic_load(&o->p->lane.shared->leaders_accused) > 0);
	for (struct subject *s = o->subjects; withholds && s < end; s++) {
		s->c.marks &= ~marks | s->m->observed.marks;
		/* Accusations end one by one, and the last leader to be accused must not be replaced at once. */
		if (s->heard)
			s->heard->timers[TIMER_ISOLATION].since_ms = o->now_ms;
	}
	if (!o->v->term || (most && !due))
		return;
	if (atomic_exchange(&o->p->lane.shared->leaders_accused, most ? accused : 0) == 0 && most)
		log_error("failover.leaders_accused", "accused=%u leaders=%u; not replacing them early", accused,
		          leaders);
}

/* If most brokers lack their lease, mark them together. Otherwise the first would hand over to the next. */
static void mark_mass_lease_loss(const struct observer *o)
{
	struct subject *const end = o->subjects + o->v->members->count;
	uint32_t up = 0, lacking = 0;
	bool due = false;
	for (const struct subject *s = o->subjects; s < end; s++) {
		up += s->heard && fsm_member_is_serving(s->m);
		lacking += s->lacks_lease;
		due |= gains_mark(s, MARK_NO_LEASE);
	}
	for (struct subject *s = o->subjects; due && 2 * lacking > up && s < end; s++)
		s->c.marks |= s->lacks_lease ? MARK_NO_LEASE : 0;
}

static void log_new_marks(const struct subject *s)
{
	const char *cause = gains_mark(s, MARK_UNRESPONSIVE)        ? fsm_fault_names[FSM_FAULT_UNRESPONSIVE]
	                    : gains_mark(s, MARK_NO_LEASE)          ? fsm_fault_names[FSM_FAULT_NO_LEASE]
	                    : gains_mark(s, MARK_ISOLATED)          ? fsm_fault_names[FSM_FAULT_ISOLATED]
	                    : s->c.overdue > s->m->observed.overdue ? fsm_fault_names[FSM_FAULT_NOT_STARTED]
	                                                            : NULL;
	if (cause)
		log_warn("broker.fault", "member=" STR_FMT " fault=%s", STR_ARG(s->m->id), cause);
	if (s->heard && (s->c.marks & MARK_DELAYED) && s->heard->logged_failure != s->m->observed.failed_index) {
		s->heard->logged_failure = s->m->observed.failed_index;
		log_warn("broker.delayed", "member=" STR_FMT " failures=%u", STR_ARG(s->m->id), s->c.failures);
	}
}

static void propose_changes(const struct observer *o)
{
	struct entry_builder b;
	entry_builder_init(&b);
	for (const struct subject *s = o->subjects; s < o->subjects + o->v->members->count; s++) {
		const struct fsm_observed *was = &s->m->observed;
		log_new_marks(s);
		if (s->c.marks == was->marks && s->c.overdue == was->overdue)
			continue;
		entry_builder_add(&b, CMD_BROKER_MARKS, &s->c);
	}
	if (b.count > 0 && !pass_held_back(o->p, CMD_BROKER_MARKS, false))
		(void)pass_propose_as(o->p, "core:leases", PASS_LEASES, &b, 0); /* The next turn retries. */
	else
		entry_builder_fini(&b);
}

void observer_turn(struct passes *p, uint64_t now_ms, bool checks_starts)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const struct observer o = {
		.p = p,
		.v = v,
		.timing = view_timing(v),
		.now_ms = now_ms,
		.failover_ms = (uint64_t)v->settings[FSM_SETTING_FAILOVER_AFTER_S] * 1000,
		.subjects = arena_zalloc(&p->lane.lv.arena, (v->members->count + 1) * sizeof(*o.subjects)),
	};
	p->observer_wanted = false;
	/* Held partitions do not start, through no fault of their leaders. */
	checks_starts = checks_starts && !recovery_holds_partitions(p);
	for (size_t i = 0; i < v->members->count; i++) {
		const struct fsm_member *m = &v->members->rows[i];
		const struct fsm_observed *state = &m->observed;
		struct subject *s = &o.subjects[i];
		s->m = m;
		s->c =
		    (struct cmd_broker_marks){ m->id, state->version, state->marks, state->failures, state->overdue };
		s->heard = m->registration || state->version ? heartbeats_edit(p->heartbeats, m->id) : NULL;
	}
	find_isolated_leaders(&o);
	for (struct subject *s = o.subjects; s < o.subjects + v->members->count; s++)
		if (s->heard)
			check_broker(&o, s, checks_starts);
	withhold_mass_accusation(&o);
	if (!v->term)
		return;
	mark_mass_lease_loss(&o);
	propose_changes(&o);
}
