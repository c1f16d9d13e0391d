/* Call `review` and `judge`, and read their results.
 *
 * A policy may have either function or both. From dead_after_s on, `judge` decides whether a member is dead, unless
 * `review` says `dead = false`. Without `limits`, the built-in `review` never says that, and says `dead = true` only
 * after dead_after_s. So it cannot overrule a policy's own `judge`, however that policy came to include it. */
#include "control/calls/liveness.h"

#include <lauxlib.h>

#include "codec/utf8.h"
#include "control/sandbox/lua_value.h"

enum { AT_REVIEW = 2, AT_JUDGE, AT_CLUSTER, AT_VERDICT }; /* the stack of run_reviews */

/* ---- Reading a verdict. Each function reads the table on top of the stack. ---- */

/* Pushes a field, and returns false if it is nil or false. */
static LUA_JUMPS bool push_field(lua_State *L, const char *name, int type)
{
	lua_pushstring(L, name);
	if (lua_rawget(L, -2) != type && lua_toboolean(L, -1))
		luaL_error(L, "review: `%s` is a %s; expected a %s", name, luaL_typename(L, -1), lua_typename(L, type));
	return lua_toboolean(L, -1);
}

static LUA_JUMPS void check_fields(lua_State *L, const char *what, const char *names)
{
	for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
		const char *key = lua_type(L, -2) == LUA_TSTRING ? lua_tostring(L, -2) : luaL_typename(L, -2);
		if (!str_in_words(str_of(key), names))
			luaL_error(L, "review: %s has the unknown field '%s'; expected one of: %s", what, key, names);
	}
}

/* Pops a reason. It goes into the log, which takes only valid UTF-8. */
static LUA_JUMPS struct str pop_reason(lua_State *L, struct arena *arena)
{
	char clean[LIVENESS_REASON_MAX + 1];
	(void)utf8_copy_clean(clean, sizeof(clean), lua_copy_text(L, -1, arena, LIVENESS_REASON_MAX));
	lua_pop(L, 1);
	return arena_str(arena, str_of(clean));
}

static LUA_JUMPS struct str read_reason(lua_State *L, struct arena *arena)
{
	(void)push_field(L, "reason", LUA_TSTRING);
	return pop_reason(L, arena);
}

static LUA_JUMPS void read_measure(lua_State *L, const char *name, struct arena *arena, struct liveness_measure *out)
{
	check_fields(L, name, "for_s reason");
	out->is_wanted = true;
	out->reason = read_reason(L, arena);
	out->for_s = push_field(L, "for_s", LUA_TNUMBER) ? lua_tonumber(L, -1) : -1;
	if (!(out->for_s >= 0))
		luaL_error(L, "review: %s needs `for_s`, a number of seconds that is not negative", name);
	lua_pop(L, 1);
}

static LUA_JUMPS void read_abort(lua_State *L, struct arena *arena, const struct evidence *e)
{
	if (!lua_istable(L, -1))
		luaL_error(L, "review: `abort` must be a list of { topic =, partition =, reason = }");
	const struct str reason = read_reason(L, arena);
	const lua_Number partition = push_field(L, "partition", LUA_TNUMBER) ? lua_tonumber(L, -1) : -1;
	lua_pop(L, 1);
	const char *topic = push_field(L, "topic", LUA_TSTRING) ? lua_tostring(L, -1) : "";
	sandbox_charge(L, e->move_count);
	for (size_t i = 0; i < e->move_count; i++) {
		if (e->moves[i].move.partition == partition && str_is(e->moves[i].move.topic, topic)) {
			e->moves[i].aborts = true;
			e->moves[i].reason = reason;
			lua_pop(L, 1);
			return;
		}
	}
	luaL_error(L, "review: `abort` names a move of '%s' that is not in evidence.stalled_moves", topic);
}

/* Returns true if the verdict says `dead = false`. */
static LUA_JUMPS bool read_verdict(lua_State *L, struct arena *arena, struct review *r)
{
	if (!lua_istable(L, -1))
		luaL_error(L, "review: returned a %s; expected nil or a table, such as { dead = true }",
		           luaL_typename(L, -1));
	sandbox_check_results(L, 1);
	check_fields(L, "the verdict", "dead reason delay avoid demote set_aside abort");
	const struct str reason = read_reason(L, arena);
	if (reason.len)
		r->dead.reason = reason;
	for (enum measure_kind kind = 0; kind < MEASURE_COUNT; kind++) {
		if (push_field(L, fsm_measure_names[kind], LUA_TTABLE))
			read_measure(L, fsm_measure_names[kind], arena, &r->measures[kind]);
		lua_settop(L, AT_VERDICT);
	}
	if (push_field(L, "abort", LUA_TTABLE))
		for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1))
			read_abort(L, arena, &r->evidence);
	lua_settop(L, AT_VERDICT);
	r->dead.yes = push_field(L, "dead", LUA_TBOOLEAN);
	return !r->dead.yes && !lua_isnil(L, -1);
}

/* ---- The run ---- */

static LUA_JUMPS void push_call(lua_State *L, int function, const struct cluster_view *v, const struct review *r)
{
	lua_settop(L, AT_CLUSTER);
	lua_pushvalue(L, function);
	lua_pushvalue(L, AT_CLUSTER);
	verdict_push_member(L, v, &r->dead);
}

