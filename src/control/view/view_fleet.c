/* Compact bulk reads for balancing policies: every member's counters, a member's partitions, a topic's members. */
#include <math.h>
#include <string.h>

#include "control/view/survey.h"
#include "control/view/view_choices.h"
#include "control/view/view_internal.h"
#include "control/view/view_load.h"
#include "control/view/view_replicas.h"
#include "control/view/view_scope.h"
#include "control/view/view_show.h"
#include "fsm/changes/changes.h"
#include "fsm/partitions/assignments.h"
#include "fsm/serving/withheld.h"
#include "model/protocol.h"
#include "sandbox/lua_value.h"

#define LIGHTEST_MAX 128
#define SEEK_SLICES 8 /* With fewer, a walk over all rows of a member is faster than a seek for each topic. */
#define ROW_FIELDS 16 /* includes space for the fields that a policy adds */

static LUA_JUMPS void set_number(lua_State *L, const char *name, double value)
{
	lua_pushnumber(L, value);
	lua_setfield(L, -2, name);
}

static LUA_JUMPS void set_report(lua_State *L, const struct view_fleet_row *row)
{
	if (row->bytes >= 0)
		set_number(L, "bytes", row->bytes);
	if (row->capacity >= 0)
		set_number(L, "capacity", row->capacity);
	if (row->is_unreported)
		lua_set_bool(L, "unreported", true);
}

static LUA_JUMPS void set_averages(lua_State *L, const struct cluster_view *v, struct str id)
{
	struct fsm_stats stats;
	if (!fsm_stats_get(v->reports, fsm_member_key(FSM_REPORT_MEMBER_STATS, id), &stats, v->reports_ms))
		stats.count = 0;
	lua_createtable(L, 0, (int)stats.count);
	for (size_t i = 0; i < stats.count; i++) {
		lua_pushlstring(L, stats.items[i].name, stats.items[i].name_len);
		lua_pushnumber(L, stats.items[i].mean);
		lua_rawset(L, -3);
	}
	lua_setfield(L, -2, "stats");
}

/* Members of one rack usually have the same tags, so each distinct text is parsed once. */
static LUA_JUMPS void set_tags(lua_State *L, int cache, const char *name, struct str json)
{
	lua_push_str(L, json);
	if (lua_rawget(L, cache) == LUA_TNIL) {
		lua_pop(L, 1);
		lua_push_json(L, json);
		lua_push_str(L, json);
		lua_pushvalue(L, -2);
		lua_rawset(L, cache);
	}
	lua_setfield(L, -2, name);
}

/* A member without a lease may still be serving: it owes a heartbeat only within dead_after_s. */
static bool is_silent(const struct cluster_view *v, const struct fsm_member *m)
{
	return (m->features & BROKER_LEASE) &&
	       cluster_view_watched_silence(v, m->id) >= (double)v->settings[FSM_SETTING_FAILOVER_AFTER_S];
}

static LUA_JUMPS struct view_fleet_row look_up_row(lua_State *L, const struct cluster_view *v,
                                                   const struct fsm_member *m)
{
	struct fsm_stats stats;
	const bool has_report =
	    fsm_stats_get(v->reports, fsm_member_key(FSM_REPORT_MEMBER_STATS, m->id), &stats, v->reports_ms);
	const struct fsm_stat *bytes = has_report ? fsm_stats_find(&stats, STR_LIT("bytes")) : NULL;
	const struct fsm_stat *capacity = has_report ? fsm_stats_find(&stats, STR_LIT("capacity")) : NULL;
	return (struct view_fleet_row){
		.stored = view_stored_counts(L, v, m->id),
		.bytes = bytes ? bytes->value : -1,
		.capacity = capacity ? capacity->value : -1,
		.is_read = true,
		.is_eligible = fsm_receiver_refusal(m->alive, m->draining, m->placeable) == 0,
		.is_last_resort = m->last_resort && m->alive && !m->draining,
		.is_demoted = fsm_withholds(&m->observed, WITHHOLD_LEADERSHIP),
		.is_unreported = !has_report && (m->features & BROKER_LOAD),
		.is_silent = is_silent(v, m),
	};
}

