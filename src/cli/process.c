/* veena.process: descriptors and child processes of `veena agent` and `veena worker`, where libuv has no call. */
#include <fcntl.h>
#include <lauxlib.h>
#include <signal.h>
#include <stdint.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/cli.h"
#include "cli/descendants.h"
#include "cli/pid1.h"
#include "cli/reaper.h"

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

/* start_reaper(argv, env, stdout, stderr, events, tie_read, tie_write, [directory]) -> pid, or nil and a message. See
 * reaper.h. */
static int process_start_reaper(lua_State *L)
{
	struct reaper_command command = { .out = (int)luaL_checkinteger(L, 3),
		                          .err = (int)luaL_checkinteger(L, 4),
		                          .events = (int)luaL_checkinteger(L, 5),
		                          .tie = { (int)luaL_checkinteger(L, 6), (int)luaL_checkinteger(L, 7) } };

	command.directory = luaL_optstring(L, 8, NULL);
	command.argv = check_strings(L, 1);
	command.env = check_strings(L, 2);
	if (!command.argv[0])
		return luaL_argerror(L, 1, "program expected");
	const pid_t pid = reaper_start(&command);

	if (pid < 0)
		return luaL_fileresult(L, false, NULL);
	lua_pushinteger(L, pid);
	return 1;
}

/* ask_reaper(pid, request) */
static int process_ask_reaper(lua_State *L)
{
	static const char *const names[] = {
		[REAPER_TERM_MAIN] = "term_main", [REAPER_TERM_GROUP] = "term_group", [REAPER_TERM_ALL] = "term_all",
		[REAPER_KILL] = "kill",           [REAPER_MEASURE] = "measure",       NULL
	};

	reaper_request((pid_t)luaL_checkinteger(L, 1), (enum reaper_request)luaL_checkoption(L, 2, NULL, names));
	return 0;
}

/* kill_descendants(spared) -> how many there were, outside the trees of the pids in the list `spared`. */
static int process_kill_descendants(lua_State *L)
{
	luaL_checktype(L, 1, LUA_TTABLE);
	const size_t count = lua_rawlen(L, 1);
	pid_t *spared = lua_newuserdatauv(L, count * sizeof(*spared), 0);

	for (size_t i = 0; i < count; i++) {
		lua_rawgeti(L, 1, (lua_Integer)i + 1);
		spared[i] = (pid_t)lua_tointeger(L, -1);
		lua_pop(L, 1);
	}
	const struct descendants_scope scope = { .spared = spared, .spared_count = count };

	lua_pushinteger(L, (lua_Integer)descendants_signal(SIGKILL, &scope));
	return 1;
}

/* sees_descendants() -> whether /proc shows them. */
static int process_sees_descendants(lua_State *L)
{
	lua_pushboolean(L, descendants_are_visible());
	return 1;
}

/* fork_init() -> true in a new child, or nil and a message. See pid1.h. */
static int process_fork_init(lua_State *L)
{
	return luaL_fileresult(L, pid1_fork(), NULL);
}

/* ignores_hangup() -> whether SIGHUP is ignored, as it is under nohup. */
static int process_ignores_hangup(lua_State *L)
{
	struct sigaction action;

	lua_pushboolean(L, sigaction(SIGHUP, NULL, &action) == 0 && action.sa_handler == SIG_IGN);
	return 1;
}

/* exit_now(status). os.exit would wait for libuv's threads, one of which may be blocked in a write. */
static int process_exit_now(lua_State *L)
{
	_exit((int)luaL_checkinteger(L, 1));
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

/* lock(fd) -> true, or nil and a message. It does not wait, and the lock lasts until the descriptor is closed. */
static int process_lock(lua_State *L)
{
	return luaL_fileresult(L, flock((int)luaL_checkinteger(L, 1), LOCK_EX | LOCK_NB) == 0, NULL);
}

/* reap() collects every child that has exited. */
static int process_reap(lua_State *L)
{
	(void)L;
	while (waitpid(-1, NULL, WNOHANG) > 0)
		continue;
	return 0;
}

/* abstract_socket(name, "listen" or "connect") -> a descriptor, or nil, a message and errno. The socket is in Linux's
 * abstract namespace, so it needs no directory and leaves no file behind. */
static int process_abstract_socket(lua_State *L)
{
	static const char *const roles[] = { "connect", "listen", NULL };
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	size_t length;
	const char *name = luaL_checklstring(L, 1, &length);
	const bool is_listener = luaL_checkoption(L, 2, NULL, roles) == 1;

	luaL_argcheck(L, length < sizeof(address.sun_path), 1, "name too long");
	memcpy(address.sun_path + 1, name, length);
	const socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + length);
	const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	const struct sockaddr *generic = (const struct sockaddr *)&address;

	if (fd < 0)
		return luaL_fileresult(L, false, NULL);
	if (is_listener ? bind(fd, generic, size) != 0 || listen(fd, SOMAXCONN) != 0
	                : connect(fd, generic, size) != 0) {
		const int count = luaL_fileresult(L, false, NULL);

		close(fd);
		return count;
	}
	lua_pushinteger(L, fd);
	return 1;
}

/* peer(fd) -> the pid and the user id at the other end of a Unix socket, or nil and a message. */
static int process_peer(lua_State *L)
{
	struct ucred peer;
	socklen_t size = sizeof(peer);

	if (getsockopt((int)luaL_checkinteger(L, 1), SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0)
		return luaL_fileresult(L, false, NULL);
	lua_pushinteger(L, peer.pid);
	lua_pushinteger(L, peer.uid);
	return 2;
}

int cli_open_process(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "raise_file_limit", process_raise_file_limit },
		{ "close_on_exec", process_close_on_exec },
		{ "start_reaper", process_start_reaper },
		{ "ask_reaper", process_ask_reaper },
		{ "kill_descendants", process_kill_descendants },
		{ "sees_descendants", process_sees_descendants },
		{ "fork_init", process_fork_init },
		{ "ignores_hangup", process_ignores_hangup },
		{ "exit_now", process_exit_now },
		{ "become_supervisor", process_become_supervisor },
		{ "make_private", process_make_private },
		{ "lock", process_lock },
		{ "reap", process_reap },
		{ "abstract_socket", process_abstract_socket },
		{ "peer", process_peer },
		{ NULL, NULL },
	};
	luaL_newlib(L, functions);
	return 1;
}
