/* What the view says of members and servers. */
#include <lauxlib.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "codec/utf8.h"
#include "control/view/evidence.h"
#include "control/view/view_choices.h"
#include "control/view/view_internal.h"
#include "control/view/view_load.h"
#include "control/view/view_scope.h"
#include "control/view/view_show.h"
#include "fsm/members/members.h"
#include "model/records.h"
#include "sandbox/lua_value.h"

static struct view_pending pending_of(const struct cluster_view *v, struct str id)
{
	/* The lanes keep one entry per member, in the order of the member table. Specs may list any. */
	const struct fsm_member *m = v->pending_count == v->members->count ? fsm_members_find(v->members, id) : NULL;
	if (m && str_eq(v->pending[m - v->members->rows].member, id))
		return v->pending[m - v->members->rows];
	for (size_t i = 0; i < v->pending_count; i++) {
		if (str_eq(v->pending[i].member, id))
			return v->pending[i];
	}
	return (struct view_pending){ .member = id };
}

static double record_age(const struct cluster_view *v, int64_t last_heartbeat)
{
	const double since_s = v->now_s - (double)last_heartbeat;
	return since_s < 0 ? 0 : since_s < v->leader_for_s ? since_s : v->leader_for_s;
}

double view_heartbeat_age(const struct cluster_view *v, struct str id)
{
	struct str record;
	struct member m;
	if (fsm_get_member_record(v->txn, id, &record) != 0 ||
	    record_read_json(&member_type, record, v->scratch, &m, NULL, NULL) != 0)
		return -1;
	return record_age(v, m.last_heartbeat);
}

static int compare_silence(const void *id, const void *item)
{
	return str_cmp(*(const struct str *)id, ((const struct view_silence *)item)->member);
}

double cluster_view_watched_silence(const struct cluster_view *v, struct str id)
{
	/* A lane lists the ages in the order of the ids. A test cluster does not. */
	const struct view_silence *found =
	    v->silence_count ? bsearch(&id, v->silences, v->silence_count, sizeof(*found), compare_silence) : NULL;
	if (found)
		return found->silent_s;
	for (size_t i = 0; i < v->silence_count; i++) {
		if (str_eq(v->silences[i].member, id))
			return v->silences[i].silent_s;
	}
	if (v->ages_from_records && fsm_members_find_any(v->members, id))
		return view_heartbeat_age(v, id);
	const int64_t ms = v->silence_ms && !v->silences ? v->silence_ms(id) : -1;
	return ms < 0 ? -1 : (double)ms / 1000;
}

const char *view_kind_name(const struct cluster_view *v, const struct fsm_member *m)
{
	struct view_member_history given = { 0 };
	if (v->ages_from_records)
		(void)fsm_reports_get(v->reports, fsm_member_key(FSM_REPORT_MEMBER_HISTORY, m->id), &given,
		                      v->reports_ms);
	return fsm_member_kind_name(given.shows_as_server ? FSM_KIND_SERVER : m->kind);
}

static LUA_JUMPS void push_member(lua_State *L, const struct cluster_view *v, const struct fsm_member *m)
{
	struct str record;
	const int rc = fsm_get_member_record(v->txn, m->id, &record);
	view_check_read(L, rc);
	if (rc != 0) {
		lua_pushnil(L);
		return;
	}
	view_charge(v, L, VIEW_LOOKUP_WORK + record.len / 8);
	lua_push_json(L, record);
	view_show_member(&(struct view_out){ VIEW_IN_RECORD, .L = L }, v, m, NULL);
	view_complete_member(L, v);
}

struct member_filter {
	struct str status, kind; /* p NULL: any */
	int draining, placeable; /* -1: any */
};

/* The filter's name and value are on top. */
static LUA_JUMPS void report_value(lua_State *L, const struct cluster_view *v, const char *one, const char *other)
{
	if (!v->sb)
		return;
	const char *found = lua_isstring(L, -1) ? lua_tostring(L, -1) : luaL_typename(L, -1);
	luaL_error(L, "members{...}: %s must be %s or %s, not '%s'", lua_tostring(L, -2), one, other, found);
}

