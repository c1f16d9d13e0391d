/* veena.edit: lines typed at a terminal, by libedit; and Ctrl-C, which stops a call and not the session.
 *
 *   edit.open(history_file)           before the first read
 *   edit.read(prompt, complete)       -> text | nil, "interrupted" | nil, "end"
 *       the text has several lines if it was pasted or recalled
 *       complete(text before the cursor) -> text to insert, text to list the candidates or nil
 *   edit.set_aside()                  keeps the input that is waiting for the next reads, so that a question skips it
 *   edit.drop_aside()                 -> the rest of that input, which no read will return
 *   edit.remember(text)               one entry of the history, lines and all
 *   edit.call(f, ...)                 pcall(f, ...) that Ctrl-C ends with an error {interrupted = true}
 *
 * Between calls Ctrl-C drops the line at hand. The signal only sets a flag: a hook looks at it while Lua runs,
 * libcurl's progress and the sleeps look while they wait. */
#include <errno.h>
#include <histedit.h>
#include <lauxlib.h>
#include <locale.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>
#include <wchar.h>

#include "base/buf.h"
#include "cli/cli.h"

#define HISTORY_ENTRIES 1000
#define HOOK_INSTRUCTIONS 1000
#define PROMPT_MAX 64
#define PATH_MAX_LEN 4096

/* In bracketed paste mode, the terminal sends pasted text between PASTE_BEGIN and PASTE_END. */
#define PASTE_MODE_ON "\033[?2004h"
#define PASTE_MODE_OFF "\033[?2004l"
#define PASTE_GAP_MS 100 /* A long paste arrives in pieces. It has ended after a pause of this length. */
#define PASTE_BEGIN "\033[200~"
#define PASTE_END L"\033[201~"

/* One session for the process. */
static struct {
	EditLine *el;
	History *history;
	lua_State *L; /* while reading: complete stands at stack index `complete` */
	int complete;
	char prompt[PROMPT_MAX];
	char path[PATH_MAX_LEN];
} edit;

static volatile sig_atomic_t interrupted;
static volatile sig_atomic_t is_calling;

bool cli_is_interrupted(void)
{
	return is_calling && interrupted;
}

static void on_interrupt(int number)
{
	(void)number;
	interrupted = 1;
}

/* Without SA_RESTART: a read, a poll or a sleep ends. */
static void catch_interrupt(void)
{
	struct sigaction act = { .sa_handler = on_interrupt };

	sigemptyset(&act.sa_mask);
	(void)sigaction(SIGINT, &act, NULL); /* fails only on a wrong number */
}

/* Returns false after Ctrl-C. SIGINT stays blocked until ppoll waits, so it cannot arrive just after the check. */
static bool await_input(void)
{
	struct pollfd input = { .fd = STDIN_FILENO, .events = POLLIN };
	sigset_t blocked, before;

	sigemptyset(&blocked);
	sigaddset(&blocked, SIGINT);
	(void)pthread_sigmask(SIG_BLOCK, &blocked, &before);
	while (!interrupted && ppoll(&input, 1, NULL, &before) < 0 && errno == EINTR)
		continue;
	(void)pthread_sigmask(SIG_SETMASK, &before, NULL);
	return !interrupted;
}

static struct buf aside;  /* input that was taken from the terminal before a question */
static size_t aside_read; /* how much of it the editor has read */

static ssize_t read_byte(char *byte)
{
	if (aside_read < aside.len) {
		*byte = (char)aside.data[aside_read++];
		return 1;
	}
	if (await_input())
		return read(STDIN_FILENO, byte, 1);
	errno = EINTR;
	return -1;
}

/* Replaces libedit's reader, which notices Ctrl-C only if the signal interrupts its read. */
static int read_character(EditLine *el, wchar_t *out)
{
	mbstate_t state = { 0 };
	char byte;

	(void)el;
	*out = L'\0';
	for (;;) {
		const ssize_t n = read_byte(&byte);

		if (n <= 0)
			return (int)n;
		size_t len = mbrtowc(out, &byte, 1, &state);

		if (len == (size_t)-1) { /* Skip an invalid sequence. This byte may begin the next character. */
			state = (mbstate_t){ 0 };
			len = mbrtowc(out, &byte, 1, &state);
		}
		if (len <= 1)
			return 1;
	}
}

/* ---- completion ---- */

static char *prompt_of(EditLine *el)
{
	(void)el;
	return edit.prompt;
}

/* A tab indents at the start of a line. At an empty prompt it lists the functions, unless more input is waiting: a
 * terminal without bracketed paste sends pasted text as keys. */
static bool is_indentation(const LineInfo *li)
{
	struct pollfd input = { .fd = STDIN_FILENO, .events = POLLIN };

	for (const char *at = li->cursor; at > li->buffer && at[-1] != '\n'; at--) {
		if (at[-1] != ' ' && at[-1] != '\t')
			return false;
	}
	return li->cursor > li->buffer || strstr(edit.prompt, ">> ") || aside_read < aside.len ||
	       poll(&input, 1, 0) == 1;
}

