/* The lane of passes: when they run, and what becomes of what they propose.
 *
 *   prune -> sweep -> liveness -> rebalance -> drain
 *
 * All run when this node takes office and every 10 s, pruning every minute; heartbeats are looked at every second. In
 * between, each 250 ms, version counters say whether something changed that policies see, or a policy itself: that asks
 * for a rebalance and a look at drains, and a member that becomes one that may be given partitions (alive, not
 * draining, placeable) asks for a sweep: once every voter is alive, or one second after the latest arrival, so that
 * members that start together share what there is.
 *
 * A pass proposes compare-and-set entries under the term it runs in, and the next begins when they are applied or
 * refused: so each plans on what the last one did. Nothing is proposed under an older term than the one at append, and
 * what a lost term left is not ours. */
#include "control/control_internal.h"

#include <assert.h>
#include <string.h>

#include "base/log.h"
#include "base/mem.h"
#include "control/view/view_replicas.h"
#include "fsm/changes/changes.h"
#include "fsm/fsm.h"
#include "fsm/topics/topics.h"
#include "model/entry.h"

#define TICK_MS 10000
#define PRUNE_MS 60000
#define LOOK_MS 1000        /* at heartbeats */
#define WATCH_MS 250        /* how often membership is looked at: one atomic load */
#define SETTLE_MS 1000      /* after the latest arrival */
#define SWEEP_AGAIN_MS 1000 /* a change sweeps no sooner after the last sweep */
#define STATE_RETRY_MS 20   /* while the term's first entry is not applied */

void passes_init(struct passes *p, struct control *c, const char *policy_dir)
{
	lane_init(&p->lane, &c->shared, policy_dir);
	pthread_mutex_init(&p->heartbeats.lock, NULL);
	p->completions = queue_new(4 * PASS_PROPOSALS_MAX, sizeof(struct node_completion), &p->lane.wake);
	p->questions = queue_new(REQUESTS_MAX, sizeof(struct svc_policy_question *), &p->lane.wake);
}

void passes_fini(struct passes *p)
{
	struct svc_policy_question *q;
	while (queue_take(p->questions, &q))
		svc_policy_question_unref(q); /* the asking threads have ended */
	queue_free(p->questions);
	queue_free(p->completions);
	buf_fini(&p->resume);
	mem_free(p->orphans_logged);
	buf_fini(&p->receivers);
	liveness_reset(p);
	pthread_mutex_destroy(&p->heartbeats.lock);
	lane_fini(&p->lane);
}

/* ---- what became of it ---- */

static void note_intents(struct passes *p, const struct pass_sent *sent, const struct node_completion *done)
{
	const enum svc_intent_outcome outcome = done->code == 0  ? SVC_INTENT_APPLIED
	                                        : done->code > 0 ? SVC_INTENT_REFUSED
	                                                         : SVC_INTENT_DROPPED;
	const char *code = done->code == 0  ? NULL
	                   : done->code > 0 ? fsm_refusal_word(done->code)
	                                    : err_name(done->code);
	if (sent->kind < POLICY_KIND_COUNT)
		lane_count_intents(p->lane.shared, (enum policy_kind)sent->kind, outcome, sent->intents);
	if (sent->decision)
		decisions_settle(p->lane.shared->decisions, sent->decision, sent->first, sent->intents, outcome, code,
		                 done->index);
	if (code)
		log_debug("pass.refused", "kind=%u reason=%s command=%llu", sent->kind, code,
		          (unsigned long long)done->detail);
}

static void take_completions(struct passes *p)
{
	struct node_completion done;
	while (queue_take(p->completions, &done)) {
		const struct pass_sent *sent = &p->sent[done.slot];
		if (done.generation != p->generation)
			continue;
		p->outstanding--;
		/* A server that left the configuration, or leadership that moved: the drain goes on from there. */
		if (sent->kind == PASS_CHANGE || sent->kind == PASS_TRANSFER)
			p->wanted[POLICY_DRAIN] = done.code == 0;
		note_intents(p, sent, &done);
		/* One partition changed meanwhile: the others' leaders are as gone as before. */
		if (sent->kind == POLICY_FAILOVER && done.code > 0)
			p->wanted[POLICY_FAILOVER] = true;
	}
}

