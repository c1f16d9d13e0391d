#include "control/sandbox/source.h"

#include <ctype.h>
#include <string.h>

#include "codec/utf8.h"

#define MARKER "--!veena"
#define CALL_TOKENS_MAX 64 /* how far to look into the arguments of a call */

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

struct str source_without_bom(struct str source)
{
	return str_starts(source, STR_LIT("\xef\xbb\xbf")) ? drop(source, 3) : source;
}

int source_api(struct str source)
{
	struct str s = skip_space(source_without_bom(source));
	if (!str_starts(s, STR_LIT(MARKER)))
		return 1;
	s.len = line_length(s);
	s = skip_space(drop(s, strlen(MARKER)));
	return s.len > 0 && (s.p[0] == '1' || s.p[0] == '2') && skip_space(drop(s, 1)).len == 0 ? s.p[0] - '0' : 0;
}

/* ---- tokens ---- */

struct token {
	enum { TOKEN_END, TOKEN_CODE, TOKEN_STRING, TOKEN_COMMENT } kind;
	struct str text; /* without delimiters */
};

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

static struct token next_token(struct str *rest)
{
	struct str s = skip_space(*rest);
	if (s.len == 0)
		return (struct token){ TOKEN_END, s };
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
	} else {
		for (end = 1; end < s.len && is_word(s.p[0]) && is_word(s.p[end]);)
			end++;
	}
	*rest = drop(s, end < s.len ? end + delimiter : end);
	return (struct token){ comment     ? TOKEN_COMMENT
		               : delimiter ? TOKEN_STRING
		                           : TOKEN_CODE,
		               { s.p + delimiter, end - delimiter } };
}

static bool is_code(struct token t, const char *text)
{
	return t.kind == TOKEN_CODE && str_is(t.text, text);
}

const char *source_find_key(struct str source, struct str name)
{
	const char *found = NULL;
	int depth = 0, found_depth = 0;
	struct token previous = { 0 };
	for (struct token t; (t = next_token(&source)).kind != TOKEN_END; previous = t) {
		struct str rest = source;
		depth += is_code(t, "{") - is_code(t, "}");
		const bool is_indexed = t.kind == TOKEN_STRING || is_code(previous, ".");
		if (t.kind == TOKEN_COMMENT || !str_eq(t.text, name) || (depth <= 0 && !is_indexed))
			continue;
		if (t.kind == TOKEN_STRING && !is_code(next_token(&rest), "]"))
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
	for (struct token t; (t = next_token(&source)).kind != TOKEN_END;) {
		struct str rest = source;
		if (t.kind != TOKEN_CODE || !str_eq(t.text, name))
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
	for (struct token t; (t = next_token(rest)).kind != TOKEN_END;) {
		if (t.kind == TOKEN_STRING) {
			*text = t.text;
			return true;
		}
		if (t.kind == TOKEN_CODE && !is_code(t, "(") && !is_code(t, ","))
			*is_required = is_code(t, "require");
	}
	return false;
}

/* ---- warnings ---- */

static bool contains_any(struct str s, const char *const *parts)
{
	while (*parts && !str_contains(s, *parts))
		parts++;
	return *parts != NULL;
}

/* For a string anywhere in the source, which could also be a format or a message. */
static bool is_surely_pattern(struct str s)
{
	static const char *const signs[] = { "%w", "%l",   "%d+",  "%a+",  "%s+", "%s*",  "%S",
		                             "[^", "(.-)", "(.*)", "(.+)", "a-z", "0-9]", NULL };
	return s.len > 1 &&
	       (s.p[0] == '^' || s.p[s.len - 1] == '$' || str_is(drop(s, s.len - 2), "%.") || contains_any(s, signs));
}

/* For an argument of find or match. */
static bool may_be_pattern(struct str s)
{
	static const char *const signs[] = { "^", "$", "%", "[", "(", ".*", ".+", ".-", NULL };
	return contains_any(s, signs);
}

struct call {
	const char *end;
	bool plain;    /* has the argument `true` */
	bool wildcard; /* a string argument has * or ? */
	bool literal;  /* the last argument is a single string */
};

static struct call read_call(struct str rest)
{
	struct call call = { 0 };
	int depth = 0;
	bool at_argument = true;
	for (int n = 0; n < CALL_TOKENS_MAX && (n == 0 || depth > 0); n++) {
		const struct token t = next_token(&rest);
		depth += is_code(t, "(") - is_code(t, ")");
		call.plain |= depth == 1 && is_code(t, "true");
		call.wildcard |=
		    t.kind == TOKEN_STRING && contains_any(t.text, (const char *const[]){ "*", "?", NULL });
		if (!is_code(t, ")"))
			call.literal = depth <= 1 && at_argument && t.kind == TOKEN_STRING;
		at_argument = is_code(t, "(") || is_code(t, ",");
	}
	call.end = rest.p;
	return call;
}

static bool is_search(struct token previous, struct token t)
{
	return (is_code(previous, ".") || is_code(previous, ":")) && (is_code(t, "find") || is_code(t, "match"));
}

static bool has_search(struct str rest)
{
	for (struct token previous = { 0 }, t; (t = next_token(&rest)).kind != TOKEN_END; previous = t) {
		if (is_search(previous, t))
			return true;
	}
	return false;
}

static void add_warning(const char *chunk, struct str source, struct token t, const char *problem, struct buf *out)
{
	char text[64];
	size_t line = 1;
	for (const char *p = source.p; p < t.text.p; p++)
		line += *p == '\n';
	(void)utf8_copy_clean(text, sizeof(text), t.text);
	buf_printf(out, "%s:%zu: \"%s\" %s; for standard Lua, make the first line '" MARKER " 2'\n", chunk, line, text,
	           problem);
}

void source_warnings(const char *chunk, struct str source, struct buf *out)
{
	if (source_api(source) != 1)
		return;
	const bool searches = has_search(source);
	struct call call = { .end = source.p };
	struct str rest = source;
	bool is_glob = false;
	int count = 0;
	for (struct token previous = { 0 }, t; count < SOURCE_WARNINGS_MAX && (t = next_token(&rest)).kind != TOKEN_END;
	     previous = t) {
		const bool in_call = t.text.p < call.end;
		const char *problem = NULL;
		if (is_search(previous, t)) {
			call = read_call(rest);
			is_glob = is_code(t, "match");
		} else if (is_code(t, "gsub") || is_code(t, "gmatch")) {
			problem = "does not exist in API 1";
		} else if (t.kind == TOKEN_COMMENT && str_starts(skip_space(t.text), STR_LIT("!veena 2"))) {
			problem = "has no effect here";
		} else if (t.kind == TOKEN_STRING && searches) {
			if (in_call ? !call.plain && may_be_pattern(t.text) : is_surely_pattern(t.text))
				problem = "looks like a Lua pattern, but in API 1 find takes plain text and match "
					  "takes a glob";
			else if (in_call && is_glob && call.literal && !call.wildcard)
				problem = "must equal the whole string, because in API 1 match takes a glob";
		}
		if (problem) {
			add_warning(chunk, source, t, problem, out);
			count++;
		}
	}
}
