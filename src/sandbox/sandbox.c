/* The life cycle of a sandbox, protected calls, and fault reports. */
#include "sandbox/sandbox.h"

#include <assert.h>
#include <lauxlib.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "codec/utf8.h"
#include "sandbox/heap.h"
#include "sandbox/sandbox_internal.h"

#define FIRST_GC_PAUSE 1000 /* percent of a new state's size; Lua's maximum */
#define TRACEBACK_LEVELS 24
#define TRACEBACK_WORK 300 /* instructions that take about as long as recording a traceback */
#define FAULT_LOG_LINE_MAX 512

const char *sandbox_fault_name(enum sandbox_fault_kind kind)
{
	static const char *const names[] = { "ok", "load", "runtime", "budget" };
	return names[kind];
}

struct sandbox *sandbox_of(lua_State *L)
{
	struct sandbox *sb;
	memcpy(&sb, lua_getextraspace(L),
	       sizeof(sb)); /* NOLINT(bugprone-sizeof-expression): a pointer is stored there */
	return sb;
}

lua_State *sandbox_lua(struct sandbox *sb)
{
	return sb->L;
}

uint64_t sandbox_instructions(const struct sandbox *sb)
{
	return sb->run.instructions;
}

size_t sandbox_peak_bytes(const struct sandbox *sb)
{
	return sb->run.peak;
}

/* ---- the log ---- */

/* Drops the oldest lines if there is no space. */
static void keep_log_line(struct sandbox_fault *f, struct str text)
{
	char line[FAULT_LOG_LINE_MAX];
	(void)utf8_copy_clean(line, sizeof(line), text);
	const size_t needed = strlen(line) + 2;
	const char *from = f->logs, *end = from + strlen(from);
	while ((size_t)(end - from) + needed > sizeof(f->logs))
		from += strcspn(from, "\n") + 1;
	const size_t kept = (size_t)(end - from);
	memmove(f->logs, from, kept);
	snprintf(f->logs + kept, sizeof(f->logs) - kept, "%s\n", line);
}

void sandbox_log(lua_State *L, struct str line)
{
	struct run *run = &sandbox_of(L)->run;
	struct buf *log = run->context.log;
	sandbox_charge(L, 1 + line.len / 8);
	keep_log_line(&run->fault, line);
	if (!log || log->len >= SANDBOX_LOG_MAX)
		return;
	const size_t space = SANDBOX_LOG_MAX - log->len;
	buf_put(log, line.p, line.len < space ? line.len : space);
	buf_putc(log, '\n');
}

/* ---- faults ---- */

static size_t describe_frame(const lua_Debug *ar, char *out, size_t cap)
{
	const char *chunk = ar->short_src;
	const int line = ar->currentline;
	if (ar->name)
		return (size_t)snprintf(out, cap, "%s:%d: in function '%.64s'\n", chunk, line, ar->name);
	if (ar->linedefined == 0)
		return (size_t)snprintf(out, cap, "%s:%d: in main chunk\n", chunk, line);
	return (size_t)snprintf(out, cap, "%s:%d: in function <%s:%d>\n", chunk, line, chunk, ar->linedefined);
}

/* Unlike luaL_traceback, this allocates nothing, so it works when the budget is spent. */
void sandbox_record_location(lua_State *L)
{
	static const char more[] = "...\n";
	struct run *run = &sandbox_of(L)->run;
	char *out = run->fault.traceback;
	size_t space = sizeof(run->fault.traceback) - sizeof(more);
	lua_Debug ar;
	run->fault.line = 0;
	*out = '\0';
	for (int level = 0; lua_getstack(L, level, &ar); level++) {
		lua_getinfo(L, "Sln", &ar);
		if (ar.currentline <= 0)
			continue;
		if (run->fault.line == 0) {
			run->fault.line = ar.currentline;
			memcpy(run->chunk, ar.short_src, sizeof(run->chunk));
		}
		const size_t len = describe_frame(&ar, out, space);
		if (len >= space || level >= TRACEBACK_LEVELS) {
			memcpy(out, more, sizeof(more));
			return;
		}
		out += len;
		space -= len;
	}
}

static const char coded_message_key;

int sandbox_raise(lua_State *L, enum sandbox_error error, const char *name, const char *format, ...)
{
	struct sandbox_fault *fault = &sandbox_of(L)->run.fault;
	va_list arguments;
	fault->error = error;
	snprintf(fault->name, sizeof(fault->name), "%.63s", name);
	luaL_where(L, 1);
	va_start(arguments, format);
	lua_pushvfstring(L, format, arguments);
	va_end(arguments);
	lua_concat(L, 2);
	lua_pushvalue(L, -1);
	lua_rawsetp(L, LUA_REGISTRYINDEX, &coded_message_key);
	return lua_error(L);
}

void sandbox_refuse_outdated(lua_State *L, const char *message)
{
	sandbox_of(L)->run.fault.error = SANDBOX_ERROR_OUTDATED;
	lua_pushstring(L, message);
	lua_pushvalue(L, -1);
	lua_rawsetp(L, LUA_REGISTRYINDEX, &coded_message_key);
	lua_error(L);
}

