/* cluster:survey counts over all partitions, which a policy could not do within its budget.
 *
 * The policy defines each member's site, pool and weight, and decides what to do about the findings.
 * policies/engine/README.md describes the arguments and the result. */
#include "base/cpu_time.h"
#include "control/view/survey.h"
#include "control/view/view_internal.h"
#include "sandbox/lua_value.h"

enum { ARG_MEMBERS = 2, ARG_OPTIONS, SITE_NUMBERS, POOL_NUMBERS, SITE_NAMES, POOL_NAMES };

/* ---- arguments ---- */

/* Access is raw: a metamethod could call the view, which resets the scratch arena. */
static LUA_JUMPS int push_field(lua_State *L, int table, const char *name)
{
	lua_pushstring(L, name);
	return lua_rawget(L, table);
}

static LUA_JUMPS struct str read_text(lua_State *L, const struct cluster_view *v, int table, const char *name)
{
	push_field(L, table, name);
	const struct str text = lua_copy_text(L, -1, v->scratch, LUA_NAME_READ);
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

static LUA_JUMPS void read_members(lua_State *L, const struct cluster_view *v, struct survey_query *q)
{
	const int row = POOL_NAMES + 1;
	q->count = lua_rawlen(L, ARG_MEMBERS);
	luaL_argcheck(L, q->count <= v->members->count, ARG_MEMBERS, "has more rows than there are members");
	struct survey_member *members = arena_zalloc(v->scratch, (q->count + 1) * sizeof(*members));
	for (size_t i = 0; i < q->count; i++) {
		struct survey_member *m = &members[i];
		const int type = lua_rawgeti(L, ARG_MEMBERS, (lua_Integer)i + 1);
		luaL_argcheck(L, type == LUA_TTABLE, ARG_MEMBERS, "must be a list from cluster:fleet()");
		m->id = read_text(L, v, row, "id");
		m->pool_name = read_text(L, v, row, "pool");
		m->site = read_group(L, row, "site", SITE_NUMBERS, SITE_NAMES);
		m->pool = read_group(L, row, "pool", POOL_NUMBERS, POOL_NAMES);
		push_field(L, row, "eligible");
		if (lua_toboolean(L, -1)) {
			m->weight = push_field(L, row, "weight") == LUA_TNUMBER ? lua_tonumber(L, -1) : 1;
			m->leader_weight =
			    push_field(L, row, "engine_weight") == LUA_TNUMBER ? lua_tonumber(L, -1) : m->weight;
		}
		lua_settop(L, POOL_NAMES);
	}
	q->members = members;
	q->site_count = (uint32_t)lua_rawlen(L, SITE_NAMES);
	q->pool_count = (uint32_t)lua_rawlen(L, POOL_NAMES);
	view_charge(v, L, q->count * (VIEW_LOOKUP_WORK + q->pool_count));
}

/* ---- the result ---- */

static LUA_JUMPS void push_sample(lua_State *L, const struct survey_query *q, const struct survey_sample *sample)
{
	lua_newtable(L);
	lua_set_integer(L, "total", (int64_t)sample->total);
	for (size_t i = 0; sample->items && i < sample->total && i < SURVEY_SAMPLE_MAX; i++) {
		const struct survey_finding *f = &sample->items[i].finding;
		lua_createtable(L, 0, 2);
		lua_set_str(L, "topic", sample->items[i].topic);
		if (f->kind == SURVEY_SKEWED) {
			lua_set_str(L, "from", q->members[f->from].id);
			lua_set_str(L, "to", q->members[f->to].id);
		} else {
			lua_set_integer(L, "partition", f->partition);
		}
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
}

static LUA_JUMPS void push_holding(lua_State *L, const struct survey_query *q, const struct survey_holding *m,
                                   double mean)
{
	lua_createtable(L, 0, 4);
	lua_pushnumber(L, m->bytes);
	lua_setfield(L, -2, "bytes");
	lua_pushnumber(L, m->load + mean * m->unreported);
	lua_setfield(L, -2, "load");
	if (m->unreported > 0) { /* Private to the engine, like the methods of view_private.c. */
		lua_pushnumber(L, mean * m->unreported);
		lua_setfield(L, -2, "engine_guessed");
	}
	lua_pushnumber(L, m->unreported > 0 && mean < m->lightest ? mean : m->lightest);
	lua_setfield(L, -2, "lightest");
	lua_newtable(L);
	for (uint32_t site = 1; site <= q->site_count && site <= SURVEY_BARRED_SITES && m->replicas > 0; site++) {
		if (m->open_sites & 1u << (site - 1))
			continue;
		lua_rawgeti(L, SITE_NAMES, site);
		lua_pushboolean(L, 1);
		lua_rawset(L, -3);
	}
	lua_setfield(L, -2, "barred");
}

int view_survey(lua_State *L)
{
	static const char *const names[SURVEY_KINDS] = { "crowded", "misplaced", "lacking",       "displaced",
		                                         "skewed",  "shared",    "skewed_leaders" };
	const struct cluster_view *v = cluster_view_check(L);
	struct survey_query q;
	struct survey_result r;
	luaL_checktype(L, ARG_MEMBERS, LUA_TTABLE);
	luaL_checktype(L, ARG_OPTIONS, LUA_TTABLE);
	for (lua_settop(L, ARG_OPTIONS); lua_gettop(L) < POOL_NAMES;)
		lua_newtable(L);
	q.metric = read_text(L, v, ARG_OPTIONS, "metric");
	q.label = read_text(L, v, ARG_OPTIONS, "pool_label");
	push_field(L, ARG_OPTIONS, "history");
	q.with_history = lua_toboolean(L, -1);
	push_field(L, ARG_OPTIONS, "shared");
	q.with_shared = lua_toboolean(L, -1);
	push_field(L, ARG_OPTIONS, "leaders");
	q.with_leaders = lua_toboolean(L, -1);
	push_field(L, ARG_OPTIONS, "skew");
	const lua_Integer skew = lua_tointeger(L, -1);
	push_field(L, ARG_OPTIONS, "skew_ratio");
	q.skew_ratio = lua_tonumber(L, -1);
	luaL_argcheck(L, skew >= 0 && skew <= INT32_MAX && q.skew_ratio >= 0 && q.skew_ratio <= INT32_MAX, ARG_OPTIONS,
	              "skew or skew_ratio is out of range");
	q.skew = (uint32_t)skew;
	lua_pop(L, 5);
	read_members(L, v, &q);
	const uint64_t began_ns = cpu_time_thread_ns();
	view_check_read(L, survey_run(v, &q, &r));
	if (v->sb)
		sandbox_refund_time(L, cpu_time_thread_ns() - began_ns);
	view_charge(v, L, 2 * r.partitions); /* A run must not depend on what the cache had. */

	const double mean = r.reported ? r.reported_sum / (double)r.reported : 0;
	lua_newtable(L);
	lua_pushnumber(L, mean);
	lua_setfield(L, -2, "mean");
	lua_pushnumber(L, r.sized ? r.sized_sum / (double)r.sized : 0);
	lua_setfield(L, -2, "mean_bytes");
	lua_set_integer(L, "moved_at", r.moved_at);
	for (size_t kind = 0; kind < SURVEY_KINDS; kind++) {
		if (kind == SURVEY_SKEWED_LEADER && !q.with_leaders)
			continue;
		push_sample(L, &q, &r.found[kind]);
		lua_setfield(L, -2, names[kind]);
	}
	lua_createtable(L, (int)q.count, 0);
	for (size_t i = 0; i < q.count; i++) {
		push_holding(L, &q, &r.members[i], mean);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	lua_setfield(L, -2, "members");
	return 1;
}
