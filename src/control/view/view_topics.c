/* What the view says of topics and their partitions. */
#include <lauxlib.h>
#include <string.h>

#include "control/view/view_choices.h"
#include "control/view/view_internal.h"
#include "control/view/view_load.h"
#include "control/view/view_replicas.h"
#include "control/view/view_scope.h"
#include "control/view/view_show.h"
#include "fsm/partitions/assignments.h"
#include "fsm/topics/topics.h"
#include "model/records.h"
#include "sandbox/lua_value.h"

static LUA_JUMPS bool find_topic(lua_State *L, const struct cluster_view *v, struct str name, struct fsm_topic *out)
{
	const int rc = fsm_get_topic(v->txn, name, out);
	view_check_read(L, rc);
	return rc == 0;
}

/* The record and what veena adds to it, as GET gives them. */
static LUA_JUMPS void push_topic(lua_State *L, const struct cluster_view *v, const struct fsm_topic *t)
{
	view_charge(v, L, VIEW_LOOKUP_WORK + (t->record.len + t->tail.len) / 8);
	lua_push_json(L, fsm_topic_json(t, v->scratch));
	view_show_fields(&(struct view_out){ VIEW_IN_RECORD, .L = L }, VIEW_TOPIC,
	                 &(struct view_subject){ v, .topic = t });
	if (lua_getfield(L, -1, "labels") == LUA_TNIL) {
		lua_newtable(L);
		lua_setfield(L, -3, "labels");
	}
	lua_pop(L, 1);
}

void cluster_view_push_topic(lua_State *L, const struct cluster_view *v, struct str name)
{
	struct fsm_topic t;
	if (find_topic(L, v, name, &t))
		push_topic(L, v, &t);
	else
		lua_pushnil(L);
}

static LUA_JUMPS int view_topic(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	cluster_view_push_topic(L, v, view_check_name(L, 2));
	return 1;
}

/* Opens, takes one, closes: between two steps of a Lua iterator nothing is held. */
int view_next_topic(const struct cluster_view *v, struct str prefix, struct str after, struct fsm_topic *out)
{
	if (v->scope) {
		const struct str_list topics = v->scope->topics;
		size_t at = view_scope_seek(v->scope, str_cmp(after, prefix) > 0 ? after : prefix);
		at += at < topics.count && str_eq(topics.items[at], after);
		if (at == topics.count || !str_starts(topics.items[at], prefix))
			return ERR_NOTFOUND;
		return fsm_get_topic(v->txn, topics.items[at], out);
	}
	struct fsm_topic_iter it = { 0 };
	int rc = fsm_topic_iter_open(&it, v->txn, prefix, after);
	while (rc == 0 && (rc = fsm_topic_iter_next(&it, out)) == 0 && !view_shows_topic(v, out->name, out->stateless))
		continue;
	fsm_topic_iter_close(&it);
	return rc;
}

/* Upvalues: view, prefix, name of the last topic given. */
static LUA_JUMPS int topics_step(lua_State *L)
{
	lua_settop(L, 1); /* a `for` gives two arguments, a call by hand none */
	lua_pushvalue(L, lua_upvalueindex(1));
	lua_replace(L, 1);
	const struct cluster_view *v = cluster_view_check(L);
	struct fsm_topic t;
	const int rc =
	    view_next_topic(v, view_check_name(L, lua_upvalueindex(2)), view_check_name(L, lua_upvalueindex(3)), &t);
	view_check_read(L, rc);
	if (rc != 0)
		return 0;
	lua_push_str(L, t.name);
	lua_replace(L, lua_upvalueindex(3));
	push_topic(L, v, &t);
	return 1;
}

static LUA_JUMPS int view_topics(lua_State *L)
{
	cluster_view_check(L);
	lua_settop(L, 2);
	lua_pushvalue(L, 1);
	lua_pushstring(L, luaL_optstring(L, 2, ""));
	lua_pushliteral(L, "");
	lua_pushcclosure(L, topics_step, 3);
	return 1;
}

