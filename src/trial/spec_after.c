/* What the members of a test cluster do as time passes: they send heartbeats, copy data and fail.
 *
 * `after` is one such step for a spec that calls the policies itself. A tick is the same step between two turns of the
 * controllers, which then time the moves and end the leases. */
#include <lauxlib.h>

#include "base/mem.h"
#include "control/calls/liveness.h"
#include "control/view/view_replicas.h"
#include "fsm/partitions/assignments.h"
#include "fsm/partitions/redundancy.h"
#include "fsm/serving/serving.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "model/records.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

struct step {
	struct spec_cluster *c, *from;
	bool is_tick;
};

static LUA_JUMPS bool is_listed(lua_State *L, const char *name, struct str id)
{
	bool found = false;
	if (lua_getfield(L, STEP_ARGS, name) == LUA_TTABLE) {
		for (lua_Integer i = 1; !found && lua_rawgeti(L, -1, i) == LUA_TSTRING; i++) {
			found = str_is(id, lua_tostring(L, -1));
			lua_pop(L, 1);
		}
	}
	lua_settop(L, STEP_TOP);
	return found;
}

/* A listed name that is nobody's is a slip of the spec. */
static LUA_JUMPS void check_names(lua_State *L, const struct spec_cluster *c, const char *name)
{
	if (lua_getfield(L, STEP_ARGS, name) == LUA_TTABLE) {
		for (lua_Integer i = 1; lua_rawgeti(L, -1, i) != LUA_TNIL; i++) {
			struct str id;
			id.p = luaL_checklstring(L, -1, &id.len);
			if (!fsm_members_find(c->view.members, id))
				luaL_error(L, "after: no member '%s'", id.p);
			lua_pop(L, 1);
		}
	}
	lua_settop(L, STEP_TOP);
}

/* For a member without a session, or a server with a broker beside it, the record itself is the heartbeat. */
static LUA_JUMPS void add_join(lua_State *L, struct spec_cluster *c, const struct cluster_view *from, struct str id)
{
	struct str record;
	struct member m;
	if (fsm_get_member_record(from->txn, id, &record) != 0 ||
	    record_read_json(&member_type, record, &c->step, &m, NULL, NULL) != 0)
		luaL_error(L, "after: cannot decode member '%s'", id.p);
	m.status = STR_LIT(MEMBER_ALIVE);
	m.last_heartbeat = (int64_t)c->view.now_s;
	spec_add_command(L, c, CMD_MEMBER_JOIN, &m);
}

/* Those that live go on saying so, but for the silent. */
static LUA_JUMPS void step_member(lua_State *L, struct spec_cluster *c, struct spec_cluster *from,
                                  const struct fsm_member *m)
{
	const struct str id = m->id;
	struct fsm_broker broker = { 0 };
	if (fsm_get_broker(from->view.txn, id, &broker) != 0)
		luaL_error(L, "after: cannot decode member '%s'", id.p);
	if (is_listed(L, "dead", id)) {
		spec_add_dead(c, &from->view, id);
		spec_end_entry(L, c);
	} else if ((m->alive || is_listed(L, "alive", id)) && !is_listed(L, "silent", id)) {
		const struct cmd_broker_heartbeat beat = { id, (int64_t)c->view.now_s,
			                                   spec_lease_ms(&from->view, broker.features) };
		if (!fsm_broker_is_known(&broker) || broker.beside)
			add_join(L, c, &from->view, id);
		const bool is_down = broker.beside && spec_stays_silent(L, c, id, is_listed(L, "alive", id));
		/* After a crash, its next process registers. */
		if (fsm_broker_is_known(&broker) && !is_down && !is_listed(L, "crashed", id))
			spec_add_command(L, c, CMD_BROKER_HEARTBEAT, &beat);
	}
	const bool drains = is_listed(L, "draining", id);
	if (drains || is_listed(L, "staying", id))
		spec_add_command(L, c, CMD_MEMBER_DRAINING,
		                 &(struct cmd_member_draining){ .id = id, .draining = drains });
}

/* In `after`, a silent member takes part in copies until the cluster has noticed its silence. */
static LUA_JUMPS bool is_working(lua_State *L, const struct step *s, struct str id)
{
	return fsm_member_is_serving(fsm_members_find(s->from->view.members, id)) &&
	       !(s->is_tick && is_listed(L, "silent", id));
}

