/* veena.process: the descriptors of a long-running agent. */
#include <fcntl.h>
#include <lauxlib.h>
#include <sys/resource.h>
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

int cli_open_process(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "raise_file_limit", process_raise_file_limit },
		{ "close_on_exec", process_close_on_exec },
		{ NULL, NULL },
	};
	luaL_newlib(L, functions);
	return 1;
}
