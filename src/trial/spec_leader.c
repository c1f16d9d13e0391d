/* The host of a test cluster's lanes. It shows them the cluster's view, and applies their entries to its store at once.
 * Nothing here decides anything. */
#include "trial/spec_leader.h"

#include <lauxlib.h>
#include <string.h>

#include "base/log.h"
#include "base/mem.h"
#include "control/calls/failover.h"
#include "control/controllers/controllers.h"

#include "fsm/formats.h"

#define TERM 1
#define CLOCK_START_MS (UINT64_C(1) << 42) /* No age reaches back beyond the start of the clock. */

/* ---- The host ---- */

static struct spec_leader *leader_of(const struct lane *l)
{
	return l->shared->host_state;
}

/* A cluster in an older format still has a server of that release, which holds back the newer entry types. */
static bool read_status(struct lane *l, raft_term term)
{
	const struct spec_cluster *c = leader_of(l)->cluster;
	const enum fsm_format format = fsm_get_format(c->view.txn);
	struct node_status *status = &l->lv.status;
	status->blocker_count = format < FSM_FORMAT_NEWEST;
	status->blockers[0].entry_types = fsm_formats[format].last_type;
	return term == TERM;
}

/* Each group of workers is previewed as a cluster of its own, so a copy of a server's state hides them. */
static const struct fsm_members *hide_workers(const struct fsm_members *members, struct arena *arena)
{
	static const struct fsm_members none;
	struct fsm_members *brokers = arena_dup(arena, members, sizeof(*members));
	brokers->workers = &none;
	return brokers;
}

static bool complete_view(struct lane *l, uint64_t now_ms)
{
	const struct spec_leader *leader = leader_of(l);
	const struct cluster_view opened = l->lv.view;
	struct cluster_view *v = &l->lv.view;
	(void)now_ms;
	*v = leader->cluster->view;
	v->txn = opened.txn;
	v->scope = NULL;
	v->members = leader->cluster->is_of_workers ? opened.members : hide_workers(opened.members, &l->lv.arena);
	v->index = opened.index;
	v->term = v->term ? v->term : TERM;
	v->scratch = opened.scratch;
	v->log = opened.log;
	v->pending_count = 0;
	v->placement = leader->placement;
	v->layout = leader->layout;
	v->ignores_bytes = leader->ignores_bytes;
	v->ignores_rules = leader->ignores_rules;
	fsm_fleet_inherit(&v->fleet, v->placement.defaults, v->placement.params);
	return true;
}

uint64_t spec_leader_now_ms(const struct spec_leader *leader)
{
	return CLOCK_START_MS + leader->cluster->view.steady_ms + leader->skipped_ms;
}

static uint64_t now_ms(const struct lane *l)
{
	return spec_leader_now_ms(leader_of(l));
}

/* Stored pauses are ignored. A drained member stays, so that the result shows it empty. */
static bool is_paused(struct lane *l, enum policy_kind kind)
{
	return kind == POLICY_DRAIN || leader_of(l)->is_paused[kind];
}

static bool may_prune(const struct lane *l)
{
	(void)l;
	return false;
}

static bool propose(struct lane *l, const struct node_proposal *proposal)
{
	struct spec_leader *leader = leader_of(l);
	spec_add_entry(leader->cluster, proposal->entry);
	buf_put(&leader->proposals, proposal, sizeof(*proposal));
	return true;
}

static uint64_t add_decision(struct lane *l, const struct decision_draft *draft)
{
	if (draft->kind == POLICY_REBALANCE)
		spec_rest_note_plan(&leader_of(l)->rest, draft);
	return spec_decisions_add(&leader_of(l)->decisions, draft);
}

static bool repeat_plan(struct lane *l)
{
	return spec_rest_repeat_plan(leader_of(l), &l->lv.view);
}

static void settle_decision(struct lane *l, uint64_t number, size_t first, size_t count,
                            enum svc_intent_outcome outcome, const char *code, raft_index index)
{
	(void)index;
	spec_decisions_settle(&leader_of(l)->decisions, number, first, count, outcome, code);
}

/* Only the drain changes the Raft configuration, and it is always paused. */
static const struct lane_host host = {
	.read_status = read_status,
	.complete_view = complete_view,
	.now_ms = now_ms,
	.is_paused = is_paused,
	.may_prune = may_prune,
	.propose = propose,
	.add_decision = add_decision,
	.settle_decision = settle_decision,
	.repeat_plan = repeat_plan,
};

