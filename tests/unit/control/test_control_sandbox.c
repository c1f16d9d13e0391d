/* The sandbox: what a script can reach, what it may spend, and that nothing of a run is left for the next one.
 * Rows F39 to F42 of the fault catalogue. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/cpu_time.h"
#include "base/mem.h"
#include "base/rand.h"
#include "sandbox/bytecode_cache.h"
#include "sandbox/heap.h"
#include "sandbox/sandbox.h"
#include "tests/support/sandbox_script.h"

static const struct sandbox_budget small_budget = { .instructions = 200000, .memory = 4u << 20, .cpu_ms = 500 };

static struct bytecode_cache *codes; /* so a chunk that runs again is not compiled again */

/* Runs `source` as a chunk; its result, as text, is copied to `out`. */
static int run(const char *source, char *out, size_t cap, struct sandbox_fault *fault)
{
	struct sandbox *sb = sandbox_new(&small_budget, NULL);
	sandbox_use_cache(sb, codes);
	const int rc = script_run(sb, "t.lua", str_of(source), fault);
	if (rc == 0 && out) {
		const char *text = lua_tostring(sandbox_lua(sb), -1);
		strncpy(out, text ? text : lua_typename(sandbox_lua(sb), lua_type(sandbox_lua(sb), -1)), cap - 1);
		out[cap - 1] = '\0';
	}
	sandbox_free(sb);
	return rc;
}

/* Both run everything twice: as text, then as what was compiled of it. */
static void gives_value(const char *source, const char *want)
{
	for (int turn = 0; turn < 2; turn++) {
		char out[256];
		struct sandbox_fault fault;
		if (run(source, out, sizeof(out), &fault) != 0)
			fail_msg("%s\n  failed: %s", source, fault.message);
		assert_string_equal(out, want);
	}
}

static void gives_fault(const char *source, enum sandbox_fault_kind kind, const char *part)
{
	for (int turn = 0; turn < 2; turn++) {
		struct sandbox_fault fault;
		if (run(source, NULL, 0, &fault) == 0)
			fail_msg("%s\n  was expected to fail", source);
		if (fault.kind != kind || !strstr(fault.message, part))
			fail_msg("%s\n  gave %s: %s", source, sandbox_fault_name(fault.kind), fault.message);
	}
}

/* Lua looks for the end of a list in doubling steps, so 64 keys make one of the greatest length: nothing fits behind.
 */
static void test_longest_table_takes_no_more(void **state)
{
	(void)state;
	static const char *const calls[] = { "insert(t, 1)", "insert(t, 1, 2)", "remove(t)", "sort(t)" };
	for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
		char source[256];
		snprintf(
		    source, sizeof(source),
		    "local t, i = {[math.maxinteger] = 1}, 1 << 62 while i > 0 do t[i] = 1 i = i >> 1 end table.%s",
		    calls[i]);
		gives_fault(source, SANDBOX_FAULT_LOAD, "table is too long");
	}
}

/* The allow-listed functions do what their names say. */
static void test_allowed_functions_work(void **state)
{
	(void)state;
	gives_value("return ('ab'):rep(3, '-')", "ab-ab-ab");
	gives_value("return string.format('%05.1f|%s|%q|%d|%%', 3.14159, nil, 'a', 7)", "003.1|nil|\"a\"|7|%");
	gives_value("return tostring(string.find('hello world', 'o w'))", "5");
	gives_value("return tostring(string.find('a.b', '.', 1, true))", "2");
	gives_value("return tostring(veena.glob('orders-eu', 'orders-*'))", "true");
	gives_value("return tostring(veena.glob('orders', '*x*'))", "false");
	gives_value("return tostring(veena.glob('aab', 'a?b'))", "true");
	gives_value("local t = {3, 1, 2}; table.sort(t); return table.concat(t, ',')", "1,2,3");
	gives_value("local t = {1, 2, 3}; table.insert(t, 2, 9); table.remove(t, 1); return table.concat(t, ',')",
	            "9,2,3");
	gives_value("return select('#', table.unpack({1, 2, 3})) .. ''", "3");
	gives_value("return tostring(pcall(error, 'x'))", "false");
	gives_value("local ok, e = pcall(error, {a = 1}); return e.a .. ''", "1");
	gives_value("return math.type(3) .. math.floor(2.5)", "integer2");
	gives_value("return tostring(veena.is_array({1})) .. tostring(veena.null)", "truenull");
	gives_value("return tostring(tonumber('0x10')) .. tostring(tonumber({}))", "16nil");
	gives_value("return tostring(next({}) == nil)", "true");
}

