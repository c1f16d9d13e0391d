/* The steps that change a test cluster: `apply`, `with` and `report`, and what they share with `after`.
 *
 * Each step is a new cluster on a copy of the store, changed by the real commands; the old one stays as it was. A long
 * run that needs only the latest says so by a last argument `true`: the step then changes the cluster itself. */
#include <lauxlib.h>
#include <string.h>

#include "base/mem.h"
#include "control/calls/failover.h"
#include "control/calls/liveness.h"
#include "control/calls/plan.h"
#include "fsm/partitions/assignments.h"
#include "fsm/partitions/move_causes.h"
#include "fsm/partitions/placements.h"
#include "fsm/serving/withheld.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "model/records.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

static LUA_JUMPS struct spec_cluster *push_copy(lua_State *L, const struct spec_cluster *from)
{
	struct spec_cluster *c = spec_push_cluster(L);
	memcpy(c->view.settings, from->view.settings, sizeof(c->view.settings));
	c->view.fleet = from->view.fleet;
	c->is_of_workers = from->is_of_workers;
	c->shard_start_ms = from->shard_start_ms;
	c->shard_stop_ms = from->shard_stop_ms;
	c->shard_warm_ms = from->shard_warm_ms;
	for (size_t i = 0; i < from->view.server_count; i++) {
		c->servers[i] = from->servers[i];
		c->servers[i].id = arena_str(&c->arena, from->servers[i].id);
	}
	c->view.server_count = from->view.server_count;
	c->view.index = from->view.index;
	c->view.now_s = from->view.now_s;
	c->view.steady_ms = from->view.steady_ms;
	c->view.leader_for_s = from->view.leader_for_s;
	c->recent = from->recent;
	c->view.term = from->view.term;
	c->view.leader = arena_str(&c->arena, from->view.leader);
	c->view.reports = fsm_reports_copy(from->view.reports);
	c->view.reports_ms = from->view.reports_ms;
	worklists_copy(&c->worklists, &from->worklists);
	c->has_reporters = from->has_reporters;
	c->takes_no_shortcuts = from->takes_no_shortcuts;
	c->view.has_stated_values = from->view.has_stated_values;
	c->view.has_stated_losses = from->view.has_stated_losses;
	c->view.has_stated_stalls = from->view.has_stated_stalls;
	c->view.keeps_counts = from->view.keeps_counts;
	c->view.described_index = from->view.described_index;
	c->view.other_topics = from->view.other_topics;
	c->ahead = from->ahead;
	c->follows = true;
	return c;
}

struct spec_cluster *spec_begin_step(lua_State *L, struct spec_cluster **from)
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
	if (c->entry_count == 0) {
		buf_clear(&c->sources);
		return;
	}
	spec_apply_entries(L, c);
	spec_drop_entries(c);
	spec_open_view(L, c);
}

void spec_commit_added(lua_State *L, struct spec_cluster *c)
{
	spec_end_entry(L, c);
	spec_apply_entries(L, c);
	spec_commit_applied(L, c);
}

int spec_push_result(lua_State *L, struct spec_cluster *c, const struct spec_cluster *from)
{
	if (c == from)
		lua_settop(L, STEP_FROM);
	else
		spec_push_view(L, c, STEP_NEXT);
	return 1;
}

void spec_commit_step(lua_State *L, struct spec_cluster *c, struct spec_cluster *from)
{
	if (c != from)
		spec_open_store(L, c, from, 0);
	spec_apply_entries(L, c);
	spec_commit_applied(L, c);
}

void spec_commit_applied(lua_State *L, struct spec_cluster *c)
{
	spec_open_view(L, c);
	spec_update_load(L, c);
	spec_drop_entries(c);
}