static LUA_JUMPS struct str check_choice(lua_State *L, const struct cluster_view *v, const char *one, const char *other)
{
	const bool is_number = lua_type(L, -1) == LUA_TNUMBER; /* its text would not outlive this stack slot */
	const struct str value = is_number ? STR_LIT("") : view_check_name(L, -1);
	if (!str_is(value, one) && !str_is(value, other))
		report_value(L, v, one, other);
	return value;
}

static LUA_JUMPS struct str check_kind(lua_State *L, const struct cluster_view *v)
{
	const bool is_worker = lua_type(L, -1) == LUA_TSTRING && str_is(view_check_name(L, -1), MEMBER_KIND_WORKER);
	return is_worker ? STR_LIT(MEMBER_KIND_WORKER) : check_choice(L, v, MEMBER_KIND_BROKER, MEMBER_KIND_SERVER);
}

static LUA_JUMPS int check_flag(lua_State *L, const struct cluster_view *v)
{
	if (!lua_isboolean(L, -1))
		report_value(L, v, "true", "false");
	return lua_toboolean(L, -1);
}

static LUA_JUMPS struct member_filter check_filter(lua_State *L, const struct cluster_view *v, int arg)
{
	struct member_filter f = { .draining = -1, .placeable = -1 };
	if (lua_isnoneornil(L, arg))
		return f;
	luaL_checktype(L, arg, LUA_TTABLE);
	luaL_argcheck(L, luaL_getmetafield(L, arg, "__index") == LUA_TNIL, arg, "a filter cannot have __index");
	for (lua_pushnil(L); lua_next(L, arg); lua_pop(L, 1)) {
		const char *key = lua_type(L, -2) == LUA_TSTRING ? lua_tostring(L, -2) : "";
		if (strcmp(key, "status") == 0)
			f.status = check_choice(L, v, MEMBER_ALIVE, MEMBER_DEAD);
		else if (strcmp(key, "kind") == 0)
			f.kind = check_kind(L, v);
		else if (strcmp(key, "draining") == 0)
			f.draining = check_flag(L, v);
		else if (strcmp(key, "placeable") == 0)
			f.placeable = check_flag(L, v);
		else
			luaL_error(L, "members{...} filters by status, draining, placeable and kind, not by '%s'", key);
	}
	return f;
}

static bool fits(const struct cluster_view *v, const struct member_filter *f, const struct fsm_member *m)
{
	return (!f->status.p || str_is(f->status, view_is_alive(v, m) ? MEMBER_ALIVE : MEMBER_DEAD)) &&
	       (!f->kind.p || str_is(f->kind, view_kind_name(v, m))) &&
	       (f->draining < 0 || f->draining == (int)m->draining) &&
	       (f->placeable < 0 || f->placeable == (int)m->placeable);
}

static LUA_JUMPS int view_members(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct member_filter f = check_filter(L, v, 2);
	lua_newtable(L);
	sandbox_mark_array(L, -1);
	lua_Integer n = 0;
	for (size_t i = 0; i < v->members->count; i++) {
		view_charge(v, L, 1);
		if (!fits(v, &f, &v->members->rows[i]))
			continue;
		push_member(L, v, &v->members->rows[i]);
		lua_rawseti(L, -2, ++n);
	}
	return 1;
}

void cluster_view_push_member(lua_State *L, const struct cluster_view *v, struct str id)
{
	const struct fsm_member *m = fsm_members_find_any(v->members, id);
	if (m)
		push_member(L, v, m);
	else
		lua_pushnil(L);
}

static LUA_JUMPS int view_member(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	cluster_view_push_member(L, v, view_check_name(L, 2));
	return 1;
}

