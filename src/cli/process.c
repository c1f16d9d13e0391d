/* veena.process: descriptors and child processes of `veena agent` and `veena worker`, where libuv has no call. */
#include <fcntl.h>
#include <lauxlib.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/cli.h"

/* Children inherit the limit, and some size a table by it. */
#define FILE_LIMIT_MAX 262144

/* raise_file_limit() -> the soft limit of open files, after raising it towards the hard limit. */
static int process_raise_file_limit(lua_State *L)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
		return luaL_error(L, "cannot read the limit of open files");
	const struct rlimit raised = { limit.rlim_max < FILE_LIMIT_MAX ? limit.rlim_max : FILE_LIMIT_MAX,
		                       limit.rlim_max };

	if (raised.rlim_cur > limit.rlim_cur && setrlimit(RLIMIT_NOFILE, &raised) == 0)
		limit = raised;
	lua_pushinteger(L, limit.rlim_cur < FILE_LIMIT_MAX ? (lua_Integer)limit.rlim_cur : FILE_LIMIT_MAX);
	return 1;
}

/* close_on_exec() sets FD_CLOEXEC on all descriptors but the standard three. */
static int process_close_on_exec(lua_State *L)
{
	(void)L;
	if (close_range(STDERR_FILENO + 1, ~0u, CLOSE_RANGE_CLOEXEC) == 0)
		return 0;
	/* Linux before 5.11. */
	const long limit = sysconf(_SC_OPEN_MAX);

	for (int fd = STDERR_FILENO + 1; fd < limit && fd < FILE_LIMIT_MAX; fd++)
		(void)fcntl(fd, F_SETFD, FD_CLOEXEC);
	return 0;
}

/* kill_on_hangup(fd, group) -> true, or nil and a message. `fd` is one end of a pipe. When the other end closes, the
 * kernel sends SIGKILL to the process group. */
static int process_kill_on_hangup(lua_State *L)
{
	const int fd = (int)luaL_checkinteger(L, 1), group = (int)luaL_checkinteger(L, 2);
	const int ok =
	    fcntl(fd, F_SETOWN, -group) == 0 && fcntl(fd, F_SETSIG, SIGKILL) == 0 && fcntl(fd, F_SETFL, O_ASYNC) == 0;

	return luaL_fileresult(L, ok, NULL);
}

/* become_supervisor() -> true, or nil and a message. Orphaned descendants become children of this process, and it is
 * continued if its parent dies while it is stopped. */
static int process_become_supervisor(lua_State *L)
{
	const int ok = prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0 && prctl(PR_SET_PDEATHSIG, SIGCONT, 0, 0, 0) == 0;

	return luaL_fileresult(L, ok, NULL);
}

/* make_private() -> true, or nil and a message. Other processes of the same user can no longer read this one's
 * environment, memory or descriptors. */
static int process_make_private(lua_State *L)
{
	return luaL_fileresult(L, prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) == 0, NULL);
}

/* reap() -> pid, exit status, signal of any child that has ended; nothing if there is none. */
static int process_reap(lua_State *L)
{
	int status;
	const pid_t pid = waitpid(-1, &status, WNOHANG);

	if (pid <= 0)
		return 0;
	lua_pushinteger(L, pid);
	lua_pushinteger(L, WIFEXITED(status) ? WEXITSTATUS(status) : 0);
	lua_pushinteger(L, WIFSIGNALED(status) ? WTERMSIG(status) : 0);
	return 3;
}

int cli_open_process(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "raise_file_limit", process_raise_file_limit },
		{ "close_on_exec", process_close_on_exec },
		{ "kill_on_hangup", process_kill_on_hangup },
		{ "become_supervisor", process_become_supervisor },
		{ "make_private", process_make_private },
		{ "reap", process_reap },
		{ NULL, NULL },
	};
	luaL_newlib(L, functions);
	return 1;
}