LUA_JUMPS struct view_fleet_row view_read_fleet_row(lua_State *L, const struct cluster_view *v, size_t i)
{
	const struct fsm_member *m = &v->members->rows[i];
	if (v->fleet_rows && !v->fleet_rows[i].is_read)
		v->fleet_rows[i] = look_up_row(L, v, m);
	struct view_fleet_row row = v->fleet_rows ? v->fleet_rows[i] : look_up_row(L, v, m);
	const struct fsm_member_counts counts = view_add_planned_at(v, i, row.stored);
	row.singles = (int64_t)fsm_member_load(&counts) - counts.leads;
	row.replicas = counts.leads + counts.follows;
	row.leads = counts.leads;
	return row;
}

LUA_JUMPS void view_push_fleet_row(lua_State *L, const struct cluster_view *v, size_t i, int tags, bool with_status)
{
	const struct fsm_member *m = &v->members->rows[i];
	const struct view_fleet_row row = view_read_fleet_row(L, v, i);
	view_charge(v, L, VIEW_LOOKUP_WORK);
	lua_createtable(L, 0, with_status ? 2 * ROW_FIELDS : ROW_FIELDS);
	lua_set_str(L, "id", m->id);
	lua_set_bool(L, "eligible", row.is_eligible);
	if (row.is_last_resort)
		lua_set_bool(L, "last_resort", true);
	if (row.is_demoted)
		lua_set_bool(L, "demoted", true);
	lua_set_integer(L, "singles", row.singles);
	lua_set_integer(L, "replicas", row.replicas);
	lua_set_integer(L, "leads", row.leads);
	set_tags(L, tags, "tags", m->tags);
	if (!str_is(m->labels, "{}"))
		set_tags(L, tags, "labels", m->labels);
	set_report(L, &row);
	if (with_status)
		view_show_member(&(struct view_out){ VIEW_IN_FLEET, .L = L }, v, m, NULL);
	if (row.is_silent)
		lua_set_bool(L, "is_silent", true);
}

static LUA_JUMPS int view_fleet(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const bool with_status = lua_toboolean(L, 2), with_stats = lua_toboolean(L, 3);
	lua_newtable(L);
	const int tags = lua_gettop(L);
	lua_createtable(L, (int)v->members->count, 0);
	for (size_t i = 0; i < v->members->count; i++) {
		view_push_fleet_row(L, v, i, tags, with_status);
		if (with_stats)
			set_averages(L, v, v->members->rows[i].id);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	return 1;
}

static LUA_JUMPS int view_overview(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	uint64_t topics = 0;
	view_check_read(L, fsm_count_topics(v->txn, &topics));
	lua_createtable(L, 0, 9);
	lua_set_integer(L, "members", (int64_t)v->members->count);
	lua_set_bool(L, "is_built_in", v->sb && sandbox_is_trusted(v->sb));
	lua_set_integer(L, "topics", (int64_t)(v->scope ? v->scope->topics.count : topics + v->other_topics));
	lua_set_bool(L, "has_load", fsm_reports_ever_had_load(v->reports));
	lua_set_bool(L, "is_restoring", view_check_restore(v) != NULL);
	lua_set_bool(L, "has_held_partitions", view_check_hold(v) != NULL);
	lua_set_bool(L, "protects_logs", view_protects_logs(v));
	/* Specs compare whole overviews, so these are absent unless they are set. */
	if (v->repairs_only)
		lua_set_bool(L, "repairs_only", true);
	if (v->ignores_rules)
		lua_set_bool(L, "ignores_rules", true);
	if (v->keeps_counts)
		lua_set_bool(L, "keeps_counts", true);
	view_push_overrides(L);
	lua_setfield(L, -2, "overrides");
	return 1;
}

static LUA_JUMPS int view_protects(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str topic = view_check_name(L, 2), member = view_check_name(L, 4);
	const lua_Integer partition = luaL_checkinteger(L, 3);
	luaL_argcheck(L, rule_stored_topic_name(topic), 2, "not a valid topic name");
	luaL_argcheck(L, partition >= 0 && partition < FSM_PARTITIONS_MAX, 3, "out of range");
	view_charge(v, L, 100);
	lua_pushstring(L, view_check_target(v, topic, (uint32_t)partition, member, lua_toboolean(L, 5)));
	return 1;
}

struct held {
	struct held *next;
	struct str topic; /* rows of one topic share the pointer */
	uint32_t partition;
};

struct held_list {
	struct held *first, **tail;
	struct str topic; /* of the last row */
};

static void append_held(const struct cluster_view *v, const struct fsm_place *at, struct held_list *list)
{
	if (!str_eq(list->topic, at->topic))
		list->topic = arena_str(v->scratch, at->topic);
	*list->tail = arena_alloc(v->scratch, sizeof(struct held));
	**list->tail = (struct held){ NULL, list->topic, at->partition };
	list->tail = &(*list->tail)->next;
}

static int list_held_in_topics(const struct cluster_view *v, struct str id, const struct buf *names,
                               struct held_list *list)
{
	const struct str *all = (const void *)names->data;
	int rc = 0;
	for (size_t i = 0; (rc == 0 || rc == ERR_NOTFOUND) && i < names->len / sizeof(*all); i++) {
		struct fsm_place_iter it = { 0 };
		struct fsm_place at;
		rc = fsm_held_open_topic(&it, v->txn, id, all[i]);
		while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0 && str_eq(at.topic, all[i]))
			append_held(v, &at, list);
		fsm_place_close(&it);
	}
	return rc;
}

