/* What follows from a cluster: intents applied, time that passes, and both until nothing moves any more.
 *
 * Each step is a new cluster on a copy of the store, changed by the real commands; the old one stays as it was. A long
 * run that needs only the latest says so by a last argument `true`: the step then changes the cluster itself. */
#include <lauxlib.h>
#include <string.h>

#include "base/mem.h"
#include "control/sandbox/lua_value.h"
#include "control/testkit/spec_internal.h"
#include "control/view/view_replicas.h"
#include "fsm/partitions/assignments.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "model/records.h"

static LUA_JUMPS struct spec_cluster *push_copy(lua_State *L, const struct spec_cluster *from)
{
	struct spec_cluster *c = spec_push_cluster(L);
	memcpy(c->view.settings, from->view.settings, sizeof(c->view.settings));
	for (size_t i = 0; i < from->view.server_count; i++) {
		c->servers[i] = from->servers[i];
		c->servers[i].id = arena_str(&c->arena, from->servers[i].id);
	}
	c->view.server_count = from->view.server_count;
	c->view.index = from->view.index;
	c->view.now_s = from->view.now_s;
	c->view.leader_for_s = from->view.leader_for_s;
	c->view.term = from->view.term;
	c->view.leader = arena_str(&c->arena, from->view.leader);
	c->view.reports = fsm_reports_copy(from->view.reports);
	c->view.reports_ms = from->view.reports_ms;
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

static LUA_JUMPS int finish(lua_State *L, struct spec_cluster *c, struct spec_cluster *from)
{
	if (c != from)
		spec_open_store(L, c, from, 0);
	spec_apply_entries(L, c);
	spec_open_view(L, c);
	spec_update_load(L, c);
	spec_drop_entries(c);
	if (c == from)
		lua_settop(L, STEP_FROM);
	else
		spec_push_view(L, c, STEP_NEXT);
	return 1;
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
	bool unclean;
};

static LUA_JUMPS void find(lua_State *L, struct spec_cluster *c, struct spec_cluster *from, struct str topic,
                           int64_t partition, struct stored *out)
{
	struct fsm_topic t;
	struct topic record;
	struct topic_extra extra;
	if (fsm_get_topic(from->view.txn, topic, &t) != 0 || partition < 0 || partition >= (int64_t)t.partition_count ||
	    record_read_json(&topic_type, t.record, &c->step, &record, NULL, NULL) != 0 ||
	    fsm_get_topic_extra(from->view.txn, topic, &c->step, &extra) != 0 ||
	    fsm_get_replicas(from->view.txn, topic, (uint32_t)partition, &out->set) != 0)
		luaL_error(L, "apply: the cluster has no partition %s/%d", topic.p, (int)partition);
	out->id = record.id;
	out->unclean = extra.unclean;
	fsm_topic_owner(&t, (uint32_t)partition, &out->owner);
	spec_track_partition(L, c, &from->view,
	                     &(struct view_partition){ topic, fsm_topic_key_of(topic, record.id), (uint32_t)partition,
	                                               out->owner, out->set });
}

/* A described cluster stores an eligible or best replica as out of sync. */
static bool is_candidate(const struct cluster_view *v, struct str topic, int64_t partition, struct str id)
{
	struct fsm_partition p;
	return view_get_partition(v, topic, (uint32_t)partition, &p) == 0 && !view_check_candidate(v, &p, id);
}

static LUA_JUMPS void apply_partition(lua_State *L, struct spec_cluster *c, struct spec_cluster *from, struct str topic)
{
	struct stored s;
	lua_getfield(L, -1, "partition");
	const int64_t p = luaL_checkinteger(L, -1);
	lua_pop(L, 1);
	const struct str to = text_of(L, c, "to"), leader = text_of(L, c, "leader"), gone = text_of(L, c, "from");
	find(L, c, from, topic, p, &s);
	if (flag_of(L, "abort"))
		spec_add_command(L, c, CMD_MOVE_ABORT_IF,
		                 &(struct cmd_move_abort_if){ topic, p, s.id, s.owner.move_id });
	else if (leader.len)
		spec_add_command(
		    L, c, CMD_LEADER_CHANGE,
		    &(struct cmd_leader_change){ .topic = topic,
		                                 .expect_id = s.id,
		                                 .partition = p,
		                                 .expect_epoch = s.set.epoch,
		                                 .leader = leader,
		                                 .unclean = s.unclean || is_candidate(&from->view, topic, p, leader) });
	else if (s.owner.owner.len == 0 && lua_getfield(L, -1, "replicas") == LUA_TTABLE)
		spec_add_command(L, c, CMD_REPLICAS_PLACE,
		                 &(struct cmd_replicas_place){ topic, s.id, p, spec_check_ids(L, c) });
	else if (s.set.count > 0)
		spec_add_command(L, c, CMD_REPLICAS_CHANGE,
		                 &(struct cmd_replicas_change){ .topic = topic,
		                                                .partition = p,
		                                                .expect_id = s.id,
		                                                .expect_epoch = s.set.epoch,
		                                                .add = to,
		                                                .remove = gone,
		                                                .reason = STR_LIT("") });
	else if (s.owner.owner.len == 0)
		spec_add_command(L, c, CMD_PARTITION_PLACE, &(struct cmd_partition_place){ topic, p, to, s.id });
	else
		spec_add_command(L, c, CMD_MOVE_SET_IF,
		                 &(struct cmd_move_set_if){ .topic = topic,
		                                            .partition = p,
		                                            .expect_id = s.id,
		                                            .expected_owner = s.owner.owner,
		                                            .target = to });
}

static LUA_JUMPS void apply_member(lua_State *L, struct spec_cluster *c, struct str member)
{
	if (flag_of(L, "dead"))
		spec_add_command(L, c, CMD_MEMBER_DEAD, &(struct cmd_name){ member });
	else if (flag_of(L, "remove"))
		spec_add_command(L, c, CMD_MEMBER_REMOVE_IF, &(struct cmd_member_at){ member, (int64_t)c->view.now_s });
	else
		luaL_error(L, "apply: a member intent must set dead or remove");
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
		else
			apply_member(L, c, text_of(L, c, "member"));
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
	if (fsm_get_member_record(from->view.txn, id, &record) != 0 ||
	    record_read_json(&member_type, record, &c->arena, &m, NULL, NULL) != 0)
		luaL_error(L, "after: cannot decode member '%s'", id.p);
	if (is_listed(L, "dead", id)) {
		spec_add_command(L, c, CMD_MEMBER_DEAD, &(struct cmd_name){ m.id });
	} else if ((is_listed(L, "alive", id) || str_is(m.status, MEMBER_ALIVE)) && !is_listed(L, "silent", id)) {
		m.status = STR_LIT(MEMBER_ALIVE);
		m.last_heartbeat = (int64_t)c->view.now_s;
		spec_add_command(L, c, CMD_MEMBER_JOIN, &m);
	}
	const bool drains = is_listed(L, "draining", id);
	if (drains || is_listed(L, "staying", id))
		spec_add_command(L, c, CMD_MEMBER_DRAINING,
		                 &(struct cmd_member_draining){ .id = m.id, .draining = drains });
}

static bool is_alive(const struct spec_cluster *c, struct str id)
{
	const struct fsm_member *m = fsm_members_find(c->view.members, id);
	return m && m->alive;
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
		if (is_alive(from, s.owner.owner) && is_alive(from, s.owner.target))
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

/* Every replica on a live member catches up with a live leader. */
static LUA_JUMPS void complete_partition(lua_State *L, struct spec_cluster *c, struct spec_cluster *from,
                                         struct str topic, uint32_t p)
{
	struct fsm_replicas set;
	if (fsm_get_replicas(from->view.txn, topic, p, &set) != 0)
		luaL_error(L, "the state could not be read");
	for (const struct fsm_replica *r = set.items; r < set.items + set.count; r++) {
		struct stored s;
		if (r->in_sync || !is_alive(from, r->id) || is_replaced(&set, r->id))
			continue;
		find(L, c, from, topic, p, &s);
		if (is_alive(from, s.owner.owner))
			spec_add_command(L, c, CMD_IN_SYNC_CHANGE,
			                 &(struct cmd_in_sync_change){ topic, s.id, p, set.epoch, r->id, true });
	}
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

/* c:after{ seconds=, complete=, dead={}, alive={}, silent={}, draining={}, staying={}, leader= } */
static LUA_JUMPS int after(lua_State *L)
{
	static const char *const fields[] = { "seconds",  "complete", "dead",   "alive", "silent",
		                              "draining", "staying",  "leader", NULL };
	static const char *const named[] = { "dead", "alive", "silent", "draining", "staying" };
	struct spec_cluster *from;
	struct spec_cluster *c = begin(L, &from);
	spec_check_fields(L, STEP_ARGS, "after", fields);
	for (size_t i = 0; i < ARRAY_LEN(named); i++)
		check_names(L, from, named[i]);
	const double seconds = number_of(L, "seconds");
	c->view.now_s += seconds;
	c->view.leader_for_s += seconds;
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
	return finish(L, c, from);
}

/* c:with{ members = {...}, topics = {...} }: the same cluster, where these are so. */
static LUA_JUMPS int with(lua_State *L)
{
	struct spec_cluster *from;
	struct spec_cluster *c = begin(L, &from);
	spec_read_changes(L, c, STEP_ARGS);
	return finish(L, c, from);
}

void spec_add_methods(lua_State *L)
{
	static const luaL_Reg methods[] = { { "apply", apply }, { "after", after }, { "with", with }, { NULL, NULL } };
	cluster_view_push_metatable(L);
	lua_getfield(L, -1, "__index");
	lua_getupvalue(L, -1, 1);
	luaL_setfuncs(L, methods, 0);
	lua_pop(L, 3);
}
