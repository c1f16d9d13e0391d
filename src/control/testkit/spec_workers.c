/* The workers of a test cluster. A policy sees either brokers or one group of workers, and so does a test cluster.
 *
 * Each action of a worker is the command that a real worker's request becomes, so the state machine and the controllers
 * decide what follows. See `describes_workers` in fsm/fsm.h for the little that a test cluster needs beyond that. */
#include <lauxlib.h>
#include <stdio.h>

#include "control/sandbox/lua_value.h"
#include "control/testkit/spec_internal.h"
#include "control/view/view_replicas.h"
#include "control/view/view_scope.h"
#include "fsm/formats.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"

#define SESSION STR_LIT("0000000000000001")

/* ---- The view ---- */

/* A worker must name a topic when it registers, even if the cluster has none yet. */
static struct str_list placeholder_topics(void)
{
	static const struct str name = { "veena-no-topic", sizeof("veena-no-topic") - 1 };
	return (struct str_list){ &name, 1 };
}

static LUA_JUMPS struct str_list list_topics(lua_State *L, struct spec_cluster *c)
{
	struct fsm_topic_iter it = { 0 };
	struct fsm_topic t;
	uint64_t total = 0;
	size_t count = 0;
	int rc = fsm_count_topics(c->view.txn, &total);
	struct str *names = arena_alloc(&c->scope_arena, (total + 1) * sizeof(*names));
	if (rc == 0)
		rc = fsm_topic_iter_open(&it, c->view.txn, STR_LIT(""), STR_LIT(""));
	while (rc == 0 && count < total && (rc = fsm_topic_iter_next(&it, &t)) == 0)
		names[count++] = arena_str(&c->scope_arena, t.name);
	fsm_topic_iter_close(&it);
	if (rc != 0)
		luaL_error(L, "the state could not be read");
	return (struct str_list){ names, count };
}

void spec_show_workers(lua_State *L, struct spec_cluster *c)
{
	const struct fsm_members *workers = c->view.members->workers;
	const struct cluster_view described = c->view;
	arena_reset(&c->scope_arena);
	struct view_scope *s = arena_zalloc(&c->scope_arena, sizeof(*s));
	s->topics = list_topics(L, c);
	s->rows = arena_alloc(&c->scope_arena, (workers->count + 1) * sizeof(*s->rows));
	for (size_t i = 0; i < workers->count; i++)
		s->rows[i] = workers->rows[i];
	s->workers = (struct fsm_members){ .version = workers->version, .count = workers->count, .rows = s->rows };
	view_enter_scope(&c->view, s, &c->scope_arena);
	/* A spec that calls a policy itself has chosen these. The controllers derive their own. */
	c->view.settings[FSM_SETTING_MAX_MOVES] = described.settings[FSM_SETTING_MAX_MOVES];
	c->view.pending = described.pending;
	c->view.pending_count = described.pending_count;
}

/* Lists a view of each scope of the leader's own state. These views live as long as the cluster, and must be described
 * before they can be changed. */
int spec_worker_groups(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, 1);
	const int64_t most_moves = fsm_settings[FSM_SETTING_MAX_MOVES].most;
	lua_Integer count = 0;
	lua_newtable(L);
	if (!c->is_borrowed)
		return 1;
	for (struct view_scope *s = view_list_scopes(&c->view, STR_LIT(""), &c->arena); s; s = s->next) {
		struct cluster_view view = c->view;
		view_enter_scope(&view, s, &c->arena);
		if (view.settings[FSM_SETTING_MAX_MOVES] > most_moves)
			view.settings[FSM_SETTING_MAX_MOVES] = most_moves;
		spec_push_borrowed(L, c->fsm, &view);
		lua_rawseti(L, -2, ++count);
	}
	return 1;
}

/* ---- Registration ---- */

static LUA_JUMPS void add_registration(lua_State *L, struct spec_cluster *c, struct str id, struct str_list topics)
{
	const struct cmd_worker_register command = { .id = id,
		                                     .session = SESSION,
		                                     .topics = topics.count > 0 ? topics : placeholder_topics(),
		                                     .at = (int64_t)c->view.now_s,
		                                     .lease_ms = worker_timing_of(view_timing(&c->view)).lease_ms };
	spec_add_command(L, c, CMD_WORKER_REGISTER, &command);
}

static bool is_registered(const struct fsm_member *m)
{
	return m->topics.len > 0;
}

bool spec_is_worker(lua_State *L, struct spec_cluster *c, struct str kind)
{
	const bool is_worker = str_is(kind, MEMBER_KIND_WORKER);
	if (!c->follows && !c->has_members)
		c->is_of_workers = is_worker;
	/* Whatever is added to a cluster of workers later becomes a worker. */
	if (is_worker != c->is_of_workers && (is_worker || !c->follows))
		luaL_error(L,
		           "a cluster cannot mix the `kind` worker with others, because no policy sees them together");
	c->has_members = true;
	return c->is_of_workers;
}

