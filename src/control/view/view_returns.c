#include "control/view/view_returns.h"

#include "control/view/view_internal.h"
#include "control/view/view_scope.h"
#include "fsm/workers/returns.h"
#include "sandbox/lua_value.h"

#define SHARD_WORK 2 /* of looking for one shard's former owner */

const struct fsm_member *view_find_former_owner(const struct cluster_view *v, const struct view_partition *p)
{
	struct view_former_owner given;
	if (!v->scope)
		return NULL;
	const struct str id = fsm_find_former_owner(v->txn, p->topic, p->partition, v->steady_ms);
	if (id.len == 0 && v->ages_from_records &&
	    fsm_reports_get(v->reports, view_partition_key(FSM_REPORT_FORMER_OWNER, p), &given, v->reports_ms) >= 0)
		return fsm_members_find(v->members, str_of(given.id));
	return fsm_members_find(v->members, id);
}

/* Appends to the list on top of the stack. */
static LUA_JUMPS void add_shards_away(lua_State *L, const struct cluster_view *v, struct str name)
{
	struct view_partition p = { .topic = name };
	struct fsm_topic t;
	if (fsm_get_topic(v->txn, name, &t) != 0)
		return;
	view_check_read(L, fsm_topic_key(&t, v->scratch, &p.topic_key));
	view_charge(v, L, (uint64_t)t.partition_count * SHARD_WORK);
	for (; p.partition < t.partition_count; p.partition++) {
		const struct fsm_member *former = view_find_former_owner(v, &p);
		fsm_topic_owner(&t, p.partition, &p.owner);
		if (!former || str_eq(former->id, p.owner.owner))
			continue;
		lua_createtable(L, 0, 2);
		lua_set_str(L, "topic", name);
		lua_set_integer(L, "partition", p.partition);
		lua_rawseti(L, -2, (lua_Integer)lua_rawlen(L, -2) + 1);
	}
}

/* returning(): the shards whose former owner has come back and does not own them. Nil in a view of brokers. */
static LUA_JUMPS int view_returning(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	if (!v->scope)
		return 0;
	lua_newtable(L);
	sandbox_mark_array(L, -1);
	for (size_t i = 0; i < v->scope->topics.count; i++)
		add_shards_away(L, v, v->scope->topics.items[i]);
	return 1;
}

const luaL_Reg view_return_methods[] = { { "returning", view_returning }, { NULL, NULL } };
