#include "sandbox/lua_value.h"

#include <lauxlib.h>
#include <math.h>

#define COPY_DEPTH_MAX 96 /* more than JSON may nest, so that specs can show what is refused there */
#define PRESIZED_FIELDS_MAX 64

void lua_push_str(lua_State *L, struct str s)
{
	lua_pushlstring(L, s.len ? s.p : "", s.len);
}

void lua_set_str(lua_State *L, const char *key, struct str s)
{
	lua_push_str(L, s);
	lua_setfield(L, -2, key);
}

void lua_set_unlisted(lua_State *L, const char *key)
{
	const int table = lua_absindex(L, -2);
	luaL_checkstack(L, 3, NULL);
	if (luaL_getmetafield(L, table, "__index") == LUA_TNIL) {
		lua_newtable(L);
		lua_createtable(L, 0, 1);
		lua_pushvalue(L, -2);
		lua_setfield(L, -2, "__index");
		lua_setmetatable(L, table);
	}
	lua_insert(L, -2);
	lua_setfield(L, -2, key);
	lua_pop(L, 1);
}

void lua_set_unlisted_str(lua_State *L, const char *key, struct str s)
{
	if (s.len == 0)
		return;
	lua_push_str(L, s);
	lua_set_unlisted(L, key);
}

void lua_set_integer(lua_State *L, const char *key, int64_t v)
{
	lua_pushinteger(L, v);
	lua_setfield(L, -2, key);
}

void lua_set_bool(lua_State *L, const char *key, bool v)
{
	lua_pushboolean(L, v);
	lua_setfield(L, -2, key);
}

static LUA_JUMPS void push_text(lua_State *L, const struct json_reader *r)
{
	if (!r->escaped) {
		lua_push_str(L, r->token);
		return;
	}
	luaL_Buffer b;
	char *out = luaL_buffinitsize(L, &b, r->token.len);
	luaL_pushresultsize(&b, json_unescape(out, r->token));
}

static LUA_JUMPS void push_number(lua_State *L, struct str token)
{
	int64_t i;
	if (json_number_i64(token, &i)) {
		lua_pushinteger(L, i);
		return;
	}
	lua_push_str(L, token); /* Lua's reader of numbers wants a NUL behind */
	const size_t used = lua_stringtonumber(L, lua_tostring(L, -1));
	if (used == 0)
		luaL_error(L, "number %s is out of range", lua_tostring(L, -1));
	lua_remove(L, -2);
}

/* Puts the value on top into the container below it: an object's has the key between them. */
static LUA_JUMPS void store_value(lua_State *L, bool in_object)
{
	if (in_object)
		lua_rawset(L, -3);
	else
		lua_rawseti(L, -2, (lua_Integer)lua_rawlen(L, -2) + 1);
}

/* With `presizes`, each object gets room for as many fields as the one before it at the same depth. */
static LUA_JUMPS void push_json(lua_State *L, struct str text, bool presizes)
{
	struct json_reader r;
	json_reader_init(&r, text, COPY_DEPTH_MAX); /* A response wraps the deepest schema in further levels. */
	bool is_object[COPY_DEPTH_MAX] = { false };
	int fields[COPY_DEPTH_MAX] = { 0 };
	unsigned depth = 0;
	for (;;) {
		luaL_checkstack(L, 4, "JSON nested too deep");
		bool complete = true; /* a value stands on top and wants to be stored */
		switch (json_next(&r)) {
		case JSON_OBJECT:
			lua_createtable(L, 0, presizes && fields[depth] <= PRESIZED_FIELDS_MAX ? fields[depth] : 0);
			fields[depth] = 0;
			is_object[depth++] = true;
			complete = false;
			break;
		case JSON_ARRAY:
			lua_newtable(L);
			sandbox_mark_array(L, -1);
			is_object[depth++] = false;
			complete = false;
			break;
		case JSON_OBJECT_END:
		case JSON_ARRAY_END: depth--; break;
		case JSON_KEY:
			fields[depth - 1]++;
			push_text(L, &r);
			complete = false;
			break;
		case JSON_STRING: push_text(L, &r); break;
		case JSON_NUMBER: push_number(L, r.token); break;
		case JSON_TRUE: lua_pushboolean(L, 1); break;
		case JSON_FALSE: lua_pushboolean(L, 0); break;
		case JSON_NULL: sandbox_push_null(L); break;
		case JSON_END: return;
		case JSON_ERROR: luaL_error(L, "not JSON at byte %d: %s", (int)r.error_pos, r.error); return;
		}
		if (complete && depth > 0)
			store_value(L, is_object[depth - 1]);
	}
}