/* ---- when ---- */

static const struct {
	enum policy_kind kind;
	void (*run)(struct passes *p);
	unsigned triggers;
} controllers[] = {
#define PASS_ROW(kind, run, triggers) { POLICY_##kind, run, triggers },
	PASS_MAP(PASS_ROW)
};

static void trigger(struct passes *p, enum pass_trigger event)
{
	for (size_t i = 0; i < ARRAY_LEN(controllers); i++)
		p->wanted[controllers[i].kind] |= (controllers[i].triggers & event) != 0;
}

static void want_sweep(struct passes *p)
{
	p->wanted[POLICY_PLACEMENT] = true;
	p->sweep_due = false;
	buf_clear(&p->resume);
}

static bool has_unplaced(const struct passes *p)
{
	struct str name;
	return fsm_next_unplaced(p->lane.lv.view.txn, (struct str){ "", 0 }, &name) == 0;
}

/* Membership moved: an arrival (it came alive, or may be given partitions again) starts (or starts again) the wait for
 * the others. */
static void watch_members(struct passes *p, uint64_t now_ms)
{
	const struct fsm_members *m = p->lane.lv.view.members;
	if (m->version != p->members_seen) {
		p->trigger = "change";
		if (place_receivers_grew(&p->receivers, m))
			p->settle_until_ms = now_ms + SETTLE_MS;
		else
			trigger(p, ON_SETTLED);
		trigger(p, ON_MEMBERS);
		p->members_seen = m->version;
	}
	if (p->settle_until_ms && (now_ms >= p->settle_until_ms || lane_voters_alive(&p->lane))) {
		p->settle_until_ms = 0;
		trigger(p, ON_SETTLED);
		want_sweep(p);
	}
}

/* What else a policy goes by; members have a watch of their own. */
static raft_index last_change(const struct fsm *f)
{
	static const enum fsm_domain seen[] = { FSM_DOMAIN_TOPICS, FSM_DOMAIN_ASSIGNMENTS, FSM_DOMAIN_SETTINGS,
		                                FSM_DOMAIN_POLICIES };
	raft_index last = 0;
	for (size_t i = 0; i < ARRAY_LEN(seen); i++) {
		const raft_index version = fsm_domain_version(f, seen[i]);
		last = version > last ? version : last;
	}
	return last;
}

static void watch_state(struct passes *p, uint64_t now_ms)
{
	const raft_index change = last_change(node_fsm(p->lane.shared->node));
	if (p->sweep_due && now_ms >= p->next_sweep_ms)
		want_sweep(p);
	if (change == p->change_seen)
		return;
	p->trigger = "change";
	p->change_seen = change;
	trigger(p, ON_STATE);
	if (has_unplaced(p)) {
		p->sweep_due = now_ms < p->next_sweep_ms;
		if (!p->sweep_due)
			want_sweep(p);
	}
}

static void watch_clock(struct passes *p, uint64_t now_ms)
{
	if (now_ms >= p->next_prune_ms) {
		p->next_prune_ms = now_ms + PRUNE_MS;
		p->prune_wanted = true;
	}
	if (now_ms >= p->next_tick_ms) {
		p->next_tick_ms = now_ms + TICK_MS;
		trigger(p, ON_STATE);
		want_sweep(p);
	}
}

