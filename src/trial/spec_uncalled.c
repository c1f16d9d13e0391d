/* A trial calls a policy about anything. This file says when the controllers would not have called it. */
#include <lauxlib.h>
#include <stdio.h>
#include <string.h>

#include "control/calls/failover.h"
#include "control/calls/liveness.h"
#include "fsm/policies/policies.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

/* A record in the trial's arguments can make the member more silent than it is. */
const char *spec_explain_review(const struct reviews *trial)
{
	const struct review *asked = trial->items;
	struct reviews all = { trial->view, trial->arena, .parts = trial->parts };
	liveness_select(&all);
	for (size_t i = 0; i < all.count; i++)
		if (str_eq(all.items[i].evidence.member->id, asked->dead.member))
			return NULL;
	if (asked->evidence.silent_s >= evidence_silence_floor_s(trial->view) && asked->evidence.member->alive)
		return NULL;
	return arena_printf(trial->arena, STR_FMT " is %s", STR_ARG(asked->dead.member),
	                    asked->evidence.member->alive
	                        ? "not a suspect: it is not silent, slow, failing or the target of a stalled move"
	                        : "dead already");
}

const char *spec_explain_election(const struct cluster_view *v, struct arena *a, const struct fsm_partition *p)
{
	if (p->set.count == 0)
		return "the partition is not replicated";
	return failover_keeps_leader(v, p) ? arena_printf(a, "the leader, " STR_FMT ", is healthy", STR_ARG(p->leader))
	                                   : NULL;
}

static const char *explain_pause(const struct cluster_view *v, struct arena *a, enum policy_kind kind)
{
	struct control_pause pause;
	if (fsm_get_pause(v->txn, kind, v->steady_ms, a, &pause) == 0)
		return "it is paused";
	return kind == POLICY_REBALANCE && v->settings[FSM_SETTING_MAX_MOVES] <= 0 ? "max_moves is 0" : NULL;
}

/* A spec that asserts only the intents would otherwise never show the note. */
static LUA_JUMPS void warn_in_spec(lua_State *L, const char *note)
{
	static const char suffix[] = "_spec.lua";
	lua_Debug caller;
	if (!lua_getstack(L, 1, &caller) || !lua_getinfo(L, "Sl", &caller) || caller.srclen < strlen(suffix))
		return;
	if (strcmp(caller.source + caller.srclen - strlen(suffix), suffix) == 0)
		fprintf(stderr, "warning: %s:%d: %s\n", caller.short_src, caller.currentline, note);
}

LUA_JUMPS void spec_note_uncalled(lua_State *L, const struct cluster_view *v, struct arena *a, enum policy_kind kind,
                                  const char *reason)
{
	reason = reason ? reason : explain_pause(v, a, kind);
	if (!reason)
		return;
	const char *note =
	    arena_printf(a, "the cluster would not call the %s policy, because %s", policy_kind_name(kind), reason);
	lua_set_str(L, "not_called", str_of(note));
	lua_getfield(L, -1, "intents");
	if (lua_rawlen(L, -1) > 0)
		warn_in_spec(L, note);
	lua_pop(L, 1);
}
