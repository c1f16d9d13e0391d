/* Count the partitions of a cluster for veena.score, without making a table of each. See lua/spec/score.lua. */
#include <lauxlib.h>

#include "fsm/workers/stops.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

enum { AT_CLUSTER = 1, AT_SCORE, AT_COUNTING, AT_ROWS, AT_TOPICS, AT_OFFLINE, AT_TALLIES };

/* Adds as Lua does: the sum is an integer until one of its terms is not. */
struct sum {
	bool is_float;
	lua_Unsigned integer;
	lua_Number number;
};

struct tally {
	bool is_listed, is_down;
	lua_Integer site, replicas, leaders;
	struct sum bytes;
};

struct count {
	const struct cluster_view *view;
	struct tally *members; /* by row of the view's members */
	lua_Integer sites;     /* that have a member which is up */
	lua_Integer partitions, moving, unplaced, under_replicated, below_min_in_sync, site_violations, offline;
};

static void add_to_sum(struct sum *sum, double value)
{
	if (!sum->is_float && fsm_stat_is_integer(value)) {
		sum->integer += (lua_Unsigned)value;
		return;
	}
	sum->number = (sum->is_float ? sum->number : (lua_Number)(lua_Integer)sum->integer) + value;
	sum->is_float = true;
}

static LUA_JUMPS lua_Integer get_integer(lua_State *L, int table, const char *name, lua_Integer otherwise)
{
	lua_getfield(L, table, name);
	const lua_Integer n = luaL_optinteger(L, -1, otherwise);
	lua_pop(L, 1);
	return n;
}

/* Returns NULL if the score has no such member. */
static struct tally *find_tally(const struct count *n, struct str id)
{
	const struct fsm_member *m = fsm_members_find(n->view->members, id);
	struct tally *tally = m ? &n->members[m - n->view->members->rows] : NULL;
	return tally && tally->is_listed ? tally : NULL;
}

static LUA_JUMPS void read_members(lua_State *L, struct count *n)
{
	lua_getfield(L, AT_COUNTING, "site_numbers");
	for (size_t i = 0; i < n->view->members->count; i++) {
		lua_push_str(L, n->view->members->rows[i].id);
		struct tally tally = { .is_listed = lua_rawget(L, AT_ROWS) == LUA_TTABLE };
		if (tally.is_listed) {
			lua_getfield(L, -1, "state");
			tally.is_down = str_is(str_of(luaL_checkstring(L, -1)), "down");
			lua_pop(L, 1);
			lua_rawget(L, -2);
			tally.site = luaL_checkinteger(L, -1);
		}
		n->members[i] = tally;
		lua_pop(L, 1);
	}
	lua_pop(L, 1);
}

static double read_bytes(const struct cluster_view *v, const struct view_partition *p)
{
	struct fsm_stats stats;
	if (!fsm_stats_get(v->reports, view_partition_key(FSM_REPORT_PARTITION_STATS, p), &stats, v->reports_ms))
		return 0;
	const struct fsm_stat *size = fsm_stats_find(&stats, STR_LIT("bytes"));
	return size ? size->value : 0;
}

static lua_Integer count_distinct(const lua_Integer *sites, lua_Integer count)
{
	lua_Integer distinct = 0;
	for (lua_Integer i = 0; i < count; i++) {
		lua_Integer first = 0;
		while (sites[first] != sites[i])
			first++;
		distinct += first == i;
	}
	return distinct;
}

/* A new replica counts once it has been in sync. A partition without replicas counts at its owner. */
static void count_replicas(struct count *n, const struct view_partition *p, lua_Integer wanted, lua_Integer minimum)
{
	const struct fsm_replica owner = { .id = p->owner.owner, .in_sync = true };
	const struct fsm_replica *replicas = p->set.count > 0 ? p->set.items : &owner;
	const size_t count = p->set.count > 0 ? p->set.count : 1;
	const double bytes = read_bytes(n->view, p);
	lua_Integer sites[FSM_REPLICAS_MAX], holders = 0, in_sync = 0;
	for (const struct fsm_replica *r = replicas; r < replicas + count; r++) {
		struct tally *m = r->coming ? NULL : find_tally(n, r->id);
		if (!m)
			continue;
		sites[holders++] = m->site;
		m->replicas++;
		m->leaders += str_eq(r->id, p->owner.owner);
		add_to_sum(&m->bytes, bytes);
		in_sync += r->in_sync && !m->is_down;
	}
	n->partitions++;
	n->moving += p->owner.target.len > 0 || fsm_is_copying(&p->set);
	if (p->set.count == 0)
		return;
	n->under_replicated += in_sync < wanted;
	n->below_min_in_sync += in_sync < minimum;
	n->site_violations += count_distinct(sites, holders) < (holders < n->sites ? holders : n->sites);
}