static unsigned char on_tab(EditLine *el, int ch)
{
	const LineInfo *li = el_line(el);
	lua_State *L = edit.L;
	unsigned char result = CC_ERROR;

	(void)ch;
	if (is_indentation(li))
		return el_insertstr(el, "\t") == 0 ? CC_REFRESH : CC_ERROR;
	lua_pushvalue(L, edit.complete);
	lua_pushlstring(L, li->buffer, (size_t)(li->cursor - li->buffer));
	/* It asks the cluster, and may wait. A Ctrl-C meanwhile drops the line, as one at the prompt does. */
	is_calling = 1;
	const int status = lua_pcall(L, 1, 2, 0);

	is_calling = 0;
	if (status != LUA_OK || interrupted) {
		lua_pop(L, status == LUA_OK ? 2 : 1);
		return interrupted ? CC_EOF : CC_ERROR;
	}
	const char *insert = lua_tostring(L, -2);

	if (insert && *insert) {
		result = el_insertstr(el, insert) == 0 ? CC_REFRESH : CC_ERROR;
	} else if (lua_isstring(L, -1)) {
		printf("\n%s\n", lua_tostring(L, -1));
		fflush(stdout);
		result = CC_REDISPLAY;
	}
	lua_pop(L, 2);
	return result;
}

/* ---- pasting ---- */

/* Inserts the pasted text as it is, so that its tabs complete nothing and its line breaks run nothing. */
static unsigned char on_paste(EditLine *el, int ch)
{
	size_t matched = 0; /* characters of PASTE_END */
	wchar_t c, previous = 0;

	(void)ch;
	while (PASTE_END[matched]) {
		if (el_wgetc(el, &c) != 1)
			return CC_EOF;
		if (c != PASTE_END[matched]) {
			for (size_t i = 0; i < matched; i++)
				(void)el_winsertstr(el, (const wchar_t[]){ PASTE_END[i], 0 });
			matched = 0;
		}
		if (c == PASTE_END[matched])
			matched++;
		else if (c != L'\n' || previous != L'\r')
			(void)el_winsertstr(el, (const wchar_t[]){ c == L'\r' ? L'\n' : c, 0 });
		previous = c;
	}
	return CC_REFRESH;
}

/* In canonical mode, the terminal would hold back a last line without its line break, and put it before the answer. */
static int edit_set_aside(lua_State *L)
{
	struct pollfd input = { .fd = STDIN_FILENO, .events = POLLIN };
	struct termios before;

	(void)L;
	if (tcgetattr(STDIN_FILENO, &before) != 0)
		return 0;
	struct termios raw = before;

	raw.c_lflag &= (tcflag_t)~ICANON;
	raw.c_cc[VMIN] = 1;
	raw.c_cc[VTIME] = 0;
	(void)tcsetattr(STDIN_FILENO, TCSANOW, &raw);
	while (poll(&input, 1, PASTE_GAP_MS) == 1) {
		const ssize_t n = read(STDIN_FILENO, buf_reserve(&aside, BUFSIZ), BUFSIZ);

		if (n <= 0)
			break;
		buf_advance(&aside, (size_t)n);
	}
	(void)tcsetattr(STDIN_FILENO, TCSANOW, &before);
	return 0;
}

static int edit_drop_aside(lua_State *L)
{
	lua_pushlstring(L, aside.len ? (const char *)aside.data + aside_read : "", aside.len - aside_read);
	buf_clear(&aside);
	aside_read = 0;
	return 1;
}

/* The mode is on only at the prompt, because a pager or a question would get the brackets as input. */
static void set_paste_mode(const char *sequence)
{
	const char *terminal = getenv("TERM");

	if (terminal && strcmp(terminal, "dumb") != 0) {
		fputs(sequence, stdout);
		fflush(stdout);
	}
}

/* ---- the session ---- */

/* el_end discards the input that waits on the terminal, which after `quit` belongs to the shell. It leaves the terminal
 * alone once editing is off, and el_gets has already restored the modes. */
static void end_editor(void)
{
	el_set(edit.el, EL_EDITMODE, 0);
	el_end(edit.el);
}

static int edit_gc(lua_State *L)
{
	(void)L;
	if (edit.history)
		history_end(edit.history);
	if (edit.el)
		end_editor();
	buf_fini(&aside);
	edit.history = NULL;
	edit.el = NULL;
	return 0;
}

