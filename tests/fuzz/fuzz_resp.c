/* The Redis protocol parser, contrib/redis/resp.lua. It may raise only "Protocol error", must wait for the rest of a
 * message that is cut short, and must read back what it writes. Run it from the root of the source tree. */
#include <lauxlib.h>
#include <lualib.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char program[] =
    "local resp = dofile 'contrib/redis/resp.lua'\n"
    "function check(bytes)\n"
    "  assert(resp.decode(resp.command { bytes }, 1)[1] == bytes)\n"
    "  local ok, value, after = pcall(resp.decode, bytes, 1)\n"
    "  if not ok then return assert(value == 'Protocol error', value) end\n"
    "  if value == nil then return assert(after == 1) end\n"
    "  assert(after > 3 and after <= #bytes + 1)\n"
    "  for cut = after - 2, 0, -1 - after // 16 do assert(resp.decode(bytes:sub(1, cut), 1) == nil) end\n"
    "  local written = resp.encode(value)\n"
    "  local again, stop = resp.decode(written .. '+next', 1)\n"
    "  assert(stop == #written + 1 and resp.encode(again) == written)\n"
    "end\n";

/* libFuzzer cannot instrument Lua, so count the executed lines for it. */
#ifdef __clang__
__attribute__((used, section("__libfuzzer_extra_counters")))
#endif
static uint8_t line_counts[256];

static void count_line(lua_State *L, lua_Debug *at)
{
	(void)L;
	line_counts[(uint8_t)at->currentline]++;
}

static void require_ok(lua_State *L, int status)
{
	if (status == LUA_OK)
		return;
	(void)fprintf(stderr, "%s\n", lua_tostring(L, -1));
	abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static lua_State *L;

	if (!L) {
		L = luaL_newstate();
		luaL_openlibs(L);
		require_ok(L, luaL_dostring(L, program));
		lua_sethook(L, count_line, LUA_MASKLINE, 0);
	}
	lua_getglobal(L, "check");
	lua_pushlstring(L, (const char *)data, size);
	require_ok(L, lua_pcall(L, 1, 0, 0));
	return 0;
}
