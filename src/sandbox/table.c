/* The table library of policies. Lua's own loops cannot be interrupted, and metamethods make their cost unpredictable,
 * so these charge for each element. */
#include <lauxlib.h>
#include <limits.h>
#include <lualib.h>
#include <stdckdint.h>
#include <string.h>

#include "sandbox/sandbox_internal.h"

static LUA_JUMPS lua_Integer list_length(lua_State *L)
{
	luaL_checktype(L, 1, LUA_TTABLE);
	const lua_Integer n = luaL_len(L, 1);
	luaL_argcheck(L, n < LUA_MAXINTEGER, 1, "table is too long"); /* callers add one */
	return n;
}

static LUA_JUMPS int push_element(lua_State *L, lua_Integer i)
{
	sandbox_charge(L, 1);
	return lua_geti(L, 1, i);
}

/* Copies `count` elements of argument 1 into the table at `target`. */
static LUA_JUMPS void copy_range(lua_State *L, lua_Integer from, lua_Integer count, int target, lua_Integer to,
                                 bool backwards)
{
	for (lua_Integer i = 0; i < count; i++) {
		const lua_Integer offset = backwards ? count - 1 - i : i;
		push_element(L, from + offset);
		lua_seti(L, target, to + offset);
	}
}

static LUA_JUMPS int table_concat(lua_State *L)
{
	const lua_Integer n = list_length(L);
	struct str sep;
	sep.p = luaL_optlstring(L, 2, "", &sep.len);
	const lua_Integer from = luaL_optinteger(L, 3, 1);
	const lua_Integer to = luaL_optinteger(L, 4, n);
	luaL_Buffer b;
	luaL_buffinit(L, &b);
	for (lua_Integer i = from; i <= to; i++) {
		const int type = push_element(L, i);
		if (type != LUA_TSTRING && type != LUA_TNUMBER)
			return luaL_error(L, "invalid value (%s) at index %I in table for 'concat'",
			                  lua_typename(L, type), i);
		luaL_addvalue(&b);
		if (i == to)
			break;
		luaL_addlstring(&b, sep.p, sep.len);
	}
	luaL_pushresult(&b);
	return 1;
}

static LUA_JUMPS int table_insert(lua_State *L)
{
	const lua_Integer n = list_length(L);
	if (lua_gettop(L) == 2) {
		lua_seti(L, 1, n + 1);
		return 0;
	}
	if (lua_gettop(L) != 3)
		return luaL_error(L, "wrong number of arguments to 'insert'");
	const lua_Integer pos = luaL_checkinteger(L, 2);
	luaL_argcheck(L, pos >= 1 && pos <= n + 1, 2, "position out of bounds");
	if (pos <= n)
		copy_range(L, pos, n + 1 - pos, 1, pos + 1, true);
	lua_seti(L, 1, pos);
	return 0;
}

static LUA_JUMPS int table_remove(lua_State *L)
{
	const lua_Integer n = list_length(L);
	const lua_Integer pos = luaL_optinteger(L, 2, n);
	luaL_argcheck(L, pos == n || (pos >= 1 && pos <= n + 1), 2, "position out of bounds");
	lua_geti(L, 1, pos);
	if (pos < n)
		copy_range(L, pos + 1, n - pos, 1, pos, false);
	lua_pushnil(L);
	lua_seti(L, 1, pos > n ? pos : n);
	return 1;
}

static LUA_JUMPS int table_move(lua_State *L)
{
	const lua_Integer first = luaL_checkinteger(L, 2), last = luaL_checkinteger(L, 3), to = luaL_checkinteger(L, 4);
	lua_Integer span, end;
	lua_settop(L, 5);
	if (lua_isnil(L, 5))
		lua_copy(L, 1, 5);
	luaL_checktype(L, 1, LUA_TTABLE);
	luaL_checktype(L, 5, LUA_TTABLE);
	if (last < first)
		return 1;
	if (ckd_sub(&span, last, first) || span == LUA_MAXINTEGER)
		return luaL_argerror(L, 3, "too many elements to move");
	if (ckd_add(&end, to, span))
		return luaL_argerror(L, 4, "destination wrap around");
	copy_range(L, first, span + 1, 5, to, to > first && to <= last && lua_compare(L, 1, 5, LUA_OPEQ));
	return 1;
}

static LUA_JUMPS int table_unpack(lua_State *L)
{
	const lua_Integer from = luaL_optinteger(L, 2, 1);
	const lua_Integer to = lua_isnoneornil(L, 3) ? luaL_len(L, 1) : luaL_checkinteger(L, 3);
	if (from > to)
		return 0;
	const lua_Unsigned span = (lua_Unsigned)to - (lua_Unsigned)from;
	if (span >= (lua_Unsigned)LUAI_MAXSTACK || !lua_checkstack(L, (int)span + 1))
		return luaL_error(L, "too many results to unpack; the limit is %d", LUAI_MAXSTACK);
	for (int k = 0; k <= (int)span; k++)
		push_element(L, from + k);
	return (int)span + 1;
}

