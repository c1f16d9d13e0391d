/* The modules of the engine and the built-in rules, as the build compiled them. Compiling them would take most of the
 * first policy call of a new leader, and of a trial. */
#ifndef SANDBOX_SHIPPED_BYTECODE_H
#define SANDBOX_SHIPPED_BYTECODE_H

#include <lua.h>

#include "base/bytes.h"

#define SHIPPED_PATH_MAX 128

/* Writes the path of the module `name` in `folder` of policies/, which is empty or ends in a slash. A dot in the name
 * stands for a slash. Returns false if no module can have that name. */
bool shipped_path_of(const char *folder, struct str name, char path[static SHIPPED_PATH_MAX]);

/* Pushes the module as a function, if `source` is the embedded text of the module `name`. Otherwise it pushes nothing
 * and returns false, as it does if Lua rejects the bytecode after a cross build. */
bool shipped_bytecode_push(lua_State *L, const char *name, struct str source);
/* Is this one of those modules? */
bool shipped_bytecode_has(const char *name, struct str source);

#endif /* SANDBOX_SHIPPED_BYTECODE_H */
