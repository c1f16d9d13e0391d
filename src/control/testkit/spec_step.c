/* What follows from a cluster: intents applied, time that passes, and both until nothing moves any more.
 *
 * Each step is a new cluster on a copy of the store, changed by the real commands; the old one stays as it was. A long
 * run that needs only the latest says so by a last argument `true`: the step then changes the cluster itself. */
#include <lauxlib.h>
#include <math.h>
#include <string.h>

#include "base/mem.h"
#include "control/calls/failover.h"
#include "control/calls/liveness.h"
#include "control/calls/plan.h"
#include "control/sandbox/lua_value.h"
#include "control/testkit/spec_internal.h"
#include "fsm/partitions/assignments.h"
#include "fsm/partitions/placements.h"
#include "fsm/recovery/recovery.h"
#include "fsm/serving/serving.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "model/records.h"

static LUA_JUMPS struct spec_cluster *push_copy(lua_State *L, const struct spec_cluster *from)
{
	struct spec_cluster *c = spec_push_cluster(L);
	memcpy(c->view.settings, from->view.settings, sizeof(c->view.settings));
	c->view.fleet = from->view.fleet;
	c->view.models_workers = from->view.models_workers;
	for (size_t i = 0; i < from->view.server_count; i++) {
		c->servers[i] = from->servers[i];
		c->servers[i].id = arena_str(&c->arena, from->servers[i].id);
	}
	c->view.server_count = from->view.server_count;
	c->view.index = from->view.index;
	c->view.now_s = from->view.now_s;
	c->view.steady_ms = from->view.steady_ms;
	c->view.leader_for_s = from->view.leader_for_s;
	c->view.term = from->view.term;
	c->view.leader = arena_str(&c->arena, from->view.leader);
	c->view.reports = fsm_reports_copy(from->view.reports);
	c->view.reports_ms = from->view.reports_ms;
	c->view.replica_changes_held_back = from->view.replica_changes_held_back;
	worklists_copy(&c->worklists, &from->worklists);
	c->has_reporters = from->has_reporters;
	c->ahead = from->ahead;
	c->follows = true;
	return c;
}

/* The stack of a step: the cluster, what is asked of it, and what becomes of the cluster: itself or a copy. */
enum { STEP_FROM = 1, STEP_ARGS, STEP_NEXT, STEP_TOP = STEP_NEXT };

/* The cluster whose commands are still to come. */
static LUA_JUMPS struct spec_cluster *begin(lua_State *L, struct spec_cluster **from)
{
	*from = spec_check_cluster(L, STEP_FROM);
	luaL_checktype(L, STEP_ARGS, LUA_TTABLE);
	const bool in_place = lua_toboolean(L, STEP_NEXT);
	lua_settop(L, STEP_ARGS);
	if (!in_place)
		return push_copy(L, *from);
	if ((*from)->is_borrowed)
		luaL_error(L, "cannot modify a node's live state");
	(*from)->follows = true;
	lua_pushvalue(L, STEP_FROM);
	spec_drop_entries(*from); /* of a step that was refused */
	(*from)->view.silence_count = (*from)->view.pending_count = 0;
	return *from;
}

void spec_apply_added(lua_State *L, struct spec_cluster *c)
{
	spec_end_entry(L, c);
	if (c->entry_count == 0)
		return;
	spec_apply_entries(L, c);
	spec_drop_entries(c);
	spec_open_view(L, c);
}

void spec_expire_leases(lua_State *L, struct spec_cluster *c)
{
	const double silent_after_ms = (double)c->view.settings[FSM_SETTING_FAILOVER_AFTER_S] * 1000;
	for (const struct fsm_member *m = c->view.members->rows; m < c->view.members->rows + c->view.members->count;
	     m++) {
		struct fsm_broker b;
		if (fsm_get_broker(c->view.txn, m->id, &b) != 0 || !fsm_broker_is_known(&b))
			continue;
		const double ms = m->alive ? cluster_view_watched_silence(&c->view, m->id) * 1000 : HUGE_VAL;
		const struct cmd_broker_timeout timeout = {
			.id = m->id,
			.lease_from = b.lease.ms && ms > (double)b.lease.ms ? b.lease.from : 0,
			.longer_lease_from = b.longer.ms && ms > (double)b.longer.ms ? b.longer.from : 0,
			.silent_from = b.status == FSM_BROKER_ACTIVE && ms >= silent_after_ms ? b.lease.from : 0,
		};
		if (timeout.lease_from || timeout.longer_lease_from || timeout.silent_from)
			spec_add_command(L, c, CMD_BROKER_TIMEOUT, &timeout);
	}
	spec_apply_added(L, c);
}

