/* control/sandbox/source.h - inspect the source of a policy or module without running it. Thread: any. */
#ifndef CONTROL_SANDBOX_SOURCE_H
#define CONTROL_SANDBOX_SOURCE_H

#include "base/buf.h"
#include "base/bytes.h"

#define SOURCE_WARNINGS_MAX 10

struct str source_without_bom(struct str source);
/* The API that a first line "--!veena N" selects: 1 without a marker, 0 for an unknown version. */
int source_api(struct str source);
/* The outermost table key `name`, written as `name =` or `["name"] =`. NULL: there is none, or it is computed. */
const char *source_find_key(struct str source, struct str name);
/* The first use of the variable `name` outside strings and comments, or NULL. */
const char *source_find_name(struct str source, struct str name);
/* Finds the next string literal outside comments, and advances `rest` past it. `is_required` is set if the string is
 * the argument of `require`, also through pcall. Returns false at the end of the source. */
bool source_next_string(struct str *rest, struct str *text, bool *is_required);
/* Appends a line "chunk:line: message" for each place where API 1 source appears to expect API 2. */
void source_warnings(const char *chunk, struct str source, struct buf *out);

#endif /* CONTROL_SANDBOX_SOURCE_H */
