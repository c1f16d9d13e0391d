/* cluster:shortlist(query): the rows of cluster:fleet() without the members that a new topic cannot reach.
 *
 * Making a Lua table for each of a thousand brokers costs far more than placing a topic. The policy supplies the order
 * in which members take their turns, and this file only cuts each site's queue short.
 * policies/engine/place/shortlist.lua builds the query, and the README beside it describes the fields. */
#include <stdlib.h>

#include <math.h>

#include "base/mem.h"
#include "control/view/view_internal.h"
#include "fsm/changes/changes.h"
#include "fsm/members/tags.h"
#include "sandbox/lua_value.h"

enum { QUERY = 2, KEY_FUNCTION, KEY_ARGUMENT, TAG_CACHE }; /* stack slots */

struct query {
	struct str site_tag;
	double max_disk;
	double disk_ratio; /* Private: there is no shortlist if two capacities differ by more. 0 for no limit. */
	size_t copies, head, tail;
};

/* One for each member, in the order of the member table. */
struct candidate {
	struct site *site; /* NULL: the member is always listed. */
	struct candidate *next_in_site;
	int64_t count, leads;
	bool is_omitted;
};

struct site {
	struct str name; /* `p` is NULL for the members without a site. */
	struct candidate *first, *last;
	size_t size, omitted;
	size_t omitted_ties; /* those with `tie_count` replicas, like the last one of the queue's head */
	int64_t tie_count;
	struct site *same_hash;
};

struct sites {
	struct site *by_hash[256];
	struct known_tags { /* Members of one site usually have the same tags, which are then parsed only once. */
		const struct fsm_member *member;
		struct site *site;
	} by_tags[256];
	struct site *unused;
	size_t named;
};

struct turn {
	int64_t key;
	struct candidate *candidate;
};

static LUA_JUMPS size_t read_size(lua_State *L, const char *name)
{
	lua_getfield(L, QUERY, name);
	const lua_Integer size = lua_tointeger(L, -1);
	if (!lua_isinteger(L, -1) || size < 0 || size > INT32_MAX)
		luaL_error(L, "shortlist: %s must be an integer from 0 to %d", name, INT32_MAX);
	lua_pop(L, 1);
	return (size_t)size;
}

static LUA_JUMPS struct query read_query(lua_State *L, struct arena *arena)
{
	struct query q = { .copies = read_size(L, "copies"),
		           .head = read_size(L, "head"),
		           .tail = read_size(L, "tail") };
	luaL_argcheck(L, q.copies > 0 && q.head > 0, QUERY, "copies and head must be at least 1");
	lua_getfield(L, QUERY, "site_tag");
	q.site_tag = lua_copy_text(L, -1, arena, LUA_NAME_READ);
	lua_getfield(L, QUERY, "max_disk");
	q.max_disk = lua_tonumber(L, -1);
	lua_getfield(L, QUERY, "engine_disk_ratio");
	q.disk_ratio = lua_tonumber(L, -1);
	lua_pop(L, 3);
	return q;
}

/* The memory belongs to Lua and stays on its stack, because the key function may reset the view's scratch arena. */
static LUA_JUMPS void *push_array(lua_State *L, size_t count, size_t size)
{
	return memset(lua_newuserdatauv(L, count * size, 0), 0, count * size);
}

/* Ordinary members of one site differ only in their counts. The policy has its own rules for all others. */
static bool is_ordinary(const struct query *q, const struct view_fleet_row *row)
{
	const bool is_full = row->capacity > 0 && row->bytes > row->capacity * q->max_disk;
	return row->is_eligible &&
	       !(row->is_last_resort || row->is_silent || row->is_demoted || row->is_unreported || is_full);
}

static struct site *find_or_add_site(struct sites *sites, struct str name)
{
	struct site **link = &sites->by_hash[name.p ? fsm_hash(name) % ARRAY_LEN(sites->by_hash) : 0];
	while (*link && !(str_eq((*link)->name, name) && !(*link)->name.p == !name.p))
		link = &(*link)->same_hash;
	if (!*link) {
		*link = sites->unused++;
		**link = (struct site){ .name = name };
		sites->named += name.p != NULL;
	}
	return *link;
}

static struct site *site_of(struct sites *sites, const struct fsm_member *m, struct str tag, struct arena *arena)
{
	struct known_tags *known = &sites->by_tags[fsm_hash(m->tags) % ARRAY_LEN(sites->by_tags)];
	if (!known->member || !str_eq(known->member->tags, m->tags) || !str_eq(known->member->labels, m->labels))
		*known = (struct known_tags){ m, find_or_add_site(sites, fsm_find_member_tag(m, tag, true, arena)) };
	return known->site;
}

static void join_site(struct site *site, struct candidate *c)
{
	*(site->last ? &site->last->next_in_site : &site->first) = c;
	site->last = c;
	site->size++;
	c->site = site;
}

struct grouping {
	size_t named; /* sites */
	double least_capacity, most_capacity;
};