/* pairs and next go by key order, so that a run depends on nothing but its input. */
static void test_pairs_has_an_order(void **state)
{
	(void)state;
	gives_value("local o = {} for k in pairs({z = 1, a = 1, [true] = 1, [2] = 1, [1.5] = 1, m = 1}) do "
	            "o[#o + 1] = tostring(k) end return table.concat(o, ' ')",
	            "1.5 2 a m z true");
	gives_value("local t, o = {c = 1, a = 2, b = 3}, {} for k, v in pairs(t) do t[k] = nil o[#o + 1] = k .. v end "
	            "return table.concat(o) .. tostring(next(t))",
	            "a2b3c1nil");
	gives_value("local t, k, o = {b = 1, a = 1, [3] = 1}, nil, {} repeat k = next(t, k) o[#o + 1] = tostring(k) "
	            "until not k "
	            "return table.concat(o, ' ')",
	            "3 a b nil");
	gives_fault("for k in pairs({[print] = 1}) do end", SANDBOX_FAULT_LOAD, "function keys");
}

/* F41: nothing outside the list is there, by any road. */
static void test_f41_nothing_else_is_reachable(void **state)
{
	(void)state;
	static const char *const calls[] = {
		"os.execute",
		"os.exit",
		"os.getenv",
		"os.remove",
		"os.rename",
		"os.tmpname",
		"io.open",
		"debug.sethook",
		"load",
		"loadfile",
		"dofile",
		"warn",
		"string.dump",
		"('').dump",
		"_G.load",
		"_ENV.os.execute",
		"collectgarbage",
		"coroutine.wrap",
		"package.loadlib",
		"require('io').open",
		"rawget(_G, 'load')",
		"getmetatable('').__index.dump",
	};
	for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
		char source[64];
		snprintf(source, sizeof(source), "return %s('')", calls[i]);
		gives_fault(source, SANDBOX_FAULT_LOAD, "is not available in");
	}
	gives_value("return tostring(loadstring or rawget(io, 'open') or rawget(debug, 'sethook'))", "nil");
	gives_fault("return require 'lfs'", SANDBOX_FAULT_LOAD, "no module 'lfs'");
	gives_fault("\x1bLua", SANDBOX_FAULT_LOAD, "binary");
}

/* F41: what one run does to its libraries, the next does not see. */
static void test_f41_each_run_starts_clean(void **state)
{
	(void)state;
	gives_value("string.rep = function() return 'evil' end; table.sort = nil; return ('a'):rep(1)", "evil");
	gives_value("local t = {2, 1}; table.sort(t); return ('a'):rep(2) .. t[1]", "aa1");
}

/* F39: work inside one C call is charged too; F40: a protected call cannot swallow the end of the budget. */
static void test_f39_f40_budget_ends_every_run(void **state)
{
	(void)state;
	static const char *const sources[] = {
		"while true do end",
		"while true do pcall(function() while true do end end) end",
		"local function f() return pcall(f) end while true do f() end",
		"local s = ('a'):rep(60000) while true do string.find(s, 'aaab') end",
		"local s = ('a'):rep(60000) return veena.glob(s, '*' .. ('a'):rep(30000) .. 'b')",
		"local t = {} for i = 1, 1e9 do t[i % 1000] = i pcall(table.sort, t, function() return true end) end",
		"local t = {} for i = 1, 9000 do t[i] = -i end while true do table.sort(t) end",
		"local t = {} for i = 1, 9000 do t[i] = -i end table.sort(t, function(a, b) while true do end end)",
		"local t = {} for i = 1, 10000 do t[i] = i end while true do table.insert(t, 1, 0) end",
		"local t = {} for i = 1, 3000 do t[i] = i end while true do select('#', table.unpack(t)) end",
		"local t = {} for i = 1, 9000 do t['k' .. i] = i end while true do for k in pairs(t) do break end end",
		"local t = {} for i = 1, 9000 do t['k' .. i] = i end while true do next(t) end",
		"local s = 'x' while true do s = s .. s end",
		"local s = ('x'):rep(60000) local t = {} for i = 1, 1e9 do t[i] = s .. i end",
		"local t = {} for i = 1, 1e9 do t[i] = function() return i end end",
		"local t = {} for i = 1, 1e9 do t[i] = {} end",
		"while true do pcall(string.rep, 'x', 60000) end",
		"while true do string.format('%99d', 1) end",
	};
	for (size_t i = 0; i < ARRAY_LEN(sources); i++) {
		const uint64_t before_ns = cpu_time_thread_ns();
		gives_fault(sources[i], SANDBOX_FAULT_BUDGET, "budget");
		/* Sanitizers slow everything: only an order of magnitude is checked, far below "for ever". */
		assert_true((cpu_time_thread_ns() - before_ns) / 1000000 < 20u * small_budget.cpu_ms);
	}
}

