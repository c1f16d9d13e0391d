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
#include "control/view/view_scope.h"
#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/partitions/move_causes.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "model/entry.h"

#define ENTRY_TRANSFERS 16 /* One stale transfer rejects its whole entry, so they stay small. */

/* New topics do not even out the shards of existing ones, so a rollout of workers must not wait for creates. */
static bool creates_could_replace(const struct cluster_view *v, const struct plan_intent *in)
{
	return !v->scope && (str_is(in->goal, "replicas") || str_is(in->goal, "topics") || str_is(in->goal, "leaders"));
}

static void add_intent(struct passes *p, struct entry_builder *b, const struct plan_intent *in)
{
	const bool transfer = in->leader.len > 0;
	const char *event = transfer         ? "copies.leader"
	                    : in->replicated ? "copies.planned"
	                    : in->abort      ? "move.taken_back"
	                                     : "move.planned";
	const struct str from = in->replicated && !transfer ? in->from : in->owner;
	const struct str to = transfer ? in->leader : in->abort ? in->target : in->to;
	p->only_evens_counts &= creates_could_replace(&p->lane.lv.view, in);
	plan_add_intent(b, in, p->lane.lv.view.settings[FSM_SETTING_MAX_MOVES],
	                transfer && pass_held_back(p, CMD_LEADER_ELECT, true));
	if (!node_held_back_by(&p->lane.lv.status, CMD_MOVE_CAUSE) && in->to.len > 0)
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
	if (str_is(str_of(in->refused), "held_back"))
		(void)pass_held_back(p, CMD_REPLICAS_CHANGE, false); /* Logs which server is behind. */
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

/* `scope` is the one that the view shows, or NULL. */
static void run_plan(struct passes *p, struct view_scope *scope, struct backlog_turn *queue)
{
	struct lane_view *lv = &p->lane.lv;
	struct policy_set *ps = p->lane.policies;
	struct plan_result plan;
	struct sandbox_fault fault;
	size_t shown = 0;
	const uint64_t began_ns = clock_mono_ns();
	struct buf obstacles = { 0 }, copy_rates = { 0 };
	lv->view.obstacles = &obstacles;
	lv->view.copy_rates = scope ? NULL : &copy_rates;
	int rc = plan_call(ps, &sandbox_budget_pass, &lv->view, &lv->arena, &plan, &fault);
	const bool has_failed = rc == ERR_INVALID;
	if (has_failed) {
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
		return;
	}
	backlog_note_plan(p, queue, &plan);
	if (scope) {
		scope->is_settled = !has_failed && scope->moves == 0 && !has_valid_intent(&plan);
		const size_t wanted = plan.count;
		pacing_trim_plan(&lv->view, &lv->arena, &plan);
		p->deferred_moves += wanted - plan.count;
	}
	if (scope && plan.count == 0 && !p->has_only_workers)
		return; /* The last empty plan on record explains the brokers. */
	decision_begin_plan(p, &plan, began_ns);
	/* What cannot be proposed now is planned again once the others are applied. */
	for (size_t i = 0, n = 1; n > 0 && i < plan.count; i += n) {
		n = 1;
		if (plan.items[i].refused)
			note_refused(p, &plan.items[i], &shown);
		else
			n = p->outstanding < p->plan_window ? propose(p, &plan.items[i], plan.count - i) : 0;
	}
	decision_end(p);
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
	const struct lane_host *host = p->lane.shared->host;
	if (host->repeat_plan && host->repeat_plan(&p->lane))
		return;
	struct backlog_turn queue = { 0 };
	if (!p->has_only_workers)
		run_plan(p, NULL, &queue);
	const struct cluster_view brokers = lv->view;
	struct view_scope *scopes = view_list_scopes(&brokers, STR_LIT(""), &lv->arena);
	for (struct view_scope *s = scopes; s; s = s->next) {
		view_enter_scope(&lv->view, s, &lv->arena);
		run_plan(p, s, &queue);
		lv->view = brokers;
	}
	backlog_publish(p, &queue);
	churn_publish(&p->restless, &lv->view);
	workers_mark_spares(p, scopes);
}
