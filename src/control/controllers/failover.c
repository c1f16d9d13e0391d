/* Elect leaders for partitions whose leader is dead, silent, stopped, draining or missing.
 *
 * The failover policy chooses; this file checks that the choice is safe and that the old lease has run out. A leader
 * that is gone and has no successor is removed, which asks the replicas to report their log ends. One entry is
 * applied while the next is planned, and a refused entry is planned again. */
#include <lauxlib.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "control/controllers/controllers.h"
#include "control/controllers/topic_walk.h"
#include "control/sandbox/lua_value.h"
#include "control/view/view_replicas.h"
#include "fsm/changes/changes.h"
#include "fsm/fsm.h"
#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/recovery/recovery.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"

#define BATCH_MAX 256        /* partitions asked about in one run */
#define ENTRY_CHANGES 1024   /* Heartbeats are applied between entries. */
#define TURN_PARTITIONS 4000 /* A turn ends with the topic that reaches this. */

struct election {
	struct fsm_partition partition;
	struct str leader; /* the policy's word; "" = it waits */
	struct str reason;
};

struct election_run {
	struct cluster_view *view;
	struct arena *arena;
	struct election *items;
	size_t count;
};

/* ---- asking ---- */

/* What the policy sees of members counts the leaders it has just chosen: else all would go to whoever led least. */
static void begin_counting(struct lane_view *lv)
{
	const struct fsm_members *m = lv->view.members;
	struct view_pending *all = arena_zalloc(&lv->arena, (m->count + 1) * sizeof(*all));
	for (size_t i = 0; i < m->count; i++)
		all[i].member = m->rows[i].id;
	lv->view.pending = all;
	lv->view.pending_count = m->count;
}

static void count_leader(const struct cluster_view *v, struct str leader)
{
	const struct fsm_member *m = leader.len ? fsm_members_find(v->members, leader) : NULL;
	if (m)
		v->pending[m - v->members->rows].leads++;
}

static LUA_JUMPS int run_elect(lua_State *L)
{
	const struct election_run *run = lua_touserdata(L, 1);
	policy_push_function(L, "elect");
	const int fn = lua_gettop(L);
	cluster_view_push(L, run->view);
	for (size_t i = 0; i < run->count; i++) {
		struct election *e = &run->items[i];
		lua_pushvalue(L, fn);
		lua_pushvalue(L, fn + 1);
		view_push_partition(L, run->view, &e->partition);
		lua_call(L, 2, 2);
		if (lua_type(L, -2) != LUA_TSTRING && lua_type(L, -2) != LUA_TNIL)
			luaL_error(L, "elect: returned a %s; expected a member id or nil", luaL_typename(L, -2));
		e->leader = lua_copy_text(L, -2, run->arena, LUA_NAME_READ);
		e->reason = lua_copy_text(L, -1, run->arena, PLAN_REASON_MAX);
		count_leader(run->view, e->leader);
		lua_settop(L, fn + 1);
	}
	return 0;
}

/* ---- which partitions ---- */

/* False: the partition is not replicated, or recovery from a backup holds it. */
static bool load(struct passes *p, struct str topic, uint32_t partition, struct election *out)
{
	struct lane_view *lv = &p->lane.lv;
	arena_reset(&lv->scratch);
	return !fsm_partition_is_held(lv->view.txn, topic, partition) &&
	       view_get_partition(&lv->view, topic, partition, &out->partition) == 0;
}

/* A controlled shutdown is served even while failover is paused, because the broker is waiting for it. */
static bool needs_successors(const struct cluster_view *v, const struct fsm_member *m, bool paused)
{
	return m->broker_status == FSM_BROKER_STOPPED || (!paused && (m->draining || !view_member_is_live(v, m->id)));
}

/* ---- validating the policy's choice ---- */

static bool has_candidate(const struct cluster_view *v, const struct fsm_partition *p)
{
	for (size_t i = 0; i < p->set.count; i++)
		if (!view_check_candidate(v, p, p->set.items[i].id))
			return true;
	return false;
}

/* Fill in the election that the policy asked for. Returns why it is refused, or NULL. */
static const char *plan_election(const struct cluster_view *v, const struct election *e, struct cmd_leader_elect *out)
{
	const struct fsm_partition *p = &e->partition;
	const char *refusal = view_check_candidate(v, p, e->leader);
	*out = (struct cmd_leader_elect){ .at = p->at, .leader = e->leader, .reason = e->reason };
	if (refusal)
		return refusal;
	out->unclean = !fsm_replica_is_complete(fsm_replicas_find(&p->set, e->leader));
	out->handover = !out->unclean && view_member_is_responsive(v, p->leader);
	return !out->handover && fsm_find_blocking_lease(v->members, p, !out->unclean) ? "lease_active" : NULL;
}

