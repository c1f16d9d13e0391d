/* A move holds one of its topic's slots from the choice of the target until the shard runs there, fails or stalls.
 *
 * The shards of a stopping worker stop anyway, so they move without waiting. They do hold slots, which makes the next
 * step of a rollout wait for them. A start that hangs must not stall the rollout, so a new worker's first shard waits
 * only a few seconds for a start elsewhere.
 *
 * A warm-up stops no shard, so a drain needs no slot for a target that has a warm-up, up to that target's own limit. */
#include "control/calls/pacing.h"

#include "control/view/view_first_shards.h"
#include "control/view/view_pacing.h"
#include "control/view/view_scope.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"

struct slots {
	const struct cluster_view *view;
	struct view_slots *by_topic;
	bool *is_read; /* by topic */
	int64_t total; /* of the whole scope */
};

/* The topic must be one of the scope's, as that of a valid intent is. */
static struct view_slots *slots_of(const struct slots *slots, struct str topic)
{
	const size_t i = view_scope_seek(slots->view->scope, topic);
	if (!slots->is_read[i])
		slots->by_topic[i] = view_topic_slots(slots->view, topic);
	slots->is_read[i] = true;
	return &slots->by_topic[i];
}

static void take_slot(struct slots *slots, struct str topic)
{
	slots_of(slots, topic)->free--;
	slots->total--;
}

static bool starts_move(const struct plan_intent *in)
{
	return !in->refused && !in->abort;
}

static bool is_from_stopping_worker(const struct cluster_view *v, const struct plan_intent *in)
{
	const struct fsm_member *owner = fsm_members_find(v->members, in->owner);
	/* Before format 5, a worker that stops cannot be told from one that is drained. */
	return owner && (owner->worker.readiness == FSM_WORKER_UNKNOWN ? owner->draining : owner->worker.is_leaving);
}

/* A worker on trial gets one shard. `is_taken` is by row. */
static bool exceeds_trial(const struct cluster_view *v, const struct plan_intent *in, bool *is_taken)
{
	const struct fsm_member *target = fsm_members_find(v->members, in->to);
	if (!target || !v->scope->standing[target - v->scope->rows].is_on_trial)
		return false;
	const bool was_taken = is_taken[target - v->scope->rows];
	is_taken[target - v->scope->rows] = true;
	return was_taken;
}

static void trim_trials(const struct cluster_view *v, struct arena *arena, struct plan_result *plan)
{
	bool *is_taken = arena_zalloc(arena, v->members->count);
	size_t kept = 0;
	for (const struct plan_intent *in = plan->items; in < plan->items + plan->count; in++)
		if (!starts_move(in) || !exceeds_trial(v, in, is_taken))
			plan->items[kept++] = *in;
	plan->count = kept;
}

/* `has_move` is by row. */
static bool has_slot(const struct cluster_view *v, const struct slots *slots, const struct plan_intent *in,
                     bool *has_move)
{
	const struct view_slots *topic = slots_of(slots, in->topic);
	const struct fsm_member *target = fsm_members_find(v->members, in->to);
	if (slots->total <= 0 || topic->free + topic->slow <= 0)
		return false;
	if (!target)
		return topic->free > 0;
	const size_t row = (size_t)(target - v->scope->rows);
	if (topic->free <= 0 && (has_move[row] || !view_needs_first_shard(v, target)))
		return false;
	has_move[row] = true;
	return true;
}

/* Counts the shards that are on their way to the worker, or have arrived and do not run yet. */
static uint32_t count_arrivals(const struct cluster_view *v, struct str id)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	uint32_t count = 0;
	for (const int rc = fsm_held_open(&it, v->txn, id, NULL); rc == 0 && fsm_place_next(&it, &at) == 0;) {
		const struct fsm_run run = fsm_get_run(v->txn, at.topic, at.partition);
		count += !(at.roles & FSM_ROLE_OWNER) || fsm_run_is_starting(&run);
	}
	fsm_place_close(&it);
	return count;
}

/* `arrivals` is by row, and unset until it is read. */
static bool can_warm_for_drain(const struct cluster_view *v, const struct plan_intent *in, struct opt_u64 *arrivals)
{
	const struct fsm_member *owner = fsm_members_find(v->members, in->owner);
	const struct fsm_member *target = fsm_members_find(v->members, in->to);
	if (!owner || !owner->draining || !target || target->worker.warm_limit == 0)
		return false;
	struct opt_u64 *count = &arrivals[target - v->scope->rows];
	if (!count->set)
		*count = (struct opt_u64){ count_arrivals(v, target->id), .set = true };
	return count->value++ < target->worker.warm_limit;
}

void pacing_trim_plan(const struct cluster_view *v, struct arena *arena, struct plan_result *plan)
{
	if (plan->count == 0)
		return;
	trim_trials(v, arena, plan);
	struct slots slots = {
		.view = v,
		.by_topic = arena_alloc(arena, v->scope->topics.count * sizeof(struct view_slots)),
		.is_read = arena_zalloc(arena, v->scope->topics.count),
		.total = view_scope_slots(v).free,
	};
	for (const struct plan_intent *in = plan->items; in < plan->items + plan->count; in++)
		if (starts_move(in) && is_from_stopping_worker(v, in))
			take_slot(&slots, in->topic);

	bool *has_move = arena_zalloc(arena, v->members->count);
	struct opt_u64 *arrivals = arena_zalloc(arena, v->members->count * sizeof(*arrivals));
	size_t kept = 0;
	for (const struct plan_intent *in = plan->items; in < plan->items + plan->count; in++) {
		if (starts_move(in) && !is_from_stopping_worker(v, in)) {
			if (!can_warm_for_drain(v, in, arrivals) && !has_slot(v, &slots, in, has_move))
				continue;
			take_slot(&slots, in->topic);
		}
		plan->items[kept++] = *in;
	}
	plan->count = kept;
}
