/* The string and utf8 libraries of policies. Only pattern matching is reimplemented. Functions whose work is
 * proportional to their result need no wrapper, because the allocator charges for the result. */
#include <lauxlib.h>
#include <lualib.h>
#include <string.h>

#include "sandbox/pattern.h"
#include "sandbox/sandbox_internal.h"

static LUA_JUMPS struct str check_string(lua_State *L, int arg)
{
	struct str s;
	s.p = luaL_checklstring(L, arg, &s.len);
	return s;
}

/* Converts an optional start position to an offset, which may be past the end. */
static LUA_JUMPS size_t check_offset(lua_State *L, int arg, struct str s)
{
	const lua_Integer position = luaL_optinteger(L, arg, 1);
	const lua_Integer offset = position < 0 ? position + (lua_Integer)s.len : position - 1;
	return offset < 0 ? 0 : (size_t)offset;
}

static int no_match(lua_State *L)
{
	lua_pushnil(L);
	return 1;
}

/* ---- patterns ---- */

static bool is_literal(struct str text)
{
	for (size_t i = 0; i < text.len; i++) {
		if (text.p[i] && strchr("$%(*+-.?[^", text.p[i]))
			return false;
	}
	return true;
}

static LUA_JUMPS int string_find(lua_State *L)
{
	const struct str s = check_string(L, 1), text = check_string(L, 2);
	const size_t from = check_offset(L, 3, s);
	if (from > s.len)
		return no_match(L);
	sandbox_charge_bytes(L, text.len);
	if (lua_toboolean(L, 4) || is_literal(text)) {
		const char *at = memmem(s.p + from, s.len - from, text.p, text.len);
		sandbox_charge_bytes(L, (at ? (size_t)(at - s.p) : s.len) - from);
		if (!at)
			return no_match(L);
		lua_pushinteger(L, at - s.p + 1);
		lua_pushinteger(L, at - s.p + (lua_Integer)text.len);
		return 2;
	}
	struct pattern p;
	pattern_init(&p, L, s, text, true);
	if (!pattern_search(&p, from, SIZE_MAX))
		return no_match(L);
	lua_pushinteger(L, (lua_Integer)p.from + 1);
	lua_pushinteger(L, (lua_Integer)p.to);
	return 2 + (p.capture_count > 0 ? pattern_push_captures(&p) : 0);
}

static LUA_JUMPS int string_match(lua_State *L)
{
	const struct str s = check_string(L, 1), text = check_string(L, 2);
	const size_t from = check_offset(L, 3, s);
	struct pattern p;
	pattern_init(&p, L, s, text, true);
	return pattern_search(&p, from, SIZE_MAX) ? pattern_push_captures(&p) : no_match(L);
}

struct gmatch {
	struct str subject, text; /* kept alive as upvalues 1 and 2 */
	size_t from, previous_end;
};

static LUA_JUMPS int gmatch_step(lua_State *L)
{
	struct gmatch *g = lua_touserdata(L, lua_upvalueindex(3));
	struct pattern p;
	pattern_init(&p, L, g->subject, g->text, false);
	if (!pattern_search(&p, g->from, g->previous_end))
		return 0;
	g->from = g->previous_end = p.to;
	return pattern_push_captures(&p);
}

static LUA_JUMPS int string_gmatch(lua_State *L)
{
	const struct str s = check_string(L, 1), text = check_string(L, 2);
	const struct gmatch g = { s, text, check_offset(L, 3, s), SIZE_MAX };
	lua_settop(L, 2);
	memcpy(lua_newuserdatauv(L, sizeof(g), 0), &g, sizeof(g));
	lua_pushcclosure(L, gmatch_step, 3);
	return 1;
}

static LUA_JUMPS void expand_template(const struct pattern *p, struct str text, luaL_Buffer *out)
{
	for (size_t i = 0; i < text.len; i++) {
		sandbox_charge(p->L, 1);
		if (text.p[i] != '%' || text.p[++i] == '%') { /* a Lua string is followed by a NUL */
			luaL_addchar(out, text.p[i]);
		} else if (text.p[i] == '0') {
			luaL_addlstring(out, p->subject.p + p->from, p->to - p->from);
		} else if (text.p[i] >= '1' && text.p[i] <= '9') {
			pattern_push_capture(p, text.p[i] - '1');
			luaL_addvalue(out);
		} else {
			luaL_error(p->L, "invalid use of '%%' in replacement string");
		}
	}
}

/* Appends what argument 3 of gsub makes of the last match. */
static LUA_JUMPS void append_replacement(const struct pattern *p, luaL_Buffer *out)
{
	lua_State *L = p->L;
	if (lua_isstring(L, 3)) {
		expand_template(p, check_string(L, 3), out);
		return;
	}
	if (lua_istable(L, 3)) {
		pattern_push_capture(p, 0);
		lua_gettable(L, 3);
	} else {
		lua_pushvalue(L, 3);
		lua_call(L, pattern_push_captures(p), 1);
	}
	if (lua_isstring(L, -1)) {
		luaL_addvalue(out);
	} else if (lua_toboolean(L, -1)) {
		luaL_error(L, "invalid replacement value (a %s)", luaL_typename(L, -1));
	} else {
		lua_pop(L, 1);
		expand_template(p, STR_LIT("%0"), out);
	}
}