static LUA_JUMPS int finish(lua_State *L, struct spec_cluster *c, const struct spec_cluster *from)
{
	spec_run_timeouts(L, c, false);
	return spec_push_result(L, c, from);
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

void spec_find_partition(lua_State *L, struct spec_cluster *c, struct spec_cluster *from, struct str topic,
                         int64_t partition, struct spec_partition *out)
{
	struct fsm_topic t;
	if (fsm_get_topic(from->view.txn, topic, &t) != 0 || partition < 0 || partition >= (int64_t)t.partition_count ||
	    fsm_get_replicas(from->view.txn, topic, (uint32_t)partition, &out->set) != 0)
		luaL_error(L, "apply: the cluster has no partition %s/%d", topic.p, (int)partition);
	out->id = arena_str(&c->step, fsm_topic_id(t.record));
	fsm_topic_owner(&t, (uint32_t)partition, &out->owner);
	spec_track_partition(L, c, &from->view,
	                     &(struct view_partition){ topic, fsm_topic_key_of(topic, out->id), (uint32_t)partition,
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
	fsm_add_election(&c->builder, &election);
}

static void note_start(struct spec_cluster *c, const struct spec_cluster *from, const struct plan_intent *in)
{
	struct cluster_view v = from->view;
	v.recent = &c->recent;
	plan_note_start(&v, in);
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
	struct spec_partition s;
	in.cause = spec_read_cause(L, c, -1, "cause");
	lua_getfield(L, -1, "partition");
	in.partition = luaL_checkinteger(L, -1);
	spec_find_partition(L, c, from, topic, in.partition, &s);
	in.epoch = s.set.epoch;
	if (gives_up) {
		spec_apply_abort(L, c, &from->view, topic, in.partition);
	} else if (elects && !in.abort) {
		add_election(L, c, &from->view, &in);
		if (fsm_member_is_serving(fsm_members_find(from->view.members, s.owner.owner))) /* not a failover */
			note_start(c, from, &in);
	} else if (s.owner.owner.len == 0 && s.set.count == 0 && !in.abort) {
		const bool replicated = lua_getfield(L, -2, "replicas") == LUA_TTABLE;
		const struct str_list owners = replicated ? spec_check_ids(L, c) : (struct str_list){ &in.to, 1 };
		if (owners.count == 0)
			luaL_error(L, "apply: `replicas` is empty");
		fsm_add_placement(&c->builder, &(struct topic){ .name = topic, .id = s.id }, (uint32_t)in.partition,
		                  &owners, replicated, false);
	} else if (plan_load_intent(&from->view, &c->step, &in) == 0) {
		plan_add_intent(&c->builder, &in, 0);
		note_start(c, from, &in);
		fsm_add_move_cause(&c->builder, topic, in.partition, in.to, in.cause);
	} else {
		luaL_error(L, "the state could not be read");
	}
}

static LUA_JUMPS void apply_member(lua_State *L, struct spec_cluster *c, struct spec_cluster *from, struct str member)
{
	const bool dead = flag_of(L, "dead");
	size_t kept = 0;
	if (dead)
		spec_add_dead(c, &from->view, member);
	else if (flag_of(L, "remove") && flag_of(L, "rule")) /* by the liveness policy */
		entry_builder_add(&c->builder, CMD_MEMBER_REMOVE_DEAD,
		                  &(struct cmd_member_remove_dead){ .id = member, .at = (int64_t)c->view.now_s });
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
	struct spec_cluster *c = spec_begin_step(L, &from);
	for (lua_Integer i = 1; lua_rawgeti(L, STEP_ARGS, i) != LUA_TNIL; i++) {
		luaL_checktype(L, -1, LUA_TTABLE);
		const struct str topic = text_of(L, c, "topic");
		if (topic.len)
			apply_partition(L, c, from, topic);
		else if (!flag_of(L, "measure"))
			apply_member(L, c, from, text_of(L, c, "member"));
		spec_end_entry(L, c);
		lua_settop(L, STEP_TOP);
	}
	spec_commit_step(L, c, from);
	for (lua_Integer i = 1; lua_rawgeti(L, STEP_ARGS, i) != LUA_TNIL; i++) {
		if (flag_of(L, "measure"))
			spec_apply_measure(L, c);
		spec_apply_added(L, c);
		lua_settop(L, STEP_TOP);
	}
	return finish(L, c, from);
}

/* c:with{ members = {...}, topics = {...} }: the same cluster, where these are so. */
static LUA_JUMPS int with(lua_State *L)
{
	struct spec_cluster *from;
	struct spec_cluster *c = spec_begin_step(L, &from);
	c->origin = &from->view;
	spec_read_changes(L, c, STEP_ARGS);
	spec_commit_step(L, c, from);
	buf_fini(&c->topics);
	if (c->is_of_workers) {
		spec_declare_workers(L, c, true);
		spec_stop_described(L, c, STEP_ARGS);
	}
	return finish(L, c, from);
}

/* c:report{ { member=, stats= }, { topic=, partition=, stats=, progress= } } */
static LUA_JUMPS int report(lua_State *L)
{
	struct spec_cluster *from;
	struct spec_cluster *c = spec_begin_step(L, &from);
	if (c != from) {
		spec_open_store(L, c, from, 0);
		spec_open_view(L, c);
	}
	c->has_reporters = true;
	for (lua_Integer i = 1; lua_rawgeti(L, STEP_ARGS, i) != LUA_TNIL; i++) {
		spec_read_report(L, c);
		lua_settop(L, STEP_TOP);
	}
	return spec_push_result(L, c, from);
}

static LUA_JUMPS void add_labels(lua_State *L, struct spec_cluster *c)
{
	const struct str member = text_of(L, c, "member"), topic = text_of(L, c, "topic");
	const struct str_map labels = spec_read_label_change(L, c);
	struct fsm_topic t;
	struct err e;
	if (rules_check_labels(&labels, "labels", NULL, &e) != 0)
		luaL_error(L, "%s", e.msg);
	if (member.len > 0)
		spec_add_command(L, c, CMD_MEMBER_LABELS, &(struct cmd_member_labels){ member, labels });
	else if (fsm_get_topic(c->view.txn, topic, &t) == 0)
		spec_add_command(L, c, CMD_TOPIC_LABELS,
		                 &(struct cmd_topic_labels){ topic, fsm_topic_id(t.record), labels });
	else
		luaL_error(L, "the cluster has no topic '%s'", topic.p);
}

int spec_label(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, STEP_FROM);
	if (c->is_borrowed)
		return luaL_error(L, "cannot modify a node's live state");
	for (lua_Integer i = 1; lua_rawgeti(L, STEP_ARGS, i) == LUA_TTABLE; i++) {
		add_labels(L, c);
		lua_settop(L, STEP_ARGS);
	}
	spec_apply_added(L, c);
	return 0;
}

/* As on a server, an uncordon also ends the measures that the liveness policy has taken against the member. */
int spec_cordon(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, 1);
	const struct cmd_member_cordon cordon = { str_of(luaL_checkstring(L, 2)), lua_toboolean(L, 3) };
	struct fsm_member_extra x;
	if (c->is_borrowed)
		return luaL_error(L, "cannot modify a node's live state");
	if (fsm_get_member_extra(c->view.txn, cordon.id, &x) != 0)
		return luaL_error(L, "the cluster has no member '%s'", cordon.id.p);
	if (!cordon.cordoned && fsm_measures_pardon(&x.observed))
		fsm_add_withhold(&c->builder, cordon.id, &x.observed);
	spec_add_command(L, c, CMD_MEMBER_CORDON, &cordon);
	spec_apply_added(L, c);
	return 0;
}

int spec_end_maintenance(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, 1);
	const struct str id = str_of(luaL_checkstring(L, 2));
	if (c->is_borrowed)
		return luaL_error(L, "cannot modify a node's live state");
	spec_add_command(L, c, CMD_MAINTENANCE_END, &(struct cmd_maintenance_end){ .members = { &id, 1 } });
	spec_apply_added(L, c);
	return 0;
}

int spec_copy(lua_State *L)
{
	struct spec_cluster *from = spec_check_cluster(L, 1);
	struct spec_cluster *c = push_copy(L, from);
	struct view_silence *silences = arena_alloc(&c->arena, (from->view.silence_count + 1) * sizeof(*silences));
	for (size_t i = 0; i < from->view.silence_count; i++)
		silences[i] = (struct view_silence){ arena_str(&c->arena, from->view.silences[i].member),
			                             from->view.silences[i].silent_s };
	c->view.silences = silences;
	c->view.silence_count = from->view.silence_count;
	spec_open_store(L, c, from, 0);
	spec_open_view(L, c);
	spec_push_view(L, c, -1);
	return 1;
}

void spec_add_methods(lua_State *L)
{
	static const luaL_Reg methods[] = {
		{ "apply", apply }, { "after", spec_after }, { "with", with }, { "report", report }, { NULL, NULL }
	};
	cluster_view_push_metatable(L);
	lua_getfield(L, -1, "__index");
	lua_getupvalue(L, -1, 1);
	luaL_setfuncs(L, methods, 0);
	lua_pop(L, 3);
}