/* The policy may have caught the error of sandbox_raise, and failed later for another reason. */
static void drop_stale_code(lua_State *L)
{
	lua_rawgetp(L, LUA_REGISTRYINDEX, &coded_message_key);
	if (!lua_rawequal(L, 1, -1))
		sandbox_of(L)->run.fault.error = SANDBOX_ERROR_OTHER;
	lua_pop(L, 1);
}

/* The message handler converts the error object to a string while the budget still applies. */
static LUA_JUMPS int on_error(lua_State *L)
{
	drop_stale_code(L);
	if (!lua_isstring(L, 1) && !(luaL_callmeta(L, 1, "__tostring") && lua_isstring(L, -1)))
		lua_pushfstring(L, "error object is a %s value", luaL_typename(L, 1));
	lua_tostring(L, -1);
	sandbox_record_location(L);
	return 1;
}

static void copy_message(struct sandbox_fault *fault, const char *text)
{
	size_t n = 0;
	for (; text[n] && n < sizeof(fault->message) - 1; n++)
		fault->message[n] = (unsigned char)text[n] < 0x20 ? ' ' : text[n];
	fault->message[n] = '\0';
}

/* A compiler's message begins "name:line:"; the handler saw no running line to report. */
static int line_in_message(const char *message)
{
	for (const char *p = strchr(message, ':'); p; p = strchr(p + 1, ':')) {
		char *end;
		const long line = strtol(p + 1, &end, 10);
		if (end != p + 1 && *end == ':' && line > 0 && line < 1000000)
			return (int)line;
	}
	return 0;
}

void sandbox_fault_in_load(struct sandbox_fault *fault)
{
	if (fault->kind == SANDBOX_FAULT_RUNTIME)
		fault->kind = SANDBOX_FAULT_LOAD;
	if (fault->line == 0)
		fault->line = line_in_message(fault->message);
}

/* ---- protected calls ---- */

bool sandbox_try(lua_State *L, int nargs, int nresults, int handler)
{
	struct sandbox *sb = sandbox_of(L);
	const int depth = sb->run.depth;
	const int status = lua_pcall(L, nargs, nresults, handler);
	if (status == LUA_ERRMEM)
		budget_abort(sb, LIMIT_MEMORY);
	sb->run.depth = depth;
	return status == LUA_OK;
}

static LUA_JUMPS int on_traced_error(lua_State *L)
{
	sandbox_charge(L, TRACEBACK_WORK);
	return on_error(L);
}

bool sandbox_pcall_traced(lua_State *L, int nargs, int nresults)
{
	const int handler = lua_gettop(L) - nargs;
	lua_pushcfunction(L, on_traced_error);
	lua_insert(L, handler);
	const bool ok = sandbox_try(L, nargs, nresults, handler);
	lua_remove(L, handler);
	return ok;
}

void sandbox_describe_error(lua_State *L, const char *message, struct sandbox_fault *fault)
{
	*fault = sandbox_of(L)->run.fault;
	fault->kind = SANDBOX_FAULT_RUNTIME;
	copy_message(fault, message);
}

/* Calls the function and argument on top of the stack, with the message handler below them. */
static bool call_with_budget(struct sandbox *sb, int nresults, jmp_buf *target)
{
	if (setjmp(*target) != 0)
		return false;
	sb->exit = target;
	return sandbox_try(sb->L, 1, nresults, -3);
}

int sandbox_host_call(struct sandbox *sb, lua_CFunction fn, void *arg, int nresults, struct sandbox_fault *fault)
{
	const struct run *run = &sb->run;
	lua_State *L = sb->L;
	const int top = lua_gettop(L);
	jmp_buf target;
	assert(!sb->exit && !run->exceeded);
	sb->used = true;
	lua_pushcfunction(L, on_error);
	lua_pushcfunction(L, fn);
	lua_pushlightuserdata(L, arg);
	budget_start(sb);
	heap_set_limit(sb->heap, run->budget.memory);
	watchdog_watch(run->is_trusted ? L : NULL);
	const bool ok = call_with_budget(sb, nresults, &target);
	watchdog_watch(NULL);
	heap_set_limit(sb->heap, SIZE_MAX);
	sb->exit = NULL;
	if (ok) {
		*fault = (struct sandbox_fault){ 0 };
		lua_remove(L, top + 1);
		return 0;
	}
	*fault = run->fault;
	if (run->exceeded) {
		size_t n = 0;
		fault->kind = SANDBOX_FAULT_BUDGET;
		fault->error = SANDBOX_ERROR_OTHER;
		if (fault->line > 0)
			n = (size_t)snprintf(fault->message, sizeof(fault->message), "%s:%d: ", run->chunk,
			                     fault->line);
		budget_describe(run, fault->message + n, sizeof(fault->message) - n);
		sandbox_reset(sb); /* the jump left the state inconsistent */
	} else {
		const char *text = lua_tostring(L, -1);
		fault->kind = SANDBOX_FAULT_RUNTIME;
		copy_message(fault, text && *text ? text : "an error without a message");
		lua_settop(L, top);
	}
	return ERR_INVALID;
}

