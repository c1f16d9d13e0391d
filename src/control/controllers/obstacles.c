/* Find out what blocks each drain, and replicate it.
 *
 * The rebalance policy reports its obstacles with cluster:blocked. For a policy that does not, the obstacle is an
 * intent that the core refused, or the reason of a plan that does nothing. A dry run asks the same policy. */
#include <stdio.h>
#include <string.h>

#include "base/log.h"
#include "codec/utf8.h"
#include "control/controllers/controllers.h"
#include "control/view/view_replicas.h"
#include "fsm/members/drains.h"
#include "fsm/workers/workers.h"

#define REFRESH_TURNS 30 /* A message names an example, which may differ in every plan. */

/* The value of FSM_REPORT_DRAIN. */
struct note {
	raft_term term;
	raft_index index;
	struct view_obstacle obstacle;
};

static struct view_obstacle make_obstacle(const char *code, const char *message)
{
	struct view_obstacle o = { 0 };
	snprintf(o.code, sizeof(o.code), "%s", code);
	(void)utf8_copy_clean(o.message, sizeof(o.message), str_of(message));
	return o;
}

static uint64_t count_replicas(const struct cluster_view *v, struct str id)
{
	struct fsm_member_counts counts;
	return fsm_get_member_counts(v->txn, id, &counts) == 0 ? fsm_member_replicas(&counts) + counts.coming : 0;
}

static bool has_moves(struct store_txn *txn, struct arena *arena)
{
	struct fsm_moves moves;
	return fsm_list_moves(txn, NULL, 1, arena, &moves) != 0 || moves.count > 0;
}

static struct view_obstacle find_in_plan(const struct cluster_view *v, struct arena *arena,
                                         const struct plan_result *plan, const struct buf *reported, struct str id)
{
	const struct view_obstacle *own = view_find_obstacle(reported, id);
	const struct plan_intent *refused = NULL;
	if (own && own->code[0])
		return *own;
	for (const struct plan_intent *in = plan->items; in < plan->items + plan->count; in++) {
		if (!in->refused)
			return make_obstacle("", "");
		if (str_eq(in->replicated ? in->from : in->owner, id))
			refused = in;
	}
	if (has_moves(v->txn, arena))
		return make_obstacle("", "");
	if (refused && strcmp(refused->refused, "records_lost") == 0)
		return make_obstacle(refused->refused,
		                     arena_printf(arena,
		                                  STR_FMT "/%lld has lost records, and " STR_FMT
		                                          " may have an old log of it; see `veena why " STR_FMT "`",
		                                  STR_ARG(refused->topic), (long long)refused->partition,
		                                  STR_ARG(refused->to), STR_ARG(refused->topic)));
	if (refused)
		return make_obstacle(refused->refused,
		                     arena_printf(arena, "the planned move of " STR_FMT "/%lld is refused",
		                                  STR_ARG(refused->topic), (long long)refused->partition));
	return make_obstacle("not_planned", arena_printf(arena, "the rebalance policy plans no move%s" STR_FMT,
	                                                 plan->reason.len ? ": " : "", STR_ARG(plan->reason)));
}

/* What keeps the policy from running at all. */
static struct view_obstacle find_brake(struct passes *p, enum policy_kind kind)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const char *name = policy_kind_name(kind);
	const char *hold = kind == POLICY_DRAIN ? view_check_hold(v) : view_check_rollback(v);
	if (hold)
		return make_obstacle(hold, "recovery holds partitions; run `veena recovery status`");
	if (lane_is_paused(&p->lane, kind))
		return make_obstacle("paused", arena_printf(&p->lane.lv.arena,
		                                            "the %s policy is paused; run `veena control resume %s`",
		                                            name, name));
	if (kind == POLICY_REBALANCE && v->settings[FSM_SETTING_MAX_MOVES] <= 0)
		return make_obstacle("paused", "max_moves is 0; run `veena settings set max_moves=8`");
	return make_obstacle("", "");
}