/* A shard that has lost its worker is unplaced too, but it is an outage. */
static LUA_JUMPS void check_owner(lua_State *L, struct count *n, const struct view_partition *p)
{
	const bool is_unplaced = p->owner.owner.len == 0 && !p->owner.leaderless;
	const struct tally *owner = find_tally(n, p->owner.owner);
	if (is_unplaced && fsm_topic_is_stopped(n->view->txn, p->topic))
		return;
	n->unplaced += is_unplaced;
	if (owner && !owner->is_down)
		return;
	if (is_unplaced && spec_find_last_owner(n->view, p->topic, p->partition, n->view->scratch).len == 0)
		return;
	lua_push_str(L, p->topic);
	lua_pushfstring(L, "/%d", (int)p->partition);
	lua_concat(L, 2);
	lua_rawseti(L, AT_OFFLINE, ++n->offline);
}

/* The topic's record is on top of the stack. */
static LUA_JUMPS void count_topic(lua_State *L, struct count *n)
{
	const lua_Integer wanted = get_integer(L, -1, "replicas", 1), minimum = get_integer(L, -1, "min_in_sync", 1);
	struct fsm_topic t;
	lua_getfield(L, -1, "name");
	if (fsm_get_topic(n->view->txn, str_of(luaL_checkstring(L, -1)), &t) != 0)
		luaL_error(L, "the state could not be read");
	struct view_partition p = { .topic = t.name, .topic_key = fsm_topic_key_of(t.name, fsm_topic_id(t.record)) };
	for (; p.partition < t.partition_count; p.partition++) {
		fsm_topic_owner(&t, p.partition, &p.owner);
		if (t.replicated && fsm_get_replicas_of(n->view->txn, &t, p.partition, &p.set) != 0)
			luaL_error(L, "the state could not be read");
		count_replicas(n, &p, wanted, minimum);
		check_owner(L, n, &p);
	}
}

static LUA_JUMPS void write_members(lua_State *L, const struct count *n)
{
	for (size_t i = 0; i < n->view->members->count; i++) {
		const struct tally *m = &n->members[i];
		if (!m->is_listed)
			continue;
		lua_push_str(L, n->view->members->rows[i].id);
		lua_rawget(L, AT_ROWS);
		lua_set_integer(L, "replicas", m->replicas);
		lua_set_integer(L, "leaders", m->leaders);
		if (m->bytes.is_float)
			lua_pushnumber(L, m->bytes.number);
		else
			lua_pushinteger(L, (lua_Integer)m->bytes.integer);
		lua_setfield(L, -2, "bytes");
		lua_pop(L, 1);
	}
}

int spec_count_partitions(lua_State *L)
{
	struct count n = { .view = cluster_view_check(L), .sites = get_integer(L, AT_COUNTING, "sites", 0) };
	lua_settop(L, AT_COUNTING);
	lua_getfield(L, AT_COUNTING, "rows");
	lua_getfield(L, AT_COUNTING, "next_topic");
	lua_newtable(L);
	n.members = lua_newuserdatauv(L, n.view->members->count * sizeof(*n.members), 0);
	read_members(L, &n);
	for (;; lua_settop(L, AT_TALLIES)) {
		lua_pushvalue(L, AT_TOPICS);
		lua_call(L, 0, 1);
		if (lua_isnil(L, -1))
			break;
		count_topic(L, &n);
	}
	write_members(L, &n);
	lua_pushvalue(L, AT_SCORE);
	lua_set_integer(L, "partitions", n.partitions);
	lua_set_integer(L, "moving", n.moving);
	lua_set_integer(L, "unplaced", n.unplaced);
	lua_set_integer(L, "under_replicated", n.under_replicated);
	lua_set_integer(L, "below_min_in_sync", n.below_min_in_sync);
	lua_set_integer(L, "site_violations", n.site_violations);
	lua_set_integer(L, "offline", n.offline);
	lua_pushvalue(L, AT_OFFLINE);
	lua_setfield(L, -2, "offline_partitions");
	return 0;
}
