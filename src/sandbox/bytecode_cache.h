/* sandbox/bytecode_cache.h - compiled chunks, so that a run does not compile again what the one before it did:
 * for most runs that was two thirds of the work.
 *
 * Found by name and whole source, so nothing need be told when a policy changes. It holds only what this process
 * compiled itself; a policy's text is never loaded as bytecode.
 * Memory: at most BYTECODE_CACHE_BYTES; when they are full, all are forgotten. Thread: one at a time.
 */
#ifndef SANDBOX_BYTECODE_CACHE_H
#define SANDBOX_BYTECODE_CACHE_H

#include <lua.h>

#include "base/bytes.h"
#include "sandbox/sandbox.h"

#define BYTECODE_CACHE_BYTES (2u << 20)

struct bytecode_cache;
struct bytecode_cache *bytecode_cache_new(void);
void bytecode_cache_free(struct bytecode_cache *c); /* accepts NULL */

/* Pushes the chunk as a function; false: it is not known, and nothing is pushed. */
LUA_JUMPS bool bytecode_cache_push(struct bytecode_cache *c, lua_State *L, struct str name, struct str source);
/* Keeps the function on top of the stack, which was compiled of `source`. */
void bytecode_cache_add(struct bytecode_cache *c, lua_State *L, struct str name, struct str source);

#endif /* SANDBOX_BYTECODE_CACHE_H */