/* Copy the rows first: no cursor may be open when Lua raises an error. */
static int list_held(const struct cluster_view *v, struct str id, uint64_t slice, uint64_t slices,
                     struct held_list *list)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	struct buf names = { 0 };
	int rc;
	if (slices >= SEEK_SLICES && survey_list_topics(v, id, slice, slices, &names)) {
		rc = list_held_in_topics(v, id, &names, list);
		buf_fini(&names);
		return rc;
	}
	rc = fsm_held_open(&it, v->txn, id, NULL);
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0) {
		if ((slices == 1 || survey_slice_of(fsm_hash(at.topic), slices) == slice) &&
		    view_shows_topic(v, at.topic, false))
			append_held(v, &at, list);
	}
	fsm_place_close(&it);
	return rc;
}

/* Reads the member from argument 2, and the slice from `slice_arg` and the argument after it. The charge is `work` for
 * each of the member's partitions, so that it does not depend on the survey's cache. */
static LUA_JUMPS const struct held *read_held(lua_State *L, const struct cluster_view *v, int slice_arg, uint64_t work)
{
	const struct str id = view_check_name(L, 2);
	const lua_Integer slice = luaL_optinteger(L, slice_arg, 1), slices = luaL_optinteger(L, slice_arg + 1, 1);
	struct held_list list = { NULL, &list.first, STR_LIT("") };
	struct fsm_member_counts n = { 0 };
	luaL_argcheck(L, slice >= 1 && slice <= slices, slice_arg, "must be between 1 and the number of slices");
	view_check_read(
	    L, list_held(v, id, (uint64_t)slice - 1, slices > UINT32_MAX ? UINT32_MAX : (uint64_t)slices, &list));
	view_check_read(L, id.len ? fsm_get_member_counts(v->txn, id, &n) : 0);
	view_charge(v, L, work * ((uint64_t)n.owned + n.coming + n.follows));
	return list.first;
}

/* Appends the entry for the topic of `first` to the list on top. Returns the first row of the next topic. */
static LUA_JUMPS const struct held *append_topic(lua_State *L, const struct cluster_view *v, const struct held *first)
{
	const struct held *end = first;
	struct fsm_topic t;
	int count = 0;
	for (; end && end->topic.p == first->topic.p; end = end->next)
		count++;
	const int rc = fsm_get_topic(v->txn, first->topic, &t);
	view_check_read(L, rc);
	if (rc != 0 || first->partition >= t.partition_count)
		return end; /* orphan rows */
	lua_createtable(L, count, 3);
	lua_set_str(L, "topic", first->topic);
	lua_set_bool(L, "replicated", t.replicated);
	lua_createtable(L, count, 0);
	lua_Integer n = 0;
	for (const struct held *h = first; h != end && h->partition < t.partition_count; h = h->next) {
		struct fsm_owner o;
		fsm_topic_owner(&t, h->partition, &o);
		lua_push_str(L, o.owner);
		lua_rawseti(L, -2, ++n);
		lua_pushinteger(L, h->partition);
		lua_rawseti(L, -3, n);
	}
	lua_setfield(L, -2, "owners");
	lua_rawseti(L, -2, (lua_Integer)lua_rawlen(L, -2) + 1);
	return end;
}

