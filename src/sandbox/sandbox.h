/* sandbox/sandbox.h - one run of untrusted Lua: a fresh state under a budget of instructions, memory and time.
 *
 * Each run starts from the same state, so nothing that a script does is visible to the next run. The instruction hook
 * cannot see work done in C, so library functions and the allocator charge for theirs.
 *
 * Every entry into Lua passes sandbox_host_call. Functions marked LUA_JUMPS may leave by longjmp, and a spent budget
 * jumps past lua_pcall too: their callers hold no C memory, lock or transaction that only they would free.
 * Thread: one at a time; a sandbox belongs to its maker.
 */
#ifndef SANDBOX_SANDBOX_H
#define SANDBOX_SANDBOX_H

#include <stddef.h>
#include <stdint.h>

#include <lua.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/err.h"

#define LUA_JUMPS /* may longjmp out, through the caller, to the nearest protected call */

#define SANDBOX_SOURCE_MAX (1u << 19) /* bytes of one chunk; as many as can be pushed */
#define SANDBOX_LOG_MAX (16u << 10)   /* bytes that one run may log */

struct sandbox_budget {
	uint64_t instructions; /* VM instructions and charged work together */
	size_t memory;         /* bytes taken from the system, including fragmentation */
	uint32_t cpu_ms;       /* CPU time of the calling thread */
};

extern const struct sandbox_budget sandbox_budget_request; /* place, compatible, admit: a client waits */
extern const struct sandbox_budget sandbox_budget_pass;    /* plan, rules, finished, elect, try */

enum sandbox_fault_kind { SANDBOX_OK, SANDBOX_FAULT_LOAD, SANDBOX_FAULT_RUNTIME, SANDBOX_FAULT_BUDGET };

/* The errors that other modules must tell apart. */
enum sandbox_error {
	SANDBOX_ERROR_OTHER,
	SANDBOX_ERROR_UNAVAILABLE, /* The sandbox lacks the feature `name`. */
	SANDBOX_ERROR_GLOBAL_READ,
	SANDBOX_ERROR_GLOBAL_WRITE,
	SANDBOX_ERROR_NO_MODULE,
	SANDBOX_ERROR_UNKNOWN_API,
	SANDBOX_ERROR_OUTDATED, /* The policy meant something else in an earlier release. */
};

struct sandbox_fault {
	enum sandbox_fault_kind kind;
	int line;             /* in the chunk that failed; 0 = unknown */
	char message[512];    /* one line, UTF-8 not guaranteed */
	char traceback[1024]; /* innermost call first; each line ends in a newline */
	char logs[2048];      /* the last lines that the run logged, in the same form */
	uint64_t subject;     /* The mark of the member that it happened on, or 0; see control/policy/subjects.h. */
	size_t cause_len;     /* With a subject: the length of the message without the part that names the member. */
	char hook[128];       /* For an error in a layout's hook, the goal and the hook; otherwise empty. */
	enum sandbox_error error;
	char name[64]; /* what `error` is about */
};

const char *sandbox_fault_name(enum sandbox_fault_kind kind); /* "load", "runtime", "budget" */

/* A module's source by name ("lib.racks"); false: there is none. Borrowed while the sandbox lives. */
struct sandbox_modules {
	bool (*find)(void *arg, struct str name, struct str *source);
	void *arg;
};

struct sandbox;

/* NULL modules: `require` finds nothing. The budget is copied. Aborts on exhaustion like mem_alloc. */
struct sandbox *sandbox_new(const struct sandbox_budget *budget, const struct sandbox_modules *modules);
/* A sandbox whose initial state also holds what `prepare` adds, so that runs need not repeat that work. `prepare` gets
 * `arg` as a light userdata, runs without a budget, and may run more than once. If it raises or its result cannot be
 * saved, the sandbox is a plain one. Call sandbox_renew before the first run. */
struct sandbox *sandbox_new_prepared(const struct sandbox_modules *modules, lua_CFunction prepare, void *arg);
/* For `prepare`: keeps the chunk compiled. A run finds it by the address of its source, which must not change.
 * Returns false if it had the chunk already. */
LUA_JUMPS bool sandbox_precompile(lua_State *L, const char *chunk_name, struct str source);
/* For `prepare`: requires the module, for runs that have the same `modules`. The module must be trusted, and must not
 * read the clock, draw random numbers or set metatables while it loads. */
LUA_JUMPS void sandbox_preload(lua_State *L, const char *name);
/* Returns the sandbox to its initial state for another run, or creates one if `sb` is NULL. */
struct sandbox *sandbox_renew(struct sandbox *sb, const struct sandbox_budget *budget,
                              const struct sandbox_modules *modules);
/* Saves a run between two host calls, so that several runs can share its beginning. Each of them resumes with the same
 * state and with what was left of the budget, and sees nothing of the others. False if the state cannot be saved. */
bool sandbox_save(struct sandbox *sb);
/* False if nothing is saved. A reset discards the saved run, and so does a budget fault. */
bool sandbox_resume(struct sandbox *sb);
/* Frees the memory of the last run now, including its results. Its counters stay readable. */
void sandbox_reset(struct sandbox *sb);
void sandbox_free(struct sandbox *sb); /* accepts NULL */

/* Takes compiled chunks from there and leaves them there (sandbox/bytecode_cache.h); they outlive the sandbox.
 */
struct bytecode_cache;
void sandbox_use_cache(struct sandbox *sb, struct bytecode_cache *codes);

/* Declares, before the first call, that the run's code is part of the program. Its VM instructions are not counted,
 * because counting slows each one down. Library calls are still charged, and the memory and time limits apply.
 * sandbox_use_modules, which precedes any other policy's code, starts the counting. */
