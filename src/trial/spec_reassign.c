/* Set and read the replicas of a test cluster in bulk, for a caller that examines many layouts of one cluster.
 *
 * A reassignment is not a move: nothing is copied, and no history or load changes. The result is the cluster that a
 * description with those replicas would give. */
#include "trial/spec_reassign.h"

#include <inttypes.h>
#include <lauxlib.h>

#include "base/mem.h"
#include "fsm/partitions/assignments.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "model/records.h"
#include "trial/spec_internal.h"

enum { AT_CLUSTER = 1, AT_LIST, AT_ITEM };

static LUA_JUMPS struct str read_text(lua_State *L, struct spec_cluster *c)
{
	struct str text;
	text.p = luaL_checklstring(L, -1, &text.len);
	text = arena_str(&c->step, text);
	lua_pop(L, 1);
	return text;
}

static LUA_JUMPS int64_t read_integer(lua_State *L, const char *name)
{
	lua_getfield(L, AT_ITEM, name);
	const int64_t value = luaL_checkinteger(L, -1);
	lua_pop(L, 1);
	return value;
}

static LUA_JUMPS void find_topic(lua_State *L, const struct spec_cluster *c, struct str name, struct fsm_topic *out)
{
	if (fsm_get_topic(c->view.txn, name, out) != 0)
		luaL_error(L, "the cluster has no topic '%s'", name.p);
}

struct address {
	struct str topic, topic_id;
	int64_t partition;
	uint64_t epoch;
};

static void add_in_sync(struct spec_cluster *c, const struct address *at, struct str id)
{
	entry_builder_add(&c->builder, CMD_IN_SYNC_CHANGE,
	                  &(struct cmd_in_sync_change){ at->topic, at->topic_id, at->partition, at->epoch, id, true });
}

static void add_removal(struct spec_cluster *c, const struct address *at, struct str id)
{
	entry_builder_add(&c->builder, CMD_REPLICAS_CHANGE,
	                  &(struct cmd_replicas_change){ at->topic, at->topic_id, at->partition, at->epoch, STR_LIT(""),
	                                                 id, STR_LIT("") });
}

/* Hooks see the replicas in their stored order, so all followers leave, and the new ones join in the given order. */
static void replace_replicas(struct spec_cluster *c, struct address at, const struct fsm_replicas *old,
                             struct str_list ids)
{
	const struct str old_leader = old->items[0].id;
	for (size_t i = 1; i < old->count; i++)
		add_removal(c, &at, old->items[i].id);
	if (!str_eq(old_leader, ids.items[0])) {
		add_in_sync(c, &at, ids.items[0]);
		entry_builder_add(&c->builder, CMD_LEADER_CHANGE,
		                  &(struct cmd_leader_change){ at.topic, at.topic_id, at.partition, at.epoch,
		                                               ids.items[0], false, STR_LIT("") });
		at.epoch++;
		add_removal(c, &at, old_leader);
	}
	for (size_t i = 1; i < ids.count; i++)
		add_in_sync(c, &at, ids.items[i]);
}

static LUA_JUMPS void reassign_partition(lua_State *L, struct spec_cluster *c, const struct fsm_topic *t,
                                         struct address at)
{
	struct str ids[FSM_REPLICAS_MAX];
	struct fsm_replicas old;
	size_t count = 0;
	at.partition = read_integer(L, "partition");
	luaL_argcheck(L, lua_getfield(L, AT_ITEM, "replicas") == LUA_TTABLE, AT_LIST, "expected a list of replicas");
	while (count < FSM_REPLICAS_MAX && lua_rawgeti(L, AT_ITEM + 1, (lua_Integer)count + 1) != LUA_TNIL)
		ids[count++] = read_text(L, c);
	if (count == 0 || at.partition < 0 || at.partition >= (int64_t)t->partition_count ||
	    fsm_get_replicas_of(c->view.txn, t, (uint32_t)at.partition, &old) != 0 || (old.count == 0 && count > 1))
		luaL_error(L, "cannot reassign %s/%d", at.topic.p, (int)at.partition);
	at.epoch = old.epoch;
	entry_builder_add(&c->builder, CMD_PARTITION_PIN,
	                  &(struct cmd_partition_pin){ at.topic, at.partition, at.topic_id, false });
	if (old.count > 0)
		replace_replicas(c, at, &old, (struct str_list){ ids, count });
	else
		entry_builder_add(
		    &c->builder, CMD_PARTITION_ASSIGN,
		    &(struct assignment){ .topic = at.topic, .partition = at.partition, .owner_id = ids[0] });
}

static LUA_JUMPS void set_counts(lua_State *L, struct spec_cluster *c, const struct address *at)
{
	const struct str_pair options[] = {
		{ STR_LIT("min_in_sync"), str_of(arena_printf(&c->step, "%" PRId64, read_integer(L, "min_in_sync"))) },
		{ STR_LIT("replicas"), str_of(arena_printf(&c->step, "%" PRId64, read_integer(L, "replicas"))) },
	};
	entry_builder_add(&c->builder, CMD_TOPIC_OPTIONS,
	                  &(struct cmd_topic_options){ at->topic, at->topic_id, { options, ARRAY_LEN(options) } });
}

int spec_reassign(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, AT_CLUSTER);
	luaL_checktype(L, AT_LIST, LUA_TTABLE);
	lua_settop(L, AT_LIST);
	if (c->is_borrowed)
		return luaL_error(L, "cannot modify a node's live state");
	for (lua_Integer i = 1; lua_rawgeti(L, AT_LIST, i) == LUA_TTABLE; i++) {
		struct fsm_topic t;
		arena_reset(&c->step);
		lua_getfield(L, AT_ITEM, "topic");
		struct address at = { .topic = read_text(L, c) };
		find_topic(L, c, at.topic, &t);
		at.topic_id = fsm_topic_id(t.record);
		const bool is_partition = lua_getfield(L, AT_ITEM, "partition") != LUA_TNIL;
		lua_settop(L, AT_ITEM);
		if (is_partition)
			reassign_partition(L, c, &t, at);
		else
			set_counts(L, c, &at);
		spec_end_entry(L, c);
		lua_settop(L, AT_LIST);
	}
	spec_apply_added(L, c);
	return 0;
}

static void put_id(struct buf *out, struct str id)
{
	if (id.len > 0 && out->len > 0)
		buf_putc(out, ' ');
	buf_put(out, id.p, id.len);
}

int spec_list_holders(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, AT_CLUSTER);
	struct fsm_topic t;
	find_topic(L, c, str_of(luaL_checkstring(L, 2)), &t);
	lua_createtable(L, (int)t.partition_count, 0);
	for (uint32_t p = 0; p < t.partition_count; p++) {
		struct fsm_replicas set;
		struct fsm_owner owner;
		if (fsm_get_replicas_of(c->view.txn, &t, p, &set) != 0)
			return luaL_error(L, "the state could not be read");
		fsm_topic_owner(&t, p, &owner);
		buf_clear(&c->json);
		put_id(&c->json, owner.owner);
		put_id(&c->json, owner.target);
		for (size_t i = 0; i < set.count; i++) {
			if (!str_eq(set.items[i].id, owner.owner))
				put_id(&c->json, set.items[i].id);
		}
		lua_pushstring(L, buf_cstr(&c->json));
		lua_rawseti(L, -2, (lua_Integer)p + 1);
	}
	return 1;
}
