/* Deterministic `pairs` and `next`. Lua's own order depends on addresses and on a random hash seed.
 *
 * Keys are ordered as numbers, strings, booleans, then tables in order of creation. */
#include <lauxlib.h>
#include <stdlib.h>
#include <string.h>

#include "sandbox/sandbox_internal.h"

#define SMALL_TABLE 16 /* keys */

static const char cursors_key;

enum rank { RANK_NIL, RANK_NUMBER, RANK_STRING, RANK_BOOLEAN, RANK_TABLE, RANK_NULL };

struct key {
	enum rank rank;
	int position;
	bool is_float;
	union {
		lua_Integer integer;
		lua_Number real;
		struct str text;
	};
};

static LUA_JUMPS struct key read_key(lua_State *L, int index)
{
	struct key k = { .rank = RANK_STRING };
	switch (lua_type(L, index)) {
	case LUA_TNIL: return (struct key){ .rank = RANK_NIL };
	case LUA_TBOOLEAN: return (struct key){ .rank = RANK_BOOLEAN, .integer = lua_toboolean(L, index) };
	case LUA_TNUMBER:
		if (lua_isinteger(L, index))
			return (struct key){ .rank = RANK_NUMBER, .integer = lua_tointeger(L, index) };
		return (struct key){ .rank = RANK_NUMBER, .is_float = true, .real = lua_tonumber(L, index) };
	case LUA_TSTRING: k.text.p = lua_tolstring(L, index, &k.text.len); return k;
	default: break;
	}
	if (lua_istable(L, index))
		return (struct key){ .rank = RANK_TABLE, .integer = (lua_Integer)budget_table_serial(L, index) };
	if (!sandbox_is_null(L, index)) {
		const char *name = lua_pushfstring(L, "iteration over %s keys", luaL_typename(L, index));
		sandbox_raise(L, SANDBOX_ERROR_UNAVAILABLE, name,
		              "%s is not available in policies: veena cannot order them", name);
	}
	return (struct key){ .rank = RANK_NULL };
}

static int compare_keys(const void *pa, const void *pb)
{
	const struct key *a = pa, *b = pb;
	if (a->rank != b->rank)
		return a->rank < b->rank ? -1 : 1;
	if (a->rank == RANK_STRING)
		return str_cmp(a->text, b->text);
	if (!a->is_float && !b->is_float)
		return (a->integer > b->integer) - (a->integer < b->integer);
	const long double x = a->is_float ? (long double)a->real : (long double)a->integer;
	const long double y = b->is_float ? (long double)b->real : (long double)b->integer;
	return (x > y) - (x < y);
}

/* Sorts the list of `n` keys on top. */
static LUA_JUMPS void sort_keys(lua_State *L, int n)
{
	const int list = lua_gettop(L);
	struct key few[SMALL_TABLE];
	struct key *keys = n <= SMALL_TABLE ? few : lua_newuserdatauv(L, (size_t)n * sizeof(*keys), 0);
	size_t bytes = 0;
	for (int i = 0; i < n; i++) {
		lua_rawgeti(L, list, i + 1);
		keys[i] = read_key(L, -1);
		keys[i].position = i;
		bytes += keys[i].rank == RANK_STRING ? keys[i].text.len : 0;
		lua_pop(L, 1);
	}
	sandbox_charge(L, 2 * (uint64_t)n + bytes / 8);
	qsort(keys, (size_t)n, sizeof(*keys), compare_keys);
	/* Apply the permutation in place, one cycle at a time. */
	for (int first = 0; first < n; first++) {
		int to = first;
		lua_rawgeti(L, list, first + 1);
		while (keys[to].position != first) {
			const int from = keys[to].position;
			lua_rawgeti(L, list, from + 1);
			lua_rawseti(L, list, to + 1);
			keys[to].position = to;
			to = from;
		}
		keys[to].position = to;
		lua_rawseti(L, list, to + 1);
	}
	lua_settop(L, list);
}

/* Pushes a sorted list of the keys of argument 1, without those for which `skip` is true. `skip` finds the key on top
 * and may be NULL. Returns the length. */
static LUA_JUMPS int push_sorted_keys(lua_State *L, bool (*skip)(lua_State *L))
{
	int n = 0;
	lua_newtable(L);
	for (lua_pushnil(L); lua_next(L, 1);) {
		lua_pop(L, 1);
		sandbox_charge(L, 1);
		if (skip && skip(L))
			continue;
		lua_pushvalue(L, -1);
		lua_rawseti(L, -3, ++n);
	}
	sort_keys(L, n);
	return n;
}

