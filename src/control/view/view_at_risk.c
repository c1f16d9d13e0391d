/* cluster:at_risk(ids, lacking, seed): group the partitions that need a repair by how endangered they are.
 *
 * It takes the partitions that have a replica on one of the members `ids`, and those that have lost a replica and are
 * left with fewer than `lacking`. Lua could not read them all within its budget, so each group is a sample. */
#include <lauxlib.h>

#include "control/view/view_internal.h"
#include "control/view/view_replicas.h"
#include "fsm/history.h"
#include "sandbox/lua_value.h"

#define SAMPLE_MAX 500
#define READ_MAX 250000 /* With more partitions than this, each call reads another part of them. */
#define READ_WORK 4

/* The groups that reject writes come first. Within each half, the index is the number of working replicas. */
#define HALF (FSM_REPLICAS_MAX + 1)
#define GROUP_COUNT (2 * HALF)

struct group {
	struct fsm_place *sample;
	size_t total;
};

struct census {
	const struct cluster_view *v;
	struct str_list ids;
	struct group groups[GROUP_COUNT];
	struct rand rand;
	uint64_t stride, visited, read;
	struct str topic; /* the last one read, in the scratch arena */
	int64_t min_in_sync;
};

static int read_topic(struct census *c, struct str name)
{
	struct topic_extra extra;
	if (str_eq(c->topic, name))
		return 0;
	const int rc = fsm_get_topic_extra(c->v->txn, name, c->v->scratch, &extra);
	if (rc)
		return rc;
	c->topic = arena_str(c->v->scratch, name);
	c->min_in_sync = topic_min_in_sync(&extra);
	return 0;
}

/* Reservoir sampling keeps each partition of a large group with the same chance. */
static void add_to_group(struct census *c, struct group *g, uint32_t partition)
{
	if (!g->sample)
		g->sample = arena_alloc(c->v->scratch, SAMPLE_MAX * sizeof(*g->sample));
	const uint64_t at = g->total < SAMPLE_MAX ? g->total : rand_below(&c->rand, g->total + 1);
	g->total++;
	if (at < SAMPLE_MAX)
		g->sample[at] = (struct fsm_place){ .topic = c->topic, .partition = partition };
}

/* Has one of the first `count` members a replica? Its walk has then counted the partition. */
static bool is_counted(const struct census *c, const struct fsm_replicas *set, size_t count)
{
	for (size_t i = 0; i < set->count; i++) {
		if (str_is_among(set->items[i].id, c->ids.items, count))
			return true;
	}
	return false;
}

/* `walked` is the number of members whose partitions have been counted. The partitions that lack one come last. */
static int count_partition(struct census *c, const struct fsm_place *at, size_t walked)
{
	struct fsm_replicas set;
	struct fsm_history history;
	if (c->visited++ % c->stride != 0)
		return 0;
	c->read++;
	int rc = fsm_get_replicas(c->v->txn, at->topic, at->partition, &set);
	if (rc || fsm_is_copying(&set) || is_counted(c, &set, walked))
		return rc;
	if (walked == c->ids.count) {
		rc = fsm_get_partition_history(c->v->txn, at->topic, at->partition, &history);
		if (rc || fsm_history_is_raised(&history, &set))
			return rc;
	}
	rc = read_topic(c, at->topic);
	if (rc)
		return rc;
	int64_t working = 0;
	for (size_t i = 0; i < set.count; i++)
		working += set.items[i].in_sync && view_member_is_responsive(c->v, set.items[i].id);
	const bool rejects_writes = working < c->min_in_sync;
	add_to_group(c, &c->groups[(rejects_writes ? 0 : HALF) + working], at->partition);
	return 0;
}

