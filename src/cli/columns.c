/* veena.columns: the two loops of lua/text/output.lua that visit every cell of a table, which can have millions. */
#include <lauxlib.h>

#include "cli/cli.h"

static bool is_printable_ascii(const char *text, size_t len)
{
	for (size_t i = 0; i < len; i++)
		if (text[i] < ' ' || text[i] > '~')
			return false;
	return true;
}

/* Replaces the value on top of the stack with its text. `escape` is the index of the function for unusual values. */
static void convert_cell(lua_State *L, int escape)
{
	size_t len = 0;
	const char *text = lua_type(L, -1) == LUA_TSTRING ? lua_tolstring(L, -1, &len) : NULL;
	if (lua_isnil(L, -1) || (text && len == 0)) {
		lua_pop(L, 1);
		lua_pushliteral(L, "-");
	} else if (lua_type(L, -1) != LUA_TNUMBER && !(text && is_printable_ascii(text, len))) {
		lua_pushvalue(L, escape);
		lua_insert(L, -2);
		lua_call(L, 1, 1);
	}
}

/* read(rows, column, escape) -> the texts of that column's cells, and the width of the widest. */
static int columns_read(lua_State *L)
{
	enum { ROWS = 1, COLUMN, ESCAPE, TEXTS };
	luaL_checktype(L, ROWS, LUA_TTABLE);
	const lua_Integer column = luaL_checkinteger(L, COLUMN);
	luaL_checktype(L, ESCAPE, LUA_TFUNCTION);
	lua_settop(L, ESCAPE);
	lua_createtable(L, (int)lua_rawlen(L, ROWS), 0);
	size_t width = 0;
	for (lua_Integer r = 1; lua_geti(L, ROWS, r) != LUA_TNIL; r++) {
		size_t len;
		lua_geti(L, -1, column);
		convert_cell(L, ESCAPE);
		const char *text = luaL_checklstring(L, -1, &len);
		const size_t columns = cli_width(text, len);
		if (columns > width)
			width = columns;
		lua_rawseti(L, TEXTS, r);
		lua_pop(L, 1);
	}
	lua_settop(L, TEXTS);
	lua_pushinteger(L, (lua_Integer)width);
	return 2;
}

/* Returns the text of a cell. The column's table keeps it alive. */
static const char *get_cell(lua_State *L, int columns, lua_Integer column, lua_Integer row, size_t *len)
{
	lua_geti(L, columns, column);
	const bool is_text = lua_istable(L, -1) && lua_rawgeti(L, -1, row) == LUA_TSTRING;
	luaL_argcheck(L, is_text, columns, "expected lists of strings of equal length");
	const char *text = lua_tolstring(L, -1, len);
	lua_pop(L, 2);
	return text;
}

/* line(columns, widths, row) -> that row's cells, padded to their widths, two spaces apart, without trailing spaces. */
static int columns_line(lua_State *L)
{
	enum { COLUMNS = 1, WIDTHS, ROW };
	luaL_checktype(L, COLUMNS, LUA_TTABLE);
	luaL_checktype(L, WIDTHS, LUA_TTABLE);
	const lua_Integer row = luaL_checkinteger(L, ROW), count = luaL_len(L, COLUMNS);
	luaL_Buffer line;
	luaL_buffinit(L, &line);
	for (lua_Integer k = 1; k <= count; k++) {
		size_t len;
		const char *text = get_cell(L, COLUMNS, k, row, &len);
		lua_rawgeti(L, WIDTHS, k);
		lua_Integer padding = lua_tointeger(L, -1) - (lua_Integer)cli_width(text, len);
		lua_pop(L, 1);
		luaL_addlstring(&line, text, len);
		for (padding = padding > 0 ? padding + 2 : 2; padding > 0; padding--)
			luaL_addchar(&line, ' ');
	}
	while (luaL_bufflen(&line) > 0 && luaL_buffaddr(&line)[luaL_bufflen(&line) - 1] == ' ')
		luaL_buffsub(&line, 1);
	luaL_pushresult(&line);
	return 1;
}

int cli_open_columns(lua_State *L)
{
	static const luaL_Reg functions[] = { { "read", columns_read }, { "line", columns_line }, { NULL, NULL } };
	luaL_newlib(L, functions);
	return 1;
}