static LUA_JUMPS int string_gsub(lua_State *L)
{
	const struct str s = check_string(L, 1), text = check_string(L, 2);
	lua_Integer limit = luaL_optinteger(L, 4, LUA_MAXINTEGER), count = 0;
	luaL_argexpected(L, lua_isstring(L, 3) || lua_isfunction(L, 3) || lua_istable(L, 3), 3,
	                 "string/function/table");
	size_t done = 0;
	struct pattern p;
	luaL_Buffer out;
	pattern_init(&p, L, s, text, true);
	luaL_buffinit(L, &out);
	if (p.anchored && limit > 1)
		limit = 1;
	for (; count < limit && pattern_search(&p, done, count > 0 ? done : SIZE_MAX); count++) {
		luaL_addlstring(&out, s.p + done, p.from - done);
		append_replacement(&p, &out);
		done = p.to;
	}
	if (count == 0) {
		lua_pushvalue(L, 1);
	} else {
		luaL_addlstring(&out, s.p + done, s.len - done);
		luaL_pushresult(&out);
	}
	lua_pushinteger(L, count);
	return 2;
}

/* ---- wrappers ---- */

static LUA_JUMPS int charge_results(lua_State *L)
{
	const int count = library_call_wrapped(L);
	sandbox_charge(L, (uint64_t)count);
	return count;
}

static LUA_JUMPS int string_rep(lua_State *L)
{
	const struct str s = check_string(L, 1);
	const lua_Integer count = luaL_checkinteger(L, 2);
	const size_t each = s.len + (lua_isnoneornil(L, 3) ? 0 : check_string(L, 3).len);
	if (each == 0) { /* Lua would loop `count` times */
		lua_pushliteral(L, "");
		return 1;
	}
	if (count > 1 && (size_t)count - 1 > sandbox_of(L)->run.budget.memory / each)
		return luaL_error(L, "resulting string too large for the memory budget");
	return library_call_wrapped(L);
}

/* Converts the arguments of %s first, because Lua would print their addresses. */
static LUA_JUMPS int string_format(lua_State *L)
{
	const struct str format = check_string(L, 1);
	sandbox_charge_bytes(L, format.len);
	int arg = 1;
	for (size_t i = 0; i < format.len && arg < lua_gettop(L); i++) {
		if (format.p[i] != '%' || format.p[++i] == '%')
			continue;
		arg++;
		i += strspn(format.p + i, "0123456789.+-# ");
		if (format.p[i] == 'p')
			return sandbox_raise(L, SANDBOX_ERROR_UNAVAILABLE, "'%p'",
			                     "'%%p' is not available in policies: addresses differ between runs");
		if (format.p[i] == 's') {
			library_push_text(L, arg);
			lua_replace(L, arg);
		}
		sandbox_charge_bytes(L, 64 + (lua_type(L, arg) == LUA_TSTRING ? lua_rawlen(L, arg) : 0));
	}
	return library_call_wrapped(L);
}

void library_push_string(lua_State *L)
{
	static const luaL_Reg patterns[] = {
		{ "find", string_find }, { "gmatch", string_gmatch },
		{ "gsub", string_gsub }, { "match", string_match },
		{ NULL, NULL },
	};
	lua_pushcfunction(L, luaopen_string);
	lua_call(L, 0, 1);
	luaL_setfuncs(L, patterns, 0);
	library_wrap(L, -1, "byte", charge_results);
	library_wrap(L, -1, "char", library_charge_arguments);
	library_wrap(L, -1, "format", string_format);
	library_wrap(L, -1, "pack", library_charge_arguments);
	library_wrap(L, -1, "packsize", library_charged_call);
	library_wrap(L, -1, "rep", string_rep);
	library_wrap(L, -1, "unpack", library_charged_call);
	library_restrict(L, "string.dump", "bytecode cannot be loaded");
}

/* The last result is the number of characters, or the position of an invalid byte. */
static LUA_JUMPS int utf8_len(lua_State *L)
{
	const size_t from = check_offset(L, 2, check_string(L, 1));
	const int count = library_call_wrapped(L);
	sandbox_charge(L, 1 + ((size_t)lua_tointeger(L, -1) - (count == 2 ? from : 0)) / 4);
	return count;
}

static LUA_JUMPS int utf8_offset(lua_State *L)
{
	const size_t len = check_string(L, 1).len;
	const lua_Integer n = luaL_checkinteger(L, 2);
	const uint64_t steps = n < 0 ? -(uint64_t)n : (uint64_t)n;
	sandbox_charge(L, 1 + (steps < len ? steps : len) / 4);
	return library_call_wrapped(L);
}

void library_push_utf8(lua_State *L)
{
	luaL_requiref(L, LUA_UTF8LIBNAME, luaopen_utf8, 0);
	library_wrap(L, -1, "char", library_charge_arguments);
	library_wrap(L, -1, "codepoint", charge_results);
	library_wrap(L, -1, "len", utf8_len);
	library_wrap(L, -1, "offset", utf8_offset);
}