static LUA_JUMPS bool is_unfinished(lua_State *L, struct str topic, uint32_t partition, struct str target)
{
	bool found = is_listed(L, "stalled", target);
	if (!found && lua_getfield(L, STEP_ARGS, "unfinished") == LUA_TTABLE) {
		lua_push_str(L, topic);
		lua_pushfstring(L, "/%d", (int)partition);
		lua_concat(L, 2);
		lua_rawget(L, -2);
		found = lua_toboolean(L, -1);
	}
	lua_settop(L, STEP_TOP);
	return found;
}

/* Every move whose two ends live comes to its end. */
static LUA_JUMPS void complete_moves(lua_State *L, const struct step *step)
{
	struct spec_cluster *c = step->c, *from = step->from;
	struct fsm_place_iter it = { 0 };
	struct fsm_place at, *all = NULL;
	uint64_t count = 0;
	size_t n = 0;
	int rc = fsm_count_moves(from->view.txn, &count);
	if (rc == 0)
		rc = fsm_moves_open(&it, from->view.txn, NULL);
	all = arena_zalloc(&c->step, ((size_t)count + 1) * sizeof(*all));
	while (rc == 0 && n < count && (rc = fsm_place_next(&it, &at)) == 0) {
		all[n] = at;
		all[n++].topic = arena_str(&c->step, at.topic);
	}
	fsm_place_close(&it);
	for (size_t i = 0; i < n; i++) {
		struct spec_partition s;
		spec_find_partition(L, c, from, all[i].topic, all[i].partition, &s);
		if (!is_working(L, step, s.owner.owner) || !is_working(L, step, s.owner.target) ||
		    is_unfinished(L, all[i].topic, all[i].partition, s.owner.target))
			continue;
		if (c->is_of_workers)
			spec_release_shard(L, c, all[i].topic, all[i].partition);
		else
			spec_add_command(L, c, CMD_MOVE_COMPLETE,
			                 &(struct cmd_move_complete){ all[i].topic, all[i].partition, s.owner.owner,
			                                              s.owner.target });
	}
}

/* A member without a session stays in the in-sync sets of a test cluster when it dies, so only live ones count. */
static bool is_kept_out(const struct spec_cluster *c, struct str topic, const struct fsm_replicas *set, struct str id)
{
	struct topic_extra extra;
	int64_t in_sync = 0;
	if (!fsm_withholds(&fsm_members_find(c->view.members, id)->observed, WITHHOLD_IN_SYNC) ||
	    fsm_get_topic_extra(c->view.txn, topic, c->view.scratch, &extra) != 0)
		return false;
	for (size_t i = 0; i < set->count; i++)
		in_sync += set->items[i].in_sync && view_member_is_live(&c->view, set->items[i].id);
	const struct fsm_member *leader = fsm_members_find(c->view.members, set->items[0].id);
	const uint32_t stated = fsm_stated_floor(&fsm_members_find(c->view.members, id)->observed);
	return in_sync >= partition_set_aside_floor(topic_min_in_sync(&extra), stated, leader ? leader->features : 0);
}

/* A shorter pause is normal between two reports of a replica that catches up. */
static bool is_stalled(const struct cluster_view *v, const struct view_partition *p, const struct fsm_replica *r)
{
	if (!v->has_stated_stalls)
		return false;
	const struct fsm_partition at = { .at = { .topic = p->topic, .partition = p->partition },
		                          .set.epoch = p->set.epoch };
	return view_stated_stall_ms(v, &at, r) >= (uint64_t)v->settings[FSM_SETTING_REPLICA_STALL_S] * 1000;
}

static LUA_JUMPS bool can_catch_up(lua_State *L, const struct step *step, const struct view_partition *p,
                                   const struct fsm_replica *r)
{
	return !r->in_sync && is_working(L, step, r->id) &&
	       !(r->coming && is_unfinished(L, p->topic, p->partition, r->id)) &&
	       !is_kept_out(step->from, p->topic, &p->set, r->id) && !is_stalled(&step->from->view, p, r);
}