/* A new term begins: what the last one left is not ours. */
static void begin_term(struct passes *p, raft_term term, uint64_t now_ms)
{
	p->term = term;
	p->term_began_ms = now_ms;
	p->decision = 0;
	p->generation++;
	p->outstanding = 0;
	p->members_seen = UINT64_MAX; /* no version is */
	p->change_seen = UINT64_MAX;
	buf_clear(&p->receivers);
	p->settle_until_ms = 0;
	p->next_tick_ms = p->next_look_ms = p->next_prune_ms = p->next_sweep_ms = now_ms;
	p->sweep_due = false;
	p->prune_wanted = false;
	memset(p->wanted, 0, sizeof(p->wanted));
	memset(p->blocked_said, 0, sizeof(p->blocked_said));
	atomic_store(&p->lane.shared->moves_source_dead, 0);
	atomic_store(&p->lane.shared->moves_target_dead, 0);
	decisions_begin_term(p->lane.shared->decisions, term);
	liveness_reset(p);
}

/* A paused kind stays wanted: it goes on as soon as it may. */
static bool is_due(struct passes *p, enum policy_kind kind)
{
	/* The failover pass handles its own pause: it still serves controlled shutdowns. */
	if (!p->wanted[kind] || p->outstanding > 0 || (kind != POLICY_FAILOVER && lane_is_paused(&p->lane, kind)))
		return false;
	/* While partitions are held, it is not known what each member stores. */
	return (kind != POLICY_REBALANCE && kind != POLICY_DRAIN) || !recovery_holds_partitions(p);
}

/* Each waits for what those before it proposed. */
static void run_passes(struct passes *p, uint64_t now_ms)
{
	if (p->prune_wanted && p->outstanding == 0)
		placement_prune(p);
	if (is_due(p, POLICY_PLACEMENT))
		placement_sweep(p, now_ms);
	if (now_ms >= p->next_look_ms && p->outstanding == 0) {
		p->next_look_ms = now_ms + LOOK_MS;
		heartbeats_publish(&p->heartbeats, &p->lane.lv, false);
		liveness_turn(p, now_ms);
		heartbeats_publish(&p->heartbeats, &p->lane.lv, true);
		leases_expire(p, now_ms);
		rebalance_check_blocked(p);
		recovery_turn(p, now_ms);
		trigger(p, ON_SECOND);
	}
	for (size_t i = 0; i < ARRAY_LEN(controllers); i++) {
		if (is_due(p, controllers[i].kind))
			controllers[i].run(p);
	}
	if (!p->wanted[POLICY_PLACEMENT] && p->next_sweep_ms < now_ms)
		p->next_sweep_ms = now_ms + SWEEP_AGAIN_MS;
}

static uint64_t next_deadline(const struct passes *p, uint64_t now_ms)
{
	uint64_t next = now_ms + WATCH_MS;
	if (p->settle_until_ms && p->settle_until_ms < next)
		next = p->settle_until_ms;
	if (p->next_look_ms < next)
		next = p->next_look_ms;
	if (p->sweep_due && p->next_sweep_ms < next)
		next = p->next_sweep_ms;
	return p->next_tick_ms < next ? p->next_tick_ms : next;
}

uint64_t passes_turn(struct passes *p, uint64_t now_ms)
{
	const raft_term term = atomic_load(&p->lane.shared->leading);
	take_completions(p);
	if (term != p->term)
		begin_term(p, term, now_ms);
	if (term == 0) {
		lane_fail_requests(p->questions, "this node is no longer the leader");
		return UINT64_MAX;
	}
	lane_refresh(&p->lane, now_ms);
	if (!lane_open_view(&p->lane, now_ms))
		return now_ms + STATE_RETRY_MS;
	if (now_ms >= p->next_look_ms || p->lane.lv.view.members->version != p->members_seen ||
	    view_timing(&p->lane.lv.view).heartbeat_ms != p->heartbeats.timing.heartbeat_ms)
		heartbeats_update(&p->heartbeats, &p->lane.lv, now_ms);
	heartbeats_publish(&p->heartbeats, &p->lane.lv, true);
	policy_try_turn(p);
	p->trigger = "timer";
	watch_members(p, now_ms);
	watch_state(p, now_ms);
	watch_clock(p, now_ms);
	run_passes(p, now_ms);
	lane_close_view(&p->lane);
	return queue_is_empty(p->questions) ? next_deadline(p, now_ms) : now_ms;
}
