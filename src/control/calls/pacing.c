/* A move holds one of its topic's slots from the choice of the target until the shard runs there, fails or stalls.
 *
 * The shards of a stopping worker stop anyway, so they move without waiting. They do hold slots, which makes the next
 * step of a rollout wait for them. */
#include "control/calls/pacing.h"

#include "control/view/view_pacing.h"
#include "control/view/view_scope.h"

struct slots {
	const struct str_list *topics;
	int64_t *by_topic;
	int64_t total; /* what max_transfers leaves for the whole scope */
};

/* The topic must be one of the scope's, as that of a valid intent is. */
static int64_t *slots_of(const struct slots *slots, struct str topic)
{
	size_t i = 0;
	while (!str_eq(slots->topics->items[i], topic))
		i++;
	return &slots->by_topic[i];
}

static void take_slot(struct slots *slots, struct str topic)
{
	--*slots_of(slots, topic);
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

void pacing_trim_plan(const struct cluster_view *v, struct arena *arena, struct plan_result *plan)
{
	if (plan->count == 0)
		return;
	struct slots slots = {
		.topics = &v->scope->topics,
		.by_topic = arena_alloc(arena, v->scope->topics.count * sizeof(int64_t)),
		.total = view_scope_slots(v).free,
	};
	for (size_t i = 0; i < slots.topics->count; i++)
		slots.by_topic[i] = view_topic_slots(v, slots.topics->items[i]).free;
	for (const struct plan_intent *in = plan->items; in < plan->items + plan->count; in++)
		if (starts_move(in) && is_from_stopping_worker(v, in))
			take_slot(&slots, in->topic);

	size_t kept = 0;
	for (const struct plan_intent *in = plan->items; in < plan->items + plan->count; in++) {
		if (starts_move(in) && !is_from_stopping_worker(v, in)) {
			if (slots.total <= 0 || *slots_of(&slots, in->topic) <= 0)
				continue;
			take_slot(&slots, in->topic);
		}
		plan->items[kept++] = *in;
	}
	plan->count = kept;
}