/* A replica goes as soon as the one that replaces it is in sync. Until then it catches up like any other. */
static LUA_JUMPS bool is_about_to_go(lua_State *L, const struct step *step, const struct view_partition *p,
                                     struct str id)
{
	for (const struct fsm_replica *r = p->set.items; r < p->set.items + p->set.count; r++) {
		if (str_eq(r->replaces, id))
			return r->in_sync || can_catch_up(L, step, p, r);
	}
	return false;
}

/* A live leader reports that every replica on a live member has caught up. Its report also ends eligibility. */
static LUA_JUMPS void complete_partition(lua_State *L, const struct step *step, struct str topic, uint32_t p)
{
	struct spec_cluster *c = step->c, *from = step->from;
	struct view_partition at;
	at.topic = topic;
	at.partition = p;
	if (fsm_get_replicas(from->view.txn, topic, p, &at.set) != 0)
		luaL_error(L, "the state could not be read");
	for (const struct fsm_replica *r = at.set.items; r < at.set.items + at.set.count; r++) {
		const bool catches_up = can_catch_up(L, step, &at, r) && !is_about_to_go(L, step, &at, r->id);
		struct spec_partition s;
		if (!catches_up && !r->eligible)
			continue;
		spec_find_partition(L, c, from, topic, p, &s);
		const struct cmd_replica_report report = { .at = { topic, s.id, p, s.owner.version },
			                                   .replica = catches_up ? r->id : s.owner.owner,
			                                   .in_sync = true };
		if (is_working(L, step, s.owner.owner))
			entry_builder_add(&c->builder, CMD_REPLICA_REPORT, &report);
	}
	spec_end_entry(L, c);
}

static LUA_JUMPS void complete_every_partition(lua_State *L, const struct step *step)
{
	for (struct fsm_topic t = { .name = STR_LIT("") };;) {
		const int rc = view_next_topic(&step->from->view, STR_LIT(""), t.name, &t);
		if (rc == ERR_NOTFOUND)
			return;
		if (rc != 0)
			luaL_error(L, "the state could not be read");
		for (uint32_t p = 0; t.replicated && p < t.partition_count; p++)
			complete_partition(L, step, t.name, p);
	}
}

/* A partition with a replica that is not in sync has too few in sync, or else more replicas than its topic wants. */
static int find_incomplete(const struct cluster_view *v, const struct fsm_place *after, struct fsm_place *out)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place surplus;
	int rc = fsm_unsettled_open(&it, v->txn, 0, after);
	if (rc == 0)
		rc = fsm_place_next(&it, &surplus);
	fsm_place_close(&it);
	if (rc != 0 && rc != ERR_NOTFOUND)
		return rc;
	const bool has_surplus = rc == 0;
	rc = fsm_health_next(v->txn, v->members, FSM_HEALTH_UNDER_REPLICATED, after, out);
	if (has_surplus && (rc == ERR_NOTFOUND || (rc == 0 && fsm_place_precedes(&surplus, out)))) {
		*out = surplus;
		return 0;
	}
	return rc;
}

static LUA_JUMPS void complete_copies(lua_State *L, const struct step *step)
{
	const struct cluster_view *v = &step->from->view;
	struct fsm_place at;
	if (step->from->takes_no_shortcuts || !fsm_health_is_indexed(v->txn, FSM_HEALTH_UNDER_REPLICATED)) {
		complete_every_partition(L, step);
		return;
	}
	int rc = find_incomplete(v, NULL, &at);
	while (rc == 0) {
		const struct fsm_place last = { .topic = arena_str(&step->c->step, at.topic),
			                        .partition = at.partition };
		complete_partition(L, step, last.topic, last.partition);
		rc = find_incomplete(v, &last, &at);
	}
	if (rc != ERR_NOTFOUND)
		luaL_error(L, "the state could not be read");
}

/* Another server leads from now on. */
static LUA_JUMPS void step_leader(lua_State *L, struct spec_cluster *c)
{
	lua_getfield(L, STEP_ARGS, "leader");
	struct str id = { luaL_optstring(L, -1, ""), 0 };
	id = arena_str(&c->arena, str_of(id.p));
	lua_settop(L, STEP_TOP);
	if (id.len == 0)
		return;
	c->view.leader = id;
	c->view.term++;
	if (c->has_reporters) {
		c->view.leader_for_s = 0;
		c->recent.count = 0;
		fsm_reports_forget(c->view.reports);
	}
	for (size_t i = 0; i < c->view.server_count; i++)
		c->servers[i].leader = str_eq(c->servers[i].id, id);
}