static LUA_JUMPS void push_partition(lua_State *L, const struct cluster_view *v, struct str topic_id,
                                     const struct view_partition *at)
{
	view_charge(v, L, VIEW_LOOKUP_WORK);
	lua_createtable(L, 0, at->set.count ? 16 : 8);
	view_show_assignment(&(struct view_out){ VIEW_IN_RECORD, .L = L }, v, topic_id, at);
}

static LUA_JUMPS void push_assignment(lua_State *L, const struct cluster_view *v, const struct fsm_topic *t,
                                      struct str topic_id, uint32_t p)
{
	struct view_partition at;
	view_check_read(L, view_read_partition(v, t, topic_id, p, &at));
	if (v->choices)
		view_choices_overlay(v, &at);
	push_partition(L, v, topic_id, &at);
}

void view_push_partition(lua_State *L, const struct cluster_view *v, const struct fsm_partition *p)
{
	const struct view_partition at = {
		.topic = p->at.topic,
		.topic_key = fsm_topic_key_of(p->at.topic, p->at.topic_id),
		.partition = (uint32_t)p->at.partition,
		.owner = { .owner = p->leader,
		           .version = p->at.version,
		           .leaderless = !p->leader.len,
		           .pinned = p->pinned },
		.set = p->set,
	};
	push_partition(L, v, p->at.topic_id, &at);
}

static LUA_JUMPS struct str topic_id_of(lua_State *L, const struct cluster_view *v, const struct fsm_topic *t)
{
	const struct str plain = fsm_topic_id(t->record); /* Empty if the id is missing or has escapes. */
	struct topic record;
	struct err e;
	if (plain.len)
		return plain;
	if (record_read_json(&topic_type, t->record, v->scratch, &record, NULL, &e) != 0)
		luaL_error(L, "cannot decode the stored topic: %s", e.msg);
	return record.id.p ? record.id : STR_LIT("");
}

/* A partition that the decision under way creates, and so is not stored yet. */
static LUA_JUMPS void push_new_assignment(lua_State *L, const struct cluster_view *v, struct str topic, uint32_t p)
{
	struct view_partition at = { .topic = topic, .partition = p, .owner.owner = STR_LIT("") };
	view_choices_overlay(v, &at);
	push_partition(L, v, STR_LIT(""), &at);
}

void cluster_view_push_assignment(lua_State *L, const struct cluster_view *v, struct str topic, uint32_t p)
{
	struct fsm_topic t;
	if (find_topic(L, v, topic, &t) && p < t.partition_count)
		push_assignment(L, v, &t, topic_id_of(L, v, &t), p);
	else if (p < view_choices_extent(v, topic))
		push_new_assignment(L, v, topic, p);
	else
		lua_pushnil(L);
}

static LUA_JUMPS int view_assignments(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str name = view_check_name(L, 2);
	struct fsm_topic t;
	const uint32_t stored = find_topic(L, v, name, &t) ? t.partition_count : 0;
	const uint32_t extent = view_choices_extent(v, name);
	const struct str id = stored ? topic_id_of(L, v, &t) : STR_LIT("");
	lua_newtable(L);
	sandbox_mark_array(L, -1);
	for (uint32_t p = 0; p < stored || p < extent; p++) {
		if (p < stored)
			push_assignment(L, v, &t, id, p);
		else
			push_new_assignment(L, v, name, p);
		lua_rawseti(L, -2, (lua_Integer)p + 1);
	}
	return 1;
}

static LUA_JUMPS int view_assignment(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const lua_Integer p = luaL_checkinteger(L, 3);
	cluster_view_push_assignment(L, v, view_check_name(L, 2), p < 0 || p > UINT32_MAX ? UINT32_MAX : (uint32_t)p);
	return 1;
}

const luaL_Reg view_topic_methods[] = {
	{ "topic", view_topic },
	{ "topics", view_topics },
	{ "assignments", view_assignments },
	{ "assignment", view_assignment },
	{ NULL, NULL },
};
