/* The rebalance: the policy plans, the core judges, and each intent that is left becomes one compare-and-set entry.
 * Consecutive leadership transfers share entries, and so do moves of shards. The brokers and each scope of workers
 * get a plan of their own.
 *
 * The entries go out in the plan's order, since a move that is taken back makes room for another. */
#include "base/clock.h"
#include "base/log.h"
#include "control/calls/pacing.h"
#include "control/controllers/backlog.h"
#include "control/controllers/churn.h"
#include "control/controllers/controllers.h"
#include "control/controllers/fleets.h"
#include "control/view/view_first_shards.h"
#include "control/view/view_round.h"
#include "fsm/changes/changes.h"
#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/partitions/move_causes.h"
#include "fsm/partitions/rule_rates.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "model/entry.h"

#define ENTRY_TRANSFERS 16 /* One stale transfer rejects its whole entry, so they stay small. */
#define IDLE_RATES_MS 60000

static void add_intent(struct passes *p, struct entry_builder *b, const struct plan_intent *in)
{
	const bool transfer = in->leader.len > 0;
	const char *event = transfer         ? "copies.leader"
	                    : in->replicated ? "copies.planned"
	                    : in->abort      ? "move.taken_back"
	                                     : "move.planned";
	const struct str from = in->replicated && !transfer ? in->from : in->owner;
	const struct str to = transfer ? in->leader : in->abort ? in->target : in->to;
	plan_add_intent(b, in, p->lane.lv.view.settings[FSM_SETTING_MAX_MOVES]);
	if (in->to.len > 0)
		fsm_add_move_cause(b, in->topic, in->partition, in->to, in->cause);
	if (p->planning == PLAN_ON_SCHEDULE) /* A preview has no operator to inform. */
		churn_note_intent(&p->restless, &p->lane.lv.view, in);
	log_info(event, "topic=" STR_FMT " partition=%lld from=" STR_FMT " to=" STR_FMT " reason=\"" STR_FMT "\"",
	         STR_ARG(in->topic), (long long)in->partition, STR_ARG(from), STR_ARG(to), STR_ARG(in->reason));
}

/* Proposes one entry that starts with the first of `count` intents. Returns how many it has, or 0 on failure. */
static size_t propose(struct passes *p, const struct plan_intent *in, size_t count)
{
	struct entry_builder b;
	size_t n = 0;
	entry_builder_init(&b);
	do
		add_intent(p, &b, &in[n++]);
	while (n < count && n < ENTRY_TRANSFERS && (p->lane.lv.view.scope || (in[0].leader.len && in[n].leader.len)) &&
	       !in[n].refused && str_eq(in[n].goal, in->goal));
	if (!pass_propose_for(p, POLICY_REBALANCE, in->goal, &b, n))
		return 0;
	for (size_t i = 0; i < n; i++)
		plan_note_start(&p->lane.lv.view, &in[i]);
	return n;
}

static void note_refused(struct passes *p, const struct plan_intent *in, size_t *shown)
{
	lane_count_intents(p->lane.shared, POLICY_REBALANCE, SVC_INTENT_REFUSED, 1);
	if ((*shown)++ < 8)
		log_info("move.refused", "topic=" STR_FMT " partition=%lld to=" STR_FMT " code=%s", STR_ARG(in->topic),
		         (long long)in->partition, STR_ARG(in->to), in->refused);
}

static bool has_valid_intent(const struct plan_result *plan)
{
	for (size_t i = 0; i < plan->count; i++)
		if (!plan->items[i].refused)
			return true;
	return false;
}

/* A pace that was measured under other limits says nothing about the time left. */
static void publish_copy_rates(struct passes *p, struct buf *given)
{
	const int64_t setting = p->lane.lv.view.settings[FSM_SETTING_MAX_COPY_RATE];
	if (copy_rates_replace(&p->lane.shared->copy_rates, given) || setting != p->paced_copy_rate)
		p->pace = (struct move_pace){ 0 };
	p->paced_copy_rate = setting;
}

/* A rule may give new rates in every pass, so they are logged only once a minute unless it is urgent: while moves
 * are in flight, or when no further pass will come. */
void rebalance_log_rates(struct passes *p, bool is_urgent, uint64_t now_ms)
{
	struct lane_view *lv = &p->lane.lv;
	const struct copy_rates *rates = &p->lane.shared->copy_rates;
	const bool is_due = is_urgent || p->rates_logged_ms == 0 || now_ms - p->rates_logged_ms >= IDLE_RATES_MS;
	if (!rates->is_planned || !is_due || node_held_back_by(&lv->status, CMD_RULE_RATES))
		return;
	const struct cmd_rule_rates command = copy_rates_command(rates, &lv->arena);
	if (fsm_has_rule_rates(lv->view.txn, &command))
		return;
	struct entry_builder b;
	entry_builder_init(&b);
	entry_builder_add(&b, CMD_RULE_RATES, &command);
	if (pass_propose_as(p, "core:moves", PASS_SUPERVISOR, &b, 0))
		p->rates_logged_ms = now_ms;
}

