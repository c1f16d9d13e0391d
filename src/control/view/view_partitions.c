/* Partitions that the view finds by an index: those of a member, moves and copies under way, copies that lack. */
#include <lauxlib.h>

#include "control/view/view_choices.h"
#include "control/view/view_internal.h"
#include "control/view/view_load.h"
#include "control/view/view_scope.h"
#include "fsm/partitions/assignments.h"
#include "fsm/topics/topics.h"
#include "fsm/workers/workers.h"
#include "sandbox/lua_value.h"

/* ---- one step of a walk ---- */

enum walk_kind { WALK_HELD, WALK_UNSETTLED, WALK_MOVES, WALK_COPYING, WALK_HANDOVER };

struct walk {
	enum walk_kind kind;
	struct str member; /* WALK_HELD */
	uint32_t roles;    /* the same: one of these */
	uint32_t copies;   /* WALK_UNSETTLED: that a partition has */
};

static int open_walk(struct fsm_place_iter *it, const struct cluster_view *v, const struct walk *w,
                     const struct fsm_place *after)
{
	if (v->scope && (w->kind == WALK_UNSETTLED || w->kind == WALK_COPYING))
		return ERR_NOTFOUND; /* Shards have no replicas. */
	switch (w->kind) {
	case WALK_HELD: return fsm_held_open(it, v->txn, w->member, after);
	case WALK_UNSETTLED: return fsm_unsettled_open(it, v->txn, w->copies, after);
	case WALK_MOVES: return fsm_moves_open(it, v->txn, after);
	case WALK_COPYING: return fsm_copying_open(it, v->txn, after);
	case WALK_HANDOVER: return fsm_handover_open(it, v->txn, after);
	}
	return ERR_INVALID;
}

/* The roles of the choices that would add a row to the walk's index. */
static unsigned choice_roles(const struct walk *w)
{
	if (w->kind == WALK_MOVES)
		return 1u << VIEW_CHOICE_MOVE;
	if (w->kind == WALK_COPYING)
		return 1u << VIEW_CHOICE_REPLICA;
	if (w->roles == FSM_ROLE_OWNER)
		return 1u << VIEW_CHOICE_OWNER | 1u << VIEW_CHOICE_LEADER;
	return w->roles ? 1u << VIEW_CHOICE_LEADER | 1u << VIEW_CHOICE_FOLLOWER | 1u << VIEW_CHOICE_REPLICA : 0;
}

static bool is_shown(const struct cluster_view *v, const struct walk *w, struct str topic)
{
	return view_shows_topic(v, topic, w->kind == WALK_MOVES && fsm_topic_is_stateless(v->txn, topic));
}

/* Returns true if the partition has fewer replicas than its topic, and is not meant to get more. */
static bool keeps_fewer(const struct cluster_view *v, const struct walk *w, const struct fsm_place *at)
{
	struct fsm_topic t;
	struct fsm_history history;
	if (!v->keeps_counts || w->kind != WALK_UNSETTLED || w->copies == 0)
		return false;
	if (fsm_get_topic(v->txn, at->topic, &t) != 0)
		return false;
	const struct view_partition p = { t.name, fsm_topic_key_of(t.name, fsm_topic_id(t.record)),
		                          .partition = at->partition };
	return view_partition_history(v, &p, &history) == 0 && history.had == 0;
}

/* What stands behind `after` (NULL: the first), its topic copied into the arena, since the key is the cursor's. Opens,
 * takes one, closes: between two steps of a Lua iterator nothing is held. */
static int place_behind(const struct cluster_view *v, const struct walk *w, const struct fsm_place *after,
                        struct fsm_place *out)
{
	struct fsm_place_iter it = { 0 };
	int rc = open_walk(&it, v, w, after);
	while (rc == 0) {
		rc = fsm_place_next(&it, out);
		if (rc == 0 && (w->kind != WALK_HELD || (out->roles & w->roles)) && is_shown(v, w, out->topic) &&
		    !keeps_fewer(v, w, out))
			break;
	}
	if (rc == 0)
		out->topic = arena_str(v->scratch, out->topic);
	fsm_place_close(&it);
	if (v->choices && (rc == 0 || rc == ERR_NOTFOUND))
		rc = view_choices_next(v, w->member, choice_roles(w), after, rc == 0, out) ? 0 : ERR_NOTFOUND;
	return rc;
}

/* If a partition keeps fewer replicas than its topic, its replaced leader is a surplus that the index does not list. */
static int next_place(const struct cluster_view *v, const struct walk *w, const struct fsm_place *after,
                      struct fsm_place *out)
{
	const int rc = place_behind(v, w, after, out);
	if (!v->keeps_counts || w->kind != WALK_UNSETTLED || w->copies > 0 || (rc != 0 && rc != ERR_NOTFOUND))
		return rc;
	struct fsm_place handover;
	const int handover_rc = place_behind(v, &(struct walk){ .kind = WALK_HANDOVER }, after, &handover);
	if (handover_rc != 0)
		return handover_rc == ERR_NOTFOUND ? rc : handover_rc;
	if (rc != 0 || fsm_place_precedes(&handover, out))
		*out = handover;
	return 0;
}

/* ---- lists ---- */

