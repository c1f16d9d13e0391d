/* The os library of policies: the time is that of the decision, and the time zone is UTC. */
#include <lauxlib.h>
#include <limits.h>
#include <lualib.h>
#include <math.h>
#include <time.h>

#include "sandbox/sandbox_internal.h"

#define REQUIRED (-1)

static void push_now(lua_State *L)
{
	lua_Integer now = 0;
	(void)lua_numbertointeger(sandbox_of(L)->run.context.now_s, &now);
	lua_pushinteger(L, now);
}

static LUA_JUMPS int os_date(lua_State *L)
{
	size_t len;
	const char *format = luaL_optlstring(L, 1, "%c", &len);
	sandbox_charge(L, 16 + 8 * (uint64_t)len);
	lua_settop(L, 2);
	lua_pushstring(L, format[0] == '!' ? "" : "!");
	lua_pushlstring(L, format, len);
	lua_concat(L, 2);
	lua_replace(L, 1);
	if (lua_isnil(L, 2)) {
		lua_pop(L, 1);
		push_now(L);
	} else if (lua_type(L, 2) == LUA_TNUMBER && !lua_isinteger(L, 2)) {
		/* A server's `now` has a fraction, and a spec's has none. */
		lua_pushnumber(L, floor(lua_tonumber(L, 2)));
		lua_replace(L, 2);
	}
	return library_call_wrapped(L);
}

static LUA_JUMPS int read_field(lua_State *L, const char *name, int fallback)
{
	int valid = fallback != REQUIRED;
	const bool absent = lua_getfield(L, 1, name) == LUA_TNIL;
	const lua_Integer n = absent ? fallback : lua_tointegerx(L, -1, &valid);
	lua_pop(L, 1);
	if (!valid)
		luaL_error(L, "field '%s' %s", name, absent ? "missing in date table" : "is not an integer");
	if (n < INT_MIN + 1900 || n > INT_MAX)
		luaL_error(L, "field '%s' is out-of-bound", name);
	return (int)n;
}

/* Lua's own os.time uses the server's time zone. This wraps Lua's os.date, which yields the normalised fields. */
static LUA_JUMPS int os_time(lua_State *L)
{
	static const char *const fields[] = { "year", "month", "day",  "hour",  "min",
		                              "sec",  "yday",  "wday", "isdst", NULL };
	struct tm date = { 0 };
	if (lua_isnoneornil(L, 1)) {
		push_now(L);
		return 1;
	}
	luaL_checktype(L, 1, LUA_TTABLE);
	date.tm_year = read_field(L, "year", REQUIRED) - 1900;
	date.tm_mon = read_field(L, "month", REQUIRED) - 1;
	date.tm_mday = read_field(L, "day", REQUIRED);
	date.tm_hour = read_field(L, "hour", 12);
	date.tm_min = read_field(L, "min", 0);
	date.tm_sec = read_field(L, "sec", 0);
	lua_getfield(L, 1, "isdst");
	if (lua_toboolean(L, -1))
		return sandbox_raise(L, SANDBOX_ERROR_UNAVAILABLE, "isdst",
		                     "isdst is not available in policies: times are in UTC");
	const time_t seconds = timegm(&date);
	if (seconds == -1)
		return luaL_error(L, "the date is out of range");
	lua_pushvalue(L, lua_upvalueindex(1));
	lua_pushliteral(L, "!*t");
	lua_pushinteger(L, seconds);
	lua_call(L, 2, 1);
	lua_pushvalue(L, 1);
	library_copy(L, -2, fields);
	lua_pushinteger(L, seconds);
	return 1;
}

void library_push_os(lua_State *L)
{
	static const char *const restricted[] = { "os.execute", "os.exit",      "os.getenv",  "os.remove",
		                                  "os.rename",  "os.setlocale", "os.tmpname", NULL };
	luaL_requiref(L, LUA_OSLIBNAME, luaopen_os, 0);
	lua_newtable(L);
	library_copy(L, -2, (const char *const[]){ "difftime", NULL });
	library_wrap(L, -2, "date", os_date);
	lua_getfield(L, -2, "date");
	lua_pushcclosure(L, os_time, 1);
	lua_setfield(L, -2, "time");
	lua_remove(L, -2);
	library_restrict(L, "os.clock", "runs are deterministic; use os.time");
	for (size_t i = 0; restricted[i]; i++)
		library_restrict(L, restricted[i], "they have no access to the host");
}