void spec_register_worker(lua_State *L, struct spec_cluster *c, const struct member *m)
{
	const bool stays_dead =
	    str_is(m->status, MEMBER_DEAD) && c->origin && fsm_members_find(c->origin->members, m->id);
	if (!stays_dead)
		add_registration(L, c, m->id, (struct str_list){ 0 });
}

/* ---- Heartbeats ---- */

uint64_t spec_shard_wait_ms(const struct spec_cluster *c, struct str topic, uint32_t partition)
{
	const struct fsm_run run = fsm_get_run(c->view.txn, topic, partition);
	const raft_index move_id = fsm_shard_owner(c->view.txn, topic, partition).move_id;
	uint64_t end_ms = 0;
	if (c->shard_stop_ms > 0 && move_id && run.confirmed_move == move_id)
		end_ms = run.confirmed_ms + c->shard_stop_ms;
	else if (c->shard_start_ms > 0 && run.state == SHARD_STARTING)
		end_ms = run.started_ms + c->shard_start_ms;
	return end_ms > c->view.steady_ms ? end_ms - c->view.steady_ms : 0;
}

/* Adds what the worker's next heartbeat shows, if that is news. */
static void add_status(struct spec_cluster *c, struct str id, bool reports_states, bool is_leaving)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	struct buf states = { 0 };
	if (fsm_get_format(c->view.txn) < FSM_FORMAT_5)
		return;
	for (int rc = fsm_held_open(&it, c->view.txn, id, NULL); rc == 0 && fsm_place_next(&it, &at) == 0;) {
		struct fsm_replicas set;
		if (!(at.roles & FSM_ROLE_OWNER) || states.len == WORKER_STATES_MAX * sizeof(struct shard_status) ||
		    fsm_get_run(c->view.txn, at.topic, at.partition).state == SHARD_RUNNING ||
		    spec_shard_wait_ms(c, at.topic, at.partition) > 0 ||
		    fsm_get_replicas(c->view.txn, at.topic, at.partition, &set) != 0)
			continue;
		const struct shard_status state = { .topic = arena_str(&c->step, at.topic),
			                            .partition = at.partition,
			                            .token = fsm_log_epoch(&set),
			                            .state = str_of(shard_state_names[SHARD_RUNNING]) };
		buf_put(&states, &state, sizeof(state));
	}
	fsm_place_close(&it);
	const struct cmd_worker_status status = {
		.id = id,
		.session = SESSION,
		.arrived_index = fsm_applied_index(c->fsm),
		.reports_states = reports_states,
		.leaving = is_leaving,
		.states = { states.data, states.len / sizeof(struct shard_status) },
	};
	if (fsm_worker_status_is_news(c->view.txn, &status))
		entry_builder_add(&c->builder, CMD_WORKER_STATUS, &status);
	buf_fini(&states);
}

/* Any report offers the worker for shards, which one that is described as not placeable must not do. */
static LUA_JUMPS void add_report(lua_State *L, struct spec_cluster *c, const struct fsm_member *m,
                                 struct cmd_worker_report report)
{
	report.id = m->id;
	report.session = SESSION;
	spec_add_command(L, c, CMD_WORKER_REPORT, &report);
	if (m->offers)
		return;
	struct member_extra extra = spec_read_extra(L, c, m->id);
	extra.kind = STR_LIT(MEMBER_KIND_WORKER);
	spec_add_command(L, c, CMD_MEMBER_EXTRA, &extra);
}

void spec_declare_topics(lua_State *L, struct spec_cluster *c, bool reports_states)
{
	const struct fsm_members *workers = c->view.members;
	for (const struct fsm_member *m = workers->rows; m < workers->rows + workers->count; m++) {
		if (!is_registered(m))
			continue;
		add_registration(L, c, m->id, c->view.scope->topics);
		add_status(c, m->id, reports_states, false);
		spec_end_entry(L, c);
	}
	spec_apply_added(L, c);
}

void spec_report_shards(lua_State *L, struct spec_cluster *c, const bool *is_running)
{
	const struct fsm_members *workers = c->view.members;
	for (size_t i = 0; i < workers->count; i++) {
		if (is_registered(&workers->rows[i]) && (!is_running || is_running[i]))
			add_status(c, workers->rows[i].id, true, false);
		spec_end_entry(L, c);
	}
	spec_apply_added(L, c);
}

void spec_release_shard(lua_State *L, struct spec_cluster *c, struct str topic, uint32_t partition)
{
	struct spec_partition s;
	spec_find_partition(L, c, c, topic, partition, &s);
	const struct shard_release release = { topic, partition, fsm_log_epoch(&s.set), STR_LIT("") };
	const bool has_stopped = c->shard_stop_ms == 0 || spec_shard_wait_ms(c, topic, partition) == 0;
	if (has_stopped && fsm_handover_is_confirmed(c->view.txn, topic, partition, s.owner.move_id))
		add_report(L, c, fsm_members_find(c->view.members, s.owner.owner),
		           (struct cmd_worker_report){ .released = { &release, 1 } });
}

