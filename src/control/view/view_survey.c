/* cluster:survey counts over all partitions, which a policy could not do within its budget.
 *
 * The policy defines each member's site, pool and weight, and decides what to do about the findings. A replica that is
 * being moved counts at its target. docs/balancing.md describes the arguments and the result. */
#include "control/sandbox/lua_value.h"
#include "control/view/view_internal.h"
#include "control/view/view_load.h"
#include "fsm/changes/changes.h"
#include "fsm/partitions/assignments.h"

#define SAMPLE_MAX 1000
#define PROBE_PARTITIONS 20000
#define NO_SITE 0
#define SKEW 3         /* the smallest difference in one topic's replicas that is reported */
#define SKEW_RATIO 1.5 /* and the smallest multiple of a member's share */

enum { ARG_MEMBERS = 2, ARG_OPTIONS, SITE_NUMBERS, POOL_NUMBERS, SITE_NAMES, POOL_NAMES };
enum finding_kind { CROWDED, MISPLACED, LACKING, DISPLACED, SKEWED, FINDING_KINDS };

struct tally {
	struct str id, pool_name;
	uint32_t site, pool;
	double weight; /* 0 if the member is not eligible */
	double load;
	uint32_t unreported, replicas;
	uint32_t *barred; /* per site: replicas whose move there would reduce site diversity */
	uint32_t topic, in_topic;
};

struct finding {
	struct str topic;
	uint32_t partition;
	const struct tally *from, *to;
};

struct sample {
	struct finding *items;
	size_t total;
};

struct site {
	uint32_t pool;     /* scratch of count_pool_sites */
	uint32_t in_topic; /* scratch of find_skew */
	double weight;
	const struct tally *fullest;
};

struct survey {
	const struct cluster_view *view;
	struct rand rand;
	struct str metric, label;
	struct tally *members, **table;
	size_t count, table_mask;
	struct site *sites;
	uint32_t site_count, *pool_sites;
	struct sample found[FINDING_KINDS];
	uint64_t partitions, reported;
	double reported_sum;
	bool with_history, is_probe, is_partial;
	int64_t moved_at;
	/* the current topic */
	uint64_t topic_key;
	uint32_t topic, wanted;
	struct str pool_name;
	const struct tally *peak; /* a member with at least SKEW of its replicas */
};

static struct tally **find_slot(const struct survey *s, struct str id)
{
	size_t i = fsm_hash(id) & s->table_mask;
	while (s->table[i] && !str_eq(s->table[i]->id, id))
		i = (i + 1) & s->table_mask;
	return &s->table[i];
}

/* Reservoir sampling, so that findings which cannot be fixed do not hide the others in every pass. */
static void add_finding(struct survey *s, enum finding_kind kind, struct finding f)
{
	struct sample *sample = &s->found[kind];
	if (!sample->items)
		sample->items = arena_alloc(s->view->scratch, SAMPLE_MAX * sizeof(f));
	const size_t at = sample->total < SAMPLE_MAX ? sample->total : rand_below(&s->rand, sample->total + 1);
	sample->total++;
	if (at >= SAMPLE_MAX)
		return;
	f.topic = arena_str(s->view->scratch, f.topic);
	sample->items[at] = f;
}

/* ---- one partition ---- */

static bool is_replaced(const struct fsm_replicas *set, struct str id)
{
	for (size_t i = 0; i < set->count; i++) {
		if (set->items[i].replaces.len && str_eq(set->items[i].replaces, id))
			return true;
	}
	return false;
}

static int list_holders(const struct survey *s, const struct fsm_topic *t, uint32_t p, struct tally **out, size_t *n)
{
	struct fsm_replicas set;
	if (!t->replicated) {
		struct fsm_owner o;
		fsm_topic_owner(t, p, &o);
		out[0] = *find_slot(s, o.target.len ? o.target : o.owner);
		*n = out[0] != NULL;
		return 0;
	}
	const int rc = fsm_get_replicas(s->view->txn, t->name, p, &set);
	for (size_t i = 0; rc == 0 && i < set.count; i++) {
		out[*n] = *find_slot(s, set.items[i].id);
		*n += out[*n] && !is_replaced(&set, set.items[i].id);
	}
	return rc;
}