static LUA_JUMPS int view_servers(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	lua_newtable(L);
	sandbox_mark_array(L, -1);
	for (size_t i = 0; i < v->server_count; i++) {
		const struct view_server *s = &v->servers[i];
		lua_createtable(L, 0, 4);
		lua_set_str(L, "id", s->id);
		lua_set_bool(L, "voter", s->voter);
		lua_set_bool(L, "leader", s->leader);
		lua_set_bool(L, "alive", s->alive);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	return 1;
}

struct fsm_member_counts view_stored_counts(lua_State *L, const struct cluster_view *v, struct str id)
{
	struct fsm_member_counts counts;
	const struct fsm_member *worker = v->scope ? fsm_members_find(v->members, id) : NULL;
	if (worker)
		counts = v->scope->counts[worker - v->members->rows];
	else
		view_check_read(L, fsm_get_member_counts(v->txn, id, &counts));
	return counts;
}

static struct fsm_member_counts add_pending(const struct cluster_view *v, struct view_pending pending,
                                            struct fsm_member_counts counts)
{
	counts.coming += pending.partitions;
	counts.leads += pending.leads;
	counts.follows += pending.copies - pending.leads;
	if (v->choices)
		view_choices_count(v, pending.member, &counts);
	return counts;
}

struct fsm_member_counts view_add_planned(const struct cluster_view *v, struct str id, struct fsm_member_counts counts)
{
	return add_pending(v, pending_of(v, id), counts);
}

struct fsm_member_counts view_add_planned_at(const struct cluster_view *v, size_t i, struct fsm_member_counts counts)
{
	const struct str id = v->members->rows[i].id;
	const bool is_in_order = i < v->pending_count && v->pending[i].member.p == id.p;
	return add_pending(v, is_in_order ? v->pending[i] : pending_of(v, id), counts);
}

static LUA_JUMPS int view_load(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str id = view_check_name(L, 2);
	const struct fsm_member_counts counts = view_add_planned(v, id, view_stored_counts(L, v, id));
	lua_pushinteger(L, fsm_member_load(&counts));
	return 1;
}

static LUA_JUMPS int view_counts(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str id = view_check_name(L, 2);
	const struct fsm_member_counts counts = view_add_planned(v, id, view_stored_counts(L, v, id));
	lua_createtable(L, 0, 5);
	lua_set_integer(L, "owned", counts.owned);
	lua_set_integer(L, "coming", counts.coming);
	lua_set_integer(L, "leaving", counts.leaving);
	lua_set_integer(L, "leads", counts.leads);
	lua_set_integer(L, "replicas", counts.leads + counts.follows);
	return 1;
}

/* blocked(member, code, message): the first call for a draining member counts. */
static LUA_JUMPS int view_blocked(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct fsm_member *m = fsm_members_find(v->members, view_check_name(L, 2));
	const struct str code = view_check_name(L, 3), message = view_check_name(L, 4);
	struct view_obstacle o = { 0 };
	luaL_argcheck(L,
	              code.len > 0 && code.len <= OBSTACLE_CODE_MAX &&
	                  strspn(code.p, "abcdefghijklmnopqrstuvwxyz0123456789_") == code.len,
	              3, "must be 1 to 31 characters of a-z 0-9 _");
	if (!m || !m->draining)
		return 0;
	if (v->sb)
		sandbox_log(L,
		            str_of(lua_pushfstring(L, "drain of %s: %s (%s)", lua_tostring(L, 2), message.p, code.p)));
	if (!v->obstacles || view_find_obstacle(v->obstacles, m->id))
		return 0;
	snprintf(o.member, sizeof(o.member), STR_FMT, STR_ARG(m->id));
	memcpy(o.code, code.p, code.len);
	(void)utf8_copy_clean(o.message, sizeof(o.message), message);
	buf_put(v->obstacles, &o, sizeof(o));
	return 0;
}

/* unchecked(member, count): counts only for the member of a dry run, and only if it has no obstacle. */
static LUA_JUMPS int view_unchecked(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str id = view_check_name(L, 2);
	const lua_Integer count = luaL_checkinteger(L, 3);
	struct view_obstacle o = { .unchecked = (uint64_t)count };
	luaL_argcheck(L, count > 0, 3, "must be positive");
	if (!v->obstacles || !str_eq(id, v->trial_drain) || view_find_obstacle(v->obstacles, id))
		return 0;
	snprintf(o.member, sizeof(o.member), STR_FMT, STR_ARG(id));
	buf_put(v->obstacles, &o, sizeof(o));
	return 0;
}

const struct view_obstacle *view_find_obstacle(const struct buf *obstacles, struct str member)
{
	const struct view_obstacle *all = (const void *)obstacles->data;
	for (size_t i = 0; i < obstacles->len / sizeof(*all); i++) {
		if (str_is(member, all[i].member))
			return &all[i];
	}
	return NULL;
}

const luaL_Reg view_member_methods[] = {
	{ "members", view_members },     { "member", view_member },     { "servers", view_servers },
	{ "load", view_load },           { "counts", view_counts },     { "blocked", view_blocked },
	{ "unchecked", view_unchecked }, { "evidence", view_evidence }, { NULL, NULL },
};