static int edit_open(lua_State *L)
{
	const char *path = luaL_optstring(L, 1, "");
	HistEvent ev;

	if (edit.el)
		return 0;
	/* In the C locale, libedit silently drops every non-ASCII character. The API takes UTF-8. */
	if (!setlocale(LC_CTYPE, "C.UTF-8"))
		(void)setlocale(LC_CTYPE, "");
	edit.el = el_init("veena", stdin, stdout, stderr);
	edit.history = history_init();
	if (!edit.el || !edit.history)
		return luaL_error(L, "cannot initialise the line editor");
	snprintf(edit.path, sizeof(edit.path), "%s", path);
	(void)history(edit.history, &ev, H_SETSIZE, HISTORY_ENTRIES);
	(void)history(edit.history, &ev, H_SETUNIQUE, 1);
	if (edit.path[0])
		(void)history(edit.history, &ev, H_LOAD, edit.path); /* the first session has none */
	el_set(edit.el, EL_PROMPT, prompt_of);
	el_set(edit.el, EL_EDITOR, "emacs");
	el_set(edit.el, EL_HIST, history, edit.history);
	el_set(edit.el, EL_ADDFN, "veena-complete", "completes a name", on_tab);
	el_set(edit.el, EL_BIND, "^I", "veena-complete", NULL);
	el_set(edit.el, EL_ADDFN, "veena-paste", "inserts pasted text", on_paste);
	el_set(edit.el, EL_BIND, PASTE_BEGIN, "veena-paste", NULL);
	el_set(edit.el, EL_BIND, "^R", "em-inc-search-prev", NULL);
	el_set(edit.el, EL_SIGNAL, 0);
	el_set(edit.el, EL_GETCFN, read_character);
	catch_interrupt();
	lua_newuserdatauv(L, 0, 0); /* its end is the session's */
	lua_createtable(L, 0, 1);
	lua_pushcfunction(L, edit_gc);
	lua_setfield(L, -2, "__gc");
	lua_setmetatable(L, -2);
	lua_setfield(L, LUA_REGISTRYINDEX, "veena.edit.session");
	return 0;
}

static int edit_read(lua_State *L)
{
	int count = 0;

	snprintf(edit.prompt, sizeof(edit.prompt), "%s", luaL_checkstring(L, 1));
	luaL_checktype(L, 2, LUA_TFUNCTION);
	if (!edit.el)
		return luaL_error(L, "edit.open comes first");
	edit.L = L;
	edit.complete = 2;
	interrupted = 0;
	errno = 0;
	set_paste_mode(PASTE_MODE_ON);
	const char *line = el_gets(edit.el, &count);

	set_paste_mode(PASTE_MODE_OFF);
	if (line && count > 0 && !interrupted) {
		const size_t len = strlen(line);

		lua_pushlstring(L, line, len > 0 && line[len - 1] == '\n' ? len - 1 : len);
		return 1;
	}
	lua_pushnil(L);
	if (interrupted) {
		fputc('\n', stdout);
		el_reset(edit.el);
		lua_pushliteral(L, "interrupted");
	} else {
		lua_pushliteral(L, "end");
	}
	interrupted = 0;
	return 2;
}

static int edit_remember(lua_State *L)
{
	HistEvent ev;

	if (!edit.history)
		return 0;
	(void)history(edit.history, &ev, H_ENTER, luaL_checkstring(L, 1));
	/* At once: a session may end with its terminal. That it cannot be kept is no reason to complain. */
	if (edit.path[0])
		(void)history(edit.history, &ev, H_SAVE, edit.path);
	return 0;
}

/* ---- calls that Ctrl-C ends ---- */

static int raise_interrupted(lua_State *L)
{
	/* Restart the count, so that the hook does not also interrupt the cleanup that follows. */
	lua_sethook(L, lua_gethook(L), lua_gethookmask(L), lua_gethookcount(L));
	lua_createtable(L, 0, 1);
	lua_pushboolean(L, 1);
	lua_setfield(L, -2, "interrupted");
	return lua_error(L);
}

int cli_raise_if_interrupted(lua_State *L)
{
	return cli_is_interrupted() ? raise_interrupted(L) : 0;
}

static void on_hook(lua_State *L, lua_Debug *ar)
{
	(void)ar;
	(void)cli_raise_if_interrupted(L);
}

static int edit_call(lua_State *L)
{
	const int before = is_calling;

	luaL_checkany(L, 1);
	interrupted = 0;
	is_calling = 1;
	lua_sethook(L, on_hook, LUA_MASKCOUNT, HOOK_INSTRUCTIONS);
	const int status = lua_pcall(L, lua_gettop(L) - 1, LUA_MULTRET, 0);

	is_calling = before;
	interrupted = 0;
	if (!is_calling)
		lua_sethook(L, NULL, 0, 0);
	lua_pushboolean(L, status == LUA_OK);
	lua_insert(L, 1);
	return lua_gettop(L);
}

int cli_open_edit(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "open", edit_open }, { "read", edit_read },           { "remember", edit_remember },
		{ "call", edit_call }, { "set_aside", edit_set_aside }, { "drop_aside", edit_drop_aside },
		{ NULL, NULL },
	};

	luaL_newlib(L, functions);
	return 1;
}