/* Returns the number of distinct sites. */
static size_t count_sites(struct tally *const *holders, size_t n)
{
	uint32_t peers[FSM_REPLICAS_MAX] = { 0 };
	bool repeated[FSM_REPLICAS_MAX] = { false };
	size_t distinct = 0;
	for (size_t i = 0; i < n; i++) {
		for (size_t k = 0; k < i && holders[i]->site != NO_SITE; k++) {
			const bool same = holders[k]->site == holders[i]->site;
			peers[i] += same;
			peers[k] += same;
			repeated[i] |= same;
		}
	}
	for (size_t i = 0; i < n; i++) {
		const uint32_t site = holders[i]->site;
		holders[i]->replicas++;
		distinct += !repeated[i];
		for (size_t k = 0; k < n && !repeated[i]; k++)
			holders[k]->barred[site] += holders[k]->site != site && peers[i] >= peers[k];
	}
	return distinct;
}

static void count_load(struct survey *s, const struct finding *at, struct tally *const *holders, size_t n)
{
	double value;
	const bool known =
	    s->metric.len && view_partition_stat(s->view, s->topic_key, at->partition, s->metric, &value);
	s->reported += known;
	s->reported_sum += known ? value : 0;
	for (size_t i = 0; i < n; i++) {
		holders[i]->load += known ? value : 0;
		holders[i]->unreported += !known;
	}
}

static int count_history(struct survey *s, const struct fsm_topic *t, const struct finding *at)
{
	struct view_partition p = { .topic = t->name, .topic_key = s->topic_key, .partition = at->partition };
	struct fsm_history history;
	const int rc = view_partition_history(s->view, &p, &history);
	if (rc != 0)
		return rc;
	fsm_topic_owner(t, at->partition, &p.owner);
	if (t->replicated && history.preferred[0] && !str_is(p.owner.owner, history.preferred))
		add_finding(s, DISPLACED, *at);
	if (history.at > s->moved_at)
		s->moved_at = history.at;
	return 0;
}

static int count_partition(struct survey *s, const struct fsm_topic *t, uint32_t p)
{
	const struct finding at = { .topic = t->name, .partition = p };
	struct tally *holders[FSM_REPLICAS_MAX];
	size_t n = 0;
	bool misplaced = false;
	const int rc = list_holders(s, t, p, holders, &n);
	if (rc != 0 || n == 0)
		return rc;
	count_load(s, &at, holders, n);
	for (size_t i = 0; i < n; i++) {
		struct tally *m = holders[i];
		m->in_topic = m->topic == s->topic ? m->in_topic + 1 : 1;
		m->topic = s->topic;
		if (m->in_topic >= SKEW && m->weight > 0)
			s->peak = m;
		misplaced |= s->label.len && !str_eq(m->pool_name, s->pool_name);
	}
	const size_t sites = t->replicated ? count_sites(holders, n) : 1;
	if (sites < n && sites < s->pool_sites[holders[0]->pool])
		add_finding(s, CROWDED, at);
	if (misplaced)
		add_finding(s, MISPLACED, at);
	if (n < s->wanted)
		add_finding(s, LACKING, at);
	return s->with_history ? count_history(s, t, &at) : 0;
}

/* ---- one topic ---- */

static double excess(const struct tally *m)
{
	return m ? ((double)m->in_topic - (SKEW - 1)) / m->weight : 0;
}

static bool is_comparable(const struct survey *s, const struct tally *m)
{
	return m->weight > 0 && m->pool == s->peak->pool;
}

static void add_to_group(struct site *group, const struct tally *m)
{
	group->in_topic += m->in_topic;
	group->weight += m->weight;
	if (excess(m) > excess(group->fullest))
		group->fullest = m;
}

/* Finds the two members that differ most, if the fuller one is well above its share. A site that has a replica
 * per partition is compared only within itself. */
static void find_skew(struct survey *s, const struct fsm_topic *t)
{
	struct site pool = { 0 };
	struct finding worst = { .topic = t->name };
	double widest = 0;
	for (uint32_t i = 0; i <= s->site_count; i++)
		s->sites[i] = (struct site){ 0 };
	for (struct tally *m = s->members; m < s->members + s->count; m++) {
		m->in_topic = m->topic == s->topic ? m->in_topic : 0;
		if (is_comparable(s, m)) {
			add_to_group(&s->sites[m->site], m);
			add_to_group(&pool, m);
		}
	}
	for (const struct tally *m = s->members; m < s->members + s->count; m++) {
		const struct site *site = &s->sites[m->site];
		const bool saturated = t->replicated && m->site != NO_SITE && site->in_topic >= t->partition_count;
		const struct site *group = saturated ? site : &pool;
		if (!is_comparable(s, m) || excess(group->fullest) < group->in_topic / group->weight ||
		    group->fullest->in_topic / group->fullest->weight < SKEW_RATIO * group->in_topic / group->weight)
			continue;
		const double gap = excess(group->fullest) - (m->in_topic + 1) / m->weight;
		if (gap >= widest) {
			widest = gap;
			worst.from = group->fullest;
			worst.to = m;
		}
	}
	if (worst.to)
		add_finding(s, SKEWED, worst);
}

