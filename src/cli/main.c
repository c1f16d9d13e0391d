/* The `veena` command: makes a Lua state, lets `require "veena.x"` find the embedded lua/x.lua, runs
 * lua/shell/main.lua with the arguments, and exits with what it returns. */
#include <lauxlib.h>
#include <lualib.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/embed.h"
#include "cli/cli.h"
#include "cli/pid1.h"
#include "cli/progress.h"
#include "model/topic_options.h"
#include "service/errors.h"
#include "trial/spec.h"

#define EXIT_FAILED 1

static const struct embedded_file *find_embedded(const char *name)
{
	return embedded_find(embedded_files, embedded_file_count, name);
}

/* Lua rejects bytecode from another kind of machine, as after some cross builds. The source is compiled then. */
static int load_embedded(lua_State *L, const struct embedded_file *f)
{
	const struct embedded_file *compiled = embedded_find(embedded_bytecode, embedded_bytecode_count, f->name);
	if (compiled) {
		if (luaL_loadbufferx(L, compiled->data, compiled->len, f->name, "b") == LUA_OK)
			return LUA_OK;
		lua_pop(L, 1);
	}
	lua_pushfstring(L, "@%s", f->name);
	const int status = luaL_loadbufferx(L, f->data, f->len, lua_tostring(L, -1), "t");
	lua_remove(L, -2);
	return status;
}

/* package.searchers: veena.a.b is the embedded lua/a/b.lua. */
static int search_embedded(lua_State *L)
{
	const char *name = luaL_checkstring(L, 1);
	if (strncmp(name, "veena.", 6) != 0) {
		lua_pushnil(L);
		return 1;
	}
	luaL_gsub(L, name + 6, ".", "/");
	lua_pushfstring(L, "lua/%s.lua", lua_tostring(L, -1));
	const struct embedded_file *f = find_embedded(lua_tostring(L, -1));
	if (!f) {
		lua_pushfstring(L, "no embedded file '%s'", lua_tostring(L, -1));
		return 1;
	}
	if (load_embedded(L, f) != LUA_OK)
		return lua_error(L);
	lua_pushstring(L, f->name);
	return 2;
}

static void add_searcher(lua_State *L)
{
	lua_getglobal(L, "package");
	lua_getfield(L, -1, "searchers");
	/* Second, behind package.preload: what the binary carries wins over files of the same name. */
	for (lua_Integer i = (lua_Integer)lua_rawlen(L, -1); i >= 2; i--) {
		lua_rawgeti(L, -1, i);
		lua_rawseti(L, -2, i + 1);
	}
	lua_pushcfunction(L, search_embedded);
	lua_rawseti(L, -2, 2);
	lua_pop(L, 2);
}

static void preload(lua_State *L, const char *name, lua_CFunction open)
{
	luaL_getsubtable(L, LUA_REGISTRYINDEX, LUA_PRELOAD_TABLE);
	lua_pushcfunction(L, open);
	lua_setfield(L, -2, name);
	lua_pop(L, 1);
}

/* require "veena.version" is a text. */
static int open_version(lua_State *L)
{
	lua_pushstring(L, embedded_version);
	return 1;
}

/* require "veena.program" is this program's own path: what is installed with it is found from there. */
static int open_program(lua_State *L)
{
	char path[4096];
	const ssize_t n = readlink("/proc/self/exe", path, sizeof(path));
	lua_pushlstring(L, path, n > 0 ? (size_t)n : 0);
	return 1;
}

