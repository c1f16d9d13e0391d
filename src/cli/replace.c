/* veena.replace: replace several files, so that an error or Ctrl-C leaves either the old ones or the new ones. */
#include <errno.h>
#include <fcntl.h>
#include <lauxlib.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/cli.h"

enum { CHANGES = 1, DRAFT_NAMES, REMOVED_PATHS };

struct change {
	const char *path;
	const char *text; /* NULL removes the file. */
	size_t len;
	const char *draft; /* The file that is renamed to `path`, or NULL if there is none. */
	int mode;          /* The permissions of the old file, or -1. */
};

/* Returns 0 or an errno. */
static int write_file(const char *path, int flags, const struct change *change)
{
	const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | flags, 0666);
	if (fd < 0)
		return errno;
	int error = 0;
	if (change->mode >= 0)
		(void)fchmod(fd, (mode_t)change->mode); /* Some file systems have no permissions. */
	for (size_t done = 0; done < change->len && error == 0;) {
		const ssize_t n = write(fd, change->text + done, change->len - done);
		if (n < 0)
			error = errno;
		else
			done += (size_t)n;
	}
	if (close(fd) != 0 && error == 0)
		error = errno;
	return error;
}

/* A rename would destroy a link or a device such as /dev/stdout, overrule a file's write protection, and take a file
 * from its owner, its group or its other hard links. It also needs a writable directory. */
static bool may_rename_over(const char *path, const char *dir, const struct stat *old)
{
	if (!S_ISREG(old->st_mode) || old->st_nlink > 1 || old->st_uid != geteuid() || old->st_gid != getegid())
		return false;
	return access(path, W_OK) == 0 && access(dir, W_OK) == 0;
}

/* A file without a draft is written in place, before any removal. So one that is removed first always gets a draft. */
static void name_draft(lua_State *L, struct change *change, lua_Integer number)
{
	const char *slash = strrchr(change->path, '/');
	struct stat old;
	if (slash)
		lua_pushlstring(L, change->path, (size_t)(slash - change->path) + 1);
	else
		lua_pushliteral(L, "./");
	const char *dir = lua_tostring(L, -1);
	const bool is_removed = lua_getfield(L, REMOVED_PATHS, change->path) != LUA_TNIL;
	if (lstat(change->path, &old) == 0) {
		if (!is_removed && !may_rename_over(change->path, dir, &old))
			return;
		if (S_ISREG(old.st_mode))
			change->mode = (int)(old.st_mode & 0777);
	}
	change->draft = lua_pushfstring(L, "%s.veena-%d-%I.part", dir, (int)getpid(), (LUAI_UACINT)number);
	lua_rawseti(L, DRAFT_NAMES, number);
}

/* The tables on the stack keep the strings alive. */
static void read_change(lua_State *L, struct change *change, lua_Integer number)
{
	const int top = lua_gettop(L);
	*change = (struct change){ .mode = -1 };
	luaL_argcheck(L, lua_rawgeti(L, CHANGES, number) == LUA_TTABLE, CHANGES, "expected a list of tables");
	luaL_argcheck(L, lua_getfield(L, top + 1, "path") == LUA_TSTRING, CHANGES, "a path is missing");
	change->path = lua_tostring(L, -1);
	if (lua_getfield(L, top + 1, "text") == LUA_TSTRING) {
		change->text = lua_tolstring(L, -1, &change->len);
		name_draft(L, change, number);
	} else {
		lua_pushboolean(L, true);
		lua_setfield(L, REMOVED_PATHS, change->path);
	}
	lua_settop(L, top);
}

static int write_in_place(const struct change *change)
{
	if (!change->text || change->draft)
		return 0;
	return write_file(change->path, O_TRUNC, change);
}

static int write_draft(const struct change *change)
{
	if (!change->draft)
		return 0;
	return write_file(change->draft, O_EXCL, change);
}

static int rename_draft(const struct change *change)
{
	if (rename(change->draft, change->path) == 0)
		return 0;
	if (errno != EBUSY)
		return errno;
	/* The file is a mount point, as when it alone is mounted into a container. */
	(void)unlink(change->draft);
	return write_file(change->path, O_TRUNC, change);
}

static int publish(const struct change *change)
{
	if (change->draft)
		return rename_draft(change);
	if (!change->text && unlink(change->path) != 0 && errno != ENOENT)
		return errno;
	return 0;
}

/* Returns the first change for which the step fails, and leaves the cause in `error`. */
static const struct change *run_step(int (*step)(const struct change *), const struct change *changes, size_t count,
                                     int *error)
{
	for (size_t i = 0; i < count; i++) {
		*error = step(&changes[i]);
		if (*error != 0)
			return &changes[i];
	}
	return NULL;
}

/* Signals wait while drafts exist, because they would end the process without removing those. */
static const struct change *replace_with_drafts(const struct change *changes, size_t count, int *error)
{
	sigset_t all, before;
	sigfillset(&all);
	(void)pthread_sigmask(SIG_BLOCK, &all, &before);
	const struct change *failed = run_step(write_draft, changes, count, error);
	if (!failed)
		failed = run_step(publish, changes, count, error);
	for (size_t i = 0; failed && i < count; i++) {
		if (changes[i].draft)
			(void)unlink(changes[i].draft);
	}
	(void)pthread_sigmask(SIG_SETMASK, &before, NULL);
	return failed;
}

/* replace{ { path =, text = }, ... } writes all texts beside their files, and only then renames them, in order. A
 * change without a text removes its file at its turn. Returns true, or nil and the problem. */
static int replace(lua_State *L)
{
	luaL_checktype(L, CHANGES, LUA_TTABLE);
	lua_settop(L, CHANGES);
	lua_newtable(L);
	lua_newtable(L);
	const size_t count = lua_rawlen(L, CHANGES);
	struct change *changes = lua_newuserdatauv(L, count * sizeof(*changes), 0);
	for (size_t i = 0; i < count; i++)
		read_change(L, &changes[i], (lua_Integer)i + 1);
	int error = 0;
	const struct change *failed = run_step(write_in_place, changes, count, &error);
	if (!failed)
		failed = replace_with_drafts(changes, count, &error);
	if (failed) {
		errno = error;
		return luaL_fileresult(L, 0, failed->path);
	}
	lua_pushboolean(L, true);
	return 1;
}

int cli_open_replace(lua_State *L)
{
	lua_pushcfunction(L, replace);
	return 1;
}
