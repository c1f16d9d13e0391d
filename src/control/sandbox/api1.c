/* The globals of policy API 1. Stored policies depend on their exact behaviour, so do not extend them. */
#include <lauxlib.h>
#include <lualib.h>

#include "control/sandbox/sandbox_internal.h"

/* ---- arguments ---- */

struct str api1_check_string(lua_State *L, int arg)
{
	struct str s;
	s.p = luaL_checklstring(L, arg, &s.len);
	if (s.len > SANDBOX_STRING_MAX)
		luaL_error(L, "string of %d bytes is too long; the maximum is %d", (int)s.len, (int)SANDBOX_STRING_MAX);
	sandbox_charge_bytes(L, s.len);
	return s;
}

void api1_check_result(lua_State *L, size_t len)
{
	if (len > SANDBOX_STRING_MAX)
		luaL_error(L, "result of %d bytes is too long; the maximum is %d", (int)len, (int)SANDBOX_STRING_MAX);
	sandbox_charge_bytes(L, len);
}

/* Lua's own function, kept as upvalue 1, after the string in argument 1 was charged. */
int api1_charged_call(lua_State *L)
{
	api1_check_string(L, 1);
	return library_call_wrapped(L);
}

/* ---- basics ---- */

/* Without addresses: the same run on two nodes says the same. */
void api1_push_text(lua_State *L, int arg)
{
	switch (lua_type(L, arg)) {
	case LUA_TNIL: lua_pushliteral(L, "nil"); break;
	case LUA_TBOOLEAN: lua_pushstring(L, lua_toboolean(L, arg) ? "true" : "false"); break;
	case LUA_TNUMBER:
	case LUA_TSTRING:
		lua_pushvalue(L, arg);
		lua_tostring(L, -1);
		break;
	default: lua_pushstring(L, sandbox_is_null(L, arg) ? "null" : luaL_typename(L, arg)); break;
	}
}

static LUA_JUMPS int lib_tonumber(lua_State *L)
{
	if (lua_type(L, 1) == LUA_TSTRING)
		return api1_charged_call(L);
	luaL_checkany(L, 1);
	lua_settop(L, 1);
	if (!lua_isnumber(L, 1))
		lua_pushnil(L);
	return 1;
}

static LUA_JUMPS int lib_tostring(lua_State *L)
{
	luaL_checkany(L, 1);
	api1_push_text(L, 1);
	return 1;
}

/* ---- the environment ---- */

const char *const sandbox_globals[] = {
	"assert",       "error",
	"ipairs",       "next",
	"pairs",        "pcall",
	"require",      "select",
	"tonumber",     "tostring",
	"type",         "math.abs",
	"math.ceil",    "math.exp",
	"math.floor",   "math.fmod",
	"math.huge",    "math.log",
	"math.max",     "math.maxinteger",
	"math.min",     "math.mininteger",
	"math.modf",    "math.pi",
	"math.sqrt",    "math.tointeger",
	"math.type",    "math.ult",
	"string.byte",  "string.char",
	"string.find",  "string.format",
	"string.len",   "string.lower",
	"string.match", "string.rep",
	"string.sub",   "string.upper",
	"table.concat", "table.insert",
	"table.remove", "table.sort",
	"table.unpack", "veena.is_array",
	"veena.null",   NULL,
};

/* Reading or writing a name that is not there is an error with a hint instead of a silent nil. */
static LUA_JUMPS int no_such_global(lua_State *L)
{
	const char *name = lua_type(L, 2) == LUA_TSTRING ? lua_tostring(L, 2) : luaL_typename(L, 2);
	return sandbox_raise(L, SANDBOX_ERROR_GLOBAL_READ, name,
	                     "undefined global '%s' in policy API 1; the first line '--!veena 2' selects standard Lua",
	                     name);
}

static LUA_JUMPS int no_new_global(lua_State *L)
{
	const char *name = lua_type(L, 2) == LUA_TSTRING ? lua_tostring(L, 2) : luaL_typename(L, 2);
	return sandbox_raise(L, SANDBOX_ERROR_GLOBAL_WRITE, name, "global variables are not allowed; write 'local %s'",
	                     name);
}

static LUA_JUMPS void push_math_library(lua_State *L)
{
	luaL_requiref(L, LUA_MATHLIBNAME, luaopen_math, 0);
	static const char *const same[] = { "abs", "ceil", "exp",        "floor", "fmod",       "huge",
		                            "log", "max",  "maxinteger", "min",   "mininteger", "modf",
		                            "pi",  "sqrt", "tointeger",  "type",  "ult",        NULL };
	lua_newtable(L);
	library_copy(L, -2, same);
	library_wrap(L, -1, "max", library_charge_arguments);
	library_wrap(L, -1, "min", library_charge_arguments);
	lua_remove(L, -2);
}

void api1_push_globals(lua_State *L)
{
	luaL_requiref(L, LUA_GNAME, luaopen_base, 0);
	lua_newtable(L);
	static const char *const same[] = { "assert", "error", "ipairs", "select", "type", NULL };
	library_copy(L, -2, same);
	library_wrap(L, -2, "tonumber", lib_tonumber);
	lua_pushcfunction(L, lib_tostring);
	lua_setfield(L, -2, "tostring");
	keys_add(L, 1);
	lua_remove(L, -2);
	api1_push_string(L);
	lua_setfield(L, -2, "string");
	table_push(L, 1);
	lua_setfield(L, -2, "table");
	push_math_library(L);
	lua_setfield(L, -2, "math");
	library_add_common(L);

	lua_newtable(L);
	lua_pushcfunction(L, no_such_global);
	lua_setfield(L, -2, "__index");
	lua_pushcfunction(L, no_new_global);
	lua_setfield(L, -2, "__newindex");
	lua_setmetatable(L, -2);
}