/* The sweep places one topic at a time, as if they were created in turn. */
struct spec_leader *spec_leader_new(struct spec_cluster *c, uint32_t plan_window)
{
	struct spec_leader *leader = mem_zalloc(sizeof(*leader));
	leader->cluster = c;
	leader->has_ticked = true;
	lane_shared_init(&leader->shared, &host, leader, c->fsm);
	atomic_store(&leader->shared.leading, TERM);
	pthread_mutex_init(&leader->heartbeats.lock, NULL);
	leader->heartbeats.listened_ms = CLOCK_START_MS;

	struct passes_options o = { &leader->shared, &leader->heartbeats, policy_set_new_preview(&leader->policies),
		                    .is_failover = true };
	passes_init(&leader->failover, &o);
	o = (struct passes_options){ &leader->shared,
		                     &leader->heartbeats,
		                     policy_set_new_preview(&leader->policies),
		                     .plan_window = plan_window,
		                     .sweep_window = 1,
		                     .has_only_workers = c->is_of_workers };
	passes_init(&leader->passes, &o);
	return leader;
}

void spec_drop_leader(struct spec_cluster *c)
{
	struct spec_leader *leader = c->leader;
	if (!leader)
		return;
	passes_fini(&leader->passes);
	passes_fini(&leader->failover);
	heartbeats_fini(&leader->heartbeats);
	lane_shared_fini(&leader->shared);
	spec_decisions_clear(&leader->decisions);
	spec_rest_fini(&leader->rest);
	buf_fini(&leader->proposals);
	buf_fini(&leader->touched);
	mem_free(leader);
	c->leader = NULL;
}

/* ---- Applying entries ---- */

/* Finds the fields `topic` and `partition` of any command, so that a new kind of command needs no case here. */
static void find_place(const struct record_type *t, const char *payload, struct str *topic, int64_t *partition)
{
	for (const struct field *f = t->fields; f < t->fields + t->count; f++) {
		const void *value = payload + f->offset;
		if (f->kind == FIELD_RECORD)
			find_place(f->sub, value, topic, partition);
		else if (f->kind == FIELD_STR && strcmp(f->name, "topic") == 0)
			*topic = *(const struct str *)value;
		else if (f->kind == FIELD_I64 && strcmp(f->name, "partition") == 0)
			*partition = *(const int64_t *)value;
	}
}

static bool names_new_leader(unsigned type, const void *payload)
{
	return (type == CMD_LEADER_ELECT || type == CMD_EARLY_HANDOVER) &&
	       ((const struct cmd_leader_elect *)payload)->leader.len > 0;
}

/* Tracks the partitions that the entry names, and returns how many of them get a new leader. */
static LUA_JUMPS size_t track_entry(lua_State *L, struct spec_leader *leader, const struct slab *entry)
{
	struct spec_cluster *c = leader->cluster;
	struct entry_command command;
	struct entry_view decoded;
	size_t elections = 0;
	struct err e;
	if (entry_decode(entry->data, entry->len, &decoded, &e) != 0)
		luaL_error(L, "%s", e.msg);
	for (const uint8_t *at = NULL; entry_next(&decoded, &at, &command);) {
		const struct record_type *type = command_info(command.type)->payload;
		void *payload = arena_zalloc(&c->step, type->size);
		struct spec_partition stored;
		struct str topic = { 0 };
		int64_t partition = -1;
		if (entry_command_read(&command, &c->step, payload, &e) != 0)
			luaL_error(L, "%s", e.msg);
		if (command.type == CMD_BROKER_TIMEOUT && c->is_of_workers)
			spec_track_worker(L, c, ((const struct cmd_broker_timeout *)payload)->id);
		find_place(type, payload, &topic, &partition);
		if (partition < 0)
			continue;
		const struct spec_place place = { arena_str(&leader->decisions.arena, topic), (uint32_t)partition };
		spec_find_partition(L, c, c, place.topic, partition, &stored);
		buf_put(&leader->touched, &place, sizeof(place));
		elections += names_new_leader(command.type, payload);
	}
	return elections;
}

static struct passes *sender_of(struct spec_leader *leader, const struct node_proposal *proposal)
{
	return proposal->reply.queue == leader->failover.completions ? &leader->failover : &leader->passes;
}