/* ---- Stops and starts ---- */

void spec_track_worker(lua_State *L, struct spec_cluster *c, struct str id)
{
	struct fsm_place at = { 0 };
	for (;;) { /* No cursor may be open while Lua can raise an error. */
		const struct fsm_place after = at;
		struct fsm_place_iter it = { 0 };
		struct spec_partition s;
		const bool is_found = fsm_held_open(&it, c->view.txn, id, after.topic.p ? &after : NULL) == 0 &&
		                      fsm_place_next(&it, &at) == 0;
		if (is_found)
			at.topic = arena_str(&c->step, at.topic);
		fsm_place_close(&it);
		if (!is_found)
			return;
		spec_find_partition(L, c, c, at.topic, at.partition, &s);
	}
}

static LUA_JUMPS void add_exit(lua_State *L, struct spec_cluster *c, struct str id)
{
	spec_track_worker(L, c, id);
	spec_add_command(L, c, CMD_WORKER_REPORT, &(struct cmd_worker_report){ id, SESSION, .gone = true });
}

bool spec_end_stops(lua_State *L, struct spec_cluster *c, bool is_patient)
{
	const struct view_scope *s = c->view.scope;
	for (size_t i = 0; i < s->workers.count; i++) {
		const bool keeps_waiting = is_patient ? s->counts[i].owned > 0 : s->counts[i].leaving > 0;
		if (spec_is_stopping(&c->view, &s->rows[i]) && !keeps_waiting)
			add_exit(L, c, s->rows[i].id);
	}
	const bool has_ended = c->entry_count > 0;
	spec_commit_added(L, c);
	return has_ended;
}

bool spec_is_stopping(const struct cluster_view *v, const struct fsm_member *m)
{
	/* Before format 5, a worker that stops cannot be told from one that is drained. */
	if (fsm_get_format(v->txn) < FSM_FORMAT_5)
		return is_registered(m) && m->draining && !fsm_in_maintenance(m);
	return m->worker.is_leaving;
}

void spec_stop_worker(lua_State *L, struct spec_cluster *c, struct str id)
{
	const struct fsm_member *m = fsm_members_find(c->view.members, id);
	if (!is_registered(m))
		return;
	add_report(L, c, m, (struct cmd_worker_report){ .leaving = true });
	add_status(c, id, true, true);
	spec_apply_added(L, c);
}

static LUA_JUMPS void register_again(lua_State *L, struct spec_cluster *c, struct str id)
{
	add_registration(L, c, id, c->view.scope->topics);
	spec_commit_added(L, c);
	add_status(c, id, true, false);
	spec_apply_added(L, c);
}

void spec_start_worker(lua_State *L, struct spec_cluster *c, struct str id)
{
	const struct fsm_member *m = fsm_members_find(c->view.members, id);
	if (is_registered(m) && !spec_is_stopping(&c->view, m))
		return;
	if (is_registered(m))
		add_exit(L, c, id);
	register_again(L, c, id);
}

/* On a cluster the new process has another id, and the shards wait for the end of the old lease. Here the id stays, so
 * that lease ends first. */
void spec_crash_worker(lua_State *L, struct spec_cluster *c, struct str id)
{
	struct fsm_broker old;
	if (fsm_get_broker(c->view.txn, id, &old) != 0)
		luaL_error(L, "the state could not be read");
	const struct cmd_broker_timeout timeout = { .id = id,
		                                    .lease_from = old.lease.from,
		                                    .longer_lease_from = old.longer.from,
		                                    .silent_from = old.lease.from };
	spec_track_worker(L, c, id);
	spec_add_command(L, c, CMD_BROKER_TIMEOUT, &timeout);
	register_again(L, c, id);
}

/* ---- Shards that have lost their worker ---- */

void spec_note_last_owner(struct spec_cluster *c, const struct view_partition *p)
{
	char id[MEMBER_ID_MAX + 1];
	snprintf(id, sizeof(id), STR_FMT, STR_ARG(p->owner.owner));
	(void)fsm_reports_put(c->view.reports, view_partition_key(FSM_REPORT_LAST_OWNER, p), id, sizeof(id),
	                      c->view.reports_ms);
}

struct str spec_find_last_owner(const struct cluster_view *v, struct str topic, uint32_t partition, struct arena *arena)
{
	struct fsm_report_key key = { FSM_REPORT_LAST_OWNER, partition, 0 };
	char id[MEMBER_ID_MAX + 1];
	struct fsm_topic t;
	if (!v->scope || fsm_get_topic(v->txn, topic, &t) != 0 || fsm_topic_key(&t, arena, &key.subject) != 0 ||
	    fsm_reports_get(v->reports, key, id, v->reports_ms) < 0)
		return STR_LIT("");
	return arena_str(arena, str_of(id));
}
