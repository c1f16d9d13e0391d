/* Enforce the limits of a run, through Lua's allocator, a hook, and charges from C functions. */
#include <inttypes.h>
#include <lauxlib.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/cpu_time.h"
#include "sandbox/coverage.h"
#include "sandbox/heap.h"
#include "sandbox/sandbox_internal.h"

#define BYTES_PER_INSTRUCTION 16
#define CHECK_INTERVAL 100
#define TRUSTED_INTERVAL 2000
/* One instruction can compare two strings of any length, so a run that has a long one is checked more often. */
#define LONG_STRING (512u << 10)
#define LONG_STRING_INTERVAL 4
/* Lua follows a chain of __call metamethods within one instruction, in time quadratic in the stack space it uses. A run
 * that uses metatables therefore has a smaller stack, and its clock is checked at every call. */
#define STACK_MAX (512u << 10)

/* Under AddressSanitizer a run's instructions take most of its time, so a slow machine would change the result. */
#ifdef __SANITIZE_ADDRESS__
#define SLOWDOWN 3
#else
#define SLOWDOWN 1
#endif

const struct sandbox_budget sandbox_budget_request = {
	.instructions = 5000000,
	.memory = 32u << 20,
	.cpu_ms = 250 * SLOWDOWN,
};
const struct sandbox_budget sandbox_budget_pass = {
	.instructions = 50000000,
	.memory = 64u << 20,
	.cpu_ms = 2000 * SLOWDOWN,
};

/* Jump past Lua's error handling, so that no pcall, message handler or __close method can prolong the run. */
void budget_abort(struct sandbox *sb, enum limit limit)
{
	sb->run.exceeded = limit;
	longjmp(*sb->exit, 1);
}

void budget_describe(const struct run *run, char *out, size_t cap)
{
	const struct sandbox_budget *b = &run->budget;
	switch (run->exceeded) {
	case LIMIT_INSTRUCTIONS:
		snprintf(out, cap, "budget of %" PRIu64 " instructions exceeded", b->instructions);
		break;
	case LIMIT_MEMORY: snprintf(out, cap, "budget of %zu KiB of memory exceeded", b->memory >> 10); break;
	case LIMIT_STACK: snprintf(out, cap, "stack overflow: budget of %u KiB of stack spent", STACK_MAX >> 10); break;
	default: snprintf(out, cap, "budget of %" PRIu32 " ms of CPU time spent", b->cpu_ms); break;
	}
}

/* ---- instructions and time ---- */

/* CPU time is expensive to read, and cannot pass faster than the monotonic clock. */
static bool is_out_of_time(struct run *run)
{
	const uint64_t now = clock_mono_ns();
	if (now < run->earliest_end_ns)
		return false;
	const uint64_t cpu = cpu_time_thread_ns();
	if (cpu >= run->cpu_deadline_ns)
		return true;
	run->earliest_end_ns = now + (run->cpu_deadline_ns - cpu);
	return false;
}

static LUA_JUMPS void check(struct sandbox *sb)
{
	struct run *run = &sb->run;
	const bool over = run->instructions > run->budget.instructions;
	run->next_check = run->instructions + (uint64_t)run->interval;
	if (!over && !is_out_of_time(run))
		return;
	sandbox_record_location(sb->L);
	budget_abort(sb, over ? LIMIT_INSTRUCTIONS : LIMIT_TIME);
}

void sandbox_charge(lua_State *L, uint64_t work)
{
	struct sandbox *sb = sandbox_of(L);
	if (!sb->exit)
		return;
	sb->run.instructions += work;
	if (sb->run.instructions >= sb->run.next_check)
		check(sb);
}

void sandbox_charge_bytes(lua_State *L, size_t bytes)
{
	sandbox_charge(L, 1 + bytes / BYTES_PER_INSTRUCTION);
}

