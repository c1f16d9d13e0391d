/* Protected calls, the table `veena`, and helpers for building libraries. */
#include <lauxlib.h>

#include "sandbox/sandbox_internal.h"

static const char array_key;
static const char null_key;

void library_copy(lua_State *L, int from, const char *const *names)
{
	const int lib = lua_absindex(L, from);
	for (; *names; names++) {
		lua_getfield(L, lib, *names);
		lua_setfield(L, -2, *names);
	}
}

void library_wrap(lua_State *L, int from, const char *name, lua_CFunction fn)
{
	lua_getfield(L, lua_absindex(L, from), name);
	lua_pushcclosure(L, fn, 1);
	lua_setfield(L, -2, name);
}

int library_call_wrapped(lua_State *L)
{
	return lua_tocfunction(L, lua_upvalueindex(1))(L);
}

int library_charge_arguments(lua_State *L)
{
	uint64_t work = (uint64_t)lua_gettop(L);
	for (int i = lua_gettop(L); i > 0; i--)
		work += lua_type(L, i) == LUA_TSTRING ? lua_rawlen(L, i) : 0;
	sandbox_charge(L, work / 4);
	return library_call_wrapped(L);
}

void library_merge(lua_State *L, int from, int to)
{
	from = lua_absindex(L, from);
	to = lua_absindex(L, to);
	for (lua_pushnil(L); lua_next(L, from); lua_pop(L, 2)) {
		sandbox_charge(L, 1);
		lua_pushvalue(L, -2);
		if (lua_rawget(L, to) != LUA_TNIL)
			continue;
		lua_pushvalue(L, -3);
		lua_pushvalue(L, -3);
		lua_rawset(L, to);
	}
}

/* ---- protected calls ---- */

/* Charging for each error bounds a series of failing __close methods, which may run no instructions. */
static LUA_JUMPS int charge_error(lua_State *L)
{
	sandbox_charge(L, 1);
	return 1;
}

bool sandbox_pcall(lua_State *L, int nargs, int nresults)
{
	const int handler = lua_gettop(L) - nargs;
	lua_pushcfunction(L, charge_error);
	lua_insert(L, handler);
	const bool ok = sandbox_try(L, nargs, nresults, handler);
	lua_remove(L, handler);
	if (!ok)
		lua_pop(L, 1);
	return ok;
}

/* The stack has the function, its arguments and the message handler. */
static LUA_JUMPS int call_with_handler(lua_State *L)
{
	lua_insert(L, 1);
	const bool ok = sandbox_try(L, lua_gettop(L) - 2, LUA_MULTRET, 1);
	lua_remove(L, 1);
	lua_pushboolean(L, ok);
	lua_insert(L, 1);
	return lua_gettop(L);
}

static LUA_JUMPS int lib_pcall(lua_State *L)
{
	luaL_checkany(L, 1);
	lua_pushcfunction(L, charge_error);
	return call_with_handler(L);
}

int library_xpcall(lua_State *L)
{
	luaL_checktype(L, 2, LUA_TFUNCTION);
	lua_rotate(L, 2, -1);
	return call_with_handler(L);
}

/* ---- the veena table ---- */

void sandbox_push_null(lua_State *L)
{
	/* A light pointer compares equal to itself in every state and cannot be written to. */
	lua_pushlightuserdata(L, (void *)(uintptr_t)&null_key);
}

bool sandbox_is_null(lua_State *L, int index)
{
	return lua_islightuserdata(L, index) && lua_touserdata(L, index) == &null_key;
}

void sandbox_mark_array(lua_State *L, int index)
{
	const int t = lua_absindex(L, index);
	if (lua_rawgetp(L, LUA_REGISTRYINDEX, &array_key) == LUA_TNIL) {
		lua_pop(L, 1);
		lua_newtable(L);
		lua_pushvalue(L, -1);
		lua_rawsetp(L, LUA_REGISTRYINDEX, &array_key);
	}
	lua_setmetatable(L, t);
}

bool library_has_array_mark(lua_State *L, int index)
{
	if (!lua_getmetatable(L, index))
		return false;
	lua_rawgetp(L, LUA_REGISTRYINDEX, &array_key);
	const bool marked = lua_rawequal(L, -1, -2);
	lua_pop(L, 2);
	return marked;
}

bool sandbox_is_array(lua_State *L, int index)
{
	return lua_istable(L, index) && (library_has_array_mark(L, index) || lua_rawlen(L, index) > 0);
}

static LUA_JUMPS int lib_is_array(lua_State *L)
{
	lua_pushboolean(L, sandbox_is_array(L, 1));
	return 1;
}

/* glob(s, glob): does the whole of s fit? `*` is any run of bytes, `?` any one byte. Going back only to the latest
 * star is enough; the steps are charged as they are taken, since there may be |s| x |glob| of them. */
int library_glob(lua_State *L)
{
	struct str s, glob;
	s.p = luaL_checklstring(L, 1, &s.len);
	glob.p = luaL_checklstring(L, 2, &glob.len);
	sandbox_charge_bytes(L, s.len + glob.len);
	size_t i = 0;
	size_t g = 0;
	size_t star = SIZE_MAX;
	size_t star_i = 0;
	uint64_t steps = 0;
	bool fits = true;
	while (i < s.len) {
		if (++steps % 4096 == 0)
			sandbox_charge(L, 4096);
		if (g < glob.len && glob.p[g] == '*') {
			star = g++;
			star_i = i;
		} else if (g < glob.len && (glob.p[g] == '?' || glob.p[g] == s.p[i])) {
			g++;
			i++;
		} else if (star != SIZE_MAX) {
			g = star + 1;
			i = ++star_i;
		} else {
			fits = false;
			break;
		}
	}
	while (fits && g < glob.len && glob.p[g] == '*')
		g++;
	lua_pushboolean(L, fits && g == glob.len);
	return 1;
}

void library_add_common(lua_State *L)
{
	static const luaL_Reg veena[] = { { "is_array", lib_is_array }, { NULL, NULL } };
	lua_pushcfunction(L, lib_pcall);
	lua_setfield(L, -2, "pcall");
	luaL_newlib(L, veena);
	sandbox_push_null(L);
	lua_setfield(L, -2, "null");
	lua_setfield(L, -2, "veena");
}