static bool goes_offline(const struct cluster_view *v, const struct election *e)
{
	const struct fsm_partition *p = &e->partition;
	const struct fsm_member *leader = fsm_members_find(v->members, p->leader);
	if (p->leader.len == 0 || fsm_member_is_serving(leader) || (leader && leader->leased))
		return false;
	return (leader && leader->broker_status == FSM_BROKER_STOPPED) || (e->leader.len == 0 && !has_candidate(v, p));
}

/* ---- one entry, and the decision it is kept as ---- */

struct asked {
	struct str topic;
	uint32_t partition;
};

/* What the policy said since the last entry. */
struct ballot {
	struct entry_builder b;
	size_t changes;     /* in it */
	struct buf intents; /* struct decision_intent: the changes in their order, and what may not be */
	struct buf asked;   /* struct asked */
	struct str reason;  /* the last that was given */
	uint64_t began_ns;
};

static void put_asked(const void *arg, struct json_writer *w)
{
	const struct ballot *ballot = arg;
	const struct asked *all = (const void *)ballot->asked.data;
	for (size_t i = 0; i < ballot->asked.len / sizeof(*all); i++) {
		char name[320];
		snprintf(name, sizeof(name), STR_FMT "/%u", STR_ARG(all[i].topic), all[i].partition);
		json_begin_object(w);
		json_field_cstr(w, "assignment", name);
		json_end_object(w);
	}
}

static void begin_ballot(struct ballot *ballot)
{
	buf_clear(&ballot->intents);
	buf_clear(&ballot->asked);
	entry_builder_fini(&ballot->b);
	entry_builder_init(&ballot->b);
	ballot->changes = 0;
	ballot->began_ns = clock_mono_ns();
}

/* False: as many proposals as may be are under way. */
static bool cast(struct passes *p, struct ballot *ballot)
{
	const size_t said = ballot->intents.len / sizeof(struct decision_intent);
	struct decision_draft d = {
		.kind = POLICY_FAILOVER,
		.trigger = p->trigger,
		.began_ns = ballot->began_ns,
		.topic = STR_LIT(""),
		.reason = said ? STR_LIT("") : ballot->reason,
		.items = (const void *)ballot->intents.data,
		.count = said,
		.put_calls = put_asked,
		.arg = ballot,
	};
	bool room = true;
	if (ballot->asked.len == 0)
		return true;
	decision_begin(p, &d);
	if (ballot->changes > 0) {
		room = p->outstanding < PASS_PROPOSALS_MAX &&
		       pass_propose(p, POLICY_FAILOVER, &ballot->b, ballot->changes);
		if (room)
			log_info("failover.leaders", "partitions=%zu", ballot->changes);
	}
	decision_end(p);
	begin_ballot(ballot);
	return room;
}

static void add_intent(struct passes *p, struct ballot *ballot, const struct cmd_leader_elect *c, uint64_t epoch,
                       const char *refusal)
{
	const struct decision_intent intent = {
		.verb = DECISION_LEADER,
		.topic = c->at.topic,
		.partition = c->at.partition,
		.member = c->leader,
		.reason = c->reason,
		.code = refusal,
	};
	buf_put(&ballot->intents, &intent, sizeof(intent));
	if (refusal) {
		lane_count_intents(p->lane.shared, POLICY_FAILOVER, SVC_INTENT_REFUSED, 1);
		return;
	}
	fsm_add_election(&ballot->b, c, epoch, pass_held_back(p, CMD_LEADER_ELECT, true));
	ballot->changes++;
}

static void gather(struct passes *p, const struct election *e, struct ballot *ballot)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const struct asked asked = { e->partition.at.topic, (uint32_t)e->partition.at.partition };
	struct cmd_leader_elect c;
	buf_put(&ballot->asked, &asked, sizeof(asked));
	ballot->reason = e->reason;
	p->scan.actionable = p->scan.actionable || has_candidate(v, &e->partition) || goes_offline(v, e);
	if (e->leader.len > 0) {
		const char *refusal = plan_election(v, e, &c);
		add_intent(p, ballot, &c, e->partition.set.epoch, refusal);
		if (!refusal)
			return;
	}
	if (!goes_offline(v, e))
		return;
	c = (struct cmd_leader_elect){ .at = e->partition.at,
		                       .leader = STR_LIT(""),
		                       .reason = STR_LIT("the leader is down and has no successor") };
	add_intent(p, ballot, &c, e->partition.set.epoch, NULL);
}

