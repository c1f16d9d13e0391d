#include "sandbox/coverage.h"

#include <inttypes.h>
#include <lauxlib.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/arena.h"
#include "codec/text.h"

struct covered_file {
	struct str path, text;
	uint64_t *counts; /* by line, from 1 */
	size_t line_count;
	struct covered_file *next;
};

/* The file that a chunk's name stands for. */
struct binding {
	struct str name;
	struct covered_file *file; /* NULL: none of the user's */
	struct binding *next;
};

static struct {
	const char *output; /* NULL until counting starts */
	struct arena arena;
	struct covered_file *files;
	struct binding *sandbox_chunks, *host_chunks;
} coverage;

bool coverage_is_on(void)
{
	return coverage.output != NULL;
}

/* Consecutive lines mostly belong to the same chunk, so the one that is found moves to the front. */
static struct binding *find_binding(struct binding **list, struct str name)
{
	for (struct binding **link = list; *link; link = &(*link)->next) {
		struct binding *b = *link;
		if (!str_eq(b->name, name))
			continue;
		*link = b->next;
		b->next = *list;
		*list = b;
		return b;
	}
	return NULL;
}

static struct binding *add_binding(struct binding **list, struct str name)
{
	struct binding *b = arena_alloc(&coverage.arena, sizeof(*b));
	*b = (struct binding){ .name = arena_str(&coverage.arena, name), .next = *list };
	*list = b;
	return b;
}

void coverage_note_chunk(const char *name, struct str source)
{
	struct binding *b = find_binding(&coverage.sandbox_chunks, str_of(name));
	struct covered_file *file = coverage.files;
	while (file && !str_eq(text_without_mark(file->text), text_without_mark(source)))
		file = file->next;
	if (!b && file)
		b = add_binding(&coverage.sandbox_chunks, str_of(name));
	if (b)
		b->file = file;
}

static void count(const struct binding *b, int line)
{
	if (b && b->file && line > 0 && (size_t)line <= b->file->line_count)
		b->file->counts[line]++;
}

/* A chunk's source starts with a character that is not part of its name. */
static struct str chunk_name(lua_State *L, lua_Debug *ar)
{
	if (!lua_getinfo(L, "S", ar) || ar->srclen == 0)
		return STR_LIT("");
	return (struct str){ ar->source + 1, ar->srclen - 1 };
}

void coverage_count_line(lua_State *L, lua_Debug *ar)
{
	count(find_binding(&coverage.sandbox_chunks, chunk_name(L, ar)), ar->currentline);
}

/* A spec may test a module by requiring it as plain Lua, outside the sandbox. */
static void count_host_line(lua_State *L, lua_Debug *ar)
{
	const struct str name = chunk_name(L, ar);
	if (name.len == 0 || ar->source[0] != '@')
		return;
	struct binding *b = find_binding(&coverage.host_chunks, name);
	if (!b) {
		char path[PATH_MAX];
		b = add_binding(&coverage.host_chunks, name);
		b->file = realpath(b->name.p, path) ? coverage.files : NULL;
		while (b->file && !str_is(b->file->path, path))
			b->file = b->file->next;
	}
	count(b, ar->currentline);
}

static void write_counts(void)
{
	FILE *out = fopen(coverage.output, "a");
	if (!out)
		return;
	for (const struct covered_file *file = coverage.files; file; file = file->next) {
		for (size_t line = 1; line <= file->line_count; line++) {
			if (file->counts[line] > 0)
				fprintf(out, "%zu %" PRIu64 " %s\n", line, file->counts[line], file->path.p);
		}
	}
	fclose(out);
}

static void add_file(struct str path, struct str text)
{
	struct covered_file *file = arena_alloc(&coverage.arena, sizeof(*file));
	*file = (struct covered_file){ arena_str(&coverage.arena, path), arena_str(&coverage.arena, text),
		                       .line_count = 1, .next = coverage.files };
	for (size_t i = 0; i < text.len; i++)
		file->line_count += text.p[i] == '\n' || text.p[i] == '\r';
	file->counts = arena_zalloc(&coverage.arena, (file->line_count + 1) * sizeof(*file->counts));
	coverage.files = file;
}

int coverage_start(lua_State *L)
{
	const char *output = luaL_checkstring(L, 1);
	luaL_checktype(L, 2, LUA_TTABLE);
	if (coverage_is_on())
		return luaL_error(L, "coverage is already being recorded");
	for (lua_pushnil(L); lua_next(L, 2); lua_pop(L, 1)) {
		struct str path, text;
		luaL_argcheck(L, lua_type(L, -2) == LUA_TSTRING && lua_type(L, -1) == LUA_TSTRING, 2,
		              "expected texts by path");
		path.p = lua_tolstring(L, -2, &path.len);
		text.p = lua_tolstring(L, -1, &text.len);
		add_file(path, text);
	}
	if (atexit(write_counts) != 0)
		return luaL_error(L, "cannot arrange to write the coverage at exit");
	coverage.output = arena_str(&coverage.arena, str_of(output)).p;
	lua_sethook(L, count_host_line, LUA_MASKLINE, 0);
	return 0;
}