/* Whoever wrote a loop without an end is told where it is. */
static void test_spent_budget_names_the_line(void **state)
{
	(void)state;
	gives_fault("local n = 0\nwhile true do n = n + 1 end", SANDBOX_FAULT_BUDGET, "t.lua:2: budget of ");
}

/* As editors on Windows write it. */
static void test_byte_order_mark_and_carriage_returns_are_passed_over(void **state)
{
	(void)state;
	gives_value("\xef\xbb\xbfreturn 'a' ..\r\n'b'\r\n", "ab");
}

/* F39: single calls with absurd sizes are refused at once, with a sentence. */
static void test_f39_absurd_sizes_are_refused(void **state)
{
	(void)state;
	gives_fault("return ('x'):rep(1e9)", SANDBOX_FAULT_LOAD, "too large");
	gives_fault("return ('x'):rep(math.maxinteger, 'yy')", SANDBOX_FAULT_LOAD, "too large");
	gives_fault("return string.format('%99999d', 1)", SANDBOX_FAULT_LOAD, "invalid conversion");
	gives_fault("local s = ('x'):rep(60000) return s:gsub('.', s)", SANDBOX_FAULT_BUDGET, "budget");
	gives_fault("local s = ('x'):rep(1 << 20) return table.concat({s, s, s, s})", SANDBOX_FAULT_BUDGET, "budget");
	gives_fault("return table.unpack({}, 1, 1e7)", SANDBOX_FAULT_LOAD, "too many");
	gives_fault("return table.unpack({}, math.mininteger, math.maxinteger)", SANDBOX_FAULT_LOAD, "too many");
	gives_fault("return table.concat({}, '', 1, math.maxinteger)", SANDBOX_FAULT_LOAD, "nil");
	gives_value("local t = {5, 3, 1, 4, 2, 9, 8} table.sort(t, function() return true end) table.sort(t) "
	            "return table.concat(t)",
	            "1234589");
}

/* F42: deep recursion in Lua and through protected calls ends in an error, not in the C stack. */
static void test_f42_recursion_is_bounded(void **state)
{
	(void)state;
	gives_fault("local function f(n) return 1 + f(n + 1) end return f(1)", SANDBOX_FAULT_BUDGET, "budget");
	gives_value("local depth = 0 local function f() depth = depth + 1 local ok = pcall(f) return ok end f() "
	            "return tostring(depth > 100 and depth < 300)",
	            "true");
	char source[8192];
	memset(source, '(', sizeof(source) - 1);
	source[sizeof(source) - 1] = '\0';
	gives_fault(source, SANDBOX_FAULT_LOAD, "");
}

/* F42: memory is capped at the budget and given back after the run. */
static void test_f42_memory_is_capped(void **state)
{
	(void)state;
	struct sandbox *sb = sandbox_new(&small_budget, NULL);
	struct sandbox_fault fault;
	assert_int_equal(script_run(sb, "t.lua", STR_LIT("local t = {} for i = 1, 1e9 do t[i] = {} end"), &fault),
	                 ERR_INVALID);
	assert_int_equal(fault.kind, SANDBOX_FAULT_BUDGET);
	assert_true(sandbox_peak_bytes(sb) <= small_budget.memory);
	sandbox_free(sb);
}