void lua_push_json(lua_State *L, struct str text)
{
	push_json(L, text, false);
}

void lua_push_json_records(lua_State *L, struct str text)
{
	push_json(L, text, true);
}

static LUA_JUMPS void copy_value(lua_State *from, int index, lua_State *to, int depth)
{
	index = lua_absindex(from, index);
	luaL_checkstack(to, 4, "value nested too deep");
	switch (lua_type(from, index)) {
	case LUA_TNIL: lua_pushnil(to); return;
	case LUA_TBOOLEAN: lua_pushboolean(to, lua_toboolean(from, index)); return;
	case LUA_TNUMBER:
		if (lua_isinteger(from, index))
			lua_pushinteger(to, lua_tointeger(from, index));
		else
			lua_pushnumber(to, lua_tonumber(from, index));
		return;
	case LUA_TSTRING: {
		size_t len;
		const char *s = lua_tolstring(from, index, &len);
		lua_pushlstring(to, s, len);
		return;
	}
	case LUA_TTABLE: break;
	default:
		if (!sandbox_is_null(from, index))
			luaL_error(to, "cannot convert a value of type %s", luaL_typename(from, index));
		sandbox_push_null(to);
		return;
	}
	if (depth == COPY_DEPTH_MAX || !lua_checkstack(from, 4))
		luaL_error(to, "value nested too deep; the maximum is %d levels", COPY_DEPTH_MAX);
	lua_newtable(to);
	for (lua_pushnil(from); lua_next(from, index); lua_pop(from, 1)) {
		copy_value(from, -2, to, depth + 1);
		copy_value(from, -1, to, depth + 1);
		lua_rawset(to, -3);
	}
	if (sandbox_is_array(from, index))
		sandbox_mark_array(to, -1);
}

void lua_copy_value(lua_State *from, int index, lua_State *to)
{
	copy_value(from, index, to, 0);
}

static LUA_JUMPS void write_value(lua_State *L, int index, struct json_writer *w, int depth);

static LUA_JUMPS void write_table(lua_State *L, int index, struct json_writer *w, int depth)
{
	if (sandbox_is_array(L, index)) {
		const lua_Integer n = (lua_Integer)lua_rawlen(L, index);
		json_begin_array(w);
		for (lua_Integer i = 1; i <= n; i++) {
			lua_rawgeti(L, index, i);
			write_value(L, -1, w, depth + 1);
			lua_pop(L, 1);
		}
		json_end_array(w);
		return;
	}
	json_begin_object(w);
	for (lua_pushnil(L); lua_next(L, index); lua_pop(L, 1)) {
		if (lua_type(L, -2) != LUA_TSTRING)
			luaL_error(L, "a record has a key of type %s; expected a string", luaL_typename(L, -2));
		struct str key;
		key.p = lua_tolstring(L, -2, &key.len);
		json_key_str(w, key);
		write_value(L, -1, w, depth + 1);
	}
	json_end_object(w);
}

static LUA_JUMPS void write_value(lua_State *L, int index, struct json_writer *w, int depth)
{
	index = lua_absindex(L, index);
	if (depth == COPY_DEPTH_MAX)
		luaL_error(L, "value nested too deep; the maximum is %d levels", COPY_DEPTH_MAX);
	luaL_checkstack(L, 4, "value nested too deep");
	switch (lua_type(L, index)) {
	case LUA_TBOOLEAN: json_put_bool(w, lua_toboolean(L, index)); return;
	case LUA_TNUMBER:
		if (lua_isinteger(L, index))
			json_put_i64(w, lua_tointeger(L, index));
		else if (isfinite(lua_tonumber(L, index)))
			json_put_double(w, lua_tonumber(L, index));
		else
			luaL_error(L, "cannot encode an infinite number as JSON");
		return;
	case LUA_TSTRING: {
		struct str s;
		s.p = lua_tolstring(L, index, &s.len);
		json_put_str(w, s);
		return;
	}
	case LUA_TTABLE: write_table(L, index, w, depth); return;
	default:
		if (!sandbox_is_null(L, index))
			luaL_error(L, "cannot encode a %s as JSON", luaL_typename(L, index));
		json_put_null(w);
		return;
	}
}

void lua_write_json(lua_State *L, int index, struct json_writer *w)
{
	write_value(L, index, w, 0);
}

struct str lua_copy_text(lua_State *L, int index, struct arena *a, size_t max)
{
	struct str s = { "", 0 };
	if (lua_type(L, index) == LUA_TSTRING)
		s.p = lua_tolstring(L, index, &s.len);
	if (s.len > max)
		s.len = max;
	return arena_str(a, s);
}
