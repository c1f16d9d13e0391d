/* A fuzz target written in Lua. Define LUA_TARGET, a file that returns `function(bytes)`, and include this header.
 * An error of that function is a finding. Run the fuzzer from the root of the source tree. */
#ifndef TESTS_FUZZ_LUA_TARGET_H
#define TESTS_FUZZ_LUA_TARGET_H

#include <lauxlib.h>
#include <lualib.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include "sandbox/lua_value.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* libFuzzer cannot instrument Lua, so count the executed lines for it. */
#ifdef __clang__
__attribute__((used, section("__libfuzzer_extra_counters")))
#endif
static uint8_t line_counts[1 << 14];

static void count_line(lua_State *L, lua_Debug *at)
{
	lua_getinfo(L, "S", at);
	line_counts[(at->srclen * 521 + (size_t)at->currentline) % sizeof(line_counts)]++;
}

/* Raises where veena.json's decode returns nil. */
static int parse_json(lua_State *L)
{
	struct str text;

	text.p = luaL_checklstring(L, 1, &text.len);
	lua_push_json(L, text);
	return 1;
}

static void require_ok(lua_State *L, int status)
{
	if (status == LUA_OK)
		return;
	(void)fprintf(stderr, "%s\n", lua_tostring(L, -1));
	abort();
}

static const char prelude[] = "local parse = ...\n"
			      "package.loaded['veena.json'] = { decode = function(text)\n"
			      "  local ok, value = pcall(parse, text)\n"
			      "  if ok then return value end\n"
			      "end }\n"
			      "return dofile '" LUA_TARGET "'";

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static lua_State *L;

	if (!L) {
		L = luaL_newstate();
		luaL_openlibs(L);
		require_ok(L, luaL_loadstring(L, prelude));
		lua_pushcfunction(L, parse_json);
		require_ok(L, lua_pcall(L, 1, 1, 0));
		lua_sethook(L, count_line, LUA_MASKLINE, 0);
	}
	lua_pushvalue(L, 1);
	lua_pushlstring(L, (const char *)data, size);
	require_ok(L, lua_pcall(L, 1, 0, 0));
	return 0;
}

#endif /* TESTS_FUZZ_LUA_TARGET_H */