/* require "veena.codes" is the daemon's own table of error codes: a list of {status, code, meaning}. */
static int open_codes(lua_State *L)
{
	lua_createtable(L, (int)svc_code_count, 0);
	for (size_t i = 0; i < svc_code_count; i++) {
		lua_createtable(L, 0, 3);
		lua_pushinteger(L, svc_codes[i].status);
		lua_setfield(L, -2, "status");
		lua_pushstring(L, svc_codes[i].word);
		lua_setfield(L, -2, "code");
		lua_pushstring(L, svc_codes[i].meaning);
		lua_setfield(L, -2, "meaning");
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	return 1;
}

/* require "veena.pages" maps the path of each page of the manual, such as "docs/install.md", to its Markdown. */
static int open_pages(lua_State *L)
{
	lua_createtable(L, 0, (int)embedded_manual_count);
	for (size_t i = 0; i < embedded_manual_count; i++) {
		lua_pushlstring(L, embedded_manual[i].data, embedded_manual[i].len);
		lua_setfield(L, -2, embedded_manual[i].name);
	}
	return 1;
}

/* require "veena.topic_options" is TOPIC_OPTION_MAP: a list of {name, default, help}. */
static void set_option_value(lua_State *L, const struct topic_option_info *info, const char *key, int64_t value)
{
	if (info->is_bool)
		lua_pushboolean(L, value != 0);
	else
		lua_pushinteger(L, value);
	lua_setfield(L, -2, key);
}

/* require "veena.topic_options" is TOPIC_OPTION_MAP: a list of {name, help, since, default, min, max}. */
static int open_topic_options(lua_State *L)
{
	lua_newtable(L);
	for (int i = 0; i < TOPIC_OPTION_COUNT; i++) {
		const struct topic_option_info *info = &topic_options[i];
		lua_newtable(L);
		lua_pushstring(L, info->name);
		lua_setfield(L, -2, "name");
		lua_pushstring(L, info->help);
		lua_setfield(L, -2, "help");
		lua_pushinteger(L, info->since);
		lua_setfield(L, -2, "since");
		set_option_value(L, info, "default", info->initial);
		set_option_value(L, info, "min", info->min);
		set_option_value(L, info, "max", info->max);
		lua_rawseti(L, -2, i + 1);
	}
	return 1;
}

static int poll_user(lua_State *L)
{
	progress_tick();
	return cli_raise_if_interrupted(L);
}

struct arguments {
	int argc;
	char **argv;
};

static int run_main(lua_State *L)
{
	const struct arguments *a = lua_touserdata(L, 1);
	luaL_openlibs(L);
	add_searcher(L);
	spec_set_poll(L, poll_user);
	preload(L, "veena.http", cli_open_http);
	preload(L, "veena.json", cli_open_json);
	preload(L, "veena.term", cli_open_term);
	preload(L, "veena.columns", cli_open_columns);
	preload(L, "veena.strings", cli_open_strings);
	preload(L, "veena.edit", cli_open_edit);
	preload(L, "veena.offline", cli_open_offline);
	preload(L, "veena.process", cli_open_process);
	preload(L, "veena.forks", cli_open_forks);
	preload(L, "veena.tls", cli_open_tls);
	preload(L, "veena.progress", cli_open_progress);
	preload(L, "veena.secrets", cli_open_secrets);
	preload(L, "veena.rules", cli_open_rules);
	preload(L, "veena.directory", cli_open_directory);
	preload(L, "veena.fs", cli_open_fs);
	preload(L, "veena.replace", cli_open_replace);
	preload(L, "veena.version", open_version);
	preload(L, "veena.program", open_program);
	preload(L, "veena.spec", luaopen_veena_spec);
	preload(L, "veena.codes", open_codes);
	preload(L, "veena.pages", open_pages);
	preload(L, "veena.topic_options", open_topic_options);

	const struct embedded_file *f = find_embedded("lua/shell/main.lua");
	if (!f)
		return luaL_error(L, "this binary was built without its Lua");
	if (load_embedded(L, f) != LUA_OK)
		return lua_error(L);
	lua_createtable(L, a->argc, 0);
	for (int i = 1; i < a->argc; i++) {
		lua_pushstring(L, a->argv[i]);
		lua_rawseti(L, -2, i);
	}
	lua_call(L, 1, 1);
	return 1;
}

static int with_traceback(lua_State *L)
{
	luaL_traceback(L, L, luaL_tolstring(L, 1, NULL), 1);
	return 1;
}

/* `veena topics | head` has what it wanted: that is no failure. */
static bool has_reader_left(void)
{
	struct pollfd out = { .fd = STDOUT_FILENO, .events = POLLOUT };

	return poll(&out, 1, 0) == 1 && out.revents & POLLERR;
}

int main(int argc, char **argv)
{
	if (argc == 3 && strcmp(argv[1], PID1_ARGUMENT) == 0)
		return pid1_run(argv[2]);
	signal(SIGPIPE, SIG_IGN); /* a closed pipe is an error of the write, not a death */
	lua_State *L = luaL_newstate();
	if (!L) {
		fputs("veena: out of memory\n", stderr);
		return EXIT_FAILED;
	}
	struct arguments a = { argc, argv };
	lua_pushcfunction(L, with_traceback);
	lua_pushcfunction(L, run_main);
	lua_pushlightuserdata(L, &a);
	int code = EXIT_FAILED;
	if (lua_pcall(L, 1, 1, 1) == LUA_OK)
		code = (int)lua_tointeger(L, -1);
	else
		fprintf(stderr, "veena: internal error, please report it: %s\n", lua_tostring(L, -1));
	lua_close(L);
	/* ferror: print flushes each line, and the last flush knows nothing of a line that failed. */
	if ((fflush(stdout) != 0 || ferror(stdout)) && code == 0 && !has_reader_left()) {
		fputs("veena: not all of the output could be written\n", stderr);
		code = EXIT_FAILED;
	}
	return code;
}