static LUA_JUMPS int push_result(lua_State *L, struct spec_cluster *c, const struct spec_cluster *from)
{
	if (c == from)
		lua_settop(L, STEP_FROM);
	else
		spec_push_view(L, c, STEP_NEXT);
	return 1;
}

/* Applies the commands so far. From here on, `c` has a view of its own. */
static LUA_JUMPS void commit(lua_State *L, struct spec_cluster *c, struct spec_cluster *from)
{
	if (c != from)
		spec_open_store(L, c, from, 0);
	spec_apply_entries(L, c);
	spec_open_view(L, c);
	spec_update_load(L, c);
	spec_drop_entries(c);
	spec_expire_leases(L, c);
}

static LUA_JUMPS int finish(lua_State *L, struct spec_cluster *c, const struct spec_cluster *from)
{
	measures_add_upkeep(&c->builder, &c->view);
	spec_apply_added(L, c);
	return push_result(L, c, from);
}

/* ---- apply ---- */

static LUA_JUMPS struct str text_of(lua_State *L, struct spec_cluster *c, const char *name)
{
	struct str s = STR_LIT("");
	if (lua_getfield(L, -1, name) == LUA_TSTRING) {
		s.p = lua_tolstring(L, -1, &s.len);
		s = arena_str(&c->arena, s);
	}
	lua_pop(L, 1);
	return s;
}

static LUA_JUMPS bool flag_of(lua_State *L, const char *name)
{
	lua_getfield(L, -1, name);
	const bool flag = lua_toboolean(L, -1);
	lua_pop(L, 1);
	return flag;
}

struct stored {
	struct str id;
	struct fsm_owner owner;
	struct fsm_replicas set;
};

static LUA_JUMPS void find(lua_State *L, struct spec_cluster *c, struct spec_cluster *from, struct str topic,
                           int64_t partition, struct stored *out)
{
	struct fsm_topic t;
	struct topic record;
	if (fsm_get_topic(from->view.txn, topic, &t) != 0 || partition < 0 || partition >= (int64_t)t.partition_count ||
	    record_read_json(&topic_type, t.record, &c->step, &record, NULL, NULL) != 0 ||
	    fsm_get_replicas(from->view.txn, topic, (uint32_t)partition, &out->set) != 0)
		luaL_error(L, "apply: the cluster has no partition %s/%d", topic.p, (int)partition);
	out->id = record.id;
	fsm_topic_owner(&t, (uint32_t)partition, &out->owner);
	spec_track_partition(L, c, &from->view,
	                     &(struct view_partition){ topic, fsm_topic_key_of(topic, record.id), (uint32_t)partition,
	                                               out->owner, out->set });
}

/* An intent may be written by hand to set up a state, so only the state machine can refuse it. */
static LUA_JUMPS void add_election(lua_State *L, struct spec_cluster *c, const struct cluster_view *v,
                                   const struct plan_intent *in)
{
	struct fsm_partition p;
	if (view_get_partition(v, in->topic, (uint32_t)in->partition, &p) != 0)
		luaL_error(L, "apply: %s/%d has no replicas", in->topic.p, (int)in->partition);
	const struct fsm_election e = view_election(v, FSM_ELECT_FAILOVER, &p, in->leader);
	struct cmd_leader_elect election = failover_offline(&p);
	if (in->leader.len > 0) {
		/* A described cluster stores an eligible or best replica as out of sync. */
		const int refusal = fsm_plan_election(&e, &election);
		election.unclean = e.allows_unclean || refusal == 0 || refusal == FSM_LEASE_ACTIVE;
		/* Nor does it store why an early handover is allowed, so the lease is revoked instead. */
		if (election.early && fsm_check_early_handover(v->txn, in->topic, p.leader, &p.set, in->leader) != 0) {
			election.early = false;
			election.handover = true;
		}
	}
	fsm_add_election(&c->builder, &election, p.set.epoch, false);
}