/* Pushes the value of the key on top. If it has none, pops the key and returns false. */
static bool push_value(lua_State *L, int table)
{
	lua_pushvalue(L, -1);
	if (lua_rawget(L, table) != LUA_TNIL)
		return true;
	lua_pop(L, 2);
	return false;
}

/* ---- next ---- */

/* Finds the smallest key above argument 2. */
static LUA_JUMPS int next_by_scan(lua_State *L)
{
	luaL_checktype(L, 1, LUA_TTABLE);
	lua_settop(L, 2);
	const struct key after = read_key(L, 2);
	struct key best = { .rank = RANK_NIL };
	uint64_t seen = 0;
	lua_pushnil(L);
	for (lua_pushnil(L); lua_next(L, 1); lua_pop(L, 1)) {
		const struct key k = read_key(L, -2);
		if (++seen % 256 == 0)
			sandbox_charge(L, 256);
		if (compare_keys(&k, &after) > 0 && (best.rank == RANK_NIL || compare_keys(&k, &best) < 0)) {
			best = k;
			lua_copy(L, -2, 3);
		}
	}
	return best.rank != RANK_NIL && push_value(L, 1) ? 2 : 1;
}

/* A scan per call would make a traversal quadratic, so a large table gets a cursor: a list of its keys that is
 * kept between calls. Insertions cannot be observed, so new keys are appended when a traversal reaches the end of the
 * list. A removed key keeps its position, because a traversal may continue from it.
 *
 * These are the stack slots of a cursor's tables. KEYS maps positions to keys and POSITIONS is the reverse. SKIPS maps
 * the position of a removed key to a later position, with no live key in between. */
enum { KEYS = 3, POSITIONS, SKIPS };

static bool is_large(lua_State *L)
{
	int n = 0;
	for (lua_pushnil(L); lua_next(L, 1); lua_pop(L, 1)) {
		if (++n > SMALL_TABLE) {
			lua_pop(L, 2);
			return true;
		}
	}
	return false;
}

static LUA_JUMPS bool push_cursor(lua_State *L)
{
	lua_rawgetp(L, LUA_REGISTRYINDEX, &cursors_key);
	lua_pushvalue(L, 1);
	if (lua_rawget(L, 3) == LUA_TNIL) {
		if (!is_large(L))
			return false;
		lua_newtable(L);
		lua_replace(L, 4);
		for (int slot = KEYS; slot <= SKIPS; slot++) {
			lua_newtable(L);
			lua_rawseti(L, 4, slot);
		}
		lua_pushvalue(L, 1);
		lua_pushvalue(L, 4);
		lua_rawset(L, 3);
	}
	for (int slot = KEYS; slot <= SKIPS; slot++)
		lua_rawgeti(L, 4, slot);
	lua_rotate(L, KEYS, -2);
	lua_settop(L, SKIPS);
	return true;
}

static lua_Integer pop_integer(lua_State *L)
{
	const lua_Integer n = lua_tointeger(L, -1);
	lua_pop(L, 1);
	return n;
}

static lua_Integer position_of(lua_State *L, int key)
{
	lua_pushvalue(L, key);
	lua_rawget(L, POSITIONS);
	return pop_integer(L);
}

static lua_Integer skip_from(lua_State *L, lua_Integer position)
{
	lua_rawgeti(L, SKIPS, position);
	return pop_integer(L);
}

static bool is_listed(lua_State *L)
{
	const lua_Integer position = position_of(L, -1);
	return position > 0 && skip_from(L, position) == 0;
}

static LUA_JUMPS bool append_new_keys(lua_State *L)
{
	const lua_Integer end = (lua_Integer)lua_rawlen(L, KEYS);
	const int n = push_sorted_keys(L, is_listed);
	for (int i = 1; i <= n; i++) {
		lua_rawgeti(L, -1, i);
		lua_pushvalue(L, -1);
		lua_rawseti(L, KEYS, end + i);
		lua_pushinteger(L, end + i);
		lua_rawset(L, POSITIONS);
	}
	lua_pop(L, 1);
	return n > 0;
}

static LUA_JUMPS int next_from(lua_State *L, lua_Integer first)
{
	for (lua_Integer i = first;;) {
		sandbox_charge(L, 4);
		lua_Integer after = skip_from(L, i);
		if (after == 0) {
			if (lua_rawgeti(L, KEYS, i) == LUA_TNIL) {
				if (!append_new_keys(L))
					return 1;
				lua_pop(L, 1);
				continue;
			}
			if (push_value(L, 1))
				return 2;
			after = i + 1;
			lua_pushinteger(L, after);
			lua_rawseti(L, SKIPS, i);
		}
		i = after;
		lua_pushinteger(L, after);
		lua_rawseti(L, SKIPS, first);
	}
}