void sandbox_trust(struct sandbox *sb);
bool sandbox_is_trusted(const struct sandbox *sb);

/* The inputs and outputs of a decision. Without a context, a run has the wall clock and seed 0. */
struct sandbox_context {
	double now_s;    /* for os.time and os.date */
	uint64_t seed;   /* for math.random */
	struct buf *log; /* may be NULL */
	/* A line for each warning: its message, then each field's name and value, all separated by the byte 0x1f. NULL
	 * sends the messages to the log. */
	struct buf *warnings;
};
void sandbox_set_context(struct sandbox *sb, const struct sandbox_context *context); /* before the first chunk loads */
LUA_JUMPS void sandbox_log(lua_State *L, struct str line);
LUA_JUMPS void sandbox_warn(lua_State *L, const char *message); /* once per run; never an error */
/* `fields` has names and values in turn, and ends with NULL. lua/spec/warnings.lua lists the values of `code`. */
LUA_JUMPS void sandbox_warn_with_fields(lua_State *L, const char *message, const char *const *fields);

lua_State *sandbox_lua(struct sandbox *sb);
struct sandbox *sandbox_of(lua_State *L);

/* Calls `fn` under the budget, with `arg` as a light userdata, and leaves `nresults` on the stack. ERR_INVALID fills
 * the fault. After a budget fault, the sandbox must be renewed before the next call. */
MUST_CHECK int sandbox_host_call(struct sandbox *sb, lua_CFunction fn, void *arg, int nresults,
                                 struct sandbox_fault *fault);

/* Before the first chunk: keeps only the globals in the list, which ends with NULL. Using any other is then an error.
 */
LUA_JUMPS void sandbox_restrict_globals(lua_State *L, const char *const *names);
LUA_JUMPS void sandbox_refuse_outdated(lua_State *L, const char *message); /* raises SANDBOX_ERROR_OUTDATED */
/* For host functions: compiles and runs a text chunk and leaves its one result on the stack. Fields that the result
 * inherits through __index are copied into it. */
LUA_JUMPS void sandbox_push_chunk(lua_State *L, const char *chunk_name, struct str source);
/* For host functions: requires the module as the policy would, and leaves it on the stack. */
LUA_JUMPS void sandbox_push_module(lua_State *L, const char *name);
LUA_JUMPS bool sandbox_has_module(lua_State *L, const char *name); /* Has the running policy loaded it? */
/* Raises if one of the `count` values on top, or a table directly inside one, gets its contents from a metatable. The
 * host reads results raw and would miss those contents. */
LUA_JUMPS void sandbox_check_results(lua_State *L, int count);
/* For host functions inside a run: a protected call, as pcall is for scripts. False: it raised, and left nothing. A
 * spent budget goes on up. */
LUA_JUMPS bool sandbox_pcall(lua_State *L, int nargs, int nresults);
/* Like sandbox_pcall, but an error leaves its message on the stack, and its location is kept for the function below. */
LUA_JUMPS bool sandbox_pcall_traced(lua_State *L, int nargs, int nresults);
/* Like sandbox_pcall with one result, but the call fails before it enters a function that could have an effect: one
 * that assigns to a table or an upvalue, or a C function other than a few pure ones of the library. */
LUA_JUMPS bool sandbox_call_read_only(lua_State *L, int nargs);

struct sandbox_refusal {
	char function[32]; /* of the library; empty for a function that assigns */
	char place[96];    /* "layout.lua:3" */
};
/* What in a policy's own code made the last read-only call fail, or NULL. */
const struct sandbox_refusal *sandbox_last_refusal(const struct sandbox *sb);
/* Raises an ordinary error in a policy's own code once the run has taken that many more instructions. With 0, the limit
 * ends. The engine's code is never interrupted, so that its records stay whole. */
void sandbox_limit_call(struct sandbox *sb, uint64_t instructions);
/* Replaces the `count` values on top with a table whose keys include every table that a read-only call can reach from
 * them. `hash` changes if anything in that state does. False if the state is too large, and both are incomplete. */
LUA_JUMPS bool sandbox_push_reachable(lua_State *L, int count, uint64_t *hash);
/* Fills a runtime fault with the message, the run's last log lines, and the location of its last traced error. */
void sandbox_describe_error(lua_State *L, const char *message, struct sandbox_fault *fault);
/* For host functions: from now on `require` looks there, and each `arg` has its own globals and loaded modules. Returns
 * where it looked before. */
struct sandbox_modules sandbox_use_modules(lua_State *L, const struct sandbox_modules *modules);
/* Turns a fault that happened during sandbox_push_chunk into one of loading. */
void sandbox_fault_in_load(struct sandbox_fault *fault);

/* Charges work done in C for the script. Raises once the budget is spent. */
LUA_JUMPS void sandbox_charge(lua_State *L, uint64_t work);
LUA_JUMPS void sandbox_charge_bytes(lua_State *L, size_t bytes);
/* Returns CPU time that the server spent on its own cache. Only a run's first refund counts, so it stays bounded. */
void sandbox_refund_time(lua_State *L, uint64_t ns);

uint64_t sandbox_instructions(const struct sandbox *sb); /* spent so far, charges included */
size_t sandbox_peak_bytes(const struct sandbox *sb);

/* veena.null and the marks that tell a list from a record. */
LUA_JUMPS void sandbox_mark_array(lua_State *L, int index);
bool sandbox_is_array(lua_State *L, int index);
LUA_JUMPS void sandbox_push_null(lua_State *L);
bool sandbox_is_null(lua_State *L, int index);

#endif /* SANDBOX_SANDBOX_H */