static void step_servers(lua_State *L, struct spec_cluster *c)
{
	for (size_t i = 0; i < c->view.server_count; i++) {
		struct view_server *s = &c->servers[i];
		s->alive = (s->alive || is_listed(L, "alive", s->id)) && !is_listed(L, "dead", s->id);
	}
}

static LUA_JUMPS double number_of(lua_State *L, const char *name)
{
	lua_getfield(L, STEP_ARGS, name);
	const double n = luaL_optnumber(L, -1, 0);
	lua_settop(L, STEP_TOP);
	return n;
}

/* `slow` lists ids, or maps each id to the seconds that writes wait for it. */
static LUA_JUMPS void step_slow_members(lua_State *L, struct spec_cluster *c, const struct cluster_view *from,
                                        double seconds)
{
	if (lua_getfield(L, STEP_ARGS, "slow") != LUA_TNIL) {
		if (!lua_istable(L, -1))
			luaL_error(L, "after: `slow` must be a table, such as { \"b1\" } or { b1 = 3.5 }");
		for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
			const bool has_wait = lua_type(L, -2) == LUA_TSTRING;
			const struct str id = str_of(luaL_checkstring(L, has_wait ? -2 : -1));
			const double wait_s = has_wait ? lua_tonumber(L, -1) : 0;
			if (!fsm_members_find(from->members, id))
				luaL_error(L, "after: no member '%s'", id.p);
			if (has_wait && !(wait_s >= 0.001 && wait_s <= MEASURE_MAX_S))
				luaL_error(L, "after: the wait for '%s' must be a positive number of seconds", id.p);
			spec_step_slow(c, from, id, wait_s, seconds);
		}
	}
	lua_settop(L, STEP_TOP);
}

static LUA_JUMPS void time_moves(lua_State *L, const struct step *s, double seconds)
{
	struct spec_cluster *c = s->c;
	struct fsm_moves moves;
	arena_reset(&c->step);
	if (fsm_list_moves(c->view.txn, NULL, FSM_MOVES_MAX, &c->step, &moves) != 0)
		luaL_error(L, "the state could not be read");
	for (const struct fsm_move *m = moves.items; m < moves.items + moves.count; m++) {
		const bool is_held = is_listed(L, "stalled", m->target);
		if (!s->is_tick)
			spec_step_move(c, m, is_held && move_can_progress(&c->view, m), seconds);
		else if (seconds > 0 && !is_held && !m->caught_up && is_working(L, s, m->source) &&
		         is_working(L, s, m->target))
			spec_note_progress(c, m);
	}
}

/* Calls `event` for each member in the list `name`. */
static LUA_JUMPS void for_listed(lua_State *L, struct spec_cluster *c, const char *name,
                                 void (*event)(lua_State *L, struct spec_cluster *c, struct str id))
{
	if (lua_getfield(L, STEP_ARGS, name) == LUA_TTABLE) {
		for (lua_Integer i = 1; lua_rawgeti(L, STEP_TOP + 1, i) == LUA_TSTRING; i++) {
			event(L, c, str_of(lua_tostring(L, -1)));
			lua_settop(L, STEP_TOP + 1);
		}
	}
	lua_settop(L, STEP_TOP);
}

/* By row of the members. */
static LUA_JUMPS const bool *list_running(lua_State *L, struct spec_cluster *c)
{
	const struct fsm_members *members = c->view.members;
	bool *is_running = arena_alloc(&c->step, members->count + 1);
	for (size_t i = 0; i < members->count; i++)
		is_running[i] =
		    fsm_member_is_serving(&members->rows[i]) && !is_listed(L, "silent", members->rows[i].id);
	return is_running;
}

static LUA_JUMPS void step_brokers(lua_State *L, struct spec_cluster *c)
{
	for_listed(L, c, "stopped", spec_stop_member);
	for_listed(L, c, "crashed", spec_crash_member);
	for_listed(L, c, "alive", spec_start_member);
	spec_send_reports(L, c, list_running(L, c));
}

