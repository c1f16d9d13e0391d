/* The workers of a test cluster. A policy sees either brokers or one group of workers, and so does a test cluster.
 *
 * Each action of a worker is the command that a real worker's request becomes, so the state machine and the controllers
 * decide what follows. See `describes_workers` in fsm/fsm.h for the little that a test cluster needs beyond that. */
#include <lauxlib.h>
#include <stdio.h>

#include "control/view/view_replicas.h"
#include "control/view/view_scope.h"
#include "control/view/view_show.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/warmups.h"
#include "fsm/workers/workers.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

#define SESSION STR_LIT("0000000000000001")
#define FAULT STR_LIT("a fault of the timeline")
#define WARM_LIMIT 4 /* as in `veena worker` and the libraries */

/* ---- The view ---- */

static const struct str every_topic = { "*", 1 };

void spec_show_workers(struct spec_cluster *c)
{
	const struct fsm_members *workers = c->view.members->workers;
	const struct cluster_view described = c->view;
	arena_reset(&c->scope_arena);
	struct view_scope *s = arena_zalloc(&c->scope_arena, sizeof(*s));
	s->patterns = (struct str_list){ &every_topic, 1 };
	s->rows = arena_alloc(&c->scope_arena, (workers->count + 1) * sizeof(*s->rows));
	for (size_t i = 0; i < workers->count; i++) {
		s->rows[i] = workers->rows[i];
		s->is_mixed |= s->rows[i].topics.len > 0 && !str_eq(s->rows[i].topics, every_topic);
	}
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
		if (s->topics.count == 0) /* They are all stopped. */
			continue;
		if (view.settings[FSM_SETTING_MAX_MOVES] > most_moves)
			view.settings[FSM_SETTING_MAX_MOVES] = most_moves;
		spec_push_borrowed(L, c->fsm, &view);
		lua_rawseti(L, -2, ++count);
	}
	return 1;
}

/* ---- Registration ---- */

/* A worker that has ended has no topics, so the described ones are kept as stated values until it starts again. */
static const char *topic_field(struct spec_cluster *c, size_t position)
{
	return arena_printf(&c->arena, "topic %zu", position);
}

void spec_read_worker_topics(lua_State *L, struct spec_cluster *c, int at, struct str id)
{
	if (lua_getfield(L, at, "topics") != LUA_TNIL) {
		const struct str_list topics = spec_check_ids(L, c);
		bool is_valid = c->is_of_workers && topics.count > 0 && topics.count <= WORKER_TOPICS_MAX;
		for (size_t i = 0; i < topics.count; i++)
			is_valid = is_valid && worker_topic_is_valid(topics.items[i]);
		if (!is_valid)
			luaL_error(L, "`topics` is a field of workers, and must list 1 to %d names or patterns",
			           WORKER_TOPICS_MAX);
		for (size_t i = 0; i <= topics.count; i++)
			spec_state_value(L, c, fsm_member_key(FSM_REPORT_STATED, id), topic_field(c, i),
			                 i < topics.count ? topics.items[i].p : "");
	}
	lua_pop(L, 1);
}

static struct str_list list_described_topics(struct spec_cluster *c, struct str id)
{
	struct str topics[WORKER_TOPICS_MAX];
	char text[VIEW_STATED_MAX];
	size_t count = 0;
	while (count < WORKER_TOPICS_MAX && c->view.has_stated_values &&
	       view_get_stated(&c->view, fsm_member_key(FSM_REPORT_STATED, id), topic_field(c, count), text) && text[0])
		topics[count++] = arena_str(&c->arena, str_of(text));
	if (count == 0)
		return (struct str_list){ &every_topic, 1 };
	return (struct str_list){ arena_dup(&c->arena, topics, count * sizeof(*topics)), count };
}

