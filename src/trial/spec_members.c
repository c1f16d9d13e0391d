/* Read a described member into the commands that register it and give it its state. */
#include <lauxlib.h>
#include <string.h>

#include "base/mem.h"
#include "control/view/view_show.h"
#include "fsm/workers/workers.h"
#include "model/commands.h"
#include "model/records.h"
#include "model/rules.h"
#include "trial/spec_internal.h"

static bool has_silence(const struct cluster_view *v, struct str id)
{
	for (size_t i = 0; i < v->silence_count; i++) {
		if (str_eq(v->silences[i].member, id))
			return true;
	}
	return false;
}

/* For how long the leader itself has heard nothing of it. The member's own field counts before that of its evidence. */
static LUA_JUMPS void add_silence(lua_State *L, struct spec_cluster *c, int index, struct str id)
{
	if (lua_getfield(L, index, "silent_s") != LUA_TNIL && !has_silence(&c->view, id)) {
		const size_t n = c->view.silence_count;
		struct view_silence *all = arena_alloc(&c->arena, (n + 1) * sizeof(*all));
		if (n > 0)
			memcpy(all, c->view.silences, n * sizeof(*all));
		all[n] = (struct view_silence){ id, luaL_checknumber(L, -1) };
		c->view.silences = all;
		c->view.silence_count = n + 1;
	}
	lua_pop(L, 1);
}

static LUA_JUMPS bool is_described_as_stopped(lua_State *L, int at)
{
	const bool has_evidence = lua_getfield(L, at, "evidence") == LUA_TTABLE;
	const bool is_stopped = has_evidence && spec_field_flag(L, lua_gettop(L), "stopped", false);
	lua_pop(L, 1);
	return is_stopped || spec_field_flag(L, at, "awaits_verdict", false);
}

/* Returns false if the list is not given. */
static LUA_JUMPS bool read_features(lua_State *L, struct spec_cluster *c, int at, const char *name, uint32_t *out)
{
	const bool is_given = lua_getfield(L, at, name) != LUA_TNIL;
	if (is_given) {
		const struct str_list names = spec_check_ids(L, c);
		*out = broker_features_parse(&names);
	}
	lua_pop(L, 1);
	return is_given;
}

/* `beside` is a flag, or the state of a broker that is down. */
static LUA_JUMPS void read_beside(lua_State *L, const struct spec_cluster *c, int at, struct spec_session *s)
{
	if (lua_getfield(L, at, "beside") == LUA_TSTRING) {
		const struct str state = str_of(lua_tostring(L, -1));
		if (!c->ignore_unknown && !str_in_words(state, "silent stopped"))
			luaL_error(L, "`beside` of a member must be true, false, \"silent\" or \"stopped\"");
		s->is_stopped |= str_is(state, "stopped");
		s->is_silent = !s->is_stopped;
	}
	s->is_beside = lua_toboolean(L, -1);
	lua_pop(L, 1);
}

/* A broker that declares `features` registers, and so holds a lease, unless it has stopped since. One with
 * `last_features` has lost its lease. Returns false for a plain member. */
static LUA_JUMPS bool register_broker(lua_State *L, struct spec_cluster *c, int at, struct member *m)
{
	struct spec_session s = { .is_stopped = is_described_as_stopped(L, at) };
	read_beside(L, c, at, &s);
	const bool reports_load = spec_field_flag(L, at, "reports_load", false);
	const bool has_features = read_features(L, c, at, "features", &s.features);
	const bool had_features = !has_features && read_features(L, c, at, "last_features", &s.features);
	const bool is_declared = has_features || had_features;
	if (!is_declared && !s.is_stopped && !s.is_beside && !reports_load)
		return false;
	if (!is_declared || (s.is_stopped && !s.features))
		s.features = spec_plain_features();
	if (reports_load)
		s.features |= BROKER_LOAD;
	s.has_lease = !had_features && !s.is_stopped;
	spec_register_described(L, c, m, s);
	if (s.is_stopped && !s.is_beside)
		m->status = STR_LIT(MEMBER_DEAD);
	return true;
}

/* Returns true if the worker offers to take shards, whatever `placeable` says. */
static LUA_JUMPS bool read_avoidance(lua_State *L, struct spec_cluster *c, int at, struct str id)
{
	const struct str avoided = spec_field_text(L, c, at, "avoided", "");
	if (avoided.len == 0)
		return false;
	if (!c->ignore_unknown && (!c->is_of_workers || !str_in_words(avoided, "failing suspect late delayed")))
		luaL_error(L, "`avoided` is a field of workers, and must be failing, suspect, late or delayed");
	spec_state_integer(L, c, fsm_member_key(FSM_REPORT_STATED, id), avoided.p,
	                   (int64_t)c->view.steady_ms + FSM_SHARD_FAULT_MS);
	return true;
}

/* The state machine times a grant from now, so the described times are only shown. */
static LUA_JUMPS void state_time(lua_State *L, struct spec_cluster *c, struct str id, const char *name, int64_t time_s)
{
	if (time_s)
		spec_state_integer(L, c, fsm_member_key(FSM_REPORT_STATED, id), name, time_s);
	else
		spec_state_value(L, c, fsm_member_key(FSM_REPORT_STATED, id), name, NULL);
}