/* As on a server, a Raft server counts as alive only while its member record does. */
static void update_servers(struct spec_cluster *c)
{
	for (size_t i = 0; i < c->view.server_count; i++) {
		const struct fsm_member *m = fsm_members_find(c->view.members, c->servers[i].id);
		c->servers[i].alive &= !m || m->alive;
	}
}

size_t spec_leader_commit(lua_State *L, struct spec_leader *leader)
{
	struct spec_cluster *c = leader->cluster;
	const struct node_proposal *proposals = (const void *)leader->proposals.data;
	const size_t count = leader->proposals.len / sizeof(*proposals);
	const raft_index first = fsm_applied_index(c->fsm) + 1;
	size_t applied = 0;
	if (count == 0)
		return 0;
	buf_clear(&leader->proposals);
	size_t *elections = arena_alloc(&c->step, count * sizeof(*elections));
	for (size_t i = 0; i < count; i++)
		elections[i] = track_entry(L, leader, proposals[i].entry);

	const struct fsm_result *results = spec_offer_entries(L, c);
	for (size_t i = 0; i < count; i++) {
		const struct node_reply_to to = proposals[i].reply;
		const struct pass_sent *sent = &sender_of(leader, &proposals[i])->sent[to.slot];
		const struct node_completion done = { to.slot, to.generation, results[i].refusal, first + i, 0 };
		(void)!queue_put(to.queue, &done); /* Nobody reads the results of a step's timeouts. */
		if (done.code != 0)
			continue;
		applied++;
		leader->applied_intents += sent->kind < POLICY_KIND_COUNT ? sent->intents : 0;
		leader->leader_changes += elections[i];
	}
	spec_commit_applied(L, c);
	update_servers(c);
	return applied;
}

/* ---- The controllers that need no policy ---- */

/* Returns true if it has changed the state. */
static LUA_JUMPS bool run_controller(lua_State *L, struct spec_leader *leader, void (*controller)(struct passes *p))
{
	struct passes *p = &leader->failover;
	const uint64_t now_ms = spec_leader_now_ms(leader);
	if (!lane_open_view(&p->lane, now_ms))
		luaL_error(L, "the state could not be read");
	heartbeats_update(p->heartbeats, &p->lane, now_ms);
	heartbeats_publish(p->heartbeats, &p->lane.lv, true);
	log_mute_thread(true);
	controller(p);
	log_mute_thread(false);
	lane_close_view(&p->lane);
	return spec_leader_commit(L, leader) > 0;
}

static void expire_leases_and_measures(struct passes *p)
{
	leases_expire(p, lane_now_ms(&p->lane));
	liveness_expire_measures(p);
}

static bool has_evictable_member(const struct fsm_members *members)
{
	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++)
		if (failover_may_evict(m))
			return true;
	return false;
}

static void evict_followers(struct passes *p)
{
	if (!recovery_freezes_assignments(p))
		evictions_turn(p);
}

void spec_leader_expire(lua_State *L, struct spec_leader *leader, bool evicts)
{
	/* The cap on delays depends on which brokers have just timed out. */
	if (run_controller(L, leader, expire_leases_and_measures))
		(void)run_controller(L, leader, liveness_expire_measures);
	if (!evicts || !has_evictable_member(leader->cluster->view.members))
		return;
	do
		(void)run_controller(L, leader, evict_followers);
	while (leader->failover.evictions.running);
}

/* Most clusters in specs have only plain members, to which nothing happens by itself. */
static bool has_timeouts(const struct cluster_view *v)
{
	for (const struct fsm_member *m = v->members->rows; m < v->members->rows + v->members->count; m++)
		if (m->observed.version || spec_has_session(v, m->id))
			return true;
	return false;
}

/* The step may have changed anything that an earlier leader remembers, so this uses a new one, and leaves none. */
void spec_run_timeouts(lua_State *L, struct spec_cluster *c, bool evicts)
{
	spec_drop_leader(c);
	if (!has_timeouts(&c->view))
		return;
	c->leader = spec_leader_new(c, 0);
	if (c->is_of_workers && !evicts) /* Its workers stay as they were described until time passes. */
		(void)run_controller(L, c->leader, liveness_expire_measures);
	else
		spec_leader_expire(L, c->leader, evicts);
	spec_drop_leader(c);
}