static LUA_JUMPS void add_registration(lua_State *L, struct spec_cluster *c, struct str id)
{
	const struct cmd_worker_register command = { .id = id,
		                                     .session = SESSION,
		                                     .topics = list_described_topics(c, id),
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
		add_registration(L, c, m->id);
}

/* ---- Heartbeats ---- */

uint64_t spec_shard_wait_ms(const struct spec_cluster *c, struct str topic, uint32_t partition)
{
	const struct fsm_run run = fsm_get_run(c->view.txn, topic, partition);
	const raft_index move_id = fsm_shard_owner(c->view.txn, topic, partition).move_id;
	struct fsm_outdated_shard outdated;
	uint64_t end_ms = 0;
	if (fsm_get_outdated_shard(c->view.txn, topic, partition, &outdated) == 0)
		end_ms = outdated.since_ms + c->shard_stop_ms;
	else if (fsm_shard_is_recalled(c->view.txn, topic, partition, &end_ms))
		end_ms += c->shard_stop_ms;
	else if (c->shard_stop_ms > 0 && move_id && run.confirmed_move == move_id)
		end_ms = run.confirmed_ms + c->shard_stop_ms;
	else if (run.is_warming)
		end_ms = run.started_ms + c->shard_warm_ms;
	else if (c->shard_start_ms > 0 && run.state == SHARD_STARTING)
		end_ms = run.started_ms + c->shard_start_ms;
	return end_ms > c->view.steady_ms ? end_ms - c->view.steady_ms : 0;
}

uint64_t spec_warmup_wait_ms(const struct spec_cluster *c, struct str topic, uint32_t partition)
{
	if (c->shard_warm_ms == 0)
		return 0;
	const struct opt_u64 age_ms = fsm_warmup_age_ms(c->view.txn, topic, partition, c->view.steady_ms);
	return age_ms.set && age_ms.value < c->shard_warm_ms ? c->shard_warm_ms - age_ms.value : 0;
}

static void add_warmups(struct spec_cluster *c, struct str id, bool is_leaving)
{
	struct fsm_place_iter it = { 0 };
	struct cmd_worker_warmups command;
	struct buf results = { 0 };
	struct fsm_place at;
	for (int rc = fsm_held_open(&it, c->view.txn, id, NULL); rc == 0 && fsm_place_next(&it, &at) == 0;) {
		const bool fails = spec_find_shard_fault(c, at, id) != NULL;
		if (!(at.roles & FSM_ROLE_TARGET) || (!fails && spec_warmup_wait_ms(c, at.topic, at.partition) > 0))
			continue;
		const struct shard_warmup result = { .topic = arena_str(&c->step, at.topic),
			                             .partition = at.partition,
			                             .move_id =
			                                 fsm_shard_owner(c->view.txn, at.topic, at.partition).move_id,
			                             .error = fails ? FAULT : STR_LIT("") };
		buf_put(&results, &result, sizeof(result));
	}
	fsm_place_close(&it);
	const struct fsm_warmup_report report = {
		.id = id,
		.session = SESSION,
		.limit = WARM_LIMIT,
		.is_leaving = is_leaving,
		.arrived_index = fsm_applied_index(c->fsm),
		.results = { results.data, results.len / sizeof(struct shard_warmup) },
	};
	if (fsm_plan_warmups(c->view.txn, c->view.members, &report, c->view.steady_ms, &c->step, &command))
		entry_builder_add(&c->builder, CMD_WORKER_WARMUPS, &command);
	buf_fini(&results);
}

/* Adds what the worker's next heartbeat shows, if that is news. */
static void add_status(struct spec_cluster *c, struct str id, bool reports_states, bool is_leaving)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	struct buf states = { 0 };
	if (c->shard_warm_ms > 0)
		add_warmups(c, id, is_leaving);
	for (int rc = fsm_held_open(&it, c->view.txn, id, NULL); rc == 0 && fsm_place_next(&it, &at) == 0;) {
		struct fsm_replicas set;
		if (!(at.roles & FSM_ROLE_OWNER) || states.len == WORKER_STATES_MAX * sizeof(struct shard_status) ||
		    fsm_get_run(c->view.txn, at.topic, at.partition).state == SHARD_RUNNING ||
		    fsm_topic_is_growing(c->view.txn, at.topic) || spec_shard_wait_ms(c, at.topic, at.partition) > 0 ||
		    spec_find_shard_fault(c, at, id) ||
		    fsm_get_replicas(c->view.txn, at.topic, at.partition, &set) != 0)
			continue;
		const bool must_start =
		    c->shard_start_ms > 0 && fsm_get_run(c->view.txn, at.topic, at.partition).is_warming;
		const struct shard_status state = {
			.topic = arena_str(&c->step, at.topic),
			.partition = at.partition,
			.token = fsm_log_epoch(&set),
			.state = str_of(shard_state_names[must_start ? SHARD_STARTING : SHARD_RUNNING])
		};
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

void spec_declare_workers(lua_State *L, struct spec_cluster *c, bool reports_states)
{
	const struct fsm_members *workers = c->view.members;
	for (const struct fsm_member *m = workers->rows; m < workers->rows + workers->count; m++) {
		if (!is_registered(m))
			continue;
		add_registration(L, c, m->id);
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

/* A worker gives up a start that hangs once it has stalled, as `veena worker` does after its timeout. */
static LUA_JUMPS void add_failures(lua_State *L, struct spec_cluster *c, const struct fsm_member *m)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	struct buf list = { 0 };
	for (int rc = fsm_held_open(&it, c->view.txn, m->id, NULL); rc == 0 && fsm_place_next(&it, &at) == 0;) {
		const struct spec_shard_fault *fault = spec_find_shard_fault(c, at, m->id);
		struct fsm_replicas set;
		if (!(at.roles & FSM_ROLE_OWNER) || !fault || fault->is_held ||
		    fsm_topic_is_growing(c->view.txn, at.topic) ||
		    list.len == WORKER_RELEASES_MAX * sizeof(struct shard_release) ||
		    (fault->hangs && !fsm_get_run(c->view.txn, at.topic, at.partition).is_stalled) ||
		    fsm_get_replicas(c->view.txn, at.topic, at.partition, &set) != 0)
			continue;
		const struct shard_release release = { arena_str(&c->step, at.topic), at.partition, fsm_log_epoch(&set),
			                               FAULT };
		buf_put(&list, &release, sizeof(release));
	}
	fsm_place_close(&it);
	const struct shard_release *released = arena_dup(&c->step, list.data, list.len);
	const size_t count = list.len / sizeof(*released);
	buf_fini(&list);
	if (count == 0)
		return;
	spec_track_worker(L, c, m->id);
	add_report(L, c, m, (struct cmd_worker_report){ .released = { released, count } });
	spec_end_entry(L, c);
}

void spec_fail_shards(lua_State *L, struct spec_cluster *c, const bool *is_running)
{
	const struct fsm_members *workers = c->view.members;
	for (size_t i = 0; i < workers->count; i++)
		if (is_registered(&workers->rows[i]) && is_running[i])
			add_failures(L, c, &workers->rows[i]);
	spec_commit_added(L, c);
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

/* `rc` is the result of opening the iterator. */
static void list_ended(struct spec_cluster *c, struct fsm_place_iter *it, int rc, struct buf *found)
{
	struct fsm_place at;
	while (rc == 0 && fsm_place_next(it, &at) == 0) {
		at.topic = arena_str(&c->step, at.topic);
		if (spec_shard_wait_ms(c, at.topic, at.partition) == 0)
			buf_put(found, &at, sizeof(at));
	}
	fsm_place_close(it); /* No cursor may be open while Lua can raise an error. */
}

void spec_release_outdated(lua_State *L, struct spec_cluster *c, const bool *is_running)
{
	struct fsm_place_iter outdated = { 0 }, recalled = { 0 };
	struct buf found = { 0 };
	list_ended(c, &outdated, fsm_outdated_shards_open(&outdated, c->view.txn), &found);
	list_ended(c, &recalled, fsm_recalled_shards_open(&recalled, c->view.txn), &found);
	const size_t count = found.len / sizeof(struct fsm_place);
	const struct fsm_place *stopped = count > 0 ? arena_dup(&c->step, found.data, found.len) : NULL;
	buf_fini(&found);
	for (size_t i = 0; i < count; i++) {
		struct spec_partition s;
		spec_find_partition(L, c, c, stopped[i].topic, stopped[i].partition, &s);
		const struct fsm_member *m = fsm_members_find(c->view.members, s.owner.owner);
		const struct shard_release release = { stopped[i].topic, stopped[i].partition, fsm_log_epoch(&s.set),
			                               STR_LIT("") };
		if (m && (!is_running || is_running[m - c->view.members->rows]))
			add_report(L, c, m, (struct cmd_worker_report){ .released = { &release, 1 } });
	}
	if (count > 0)
		spec_commit_added(L, c);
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
		if (s->rows[i].worker.is_leaving && !keeps_waiting)
			add_exit(L, c, s->rows[i].id);
	}
	const bool has_ended = c->entry_count > 0;
	spec_commit_added(L, c);
	return has_ended;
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
	add_registration(L, c, id);
	spec_commit_added(L, c);
	add_status(c, id, true, false);
	spec_apply_added(L, c);
}

void spec_start_worker(lua_State *L, struct spec_cluster *c, struct str id)
{
	const struct fsm_member *m = fsm_members_find(c->view.members, id);
	if (is_registered(m) && !m->worker.is_leaving)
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