/* A handover takes three heartbeats: the target confirms it, the owner releases the shard, and the target runs it. */
static LUA_JUMPS void step_workers(lua_State *L, const struct step *s, bool completes)
{
	struct spec_cluster *c = s->c;
	spec_release_outdated(L, c, list_running(L, c));
	if (c->shard_fault_count > 0)
		spec_fail_shards(L, c, list_running(L, c));
	spec_report_shards(L, c, list_running(L, c));
	if (completes) {
		complete_moves(L, &(struct step){ c, c, s->is_tick });
		spec_commit_added(L, c);
		spec_report_shards(L, c, list_running(L, c));
	}
	for_listed(L, c, "stopped", spec_stop_worker);
	for_listed(L, c, "crashed", spec_crash_worker);
	for_listed(L, c, "alive", spec_start_worker);
	(void)spec_end_stops(L, c, true);
}

static LUA_JUMPS double advance_clock(lua_State *L, struct spec_cluster *c)
{
	const double seconds = number_of(L, "seconds");
	c->view.now_s += seconds;
	c->view.steady_ms += (uint64_t)(int64_t)(seconds * 1000);
	c->view.leader_for_s += seconds;
	if (c->has_reporters)
		c->view.reports_ms += (int64_t)(seconds * 1000);
	/* The cache would miss a report that is valid again, or a partition's history that has expired. */
	if (c->has_reporters && (seconds < 0 || c->view.reports_ms > FSM_REPORT_TTL_MS))
		survey_cache_clear(&c->surveys);
	return seconds;
}

/* See "The test kit" in docs/reference/policies.md. */
static LUA_JUMPS struct step take_step(lua_State *L, bool is_tick)
{
	static const char *const fields[] = { "seconds",  "complete", "dead",    "alive",      "silent",
		                              "draining", "staying",  "leader",  "unfinished", "slow",
		                              "stalled",  "crashed",  "stopped", NULL };
	static const char *const named[] = { "dead",    "alive",   "silent",  "draining",
		                             "staying", "stalled", "crashed", "stopped" };
	struct step s = { .is_tick = is_tick };
	struct spec_cluster *c = s.c = spec_begin_step(L, &s.from);
	const struct fsm_members *members = s.from->view.members;
	spec_check_fields(L, STEP_ARGS, "after", fields);
	for (size_t i = 0; i < ARRAY_LEN(named); i++)
		check_names(L, s.from, named[i]);
	const double seconds = advance_clock(L, c);
	lua_getfield(L, STEP_ARGS, "complete");
	const bool complete = lua_toboolean(L, -1);
	lua_settop(L, STEP_TOP);
	if (complete && !c->is_of_workers) {
		complete_moves(L, &s);
		complete_copies(L, &s);
	}
	for (size_t i = 0; complete && i < members->count; i++)
		spec_renew_report(c, members->rows[i].id);
	for (size_t i = 0; i < members->count; i++) {
		const struct str id = members->rows[i].id;
		step_member(L, c, s.from, &members->rows[i]);
		if (seconds > 0 && members->rows[i].alive && !is_listed(L, "silent", id))
			spec_settle_ledger(c, id, seconds);
		if (c->view.has_stated_stalls && is_listed(L, "alive", id))
			spec_state_integer(L, c, fsm_member_key(FSM_REPORT_STATED, id), "recovered",
			                   (int64_t)c->view.steady_ms);
	}
	step_leader(L, c);
	step_servers(L, c);
	step_slow_members(L, c, &s.from->view, seconds);
	spec_commit_step(L, c, s.from);

	time_moves(L, &s, seconds);
	if (c->is_of_workers)
		step_workers(L, &s, complete);
	else
		step_brokers(L, c);
	return s;
}

int spec_after(lua_State *L)
{
	const struct step s = take_step(L, false);
	spec_run_timeouts(L, s.c, true);
	return spec_push_result(L, s.c, s.from);
}

int spec_tick(lua_State *L)
{
	lua_settop(L, STEP_ARGS);
	lua_pushboolean(L, true); /* in place */
	spec_note_tick(take_step(L, true).c);
	return 0;
}
