/* Supervise the workers: abort the moves to those that may be dead, time the starts of shards, and find the spares.
 *
 * A handover that the owner does not finish is only reported. Nothing but its release or the end of its lease shows
 * that the shard has stopped. */
#include "fsm/workers/workers.h"
#include "base/log.h"
#include "control/controllers/controllers.h"
#include "control/view/view_first_shards.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/names.h"
#include "fsm/workers/returns.h"
#include "fsm/workers/runs.h"

static void propose(struct passes *p, struct entry_builder *b)
{
	if (b->count > 0 && p->outstanding < PASS_PROPOSALS_MAX)
		(void)pass_propose_as(p, "core:workers", PASS_SUPERVISOR, b, 0); /* A later turn retries. */
	else
		entry_builder_fini(b);
}

/* The balancer has not considered a worker that it avoids for now. And a worker of a mistyped topic must not pass for a
 * spare, or a rollout would replace all others with it. */
static bool may_be_spare(const struct cluster_view *v, const struct fsm_member *m)
{
	struct fsm_member_counts counts;
	return m->worker.readiness == FSM_WORKER_WAITING && !m->last_resort && !view_worker_is_late(v, m->id) &&
	       !fsm_worker_awaits_predecessor(v->txn, m->id) && fsm_get_member_counts(v->txn, m->id, &counts) == 0 &&
	       counts.owned + counts.coming == 0 && fsm_any_topic_is_stateless(v->txn, m->topics);
}

void workers_mark_spares(struct passes *p, const struct view_scope *scopes)
{
	const struct cluster_view *v = &p->lane.lv.view;
	struct entry_builder b;
	entry_builder_init(&b);
	for (const struct view_scope *s = scopes; s; s = s->next) {
		for (size_t i = 0; s->standing && i < s->workers.count; i++) {
			const struct fsm_member *m = fsm_members_find(v->members->workers, s->rows[i].id);
			if (may_be_spare(v, m) && view_is_spare(v->txn, s, i))
				entry_builder_add(&b, CMD_WORKER_SPARE, &(struct cmd_name){ m->id });
		}
	}
	propose(p, &b);
}

/* Without a plan, nothing is known of the layout, so only the numbers and a cordon can make a spare. */
static void mark_spares_without_plan(struct passes *p)
{
	struct lane_view *lv = &p->lane.lv;
	bool has_candidate = false;
	FSM_EACH_MEMBER (m, lv->view.members->workers)
		has_candidate = has_candidate || may_be_spare(&lv->view, m);
	if (!has_candidate)
		return;
	struct view_scope *scopes = view_list_scopes(&lv->view, STR_LIT(""), &lv->arena);
	for (struct view_scope *s = scopes; s; s = s->next) {
		struct cluster_view entered = lv->view;
		view_enter_scope(&entered, s, &lv->arena);
	}
	workers_mark_spares(p, scopes);
}

/* The rebalance then chooses another target, because it avoids late workers. */
static void abort_moves_to_late_workers(struct passes *p, struct entry_builder *b)
{
	struct lane_view *lv = &p->lane.lv;
	const struct fsm_members *workers = lv->view.members->workers;
	struct fsm_moves moves;
	if (workers->count == 0 || fsm_list_moves(lv->view.txn, NULL, FSM_MOVES_MAX, &lv->arena, &moves) != 0)
		return;
	for (const struct fsm_move *m = moves.items; m < moves.items + moves.count; m++) {
		if (!fsm_members_find(workers, m->target) || !view_worker_is_late(&lv->view, m->target))
			continue;
		struct cmd_move_cancel c = fsm_move_cancel_command(m);
		c.reason = STR_LIT("the target has missed a heartbeat");
		entry_builder_add(b, CMD_MOVE_CANCEL, &c);
		log_info("move.taken_back",
		         "topic=" STR_FMT " partition=%u from=" STR_FMT " to=" STR_FMT " reason=\"%s\"",
		         STR_ARG(m->topic), m->partition, STR_ARG(m->from), STR_ARG(m->target), c.reason.p);
	}
}

void workers_turn(struct passes *p)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const uint64_t stall_ms = (uint64_t)v->settings[FSM_SETTING_MOVE_STALL_S] * 1000;
	struct entry_builder b;
	if (recovery_freezes_assignments(p))
		return;
	entry_builder_init(&b);
	if (!lane_is_paused(&p->lane, POLICY_REBALANCE))
		abort_moves_to_late_workers(p, &b);
	if (fsm_has_overdue_start(v->txn, v->steady_ms, stall_ms) ||
	    fsm_has_overdue_pause(v->txn, v->steady_ms, stall_ms) || fsm_has_outdated_worker_name(v->txn, v->steady_ms))
		entry_builder_add(&b, CMD_WORKERS_TIMEOUT, &(struct cmd_workers_timeout){ stall_ms });
	propose(p, &b);
	if (lane_is_rebalance_off(&p->lane))
		mark_spares_without_plan(p);
}