/* ---- the turn ---- */

/* False: the policy failed, or no more can be proposed now. */
static bool ask(struct passes *p, struct election *items, size_t count, struct ballot *ballot)
{
	struct lane_view *lv = &p->lane.lv;
	struct sandbox_fault fault;
	struct election_run run = { .view = &lv->view, .arena = &lv->arena, .items = items, .count = count };
	const struct policy_call call = { POLICY_FAILOVER, &sandbox_budget_pass, run_elect, run.view, &run };
	if (count == 0)
		return true;
	p->scan.visited += count;
	if (pass_held_back(p, CMD_LEADER_CHANGE, false) || policy_run(p->lane.policies, &call, &fault) != 0)
		return false;
	bool room = true;
	for (size_t i = 0; i < count && room; i++) {
		gather(p, &items[i], ballot);
		if (ballot->changes == ENTRY_CHANGES)
			room = cast(p, ballot);
	}
	return room;
}

static void open_walk(struct passes *p, struct topic_walk *walk)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const bool paused = lane_is_paused(&p->lane, POLICY_FAILOVER);
	topic_walk_open(walk, &p->lane.lv, &p->resume);
	if (!paused)
		topic_walk_add_leaderless(walk);
	for (size_t i = 0; i < v->members->count; i++)
		if (needs_successors(v, &v->members->rows[i], paused))
			topic_walk_add_member(walk, v->members->rows[i].id, true);
}

/* Returns false as `ask` does. */
static bool visit(struct passes *p, struct topic_walk *walk, struct ballot *ballot)
{
	struct election *items = arena_alloc(&p->lane.lv.arena, BATCH_MAX * sizeof(*items));
	const size_t limit = p->scan.visited + TURN_PARTITIONS;
	size_t n = 0;
	while (p->scan.visited + n < limit && topic_walk_next(walk)) {
		for (size_t i = 0; i < walk->count; i++) {
			n += load(p, walk->topic, walk->partitions[i], &items[n]);
			if (n == BATCH_MAX && !ask(p, items, n, ballot))
				return false;
			n %= BATCH_MAX;
		}
	}
	return ask(p, items, n, ballot);
}

/* Everything that can give a partition a candidate. Log ends have no version; reporting them wakes the controller. */
static uint64_t hash_inputs(struct passes *p)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const struct fsm *f = node_fsm(p->lane.shared->node);
	char *live = arena_alloc(&p->lane.lv.arena, v->members->count + 1);
	raft_index changed = 0;
	for (size_t i = 0; i < v->members->count; i++)
		live[i] = (char)view_member_is_live(v, v->members->rows[i].id);
	for (enum fsm_domain d = 0; d < FSM_DOMAIN_COUNT; d++)
		changed = fsm_domain_version(f, d) > changed ? fsm_domain_version(f, d) : changed;
	const uint64_t inputs[] = { changed, changed > v->index, p->wakeups, lane_is_paused(&p->lane, POLICY_FAILOVER),
		                    fsm_hash((struct str){ live, v->members->count }) };
	return fsm_hash((struct str){ (const char *)inputs, sizeof(inputs) });
}

/* As a backstop, even a futile scan is repeated after 10 ms per partition. */
bool failover_needs_scan(struct passes *p, uint64_t elapsed_ms)
{
	struct failover_scan *scan = &p->scan;
	if (scan->running)
		return false;
	scan->idle_ms += elapsed_ms;
	return scan->actionable || scan->idle_ms >= 10 * scan->visited || scan->inputs != hash_inputs(p);
}

void failover_turn(struct passes *p)
{
	struct lane_view *lv = &p->lane.lv;
	struct topic_walk walk;
	struct ballot ballot = { 0 };
	if (!p->scan.running) {
		p->wanted[POLICY_FAILOVER] = false;
		p->scan = (struct failover_scan){ .inputs = hash_inputs(p) };
		buf_clear(&p->resume);
	}
	begin_counting(lv);
	begin_ballot(&ballot);
	open_walk(p, &walk);
	const bool visited = visit(p, &walk, &ballot);
	const bool ok = cast(p, &ballot) && visited;
	p->scan.running = topic_walk_close(&walk) && ok;
	p->scan.actionable |= !ok;
	entry_builder_fini(&ballot.b);
	buf_fini(&ballot.intents);
	buf_fini(&ballot.asked);
}
