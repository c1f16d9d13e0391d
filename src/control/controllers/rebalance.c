/* The rebalance: the policy plans, the core judges, and each intent that is left becomes one compare-and-set entry.
 * Consecutive leadership transfers share entries.
 *
 * The entries go out in the plan's order, since a move that is taken back makes room for another. */
#include "base/clock.h"
#include "base/log.h"
#include "control/controllers/controllers.h"
#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "model/entry.h"

#define ENTRY_TRANSFERS 16 /* One stale transfer rejects its whole entry, so they stay small. */

static void add_intent(struct passes *p, struct entry_builder *b, const struct plan_intent *in)
{
	const bool transfer = in->leader.len > 0;
	const char *event = transfer         ? "copies.leader"
	                    : in->replicated ? "copies.planned"
	                    : in->abort      ? "move.taken_back"
	                                     : "move.planned";
	const struct str from = in->replicated && !transfer ? in->from : in->owner;
	const struct str to = transfer ? in->leader : in->abort ? in->target : in->to;
	plan_add_intent(b, in, p->lane.lv.view.settings[FSM_SETTING_MAX_MOVES],
	                transfer && pass_held_back(p, CMD_LEADER_ELECT, true));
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
	while (n < count && n < ENTRY_TRANSFERS && in[0].leader.len && in[n].leader.len && !in[n].refused);
	return pass_propose(p, POLICY_REBALANCE, &b, n) ? n : 0;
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

/* ---- moves that stand still ---- */

static bool is_dead(const struct passes *p, struct str id)
{
	const struct fsm_member *m = fsm_members_find(p->lane.lv.view.members, id);
	return !m || !m->alive;
}

static void say_blocked(struct passes *p, const struct fsm_place *at, const struct fsm_owner *o, const char *reason)
{
	for (size_t i = 0; i < BLOCKED_SAID_MAX; i++) {
		if (p->blocked_said[i] == o->move_id)
			return;
	}
	p->blocked_said[p->blocked_next++ % BLOCKED_SAID_MAX] = o->move_id;
	log_error("move.blocked",
	          "topic=" STR_FMT " partition=%u from=" STR_FMT " to=" STR_FMT
	          " reason=%s; see GET /v1/cluster/moves?detail for the remedy",
	          STR_ARG(at->topic), at->partition, STR_ARG(o->owner), STR_ARG(o->target), reason);
}

void rebalance_check_blocked(struct passes *p)
{
	struct store_txn *txn = p->lane.lv.view.txn;
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	uint32_t source = 0, target = 0;
	int rc = fsm_moves_open(&it, txn, NULL);
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0) {
		struct fsm_topic t;
		struct fsm_owner o;
		if (fsm_get_topic(txn, at.topic, &t) != 0 || at.partition >= t.partition_count)
			continue; /* an orphan's */
		fsm_topic_owner(&t, at.partition, &o);
		const bool to_dead = is_dead(p, o.target), from_dead = !to_dead && is_dead(p, o.owner);
		target += to_dead;
		source += from_dead;
		if (to_dead || from_dead)
			say_blocked(p, &at, &o, to_dead ? "target_dead" : "source_dead");
	}
	fsm_place_close(&it);
	atomic_store(&p->lane.shared->moves_source_dead, source);
	atomic_store(&p->lane.shared->moves_target_dead, target);
}

/* ---- the pass ---- */

void rebalance_turn(struct passes *p)
{
	struct lane_view *lv = &p->lane.lv;
	struct policy_set *ps = p->lane.policies;
	struct plan_result plan;
	struct sandbox_fault fault;
	size_t shown = 0;
	if (p->sweep_due)
		return; /* Place first: that may even out the members without copying data. */
	p->wanted[POLICY_REBALANCE] = false;
	if (p->lane.lv.view.settings[FSM_SETTING_MAX_MOVES] <= 0 || pass_held_back(p, CMD_MOVE_ABORT_IF, false))
		return;
	const uint64_t began_ns = clock_mono_ns();
	const int rc = plan_call(ps, &sandbox_budget_pass, &lv->view, &lv->arena, &plan, &fault);
	if (rc != 0) {
		if (rc != ERR_INVALID)
			log_error("rebalance.state", "code=%s", err_name(rc));
		return;
	}
	plan_check_allowed(ps, &sandbox_budget_pass, &lv->view, &lv->arena, &plan);
	decision_begin_plan(p, &plan, began_ns);
	/* What cannot be proposed now is planned again once the others are applied. */
	for (size_t i = 0, n = 1; n > 0 && i < plan.count; i += n) {
		n = 1;
		if (plan.items[i].refused)
			note_refused(p, &plan.items[i], &shown);
		else
			n = p->outstanding < PASS_PROPOSALS_MAX ? propose(p, &plan.items[i], plan.count - i) : 0;
	}
	decision_end(p);
}