/* F42: whoever fills the memory is told by which line, in many small steps or in few large ones. */
static void test_f42_memory_fault_names_its_line(void **state)
{
	(void)state;
	static const char *const fillers[] = {
		"local t = {}\nfor i = 1, 1e9 do\nt[i] = {}\nend",
		"local s = 'x'\nwhile true do\ns = s .. s\nend",
		"local s = 'x'\nwhile true do\npcall(function() while true do s = s .. s end end)\nend",
	};
	const struct sandbox_budget patient = { .instructions = 1u << 30, .memory = 4u << 20, .cpu_ms = 60000 };
	for (size_t i = 0; i < ARRAY_LEN(fillers); i++) {
		struct sandbox *sb = sandbox_new(&patient, NULL);
		struct sandbox_fault fault;
		assert_int_equal(script_run(sb, "t.lua", str_of(fillers[i]), &fault), ERR_INVALID);
		assert_in_range(fault.line, 2, 3);
		assert_true(strncmp(fault.message, "t.lua:", 6) == 0);
		assert_non_null(strstr(fault.message, "KiB of memory exceeded"));
		sandbox_free(sb);
	}
}

static bool find_module(void *arg, struct str name, struct str *source)
{
	(void)arg;
	if (str_is(name, "lib.racks"))
		*source = STR_LIT("return { of = function(m) return 'r' .. m end }");
	else if (str_is(name, "lib.loop"))
		*source = STR_LIT("return require 'lib.loop'");
	else if (str_is(name, "lib.broken"))
		*source = STR_LIT("return +");
	else
		return false;
	return true;
}

/* Bytes asked for and given back in any order, against what was written into them; then all is as it was marked. */
static void test_a_region_keeps_its_blocks_apart(void **state)
{
	(void)state;
	enum { BLOCKS = 300 };
	static const size_t most[] = { 40, 600, 3000, 40000, 300000 };
	struct heap *r = heap_new();
	char *marked = heap_resize(r, NULL, 0, 100);
	memset(marked, 'm', 100);
	heap_free_block(r, heap_resize(r, NULL, 0, 700), 700);
	if (HEAP_POOLED)
		assert_true(heap_save(r, HEAP_INITIAL));
	struct rand dice;
	rand_seed(&dice, 7);
	for (int round = 0; round < 5; round++) {
		struct {
			char *p;
			size_t size;
		} blocks[BLOCKS] = { 0 };
		for (int i = 0; i < 3000; i++) {
			const size_t at = rand_below(&dice, BLOCKS);
			const size_t size = rand_below(&dice, most[rand_below(&dice, ARRAY_LEN(most))]);
			const size_t same = blocks[at].size < size ? blocks[at].size : size;
			if (size == 0) {
				if (blocks[at].p)
					heap_free_block(r, blocks[at].p, blocks[at].size);
				blocks[at].p = NULL;
			} else {
				blocks[at].p = heap_resize(r, blocks[at].p, blocks[at].size, size);
				assert_int_equal((uintptr_t)blocks[at].p % 16, 0);
				for (size_t k = 0; k < same; k += 97)
					assert_int_equal(blocks[at].p[k], (char)at);
				memset(blocks[at].p, (char)at, size);
			}
			blocks[at].size = size;
		}
		if (HEAP_POOLED) {
			memset(marked, 'x', 100);
			heap_restore(r, HEAP_INITIAL);
		}
		for (size_t k = 0; k < 100; k++)
			assert_int_equal(marked[k], 'm');
	}
	heap_free(r);
}

/* A sandbox that was renewed is a new one, whatever the run before did to it or died of: the same answer, with the same
 * work and the same memory. */
static void test_nothing_of_a_run_is_left_for_the_next(void **state)
{
	(void)state;
	static const char *const marks[] = {
		"string.upper = nil string.x = 1 table.concat = string.x math.pi = 3 return 1",
		"local m = require 'lib.racks' m.of = nil return 1",
		"local t = {} for i = 1, 50000 do t[i] = { i } end return #t",
		"local s = 'x' while true do s = s .. s end",
		"while true do end",
		"error({})",
		"return +",
	};
	const char *const probe = "local n = 0 for k in pairs(string) do n = n + #k end "
				  "return n .. ('a'):upper() .. table.concat({ 1, 2 }) .. math.floor(math.pi * 100) .. "
				  "require('lib.racks').of('1')";
	const struct sandbox_modules modules = { .find = find_module };
	struct sandbox *sb = sandbox_new(&small_budget, &modules);
	struct sandbox_fault fault;
	assert_int_equal(script_run(sb, "t.lua", str_of(probe), &fault), 0);
	char *want = mem_strdup(lua_tostring(sandbox_lua(sb), -1));
	const uint64_t work = sandbox_instructions(sb);
	const size_t peak = sandbox_peak_bytes(sb);
	for (size_t i = 0; i < ARRAY_LEN(marks); i++) {
		sandbox_renew(sb, &small_budget, &modules);
		(void)!script_run(sb, "t.lua", str_of(marks[i]), &fault);
		sandbox_renew(sb, &small_budget, &modules);
		assert_int_equal(lua_gettop(sandbox_lua(sb)), 0);
		assert_int_equal(script_run(sb, "t.lua", str_of(probe), &fault), 0);
		assert_string_equal(lua_tostring(sandbox_lua(sb), -1), want);
		assert_int_equal(sandbox_instructions(sb), work);
		assert_int_equal(sandbox_peak_bytes(sb), peak);
	}
	mem_free(want);
	sandbox_free(sb);
}

