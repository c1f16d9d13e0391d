/* veena.strings: what libraries compute from a string: its text, its width on a terminal and its CRC-32. */
#include <isa-l/crc.h>
#include <lauxlib.h>
#include <unistr.h>
#include <uniwidth.h>

#include "cli/cli.h"
#include "codec/text.h"

/* Returns how many bytes fit into `limit` columns, and sets the columns that they take. An invalid byte takes one. */
static size_t measure(const char *text, size_t len, size_t limit, size_t *columns)
{
	size_t at = 0;
	size_t used = 0;
	while (at < len) {
		ucs4_t character;
		const int bytes = u8_mbtouc(&character, (const uint8_t *)text + at, len - at);
		const int width = character < 0x80 ? 1 : uc_width(character, "UTF-8");
		const size_t next = used + (width > 0 ? (size_t)width : 0);
		if (next > limit)
			break;
		used = next;
		at += (size_t)bytes;
	}
	*columns = used;
	return at;
}

size_t cli_width(const char *text, size_t len)
{
	size_t columns;
	measure(text, len, SIZE_MAX, &columns);
	return columns;
}

/* width(text) -> the columns that it takes on a terminal. */
static int strings_width(lua_State *L)
{
	size_t len;
	const char *text = luaL_checklstring(L, 1, &len);
	lua_pushinteger(L, (lua_Integer)cli_width(text, len));
	return 1;
}

/* head(text, columns) -> the longest start of the text that fits. */
static int strings_head(lua_State *L)
{
	size_t len;
	size_t columns;
	const char *text = luaL_checklstring(L, 1, &len);
	const lua_Integer limit = luaL_checkinteger(L, 2);
	lua_pushlstring(L, text, measure(text, len, limit > 0 ? (size_t)limit : 0, &columns));
	return 1;
}

/* decode(bytes, name, keeps_mark) -> the text of the file `name`, or nil and the problem. */
static int strings_decode(lua_State *L)
{
	size_t len;
	const char *bytes = luaL_checklstring(L, 1, &len);
	const char *name = luaL_checkstring(L, 2);
	struct buf file = { 0 };
	buf_put(&file, bytes, len);
	if (!text_decode(&file)) {
		buf_fini(&file);
		lua_pushnil(L);
		lua_pushfstring(L, "%s " TEXT_INVALID, name);
		return 2;
	}
	struct str text = { buf_cstr(&file), file.len };
	if (!lua_toboolean(L, 3))
		text = text_without_mark(text);
	lua_pushlstring(L, text.p, text.len);
	buf_fini(&file);
	return 1;
}

/* crc32(bytes) -> the CRC-32 of zlib and gzip. */
static int strings_crc32(lua_State *L)
{
	size_t len;
	const char *bytes = luaL_checklstring(L, 1, &len);
	lua_pushinteger(L, crc32_gzip_refl(0, (const unsigned char *)bytes, len));
	return 1;
}

int cli_open_strings(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "width", strings_width }, { "head", strings_head }, { "decode", strings_decode },
		{ "crc32", strings_crc32 }, { NULL, NULL },
	};
	luaL_newlib(L, functions);
	return 1;
}
