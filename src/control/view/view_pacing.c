#include "control/view/view_pacing.h"

#include "control/sandbox/lua_value.h"
#include "control/view/view_internal.h"
#include "control/view/view_scope.h"
#include "fsm/workers/runs.h"

#define SHARDS_PER_SLOT 8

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
		if (o.target.len > 0 || (run.is_planned && fsm_run_is_starting(&run)))
			slots.free--;
	}
	return slots;
}

struct view_slots view_scope_slots(const struct cluster_view *v)
{
	const int64_t total = v->settings[FSM_SETTING_MAX_TRANSFERS];
	return (struct view_slots){ total, total - (int64_t)v->scope->moves };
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