static LUA_JUMPS int push_list(lua_State *L, enum walk_kind kind)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct walk w = { .kind = kind };
	struct fsm_place after, at;
	lua_newtable(L);
	sandbox_mark_array(L, -1);
	lua_Integer n = 0;
	for (bool first = true;; first = false) {
		const int rc = place_behind(v, &w, first ? NULL : &after, &at);
		view_check_read(L, rc);
		if (rc != 0)
			return 1;
		after = at;
		cluster_view_push_assignment(L, v, at.topic, at.partition);
		if (lua_isnil(L, -1)) /* an orphan's: its topic is gone */
			lua_pop(L, 1);
		else
			lua_rawseti(L, -2, ++n);
	}
}

static LUA_JUMPS int view_moves(lua_State *L)
{
	return push_list(L, WALK_MOVES);
}

static LUA_JUMPS int view_copying(lua_State *L)
{
	return push_list(L, WALK_COPYING);
}

/* ---- iterators ---- */

enum step_value {
	STEP_VIEW = 1,
	STEP_KIND,
	STEP_MEMBER,
	STEP_ROLES,
	STEP_COPIES,
	STEP_END,
	STEP_TOPIC,
	STEP_PARTITION
};

/* Of partitions by their copies: when those with so many are through, those with one more follow. */
static LUA_JUMPS bool next_copies(lua_State *L, const struct walk *w)
{
	if (w->kind != WALK_UNSETTLED || w->copies + 1 >= (uint32_t)lua_tointeger(L, lua_upvalueindex(STEP_END)))
		return false;
	lua_pushinteger(L, w->copies + 1);
	lua_replace(L, lua_upvalueindex(STEP_COPIES));
	lua_pushliteral(L, "");
	lua_replace(L, lua_upvalueindex(STEP_TOPIC));
	return true;
}

static LUA_JUMPS int walk_step(lua_State *L)
{
	lua_settop(L, 1); /* a `for` gives two arguments, a call by hand none */
	lua_pushvalue(L, lua_upvalueindex(STEP_VIEW));
	lua_replace(L, 1);
	const struct cluster_view *v = cluster_view_check(L);
	for (;;) {
		const struct walk w = {
			.kind = (enum walk_kind)lua_tointeger(L, lua_upvalueindex(STEP_KIND)),
			.member = view_check_name(L, lua_upvalueindex(STEP_MEMBER)),
			.roles = (uint32_t)lua_tointeger(L, lua_upvalueindex(STEP_ROLES)),
			.copies = (uint32_t)lua_tointeger(L, lua_upvalueindex(STEP_COPIES)),
		};
		const struct fsm_place after = { .topic = view_check_name(L, lua_upvalueindex(STEP_TOPIC)),
			                         .partition =
			                             (uint32_t)lua_tointeger(L, lua_upvalueindex(STEP_PARTITION)) };
		struct fsm_place at;
		const int rc = next_place(v, &w, after.topic.len ? &after : NULL, &at);
		view_check_read(L, rc);
		if (rc != 0 && next_copies(L, &w))
			continue;
		if (rc != 0)
			return 0;
		lua_push_str(L, at.topic);
		lua_replace(L, lua_upvalueindex(STEP_TOPIC));
		lua_pushinteger(L, at.partition);
		lua_replace(L, lua_upvalueindex(STEP_PARTITION));
		cluster_view_push_assignment(L, v, at.topic, at.partition);
		if (!lua_isnil(L, -1))
			return 1;
		lua_pop(L, 1);
	}
}

/* `member` is on top of the stack. */
static LUA_JUMPS int push_step(lua_State *L, enum walk_kind kind, uint32_t roles, lua_Integer copies, lua_Integer end)
{
	const int member = lua_gettop(L);
	lua_pushvalue(L, 1);
	lua_pushinteger(L, kind);
	lua_pushvalue(L, member);
	lua_pushinteger(L, roles);
	lua_pushinteger(L, copies);
	lua_pushinteger(L, end);
	lua_pushliteral(L, "");
	lua_pushinteger(L, 0);
	lua_pushcclosure(L, walk_step, STEP_PARTITION);
	return 1;
}

static LUA_JUMPS int push_held(lua_State *L, uint32_t roles)
{
	cluster_view_check(L);
	luaL_checkstring(L, 2);
	lua_settop(L, 2);
	return push_step(L, WALK_HELD, roles, 0, 0);
}

static LUA_JUMPS int view_owned(lua_State *L)
{
	return push_held(L, FSM_ROLE_OWNER);
}

static LUA_JUMPS int view_copies(lua_State *L)
{
	return push_held(L, FSM_ROLE_REPLICA);
}

/* lacking(n): with fewer copies than their topics want and fewer than n, those with the fewest first. */
static LUA_JUMPS int view_lacking(lua_State *L)
{
	cluster_view_check(L);
	lua_Integer n = luaL_checkinteger(L, 2);
	if (n > FSM_REPLICAS_MAX)
		n = FSM_REPLICAS_MAX;
	lua_pushliteral(L, "");
	return push_step(L, n > 1 ? WALK_UNSETTLED : WALK_HELD, 0, 1, n);
}

/* surplus(): with more copies than their topics want. */
static LUA_JUMPS int view_surplus(lua_State *L)
{
	cluster_view_check(L);
	lua_pushliteral(L, "");
	return push_step(L, WALK_UNSETTLED, 0, 0, 0);
}

const luaL_Reg view_place_methods[] = {
	{ "owned", view_owned },     { "copies", view_copies },   { "moves", view_moves },
	{ "copying", view_copying }, { "lacking", view_lacking }, { "surplus", view_surplus },
	{ "stalled", view_stalled }, { "at_risk", view_at_risk }, { NULL, NULL },
};