/* Closes the iterator. `rc` is the result of opening it. */
static int count_walk(struct census *c, struct fsm_place_iter *it, int rc, size_t walked)
{
	struct fsm_place at;
	while (rc == 0 && (rc = fsm_place_next(it, &at)) == 0) {
		if (walked == c->ids.count || (at.roles & FSM_ROLE_REPLICA))
			rc = count_partition(c, &at, walked);
		if (rc == ERR_NOTFOUND) /* The row is an orphan. */
			rc = 0;
	}
	fsm_place_close(it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

static int take_census(struct census *c, uint32_t lacking)
{
	int rc = 0;
	for (size_t i = 0; i < c->ids.count && rc == 0; i++) {
		struct fsm_place_iter it = { 0 };
		rc = count_walk(c, &it, fsm_held_open(&it, c->v->txn, c->ids.items[i], NULL), i);
	}
	for (uint32_t replicas = 1; replicas < lacking && rc == 0 && !c->v->keeps_counts; replicas++) {
		struct fsm_place_iter it = { 0 };
		rc = count_walk(c, &it, fsm_unsettled_open(&it, c->v->txn, replicas, NULL), c->ids.count);
	}
	return rc;
}

static LUA_JUMPS struct str_list read_ids(lua_State *L, const struct cluster_view *v, int list)
{
	luaL_checktype(L, list, LUA_TTABLE);
	const size_t count = lua_rawlen(L, list);
	luaL_argcheck(L, count <= v->members->count, list, "has more ids than there are members");
	struct str *ids = arena_alloc(v->scratch, (count + 1) * sizeof(*ids));
	for (size_t i = 0; i < count; i++) {
		lua_rawgeti(L, list, (lua_Integer)i + 1);
		ids[i] = lua_copy_text(L, -1, v->scratch, LUA_NAME_READ);
		lua_pop(L, 1);
		luaL_argcheck(L, fsm_members_find(v->members, ids[i]), list, "must be a list of the ids of members");
	}
	return (struct str_list){ ids, count };
}

static LUA_JUMPS uint64_t count_replicas(lua_State *L, const struct cluster_view *v, struct str_list ids)
{
	uint64_t total = 0;
	for (size_t i = 0; i < ids.count; i++) {
		const struct fsm_member_counts counts = view_stored_counts(L, v, ids.items[i]);
		total += (uint64_t)counts.leads + counts.follows;
	}
	return total;
}

static LUA_JUMPS void push_group(lua_State *L, const struct group *g, size_t index)
{
	const size_t count = g->total < SAMPLE_MAX ? g->total : SAMPLE_MAX;
	lua_createtable(L, (int)count, 3);
	lua_set_bool(L, "rejects_writes", index < HALF);
	lua_set_integer(L, "working", (int64_t)(index % HALF));
	lua_set_integer(L, "total", (int64_t)g->total);
	for (size_t i = 0; i < count; i++) {
		lua_createtable(L, 0, 2);
		lua_set_str(L, "topic", g->sample[i].topic);
		lua_set_integer(L, "partition", g->sample[i].partition);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
}

LUA_JUMPS int view_at_risk(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	struct census c = { .v = v, .ids = read_ids(L, v, 2), .topic = STR_LIT("") };
	const lua_Integer lacking = luaL_checkinteger(L, 3);
	const uint64_t seed = (uint64_t)luaL_checkinteger(L, 4);
	luaL_argcheck(L, lacking >= 0, 3, "must not be negative");
	rand_seed(&c.rand, seed);
	c.stride = count_replicas(L, v, c.ids) / READ_MAX + 1;
	c.visited = seed % c.stride;
	if (!v->scope) /* Shards have no replicas. */
		view_check_read(L, take_census(&c, lacking < FSM_REPLICAS_MAX ? (uint32_t)lacking : FSM_REPLICAS_MAX));
	view_charge(v, L, c.read * READ_WORK);
	lua_newtable(L);
	for (size_t i = 0; i < GROUP_COUNT; i++) {
		if (c.groups[i].total > 0) {
			push_group(L, &c.groups[i], i);
			lua_rawseti(L, -2, (lua_Integer)lua_rawlen(L, -2) + 1);
		}
	}
	return 1;
}