static LUA_JUMPS struct grouping group_by_site(lua_State *L, const struct cluster_view *v, const struct query *q,
                                               struct candidate *all)
{
	struct grouping g = { .least_capacity = INFINITY };
	struct sites sites = { .unused = lua_newuserdatauv(L, v->members->count * sizeof(struct site), 0) };
	for (size_t i = 0; i < v->members->count; i++) {
		const struct view_fleet_row row = view_read_fleet_row(L, v, i);
		if (row.capacity > 0 && row.is_eligible) {
			g.least_capacity = fmin(g.least_capacity, row.capacity);
			g.most_capacity = fmax(g.most_capacity, row.capacity);
		}
		if (!is_ordinary(q, &row))
			continue;
		all[i].leads = row.leads;
		all[i].count = q->copies > 1 ? row.replicas : row.singles;
		join_site(site_of(&sites, &v->members->rows[i], q->site_tag, v->scratch), &all[i]);
	}
	g.named = sites.named;
	return g;
}

static LUA_JUMPS int64_t call_key(lua_State *L, const struct query *q, const struct candidate *c, int64_t index)
{
	lua_pushvalue(L, KEY_FUNCTION);
	lua_pushvalue(L, KEY_ARGUMENT);
	lua_set_integer(L, "index", index);
	lua_set_integer(L, "leads", c->leads);
	lua_set_integer(L, q->copies > 1 ? "replicas" : "singles", c->count);
	lua_call(L, 1, 1);
	const int64_t key = lua_tointeger(L, -1);
	lua_pop(L, 1);
	return key;
}

static int compare_turns(const void *a, const void *b)
{
	const struct turn *x = a, *y = b;
	if (x->key != y->key)
		return x->key < y->key ? -1 : 1;
	return (x->candidate > y->candidate) - (x->candidate < y->candidate);
}

/* The site's first member by id is always kept, and carries the numbers of the omitted ones. */
static void cut_queue(struct site *site, const struct turn *queue, size_t head, size_t tail)
{
	size_t ties_end = head;
	site->tie_count = queue[head - 1].candidate->count;
	while (ties_end < site->size && queue[ties_end].candidate->count == site->tie_count)
		ties_end++;
	for (size_t i = head; i < site->size; i++) {
		const bool is_tie = i < ties_end;
		if (queue[i].candidate == site->first || (is_tie && i + tail >= ties_end))
			continue;
		queue[i].candidate->is_omitted = true;
		site->omitted++;
		site->omitted_ties += is_tie;
	}
}

static LUA_JUMPS void cut_sites(lua_State *L, const struct query *q, struct candidate *all, size_t count, size_t named)
{
	struct turn *queue = push_array(L, count, sizeof(*queue));
	for (size_t i = 0; i < count; i++) {
		struct site *site = all[i].site;
		if (!site || site->first != &all[i])
			continue;
		/* With fewer sites than replicas, one site can get several replicas of each partition. */
		const size_t per_partition = !site->name.p ? q->copies : named < q->copies ? q->copies - named + 1 : 1;
		if (site->size <= q->head * per_partition + q->tail)
			continue;
		struct turn *turn = queue;
		for (struct candidate *c = site->first; c; c = c->next_in_site)
			*turn++ = (struct turn){ call_key(L, q, c, c - all + 1), c };
		qsort(queue, site->size, sizeof(*queue), compare_turns);
		cut_queue(site, queue, q->head * per_partition, q->tail);
	}
}

static LUA_JUMPS void push_rows(lua_State *L, const struct cluster_view *v, const struct candidate *all)
{
	lua_Integer listed = 0;
	lua_newtable(L);
	for (size_t i = 0; i < v->members->count; i++) {
		const struct site *site = all[i].site;
		if (all[i].is_omitted)
			continue;
		view_push_fleet_row(L, v, i, TAG_CACHE, false);
		lua_set_integer(L, "index", (int64_t)i + 1);
		if (site && site->first == &all[i] && site->omitted > 0) {
			lua_set_integer(L, "omitted", (int64_t)site->omitted);
			lua_set_integer(L, "omitted_ties", (int64_t)site->omitted_ties);
			lua_set_integer(L, "tie_count", site->tie_count);
		}
		lua_rawseti(L, -2, ++listed);
	}
}

LUA_JUMPS int view_shortlist(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	luaL_checktype(L, QUERY, LUA_TTABLE);
	lua_settop(L, QUERY);
	lua_getfield(L, QUERY, "key");
	lua_createtable(L, 0, 3);
	lua_newtable(L);
	const struct query q = read_query(L, v->scratch);
	view_charge(v, L, VIEW_LOOKUP_WORK * v->members->count);
	struct candidate *all = push_array(L, v->members->count, sizeof(*all));
	const struct grouping g = group_by_site(L, v, &q, all);
	if (q.disk_ratio > 0 && g.most_capacity > g.least_capacity * q.disk_ratio) {
		lua_pushnil(L);
		return 1;
	}
	cut_sites(L, &q, all, v->members->count, g.named);
	push_rows(L, v, all);
	return 1;
}
