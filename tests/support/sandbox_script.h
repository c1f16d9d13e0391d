/* tests/support/sandbox_script.h - run a chunk in a sandbox, by the same calls as the daemon. */
#ifndef TESTS_SUPPORT_SANDBOX_SCRIPT_H
#define TESTS_SUPPORT_SANDBOX_SCRIPT_H

#include "sandbox/sandbox.h"

struct script {
	const char *name;
	struct str source;
};

static inline LUA_JUMPS int script_push(lua_State *L)
{
	const struct script *s = lua_touserdata(L, 1);
	sandbox_push_chunk(L, s->name, s->source);
	return 1;
}

/* Leaves the chunk's result on the stack. */
static inline int script_run(struct sandbox *sb, const char *name, struct str source, struct sandbox_fault *fault)
{
	const int rc = sandbox_host_call(sb, script_push, &(struct script){ name, source }, 1, fault);
	if (rc != 0)
		sandbox_fault_in_load(fault);
	return rc;
}

#endif /* TESTS_SUPPORT_SANDBOX_SCRIPT_H */
