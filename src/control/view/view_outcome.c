#include "control/view/view_outcome.h"

#include <lauxlib.h>

#include "codec/utf8.h"
#include "control/view/view_internal.h"
#include "control/view/view_queue.h"
#include "control/view/view_round.h"
#include "sandbox/lua_value.h"

#define OUTCOME_KEY "veena.outcome"
#define GOALS_MAX 64
#define TEXT_MAX 512 /* bytes */

/* outcome{ state =, reason =, summary =, obstacles =, planned_by =, queue =, round =, average_s =,
 * only_evens_counts =, is_final = } */
static LUA_JUMPS int view_outcome(lua_State *L)
{
	(void)cluster_view_check(L);
	luaL_checktype(L, 2, LUA_TTABLE);
	lua_settop(L, 2);
	lua_setfield(L, LUA_REGISTRYINDEX, OUTCOME_KEY);
	return 0;
}

const luaL_Reg view_outcome_methods[] = { { "outcome", view_outcome }, { NULL, NULL } };

/* Pops a value. The text may contain a user's own words, so it is made valid UTF-8. */
static struct str pop_text(lua_State *L, struct arena *a)
{
	char text[TEXT_MAX + 1] = "";
	if (lua_type(L, -1) == LUA_TSTRING) {
		struct str given;
		given.p = lua_tolstring(L, -1, &given.len);
		(void)utf8_copy_clean(text, sizeof(text), given);
	}
	lua_pop(L, 1);
	return arena_str(a, str_of(text));
}

struct str view_read_text(lua_State *L, const char *name, struct arena *a)
{
	lua_getfield(L, -1, name);
	return pop_text(L, a);
}

/* A wrapper may put its own words around the engine's reason, or replace it. Only the engine's part is reworded. */
static LUA_JUMPS struct str read_summary(lua_State *L, int reason_at, struct arena *a)
{
	const int outcome_at = lua_gettop(L);
	struct str summary = STR_LIT("");
	const bool has_texts = lua_getfield(L, outcome_at, "summary") == LUA_TSTRING &&
	                       lua_getfield(L, outcome_at, "reason") == LUA_TSTRING &&
	                       lua_type(L, reason_at) == LUA_TSTRING;
	if (has_texts && *lua_tostring(L, -1) != '\0' && !lua_rawequal(L, -1, -2)) {
		luaL_gsub(L, lua_tostring(L, reason_at), lua_tostring(L, -1), lua_tostring(L, -2));
		if (!lua_rawequal(L, -1, reason_at))
			summary = pop_text(L, a);
	}
	lua_settop(L, outcome_at);
	return summary;
}

static LUA_JUMPS void read_obstacles(lua_State *L, struct arena *a, struct view_outcome *out)
{
	const int top = lua_gettop(L);
	if (lua_getfield(L, top, "obstacles") == LUA_TTABLE && lua_rawlen(L, -1) > 0) {
		struct view_goal_obstacle *list = arena_alloc(a, GOALS_MAX * sizeof(*list));
		size_t count = 0;
		while (count < GOALS_MAX && lua_rawgeti(L, top + 1, (lua_Integer)count + 1) == LUA_TTABLE) {
			list[count].goal = view_read_text(L, "goal", a);
			list[count].code = view_read_text(L, "code", a);
			list[count].name = view_read_text(L, "name", a);
			list[count].reason = view_read_text(L, "reason", a);
			list[count].summary = view_read_text(L, "summary", a);
			count++;
			lua_pop(L, 1);
		}
		out->obstacles = list;
		out->obstacle_count = count;
	}
	lua_settop(L, top);
}

static LUA_JUMPS struct str_list read_planners(lua_State *L, struct arena *a)
{
	size_t count = lua_getfield(L, -1, "planned_by") == LUA_TTABLE ? lua_rawlen(L, -1) : 0;
	if (count > GOALS_MAX)
		count = GOALS_MAX;
	struct str *names = arena_alloc(a, (count + 1) * sizeof(*names));
	for (size_t i = 0; i < count; i++) {
		lua_rawgeti(L, -1, (lua_Integer)i + 1);
		names[i] = pop_text(L, a);
	}
	lua_pop(L, 1);
	return (struct str_list){ names, count };
}