static LUA_JUMPS int view_holdings(lua_State *L)
{
	const bool is_first_slice = luaL_optinteger(L, 3, 1) == 1;
	const struct cluster_view *v = cluster_view_check(L);
	const struct held *first = read_held(L, v, 3, 1);
	lua_newtable(L);
	for (const struct held *h = first; h; h = append_topic(L, v, h))
		view_charge(v, L, VIEW_LOOKUP_WORK);
	if (v->choices && is_first_slice)
		view_choices_extend_holdings(L, v, view_check_name(L, 2));
	return 1;
}

struct weighed {
	const struct held *row;
	double value;
};

/* Inserts into an ascending list that has space for one item more than LIGHTEST_MAX. Returns the new length. */
static size_t keep_lightest(struct weighed *list, size_t count, struct weighed item)
{
	size_t at = count;
	for (; at > 0 && list[at - 1].value > item.value; at--)
		list[at] = list[at - 1];
	list[at] = item;
	return count < LIGHTEST_MAX ? count + 1 : count;
}

/* `t` and `key` keep the topic of the previous row. Returns false if the number is not reported. */
static LUA_JUMPS bool get_held_stat(lua_State *L, const struct cluster_view *v, const struct held *h, struct str metric,
                                    struct fsm_topic *t, uint64_t *key, double *out)
{
	if (!str_eq(t->name, h->topic)) {
		*t = (struct fsm_topic){ .name = h->topic }; /* An orphan row's topic has no partitions. */
		const int rc = fsm_get_topic(v->txn, h->topic, t);
		view_check_read(L, rc ? rc : fsm_topic_key(t, v->scratch, key));
	}
	return h->partition < t->partition_count && view_partition_stat(v, *key, h->partition, metric, out);
}

