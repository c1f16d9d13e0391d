/* Give a member the same fields in every policy, and warn in trials about a field that does not exist.
 *
 * The view's records get the fields that goals know, such as `alive` and `site`. The members that goals receive are the
 * engine's own tables, so they look up the rest of the record when a hook first asks for it. */
#include <lauxlib.h>
#include <string.h>

#include "control/view/view_internal.h"
#include "fsm/serving/withheld.h"
#include "model/records.h"
#include "model/view_fields.h"
#include "sandbox/lua_value.h"

#define IF_0(text)
#define IF_1(text) text
#define RECORD_NAME(name, type, record, ...) IF_##record(" " #name)

/* docs/reference/policy-fields.md describes these. */
#define MEMBER_FIELDS "id addr cluster_addr last_heartbeat build entry_types" VIEW_MEMBER_FIELDS(RECORD_NAME)
/* The engine's tables have these by themselves. */
#define ENGINE_FIELDS "id tags labels stats site pool alive draining eligible demoted cordoned maintenance silent_s"
#define GOAL_MEMBER_FIELDS MEMBER_FIELDS " weight singles replicas leads load bytes capacity standby"
#define PARTITION_FIELDS "topic partition labels members leader former_owner counter stats bytes load"
/* docs/reference/policy-fields.md describes these too. */
#define EVIDENCE_FIELDS                                                                                                \
	"silent_s stopped needed failures failure_age_s restart_age_s crash_age_s accused accuses slow stalled_moves " \
	"delay avoid demote set_aside last_rule slow_link kept_out"
#define SLOW_FIELDS "wait_s topic partition age_s for_s spell_age_s shared came_from peer"
#define KEPT_OUT_FIELDS "lag_s lag_age_s keeps_up_s"
#define STALLED_MOVE_FIELDS "topic partition source idle_s attempts certain blame"
#define MEASURE_FIELDS "active count age_s for_s reason rule lifted waived floor moved_to trials"

#define NAME_MAX_BYTES 32
#define SUGGESTION_WORK 100

enum { TABLE = 1, KEY }; /* the arguments of __index */

static LUA_JUMPS int push_field(lua_State *L, int table, const char *name)
{
	table = lua_absindex(L, table);
	lua_pushstring(L, name);
	return lua_rawget(L, table);
}

/* Pushes table[map][key], or nil. Returns whether the value is true in Lua. */
static LUA_JUMPS bool push_entry(lua_State *L, int table, const char *map, const char *key)
{
	if (push_field(L, table, map) == LUA_TTABLE)
		push_field(L, -1, key);
	else
		lua_pushnil(L);
	lua_remove(L, -2);
	return lua_toboolean(L, -1);
}

/* ---- unknown fields ---- */

/* The Levenshtein distance. `b` has at most NAME_MAX_BYTES. */
static size_t count_edits(struct str a, struct str b)
{
	size_t row[NAME_MAX_BYTES + 1];
	for (size_t k = 0; k <= NAME_MAX_BYTES; k++)
		row[k] = k;
	for (size_t i = 0; i < a.len; i++) {
		size_t diagonal = row[0]++;
		for (size_t k = 1; k <= b.len; k++) {
			const size_t replaced = diagonal + (a.p[i] != b.p[k - 1]);
			const size_t skipped = 1 + (row[k] < row[k - 1] ? row[k] : row[k - 1]);
			diagonal = row[k];
			row[k] = replaced < skipped ? replaced : skipped;
		}
	}
	return row[b.len];
}

/* Returns what the author probably meant, or NULL: a tag, label or reported number of that name, or a similar field. */
static LUA_JUMPS const char *suggest(lua_State *L, struct str key, const char *fields)
{
	static const char *const maps[] = { "tags", "labels", "stats", NULL };
	for (const char *const *map = maps; *map; map++) {
		if (push_entry(L, TABLE, *map, key.p))
			return lua_pushfstring(L, "%s.%s", *map, key.p);
	}
	struct str nearest = { 0 };
	size_t fewest = key.len > 4 ? 3 : 2;
	for (const char *at = fields; *at; at += strspn(at, " ")) {
		const struct str name = { at, strcspn(at, " ") };
		const bool lacks_unit = name.len == key.len + 2 && str_starts(name, key) && name.p[key.len] == '_';
		const size_t edits = lacks_unit ? 1 : count_edits(name, key);
		if (edits < fewest) {
			fewest = edits;
			nearest = name;
		}
		at += name.len;
	}
	return nearest.p ? lua_pushlstring(L, nearest.p, nearest.len) : NULL;
}

