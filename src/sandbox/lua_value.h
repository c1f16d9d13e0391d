/* sandbox/lua_value.h - values between JSON, C and Lua states: null is veena.null, lists are marked, integers
 * stay integers.
 *
 * Thread: that of the lua_State.
 */
#ifndef SANDBOX_LUA_VALUE_H
#define SANDBOX_LUA_VALUE_H

#include <lua.h>

#include "base/arena.h"
#include "base/buf.h"
#include "codec/json.h"
#include "sandbox/sandbox.h"

/* Pushes a JSON document that was checked before (a stored record). Raises on one that was not. */
LUA_JUMPS void lua_push_json(lua_State *L, struct str text);
/* The same, but faster for a list of similar records. It may allocate more, so it is not for a policy's heap. */
LUA_JUMPS void lua_push_json_records(lua_State *L, struct str text);
LUA_JUMPS void lua_push_str(lua_State *L, struct str s);
/* Writes the value at `index` as JSON: what lua_push_json gives, back again. Raises on what JSON cannot say. The
 * writer's buffer is the caller's and outlives the jump. */
LUA_JUMPS void lua_write_json(lua_State *L, int index, struct json_writer *w);
/* Sets field `key` of the table on top. */
LUA_JUMPS void lua_set_str(lua_State *L, const char *key, struct str s);
LUA_JUMPS void lua_set_integer(lua_State *L, const char *key, int64_t v);
LUA_JUMPS void lua_set_bool(lua_State *L, const char *key, bool v);
/* Pops a value, and makes it a field of the table below that can be read, but that `pairs` does not list. The table
 * must have no metatable other than the one that this gives it. */
LUA_JUMPS void lua_set_unlisted(lua_State *L, const char *key);
LUA_JUMPS void lua_set_unlisted_str(lua_State *L, const char *key, struct str s); /* An empty `s` sets nothing. */

/* Copies the value at `index` of `from` onto the top of `to`, another state: plain data only (nil, booleans, numbers,
 * texts, null, tables of those, at most 96 deep); anything else raises in `to`. Marks of lists are kept. */
LUA_JUMPS void lua_copy_value(lua_State *from, int index, lua_State *to);

/* Of a name that a policy returns so much is read: more than any has, so one that is cut is nobody's. Without a bound
 * one long text that stands in thousands of intents would be copied for each. */
#define LUA_NAME_READ 256

/* The text at `index`, copied into the arena and cut to `max` bytes; "" when no text is there. */
struct str lua_copy_text(lua_State *L, int index, struct arena *a, size_t max);

#endif /* SANDBOX_LUA_VALUE_H */
