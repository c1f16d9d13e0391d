#include "cli/progress.h"

#include <inttypes.h>
#include <lauxlib.h>
#include <math.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/err.h"
#include "cli/cli.h"

#define SHOWN_EVERY_MS 200
#define RATE_AFTER_MS 1000 /* before that it is a guess */

/* ---- the line ---- */

struct line {
	char *out;
	size_t len;
};

static void add(struct line *l, const char *fmt, ...) PRINTF_LIKE(2, 3);

static void add(struct line *l, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	const int n = vsnprintf(l->out + l->len, PROGRESS_TEXT - l->len, fmt, ap);
	va_end(ap);
	l->len += n < 0 ? 0 : (size_t)n;
	if (l->len >= PROGRESS_TEXT)
		l->len = PROGRESS_TEXT - 1;
}

static void add_bytes(struct line *l, double bytes)
{
	static const char *const units[] = { "B", "KiB", "MiB", "GiB", "TiB" };
	size_t unit = 0;
	while (bytes >= 1024 && unit + 1 < sizeof(units) / sizeof(units[0])) {
		bytes /= 1024;
		unit++;
	}
	add(l, unit ? "%.1f %s" : "%.0f %s", bytes, units[unit]);
}

static void add_time(struct line *l, uint64_t s)
{
	if (s < 60)
		add(l, "%" PRIu64 "s", s);
	else if (s < 3600)
		add(l, "%" PRIu64 "m %" PRIu64 "s", s / 60, s % 60);
	else
		add(l, "%" PRIu64 "h %" PRIu64 "m", s / 3600, s % 3600 / 60);
}

static void add_amount(struct line *l, const struct progress *p)
{
	const bool is_bytes = strcmp(p->unit, "B") == 0;
	const uint64_t done = p->all && p->done > p->all ? p->all : p->done;
	if (p->all && (is_bytes || !p->unit[0]))
		add(l, "%d%%", (int)((double)done * 100 / (double)p->all));
	else if (!is_bytes)
		add(l, "%" PRIu64, done);
	if (is_bytes && p->all)
		add(l, " of ");
	if (is_bytes)
		add_bytes(l, (double)(p->all ? p->all : done));
	else if (p->unit[0] && p->all)
		add(l, " of %" PRIu64, p->all);
	if (!is_bytes && p->unit[0])
		add(l, " %s", p->unit);
}

static void add_speed(struct line *l, const struct progress *p)
{
	if (p->elapsed_ms < RATE_AFTER_MS || p->done == 0)
		return;
	const double per_s = (double)p->done * 1000 / (double)p->elapsed_ms;
	if (strcmp(p->unit, "B") == 0) {
		add(l, ", ");
		add_bytes(l, per_s);
		add(l, "/s");
	} else if (p->unit[0]) {
		add(l, per_s >= 1 ? ", %.0f/s" : ", %.1f/min", per_s >= 1 ? per_s : per_s * 60);
	}
	if (p->all > p->done) {
		add(l, ", ");
		add_time(l, (uint64_t)ceil((double)(p->all - p->done) / per_s));
		add(l, " left");
	}
}

const char *progress_text(char out[PROGRESS_TEXT], const struct progress *p)
{
	struct line l = { .out = out };
	if (!p->unit[0] && p->all == 0 && p->done == 0) {
		add(&l, "%.80s...", p->what);
		if (p->elapsed_ms >= RATE_AFTER_MS) {
			add(&l, " ");
			add_time(&l, p->elapsed_ms / 1000);
		}
		return out;
	}
	add(&l, "%.80s: ", p->what);
	add_amount(&l, p);
	add_speed(&l, p);
	return out;
}

/* ---- on the terminal ---- */

static const char wipe[] = "\r\033[K";
static struct progress now;
static bool is_shown, has_line, has_handler;
static uint64_t begun_ms, next_ms;

/* The signal still ends the process at once, whatever it is doing. */
static void wipe_and_die(int number)
{
	(void)!write(STDERR_FILENO, wipe, sizeof(wipe) - 1);
	(void)raise(number);
}

/* The REPL and the offline commands handle Ctrl-C themselves, and then end the line in the usual way. */
static void wipe_on_interrupt(void)
{
	const struct sigaction action = { .sa_handler = wipe_and_die, .sa_flags = (int)SA_RESETHAND };
	struct sigaction before;
	if (!has_handler && sigaction(SIGINT, NULL, &before) == 0 && before.sa_handler == SIG_DFL)
		has_handler = sigaction(SIGINT, &action, NULL) == 0;
}

static void clear_line(void)
{
	if (has_line)
		fputs(wipe, stderr);
	if (has_handler)
		(void)signal(SIGINT, SIG_DFL);
	has_line = has_handler = false;
	next_ms = 0;
}

void progress_begin(const char *what, const char *unit)
{
	clear_line();
	now = (struct progress){ .what = what, .unit = unit };
	is_shown = isatty(STDERR_FILENO);
	begun_ms = clock_mono_ms();
}

void progress_show(uint64_t done, uint64_t all)
{
	now.done = done;
	now.all = all;
	if (!is_shown || clock_mono_ms() < next_ms)
		return;
	char text[PROGRESS_TEXT];
	now.elapsed_ms = clock_mono_ms() - begun_ms;
	next_ms = clock_mono_ms() + SHOWN_EVERY_MS;
	wipe_on_interrupt();
	has_line = true;
	fprintf(stderr, "\r%s\033[K", progress_text(text, &now));
}

void progress_tick(void)
{
	if (is_shown && (has_line || clock_mono_ms() - begun_ms >= RATE_AFTER_MS))
		progress_show(now.done, now.all);
}

void progress_end(void)
{
	clear_line();
	is_shown = false;
}

/* ---- Lua ---- */

static uint64_t count_of(lua_State *L, int arg)
{
	const lua_Number n = luaL_optnumber(L, arg, 0);
	return n > 0 ? (uint64_t)n : 0;
}

/* Between two calls the words live here. */
static int lua_begin(lua_State *L)
{
	static char what[81], unit[33];
	snprintf(what, sizeof(what), "%s", luaL_checkstring(L, 1));
	snprintf(unit, sizeof(unit), "%s", luaL_optstring(L, 2, ""));
	progress_begin(what, unit);
	return 0;
}

static int lua_show(lua_State *L)
{
	progress_show(count_of(L, 1), count_of(L, 2));
	return 0;
}

/* Makes space for a message. The next update shows the line again. */
static int lua_clear(lua_State *L)
{
	(void)L;
	clear_line();
	return 0;
}

static int lua_finish(lua_State *L)
{
	(void)L;
	progress_end();
	return 0;
}

static int lua_text(lua_State *L)
{
	char text[PROGRESS_TEXT];
	const struct progress p = { .what = luaL_checkstring(L, 1),
		                    .unit = luaL_checkstring(L, 2),
		                    .done = count_of(L, 3),
		                    .all = count_of(L, 4),
		                    .elapsed_ms = count_of(L, 5) };
	lua_pushstring(L, progress_text(text, &p));
	return 1;
}

int cli_open_progress(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "begin", lua_begin }, { "show", lua_show },   { "finish", lua_finish },
		{ "text", lua_text },   { "clear", lua_clear }, { NULL, NULL },
	};
	luaL_newlib(L, functions);
	return 1;
}
