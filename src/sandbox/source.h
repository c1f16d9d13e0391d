/* sandbox/source.h - inspect the source of a policy or module without running it. Thread: any. */
#ifndef SANDBOX_SOURCE_H
#define SANDBOX_SOURCE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/bytes.h"

/* The first line "--!veena 2" says that a file is standard Lua. Up to 0.8.0, a file without it was not quite. */
enum source_marker { SOURCE_UNMARKED, SOURCE_MARKED, SOURCE_UNKNOWN_MARKER };

struct source_token {
	enum { SOURCE_END, SOURCE_CODE, SOURCE_STRING, SOURCE_COMMENT } kind;
	int line;
	struct str text; /* without delimiters */
};

enum source_marker source_read_marker(struct str source);
/* The tokens other than comments. They borrow from the source, which need not be valid Lua. */
struct source_token *source_list_tokens(struct str source, struct arena *a, long *count);
/* The outermost table key `name`, written as `name =` or `["name"] =`. NULL: there is none, or it is computed. */
const char *source_find_key(struct str source, struct str name);
/* The first use of the variable `name` outside strings and comments, or NULL. */
const char *source_find_name(struct str source, struct str name);
/* Finds the next string literal outside comments, and advances `rest` past it. `is_required` is set if the string is
 * the argument of `require`, also through pcall. Returns false at the end of the source. */
bool source_next_string(struct str *rest, struct str *text, bool *is_required);

#endif /* SANDBOX_SOURCE_H */