static LUA_JUMPS void apply_partition(lua_State *L, struct spec_cluster *c, struct spec_cluster *from, struct str topic)
{
	struct plan_intent in = { .topic = topic,
		                  .abort = flag_of(L, "abort"),
		                  .to = text_of(L, c, "to"),
		                  .from = text_of(L, c, "from"),
		                  .leader = text_of(L, c, "leader") };
	const bool elects = in.leader.len > 0 || (flag_of(L, "leader") && in.to.len + in.from.len == 0);
	const bool gives_up = in.abort && flag_of(L, "member"); /* by the liveness policy */
	struct stored s;
	lua_getfield(L, -1, "partition");
	in.partition = luaL_checkinteger(L, -1);
	find(L, c, from, topic, in.partition, &s);
	in.epoch = s.set.epoch;
	if (gives_up) {
		spec_apply_abort(L, c, &from->view, topic, in.partition);
	} else if (elects && !in.abort) {
		add_election(L, c, &from->view, &in);
	} else if (s.owner.owner.len == 0 && s.set.count == 0 && !in.abort) {
		const bool replicated = lua_getfield(L, -2, "replicas") == LUA_TTABLE;
		const struct str_list owners = replicated ? spec_check_ids(L, c) : (struct str_list){ &in.to, 1 };
		if (owners.count == 0)
			luaL_error(L, "apply: `replicas` is empty");
		fsm_add_placement(&c->builder, &(struct topic){ .name = topic, .id = s.id }, (uint32_t)in.partition,
		                  &owners, replicated, false);
	} else if (plan_load_intent(&from->view, &c->step, &in) == 0) {
		plan_add_intent(&c->builder, &in, 0, false);
	} else {
		luaL_error(L, "the state could not be read");
	}
}

static LUA_JUMPS void apply_member(lua_State *L, struct spec_cluster *c, struct str member)
{
	const bool dead = flag_of(L, "dead");
	size_t kept = 0;
	if (dead)
		liveness_add_dead(&c->builder, member, INT64_MAX, false); /* No heartbeat can have overtaken it. */
	else if (flag_of(L, "remove"))
		verdict_add_removal(&c->builder, member, (int64_t)c->view.now_s, false);
	else
		luaL_error(L, "apply: a member intent must set dead or remove, or name a measure");
	for (size_t i = 0; i < c->view.server_count; i++) {
		const bool is_subject = str_eq(c->servers[i].id, member);
		c->servers[i].alive &= !is_subject;
		if (dead || !is_subject)
			c->servers[kept++] = c->servers[i];
	}
	c->view.server_count = kept;
}

/* c:apply(intents) */
static LUA_JUMPS int apply(lua_State *L)
{
	struct spec_cluster *from;
	struct spec_cluster *c = begin(L, &from);
	for (lua_Integer i = 1; lua_rawgeti(L, STEP_ARGS, i) != LUA_TNIL; i++) {
		luaL_checktype(L, -1, LUA_TTABLE);
		const struct str topic = text_of(L, c, "topic");
		if (topic.len)
			apply_partition(L, c, from, topic);
		else if (!flag_of(L, "measure"))
			apply_member(L, c, text_of(L, c, "member"));
		spec_end_entry(L, c);
		lua_settop(L, STEP_TOP);
	}
	commit(L, c, from);
	for (lua_Integer i = 1; lua_rawgeti(L, STEP_ARGS, i) != LUA_TNIL; i++) {
		if (flag_of(L, "measure"))
			spec_apply_measure(L, c);
		spec_apply_added(L, c);
		lua_settop(L, STEP_TOP);
	}
	return finish(L, c, from);
}

/* ---- after ---- */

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

/* Those that live go on saying so, but for the silent. */
static LUA_JUMPS void step_member(lua_State *L, struct spec_cluster *c, struct spec_cluster *from, struct str id)
{
	struct str record;
	struct member m;
	struct fsm_broker broker = { 0 };
	if (fsm_get_member_record(from->view.txn, id, &record) != 0 ||
	    fsm_get_broker(from->view.txn, id, &broker) != 0 ||
	    record_read_json(&member_type, record, &c->arena, &m, NULL, NULL) != 0)
		luaL_error(L, "after: cannot decode member '%s'", id.p);
	if (is_listed(L, "dead", id)) {
		liveness_add_dead(&c->builder, m.id, m.last_heartbeat, false);
		spec_end_entry(L, c);
	} else if ((is_listed(L, "alive", id) || str_is(m.status, MEMBER_ALIVE)) && !is_listed(L, "silent", id)) {
		m.status = STR_LIT(MEMBER_ALIVE);
		m.last_heartbeat = (int64_t)c->view.now_s;
		const struct member_timing timing = view_timing(&from->view);
		const struct cmd_broker_heartbeat beat = { m.id, m.last_heartbeat,
			                                   broker.features & BROKER_LEASE ? timing.lease_ms
			                                                                  : timing.legacy_lease_ms };
		if (!fsm_broker_is_known(&broker) || broker.beside)
			spec_add_command(L, c, CMD_MEMBER_JOIN, &m);
		if (broker.status ==
		    FSM_BROKER_SILENT) /* A return counts as a failure only in a format that has this entry. */
			fsm_add_withhold(&c->builder, id, &fsm_members_find_any(from->view.members, id)->observed,
			                 false);
		if (fsm_broker_is_known(&broker))
			spec_add_command(L, c, CMD_BROKER_HEARTBEAT, &beat);
	}
	const bool drains = is_listed(L, "draining", id);
	if (drains || is_listed(L, "staying", id))
		spec_add_command(L, c, CMD_MEMBER_DRAINING,
		                 &(struct cmd_member_draining){ .id = m.id, .draining = drains });
}