void sandbox_refund_time(lua_State *L, uint64_t ns)
{
	struct run *run = &sandbox_of(L)->run;
	if (!run->was_refunded)
		run->cpu_deadline_ns += ns;
	run->was_refunded = true;
}

static void set_hook(struct sandbox *sb)
{
	const bool watches_calls = sb->run.uses_metatables || sb->run.is_read_only;
	const int mask = LUA_MASKCOUNT | (watches_calls ? LUA_MASKCALL : 0) | (coverage_is_on() ? LUA_MASKLINE : 0);
	lua_sethook(sb->L, budget_hook, sb->run.is_trusted && !sb->run.wants_location ? 0 : mask,
	            sb->run.wants_location ? 1 : sb->run.interval);
}

void sandbox_limit_call(struct sandbox *sb, uint64_t instructions)
{
	sb->run.call_end = instructions ? sb->run.instructions + instructions : 0;
}

bool budget_is_engine_code(lua_State *L, lua_Debug *ar)
{
	lua_getinfo(L, "S", ar);
	return str_starts(str_of(ar->short_src), STR_LIT("engine."));
}

void budget_hook(lua_State *L, lua_Debug *ar)
{
	struct sandbox *sb = sandbox_of(L);
	if (!sb->exit)
		return;
	if (ar->event == LUA_HOOKLINE) {
		coverage_count_line(L, ar);
		return;
	}
	if (ar->event == LUA_HOOKCOUNT) {
		/* In a trusted run the watchdog's timer calls the hook, and the count must not depend on time. */
		if (!sb->run.is_trusted)
			sb->run.instructions += (uint64_t)lua_gethookcount(L);
	} else if (sb->run.is_read_only) {
		read_only_check_call(L, ar);
	}
	if (sb->run.wants_location) {
		sb->run.wants_location = false;
		sandbox_record_location(L);
		set_hook(sb);
	} else if (sb->run.is_trusted) {
		set_hook(sb); /* removes the hook until the watchdog's next signal */
	}
	check(sb);
	if (sb->run.call_end && sb->run.instructions > sb->run.call_end && ar->event == LUA_HOOKCOUNT &&
	    !budget_is_engine_code(L, ar)) {
		luaL_where(L, 0);
		lua_pushliteral(L, "it takes too long, so repairs go on without it");
		lua_concat(L, 2);
		lua_error(L);
	}
}

uint64_t budget_time_left_ns(const struct sandbox *sb)
{
	const uint64_t now_ns = cpu_time_thread_ns();
	return sb->run.cpu_deadline_ns > now_ns ? sb->run.cpu_deadline_ns - now_ns : 0;
}

void budget_set_time_left(struct sandbox *sb, uint64_t ns)
{
	sb->run.earliest_end_ns = clock_mono_ns() + ns;
	sb->run.cpu_deadline_ns = cpu_time_thread_ns() + ns;
}

void budget_start(struct sandbox *sb)
{
	struct run *run = &sb->run;
	if (run->cpu_deadline_ns)
		return;
	const uint64_t ns = (uint64_t)run->budget.cpu_ms * 1000000u * (coverage_is_on() ? COVERAGE_SLOWDOWN : 1);
	budget_set_time_left(sb, ns);
	run->interval = run->is_trusted ? TRUSTED_INTERVAL : CHECK_INTERVAL;
	set_hook(sb);
}

void sandbox_trust(struct sandbox *sb)
{
	sb->run.is_trusted = watchdog_start(&sb->watchdog);
}

bool sandbox_is_trusted(const struct sandbox *sb)
{
	return sb->run.is_trusted;
}

void budget_end_trust(struct sandbox *sb)
{
	if (!sb->run.is_trusted)
		return;
	watchdog_watch(NULL);
	sb->run.is_trusted = false;
	sb->run.interval = sb->run.interval < CHECK_INTERVAL ? sb->run.interval : CHECK_INTERVAL;
	set_hook(sb);
}