static int count_topic(struct survey *s, const struct fsm_topic *t, struct arena *arena)
{
	struct topic_extra extra = { 0 };
	int rc = t->replicated || s->label.len ? fsm_get_topic_extra(s->view->txn, t->name, arena, &extra) : 0;
	const struct str id = fsm_topic_id(t->record); /* quick, but empty if the id has escapes */
	s->topic_key = fsm_topic_key_of(t->name, id);
	if (rc == 0 && id.len == 0)
		rc = fsm_topic_key(t, arena, &s->topic_key);
	s->topic++;
	s->peak = NULL;
	s->wanted = (uint32_t)extra.replicas;
	s->partitions += t->partition_count;
	s->pool_name = STR_LIT("");
	for (size_t i = 0; rc == 0 && i < extra.labels.count; i++) {
		if (str_eq(extra.labels.items[i].key, s->label))
			s->pool_name = extra.labels.items[i].value;
	}
	for (uint32_t p = 0; rc == 0 && p < t->partition_count; p++)
		rc = count_partition(s, t, p);
	if (rc == 0 && s->peak)
		find_skew(s, t);
	return rc;
}

static int count_topics(struct survey *s)
{
	struct fsm_topic_iter it = { 0 };
	struct arena arena = { 0 };
	struct fsm_topic t;
	int rc = fsm_topic_iter_open(&it, s->view->txn, STR_LIT(""), STR_LIT(""));
	while (rc == 0 && (rc = fsm_topic_iter_next(&it, &t)) == 0) {
		s->is_partial = s->is_probe && s->reported == 0 && s->partitions >= PROBE_PARTITIONS;
		if (s->is_partial)
			break;
		rc = count_topic(s, &t, &arena);
		arena_reset(&arena);
	}
	fsm_topic_iter_close(&it);
	arena_fini(&arena);
	return rc;
}

/* ---- arguments ---- */

/* Access is raw: a metamethod could call the view, which resets the scratch arena. */
static LUA_JUMPS int push_field(lua_State *L, int table, const char *name)
{
	lua_pushstring(L, name);
	return lua_rawget(L, table);
}

static LUA_JUMPS struct str read_text(lua_State *L, const struct survey *s, int table, const char *name)
{
	push_field(L, table, name);
	const struct str text = lua_copy_text(L, -1, s->view->scratch, LUA_NAME_READ);
	lua_pop(L, 1);
	return text;
}

/* Numbers the distinct values of a field from 1; nil is 0. The caller clears the stack. */
static LUA_JUMPS uint32_t read_group(lua_State *L, int row, const char *field, int numbers, int names)
{
	if (push_field(L, row, field) == LUA_TNIL)
		return 0;
	lua_pushvalue(L, -1);
	if (lua_rawget(L, numbers) != LUA_TNIL)
		return (uint32_t)lua_tointeger(L, -1);
	const lua_Integer number = (lua_Integer)lua_rawlen(L, names) + 1;
	lua_copy(L, -2, -1);
	lua_rawseti(L, names, number);
	lua_pushinteger(L, number);
	lua_rawset(L, numbers);
	return (uint32_t)number;
}

static LUA_JUMPS void read_members(lua_State *L, struct survey *s)
{
	const int row = POOL_NAMES + 1;
	s->count = lua_rawlen(L, ARG_MEMBERS);
	luaL_argcheck(L, s->count <= s->view->members->count, ARG_MEMBERS, "has more rows than there are members");
	while (s->table_mask < 4 * s->count)
		s->table_mask = 2 * s->table_mask + 1;
	s->table = arena_zalloc(s->view->scratch, (s->table_mask + 1) * sizeof(struct tally *));
	s->members = arena_zalloc(s->view->scratch, (s->count + 1) * sizeof(*s->members));
	for (size_t i = 0; i < s->count; i++) {
		struct tally *m = &s->members[i];
		const int type = lua_rawgeti(L, ARG_MEMBERS, (lua_Integer)i + 1);
		luaL_argcheck(L, type == LUA_TTABLE, ARG_MEMBERS, "must be a list from cluster:fleet()");
		m->id = read_text(L, s, row, "id");
		m->pool_name = read_text(L, s, row, "pool");
		m->site = read_group(L, row, "site", SITE_NUMBERS, SITE_NAMES);
		m->pool = read_group(L, row, "pool", POOL_NUMBERS, POOL_NAMES);
		push_field(L, row, "eligible");
		if (lua_toboolean(L, -1))
			m->weight = push_field(L, row, "weight") == LUA_TNUMBER ? lua_tonumber(L, -1) : 1;
		*find_slot(s, m->id) = m;
		lua_settop(L, POOL_NAMES);
	}
	s->site_count = (uint32_t)lua_rawlen(L, SITE_NAMES);
	view_charge(s->view, L, s->count * (VIEW_LOOKUP_WORK + s->site_count));
	s->sites = arena_zalloc(s->view->scratch, (s->site_count + 1) * sizeof(*s->sites));
	for (size_t i = 0; i < s->count; i++)
		s->members[i].barred = arena_zalloc(s->view->scratch, (s->site_count + 1) * sizeof(uint32_t));
}