static bool is_alive(const struct spec_cluster *c, struct str id)
{
	const struct fsm_member *m = fsm_members_find(c->view.members, id);
	return fsm_member_is_serving(m);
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
static LUA_JUMPS void complete_moves(lua_State *L, struct spec_cluster *c, struct spec_cluster *from)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at, *all = NULL;
	uint64_t count = 0;
	size_t n = 0;
	int rc = fsm_count_moves(from->view.txn, &count);
	if (rc == 0)
		rc = fsm_moves_open(&it, from->view.txn, NULL);
	all = arena_zalloc(&c->arena, ((size_t)count + 1) * sizeof(*all));
	while (rc == 0 && n < count && (rc = fsm_place_next(&it, &at)) == 0) {
		all[n] = at;
		all[n++].topic = arena_str(&c->arena, at.topic);
	}
	fsm_place_close(&it);
	for (size_t i = 0; i < n; i++) {
		struct stored s;
		find(L, c, from, all[i].topic, all[i].partition, &s);
		if (is_alive(from, s.owner.owner) && is_alive(from, s.owner.target) &&
		    !is_unfinished(L, all[i].topic, all[i].partition, s.owner.target))
			spec_add_command(L, c, CMD_MOVE_COMPLETE,
			                 &(struct cmd_move_complete){ all[i].topic, all[i].partition, s.owner.owner,
			                                              s.owner.target });
	}
}

/* It goes as soon as the copy made in its place is in sync. */
static bool is_replaced(const struct fsm_replicas *set, struct str id)
{
	for (size_t i = 0; i < set->count; i++) {
		if (str_eq(set->items[i].replaces, id))
			return true;
	}
	return false;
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
	return in_sync >= partition_set_aside_floor(topic_min_in_sync(&extra));
}

/* A live leader reports that every replica on a live member has caught up. Its report also ends eligibility. */
static LUA_JUMPS void complete_partition(lua_State *L, struct spec_cluster *c, struct spec_cluster *from,
                                         struct str topic, uint32_t p)
{
	struct fsm_replicas set;
	if (fsm_get_replicas(from->view.txn, topic, p, &set) != 0)
		luaL_error(L, "the state could not be read");
	for (const struct fsm_replica *r = set.items; r < set.items + set.count; r++) {
		const bool catches_up = !r->in_sync && is_alive(from, r->id) && !is_replaced(&set, r->id) &&
		                        !(r->coming && is_unfinished(L, topic, p, r->id)) &&
		                        !is_kept_out(from, topic, &set, r->id);
		struct stored s;
		if (!catches_up && !r->eligible)
			continue;
		find(L, c, from, topic, p, &s);
		const struct cmd_replica_report report = { .at = { topic, s.id, p, s.owner.version },
			                                   .replica = catches_up ? r->id : s.owner.owner,
			                                   .in_sync = true };
		if (is_alive(from, s.owner.owner))
			entry_builder_add(&c->builder, CMD_REPLICA_REPORT, &report);
	}
	spec_end_entry(L, c);
}

static LUA_JUMPS void complete_copies(lua_State *L, struct spec_cluster *c, struct spec_cluster *from)
{
	for (struct fsm_topic t = { .name = STR_LIT("") };;) {
		const int rc = view_next_topic(&from->view, STR_LIT(""), t.name, &t);
		if (rc == ERR_NOTFOUND)
			return;
		if (rc != 0)
			luaL_error(L, "the state could not be read");
		for (uint32_t p = 0; t.replicated && p < t.partition_count; p++)
			complete_partition(L, c, from, t.name, p);
	}
}

