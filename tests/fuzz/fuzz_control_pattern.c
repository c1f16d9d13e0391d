/* The input is "PATTERN\nREPLACEMENT\nSUBJECT". Whatever the sandbox's matcher finishes within its budget must give the
 * same result in stock Lua. */
#include <assert.h>
#include <lauxlib.h>
#include <lualib.h>
#include <string.h>

#include "sandbox/sandbox.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Stock Lua gives up on patterns that nest 200 deep, so longer ones are not compared. */
#define COMPARED_MAX 190

static const struct sandbox_budget budget = { .instructions = 100000, .memory = 4u << 20, .cpu_ms = 1000 };

static const char program[] =
    "--!veena 2\n"
    "return function(input)\n"
    "  local pattern, replacement, s = input:match('([^\\n]*)\\n?([^\\n]*)\\n?(.*)')\n"
    "  local out = {}\n"
    "  local function add(ok, ...) out[#out + 1] = ok and table.concat({ ... }, ',') or 'error' end\n"
    "  add(pcall(string.find, s, pattern))\n"
    "  add(pcall(string.match, s, pattern, -3))\n"
    "  add(pcall(string.gsub, s, pattern, replacement))\n"
    "  add(pcall(function() for a, b in s:gmatch(pattern) do add(true, a, b) end end))\n"
    "  return table.concat(out, ';')\n"
    "end\n";

static LUA_JUMPS int call_program(lua_State *L, const struct str *input)
{
	lua_pushlstring(L, input->p, input->len);
	lua_call(L, 1, 1);
	return 1;
}

static LUA_JUMPS int run_in_sandbox(lua_State *L)
{
	sandbox_push_chunk(L, "program", str_of(program));
	return call_program(L, lua_touserdata(L, 1));
}

static struct str result_of(lua_State *L)
{
	return (struct str){ lua_tostring(L, -1), lua_rawlen(L, -1) };
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct str input = { (const char *)data, size };
	struct sandbox *sb = sandbox_new(&budget, NULL);
	struct sandbox_fault fault;
	if (sandbox_host_call(sb, run_in_sandbox, &input, 1, &fault) != 0) {
		assert(fault.kind == SANDBOX_FAULT_BUDGET);
	} else if (size <= COMPARED_MAX || memchr(data, '\n', COMPARED_MAX)) {
		lua_State *stock = luaL_newstate();
		luaL_openlibs(stock);
		const int failed = luaL_dostring(stock, program);
		assert(!failed);
		call_program(stock, &input);
		assert(str_eq(result_of(stock), result_of(sandbox_lua(sb))));
		lua_close(stock);
	}
	sandbox_free(sb);
	return 0;
}