/* The field `maintenance` is true, false, or the record that policies see. */
static LUA_JUMPS void add_maintenance(lua_State *L, struct spec_cluster *c, int at, struct str id)
{
	struct cmd_maintenance_start start = {
		{ &id, 1 }, STR_LIT(""), STR_LIT(""), MAINTENANCE_DEFAULT_S, .ignore = UINT32_MAX
	};
	const int type = lua_getfield(L, at, "maintenance");
	struct maintenance given = { 0 };
	if (type == LUA_TTABLE) {
		spec_read_record(L, c, lua_gettop(L), &maintenance_type, &given);
		const int64_t left_s = given.until - (int64_t)c->view.now_s;
		start.reason = given.reason;
		start.author = given.author;
		start.for_s = left_s > 0 && left_s <= MAINTENANCE_MAX_S ? (uint32_t)left_s : start.for_s;
	}
	if (type != LUA_TNIL) {
		state_time(L, c, id, "since", given.since);
		state_time(L, c, id, "until", given.until);
	}
	if (type != LUA_TNIL)
		spec_add_command(L, c, CMD_MAINTENANCE_END, &(struct cmd_maintenance_end){ .members = start.members });
	if (type == LUA_TTABLE || spec_field_flag(L, at, "maintenance", false))
		spec_add_command(L, c, CMD_MAINTENANCE_START, &start);
}

/* A member may be given as its id alone. */
void spec_add_member(lua_State *L, struct spec_cluster *c)
{
	if (lua_type(L, -1) == LUA_TSTRING) {
		lua_newtable(L);
		lua_pushvalue(L, -2);
		lua_setfield(L, -2, "id");
	} else {
		spec_check_item(L, c, "members", "an id or a table");
		spec_copy_table(L);
	}
	spec_split_fields(L, VIEW_MEMBER);
	const int extra_at = lua_gettop(L);
	struct member m;
	spec_read_record(L, c, extra_at - 1, &member_type, &m);
	if (m.id.len == 0)
		luaL_error(L, "a member has no id");
	if (m.status.len == 0)
		m.status = STR_LIT(MEMBER_ALIVE);
	if (c->ignore_unknown && !str_is(m.status, MEMBER_ALIVE))
		m.status = STR_LIT(MEMBER_DEAD); /* An unknown status is not healthy. */
	const bool is_worker = spec_is_worker(L, c, spec_field_text(L, c, extra_at, "kind", ""));
	if (m.addr.len == 0 && !(is_worker && m.last_heartbeat)) /* A real worker may have none. */
		m.addr = STR_LIT("127.0.0.1:7942");
	if (m.last_heartbeat == 0 && str_is(m.status, MEMBER_ALIVE))
		m.last_heartbeat = (int64_t)c->view.now_s;
	const bool draining = m.draining;
	m.draining = false;
	const bool is_avoided = read_avoidance(L, c, extra_at, m.id);
	spec_read_worker_topics(L, c, extra_at, m.id);
	const bool registers = !is_worker && !c->follows && register_broker(L, c, extra_at, &m);
	if (is_worker)
		spec_register_worker(L, c, &m);
	spec_add_command(L, c, CMD_MEMBER_JOIN, &m);
	if (draining || c->follows)
		spec_add_command(L, c, CMD_MEMBER_DRAINING,
		                 &(struct cmd_member_draining){ .id = m.id, .draining = draining });
	const bool is_broker = registers && !spec_field_flag(L, extra_at, "beside", false);
	const struct str kind =
	    spec_field_text(L, c, extra_at, "kind", is_broker ? MEMBER_KIND_BROKER : MEMBER_KIND_SERVER);
	/* A cordon hides whether the member offers to take partitions. It is assumed to, so that an uncordon works. */
	const struct cmd_member_cordon cordon = { m.id, spec_field_flag(L, extra_at, "cordoned", false) };
	const struct member_extra x = {
		.id = m.id,
		.kind = kind,
		.placeable = is_avoided || cordon.cordoned || spec_field_flag(L, extra_at, "placeable", true) ||
		             spec_field_flag(L, extra_at, "last_resort", false),
		.tags = spec_field_map(L, c, extra_at, "tags"),
	};
	if (!is_worker && !str_in_words(kind, MEMBER_KIND_SERVER " " MEMBER_KIND_BROKER))
		luaL_error(L, "`kind` of a member must be broker, server or worker");
	if (c->follows || registers || !x.placeable || !str_is(x.kind, MEMBER_KIND_SERVER) || x.tags.count)
		spec_add_command(L, c, CMD_MEMBER_EXTRA, &x);
	const struct cmd_member_labels labels = { m.id, spec_field_map(L, c, extra_at, "labels") };
	if (labels.labels.count)
		spec_add_command(L, c, CMD_MEMBER_LABELS, &labels);
	if (cordon.cordoned || c->follows)
		spec_add_command(L, c, CMD_MEMBER_CORDON, &cordon);
	add_maintenance(L, c, extra_at, m.id);
	add_silence(L, c, extra_at, m.id);
	if (lua_getfield(L, extra_at, "evidence") == LUA_TTABLE) { /* spec_read_evidence reads the rest of it. */
		if (c->follows)
			luaL_error(L, "with: a member's evidence changes only through `after` and `apply`");
		spec_check_type(L, -1, "the evidence", "silent_s", VIEW_TYPE_NUMBER);
		add_silence(L, c, lua_gettop(L), m.id);
	}
	spec_read_stated(L, c, extra_at, VIEW_MEMBER, fsm_member_key(FSM_REPORT_STATED, m.id));
	spec_read_member_load(L, c, extra_at, &m);
}
