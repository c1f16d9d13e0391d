#include <lauxlib.h>
#include <stdlib.h>

#include "base/buf.h"
#include "cli/cli.h"
#include "codec/json_equal.h"
#include "sandbox/lua_value.h"

#define SORTED_DEPTH_MAX 96 /* as deep as decode reads */

/* ---- veena.json ---- */

/* decode(text) -> value, or nil and what is wrong. */
static int decode_raising(lua_State *L)
{
	struct str text;
	text.p = luaL_checklstring(L, 1, &text.len);
	lua_push_json_records(L, text);
	return 1;
}

static int json_decode(lua_State *L)
{
	luaL_checkstring(L, 1);
	lua_settop(L, 1);
	lua_pushcfunction(L, decode_raising);
	lua_insert(L, 1);
	const int status = lua_pcall(L, 1, 1, 0);
	if (status == LUA_OK)
		return 1;
	if (status == LUA_ERRMEM) /* That is no fault of the text. */
		return lua_error(L);
	lua_pushnil(L);
	lua_insert(L, -2);
	return 2;
}

/* find_error(text) -> the offset of the first syntax error and its description, or nothing. */
static int json_find_error(lua_State *L)
{
	struct json_reader reader;
	struct str text;
	enum json_event event;
	text.p = luaL_checklstring(L, 1, &text.len);
	json_reader_init(&reader, text, SORTED_DEPTH_MAX);
	do
		event = json_next(&reader);
	while (event != JSON_END && event != JSON_ERROR);
	if (event == JSON_END)
		return 0;
	lua_pushinteger(L, (lua_Integer)reader.error_pos);
	lua_pushstring(L, reader.error);
	return 2;
}

/* Upvalue-free helper run in protected mode, so that the buffer is freed whatever is raised. */
static int encode_raising(lua_State *L)
{
	struct json_writer *w = lua_touserdata(L, 2);
	lua_write_json(L, 1, w);
	return 0;
}

static int compare_keys(const void *a, const void *b)
{
	return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

/* Pushes a userdata with the table's keys in byte order. The table keeps their bytes alive. */
static LUA_JUMPS const struct str *push_sorted_keys(lua_State *L, int table, size_t *count)
{
	*count = 0;
	for (lua_pushnil(L); lua_next(L, table); lua_pop(L, 1))
		(*count)++;
	struct str *keys = lua_newuserdatauv(L, *count * sizeof(*keys), 0), *key = keys;
	for (lua_pushnil(L); lua_next(L, table); lua_pop(L, 1), key++) {
		if (lua_type(L, -2) != LUA_TSTRING)
			luaL_error(L, "a record has a key of type %s; expected a string", luaL_typename(L, -2));
		key->p = lua_tolstring(L, -2, &key->len);
	}
	qsort(keys, *count, sizeof(*keys), compare_keys);
	return keys;
}

/* Writes the value on top of the stack, and pops it. */
static LUA_JUMPS void write_sorted(lua_State *L, struct json_writer *w, int depth)
{
	const int at = lua_gettop(L);
	luaL_checkstack(L, 6, "value nested too deep");
	if (depth == SORTED_DEPTH_MAX)
		luaL_error(L, "value nested too deep; the maximum is %d levels", SORTED_DEPTH_MAX);
	if (!lua_istable(L, at)) {
		lua_write_json(L, at, w);
	} else if (luaL_callmeta(L, at, "__json")) {
		struct str text;
		text.p = luaL_checklstring(L, -1, &text.len);
		json_put_raw(w, text);
	} else if (sandbox_is_array(L, at)) {
		json_begin_array(w);
		for (lua_Integer i = 1; lua_rawgeti(L, at, i) != LUA_TNIL; i++)
			write_sorted(L, w, depth + 1);
		json_end_array(w);
	} else {
		size_t count;
		const struct str *keys = push_sorted_keys(L, at, &count);
		json_begin_object(w);
		for (size_t i = 0; i < count; i++) {
			json_key_str(w, keys[i]);
			lua_push_str(L, keys[i]);
			lua_rawget(L, at);
			write_sorted(L, w, depth + 1);
		}
		json_end_object(w);
	}
	lua_settop(L, at - 1);
}

static int encode_sorted_raising(lua_State *L)
{
	struct json_writer *w = lua_touserdata(L, 2);
	lua_pushvalue(L, 1);
	write_sorted(L, w, 0);
	return 0;
}

static int encode_with(lua_State *L, lua_CFunction write)
{
	luaL_checkany(L, 1);
	lua_settop(L, 1);
	struct buf out = { 0 };
	struct json_writer w = { .out = &out };
	lua_pushcfunction(L, write);
	lua_insert(L, 1);
	lua_pushlightuserdata(L, &w);
	const int status = lua_pcall(L, 2, 0, 0);
	if (status == LUA_OK)
		lua_pushlstring(L, out.len ? (const char *)out.data : "", out.len);
	buf_fini(&out);
	return status == LUA_OK ? 1 : lua_error(L);
}

/* encode(value) -> text; raises on what JSON cannot say. */
static int json_encode(lua_State *L)
{
	return encode_with(L, encode_raising);
}

/* encode_sorted(value) is encode with sorted keys. A table with the metamethod __json is written as the text that this
 * returns. */
static int json_encode_sorted(lua_State *L)
{
	return encode_with(L, encode_sorted_raising);
}

/* array(t) marks t as a list, so that an empty one is written as []. */
static int json_array(lua_State *L)
{
	luaL_checktype(L, 1, LUA_TTABLE);
	lua_settop(L, 1);
	sandbox_mark_array(L, 1);
	return 1;
}

/* field_text(text, key) returns a field of a JSON object as it is written, or nil. */
static int json_field_text(lua_State *L)
{
	struct json_reader r;
	struct str text, found = { 0 };
	text.p = luaL_checklstring(L, 1, &text.len);
	const char *key = luaL_checkstring(L, 2);
	struct arena a = { 0 };
	json_reader_init(&r, text, JSON_DEPTH_MAX);
	const bool is_object = json_next(&r) == JSON_OBJECT;
	while (is_object && json_next(&r) == JSON_KEY) {
		const bool matches = str_is(json_token_str(&r, &a), key);
		const enum json_event first = json_next(&r);
		const size_t from = r.token_pos;
		if (json_skip(&r, first) && matches)
			found = (struct str){ text.p + from, r.pos - from };
	}
	arena_fini(&a);
	if (!found.p)
		return 0;
	lua_pushlstring(L, found.p, found.len);
	return 1;
}

/* equal(a, b): do two JSON texts have the same value? Numbers are compared exactly. */
static int json_texts_equal(lua_State *L)
{
	struct str x, y;
	x.p = luaL_checklstring(L, 1, &x.len);
	y.p = luaL_checklstring(L, 2, &y.len);
	struct arena a = { 0 };
	lua_pushboolean(L, json_equal(x, y, &a));
	arena_fini(&a);
	return 1;
}

int cli_open_json(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "decode", json_decode },
		{ "find_error", json_find_error },
		{ "encode", json_encode },
		{ "array", json_array },
		{ "field_text", json_field_text },
		{ "equal", json_texts_equal },
		{ "encode_sorted", json_encode_sorted },
		{ NULL, NULL },
	};
	luaL_newlib(L, functions);
	sandbox_push_null(L);
	lua_setfield(L, -2, "null");
	return 1;
}