void budget_set_read_only(struct sandbox *sb, bool is_read_only)
{
	budget_end_trust(sb);
	sb->run.is_read_only = is_read_only;
	set_hook(sb);
}

/* ---- memory ---- */

/* The allocator cannot inspect the call stack, and Lua reports no location for a memory error. As memory use grows, the
 * hook therefore records where the script is. */
static void request_location(struct sandbox *sb)
{
	sb->run.located_at = heap_footprint(sb->heap);
	sb->run.wants_location = true;
	set_hook(sb);
}

static LUA_JUMPS void check_stack(struct sandbox *sb)
{
	if (!sb->exit || !sb->run.uses_metatables)
		return;
	if (sb->allocations.stack.size > STACK_MAX)
		budget_abort(sb, LIMIT_STACK);
	if (sb->allocations.stack.size > STACK_MAX / 4)
		request_location(sb);
}

void budget_enable_metatables(lua_State *L)
{
	struct sandbox *sb = sandbox_of(L);
	if (sb->run.uses_metatables)
		return;
	sb->run.uses_metatables = true;
	set_hook(sb);
	check_stack(sb);
}

/* A table is followed by its serial number. Lua passes no type when it frees a block, so all blocks of that size get
 * the extra space. */
static size_t padded(const struct allocations *a, size_t size)
{
	return size == a->table_size ? size + sizeof(a->tables) : size;
}

uint64_t budget_table_serial(lua_State *L, int index)
{
	return get_le64((const char *)lua_topointer(L, index) + sandbox_of(L)->allocations.table_size);
}

static void charge_growth(struct sandbox *sb, size_t type, size_t bytes)
{
	struct run *run = &sb->run;
	run->instructions += bytes / BYTES_PER_INSTRUCTION;
	if (sb->allocations.bytes > run->peak)
		run->peak = sb->allocations.bytes;
	if (type == LUA_TSTRING && bytes > LONG_STRING && run->interval != LONG_STRING_INTERVAL) {
		run->interval = LONG_STRING_INTERVAL;
		set_hook(sb);
	}
	if (heap_footprint(sb->heap) > run->located_at + run->budget.memory / 8)
		request_location(sb);
}

static LUA_JUMPS void *resize(struct sandbox *sb, void *p, size_t old_size, size_t new_size)
{
	struct allocations *a = &sb->allocations;
	const size_t type = p ? LUA_TNIL : old_size; /* for a new object, Lua passes its type as the old size */
	const size_t had = p ? old_size : 0;
	if (type == LUA_TTABLE)
		a->table_size = new_size;
	char *q = heap_resize(sb->heap, p, padded(a, had), padded(a, new_size));
	if (!q) {
		/* Lua now collects all garbage and retries, which takes time but no instructions. */
		if (sb->exit && is_out_of_time(&sb->run))
			budget_abort(sb, LIMIT_MEMORY);
		return NULL;
	}
	if (type == LUA_TTABLE)
		put_le64(q + new_size, ++a->tables);
	a->bytes += new_size - had;
	a->newest = (struct block){ q, new_size };
	if (!a->stack.p && type != LUA_TTHREAD) /* a new state allocates its thread, then the stack */
		a->stack = a->newest;
	if (sb->exit && new_size > had)
		charge_growth(sb, type, new_size - had);
	return q;
}

void *budget_allocate(void *sandbox, void *p, size_t old_size, size_t new_size)
{
	struct sandbox *sb = sandbox;
	struct allocations *a = &sb->allocations;
	const bool is_stack = p && p == a->stack.p;
	void *q = NULL;
	if (new_size > 0) {
		q = resize(sb, p, old_size, new_size);
		if (!q)
			return NULL;
	} else if (p) {
		heap_free_block(sb->heap, p, padded(a, old_size));
		a->bytes -= old_size;
	}
	/* Depending on its release, Lua either resizes the stack, or allocates a new one and then frees the old one. */
	if (is_stack) {
		a->stack = a->newest;
		check_stack(sb);
	}
	return q;
}
