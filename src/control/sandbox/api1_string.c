/* The string library of policy API 1: find searches for plain text, and match takes a glob. */
#include <lauxlib.h>
#include <lualib.h>
#include <string.h>

#include "control/sandbox/sandbox_internal.h"

static LUA_JUMPS int lib_string_rep(lua_State *L)
{
	const struct str s = api1_check_string(L, 1);
	const lua_Integer n = luaL_checkinteger(L, 2);
	const struct str sep = lua_isnoneornil(L, 3) ? STR_LIT("") : api1_check_string(L, 3);
	if (n <= 0 || s.len + sep.len == 0) {
		lua_pushliteral(L, "");
		return 1;
	}
	if ((uint64_t)n > SANDBOX_STRING_MAX)
		return luaL_error(L, "result is too long; the maximum is %d bytes", (int)SANDBOX_STRING_MAX);
	const size_t len = (size_t)n * s.len + (size_t)(n - 1) * sep.len;
	api1_check_result(L, len);
	luaL_Buffer b;
	luaL_buffinitsize(L, &b, len);
	for (lua_Integer i = 0; i < n; i++) {
		if (i)
			luaL_addlstring(&b, sep.p, sep.len);
		luaL_addlstring(&b, s.p, s.len);
	}
	luaL_pushresult(&b);
	return 1;
}

/* find(s, text [, init]): plain only. Returns first and last position. */
static LUA_JUMPS int lib_string_find(lua_State *L)
{
	const struct str s = api1_check_string(L, 1);
	const struct str text = api1_check_string(L, 2);
	lua_Integer init = luaL_optinteger(L, 3, 1);
	if (init < 0)
		init = init + (lua_Integer)s.len + 1 > 0 ? init + (lua_Integer)s.len + 1 : 1;
	else if (init == 0)
		init = 1;
	if (init > (lua_Integer)s.len + 1) {
		lua_pushnil(L);
		return 1;
	}
	const char *from = s.p + init - 1;
	const char *at = memmem(from, s.len - (size_t)(init - 1), text.p, text.len);
	if (!at) {
		lua_pushnil(L);
		return 1;
	}
	lua_pushinteger(L, at - s.p + 1);
	lua_pushinteger(L, at - s.p + (lua_Integer)text.len);
	return 2;
}

/* One conversion of a format, without '%': flags, width and precision of at most two digits, as Lua allows. */
static size_t conversion_length(const char *p, const char *end)
{
	const char *q = p;
	while (q < end && strchr("-+ #0", *q))
		q++;
	for (int k = 0; k < 2 && q < end && *q >= '0' && *q <= '9'; k++)
		q++;
	if (q < end && *q == '.') {
		q++;
		for (int k = 0; k < 2 && q < end && *q >= '0' && *q <= '9'; k++)
			q++;
	}
	return q < end && strchr("diuoxXcsqaAeEfFgG", *q) ? (size_t)(q - p) + 1 : 0;
}

/* Values that Lua's format would show with an address become their text first; then Lua's own does the work. */
static LUA_JUMPS int lib_string_format(lua_State *L)
{
	const struct str f = api1_check_string(L, 1);
	const char *end = f.p + f.len;
	const int top = lua_gettop(L);
	int arg = 1;
	size_t len = 0;
	for (const char *p = f.p; p < end; p++) {
		if (*p != '%')
			continue;
		if (++p < end && *p == '%')
			continue;
		const size_t n = conversion_length(p, end);
		if (n == 0)
			return luaL_error(
			    L, "invalid conversion in format; use %%d %%i %%u %%o %%x %%X %%c %%s %%q %%a %%e %%f %%g");
		p += n - 1;
		if (++arg > top)
			return luaL_error(L, "bad argument #%d to 'format' (no value)", arg);
		if (*p == 's') {
			api1_push_text(L, arg);
			lua_replace(L, arg);
			len += lua_rawlen(L, arg);
		} else if (*p == 'q' && lua_type(L, arg) == LUA_TSTRING) {
			len += 4 * lua_rawlen(L, arg);
		}
		len += 128; /* the longest number of width 99 */
		if (len > 4u * SANDBOX_STRING_MAX)
			return luaL_error(L, "result is too long; the maximum is %d bytes", (int)SANDBOX_STRING_MAX);
	}
	sandbox_charge_bytes(L, len);
	lua_pushvalue(L, lua_upvalueindex(1));
	lua_insert(L, 1);
	lua_call(L, top, 1);
	api1_check_result(L, lua_rawlen(L, -1));
	return 1;
}

void api1_push_string(lua_State *L)
{
	luaL_requiref(L, LUA_STRLIBNAME, luaopen_string, 0);
	lua_newtable(L);
	static const char *const same[] = { "byte", "len", "sub", NULL };
	static const luaL_Reg ours[] = {
		{ "find", lib_string_find },
		{ "match", library_glob },
		{ "rep", lib_string_rep },
		{ NULL, NULL },
	};
	library_copy(L, -2, same);
	library_wrap(L, -2, "char", library_charge_arguments);
	library_wrap(L, -2, "lower", api1_charged_call);
	library_wrap(L, -2, "upper", api1_charged_call);
	library_wrap(L, -2, "format", lib_string_format);
	luaL_setfuncs(L, ours, 0);
	lua_remove(L, -2);

	/* Methods of string values reach the same functions and no others; Lua's arithmetic on texts goes with them. */
	lua_pushliteral(L, "");
	lua_newtable(L);
	lua_pushvalue(L, -3);
	lua_setfield(L, -2, "__index");
	lua_setmetatable(L, -2);
	lua_pop(L, 1);
}