static LUA_JUMPS int next_by_cursor(lua_State *L)
{
	luaL_checktype(L, 1, LUA_TTABLE);
	lua_settop(L, 2);
	if (!push_cursor(L)) {
		sandbox_charge(L, 4);
		return next_by_scan(L);
	}
	if (lua_isnil(L, 2))
		return next_from(L, 1);
	lua_pushvalue(L, 2);
	if (!is_listed(L) && push_value(L, 1))
		append_new_keys(L);
	const lua_Integer position = position_of(L, 2);
	if (position == 0)
		return luaL_error(L, "invalid key to 'next'");
	return next_from(L, position + 1);
}

/* ---- pairs ---- */

#define PAIRS_TABLE lua_upvalueindex(1)
#define PAIRS_KEYS lua_upvalueindex(2)
#define PAIRS_POSITION lua_upvalueindex(3)

static LUA_JUMPS bool is_visited(lua_State *L)
{
	const struct key k = read_key(L, -1), last = read_key(L, 2);
	return compare_keys(&k, &last) <= 0;
}

/* In Lua the iterator is stateless. If its arguments do not continue the previous call, list the keys again. */
static LUA_JUMPS lua_Integer seek(lua_State *L, lua_Integer position)
{
	luaL_checktype(L, 1, LUA_TTABLE);
	lua_settop(L, 2);
	if (position > 0 && lua_rawequal(L, 1, PAIRS_TABLE) && lua_rawgeti(L, PAIRS_KEYS, position) != LUA_TNIL &&
	    lua_rawequal(L, 2, -1))
		return position;
	push_sorted_keys(L, lua_isnil(L, 2) ? NULL : is_visited);
	lua_replace(L, PAIRS_KEYS);
	lua_copy(L, 1, PAIRS_TABLE);
	return 0;
}

static LUA_JUMPS int pairs_step(lua_State *L)
{
	lua_Integer i = seek(L, lua_tointeger(L, PAIRS_POSITION));
	while (lua_rawgeti(L, PAIRS_KEYS, ++i) != LUA_TNIL) {
		if (push_value(L, PAIRS_TABLE)) {
			lua_pushinteger(L, i);
			lua_replace(L, PAIRS_POSITION);
			return 2;
		}
		sandbox_charge(L, 1);
	}
	return 1;
}

static LUA_JUMPS int lib_pairs(lua_State *L)
{
	luaL_checkany(L, 1);
	if (luaL_getmetafield(L, 1, "__pairs") != LUA_TNIL) {
		lua_pushvalue(L, 1);
		lua_call(L, 1, 3);
		return 3;
	}
	lua_pushvalue(L, 1);
	lua_pushnil(L); /* the first step lists the keys */
	lua_pushinteger(L, 0);
	lua_pushcclosure(L, pairs_step, 3);
	lua_pushvalue(L, 1);
	lua_pushnil(L);
	return 3;
}

void keys_add(lua_State *L)
{
	static const luaL_Reg functions[] = { { "next", next_by_cursor }, { "pairs", lib_pairs }, { NULL, NULL } };
	luaL_setfuncs(L, functions, 0);
}

/* Weak tables would expose the collector's timing, and a chain of weak keys takes quadratic time to collect, which no
 * hook can interrupt. setmetatable rejects __mode, but a script could add the field later, and Lua has no switch for
 * it.
 *
 * The collector finds the field by the address of an interned string. Changing that string's text gives a script's
 * "__mode" another address. The loop picks a text that hashes to another bucket, so that no script can intern it. */
static LUA_JUMPS void disable_weak_tables(lua_State *L)
{
	char text[] = "__mode";
	char *interned = (char *)(uintptr_t)lua_pushlstring(L, text, sizeof(text) - 1);
	do {
		lua_pop(L, 1);
		interned[0] = ++text[0];
	} while (lua_pushlstring(L, text, sizeof(text) - 1) == interned);
	lua_pop(L, 1);
}

void keys_init(lua_State *L)
{
	lua_newtable(L);
	lua_newtable(L);
	lua_pushliteral(L, "k");
	lua_setfield(L, -2, "__mode");
	lua_setmetatable(L, -2);
	lua_rawsetp(L, LUA_REGISTRYINDEX, &cursors_key);
	disable_weak_tables(L);
}