/* A policy may keep notes of its own in a record, which is a copy. There, only a name with a suggestion is reported. */
static LUA_JUMPS void check_key(lua_State *L, const char *what, const char *fields, bool needs_suggestion)
{
	lua_Debug caller;
	if (lua_type(L, KEY) != LUA_TSTRING)
		return;
	const struct str key = view_check_name(L, KEY);
	if (key.len > NAME_MAX_BYTES || str_in_words(key, fields) || !lua_getstack(L, 1, &caller))
		return;
	lua_getinfo(L, "Sl", &caller);
	if (str_starts(str_of(caller.short_src), STR_LIT("engine.")))
		return;
	/* Each name is looked at once in a run, so that a trial costs no more than the real call. */
	luaL_getsubtable(L, LUA_REGISTRYINDEX, what);
	if (push_field(L, -1, key.p) != LUA_TNIL)
		return;
	lua_pop(L, 1);
	lua_set_bool(L, key.p, true);
	sandbox_charge(L, SUGGESTION_WORK);
	const char *meant = suggest(L, key, fields);
	if (!meant && needs_suggestion)
		return;
	const char *hint = meant ? lua_pushfstring(L, "; did you mean '%s'?", meant) : "";
	sandbox_warn(L, lua_pushfstring(L, "%s:%d: %s has no field '%s'%s", caller.short_src, caller.currentline, what,
	                                key.p, hint));
}

/* Pops a function, and makes it the table's __index. A script could add __gc to a shared metatable, so each table gets
 * a new one. */
static LUA_JUMPS void set_index(lua_State *L, int table)
{
	lua_createtable(L, 0, 1);
	lua_insert(L, -2);
	lua_setfield(L, -2, "__index");
	lua_setmetatable(L, table);
}

/* ---- the view's records ---- */

static LUA_JUMPS int index_record(lua_State *L)
{
	luaL_checktype(L, TABLE, LUA_TTABLE);
	check_key(L, "a member", MEMBER_FIELDS, true);
	return 0;
}

void view_complete_member(lua_State *L, const struct cluster_view *v)
{
	const int record = lua_gettop(L);
	const char *site_tag = v->fleet.values[FSM_FLEET_SITE_TAG];
	luaL_checkstack(L, LUA_MINSTACK, NULL);
	const bool is_alive =
	    push_field(L, record, "status") == LUA_TSTRING && strcmp(lua_tostring(L, -1), MEMBER_ALIVE) == 0;
	push_field(L, record, "placeable");
	push_field(L, record, "draining");
	const bool is_eligible = is_alive && lua_toboolean(L, -2) && !lua_toboolean(L, -1);
	const bool is_demoted = push_entry(L, record, "withheld", "leadership");
	if (push_entry(L, record, "tags", site_tag) || push_entry(L, record, "labels", site_tag))
		lua_setfield(L, record, "site");
	if (!push_entry(L, record, "tags", v->fleet.values[FSM_FLEET_POOL_TAG]))
		lua_pushliteral(L, "");
	lua_setfield(L, record, "pool");
	lua_settop(L, record);
	lua_set_bool(L, "alive", is_alive);
	lua_set_bool(L, "eligible", is_eligible);
	if (is_demoted)
		lua_set_bool(L, "demoted", true);
	if (v->sb && v->is_trial) {
		lua_pushcfunction(L, index_record);
		set_index(L, record);
	}
}

/* ---- the evidence ---- */

/* The upvalues are what to call the table, and its fields. */
static LUA_JUMPS int index_evidence(lua_State *L)
{
	luaL_checktype(L, TABLE, LUA_TTABLE);
	check_key(L, lua_touserdata(L, lua_upvalueindex(1)), lua_touserdata(L, lua_upvalueindex(2)), false);
	return 0;
}

