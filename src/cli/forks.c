/* veena.forks: run numbered jobs in copies of this process, one for each CPU.
 *
 * The copies take their next number from a shared counter, so jobs of unequal length keep all of them busy. They only
 * compute: a job's sole effect is its result, which comes back through one pipe. */
#include <errno.h>
#include <fcntl.h>
#include <lauxlib.h>
#include <limits.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/cli.h"

#define FORKS_TYPE "veena.forks"
#define FORKS_MAX 16 /* A container may see many more CPUs than it can use, and each copy needs memory. */
/* The test kit blocks this signal while a temporary file has a name, so a copy leaves none behind. */
#define STOP_SIGNAL SIGINT

enum { AT_FIRST = 1, AT_LAST, AT_JOB };

struct result {
	lua_Integer number;
	bool has_text;
	char text[240];
};
static_assert(sizeof(struct result) <= PIPE_BUF, "the results of two copies must not mix in the pipe");

struct forks {
	int results; /* -1 once closed */
	int count;
	pid_t pids[FORKS_MAX];
};

static int count_cpus(void)
{
	cpu_set_t set;
	return sched_getaffinity(0, sizeof(set), &set) == 0 ? CPU_COUNT(&set) : 1;
}

static bool end_with(pid_t parent)
{
	sigset_t set;
	sigemptyset(&set);
	sigaddset(&set, STOP_SIGNAL);
	return signal(STOP_SIGNAL, SIG_DFL) != SIG_ERR && sigprocmask(SIG_UNBLOCK, &set, NULL) == 0 &&
	       prctl(PR_SET_PDEATHSIG, STOP_SIGNAL, 0, 0, 0) == 0 && getppid() == parent;
}

static void run_jobs(lua_State *L, _Atomic lua_Integer *next, int out)
{
	for (;;) {
		struct result r = { .number = atomic_fetch_add(next, 1) };
		if (r.number > lua_tointeger(L, AT_LAST))
			return;
		lua_pushvalue(L, AT_JOB);
		lua_pushinteger(L, r.number);
		r.has_text = lua_pcall(L, 1, 1, 0) == LUA_OK && lua_type(L, -1) == LUA_TSTRING &&
		             (size_t)snprintf(r.text, sizeof(r.text), "%s", lua_tostring(L, -1)) < sizeof(r.text);
		lua_pop(L, 1);
		if (write(out, &r, sizeof(r)) != sizeof(r))
			return;
	}
}

/* start(first, last, job) -> the copies, which call job(number) once for each number. There are none if this process
 * has one CPU, or cannot fork. */
static int forks_start(lua_State *L)
{
	const lua_Integer first = luaL_checkinteger(L, AT_FIRST);
	const lua_Integer last = luaL_checkinteger(L, AT_LAST);
	luaL_checktype(L, AT_JOB, LUA_TFUNCTION);
	struct forks *f = lua_newuserdatauv(L, sizeof(*f), 0);
	*f = (struct forks){ .results = -1 };
	luaL_setmetatable(L, FORKS_TYPE);
	const int cpus = count_cpus();
	const pid_t parent = getpid();
	int ends[2];
	if (cpus < 2 || first >= last || pipe2(ends, O_CLOEXEC) != 0)
		return 1;
	f->results = ends[0];
	_Atomic lua_Integer *next =
	    mmap(NULL, sizeof(*next), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (next != MAP_FAILED) {
		atomic_init(next, first);
		while (f->count < cpus && f->count < FORKS_MAX) {
			const pid_t pid = fork();
			if (pid < 0)
				break;
			if (pid == 0) {
				close(ends[0]);
				if (end_with(parent))
					run_jobs(L, next, ends[1]);
				_exit(0);
			}
			f->pids[f->count++] = pid;
		}
		munmap((void *)next, sizeof(*next));
	}
	close(ends[1]);
	return 1;
}

/* copies:read() -> the number of the next job that ends, and its result, which is false unless it is a short string.
 * Returns nothing once no copy is left. */
static int forks_read(lua_State *L)
{
	const struct forks *f = luaL_checkudata(L, 1, FORKS_TYPE);
	struct result r;
	ssize_t n;
	do {
		cli_raise_if_interrupted(L);
		n = f->results < 0 ? 0 : read(f->results, &r, sizeof(r));
	} while (n < 0 && errno == EINTR);
	if (n != sizeof(r))
		return 0;
	lua_pushinteger(L, r.number);
	if (r.has_text)
		lua_pushstring(L, r.text);
	else
		lua_pushboolean(L, false);
	return 2;
}

static int forks_close(lua_State *L)
{
	struct forks *f = luaL_checkudata(L, 1, FORKS_TYPE);
	if (f->results >= 0)
		close(f->results); /* This also ends a copy that has missed the signal, after one job. */
	for (int i = 0; i < f->count; i++)
		(void)kill(f->pids[i], STOP_SIGNAL);
	for (int i = 0; i < f->count; i++)
		while (waitpid(f->pids[i], NULL, 0) < 0 && errno == EINTR)
			continue;
	*f = (struct forks){ .results = -1 };
	return 0;
}

int cli_open_forks(lua_State *L)
{
	static const luaL_Reg methods[] = { { "read", forks_read }, { "__close", forks_close }, { NULL, NULL } };
	static const luaL_Reg functions[] = { { "start", forks_start }, { NULL, NULL } };
	luaL_newmetatable(L, FORKS_TYPE);
	luaL_setfuncs(L, methods, 0);
	lua_pushvalue(L, -1);
	lua_setfield(L, -2, "__index");
	luaL_newlib(L, functions);
	return 1;
}
