/* Budgets, fault reports and warnings. spec/language_spec.lua tests the language itself. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>
#include <malloc.h>

#include "base/mem.h"
#include "sandbox/bytecode_cache.h"
#include "sandbox/heap.h"
#include "tests/support/sandbox_script.h"

#if !HEAP_POOLED
#include <sanitizer/asan_interface.h>
#endif

#define MARKER "--!veena 2\n"

static const struct sandbox_budget budget = { .instructions = 20000000, .memory = 8u << 20, .cpu_ms = 60000 };

static bool stall(void *arg, struct str name, struct str *source)
{
	(void)arg, (void)name;
	usleep(150000);
	*source = STR_LIT("return 1");
	return true;
}

static void test_only_cpu_time_counts(void **state)
{
	(void)state;
	const struct sandbox_budget timed = { .instructions = UINT64_MAX, .memory = 8u << 20, .cpu_ms = 100 };
	struct sandbox *sb = sandbox_new(&timed, &(struct sandbox_modules){ .find = stall });
	struct sandbox_fault fault;
	assert_int_equal(script_run(sb, "t", STR_LIT("require 'x' for _ = 1, 1000 do end"), &fault), 0);
	assert_int_equal(script_run(sb, "t", STR_LIT("while true do end"), &fault), ERR_INVALID);
	assert_string_equal(fault.message, "t:1: budget of 100 ms of CPU time spent");
	sandbox_free(sb);
}

#if HEAP_POOLED
static size_t allocated(void)
{
	const struct mallinfo2 info = mallinfo2();
	return info.uordblks + info.hblkhd;
}

static bool record_peak(void *arg, struct str name, struct str *source)
{
	(void)name, (void)source;
	size_t *peak = arg;
	if (allocated() > *peak)
		*peak = allocated();
	return false;
}

/* Each round keeps 2 MiB alive in another size class, so free blocks pile up. */
static void test_real_memory_is_bounded_and_freed(void **state)
{
	(void)state;
	static const char source[] =
	    "for size = 64, 512, 16 do local t = {}\n"
	    "for i = 1, (2 << 20) // size do t[i] = ('x'):rep(size) end pcall(require, 'x') end";
	size_t peak = 0;
	struct sandbox *sb = sandbox_new(&budget, &(struct sandbox_modules){ record_peak, &peak });
	struct sandbox_fault fault;
	const size_t before = allocated();
	assert_int_equal(script_run(sb, "t", str_of(source), &fault), ERR_INVALID);
	assert_non_null(strstr(fault.message, "of memory"));
	assert_in_range(peak, before, before + budget.memory);
	assert_true(allocated() < before + 65536);
	sandbox_free(sb);
}
#else
static void test_sanitizer_sees_each_block(void **state)
{
	(void)state;
	struct heap *heap = heap_new();
	char *block = heap_resize(heap, NULL, 0, 32);
	assert_false(__asan_address_is_poisoned(block + 31));
	assert_true(__asan_address_is_poisoned(block + 32));
	heap_free_block(heap, block, 32);
	assert_true(__asan_address_is_poisoned(block));
	heap_free(heap);
}
#endif

static void test_faults_carry_traceback_and_logs(void **state)
{
	(void)state;
	static const char *const failures[] = { "error('x')", "while true do end",
		                                "local s = 'x' while true do s = s .. s end" };
	for (size_t i = 0; i < ARRAY_LEN(failures); i++) {
		struct sandbox *sb = sandbox_new(&budget, NULL);
		struct sandbox_fault fault;
		struct buf source = { 0 };
		buf_printf(&source, MARKER "local function f() %s end\nfor i = 1, 999 do print(i) end\nf()",
		           failures[i]);
		assert_int_equal(script_run(sb, "t", str_of(buf_cstr(&source)), &fault), ERR_INVALID);
		assert_string_equal(fault.traceback, "t:2: in function 'f'\nt:4: in main chunk\n");
		assert_string_equal(fault.logs + strlen(fault.logs) - 8, "998\n999\n");
		buf_fini(&source);
		sandbox_free(sb);
	}
}

static void test_runs_do_not_depend_on_the_cache(void **state)
{
	(void)state;
	struct bytecode_cache *cache = bytecode_cache_new();
	struct buf seen[2] = { 0 };
	for (size_t i = 0; i < ARRAY_LEN(seen); i++) {
		struct sandbox *sb = sandbox_new(&budget, NULL);
		struct sandbox_fault fault;
		sandbox_use_cache(sb, cache);
		sandbox_set_context(sb, &(struct sandbox_context){ .log = &seen[i] });
		assert_int_equal(script_run(sb, "t", STR_LIT(MARKER "print({}, print, math.random())"), &fault), 0);
		sandbox_free(sb);
	}
	assert_non_null(strstr(buf_cstr(&seen[0]), "table: 0x"));
	assert_string_equal(buf_cstr(&seen[0]), buf_cstr(&seen[1]));
	buf_fini(&seen[0]);
	buf_fini(&seen[1]);
	bytecode_cache_free(cache);
}

static bool find_text(void *text, struct str name, struct str *source)
{
	(void)name;
	*source = str_of(text);
	return true;
}