/* A policy that does not use the engine, or that drops its intents, must not stall a rollout. */
static void add_first_shards(struct passes *p, struct plan_result *plan)
{
	struct lane_view *lv = &p->lane.lv;
	struct plan_result first;
	struct sandbox_fault fault;
	if (has_valid_intent(plan) || !view_needs_first_shards(&lv->view))
		return;
	if (plan_call_first_shards(p->lane.policies, &sandbox_budget_pass, &lv->view, &lv->arena, &first, &fault) != 0)
		return;
	plan_check_allowed(p->lane.policies, &sandbox_budget_pass, &lv->view, &lv->arena, &first);
	if (has_valid_intent(&first))
		*plan = first;
}

/* Returns how many intents it has proposed. The others are planned again once these are applied. */
static size_t propose_plan(struct passes *p, const struct plan_result *plan, uint64_t began_ns)
{
	size_t shown = 0, proposed = 0;
	decision_begin_plan(p, plan, began_ns);
	for (size_t i = 0, n = 1; n > 0 && i < plan->count; i += n) {
		n = 1;
		if (plan->items[i].refused) {
			note_refused(p, &plan->items[i], &shown);
			continue;
		}
		n = p->outstanding < p->plan_window ? propose(p, &plan->items[i], plan->count - i) : 0;
		proposed += n;
	}
	decision_end(p);
	return proposed;
}

/* Nor must a policy that fails, or does not load. The view shows a scope. */
static void send_only_first_shards(struct passes *p)
{
	const uint64_t began_ns = clock_mono_ns();
	struct plan_result plan = { 0 };
	add_first_shards(p, &plan);
	pacing_trim_plan(&p->lane.lv.view, &p->lane.lv.arena, &plan);
	if (plan.count > 0)
		(void)propose_plan(p, &plan, began_ns);
}

/* Without the layout and the placement policy, it is not known where a shard may run. */
static void continue_rollouts(struct passes *p)
{
	struct lane_view *lv = &p->lane.lv;
	const struct cluster_view brokers = lv->view;
	if (policy_is_refused(p->lane.policies, POLICY_LAYOUT) || policy_is_refused(p->lane.policies, POLICY_PLACEMENT))
		return;
	struct view_scope *scopes = view_list_scopes(&brokers, STR_LIT(""), &lv->arena);
	for (struct view_scope *s = scopes; s; s = s->next) {
		view_enter_scope(&lv->view, s, &lv->arena);
		send_only_first_shards(p);
		lv->view = brokers;
	}
	workers_mark_spares(p, scopes);
}

/* The plan's own reason names averages, which change with every report. */
static uint64_t hash_waits(const struct view_outcome *outcome)
{
	const struct move_wait *first = outcome->queue->waits, *last = first + outcome->queue->wait_count - 1;
	return fsm_hash(outcome->state) + fsm_hash(first->reason) + fsm_hash(last->reason);
}

/* The last empty plan on record usually explains the brokers. One for workers is recorded only if moves wait, and only
 * once for each reason, because the plans would otherwise take turns and displace all other decisions. The brokers'
 * must then not follow it as if nothing were due. `wanted` counts the plan's moves before their pacing. */
static bool is_worth_recording(const struct passes *p, const struct plan_result *plan, size_t wanted,
                               struct view_round *round)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const uint64_t last_hash = round->reason_hash;
	const bool has_waits = plan->outcome.queue && plan->outcome.queue->wait_count > 0;
	if (p->has_only_workers)
		return true;
	if (!v->scope && p->fleets.count > 1 && str_is(plan->outcome.state, "no_members") &&
	    !fsm_has_broker(v->members))
		return false; /* The cluster is one of workers, for which that reason is wrong. */
	if (!v->scope)
		return !fleets_have_waiting_shards(&p->fleets) || !str_is(plan->reason, "balanced");
	if (wanted > 0 && plan->count == 0)
		return false; /* Its reason names moves, of which none starts. */
	round->reason_hash = plan->count == 0 && has_waits ? hash_waits(&plan->outcome) : 0;
	return plan->count > 0 || (has_waits && round->reason_hash != last_hash);
}

