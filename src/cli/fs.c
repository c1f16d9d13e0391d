/* veena.fs: resolve, create, find and remove paths with the C library. A failure returns nil and the problem. */
#include <ftw.h>
#include <glob.h>
#include <lauxlib.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/cli.h"

#define OPEN_DIRECTORIES_MAX 16

/* Returns a path that the C library has allocated, or the error about `name`. */
static int return_allocated(lua_State *L, char *path, const char *name)
{
	if (!path)
		return luaL_fileresult(L, 0, name);
	lua_pushstring(L, path);
	free(path);
	return 1;
}

/* current() -> the working directory. It keeps the links by which the user has reached it, as `pwd` does. */
static int fs_current(lua_State *L)
{
	return return_allocated(L, get_current_dir_name(), "the working directory");
}

/* resolve(path) -> the absolute path, without links. */
static int fs_resolve(lua_State *L)
{
	const char *path = luaL_checkstring(L, 1);
	return return_allocated(L, realpath(path, NULL), path);
}

/* Copies the first argument for a function that changes it. */
static char *copy_path(lua_State *L)
{
	size_t len;
	const char *path = luaL_checklstring(L, 1, &len);
	return memcpy(lua_newuserdatauv(L, len + 1, 0), path, len + 1);
}

/* make_directory(path, is_private) creates it and its parents. Its failure shows when a file is written there. */
static int fs_make_directory(lua_State *L)
{
	const mode_t mode = lua_toboolean(L, 2) ? 0700 : 0777;
	char *path = copy_path(L);
	for (char *slash = strchr(path, '/'); slash; slash = strchr(slash + 1, '/')) {
		*slash = '\0';
		(void)mkdir(path, 0777);
		*slash = '/';
	}
	(void)mkdir(path, mode);
	return 0;
}

/* make_temporary_file(template, suffix_length) -> the path of a new private file. XXXXXX precedes the suffix. */
static int fs_make_temporary_file(lua_State *L)
{
	const int suffix_length = (int)luaL_checkinteger(L, 2);
	char *path = copy_path(L);
	const int fd = mkstemps(path, suffix_length);
	if (fd < 0)
		return luaL_fileresult(L, 0, NULL);
	close(fd);
	lua_pushstring(L, path);
	return 1;
}

/* make_temporary_directory(template) -> the path of a new private directory. The template ends with XXXXXX. */
static int fs_make_temporary_directory(lua_State *L)
{
	char *path = copy_path(L);
	if (!mkdtemp(path))
		return luaL_fileresult(L, 0, NULL);
	lua_pushstring(L, path);
	return 1;
}

static int remove_entry(const char *path, const struct stat *st, int type, struct FTW *position)
{
	(void)st;
	(void)type;
	(void)position;
	(void)remove(path);
	return 0;
}

/* remove_tree(path) removes as much of it as it can, and follows no link. */
static int fs_remove_tree(lua_State *L)
{
	(void)nftw(luaL_checkstring(L, 1), remove_entry, OPEN_DIRECTORIES_MAX, FTW_DEPTH | FTW_PHYS);
	return 0;
}

/* glob(pattern) -> the sorted paths that match. Those of directories end with a slash. */
static int fs_glob(lua_State *L)
{
	glob_t found = { 0 };
	const size_t count = glob(luaL_checkstring(L, 1), GLOB_MARK, NULL, &found) == 0 ? found.gl_pathc : 0;
	lua_newtable(L);
	for (size_t i = 0; i < count; i++) {
		lua_pushstring(L, found.gl_pathv[i]);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	globfree(&found);
	return 1;
}

int cli_open_fs(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "current", fs_current },
		{ "resolve", fs_resolve },
		{ "make_directory", fs_make_directory },
		{ "make_temporary_file", fs_make_temporary_file },
		{ "make_temporary_directory", fs_make_temporary_directory },
		{ "remove_tree", fs_remove_tree },
		{ "glob", fs_glob },
		{ NULL, NULL },
	};
	luaL_newlib(L, functions);
	return 1;
}
