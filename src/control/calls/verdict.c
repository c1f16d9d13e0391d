#include "control/calls/verdict.h"

#include <lauxlib.h>
#include <string.h>

#include "control/view/view_replicas.h"
#include "fsm/recovery/recovery.h"
#include "fsm/serving/former.h"
#include "sandbox/lua_value.h"

struct verdict_run {
	struct cluster_view *view;
	struct arena *arena;
	struct verdict *items;
	size_t count;
};

void verdict_push_member(lua_State *L, const struct cluster_view *view, const struct verdict *v)
{
	if (v->record.len > 0) {
		lua_push_json(L, v->record);
		view_complete_member(L, view);
	} else {
		cluster_view_push_member(L, view, v->member);
	}
}

static LUA_JUMPS int run_verdicts(lua_State *L)
{
	const struct verdict_run *run = lua_touserdata(L, 1);
	policy_push_function(L, policy_kinds[POLICY_DRAIN].function);
	const int fn = lua_gettop(L);
	cluster_view_push(L, run->view);
	for (size_t i = 0; i < run->count; i++) {
		struct verdict *v = &run->items[i];
		lua_pushvalue(L, fn);
		lua_pushvalue(L, fn + 1);
		verdict_push_member(L, run->view, v);
		lua_call(L, 2, 2);
		if (!lua_isboolean(L, -2) && !lua_isnil(L, -2))
			luaL_error(L, "finished: returned a %s; expected true or false", luaL_typename(L, -2));
		v->yes = lua_toboolean(L, -2);
		v->reason = lua_copy_text(L, -1, run->arena, POLICY_RESULT_REASON_MAX);
		lua_settop(L, fn + 1);
	}
	return 0;
}

const struct view_server *verdict_find_server(const struct cluster_view *v, struct str id)
{
	for (size_t i = 0; i < v->server_count; i++) {
		if (str_eq(v->servers[i].id, id))
			return &v->servers[i];
	}
	return NULL;
}

void verdict_refuse(struct verdict *v, const char *code, const char *message)
{
	v->yes = false;
	v->refused = code;
	v->refusal = message;
}

static void check_removal(const struct cluster_view *v, struct arena *a, struct verdict *verdict)
{
	const struct view_server *going = verdict_find_server(v, verdict->member);
	const bool votes = going && going->voter;
	const char *hold = view_check_hold(v);
	struct fsm_member_counts n;
	struct fsm_former former;
	int64_t left = 0, alive = 0;
	for (const struct view_server *s = v->servers; s < v->servers + v->server_count; s++) {
		left += s->voter && s != going;
		alive += s->voter && s != going && (s->leader || s->alive);
	}
	if (fsm_get_member_counts(v->txn, verdict->member, &n) != 0 || n.owned || n.coming || n.follows)
		verdict_refuse(verdict, "member_holds", "the member still has partitions assigned");
	else if (hold)
		verdict_refuse(verdict, hold, "recovery holds partitions");
	else if (fsm_recovery_needs_member(v->txn, verdict->member))
		verdict_refuse(verdict, "recovery_hold", "the member may store records that were not adopted");
	else if (fsm_find_former(v->txn, (struct fsm_former){ .member = verdict->member }, &former))
		verdict_refuse(verdict, "not_in_sync",
		               arena_printf(a,
		                            "the replicas of " STR_FMT "/%u may still lack writes that the member has",
		                            STR_ARG(former.topic), former.partition));
	else if (votes && left < v->settings[FSM_SETTING_MIN_VOTERS])
		verdict_refuse(verdict, "below_min_voters",
		               "fewer than min_voters voters would remain; add a server first");
	else if (votes && alive * 2 <= left)
		verdict_refuse(verdict, "no_healthy_majority", "the remaining live voters would not form a quorum");
}

int verdict_call_drain(struct policy_set *ps, const struct sandbox_budget *budget, struct cluster_view *view,
                       struct arena *a, struct verdict *all, size_t count, struct sandbox_fault *fault)
{
	struct verdict_run run = { .view = view, .arena = a, .items = all, .count = count };
	const struct policy_call call = { POLICY_DRAIN, budget, run_verdicts, view, .arg = &run };
	const int rc = policy_run(ps, &call, fault);
	for (size_t i = 0; i < count && rc == 0; i++) {
		if (all[i].yes)
			check_removal(view, a, &all[i]);
	}
	return rc;
}

void verdict_add_removal(struct entry_builder *b, struct str member, int64_t now_s, bool legacy)
{
	entry_builder_add(b, legacy ? CMD_MEMBER_REMOVE : CMD_MEMBER_REMOVE_IF,
	                  &(struct cmd_member_at){ member, now_s });
}