static struct fsm_report_key note_key(enum policy_kind kind, struct str id)
{
	struct fsm_report_key key = fsm_member_key(FSM_REPORT_DRAIN, id);
	key.partition = kind;
	return key;
}

static void store_note(struct passes *p, enum policy_kind kind, struct str id, struct view_obstacle o)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const struct note n = { p->term, v->index, o };
	if (v->reports)
		(void)fsm_reports_put(v->reports, note_key(kind, id), &n, sizeof(n), v->reports_ms);
}

void obstacles_note_plan(struct passes *p, const struct plan_result *plan, const struct buf *reported)
{
	struct lane_view *lv = &p->lane.lv;
	const struct fsm_members *members = lv->view.members;
	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++) {
		if (m->draining)
			store_note(p, POLICY_REBALANCE, m->id,
			           find_in_plan(&lv->view, &lv->arena, plan, reported, m->id));
	}
}

/* Until the member is empty, the verdict only repeats that it is not. */
void obstacles_note_verdict(struct passes *p, struct str member, const char *code, struct str message)
{
	const bool counts = code && count_replicas(&p->lane.lv.view, member) == 0;
	const char *text = message.len ? arena_printf(&p->lane.lv.arena, STR_FMT, STR_ARG(message))
	                               : "the drain policy does not release the member yet";
	store_note(p, POLICY_DRAIN, member, make_obstacle(counts ? code : "", counts ? text : ""));
}

static struct view_obstacle find_stuck_move(struct passes *p, const struct fsm_moves *moves, struct str id)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const struct fsm_move *losing = NULL;
	for (const struct fsm_move *m = moves->items; m < moves->items + moves->count; m++) {
		const struct fsm_member *target = fsm_members_find(v->members, m->target);
		const bool is_dead = !target || !target->alive;
		struct fsm_move_watch w;
		if (m->kind == FSM_MOVE_ADD || !str_eq(m->from, id))
			continue;
		if (is_dead ||
		    (fsm_get_move_watch(v->reports, m, &w) && (w.is_stalled || (w.attempts > 1 && !w.position))))
			return make_obstacle(is_dead ? "target_dead" : "move_stalled",
			                     arena_printf(&p->lane.lv.arena,
			                                  "the move of " STR_FMT "/%u to " STR_FMT
			                                  " makes no progress; see `veena moves`",
			                                  STR_ARG(m->topic), m->partition, STR_ARG(m->target)));
		if (!losing && fsm_move_is_losing(v->reports, m))
			losing = m;
	}
	if (!losing)
		return make_obstacle("", "");
	return make_obstacle("move_losing",
	                     arena_printf(&p->lane.lv.arena,
	                                  STR_FMT "/%u is written faster than " STR_FMT " copies it; see `veena moves`",
	                                  STR_ARG(losing->topic), losing->partition, STR_ARG(losing->target)));
}

/* False: no policy has looked at this drain yet, so its recorded obstacle stands. */
static bool find_current(struct passes *p, const struct fsm_moves *moves, struct str id, const struct fsm_drain *drain,
                         struct view_obstacle *out)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const enum policy_kind kind = count_replicas(v, id) ? POLICY_REBALANCE : POLICY_DRAIN;
	struct note n;
	*out = find_brake(p, kind);
	if (out->code[0])
		return true;
	if (fsm_reports_get(v->reports, note_key(kind, id), &n, v->reports_ms) < 0 || n.term != p->term ||
	    n.index < fsm_drain_start(drain))
		return false;
	*out = n.obstacle.code[0] ? n.obstacle : find_stuck_move(p, moves, id);
	return true;
}

