/* veena.process: descriptors and child processes of `veena agent` and `veena worker`, where libuv has no call. */
#include <fcntl.h>
#include <lauxlib.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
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

struct tied_child {
	char **argv, **env;
	int out, err, tie[2];
};

/* The strings of the list at `index`, and NULL. The array is left on the stack. */
static char **check_strings(lua_State *L, int index)
{
	luaL_checktype(L, index, LUA_TTABLE);
	const size_t count = lua_rawlen(L, index);
	char **strings = lua_newuserdatauv(L, (count + 1) * sizeof(*strings), 0);

	for (size_t i = 0; i < count; i++) {
		luaL_argcheck(L, lua_rawgeti(L, index, (lua_Integer)i + 1) == LUA_TSTRING, index, "strings expected");
		strings[i] = (char *)(uintptr_t)lua_tostring(L, -1);
		lua_pop(L, 1);
	}
	strings[count] = NULL;
	return strings;
}

/* When the other end of this pipe closes, the kernel sends SIGKILL to the caller's process group. */
static bool kill_on_hangup(int fd)
{
	return fcntl(fd, F_SETOWN, -getpgrp()) == 0 && fcntl(fd, F_SETSIG, SIGKILL) == 0 &&
	       fcntl(fd, F_SETFL, O_ASYNC) == 0;
}

/* Runs after fork, and returns only on failure. Both ends are armed, because the kernel may close the descriptors of
 * a dying process in either order. Until closefrom the child holds all ties, so it must die with its parent. */
static void exec_tied(const struct tied_child *c)
{
	sigset_t none;

	if (prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) != 0)
		return;
	close(STDIN_FILENO);
	if (setsid() < 0 || !kill_on_hangup(c->tie[0]) || !kill_on_hangup(c->tie[1]) ||
	    open("/dev/null", O_RDONLY) != STDIN_FILENO || dup2(c->out, STDOUT_FILENO) < 0 ||
	    dup2(c->err, STDERR_FILENO) < 0)
		return;
	closefrom(STDERR_FILENO + 1); /* An exec that hangs must not keep any tie open. */
	for (int number = 1; number < NSIG; number++)
		(void)signal(number, SIG_DFL);
	sigemptyset(&none);
	pthread_sigmask(SIG_SETMASK, &none, NULL);
	execvpe(c->argv[0], c->argv, c->env);
}

/* spawn_tied(argv, env, stdout, stderr, tie_read, tie_write) -> pid, or nil and a message. The child leads a new
 * process group, which the kernel kills when this process closes the tie, a pipe. The child arms the tie before exec,
 * so the program never runs without it. This does not wait for the child, which may hang before it has its group. If
 * exec fails, the child prints why and exits with status 127. `reap` collects it. */
static int process_spawn_tied(lua_State *L)
{
	struct tied_child child = { .out = (int)luaL_checkinteger(L, 3),
		                    .err = (int)luaL_checkinteger(L, 4),
		                    .tie = { (int)luaL_checkinteger(L, 5), (int)luaL_checkinteger(L, 6) } };
	sigset_t all, before;

	child.argv = check_strings(L, 1);
	child.env = check_strings(L, 2);
	if (!child.argv[0])
		return luaL_argerror(L, 1, "program expected");
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before); /* The child must not run this process's handlers. */
	const pid_t pid = fork();

	if (pid == 0) {
		exec_tied(&child);
		dprintf(STDERR_FILENO, "cannot run %s: %m\n", child.argv[0]);
		_exit(127);
	}
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	if (pid < 0)
		return luaL_fileresult(L, false, NULL);
	lua_pushinteger(L, pid);
	return 1;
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
		{ "spawn_tied", process_spawn_tied },
		{ "become_supervisor", process_become_supervisor },
		{ "make_private", process_make_private },
		{ "reap", process_reap },
		{ NULL, NULL },
	};
	luaL_newlib(L, functions);
	return 1;
}