/* ---- life cycle ---- */

static LUA_JUMPS int open_libraries(lua_State *L)
{
	const struct sandbox *sb = sandbox_of(L);
	keys_init(L);
	loader_init(L);
	if (sb->prepare.fn) {
		lua_pushcfunction(L, sb->prepare.fn);
		lua_pushlightuserdata(L, sb->prepare.arg);
		lua_call(L, 1, 0);
	}
	return 0;
}

static bool try_create_state(struct sandbox *sb)
{
	sb->heap = heap_new();
	sb->allocations = (struct allocations){ 0 };
	sb->run = (struct run){ .modules = sb->prepare.modules };
	sb->L = lua_newstate(budget_allocate, sb);
	if (!sb->L)
		mem_exhausted(sizeof(*sb));
	memcpy(lua_getextraspace(sb->L), &sb, sizeof(sb)); /* NOLINT(bugprone-sizeof-expression) */
	lua_pushcfunction(sb->L, open_libraries);
	if (lua_pcall(sb->L, 0, 0, 0) != LUA_OK)
		return false;
	/* This is recorded only in `run`, so later runs would not know of it. */
	if (sb->run.uses_metatables)
		return false;
	/* Put off the first collection of each run. Most runs end before it, and their heap is dropped whole. */
	const int pause = lua_gc(sb->L, LUA_GCSETPAUSE, FIRST_GC_PAUSE);
	lua_gc(sb->L, LUA_GCCOLLECT);
	lua_gc(sb->L, LUA_GCSETPAUSE, pause);
	sb->saved = sb->allocations;
	return !HEAP_POOLED || heap_save(sb->heap, HEAP_INITIAL);
}

static void create_state(struct sandbox *sb)
{
	const struct run last = sb->run;
	while (!try_create_state(sb)) {
		assert(sb->prepare.fn); /* nothing else depends on input, and memory is not limited yet */
		sb->prepare.fn = NULL;
		heap_free(sb->heap);
	}
	sb->run = last;
}

void sandbox_reset(struct sandbox *sb)
{
	if (!sb->used)
		return;
	sb->used = false;
	sb->checkpoint.is_valid = false;
	if (HEAP_POOLED) {
		heap_restore(sb->heap, HEAP_INITIAL);
		sb->allocations = sb->saved;
	} else {
		heap_free(sb->heap);
		create_state(sb);
	}
}

bool sandbox_save(struct sandbox *sb)
{
	assert(sb->used && !sb->exit);
	sb->checkpoint.is_valid = heap_save(sb->heap, HEAP_AFTER_SET_UP);
	sb->checkpoint.allocations = sb->allocations;
	sb->checkpoint.run = sb->run;
	sb->checkpoint.time_left_ns = budget_time_left_ns(sb);
	return sb->checkpoint.is_valid;
}

bool sandbox_resume(struct sandbox *sb)
{
	if (!sb->checkpoint.is_valid)
		return false;
	heap_restore(sb->heap, HEAP_AFTER_SET_UP);
	sb->allocations = sb->checkpoint.allocations;
	sb->run = sb->checkpoint.run;
	budget_set_time_left(sb, sb->checkpoint.time_left_ns);
	return true;
}

struct sandbox *sandbox_renew(struct sandbox *sb, const struct sandbox_budget *budget,
                              const struct sandbox_modules *modules)
{
	if (!sb) {
		sb = mem_zalloc(sizeof(*sb));
		create_state(sb);
	}
	sandbox_reset(sb);
	sb->run = (struct run){
		.budget = *budget,
		.modules = modules ? *modules : (struct sandbox_modules){ 0 },
		.context.now_s = (double)clock_wall_ms() / 1000,
		.peak = sb->allocations.bytes,
	};
	return sb;
}

struct sandbox *sandbox_new(const struct sandbox_budget *budget, const struct sandbox_modules *modules)
{
	return sandbox_renew(NULL, budget, modules);
}

struct sandbox *sandbox_new_prepared(const struct sandbox_modules *modules, lua_CFunction prepare, void *arg)
{
	struct sandbox *sb = mem_zalloc(sizeof(*sb));
	sb->prepare.modules = *modules;
	sb->prepare.fn = prepare;
	sb->prepare.arg = arg;
	create_state(sb);
	return sb;
}

void sandbox_set_context(struct sandbox *sb, const struct sandbox_context *context)
{
	sb->run.context = *context;
}

void sandbox_use_cache(struct sandbox *sb, struct bytecode_cache *codes)
{
	sb->cache = codes;
}

void sandbox_free(struct sandbox *sb)
{
	if (!sb)
		return;
	watchdog_stop(&sb->watchdog);
	heap_free(sb->heap); /* Scripts cannot set finalizers, so lua_close is not needed. */
	mem_free(sb);
}