static void add_status(struct passes *p, const struct fsm_moves *moves, struct str id, struct entry_builder *b)
{
	const struct cluster_view *v = &p->lane.lv.view;
	struct view_obstacle o = { 0 };
	struct cmd_drain_status c = { .id = id };
	struct fsm_drain drain;
	if (fsm_get_drain(v->txn, id, &drain) != 0)
		return;
	if (drain.rank == 0) /* The member began the drain itself, or an older release did. */
		(void)fsm_member_bytes(v->txn, v->reports, id, &c.bytes);
	else if (!find_current(p, moves, id, &drain, &o) ||
	         (str_is(drain.code, o.code) &&
	          (str_is(drain.message, o.message) || p->supervisor.turn % REFRESH_TURNS != 0)))
		return;
	c.code = str_of(o.code);
	c.message = str_of(o.message);
	entry_builder_add(b, CMD_DRAIN_STATUS, &c);
	if (o.code[0] && !str_is(drain.code, o.code))
		log_warn("drain.blocked", "member=" STR_FMT " code=%s reason=\"%s\"", STR_ARG(id), o.code, o.message);
}

void obstacles_turn(struct passes *p, const struct fsm_moves *moves)
{
	const struct cluster_view *v = &p->lane.lv.view;
	struct entry_builder b;
	entry_builder_init(&b);
	for (size_t i = 0; i < v->members->count && b.count < PASS_PROPOSALS_MAX; i++) {
		const struct fsm_member *m = &v->members->rows[i];
		if (m->draining && rule_member_id(m->id) && !view_has_only_narad_types(v))
			add_status(p, moves, m->id, &b);
	}
	if (b.count > 0)
		(void)pass_propose_as(p, "core:moves", PASS_SUPERVISOR, &b, 0); /* The next turn retries. */
	else
		entry_builder_fini(&b);
}

/* Run the policy on a view in which the member drains. */
static struct view_obstacle try_drain(struct passes *p, const struct fsm_member *m, struct str labels,
                                      struct view_audit *audit)
{
	struct lane_view *lv = &p->lane.lv;
	const struct fsm_members *real = lv->view.members;
	struct fsm_member *rows = arena_dup(&lv->arena, real->rows, real->count * sizeof(*rows));
	const struct fsm_members members = {
		.version = real->version, .count = real->count, .rows = rows, .has_redis_agents = real->has_redis_agents
	};
	struct view_obstacle o = { 0 };
	struct cluster_view view = lv->view;
	struct buf reported = { 0 };
	struct plan_result plan;
	struct sandbox_fault fault;
	rows[m - real->rows].draining = true;
	rows[m - real->rows].labels = labels;
	view.members = &members;
	view.trial_drain = m->id;
	view.obstacles = &reported;
	view.audit = audit;
	view.surveys = NULL;
	view.worklists = NULL;
	view.log = NULL;
	if (view.settings[FSM_SETTING_MAX_MOVES] <= 0)
		view.settings[FSM_SETTING_MAX_MOVES] = 1;
	if (plan_call(p->lane.policies, &sandbox_budget_pass, &view, &lv->arena, &plan, &fault) == 0) {
		plan_check_allowed(p->lane.policies, &sandbox_budget_pass, &view, &lv->arena, &plan);
		const struct view_obstacle *own = view_find_obstacle(&reported, m->id);
		o = find_in_plan(&view, &lv->arena, &plan, &reported, m->id);
		o.unchecked = own ? own->unchecked : 0;
	} else {
		o.unchecked = count_replicas(&view, m->id);
	}
	buf_fini(&reported);
	return o;
}

void obstacles_predict(struct passes *p, struct svc_policy_question *q)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const struct fsm_member *m = fsm_members_find(v->members, q->member);
	struct view_obstacle o = { 0 };
	struct view_audit audit = { .part = VIEW_AUDIT_DRAIN };
	if (m && !view_check_rollback(v))
		o = try_drain(p, m, q->args, &audit);
	q->violations = arena_dup(&q->arena, &audit.found, sizeof(audit.found));
	q->unchecked = o.unchecked;
	q->is_transient = !o.code[0] || strcmp(o.code, "waiting") == 0;
	if (!o.code[0])
		o = find_brake(p, POLICY_REBALANCE);
	q->result = SVC_POLICY_YES;
	q->index = v->index;
	q->code = arena_str(&q->arena, str_of(o.code));
	snprintf(q->reason, sizeof(q->reason), "%s", o.message);
}
