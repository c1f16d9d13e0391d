/* sandbox/coverage.h - count the lines of policy files that run in this process, for `veena policy test`.
 *
 * A sandbox's chunk counts for the file with the same text, whatever its name, because specs load policies in many ways
 * and the built-in ones have the same names as the user's. Thread: only the single-threaded process of a spec may start
 * it; a server never does.
 */
#ifndef SANDBOX_COVERAGE_H
#define SANDBOX_COVERAGE_H

#include <lua.h>

#include "base/bytes.h"

/* Counting lines takes CPU time, so the time budgets are this many times as long. Instruction budgets do not change. */
#define COVERAGE_SLOWDOWN 10

/* In Lua: record_coverage(output, { [path] = text, ... }), with canonical paths. It also counts the files that the
 * calling state loads itself. At exit, `output` gets a line "LINE COUNT PATH" for each line that ran. */
int coverage_start(lua_State *L);

bool coverage_is_on(void);
/* From now on, the chunk `name` has this text. */
void coverage_note_chunk(const char *name, struct str source);
void coverage_count_line(lua_State *L, lua_Debug *ar); /* for a sandbox's line hook */

#endif /* SANDBOX_COVERAGE_H */