static void assert_logs(struct sandbox *sb, const char *source, const char *expected)
{
	struct sandbox_fault fault;
	struct buf log = { 0 };
	sandbox_set_context(sb, &(struct sandbox_context){ .log = &log });
	assert_int_equal(script_run(sb, "t", str_of(source), &fault), 0);
	assert_string_equal(buf_cstr(&log), expected);
	buf_fini(&log);
}

static char counter[] = MARKER "n = 0\nreturn function() n = n + 1 return n end";

static bool find_counter(void *arg, struct str name, struct str *source)
{
	(void)arg;
	return find_text(counter, name, source);
}

static int precompile_module(lua_State *L)
{
	sandbox_precompile(L, "m", str_of(lua_touserdata(L, 1)));
	return 0;
}

static int preload_module(lua_State *L)
{
	sandbox_preload(L, "m");
	return 0;
}

static void test_precompiled_modules_keep_no_state(void **state)
{
	(void)state;
	char replacement[] = "return 'replaced'";
	const struct sandbox_modules first = { find_counter, NULL }, second = { find_counter, counter };
	struct sandbox *sb = sandbox_new_prepared(&first, precompile_module, counter);
	for (int run = 0; run < 2; run++) {
		sandbox_renew(sb, &budget, &first);
		assert_logs(sb, MARKER "print(n) print(require 'm'()) print(require 'm'())", "nil\n1\n2\n");
		sandbox_use_modules(sandbox_lua(sb), &second);
		assert_logs(sb, MARKER "print(require 'm'())", "1\n");
		sandbox_use_modules(sandbox_lua(sb), &first);
		assert_logs(sb, MARKER "print(require 'm'())", "3\n");
	}
	sandbox_renew(sb, &budget, &(struct sandbox_modules){ find_text, replacement });
	assert_logs(sb, MARKER "print((require 'm'))", "replaced\n");
	sandbox_free(sb);
}

/* The list makes the state larger than one chunk of the heap. */
static void test_preloaded_modules_keep_no_state(void **state)
{
	(void)state;
	static char source[] =
	    MARKER "print('loading') local list for i = 1, 5000 do list = { n = 0, next = list } end\n"
		   "return function() local sum, at = 0, list calls = (calls or 0) + 1\n"
		   "while at do at.n = at.n + 1 sum, at = sum + at.n, at.next end return sum end";
	const struct sandbox_modules modules = { find_text, source };
	struct sandbox *sb = sandbox_new_prepared(&modules, preload_module, NULL);
	for (int run = 0; run < 3; run++) {
		sandbox_renew(sb, &budget, &modules);
		assert_logs(sb, MARKER "local m = require 'm' print(m(), m(), calls, string.mark) string.mark = 1",
		            "5000\t10000\t2\tnil\n");
	}
	sandbox_free(sb);
}

static void test_a_preloaded_run_draws_from_its_own_seed(void **state)
{
	(void)state;
	static char source[] = MARKER "return {}";
	const struct sandbox_modules modules = { find_text, source };
	struct sandbox *both[] = { NULL, sandbox_new_prepared(&modules, preload_module, NULL) };
	struct buf logs[2] = { 0 };
	struct sandbox_fault fault;
	for (size_t i = 0; i < ARRAY_LEN(both); i++) {
		struct sandbox *sb = sandbox_renew(both[i], &budget, &modules);
		sandbox_set_context(sb, &(struct sandbox_context){ .seed = 7, .log = &logs[i] });
		assert_int_equal(script_run(sb, "policy", STR_LIT(MARKER "print(math.random(1 << 40))"), &fault), 0);
		sandbox_free(sb);
	}
	assert_string_equal(buf_cstr(&logs[0]), buf_cstr(&logs[1]));
	buf_fini(&logs[0]);
	buf_fini(&logs[1]);
}

static void test_modules_that_cannot_be_preloaded_load_as_usual(void **state)
{
	(void)state;
	static char invalid[] = MARKER "return {", large[2 * HEAP_SMALL];
	static char metatables[] = MARKER "print('loading') return setmetatable({}, {})";
	snprintf(large, sizeof(large), MARKER "return '%*s'", HEAP_SMALL + 1, "");
	const struct {
		char *source;
		const char *logs;
	} cases[] = { { invalid, "false\n" }, { large, "true\n" }, { metatables, "loading\ntrue\n" } };
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		const struct sandbox_modules modules = { find_text, cases[i].source };
		struct sandbox *sb =
		    sandbox_renew(sandbox_new_prepared(&modules, preload_module, NULL), &budget, &modules);
		assert_logs(sb, MARKER "print((pcall(require, 'm')))", cases[i].logs);
		sandbox_free(sb);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_only_cpu_time_counts),
#if HEAP_POOLED
		cmocka_unit_test(test_real_memory_is_bounded_and_freed),
#else
		cmocka_unit_test(test_sanitizer_sees_each_block),
#endif
		cmocka_unit_test(test_faults_carry_traceback_and_logs),
		cmocka_unit_test(test_runs_do_not_depend_on_the_cache),
		cmocka_unit_test(test_precompiled_modules_keep_no_state),
		cmocka_unit_test(test_preloaded_modules_keep_no_state),
		cmocka_unit_test(test_a_preloaded_run_draws_from_its_own_seed),
		cmocka_unit_test(test_modules_that_cannot_be_preloaded_load_as_usual),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