/* ---- sorting ---- */

enum { COMPARATOR = 2, VALUES }; /* stack slots during a merge sort */

/* Returns the values by position if they are all integers and there is no comparator. C compares those far faster. */
static LUA_JUMPS const lua_Integer *read_integers(lua_State *L, int n)
{
	if (!lua_isnil(L, COMPARATOR))
		return NULL;
	lua_Integer *integers = NULL;
	for (int i = 1; i <= n; i++) {
		lua_rawgeti(L, VALUES, i);
		const bool is_integer = lua_isinteger(L, -1);
		const lua_Integer value = is_integer ? lua_tointeger(L, -1) : 0;
		lua_pop(L, 1);
		if (!is_integer)
			return NULL;
		if (!integers)
			integers = lua_newuserdatauv(L, ((size_t)n + 1) * sizeof(*integers), 0);
		integers[i] = value;
	}
	return integers;
}

static LUA_JUMPS bool is_less(lua_State *L, int a, int b)
{
	bool less;
	lua_pushvalue(L, COMPARATOR);
	lua_rawgeti(L, VALUES, a);
	lua_rawgeti(L, VALUES, b);
	if (lua_isnil(L, COMPARATOR)) {
		sandbox_charge_bytes(L, lua_type(L, -1) == LUA_TSTRING ? lua_rawlen(L, -1) : 0);
		less = lua_compare(L, -2, -1, LUA_OPLT);
		lua_pop(L, 3);
	} else {
		sandbox_charge(L, 2);
		lua_call(L, 2, 1);
		less = lua_toboolean(L, -1);
		lua_pop(L, 1);
	}
	return less;
}

/* Merges the sorted runs order[0..middle) and order[middle..end). */
static LUA_JUMPS void merge(lua_State *L, int *order, int middle, int end, int *scratch)
{
	memcpy(scratch, order, (size_t)middle * sizeof(*order));
	for (int left = 0, right = middle, out = 0; left < middle; out++)
		order[out] = right < end && is_less(L, order[right], scratch[left]) ? order[right++] : scratch[left++];
}

static LUA_JUMPS void merge_integers(lua_State *L, const lua_Integer *values, int *order, int middle, int end,
                                     int *scratch)
{
	int out = 0, comparisons = 0;
	memcpy(scratch, order, (size_t)middle * sizeof(*order));
	for (int left = 0, right = middle; left < middle; out++) {
		comparisons += right < end;
		order[out] =
		    right < end && values[order[right]] < values[scratch[left]] ? order[right++] : scratch[left++];
	}
	sandbox_charge(L, (uint64_t)comparisons);
}

/* Lua's quicksort picks pivots by the clock, so it orders ties differently from run to run. This sort is stable. */
static LUA_JUMPS int merge_sort(lua_State *L)
{
	const lua_Integer length = list_length(L);
	if (length < 2)
		return 0;
	luaL_argcheck(L, length < INT_MAX / 4, 1, "array too big");
	const int n = (int)length;
	lua_settop(L, COMPARATOR);
	luaL_argexpected(L, lua_isnil(L, COMPARATOR) || lua_isfunction(L, COMPARATOR), COMPARATOR, "function");
	lua_createtable(L, n, 0);
	copy_range(L, 1, n, VALUES, 1, false);
	const lua_Integer *integers = read_integers(L, n);
	int *order = lua_newuserdatauv(L, 2 * (size_t)n * sizeof(*order), 0);
	for (int i = 0; i < n; i++)
		order[i] = i + 1;
	for (int width = 1; width < n; width *= 2) {
		for (int at = 0; at + width < n; at += 2 * width) {
			const int end = n - at < 2 * width ? n - at : 2 * width;
			if (integers)
				merge_integers(L, integers, order + at, width, end, order + n);
			else
				merge(L, order + at, width, end, order + n);
		}
	}
	for (int i = 0; i < n; i++) {
		sandbox_charge(L, 1);
		lua_rawgeti(L, VALUES, order[i]);
		lua_seti(L, 1, i + 1);
	}
	return 0;
}

void table_push(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "concat", table_concat },
		{ "insert", table_insert },
		{ "move", table_move },
		{ "remove", table_remove },
		{ "sort", merge_sort },
		{ "unpack", table_unpack },
		{ NULL, NULL },
	};
	luaL_requiref(L, LUA_TABLIBNAME, luaopen_table, 0);
	luaL_newlib(L, functions);
	library_copy(L, -2, (const char *const[]){ "pack", NULL });
	lua_remove(L, -2);
}
