/* The parsers of the member library. */
#define LUA_TARGET "tests/fuzz/member.lua"
#include "lua_target.h"
