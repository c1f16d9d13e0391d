/* policies/engine/liveness/blame.lua calls the rules. A group is one subject of the call, so that a rule's error here
 * does not disable the policy for the brokers. */
#include "control/calls/blame.h"

#include <lauxlib.h>

#include "codec/utf8.h"
#include "control/policy/subjects.h"
#include "model/liveness.h"
#include "sandbox/lua_value.h"

struct run {
	struct cluster_view *view;
	struct arena *arena;
	struct shard_evidence *evidence;
	struct policy_subjects subjects;
};

/* The engine calls this before each rule. A spent budget leaves no Lua state to ask afterwards. */
static LUA_JUMPS int enter_rule(lua_State *L)
{
	struct run *run = lua_touserdata(L, lua_upvalueindex(1));
	policy_subjects_enter(&run->subjects, "rule", str_of(luaL_checkstring(L, 1)));
	return 0;
}

/* The log takes only valid UTF-8. */
static LUA_JUMPS struct str read_text(lua_State *L, struct arena *arena, const char *name, size_t max)
{
	char clean[LIVENESS_REASON_MAX + 1];
	lua_getfield(L, -1, name);
	(void)utf8_copy_clean(clean, max + 1, lua_copy_text(L, -1, arena, max));
	lua_pop(L, 1);
	return arena_str(arena, str_of(clean));
}

/* The engine has reported any mistake in the verdict, so this only limits its values. */
static LUA_JUMPS struct blame_verdict read_verdict(lua_State *L, struct arena *arena, int list, size_t i)
{
	struct blame_verdict verdict = { 0 };
	if (lua_geti(L, list, (lua_Integer)i + 1) == LUA_TTABLE) {
		verdict.blame = blame_parse(read_text(L, arena, "blame", LIVENESS_RULE_MAX));
		verdict.rule = read_text(L, arena, "rule", LIVENESS_RULE_MAX);
		verdict.reason = read_text(L, arena, "reason", LIVENESS_REASON_MAX);
		lua_getfield(L, -1, "pause_s");
		const double pause_ms = lua_tonumber(L, -1) * 1000;
		if (pause_ms > 0)
			verdict.pause_ms =
			    pause_ms < (double)BLAME_PAUSE_MAX_MS ? (uint64_t)pause_ms : BLAME_PAUSE_MAX_MS;
		lua_getfield(L, -2, "unready");
		verdict.is_unready = lua_toboolean(L, -1);
		lua_pop(L, 2);
	}
	lua_pop(L, 1);
	if (blame_verdict_is_empty(&verdict))
		return (struct blame_verdict){ 0 };
	return verdict;
}

static LUA_JUMPS int decide_group(lua_State *L)
{
	struct run *run = lua_touserdata(L, 1);
	struct shard_evidence *e = run->evidence;
	sandbox_push_module(L, "engine.liveness.blame");
	lua_getfield(L, -1, "decide");
	cluster_view_push_policy(L);
	cluster_view_push(L, run->view);
	lua_push_json(L, e->json);
	lua_pushlightuserdata(L, run);
	lua_pushcclosure(L, enter_rule, 1);
	lua_call(L, 4, 3);
	const int excused = lua_gettop(L), workers = excused - 1, shards = excused - 2;
	for (size_t i = 0; i < e->shard_count; i++) {
		e->shards[i].verdict = read_verdict(L, run->arena, shards, i);
		lua_geti(L, excused, (lua_Integer)i + 1);
		e->shards[i].excused = (uint32_t)lua_tointeger(L, -1);
		lua_pop(L, 1);
	}
	for (size_t i = 0; i < e->worker_count; i++)
		e->workers[i].verdict = read_verdict(L, run->arena, workers, i);
	return 0;
}

static LUA_JUMPS int run_rules(lua_State *L)
{
	struct run *run = lua_touserdata(L, 1);
	(void)policy_push_optional(L, "");
	if (!policy_subjects_begin(&run->subjects, 0))
		return 0;
	lua_pushcfunction(L, decide_group);
	lua_pushvalue(L, 1);
	policy_subjects_end(L, &run->subjects, sandbox_pcall_traced(L, 1, 0));
	return 0;
}

int blame_call(struct policy_set *ps, struct cluster_view *v, struct arena *arena, struct shard_evidence *e)
{
	const struct fsm_member *first = &v->members->rows[0];
	struct policy_subject group = { first->id, policy_subject_mark(first), POLICY_SUBJECT_OPEN };
	struct run run = { v, arena, e, .subjects = { .items = &group, .count = 1 } };
	const struct policy_call call = { POLICY_LIVENESS,          &sandbox_budget_pass, run_rules, v, &run,
		                          .subjects = &run.subjects };
	struct sandbox_fault fault;
	if (policy_run(ps, &call, &fault) == 0 && group.state == POLICY_SUBJECT_DECIDED)
		return 0;
	for (size_t i = 0; i < e->shard_count; i++)
		e->shards[i].verdict = (struct blame_verdict){ 0 };
	for (size_t i = 0; i < e->worker_count; i++)
		e->workers[i].verdict = (struct blame_verdict){ 0 };
	return ERR_INVALID;
}