/* Pops a value. If it is a table, reading a name that is not among `fields` gives a warning. */
static LUA_JUMPS void watch_fields(lua_State *L, const char *what, const char *fields)
{
	if (lua_istable(L, -1)) {
		const int table = lua_gettop(L);
		lua_pushlightuserdata(L, (void *)(uintptr_t)what);
		lua_pushlightuserdata(L, (void *)(uintptr_t)fields);
		lua_pushcclosure(L, index_evidence, 2);
		set_index(L, table);
	}
	lua_pop(L, 1);
}

void view_watch_evidence(lua_State *L, const struct cluster_view *v)
{
	const int evidence = lua_gettop(L);
	if (!v->sb || !v->is_trial)
		return;
	luaL_checkstack(L, LUA_MINSTACK, NULL);
	push_field(L, evidence, "slow");
	watch_fields(L, "evidence.slow", SLOW_FIELDS);
	push_field(L, evidence, "slow_link");
	watch_fields(L, "evidence.slow_link", SLOW_FIELDS " avoidable");
	push_field(L, evidence, "kept_out");
	watch_fields(L, "evidence.kept_out", KEPT_OUT_FIELDS);
	for (enum measure_kind kind = 0; kind < MEASURE_COUNT; kind++) {
		push_field(L, evidence, fsm_measure_names[kind]);
		watch_fields(L, "a measure in the evidence", MEASURE_FIELDS);
	}
	push_field(L, evidence, "stalled_moves");
	for (lua_Integer i = 1; i <= (lua_Integer)lua_rawlen(L, -1); i++) {
		lua_rawgeti(L, -1, i);
		watch_fields(L, "a stalled move", STALLED_MOVE_FIELDS);
	}
	lua_pop(L, 1);
	lua_pushvalue(L, evidence);
	watch_fields(L, "the evidence", EVIDENCE_FIELDS);
}

/* ---- the engine's tables ---- */

/* The upvalues are the view, the member's id, and its record once that has been read. */
static LUA_JUMPS int index_member(lua_State *L)
{
	const struct cluster_view *v = lua_touserdata(L, lua_upvalueindex(1));
	const int id = lua_upvalueindex(2), record = lua_upvalueindex(3);
	if (!v->in_layout || !lua_istable(L, TABLE) || lua_type(L, KEY) != LUA_TSTRING)
		return 0;
	const struct str key = view_check_name(L, KEY);
	if (str_in_words(key, ENGINE_FIELDS) || !str_in_words(key, MEMBER_FIELDS)) {
		if (v->is_trial)
			check_key(L, "a member", GOAL_MEMBER_FIELDS, false);
		return 0;
	}
	if (lua_isnil(L, record)) {
		cluster_view_push_member(L, v, view_check_name(L, id));
		lua_replace(L, record);
	}
	if (!lua_istable(L, record))
		return 0;
	push_field(L, record, lua_tostring(L, KEY));
	return 1;
}

static LUA_JUMPS int index_partition(lua_State *L)
{
	const struct cluster_view *v = lua_touserdata(L, lua_upvalueindex(1));
	if (v->in_layout && lua_istable(L, TABLE))
		check_key(L, "a partition", PARTITION_FIELDS, false);
	return 0;
}

/* expose(object) prepares a member or a partition of the engine for the hooks of a pushed layout.
 * expose(object, index) gives a table that function as __index. Unlike setmetatable, it does not make the sandbox
 * watch every call of the run. */
static LUA_JUMPS int view_expose(lua_State *L)
{
	const int object = 2;
	struct cluster_view *v = cluster_view_check(L);
	luaL_checktype(L, object, LUA_TTABLE);
	if (lua_getmetatable(L, object))
		return 0;
	if (lua_isfunction(L, object + 1)) {
		lua_pushvalue(L, object + 1);
		set_index(L, object);
		return 0;
	}
	if (!v->sb)
		return 0;
	lua_pushlightuserdata(L, v);
	const bool is_member = push_field(L, object, "id") == LUA_TSTRING;
	lua_pushnil(L);
	lua_pushcclosure(L, is_member ? index_member : index_partition, 3);
	set_index(L, object);
	return 0;
}

const luaL_Reg view_field_methods[] = { { "expose", view_expose }, { NULL, NULL } };
