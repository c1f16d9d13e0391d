/* The readers of Kafka's files. */
#define LUA_TARGET "tests/fuzz/kafka.lua"
#include "lua_target.h"
