/* Read a verdict of the liveness policy. Each function reads the table on top of the stack. */
#include <lauxlib.h>

#include "codec/utf8.h"
#include "control/calls/liveness_internal.h"
#include "sandbox/lua_value.h"

/* Pushes a field, and returns false if it is nil or false. */
static LUA_JUMPS bool push_field(lua_State *L, const char *name, int type)
{
	lua_pushstring(L, name);
	if (lua_rawget(L, -2) != type && lua_toboolean(L, -1))
		luaL_error(L, "the verdict's `%s` is a %s; expected a %s", name, luaL_typename(L, -1),
		           lua_typename(L, type));
	return lua_toboolean(L, -1);
}

/* Returns the rule that gave this field of the verdict, and blames it for any error from now on. */
static LUA_JUMPS struct str enter_field(lua_State *L, const struct verdict_reader *reader, const char *name)
{
	lua_getfield(L, reader->rules, name);
	const struct str rule = lua_copy_text(L, -1, reader->arena, LIVENESS_RULE_MAX);
	lua_pop(L, 1);
	policy_subjects_enter(reader->subjects, "rule", rule);
	return rule;
}

/* `reader` is given for the verdict itself, whose fields can come from different rules. */
static LUA_JUMPS void check_fields(lua_State *L, const struct verdict_reader *reader, const char *what,
                                   const char *names)
{
	for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
		const char *key = lua_type(L, -2) == LUA_TSTRING ? lua_tostring(L, -2) : luaL_typename(L, -2);
		if (str_in_words(str_of(key), names))
			continue;
		if (reader)
			(void)enter_field(L, reader, key);
		luaL_error(L, "%s has the unknown field '%s'; expected one of: %s", what, key, names);
	}
}

/* The log takes only valid UTF-8. */
static LUA_JUMPS struct str read_reason(lua_State *L, struct arena *arena)
{
	char clean[LIVENESS_REASON_MAX + 1];
	(void)push_field(L, "reason", LUA_TSTRING);
	(void)utf8_copy_clean(clean, sizeof(clean), lua_copy_text(L, -1, arena, LIVENESS_REASON_MAX));
	lua_pop(L, 1);
	return arena_str(arena, str_of(clean));
}

static LUA_JUMPS double read_number(lua_State *L, const char *name, double otherwise)
{
	const double number = push_field(L, name, LUA_TNUMBER) ? lua_tonumber(L, -1) : otherwise;
	lua_pop(L, 1);
	return number;
}

static LUA_JUMPS void read_measure(lua_State *L, enum measure_kind kind, struct arena *arena,
                                   struct measure_request *out)
{
	const char *name = fsm_measure_names[kind];
	check_fields(L, NULL, name, kind == MEASURE_SET_ASIDE ? "for_s reason floor" : "for_s reason");
	out->reason = read_reason(L, arena);
	out->for_s = read_number(L, "for_s", -1);
	if (!(out->for_s >= 0))
		luaL_error(L, "%s needs `for_s`, a number of seconds that is not negative", name);
	const double floor = read_number(L, "floor", SET_ASIDE_FLOOR_DEFAULT);
	if (floor != 1 && floor != SET_ASIDE_FLOOR_DEFAULT)
		luaL_error(L, "the floor of set_aside must be 1 or 2; a topic's min_in_sync raises it");
	out->floor = (uint32_t)floor;
}

static LUA_JUMPS void read_abort(lua_State *L, struct arena *arena, const struct evidence *e)
{
	if (!lua_istable(L, -1))
		luaL_error(L, "`abort` must be a list of { topic =, partition =, reason = }");
	const struct str reason = read_reason(L, arena);
	const double partition = read_number(L, "partition", -1);
	const char *topic = push_field(L, "topic", LUA_TSTRING) ? lua_tostring(L, -1) : "";
	sandbox_charge(L, e->move_count);
	for (size_t i = 0; i < e->move_count; i++) {
		if (e->moves[i].move.partition == partition && str_is(e->moves[i].move.topic, topic)) {
			e->moves[i].aborts = true;
			e->moves[i].reason = reason;
			lua_pop(L, 1);
			return;
		}
	}
	luaL_error(L, "`abort` names a move of '%s' that is not in evidence.stalled_moves", topic);
}

static LUA_JUMPS void check_table(lua_State *L)
{
	if (!lua_istable(L, -1))
		luaL_error(L, "the verdict is a %s; expected nil or a table, such as { dead = true }",
		           luaL_typename(L, -1));
	sandbox_check_results(L, 1);
}

void liveness_read_verdict(lua_State *L, const struct verdict_reader *reader, struct review *r)
{
	const int verdict = lua_gettop(L);
	check_table(L);
	check_fields(L, reader, "the verdict", "dead reason delay avoid demote set_aside abort");
	r->rule = enter_field(L, reader, "reason");
	r->dead.reason = read_reason(L, reader->arena);
	for (enum measure_kind kind = 0; kind < MEASURE_COUNT; kind++) {
		struct liveness_measure *m = &r->measures[kind];
		m->request.rule = enter_field(L, reader, fsm_measure_names[kind]);
		m->is_wanted = push_field(L, fsm_measure_names[kind], LUA_TTABLE);
		if (m->is_wanted)
			read_measure(L, kind, reader->arena, &m->request);
		lua_settop(L, verdict);
	}
	r->abort_rule = enter_field(L, reader, "abort");
	if (push_field(L, "abort", LUA_TTABLE))
		for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1))
			read_abort(L, reader->arena, &r->evidence);
	lua_settop(L, verdict);
	(void)enter_field(L, reader, "dead");
	r->dead.yes = push_field(L, "dead", LUA_TBOOLEAN);
}

void liveness_read_removal(lua_State *L, const struct verdict_reader *reader, struct review *r)
{
	check_table(L);
	check_fields(L, reader, "the verdict on a dead member", "remove reason");
	r->rule = enter_field(L, reader, "reason");
	r->removal.reason = read_reason(L, reader->arena);
	(void)enter_field(L, reader, "remove");
	r->removal.yes = push_field(L, "remove", LUA_TBOOLEAN);
}