struct view_outcome view_read_outcome(lua_State *L, int reason_at, struct arena *a)
{
	struct view_outcome out = { .state = STR_LIT(""), .summary = STR_LIT("") };
	reason_at = lua_absindex(L, reason_at);
	luaL_checkstack(L, LUA_MINSTACK, NULL);
	if (lua_getfield(L, LUA_REGISTRYINDEX, OUTCOME_KEY) == LUA_TTABLE) {
		out.state = view_read_text(L, "state", a);
		out.summary = read_summary(L, reason_at, a);
		read_obstacles(L, a, &out);
		out.planned_by = read_planners(L, a);
		out.queue = view_read_queue(L, a);
		lua_getfield(L, -1, "is_final");
		out.is_final = lua_toboolean(L, -1);
		lua_getfield(L, -2, "only_evens_counts");
		out.only_evens_counts = lua_toboolean(L, -1);
		lua_getfield(L, -3, "average_s");
		out.average_s = lua_tonumber(L, -1);
		lua_pop(L, 3);
		struct view_round_numbers *round = arena_alloc(a, sizeof(*round));
		lua_getfield(L, -1, "round");
		out.round = view_read_round(L, round) ? round : NULL;
		lua_pop(L, 1);
	}
	lua_pop(L, 1);
	return out;
}

struct view_outcome view_copy_outcome(const struct view_outcome *outcome, struct arena *a)
{
	struct view_goal_obstacle *list = arena_alloc(a, (outcome->obstacle_count + 1) * sizeof(*list));
	for (size_t i = 0; i < outcome->obstacle_count; i++) {
		const struct view_goal_obstacle *o = &outcome->obstacles[i];
		list[i] =
		    (struct view_goal_obstacle){ arena_str(a, o->goal), arena_str(a, o->code), arena_str(a, o->name),
			                         arena_str(a, o->reason), arena_str(a, o->summary) };
	}
	struct str *names = arena_alloc(a, (outcome->planned_by.count + 1) * sizeof(*names));
	for (size_t i = 0; i < outcome->planned_by.count; i++)
		names[i] = arena_str(a, outcome->planned_by.items[i]);
	return (struct view_outcome){
		.state = arena_str(a, outcome->state),
		.summary = arena_str(a, outcome->summary),
		.obstacles = list,
		.obstacle_count = outcome->obstacle_count,
		.planned_by = { names, outcome->planned_by.count },
		.queue = move_queue_copy(outcome->queue, a),
		.is_final = outcome->is_final,
	};
}

static LUA_JUMPS void set_planners(lua_State *L, struct str_list names)
{
	lua_createtable(L, (int)names.count, 0);
	for (size_t i = 0; i < names.count; i++) {
		lua_push_str(L, names.items[i]);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	lua_setfield(L, -2, "planned_by");
}

void view_set_outcome_fields(lua_State *L, const struct view_outcome *outcome)
{
	if (outcome->state.len > 0)
		lua_set_str(L, "state", outcome->state);
	if (outcome->summary.len > 0)
		lua_set_str(L, "summary", outcome->summary);
	if (outcome->planned_by.count > 0)
		set_planners(L, outcome->planned_by);
	if (outcome->queue)
		view_set_queue(L, outcome->queue);
	if (outcome->obstacle_count == 0)
		return;
	lua_createtable(L, (int)outcome->obstacle_count, 0);
	for (size_t i = 0; i < outcome->obstacle_count; i++) {
		const struct view_goal_obstacle *o = &outcome->obstacles[i];
		lua_createtable(L, 0, 5);
		lua_set_str(L, "goal", o->goal);
		lua_set_str(L, "code", o->code);
		if (o->name.len > 0)
			lua_set_str(L, "name", o->name);
		lua_set_str(L, "reason", o->reason);
		lua_set_str(L, "summary", o->summary);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	lua_setfield(L, -2, "obstacles");
}
