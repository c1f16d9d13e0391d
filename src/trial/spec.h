/* trial/spec.h - the policies' view and sandbox as a Lua module, `veena.spec`: for busted, the command, and
 * the leader's own tries.
 */
#ifndef TRIAL_SPEC_H
#define TRIAL_SPEC_H

#include <lua.h>

int luaopen_veena_spec(lua_State *L);
/* Long calls of the module call `poll` now and then, without arguments. An error that it raises ends the call. */
void spec_set_poll(lua_State *L, lua_CFunction poll);

#endif /* TRIAL_SPEC_H */
