/* veena.directory: list a directory, and read its policy modules with the code that serves --policy-dir. */
#include <dirent.h>
#include <lauxlib.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "cli/cli.h"
#include "control/policy/policy.h"
#include "sandbox/lua_value.h"

/* exists(path) returns true for a directory, or a link to one. */
static int exists(lua_State *L)
{
	struct stat st;
	lua_pushboolean(L, stat(luaL_checkstring(L, 1), &st) == 0 && S_ISDIR(st.st_mode));
	return 1;
}

static int is_visible(const struct dirent *e)
{
	return e->d_name[0] != '.';
}

static int compare_names(const struct dirent **a, const struct dirent **b)
{
	return strcmp((*a)->d_name, (*b)->d_name);
}

/* list(path) returns the sorted names that do not start with a dot, or nil and the problem. */
static int list(lua_State *L)
{
	const char *path = luaL_checkstring(L, 1);
	struct dirent **entries;
	const int count = scandir(path, &entries, is_visible, compare_names);
	if (count < 0)
		return luaL_fileresult(L, 0, path);
	lua_createtable(L, count, 0);
	for (int i = 0; i < count; i++) {
		lua_pushstring(L, entries[i]->d_name);
		lua_rawseti(L, -2, i + 1);
		free(entries[i]);
	}
	free(entries);
	return 1;
}

/* Appends to the list on top of the stack. */
static void add_problem(void *state, const char *file, enum policy_skip reason)
{
	lua_State *L = state;
	if (reason == POLICY_SKIP_UNREADABLE)
		lua_pushfstring(L, "lib/%s is not a readable text file of at most %d KiB", file,
		                (int)(POLICY_SOURCE_MAX >> 10));
	else
		lua_pushfstring(L, "lib has more than %d modules", POLICY_MODULES_MAX);
	lua_rawseti(L, -2, (lua_Integer)lua_rawlen(L, -2) + 1);
}

/* read_lib(path) returns the sources in PATH/lib by module name, and a list of problems with the other modules. */
static int read_lib(lua_State *L)
{
	const char *path = luaL_checkstring(L, 1);
	struct arena arena = { 0 };
	lua_newtable(L);
	lua_newtable(L);
	const struct str_map modules = policy_scan_lib(path, &arena, add_problem, L);
	for (size_t i = 0; i < modules.count; i++) {
		lua_push_str(L, modules.items[i].key);
		lua_push_str(L, modules.items[i].value);
		lua_rawset(L, -4);
	}
	arena_fini(&arena);
	return 2;
}

static int is_module_name(lua_State *L)
{
	lua_pushboolean(L, rule_policy_module(str_of(luaL_checkstring(L, 1))));
	return 1;
}

/* replaces_built_in(name) returns true if built-in code may load a module of that name. */
static int replaces_built_in(lua_State *L)
{
	lua_pushboolean(L, policy_shipped_module(str_of(luaL_checkstring(L, 1))).p != NULL);
	return 1;
}

int cli_open_directory(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "exists", exists },
		{ "list", list },
		{ "read_lib", read_lib },
		{ "is_module_name", is_module_name },
		{ "replaces_built_in", replaces_built_in },
		{ NULL, NULL },
	};
	luaL_newlib(L, functions);
	lua_set_integer(L, "MODULES_MAX", POLICY_MODULES_MAX);
	return 1;
}