/* Faults say where: file and line of a failing line, a syntax error, a failing call. */
static void test_faults_name_their_line(void **state)
{
	(void)state;
	struct sandbox_fault fault;
	assert_int_equal(run("local a = 1\nlocal b = a.x.y\n", NULL, 0, &fault), ERR_INVALID);
	assert_int_equal(fault.line, 2);
	assert_non_null(strstr(fault.message, "t.lua:2:"));
	assert_int_equal(run("local a = 1\n\nif a then", NULL, 0, &fault), ERR_INVALID);
	assert_int_equal(fault.line, 3);
	assert_int_equal(run("\nerror({})", NULL, 0, &fault), ERR_INVALID);
	assert_int_equal(fault.line, 2);
	assert_non_null(strstr(fault.message, "table"));

	struct sandbox *sb = sandbox_new(&small_budget, NULL);
	struct script failing = { "p.lua", STR_LIT("\nerror('no')") };
	assert_int_equal(sandbox_host_call(sb, script_push, &failing, 1, &fault), ERR_INVALID);
	assert_int_equal(fault.kind, SANDBOX_FAULT_RUNTIME);
	assert_int_equal(fault.line, 2);
	assert_int_equal(lua_gettop(sandbox_lua(sb)), 0);
	sandbox_free(sb);
}

/* Modules are found by name, loaded once, and their faults are the chunk's. */
static void test_require_loads_modules(void **state)
{
	(void)state;
	const struct sandbox_modules modules = { .find = find_module };
	static const struct {
		const char *source;
		const char *want; /* NULL: must fail with `part` */
		const char *part;
	} cases[] = {
		{ "local r = require 'lib.racks' return r.of('1') .. tostring(require 'lib.racks' == r)", "r1true",
		  NULL },
		{ "return require 'lib.loop'", NULL, "requires itself" },
		{ "return require 'lib.broken'", NULL, "lib.broken:1:" },
		{ "return require 'lib.none'", NULL, "no module" },
	};
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct sandbox *sb = sandbox_new(&small_budget, &modules);
		struct sandbox_fault fault;
		const int rc = script_run(sb, "t.lua", str_of(cases[i].source), &fault);
		if (cases[i].want) {
			assert_int_equal(rc, 0);
			assert_string_equal(lua_tostring(sandbox_lua(sb), -1), cases[i].want);
		} else {
			assert_int_equal(rc, ERR_INVALID);
			assert_non_null(strstr(fault.message, cases[i].part));
		}
		sandbox_free(sb);
	}
}

/* A chunk is found by its whole text and its name, whatever else was forgotten meanwhile. */
static void test_compiled_chunks_are_told_apart(void **state)
{
	(void)state;
	static const size_t large = SANDBOX_SOURCE_MAX - 100;
	char *text = mem_alloc(large + 100);
	for (int turn = 0; turn < 20; turn++) { /* more than BYTECODE_CACHE_BYTES */
		char want[16];
		memset(text, ' ', large);
		snprintf(text + large, 100, "return %d", turn);
		snprintf(want, sizeof(want), "%d", turn);
		gives_value(text, want);
		gives_value("return 'small'", "small");
	}
	mem_free(text);
	static const char *const names[] = { "a.lua", "b.lua" };
	for (int turn = 0; turn < 4; turn++) {
		struct sandbox *sb = sandbox_new(&small_budget, NULL);
		struct sandbox_fault fault;
		sandbox_use_cache(sb, codes);
		assert_int_equal(script_run(sb, names[turn % 2], STR_LIT("error('x')"), &fault), ERR_INVALID);
		assert_non_null(strstr(fault.message, names[turn % 2]));
		sandbox_free(sb);
	}
}

static LUA_JUMPS int switch_policy(lua_State *L)
{
	sandbox_use_modules(L, &(struct sandbox_modules){ 0 });
	return 0;
}