/* Counts the sites in which each pool has an eligible member. A member without a site counts as one. */
static void count_pool_sites(struct survey *s, size_t pools)
{
	s->pool_sites = arena_zalloc(s->view->scratch, (pools + 1) * sizeof(*s->pool_sites));
	for (uint32_t pool = 0; pool <= pools; pool++) {
		for (const struct tally *m = s->members; m < s->members + s->count; m++) {
			if (m->pool == pool && m->weight > 0) {
				s->pool_sites[pool] += m->site == NO_SITE || s->sites[m->site].pool != pool + 1;
				s->sites[m->site].pool = pool + 1;
			}
		}
	}
}

/* ---- the result ---- */

static LUA_JUMPS void push_sample(lua_State *L, const struct sample *sample)
{
	lua_newtable(L);
	lua_set_integer(L, "total", (int64_t)sample->total);
	for (size_t i = 0; i < sample->total && i < SAMPLE_MAX; i++) {
		const struct finding *f = &sample->items[i];
		lua_createtable(L, 0, 2);
		lua_set_str(L, "topic", f->topic);
		if (f->to) {
			lua_set_str(L, "from", f->from->id);
			lua_set_str(L, "to", f->to->id);
		} else {
			lua_set_integer(L, "partition", f->partition);
		}
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
}

static LUA_JUMPS void push_tally(lua_State *L, const struct survey *s, const struct tally *m, double mean)
{
	lua_createtable(L, 0, 2);
	lua_pushnumber(L, m->load + mean * m->unreported);
	lua_setfield(L, -2, "load");
	lua_newtable(L);
	for (uint32_t site = 1; site <= s->site_count && m->replicas > 0; site++) {
		if (m->barred[site] < m->replicas)
			continue;
		lua_rawgeti(L, SITE_NAMES, site);
		lua_pushboolean(L, 1);
		lua_rawset(L, -3);
	}
	lua_setfield(L, -2, "barred");
}

int view_survey(lua_State *L)
{
	static const char *const names[FINDING_KINDS] = { "crowded", "misplaced", "lacking", "displaced", "skewed" };
	struct survey s = { .view = cluster_view_check(L) };
	luaL_checktype(L, ARG_MEMBERS, LUA_TTABLE);
	luaL_checktype(L, ARG_OPTIONS, LUA_TTABLE);
	for (lua_settop(L, ARG_OPTIONS); lua_gettop(L) < POOL_NAMES;)
		lua_newtable(L);
	s.metric = read_text(L, &s, ARG_OPTIONS, "metric");
	s.label = read_text(L, &s, ARG_OPTIONS, "pool_label");
	push_field(L, ARG_OPTIONS, "history");
	s.with_history = lua_toboolean(L, -1);
	push_field(L, ARG_OPTIONS, "probe");
	s.is_probe = lua_toboolean(L, -1);
	lua_pop(L, 2);
	read_members(L, &s);
	count_pool_sites(&s, lua_rawlen(L, POOL_NAMES));
	/* The index of an idle cluster stands still, and the sample must still change. */
	rand_seed(&s.rand, s.view->index + (uint64_t)(int64_t)s.view->now_s);
	view_check_read(L, count_topics(&s));
	view_charge(s.view, L, 2 * s.partitions);

	const double mean = s.reported ? s.reported_sum / (double)s.reported : 0;
	lua_newtable(L);
	lua_pushnumber(L, mean);
	lua_setfield(L, -2, "mean");
	lua_set_integer(L, "moved_at", s.moved_at);
	lua_set_bool(L, "partial", s.is_partial);
	for (size_t kind = 0; kind < FINDING_KINDS; kind++) {
		push_sample(L, &s.found[kind]);
		lua_setfield(L, -2, names[kind]);
	}
	lua_createtable(L, (int)s.count, 0);
	for (size_t i = 0; i < s.count; i++) {
		push_tally(L, &s, &s.members[i], mean);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	lua_setfield(L, -2, "members");
	return 1;
}