static LUA_JUMPS void evict_followers(lua_State *L, struct spec_cluster *c)
{
	bool any = false;
	for (size_t i = 0; i < c->view.members->count; i++)
		any |= failover_may_evict(&c->view.members->rows[i]);
	if (!any || fsm_is_rolled_back(c->view.txn))
		return;
	for (struct fsm_topic t = { .name = STR_LIT("") }; view_next_topic(&c->view, STR_LIT(""), t.name, &t) == 0;) {
		arena_reset(&c->step);
		uint16_t *all = arena_alloc(&c->step, t.partition_count * sizeof(*all));
		for (uint32_t p = 0; p < t.partition_count; p++)
			all[p] = (uint16_t)p;
		if (t.replicated)
			(void)failover_add_evictions(&c->builder, &c->view, &c->step, t.name, all, t.partition_count,
			                             true);
		spec_end_entry(L, c);
	}
	spec_apply_added(L, c);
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

static LUA_JUMPS void time_moves(lua_State *L, struct spec_cluster *c, double seconds)
{
	struct fsm_moves moves;
	arena_reset(&c->step);
	if (fsm_list_moves(c->view.txn, NULL, FSM_MOVES_MAX, &c->step, &moves) != 0)
		luaL_error(L, "the state could not be read");
	for (size_t i = 0; i < moves.count; i++) {
		const struct fsm_move *m = &moves.items[i];
		spec_step_move(c, m, is_listed(L, "stalled", m->target) && move_can_progress(&c->view, m), seconds);
	}
}

static LUA_JUMPS void crash_members(lua_State *L, struct spec_cluster *c)
{
	for (size_t i = 0; i < c->view.members->count; i++) {
		if (is_listed(L, "crashed", c->view.members->rows[i].id))
			spec_step_crash(L, c, &c->view.members->rows[i]);
		spec_apply_added(L, c);
	}
}

/* c:after{...}: see "The test kit" in docs/reference/policies.md. */
static LUA_JUMPS int after(lua_State *L)
{
	static const char *const fields[] = { "seconds",  "complete", "dead",   "alive",      "silent",
		                              "draining", "staying",  "leader", "unfinished", "slow",
		                              "stalled",  "crashed",  NULL };
	static const char *const named[] = { "dead", "alive", "silent", "draining", "staying", "stalled", "crashed" };
	struct spec_cluster *from;
	struct spec_cluster *c = begin(L, &from);
	spec_check_fields(L, STEP_ARGS, "after", fields);
	for (size_t i = 0; i < ARRAY_LEN(named); i++)
		check_names(L, from, named[i]);
	const double seconds = number_of(L, "seconds");
	c->view.now_s += seconds;
	c->view.steady_ms += (uint64_t)(int64_t)(seconds * 1000);
	c->view.leader_for_s += seconds;
	if (c->has_reporters)
		c->view.reports_ms += (int64_t)(seconds * 1000);
	lua_getfield(L, STEP_ARGS, "complete");
	const bool complete = lua_toboolean(L, -1);
	lua_settop(L, STEP_TOP);
	if (complete) {
		complete_moves(L, c, from);
		complete_copies(L, c, from);
		for (size_t i = 0; i < from->view.members->count; i++)
			spec_renew_report(c, from->view.members->rows[i].id);
	}
	for (size_t i = 0; i < from->view.members->count; i++)
		step_member(L, c, from, from->view.members->rows[i].id);
	step_leader(L, c);
	step_servers(L, c);
	step_slow_members(L, c, &from->view, seconds);
	commit(L, c, from);
	time_moves(L, c, seconds);
	crash_members(L, c);
	finish(L, c, from);
	evict_followers(L, c);
	return 1;
}

/* c:with{ members = {...}, topics = {...} }: the same cluster, where these are so. */
static LUA_JUMPS int with(lua_State *L)
{
	struct spec_cluster *from;
	struct spec_cluster *c = begin(L, &from);
	c->origin = &from->view;
	spec_read_changes(L, c, STEP_ARGS);
	commit(L, c, from);
	return finish(L, c, from);
}

/* c:report{ { member=, stats= }, { topic=, partition=, stats=, progress= } } */
static LUA_JUMPS int report(lua_State *L)
{
	struct spec_cluster *from;
	struct spec_cluster *c = begin(L, &from);
	if (c != from) {
		spec_open_store(L, c, from, 0);
		spec_open_view(L, c);
	}
	c->has_reporters = true;
	for (lua_Integer i = 1; lua_rawgeti(L, STEP_ARGS, i) != LUA_TNIL; i++) {
		spec_read_report(L, c);
		lua_settop(L, STEP_TOP);
	}
	return push_result(L, c, from);
}

void spec_add_methods(lua_State *L)
{
	static const luaL_Reg methods[] = {
		{ "apply", apply }, { "after", after }, { "with", with }, { "report", report }, { NULL, NULL }
	};
	cluster_view_push_metatable(L);
	lua_getfield(L, -1, "__index");
	lua_getupvalue(L, -1, 1);
	luaL_setfuncs(L, methods, 0);
	lua_pop(L, 3);
}