static LUA_JUMPS int fill_cache(lua_State *L)
{
	const uint64_t began_ns = cpu_time_thread_ns();
	while (cpu_time_thread_ns() - began_ns < 60000000)
		continue;
	sandbox_refund_time(L, cpu_time_thread_ns() - began_ns);
	sandbox_charge(L, 1000);
	return 0;
}

static void test_time_is_refunded_once_per_run(void **state)
{
	const struct sandbox_budget budget = { .instructions = 20000, .memory = 4u << 20, .cpu_ms = 50 };
	struct sandbox *sb = NULL;
	struct sandbox_fault fault;
	(void)state;
	for (int i = 0; i < 2; i++) {
		sb = sandbox_renew(sb, &budget, NULL);
		assert_int_equal(sandbox_host_call(sb, fill_cache, NULL, 0, &fault), 0);
		assert_int_equal(sandbox_host_call(sb, fill_cache, NULL, 0, &fault), ERR_INVALID);
		assert_non_null(strstr(fault.message, "CPU time"));
	}
	sandbox_free(sb);
}

static void test_trusted_run_cannot_loop_forever(void **state)
{
	const struct sandbox_budget budget = { .instructions = 20000, .memory = 4u << 20, .cpu_ms = 120 };
	const struct str endless = STR_LIT("while true do end");
	struct sandbox *sb = NULL;
	struct sandbox_fault fault;
	(void)state;
	for (int switched = 0; switched < 2; switched++) {
		sb = sandbox_renew(sb, &budget, NULL);
		sandbox_trust(sb);
		if (switched)
			assert_int_equal(sandbox_host_call(sb, switch_policy, NULL, 0, &fault), 0);
		assert_int_equal(script_run(sb, "t.lua", endless, &fault), ERR_INVALID);
		assert_non_null(strstr(fault.message, switched ? "instructions" : "CPU time"));
	}
	sandbox_free(sb);
}

/* The longer run gets more signals from the watchdog. */
static void test_watchdog_adds_no_instructions(void **state)
{
	const uint32_t cpu_ms[] = { 20, 220 };
	uint64_t instructions[ARRAY_LEN(cpu_ms)];
	struct sandbox *sb = NULL;
	struct sandbox_fault fault;
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cpu_ms); i++) {
		const struct sandbox_budget budget = { .instructions = 20000, .memory = 4u << 20, .cpu_ms = cpu_ms[i] };
		sb = sandbox_renew(sb, &budget, NULL);
		sandbox_trust(sb);
		assert_int_equal(script_run(sb, "t.lua", STR_LIT("while true do end"), &fault), ERR_INVALID);
		instructions[i] = sandbox_instructions(sb);
	}
	assert_int_equal(instructions[1], instructions[0]);
	sandbox_free(sb);
}

int main(void)
{
	codes = bytecode_cache_new();
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_compiled_chunks_are_told_apart),
		cmocka_unit_test(test_allowed_functions_work),
		cmocka_unit_test(test_longest_table_takes_no_more),
		cmocka_unit_test(test_pairs_has_an_order),
		cmocka_unit_test(test_f41_nothing_else_is_reachable),
		cmocka_unit_test(test_f41_each_run_starts_clean),
		cmocka_unit_test(test_f39_f40_budget_ends_every_run),
		cmocka_unit_test(test_spent_budget_names_the_line),
		cmocka_unit_test(test_byte_order_mark_and_carriage_returns_are_passed_over),
		cmocka_unit_test(test_f39_absurd_sizes_are_refused),
		cmocka_unit_test(test_f42_recursion_is_bounded),
		cmocka_unit_test(test_f42_memory_is_capped),
		cmocka_unit_test(test_f42_memory_fault_names_its_line),
		cmocka_unit_test(test_a_region_keeps_its_blocks_apart),
		cmocka_unit_test(test_nothing_of_a_run_is_left_for_the_next),
		cmocka_unit_test(test_faults_name_their_line),
		cmocka_unit_test(test_require_loads_modules),
		cmocka_unit_test(test_trusted_run_cannot_loop_forever),
		cmocka_unit_test(test_watchdog_adds_no_instructions),
		cmocka_unit_test(test_time_is_refunded_once_per_run),
	};
	const int failed = cmocka_run_group_tests(tests, NULL, NULL);
	bytecode_cache_free(codes);
	return failed;
}
