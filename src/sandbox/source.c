#include "sandbox/source.h"

#include <ctype.h>
#include <string.h>

#include "codec/text.h"

#define MARKER "--!veena"

static struct str drop(struct str s, size_t n)
{
	return (struct str){ s.p + n, s.len - n };
}

static struct str skip_space(struct str s)
{
	while (s.len > 0 && isspace((unsigned char)s.p[0]))
		s = drop(s, 1);
	return s;
}

static size_t line_length(struct str s)
{
	size_t n = 0;
	while (n < s.len && s.p[n] != '\n' && s.p[n] != '\r')
		n++;
	return n;
}

enum source_marker source_read_marker(struct str source)
{
	struct str s = skip_space(text_without_mark(source));
	if (!str_starts(s, STR_LIT(MARKER)))
		return SOURCE_UNMARKED;
	s.len = line_length(s);
	s = skip_space(drop(s, strlen(MARKER)));
	if (s.len == 0 || (s.p[0] != '1' && s.p[0] != '2') || skip_space(drop(s, 1)).len > 0)
		return SOURCE_UNKNOWN_MARKER;
	return s.p[0] == '2' ? SOURCE_MARKED : SOURCE_UNMARKED;
}

/* ---- tokens ---- */

/* The length of a long bracket such as "[==[" at the start of `s`, or 0. */
static size_t long_bracket(struct str s, char bracket)
{
	size_t n = 1;
	if (s.len == 0 || s.p[0] != bracket)
		return 0;
	while (n < s.len && s.p[n] == '=')
		n++;
	return n < s.len && s.p[n] == bracket ? n + 1 : 0;
}

static bool is_word(char c)
{
	return c == '_' || isalnum((unsigned char)c);
}

static struct source_token next_token(struct str *rest)
{
	struct str s = skip_space(*rest);
	if (s.len == 0)
		return (struct source_token){ SOURCE_END, .text = s };
	const bool comment = str_starts(s, STR_LIT("--"));
	s = drop(s, comment ? 2 : 0);
	size_t delimiter = long_bracket(s, '['), end = delimiter;
	if (delimiter > 0) {
		while (end < s.len && long_bracket(drop(s, end), ']') != delimiter)
			end++;
	} else if (comment) {
		end = line_length(s);
	} else if (s.p[0] == '"' || s.p[0] == '\'') {
		for (end = delimiter = 1; end < s.len && s.p[end] != s.p[0];)
			end += s.p[end] == '\\' && end + 1 < s.len ? 2 : 1;
	} else if (str_starts(s, STR_LIT("..."))) {
		end = 3;
	} else if (s.len >= 2 && str_in_words((struct str){ s.p, 2 }, ".. == ~= ::")) {
		end = 2;
	} else {
		for (end = 1; end < s.len && is_word(s.p[0]) && is_word(s.p[end]);)
			end++;
	}
	*rest = drop(s, end < s.len ? end + delimiter : end);
	return (struct source_token){ comment     ? SOURCE_COMMENT
		                      : delimiter ? SOURCE_STRING
		                                  : SOURCE_CODE,
		                      .text = { s.p + delimiter, end - delimiter } };
}

static bool is_code(struct source_token t, const char *text)
{
	return t.kind == SOURCE_CODE && str_is(t.text, text);
}

const char *source_find_key(struct str source, struct str name)
{
	const char *found = NULL;
	int depth = 0, found_depth = 0;
	struct source_token previous = { 0 };
	for (struct source_token t; (t = next_token(&source)).kind != SOURCE_END; previous = t) {
		struct str rest = source;
		depth += is_code(t, "{") - is_code(t, "}");
		const bool is_indexed = t.kind == SOURCE_STRING || is_code(previous, ".");
		if (t.kind == SOURCE_COMMENT || !str_eq(t.text, name) || (depth <= 0 && !is_indexed))
			continue;
		if (t.kind == SOURCE_STRING && !is_code(next_token(&rest), "]"))
			continue;
		if (is_code(next_token(&rest), "=") && (!found || depth <= found_depth)) {
			found = t.text.p;
			found_depth = depth;
		}
	}
	return found;
}

const char *source_find_name(struct str source, struct str name)
{
	const char *assigned = NULL; /* may be a table key instead */
	for (struct source_token t; (t = next_token(&source)).kind != SOURCE_END;) {
		struct str rest = source;
		if (t.kind != SOURCE_CODE || !str_eq(t.text, name))
			continue;
		if (!is_code(next_token(&rest), "="))
			return t.text.p;
		assigned = assigned ? assigned : t.text.p;
	}
	return assigned;
}

bool source_next_string(struct str *rest, struct str *text, bool *is_required)
{
	*is_required = false;
	for (struct source_token t; (t = next_token(rest)).kind != SOURCE_END;) {
		if (t.kind == SOURCE_STRING) {
			*text = t.text;
			return true;
		}
		if (t.kind == SOURCE_CODE && !is_code(t, "(") && !is_code(t, ","))
			*is_required = is_code(t, "require");
	}
	return false;
}

struct source_token *source_list_tokens(struct str source, struct arena *a, long *count)
{
	struct buf list = { 0 };
	const char *counted = source.p;
	int line = 1;
	for (struct source_token t; (t = next_token(&source)).kind != SOURCE_END;) {
		for (; counted < t.text.p; counted++)
			line += *counted == '\n';
		t.line = line;
		if (t.kind != SOURCE_COMMENT)
			buf_put(&list, &t, sizeof(t));
	}
	struct source_token *tokens = list.len > 0 ? arena_dup(a, list.data, list.len) : NULL;
	*count = (long)(list.len / sizeof(*tokens));
	buf_fini(&list);
	return tokens;
}
