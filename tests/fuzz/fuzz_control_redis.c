/* The parsers of the Redis driver. */
#define LUA_TARGET "tests/fuzz/redis.lua"
#include "lua_target.h"
