#include "control/view/view_pacing.h"

#include <sys/param.h>

#include "control/view/view_internal.h"
#include "control/view/view_scope.h"
#include "fsm/workers/failures.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"
#include "sandbox/lua_value.h"

#define SHARDS_PER_SLOT 8
#define LEAST_SCOPE_SLOTS 8
#define SLOW_START_MS 5000

static bool is_slow(const struct cluster_view *v, struct fsm_place at, struct str owner, const struct fsm_run *run)
{
	const struct fsm_member *m = fsm_members_find(v->members, owner);
	const bool is_proven = m && m->worker.readiness == FSM_WORKER_PROVEN;
	return v->steady_ms >= run->started_ms + SLOW_START_MS &&
	       (is_proven || fsm_shard_is_in_doubt(v->txn, at.topic, at.partition));
}

struct view_slots view_topic_slots(const struct cluster_view *v, struct str name)
{
	struct view_slots slots = { 0 };
	struct fsm_topic t;
	if (fsm_get_topic(v->txn, name, &t) != 0)
		return slots;
	slots.total = t.partition_count < SHARDS_PER_SLOT ? 1 : t.partition_count / SHARDS_PER_SLOT;
	slots.free = slots.total;
	for (uint32_t p = 0; p < t.partition_count; p++) {
		const struct fsm_run run = fsm_get_run(v->txn, name, p);
		struct fsm_owner o;
		fsm_topic_owner(&t, p, &o);
		const bool is_starting = run.is_planned && fsm_run_is_starting(&run);
		if (o.target.len > 0 || is_starting)
			slots.free--;
		if (is_starting && is_slow(v, (struct fsm_place){ .topic = name, .partition = p }, o.owner, &run))
			slots.slow++;
	}
	return slots;
}

/* Counts the shards that have moved, and do not run yet. */
static int64_t count_planned_starts(const struct cluster_view *v)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	int64_t count = 0;
	for (int rc = fsm_runs_open(&it, v->txn, NULL); rc == 0 && fsm_place_next(&it, &at) == 0;) {
		if (!view_scope_has_topic(v->scope, at.topic))
			continue;
		const struct fsm_run run = fsm_get_run(v->txn, at.topic, at.partition);
		count += run.is_planned && fsm_run_is_starting(&run) &&
		         fsm_shard_owner(v->txn, at.topic, at.partition).target.len == 0;
	}
	fsm_place_close(&it);
	return count;
}

/* Every topic has a slot, however small it is. So that a thousand tenants do not all restart at once, a scope of many
 * topics is also paced like one large topic. */
struct view_slots view_scope_slots(const struct cluster_view *v)
{
	const struct view_scope *s = v->scope;
	const int64_t limit = v->settings[FSM_SETTING_MAX_TRANSFERS];
	const struct view_slots slots = { .total = limit, .free = limit - (int64_t)s->moves };
	if (s->topics.count <= LEAST_SCOPE_SLOTS)
		return slots;
	const int64_t paced = MAX((int64_t)(s->shards / SHARDS_PER_SLOT), LEAST_SCOPE_SLOTS);
	const int64_t free = paced - (int64_t)s->moves - count_planned_starts(v);
	return (struct view_slots){ .total = MIN(slots.total, paced), .free = MIN(slots.free, free) };
}

bool view_scope_is_moving(const struct cluster_view *v)
{
	const struct view_slots slots = view_scope_slots(v);
	return v->scope->moves > 0 || slots.free < slots.total;
}

/* pacing(topic): the topic's slots, or without a topic those of the group. Nil in a view of brokers. */
static LUA_JUMPS int view_pacing(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	if (!v->scope)
		return 0;
	struct view_slots slots = view_scope_slots(v);
	if (!lua_isnoneornil(L, 2)) {
		const struct str topic = view_check_name(L, 2);
		if (!view_shows_topic(v, topic, true))
			return 0;
		slots = view_topic_slots(v, topic);
		view_charge(v, L, (uint64_t)slots.total * SHARDS_PER_SLOT);
	}
	lua_createtable(L, 0, 2);
	lua_set_integer(L, "total", slots.total);
	lua_set_integer(L, "free", slots.free);
	return 1;
}

const luaL_Reg view_pacing_methods[] = { { "pacing", view_pacing }, { NULL, NULL } };
