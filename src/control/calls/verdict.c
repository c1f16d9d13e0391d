#include "control/calls/verdict.h"

#include <lauxlib.h>
#include <string.h>

#include "control/sandbox/lua_value.h"
#include "control/view/view_replicas.h"
#include "fsm/recovery/recovery.h"
#include "fsm/serving/former.h"

struct verdict_run {
	struct cluster_view *view;
	enum policy_kind kind;
	struct arena *arena;
	struct verdict *items;
	size_t count;
};

static LUA_JUMPS bool verdict_read(lua_State *L, int index, enum policy_kind kind)
{
	const int type = lua_type(L, index);
	if (kind == POLICY_DRAIN) {
		if (type != LUA_TBOOLEAN && type != LUA_TNIL)
			luaL_error(L, "finished: returned a %s; expected true or false", luaL_typename(L, index));
		return lua_toboolean(L, index);
	}
	if (type == LUA_TSTRING && strcmp(lua_tostring(L, index), "dead") == 0)
		return true;
	if (lua_toboolean(L, index))
		luaL_error(L, "judge: returned a %s; expected \"dead\" or nil", luaL_typename(L, index));
	return false;
}

static LUA_JUMPS int run_verdicts(lua_State *L)
{
	const struct verdict_run *run = lua_touserdata(L, 1);
	policy_push_function(L, policy_kinds[run->kind].function);
	const int fn = lua_gettop(L);
	cluster_view_push(L, run->view);
	for (size_t i = 0; i < run->count; i++) {
		struct verdict *v = &run->items[i];
		lua_pushvalue(L, fn);
		lua_pushvalue(L, fn + 1);
		if (v->record.len > 0)
			lua_push_json(L, v->record);
		else
			cluster_view_push_member(L, run->view, v->member);
		lua_call(L, 2, 2);
		v->yes = verdict_read(L, -2, run->kind);
		v->reason = lua_copy_text(L, -1, run->arena, POLICY_RESULT_REASON_MAX);
		lua_settop(L, fn + 1);
	}
	return 0;
}

static bool is_called_dead(const struct verdict *all, size_t count, struct str id)
{
	for (size_t i = 0; i < count; i++) {
		if (all[i].yes && str_eq(all[i].member, id))
			return true;
	}
	return false;
}

const struct view_server *verdict_find_server(const struct cluster_view *v, struct str id)
{
	for (size_t i = 0; i < v->server_count; i++) {
		if (str_eq(v->servers[i].id, id))
			return &v->servers[i];
	}
	return NULL;
}

static void refuse(struct verdict *v, const char *code, const char *message)
{
	v->yes = false;
	v->refused = code;
	v->refusal = message;
}

/* No voter is marked dead if, with all verdicts, too few would remain for a quorum. The leader itself is alive. */
static void check_dead(const struct cluster_view *v, struct verdict *all, size_t count)
{
	size_t voters = 0, left = 0;
	for (size_t i = 0; i < count; i++) {
		if (all[i].yes && all[i].silent_s < (double)v->settings[FSM_SETTING_DEAD_AFTER_S])
			refuse(&all[i], "not_watched", NULL);
	}
	for (const struct view_server *s = v->servers; s < v->servers + v->server_count; s++) {
		voters += s->voter;
		left += s->voter && (s->leader || (s->alive && !is_called_dead(all, count, s->id)));
	}
	for (size_t i = 0; i < count; i++) {
		const struct view_server *s = all[i].yes ? verdict_find_server(v, all[i].member) : NULL;
		if (s && s->voter && (s->leader || left * 2 <= voters))
			refuse(&all[i], "no_healthy_majority", NULL);
	}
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
		refuse(verdict, "member_holds", "the member still has partitions assigned");
	else if (hold)
		refuse(verdict, hold, "recovery holds partitions");
	else if (fsm_recovery_needs_member(v->txn, verdict->member))
		refuse(verdict, "recovery_hold", "the member may store records that were not adopted");
	else if (fsm_find_former(v->txn, (struct fsm_former){ .member = verdict->member }, &former))
		refuse(verdict, "not_in_sync",
		       arena_printf(a, "the replicas of " STR_FMT "/%u may still lack writes that the member has",
		                    STR_ARG(former.topic), former.partition));
	else if (votes && left < v->settings[FSM_SETTING_MIN_VOTERS])
		refuse(verdict, "below_min_voters", "fewer than min_voters voters would remain; add a server first");
	else if (votes && alive * 2 <= left)
		refuse(verdict, "no_healthy_majority", "the remaining live voters would not form a quorum");
}

int verdict_call(struct policy_set *ps, enum policy_kind kind, const struct sandbox_budget *budget,
                 struct cluster_view *view, struct arena *a, struct verdict *all, size_t count,
                 struct sandbox_fault *fault)
{
	struct verdict_run run = { .kind = kind, .view = view, .arena = a, .items = all, .count = count };
	const struct policy_call call = { kind, budget, run_verdicts, view, &run, NULL, false };
	const int rc = policy_run(ps, &call, fault);
	if (rc == 0 && kind == POLICY_LIVENESS)
		check_dead(view, all, count);
	for (size_t i = 0; i < count && rc == 0 && kind == POLICY_DRAIN; i++) {
		if (all[i].yes)
			check_removal(view, a, &all[i]);
	}
	return rc;
}

void verdict_add_dead(struct entry_builder *b, struct str member, int64_t heartbeat, bool legacy)
{
	if (legacy)
		entry_builder_add(b, CMD_MEMBER_DEAD, &(struct cmd_name){ member });
	else
		entry_builder_add(b, CMD_MEMBER_DEAD_IF, &(struct cmd_member_dead_if){ member, heartbeat });
}

void verdict_add_removal(struct entry_builder *b, struct str member, int64_t now_s, bool legacy)
{
	entry_builder_add(b, legacy ? CMD_MEMBER_REMOVE : CMD_MEMBER_REMOVE_IF,
	                  &(struct cmd_member_at){ member, now_s });
}