static LUA_JUMPS void call_judge(lua_State *L, const struct reviews *all, struct review *r)
{
	push_call(L, AT_JUDGE, all->view, r);
	lua_call(L, 2, 2);
	const struct str reason = pop_reason(L, all->arena);
	const bool is_dead = lua_type(L, -1) == LUA_TSTRING && str_is(str_of(lua_tostring(L, -1)), "dead");
	if (!is_dead && lua_toboolean(L, -1))
		luaL_error(L, "judge: returned a %s; expected \"dead\" or nil", luaL_typename(L, -1));
	if (is_dead || r->dead.yes || reason.len)
		r->dead.reason = reason;
	r->dead.yes = is_dead;
	r->is_judged = true;
}

static LUA_JUMPS void call_review(lua_State *L, const struct reviews *all, struct review *r)
{
	/* A fallback starts without the results of the policy that failed. */
	*r = (struct review){ r->evidence, .dead = { r->evidence.member->id, .record = r->dead.record } };
	for (size_t i = 0; i < r->evidence.move_count; i++)
		r->evidence.moves[i].aborts = false;
	push_call(L, AT_REVIEW, all->view, r);
	evidence_push(L, all->view, &r->evidence);
	lua_call(L, 3, 2);
	r->dead.reason = pop_reason(L, all->arena);
	const bool is_kept_alive = lua_toboolean(L, -1) && read_verdict(L, all->arena, r);
	const bool is_due = r->evidence.silent_s >= (double)all->view->settings[FSM_SETTING_DEAD_AFTER_S];
	if ((all->parts & REVIEW_MEMBERS) && !lua_isnil(L, AT_JUDGE) && !is_kept_alive &&
	    (is_due || (all->always_judges && !r->dead.yes)))
		call_judge(L, all, r);
}

static LUA_JUMPS int push_policy_field(lua_State *L, const char *name)
{
	cluster_view_push_policy(L);
	lua_pushstring(L, name);
	const int type = lua_rawget(L, -2);
	lua_remove(L, -2);
	return type;
}

/* Every policy from before `review` has `judge`, and may export a helper that happens to have the new name. */
bool liveness_uses_review(lua_State *L)
{
	const bool has_review = push_policy_field(L, "review") == LUA_TFUNCTION;
	const bool has_judge = push_policy_field(L, "judge") == LUA_TFUNCTION;
	const bool opts_in = push_policy_field(L, "use_review") == LUA_TBOOLEAN && lua_toboolean(L, -1);
	lua_pop(L, 3);
	return has_review && (opts_in || !has_judge);
}

static LUA_JUMPS void push_functions(lua_State *L)
{
	if (policy_push_optional(L, "review") && liveness_uses_review(L)) {
		push_policy_field(L, "judge");
		return;
	}
	lua_settop(L, AT_REVIEW - 1);
	sandbox_push_chunk(L, "shipped.liveness", policy_shipped(POLICY_LIVENESS));
	lua_getfield(L, -1, "review");
	lua_remove(L, -2);
	policy_push_loaded_function(L, "judge");
}

static LUA_JUMPS int run_reviews(lua_State *L)
{
	const struct reviews *all = lua_touserdata(L, 1);
	push_functions(L);
	cluster_view_push(L, all->view);
	for (size_t i = 0; i < all->count; i++)
		call_review(L, all, &all->items[i]);
	return 0;
}

int liveness_call(struct policy_set *ps, const struct sandbox_budget *budget, struct reviews *all,
                  struct sandbox_fault *fault)
{
	const struct policy_call call = {
		POLICY_LIVENESS, budget, run_reviews, all->view, all, NULL, all->only_shipped
	};
	const int rc = all->count ? policy_run(ps, &call, fault) : 0;
	if (rc == 0)
		liveness_validate(all);
	return rc;
}

void liveness_select(struct reviews *all)
{
	const struct cluster_view *v = all->view;
	const struct evidence_sources sources = evidence_read_sources(v, all->arena);
	struct buf found = { 0 };
	FSM_EACH_MEMBER (m, v->members) {
		struct evidence e = evidence_of(v, &sources, m);
		if (!v->ages_from_records && str_eq(e.member->id, v->leader))
			e.silent_s = 0; /* The leader hears itself. */
		if (all->parts & REVIEW_MEMBERS ? evidence_is_suspect(v, &e) : e.move_count > 0)
			buf_put(&found, &(struct review){ .evidence = e }, sizeof(struct review));
	}
	all->count = found.len / sizeof(struct review);
	all->items = arena_alloc(all->arena, found.len + 1);
	if (found.len)
		memcpy(all->items, found.data, found.len);
	buf_fini(&found);
}

void liveness_add_dead(struct entry_builder *b, struct str member, int64_t heartbeat, bool legacy)
{
	if (legacy)
		entry_builder_add(b, CMD_MEMBER_DEAD, &(struct cmd_name){ member });
	else
		entry_builder_add(b, CMD_MEMBER_DEAD_IF, &(struct cmd_member_dead_if){ member, heartbeat });
}
