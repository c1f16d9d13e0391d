/* The methods through which the engine reads and updates the worklist. */
#include <lauxlib.h>
#include <stdlib.h>

#include "control/view/view_audit.h"
#include "control/view/view_internal.h"
#include "control/view/worklist.h"
#include "fsm/partitions/assignments.h"
#include "sandbox/lua_value.h"

#define KNOWN_SLOTS 127
#define LISTED_MAX 2000 /* items of each state; a run could not examine more */
#define ITEM_WORK 4
#define PARTITION_WORK 8

static const char *const state_names[] = { "changed", "open", "stale", "blocked", "settled", NULL };

struct row {
	struct work_item item;
	size_t position;
};

/* The item that has waited longest comes first. Among equals a small one does, so that a run covers the most topics. */
static int compare_rows(const void *a, const void *b)
{
	const struct row *x = a, *y = b;
	if (x->item.turn != y->item.turn)
		return x->item.turn < y->item.turn ? -1 : 1;
	if (x->item.count != y->item.count)
		return x->item.count < y->item.count ? -1 : 1;
	return (x->position > y->position) - (x->position < y->position);
}

static bool is_audit(const struct cluster_view *v)
{
	return v->audit && v->audit->part != VIEW_AUDIT_DRAIN;
}

/* Copies the items into the scratch arena. An audit gets only those that its round has not examined yet. */
static int read_rows(const struct cluster_view *v, struct str goals, struct row **rows, size_t *count)
{
	struct worklists temporary = { 0 };
	struct worklist *list = worklist_of(v->worklists ? v->worklists : &temporary, v);
	const int rc = worklist_update(list, v, goals);
	*rows = arena_alloc(v->scratch, (list->count + 1) * sizeof(**rows));
	*count = 0;
	for (size_t i = 0; i < list->count; i++) {
		struct work_item *item = &list->items[i];
		if (is_audit(v) && v->audit->part == 0)
			item->is_audited = false;
		if (is_audit(v) && item->is_audited)
			continue;
		struct row *row = &(*rows)[(*count)++];
		*row = (struct row){ *item, i };
		row->item.topic = arena_str(v->scratch, item->topic);
	}
	worklists_clear(&temporary);
	qsort(*rows, *count, sizeof(**rows), compare_rows);
	return rc;
}

static LUA_JUMPS void push_queue(lua_State *L, const struct row *rows, size_t count, enum work_state state)
{
	int64_t partitions = 0, listed = 0;
	lua_newtable(L);
	for (const struct row *row = rows; row < rows + count; row++) {
		if (row->item.state != state)
			continue;
		partitions += row->item.count;
		if (listed == LISTED_MAX)
			continue;
		lua_createtable(L, 0, 4);
		lua_set_integer(L, "position", (int64_t)row->position);
		lua_set_str(L, "topic", row->item.topic);
		lua_set_integer(L, "first", row->item.first);
		lua_set_integer(L, "count", row->item.count);
		lua_rawseti(L, -2, ++listed);
	}
	lua_set_integer(L, "partitions", partitions);
}

/* worklist(goals) returns, by state, a list of { position, topic, first, count } with the total of `partitions`. */
static LUA_JUMPS int view_worklist(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	struct row *rows;
	size_t count;
	view_check_read(L, read_rows(v, view_check_name(L, 2), &rows, &count));
	view_charge(v, L, ITEM_WORK * count);
	lua_createtable(L, 0, WORK_STATES);
	for (enum work_state state = 0; state < WORK_STATES; state++) {
		push_queue(L, rows, count, state);
		lua_setfield(L, -2, state_names[state]);
	}
	return 1;
}

