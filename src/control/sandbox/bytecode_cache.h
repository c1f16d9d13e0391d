/* control/sandbox/bytecode_cache.h - compiled chunks, so that a run does not compile again what the one before it did:
 * for most runs that was two thirds of the work.
 *
 * Found by name and whole source, so nothing need be told when a policy changes. Only what this process compiled itself
 * is ever loaded as bytecode; a policy's text never is.
 * Memory: at most CODES_BYTES; when they are full, all are forgotten. Thread: one at a time.
 */
#ifndef CONTROL_SANDBOX_BYTECODE_CACHE_H
#define CONTROL_SANDBOX_BYTECODE_CACHE_H

#include <lua.h>

#include "base/bytes.h"
#include "control/sandbox/sandbox.h"

#define CODES_BYTES (2u << 20)

struct codes;
struct codes *codes_new(void);
void codes_free(struct codes *c); /* accepts NULL */

/* Pushes the chunk as a function; false: it is not known, and nothing is pushed. */
LUA_JUMPS bool codes_push(struct codes *c, lua_State *L, struct str name, struct str source);
/* Keeps the function on top of the stack, which was compiled of `source`. */
void codes_keep(struct codes *c, lua_State *L, struct str name, struct str source);

#endif /* CONTROL_SANDBOX_BYTECODE_CACHE_H */
