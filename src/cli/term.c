#include <errno.h>
#include <fcntl.h>
#include <lauxlib.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/units.h"
#include "cli/cli.h"

#define WIDTH_DEFAULT 100
#define SECRET_MAX 1024
#define PEEK_MAX 200

static int descriptor(lua_State *L, int arg)
{
	static const char *const names[] = { "stdin", "stdout", "stderr", NULL };
	return luaL_checkoption(L, arg, "stdout", names);
}

/* is_terminal("stdin" | "stdout" | "stderr") */
static int term_is_terminal(lua_State *L)
{
	lua_pushboolean(L, isatty(descriptor(L, 1)));
	return 1;
}

/* has_input() -> whether standard input can be read without waiting. Nothing is consumed. */
static int term_has_input(lua_State *L)
{
	struct pollfd input = { .fd = STDIN_FILENO, .events = POLLIN };
	lua_pushboolean(L, poll(&input, 1, 0) > 0);
	return 1;
}

/* peek_line(file) -> the start of the file's next line, as far as it has arrived. It stays to be read. */
static int term_peek_line(lua_State *L)
{
	const luaL_Stream *stream = luaL_checkudata(L, 1, LUA_FILEHANDLE);
	const int fd = stream->closef ? fileno(stream->f) : -1, flags = fcntl(fd, F_GETFL);
	char line[PEEK_MAX];
	size_t len = 0;
	if (flags >= 0 && fcntl(fd, F_SETFL, flags | O_NONBLOCK) == 0) {
		for (int c = 0; c != '\n' && len < sizeof(line) && (c = getc(stream->f)) != EOF;)
			line[len++] = (char)c;
		clearerr(stream->f);
		(void)fcntl(fd, F_SETFL, flags);
	}
	for (size_t i = len; i > 0; i--)
		if (ungetc((unsigned char)line[i - 1], stream->f) == EOF)
			return luaL_error(L, "cannot look ahead in the input");
	lua_pushlstring(L, line, len);
	return 1;
}

/* width() -> columns of the terminal behind stdout, or nil when there is none. */
static int term_width(lua_State *L)
{
	struct winsize ws;
	if (!isatty(STDOUT_FILENO))
		return 0;
	const char *columns = getenv("COLUMNS");
	long width = columns ? strtol(columns, NULL, 10) : 0;
	if (width <= 0 && ioctl(STDOUT_FILENO, TIOCGWINSZ, &ws) == 0)
		width = ws.ws_col;
	lua_pushinteger(L, width > 0 ? width : WIDTH_DEFAULT);
	return 1;
}

/* height() -> lines of the terminal behind stdout, or nil when there is none. */
static int term_height(lua_State *L)
{
	struct winsize ws;
	if (!isatty(STDOUT_FILENO) || ioctl(STDOUT_FILENO, TIOCGWINSZ, &ws) != 0 || ws.ws_row == 0)
		return 0;
	lua_pushinteger(L, ws.ws_row);
	return 1;
}

/* secret(prompt) -> one line from the terminal without echo, or nil and why not. */
static int term_secret(lua_State *L)
{
	const char *prompt = luaL_checkstring(L, 1);
	struct termios before;
	if (tcgetattr(STDIN_FILENO, &before) != 0) {
		lua_pushnil(L);
		lua_pushliteral(L, "standard input is not a terminal");
		return 2;
	}
	struct termios quiet = before;
	quiet.c_lflag &= (tcflag_t)~ECHO;
	tcsetattr(STDIN_FILENO, TCSAFLUSH, &quiet);
	fputs(prompt, stderr); /* once it is quiet: some answer at once */
	fflush(stderr);
	char line[SECRET_MAX];
	const char *got = fgets(line, sizeof(line), stdin);
	tcsetattr(STDIN_FILENO, TCSAFLUSH, &before);
	fputc('\n', stderr);
	if (!got)
		return 0;
	line[strcspn(line, "\r\n")] = '\0';
	lua_pushstring(L, line);
	explicit_bzero(line, sizeof(line));
	return 1;
}

/* sleep(seconds); Ctrl-C ends it, and the command with it. */
static int term_sleep(lua_State *L)
{
	const lua_Number seconds = luaL_checknumber(L, 1);
	luaL_argcheck(L, seconds >= 0 && seconds <= 3600, 1, "must be 0 to 3600 seconds");
	struct timespec left = { .tv_sec = (time_t)seconds,
		                 .tv_nsec = (long)((seconds - (lua_Number)(time_t)seconds) * 1e9) };
	while (nanosleep(&left, &left) != 0 && errno == EINTR && !cli_is_interrupted())
		;
	return cli_raise_if_interrupted(L);
}

/* now(): Unix seconds, with a fraction. */
static int term_now(lua_State *L)
{
	lua_pushnumber(L, (lua_Number)clock_wall_ms() / 1000);
	return 1;
}

/* monotonic(): seconds from an arbitrary start, for timeouts. Setting the system clock does not affect it. */
static int term_monotonic(lua_State *L)
{
	lua_pushnumber(L, (lua_Number)clock_mono_ms() / 1000);
	return 1;
}

/* quantity(name, text) -> the integer that a typed number, duration or size means for the option `name`; or nil and
 * a description of the option's unit, if it has one. */
static int term_quantity(lua_State *L)
{
	const char *name = luaL_checkstring(L, 1);
	struct str text;
	uint64_t value;
	text.p = luaL_checklstring(L, 2, &text.len);
	if (units_parse(name, text, &value) && value <= LUA_MAXINTEGER) {
		lua_pushinteger(L, (lua_Integer)value);
		return 1;
	}
	lua_pushnil(L);
	lua_pushstring(L, units_describe(name));
	return 2;
}

/* parse_time(text, format) -> the Unix seconds of a UTC time in a format of strptime(3), or nil. */
static int term_parse_time(lua_State *L)
{
	struct tm date = { 0 };
	const char *rest = strptime(luaL_checkstring(L, 1), luaL_checkstring(L, 2), &date);
	if (rest && *rest == '\0')
		lua_pushinteger(L, timegm(&date));
	else
		lua_pushnil(L);
	return 1;
}

int cli_open_term(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "is_terminal", term_is_terminal },
		{ "has_input", term_has_input },
		{ "width", term_width },
		{ "height", term_height },
		{ "secret", term_secret },
		{ "sleep", term_sleep },
		{ "now", term_now },
		{ "monotonic", term_monotonic },
		{ "quantity", term_quantity },
		{ "parse_time", term_parse_time },
		{ "peek_line", term_peek_line },
		{ NULL, NULL },
	};
	luaL_newlib(L, functions);
	return 1;
}
