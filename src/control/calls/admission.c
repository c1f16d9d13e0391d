#include "control/calls/admission.h"

#include <string.h>

#include "base/mem.h"
#include "control/sandbox/lua_value.h"
#include "control/sandbox/source.h"

static bool is_api1_operation(const char *op)
{
	static const char *const names[] = { "topic.create",    "topic.alter",         "topic.delete", "schema.put",
		                             "children.attach", "children.detach",     "move.set",     "move.abort",
		                             "leader.set",      "member.decommission", "member.lost",  "member.patch" };
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		if (strcmp(op, names[i]) == 0)
			return true;
	}
	return false;
}

bool admission_adapt_request(lua_State *L, struct str policy_source)
{
	if (source_api(policy_source) != 1 || !lua_istable(L, -1))
		return true;
	const bool known = lua_getfield(L, -1, "op") != LUA_TSTRING || is_api1_operation(lua_tostring(L, -1));
	const bool has_topic = lua_getfield(L, -2, "topic") != LUA_TNIL;
	lua_pop(L, 2);
	if (!known && has_topic)
		lua_set_str(L, "op", STR_LIT("topic.alter"));
	return known || has_topic;
}
