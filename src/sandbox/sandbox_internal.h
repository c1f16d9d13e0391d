/* sandbox/sandbox_internal.h - what the sandbox's files share. Thread: that of the lua_State. */
#ifndef SANDBOX_SANDBOX_INTERNAL_H
#define SANDBOX_SANDBOX_INTERNAL_H

#include <pthread.h>
#include <setjmp.h>
#include <time.h>

#include "sandbox/sandbox.h"

#define REQUIRE_DEPTH_MAX 100

enum limit { LIMIT_NONE, LIMIT_INSTRUCTIONS, LIMIT_MEMORY, LIMIT_TIME, LIMIT_STACK };

/* What the allocator knows about the state. Saved and restored together with the heap. */
struct allocations {
	size_t bytes;      /* live */
	size_t table_size; /* of Lua's struct for a table */
	uint64_t tables;   /* created so far */
	struct block {
		const void *p;
		size_t size;
	} stack, newest;
};

/* Cleared before each run. */
struct run {
	struct sandbox_budget budget;
	struct sandbox_modules modules;
	struct sandbox_context context;
	struct sandbox_fault fault; /* collects the location and the log lines */
	char chunk[LUA_IDSIZE];     /* that fault.line refers to */

	enum limit exceeded;
	uint64_t instructions;
	uint64_t call_end; /* the value of `instructions` at which a limited call fails; 0 if there is none */
	struct sandbox_refusal refusal; /* of the last read-only call; its place is empty if there was none */
	size_t peak;
	int interval;             /* instructions between checks of the clock */
	uint64_t next_check;      /* the value of `instructions` at the next one */
	uint64_t cpu_deadline_ns; /* 0 before the first call */
	uint64_t earliest_end_ns; /* monotonic time before which the CPU deadline cannot pass */
	size_t located_at;        /* the heap's footprint when the location was last recorded */
	bool wants_location;
	bool uses_metatables;
	bool was_refunded;
	bool is_read_only; /* inside sandbox_call_read_only */
	bool is_trusted;   /* the watchdog replaces the instruction hook */

	bool is_seeded; /* math.random */
	int depth;      /* of nested `require` calls */
};

struct watchdog {
	bool is_running;
	pthread_t thread;
	timer_t timer;
};

struct sandbox {
	lua_State *L;
	struct heap *heap;
	struct bytecode_cache *cache; /* may be NULL */
	struct {
		struct sandbox_modules modules;
		lua_CFunction fn; /* may be NULL */
		void *arg;
	} prepare;
	struct allocations allocations, saved;
	bool used;     /* the state differs from a new one */
	jmp_buf *exit; /* set during sandbox_host_call; the budget applies only then */
	struct watchdog watchdog;
	struct run run;
	struct {
		bool is_valid;
		struct allocations allocations;
		struct run run;
		uint64_t time_left_ns;
	} checkpoint; /* of sandbox_save */
	struct {
		const void *scope, *source;
	} loading[REQUIRE_DEPTH_MAX];
};

/* ---- sandbox.c ---- */

void sandbox_record_location(lua_State *L);
/* lua_pcall, except that running out of memory ends the run. */
LUA_JUMPS bool sandbox_try(lua_State *L, int nargs, int nresults, int handler);

/* ---- budget.c ---- */

void *budget_allocate(void *sandbox, void *p, size_t old_size, size_t new_size);
void budget_start(struct sandbox *sb);
uint64_t budget_time_left_ns(const struct sandbox *sb);
void budget_set_time_left(struct sandbox *sb, uint64_t ns);
void budget_end_trust(struct sandbox *sb);
LUA_JUMPS void budget_hook(lua_State *L, lua_Debug *ar);
[[noreturn]] void budget_abort(struct sandbox *sb, enum limit limit);
void budget_describe(const struct run *run, char *out, size_t cap);
LUA_JUMPS void budget_enable_metatables(lua_State *L);
void budget_set_read_only(struct sandbox *sb, bool is_read_only);
bool budget_is_engine_code(lua_State *L, lua_Debug *ar); /* Fills the source fields of `ar`. */
uint64_t budget_table_serial(lua_State *L, int index);   /* tables are numbered in order of creation */

/* ---- watchdog.c ---- */

bool watchdog_start(struct watchdog *w); /* for the calling thread; false if the system has no timer for it */
void watchdog_stop(struct watchdog *w);
void watchdog_watch(lua_State *L); /* the state to interrupt on this thread, or NULL */

/* ---- read_only.c ---- */

LUA_JUMPS void read_only_init(lua_State *L); /* with the globals on top, before any script has run */
LUA_JUMPS void read_only_check_call(lua_State *L, lua_Debug *ar); /* for the hook; raises to refuse the function */

/* ---- loader.c ---- */

LUA_JUMPS void loader_init(lua_State *L);
LUA_JUMPS int loader_require(lua_State *L);

/* ---- library.c ---- */

LUA_JUMPS void library_add_common(lua_State *L); /* adds pcall and veena to the table on top */
LUA_JUMPS int library_xpcall(lua_State *L);
LUA_JUMPS int library_glob(lua_State *L);
bool library_has_array_mark(lua_State *L, int index);
/* Copies the named fields of the table at `from` into the table on top. */
LUA_JUMPS void library_copy(lua_State *L, int from, const char *const *names);
/* Copies the fields of the table at `from` that the table at `to` lacks. */
LUA_JUMPS void library_merge(lua_State *L, int from, int to);
/* Sets field `name` of the table on top to `fn`, with that field of the table at `from` as its upvalue. */
LUA_JUMPS void library_wrap(lua_State *L, int from, const char *name, lua_CFunction fn);
/* Runs the wrapped function, which has no upvalues, in the wrapper's frame. Its errors then name the script's line. */
LUA_JUMPS int library_call_wrapped(lua_State *L);
/* A wrapper for variadic functions, which may compare or convert any number of long strings in one call. */
LUA_JUMPS int library_charge_arguments(lua_State *L);

/* ---- keys.c, table.c ---- */

LUA_JUMPS void keys_init(lua_State *L);  /* call first, on a new state */
LUA_JUMPS void keys_add(lua_State *L);   /* adds next and pairs to the table on top */
LUA_JUMPS void table_push(lua_State *L); /* pushes the table library */

/* ---- globals.c, strings.c, os.c ---- */

LUA_JUMPS void library_push_globals(lua_State *L);
LUA_JUMPS void library_push_string(lua_State *L); /* also installs Lua's metatable for strings */
LUA_JUMPS void library_push_utf8(lua_State *L);
LUA_JUMPS void library_push_os(lua_State *L);
LUA_JUMPS void library_push_text(lua_State *L, int arg); /* tostring */
LUA_JUMPS int library_charged_call(lua_State *L);        /* a wrapper that charges for its first argument */
/* Like luaL_error, and gives the fault a code and a name, unless the policy catches the error. */
LUA_JUMPS int sandbox_raise(lua_State *L, enum sandbox_error error, const char *name, const char *format, ...);

/* Sets a field of the table on top to a function that raises "NAME is not available in policies: REASON". */
LUA_JUMPS void library_restrict(lua_State *L, const char *name, const char *reason);

#endif /* SANDBOX_SANDBOX_INTERNAL_H */