/* examined(position, state) records the result for an item that this run has received. */
static LUA_JUMPS int view_examined(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const lua_Integer position = luaL_checkinteger(L, 2);
	const enum work_state state = (enum work_state)luaL_checkoption(L, 3, NULL, state_names);
	if (!v->worklists)
		return 0;
	struct worklist *list = worklist_of(v->worklists, v);
	luaL_argcheck(L, position >= 0 && (size_t)position < list->count, 2, "is not in the worklist");
	struct work_item *item = &list->items[position];
	v->worklists->has_progressed |= item->state != state;
	item->is_audited |= is_audit(v);
	/* An audit corrects nothing, so a violation keeps its place in the queue of the rebalance. */
	if (!is_audit(v) || state == WORK_SETTLED)
		item->turn = list->turn;
	item->state = state;
	return 0;
}

static LUA_JUMPS void append_pair(lua_State *L, lua_Integer *length, lua_Integer partition)
{
	lua_rawseti(L, -2, *length + 2);
	lua_pushinteger(L, partition);
	lua_rawseti(L, -2, *length + 1);
	*length += 2;
}

/* Reads the holders of a partition, replicated or not. Returns false if it has a move in flight. */
static LUA_JUMPS bool read_holders(lua_State *L, const struct cluster_view *v, const struct fsm_topic *t, uint32_t p,
                                   struct fsm_replicas *set)
{
	struct fsm_owner owner;
	fsm_topic_owner(t, p, &owner);
	set->count = 0;
	if (t->replicated)
		view_check_read(L, fsm_get_replicas_of(v->txn, t, p, set));
	for (size_t i = 0; i < set->count; i++) {
		if (set->items[i].coming || set->items[i].replaces.len > 0)
			return false;
	}
	if (set->count == 0 && owner.owner.len > 0)
		set->items[set->count++].id = owner.owner;
	return owner.target.len == 0;
}

/* The ids that one call has found to be known. A topic stores each id once, so its address identifies it. */
struct known_ids {
	int table; /* its index on the stack */
	struct str found[KNOWN_SLOTS];
};

/* A lookup in Lua must first intern the id, which would take most of the time of an audit. */
static LUA_JUMPS bool is_known(lua_State *L, struct known_ids *known, struct str id)
{
	struct str *slot = &known->found[(uintptr_t)id.p % KNOWN_SLOTS];
	if (slot->p && slot->p == id.p && slot->len == id.len)
		return true;
	lua_push_str(L, id);
	const bool is_found = lua_rawget(L, known->table) != LUA_TNIL;
	lua_pop(L, 1);
	if (is_found)
		*slot = id;
	return is_found;
}

/* other_holders(topic, first, count, known) lists the replicas of these partitions on the members whose id is not a
 * key of `known`, as a flat list of numbers and ids. A partition with a move in flight has one item, with false. */
static LUA_JUMPS int view_other_holders(lua_State *L)
{
	struct known_ids known = { .table = 5 };
	const struct cluster_view *v = cluster_view_check(L);
	const lua_Integer first = luaL_checkinteger(L, 3), count = luaL_checkinteger(L, 4);
	struct fsm_topic t;
	luaL_argcheck(L, first >= 0, 3, "must be at least 0");
	luaL_checktype(L, known.table, LUA_TTABLE);
	const int rc = fsm_get_topic(v->txn, view_check_name(L, 2), &t);
	view_check_read(L, rc);
	lua_Integer length = 0;
	lua_newtable(L);
	for (lua_Integer p = first; rc == 0 && p < t.partition_count && p - first < count; p++) {
		struct fsm_replicas set;
		view_charge(v, L, PARTITION_WORK);
		if (!read_holders(L, v, &t, (uint32_t)p, &set)) {
			lua_pushboolean(L, false);
			append_pair(L, &length, p);
			continue;
		}
		for (size_t i = 0; i < set.count; i++) {
			if (!is_known(L, &known, set.items[i].id)) {
				lua_push_str(L, set.items[i].id);
				append_pair(L, &length, p);
			}
		}
	}
	return 1;
}

const luaL_Reg view_worklist_methods[] = {
	{ "worklist", view_worklist },
	{ "examined", view_examined },
	{ "other_holders", view_other_holders },
	{ NULL, NULL },
};