/* `scope` is the one that the view shows, or NULL. */
static void run_plan(struct passes *p, struct view_scope *scope, struct backlog_turn *queue)
{
	struct lane_view *lv = &p->lane.lv;
	struct policy_set *ps = p->lane.policies;
	struct plan_result plan;
	struct sandbox_fault fault;
	const uint64_t began_ns = clock_mono_ns();
	struct buf obstacles = { 0 }, copy_rates = { 0 };
	lv->view.obstacles = &obstacles;
	lv->view.copy_rates = scope ? NULL : &copy_rates;
	int rc = plan_call(ps, &sandbox_budget_pass, &lv->view, &lv->arena, &plan, &fault);
	if (rc == ERR_INVALID) {
		buf_clear(&obstacles);
		buf_clear(&copy_rates);
		rc = plan_call_repairs(ps, &sandbox_budget_pass, &lv->view, &lv->arena, &plan, &fault);
	}
	lv->view.obstacles = lv->view.copy_rates = NULL;
	if (!scope)
		publish_copy_rates(p, &copy_rates);
	if (rc == 0) {
		plan_check_allowed(ps, &sandbox_budget_pass, &lv->view, &lv->arena, &plan);
		obstacles_note_plan(p, &plan, &obstacles);
	}
	buf_fini(&obstacles);
	if (rc != 0) {
		if (rc != ERR_INVALID)
			log_error("rebalance.state", "code=%s", err_name(rc));
		else if (scope)
			send_only_first_shards(p);
		return;
	}
	backlog_note_plan(p, queue, &plan);
	const struct view_outcome outcome = plan.outcome; /* The first shards may replace the plan. */
	view_set_period(&lv->view, outcome.average_s);
	size_t wanted = 0;
	if (scope) {
		add_first_shards(p, &plan);
		wanted = plan.count;
		pacing_trim_plan(&lv->view, &lv->arena, &plan);
		p->deferred_moves += wanted - plan.count;
	}
	struct view_round round;
	(void)view_get_round(&lv->view, &round);
	const size_t started = is_worth_recording(p, &plan, wanted, &round) ? propose_plan(p, &plan, began_ns) : 0;
	/* New topics do not even out the shards of existing ones, so a rollout of workers must not wait for creates. */
	if (started > 0)
		p->only_evens_counts &= !scope && outcome.only_evens_counts;
	if (outcome.round) {
		round.numbers = *outcome.round;
		(void)view_add_round_number(&round.numbers, VIEW_ROUND_STARTED, (double)started);
		view_put_round(&lv->view, &round);
	}
}

/* `scope` is NULL for the brokers. Returns true if the fleet was due. */
static bool plan_fleet(struct passes *p, size_t fleet, struct view_scope *scope, struct backlog_turn *queue)
{
	struct lane_view *lv = &p->lane.lv;
	if (!fleets_is_due(p, fleet)) {
		fleets_reuse_queue(p, fleet, queue);
		return false;
	}
	const struct cluster_view brokers = lv->view;
	const uint32_t outstanding = p->outstanding;
	const size_t first_part = queue->parts.len;
	if (scope)
		view_enter_scope(&lv->view, scope, &lv->arena);
	run_plan(p, scope, queue);
	fleets_note_plan(p, fleet, p->outstanding > outstanding, queue, first_part);
	if (scope)
		lv->view = brokers;
	return true;
}

/* Resuming is an event, and the engine takes an empty round for one. The rounds are emptied when the pause begins, so
 * that a simulation's copy resumes as the cluster will. */
void rebalance_note_pause(struct passes *p)
{
	struct lane_view *lv = &p->lane.lv;
	if (p->was_off || !lane_is_rebalance_off(&p->lane))
		return;
	p->was_off = true;
	view_put_round(&lv->view, &(struct view_round){ 0 });
	for (struct view_scope *s = view_list_scopes(&lv->view, STR_LIT(""), &lv->arena); s; s = s->next) {
		struct cluster_view entered = lv->view;
		view_enter_scope(&entered, s, &lv->arena);
		view_put_round(&entered, &(struct view_round){ 0 });
	}
}

void rebalance_turn(struct passes *p)
{
	struct lane_view *lv = &p->lane.lv;
	if (p->sweep_due && !p->sweep_is_stuck) {
		/* Place first: that may even out the members without copying data. A repair may still be due. */
		p->only_evens_counts = false;
		return;
	}
	p->wanted[POLICY_REBALANCE] = false;
	if (lv->view.settings[FSM_SETTING_MAX_MOVES] <= 0 || pass_held_back(p, CMD_MOVE_ABORT_IF, false))
		return;
	p->deferred_moves = 0;
	if (policy_set_holds_moves(p->lane.policies)) {
		continue_rollouts(p);
		return;
	}
	const struct lane_host *host = p->lane.shared->host;
	if (host->repeat_plan && host->repeat_plan(&p->lane))
		return;
	struct backlog_turn queue = { 0 };
	struct view_scope *scopes = view_list_scopes(&lv->view, STR_LIT(""), &lv->arena);
	size_t fleet = 0;
	p->fleets.wants_all |= p->was_off;
	p->was_off = false;
	fleets_follow_changes(p, scopes);
	bool has_planned = !p->has_only_workers && plan_fleet(p, fleet, NULL, &queue);
	for (struct view_scope *s = scopes; s; s = s->next)
		has_planned |= plan_fleet(p, ++fleet, s, &queue);
	if (has_planned || p->has_only_workers)
		backlog_publish(p, &queue);
	buf_fini(&queue.parts);
	churn_publish(&p->restless, &lv->view);
	workers_mark_spares(p, scopes);
}