static LUA_JUMPS int view_lightest(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str metric = view_check_name(L, 3);
	const struct held *first = read_held(L, v, 4, 4);
	struct weighed list[LIGHTEST_MAX + 1];
	struct fsm_topic t = { 0 };
	uint64_t key = 0;
	size_t count = 0;
	for (const struct held *h = first; h; h = h->next) {
		struct weighed item = { h, 0 };
		if (get_held_stat(L, v, h, metric, &t, &key, &item.value))
			count = keep_lightest(list, count, item);
	}
	lua_createtable(L, (int)count, 0);
	for (size_t i = 0; i < count; i++) {
		lua_createtable(L, 0, 3);
		lua_set_str(L, "topic", list[i].row->topic);
		lua_set_integer(L, "partition", list[i].row->partition);
		lua_pushnumber(L, list[i].value);
		lua_setfield(L, -2, "load");
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	return 1;
}

static LUA_JUMPS int view_loads(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str id = view_check_name(L, 2), metric = view_check_name(L, 3);
	struct fsm_topic t = { 0 };
	uint64_t key = 0;
	double total = 0, led = 0, squares = 0, value;
	int64_t reported = 0;
	for (const struct held *h = read_held(L, v, 4, 2); h; h = h->next) {
		struct fsm_owner o;
		if (!get_held_stat(L, v, h, metric, &t, &key, &value))
			continue;
		fsm_topic_owner(&t, h->partition, &o);
		total += value;
		squares += value * value;
		led += str_eq(o.owner, id) ? value : 0;
		reported++;
	}
	lua_createtable(L, 0, 3);
	set_number(L, "total", total);
	set_number(L, "led", led);
	lua_set_integer(L, "reported", reported);
	lua_pushnumber(L, squares);
	return 2;
}

/* Adds the range of the metric to the entry of holdings() on top. */
static LUA_JUMPS void weigh_topic(lua_State *L, const struct cluster_view *v, struct str metric, double unreported)
{
	const int entry = lua_gettop(L);
	const lua_Integer count = (lua_Integer)lua_rawlen(L, entry);
	struct fsm_topic t = { 0 };
	uint64_t key = 0;
	double least = HUGE_VAL, most = -HUGE_VAL;
	view_charge(v, L, VIEW_LOOKUP_WORK + 2 * (uint64_t)count);
	luaL_argcheck(L, lua_getfield(L, entry, "topic") == LUA_TSTRING, 2, "must be a result of holdings");
	struct held row = { .topic = view_check_name(L, -1) };
	luaL_argcheck(L, rule_stored_topic_name(row.topic), 2, "must be a result of holdings");
	for (lua_Integer i = 1; i <= count; i++) {
		double value;
		lua_rawgeti(L, entry, i);
		row.partition = (uint32_t)lua_tointeger(L, -1);
		lua_pop(L, 1);
		if (!get_held_stat(L, v, &row, metric, &t, &key, &value))
			value = unreported;
		least = fmin(least, value);
		most = fmax(most, value);
	}
	lua_settop(L, entry);
	set_number(L, "lightest", least);
	set_number(L, "heaviest", most);
}

/* weigh(holdings, metric, unreported) sets `lightest` and `heaviest` in each entry. */
static LUA_JUMPS int view_weigh(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str metric = view_check_name(L, 3);
	const double unreported = luaL_checknumber(L, 4);
	luaL_checktype(L, 2, LUA_TTABLE);
	for (lua_Integer i = 1; lua_rawgeti(L, 2, i) == LUA_TTABLE; i++) {
		weigh_topic(L, v, metric, unreported);
		lua_pop(L, 1);
		arena_reset(v->scratch);
	}
	return 0;
}

static void count_holder(const struct fsm_members *members, struct str id, uint32_t *counts)
{
	const struct fsm_member *m = id.len ? fsm_members_find(members, id) : NULL;
	if (m)
		counts[m - members->rows]++;
}

static int count_holders(const struct cluster_view *v, const struct fsm_topic *t, bool only_leaders, uint32_t *counts)
{
	for (uint32_t p = 0; p < t->partition_count; p++) {
		struct fsm_replicas set;
		struct fsm_owner o;
		if (only_leaders || !t->replicated) {
			fsm_topic_owner(t, p, &o);
			count_holder(v->members, o.owner, counts);
			count_holder(v->members, o.target, counts);
			continue;
		}
		const int rc = fsm_get_replicas_of(v->txn, t, p, &set);
		if (rc != 0)
			return rc;
		for (size_t i = 0; i < set.count; i++)
			count_holder(v->members, set.items[i].id, counts);
	}
	return 0;
}

static LUA_JUMPS int view_holders(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str name = view_check_name(L, 2);
	const bool only_leaders = lua_toboolean(L, 3);
	struct fsm_topic t;
	const int rc = fsm_get_topic(v->txn, name, &t);
	view_check_read(L, rc);
	lua_newtable(L);
	if (rc != 0 && !v->choices)
		return 1;
	uint32_t *counts = arena_zalloc(v->scratch, (v->members->count + 1) * sizeof(*counts));
	view_charge(v, L, (rc == 0 ? 4 * (uint64_t)t.partition_count : 0) + v->members->count / 8);
	if (rc == 0)
		view_check_read(L, count_holders(v, &t, only_leaders, counts));
	if (v->choices && !only_leaders)
		view_choices_count_holders(v, name, counts);
	for (size_t i = 0; i < v->members->count; i++) {
		if (counts[i] == 0)
			continue;
		lua_push_str(L, v->members->rows[i].id);
		lua_pushinteger(L, counts[i]);
		lua_rawset(L, -3);
	}
	return 1;
}

const luaL_Reg view_bulk_methods[] = {
	{ "find", view_find },           { "fleet", view_fleet },       { "holdings", view_holdings },
	{ "holders", view_holders },     { "lightest", view_lightest }, { "loads", view_loads },
	{ "weigh", view_weigh },         { "overview", view_overview }, { "survey", view_survey },
	{ "shortlist", view_shortlist }, { "protects", view_protects }, { NULL, NULL },
};
