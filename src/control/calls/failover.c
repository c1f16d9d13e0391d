#include "control/calls/failover.h"

#include <lauxlib.h>

#include "fsm/fsm.h"
#include "fsm/partitions/facts.h"
#include "fsm/recovery/recovery.h"
#include "fsm/serving/serving.h"
#include "fsm/serving/withheld.h"
#include "sandbox/lua_value.h"

/* The policy sees the leaders that it has just chosen; otherwise all would go to the member that led the fewest. */
static void count_leader(const struct failover_batch *b, struct str leader, int change)
{
	const struct fsm_member *m = b->leads && leader.len ? fsm_members_find(b->view->members, leader) : NULL;
	if (m)
		b->leads[m - b->view->members->rows].leads += (uint32_t)change;
}

static uint32_t count_leads(const struct failover_batch *b, const struct fsm_member *m)
{
	struct fsm_member_counts counts;
	const uint32_t chosen = b->leads ? b->leads[m - b->view->members->rows].leads : 0;
	return fsm_get_member_counts(b->view->txn, m->id, &counts) == 0 ? counts.leads + chosen : UINT32_MAX;
}

bool failover_is_demoted(const struct fsm_member *m)
{
	return m && fsm_withholds(&m->observed, WITHHOLD_LEADERSHIP);
}

/* A demoted leader gains nothing from a successor that would hand the partition back. */
static bool can_take_over(const struct cluster_view *v, const struct fsm_partition *p, const struct fsm_replica *r)
{
	const struct fsm_member *m = fsm_members_find(v->members, r->id);
	if (!r->in_sync || r->lagging || fsm_in_maintenance(m) || !view_member_is_responsive(v, r->id) ||
	    fsm_replica_fault(v->txn, m, p->at.topic, (uint32_t)p->at.partition).cause)
		return false;
	return fsm_in_maintenance(fsm_members_find(v->members, p->leader)) || !(m->draining || failover_is_demoted(m));
}

/* Can the partition do without its leader, or without one of its in-sync followers, that is set aside? */
static bool can_spare_set_aside(const struct cluster_view *v, struct arena *a, const struct place *p, bool is_leader)
{
	struct topic_extra topic;
	if (fsm_get_topic_extra(v->txn, p->topic, a, &topic) != 0)
		return false;
	struct partition_facts facts = { .min_in_sync = topic_min_in_sync(&topic) };
	if (fsm_get_broker_facts(v->txn, p, true, &facts) != 0)
		return false;
	for (size_t i = 0; i < p->set.count; i++) /* The log does not show yet that a late broker has failed. */
		facts.brokers[i].cannot_follow |= !view_member_is_responsive(v, p->set.items[i].id);
	for (size_t i = 0; i < p->set.count; i++) {
		const struct fsm_replica *r = &p->set.items[i];
		if (str_eq(r->id, p->owner) == is_leader && r->in_sync && facts.brokers[i].set_aside &&
		    partition_can_spare_set_aside(p, &facts, facts.brokers[i].floor))
			return true;
	}
	return false;
}

/* Is the leader set aside, but neither down, faulty nor leaving? */
static bool is_leader_only_slow(const struct cluster_view *v, const struct fsm_partition *p)
{
	const struct fsm_member *m = fsm_members_find(v->members, p->leader);
	return m && fsm_withholds(&m->observed, WITHHOLD_IN_SYNC) && !m->draining && !fsm_in_maintenance(m) &&
	       view_member_is_live(v, m->id) &&
	       !fsm_leader_fault(v->txn, v->members, m->id, p->at.topic, (uint32_t)p->at.partition).cause;
}

/* A leader that hands over leaves the in-sync set, and a slow one takes long to rejoin. So a leader whose only fault is
 * that it is set aside keeps a partition that cannot spare it. Writes would wait for it as a follower too. */
static bool needs_slow_leader(const struct cluster_view *v, const struct fsm_partition *p)
{
	if (!is_leader_only_slow(v, p))
		return false;
	const struct place place = {
		.topic = p->at.topic, .partition = (uint32_t)p->at.partition, .owner = p->leader, .set = p->set
	};
	return !can_spare_set_aside(v, v->scratch, &place, true);
}

bool failover_can_relieve(const struct cluster_view *v, const struct fsm_partition *p)
{
	for (size_t i = 0; i < p->set.count; i++)
		if (can_take_over(v, p, &p->set.items[i]))
			return !needs_slow_leader(v, p);
	return false;
}

/* A working leader that is in maintenance or demoted hands over even if the policy names no successor, so that both
 * mean the same with every policy. The in-sync replica that leads the fewest partitions takes over, if possible a
 * placeable one. */
static void choose_for_handover(const struct failover_batch *b, struct failover_choice *c)
{
	const struct cluster_view *v = b->view;
	const struct fsm_partition *p = &c->partition;
	uint64_t best = UINT64_MAX;
	if (needs_slow_leader(v, p)) {
		c->election.leader = STR_LIT("");
		c->election.reason = STR_LIT("the leader is set aside, but too few other replicas are in sync");
		return;
	}
	if (c->election.leader.len > 0)
		return;
	const struct fsm_member *leader = fsm_members_find(v->members, p->leader);
	if (!(fsm_in_maintenance(leader) || failover_is_demoted(leader)) || !view_member_is_responsive(v, p->leader))
		return;
	for (const struct fsm_replica *r = p->set.items; r < p->set.items + p->set.count; r++) {
		const struct fsm_member *m = fsm_members_find(v->members, r->id);
		if (!can_take_over(v, p, r))
			continue;
		const uint64_t rank =
		    (uint64_t)(4 * m->draining + 2 * failover_is_demoted(m) + !m->placeable) << 32 | count_leads(b, m);
		if (rank < best) {
			best = rank;
			c->election.leader = m->id;
		}
	}
	c->election.reason =
	    str_of(arena_printf(b->arena, STR_FMT " %s%s", STR_ARG(p->leader),
	                        fsm_in_maintenance(leader) ? "is in maintenance" : "leads only as a last resort",
	                        c->election.leader.len ? "" : ", and no in-sync replica can take over"));
}

static LUA_JUMPS int run_elect(lua_State *L)
{
	const struct failover_batch *b = lua_touserdata(L, 1);
	for (size_t i = 0; i < b->count; i++) { /* A fallback starts without the choices of the policy that failed. */
		count_leader(b, b->items[i].election.leader, -1);
		b->items[i].election.leader.len = 0;
	}
	policy_push_function(L, "elect");
	const int fn = lua_gettop(L);
	cluster_view_push(L, b->view);
	for (struct failover_choice *c = b->items; c < b->items + b->count; c++) {
		lua_pushvalue(L, fn);
		lua_pushvalue(L, fn + 1);
		if (c->record.len > 0)
			lua_push_json(L, c->record);
		else
			view_push_partition(L, b->view, &c->partition);
		lua_call(L, 2, 2);
		if (lua_toboolean(L, -2) && lua_type(L, -2) != LUA_TSTRING)
			luaL_error(L, "elect: returned a %s; expected a member id or nil", luaL_typename(L, -2));
		c->election.leader = lua_copy_text(L, -2, b->arena, LUA_NAME_READ);
		c->election.reason = lua_copy_text(L, -1, b->arena, POLICY_RESULT_REASON_MAX);
		choose_for_handover(b, c);
		count_leader(b, c->election.leader, 1);
		lua_settop(L, fn + 1);
	}
	return 0;
}

static bool has_candidate(const struct cluster_view *v, const struct fsm_partition *p)
{
	for (size_t i = 0; i < p->set.count; i++) {
		const struct fsm_election e = view_election(v, FSM_ELECT_FAILOVER, p, p->set.items[i].id);
		if (fsm_check_candidate(&e) == 0)
			return true;
	}
	return false;
}

static void validate(const struct cluster_view *v, const char *hold, struct failover_choice *c)
{
	const struct fsm_partition *p = &c->partition;
	const struct str chosen = c->election.leader, reason = c->election.reason;
	if (hold &&
	    (fsm_is_rolled_back(v->txn) || fsm_partition_is_held(v->txn, p->at.topic, (uint32_t)p->at.partition))) {
		c->refused = hold;
		return;
	}
	c->actionable = true;
	if (chosen.len > 0) {
		const struct fsm_election e = view_election(v, FSM_ELECT_FAILOVER, p, chosen);
		const int refusal = fsm_plan_election(&e, &c->election);
		c->election.reason = reason;
		c->sets_aside = !refusal && is_leader_only_slow(v, p);
		if (!refusal)
			return;
		c->refused = fsm_refusal_word(refusal);
	}
	const struct fsm_member *leader = fsm_members_find(v->members, p->leader);
	const bool is_gone = p->leader.len > 0 && !fsm_member_is_serving(leader) && !(leader && leader->leased);
	const bool has_stopped = leader && leader->broker_status == FSM_BROKER_STOPPED;
	const bool has_successor = has_candidate(v, p);
	c->goes_offline = is_gone && (has_stopped || (chosen.len == 0 && !has_successor));
	c->actionable = has_successor || c->goes_offline;
}

int failover_call(struct policy_set *ps, const struct sandbox_budget *budget, struct failover_batch *b,
                  struct sandbox_fault *fault)
{
	const struct policy_call call = { POLICY_FAILOVER, budget, run_elect, b->view, b, .exhausted = b->exhausted };
	const int rc = policy_run(ps, &call, fault);
	const char *hold = view_check_hold(b->view);
	for (size_t i = 0; i < b->count && rc == 0; i++)
		validate(b->view, hold, &b->items[i]);
	return rc;
}

struct cmd_leader_elect failover_offline(const struct fsm_partition *p)
{
	return (struct cmd_leader_elect){ .at = p->at,
		                          .leader = STR_LIT(""),
		                          .reason = STR_LIT("the leader is down and has no successor") };
}

/* ---- evictions ---- */

bool failover_may_evict(const struct fsm_member *m)
{
	return m->broker_status == FSM_BROKER_SILENT || m->observed.reason.len ||
	       (m->observed.marks & MARK_UNRESPONSIVE) || fsm_has_reported(&m->observed, REPLICA_FAILED) ||
	       fsm_withholds(&m->observed, WITHHOLD_IN_SYNC);
}

/* In order of urgency. */
enum eviction { EVICT_NONE, EVICT_SET_ASIDE, EVICT_LOST };

static enum eviction find_eviction(const struct cluster_view *v, const struct place *p)
{
	enum eviction found = EVICT_NONE;
	for (size_t i = 1; i < p->set.count; i++) {
		const struct fsm_member *m =
		    p->set.items[i].in_sync ? fsm_members_find(v->members, p->set.items[i].id) : NULL;
		if (m && (m->broker_status == FSM_BROKER_SILENT ||
		          fsm_cannot_follow(v->txn, m->id, &m->observed, p->topic, p->partition)))
			return EVICT_LOST;
		if (m && fsm_withholds(&m->observed, WITHHOLD_IN_SYNC))
			found = EVICT_SET_ASIDE;
	}
	return found;
}

/* When many brokers are cut off at once, they time out one after another. Evicting each from the in-sync sets of the
 * next would leave a single replica that may lead, although no write was acknowledged meanwhile. So the leader must
 * be responsive, which a server knows only after one heartbeat interval. */
bool failover_add_evictions(struct entry_builder *b, const struct cluster_view *v, struct arena *a, struct str name,
                            const uint16_t *partitions, size_t count, bool has_listened)
{
	int64_t *lost = arena_alloc(a, 2 * count * sizeof(*lost)), *aside = lost + count;
	struct fsm_topic topic;
	size_t lost_count = 0, aside_count = 0;
	bool complete = true;
	if (fsm_get_topic(v->txn, name, &topic) != 0)
		return true;
	for (size_t i = 0; i < count && partitions[i] < topic.partition_count; i++) {
		struct fsm_owner leader;
		fsm_topic_owner(&topic, partitions[i], &leader);
		struct place p = { .topic = name, .partition = partitions[i], .owner = leader.owner };
		/* A leader that is only late can return without a change that would start another scan. */
		if (!fsm_member_is_serving(fsm_members_find(v->members, leader.owner)) ||
		    fsm_get_replicas_of(v->txn, &topic, p.partition, &p.set) != 0)
			continue;
		const enum eviction eviction = find_eviction(v, &p);
		if (eviction == EVICT_NONE)
			continue;
		const bool is_led = has_listened && view_member_is_responsive(v, leader.owner) &&
		                    !fsm_leader_fault(v->txn, v->members, leader.owner, name, p.partition).cause;
		if (is_led && eviction == EVICT_LOST)
			lost[lost_count++] = p.partition;
		else if (is_led && can_spare_set_aside(v, a, &p, false))
			aside[aside_count++] = p.partition;
		else
			complete = false;
	}
	if (lost_count > 0)
		entry_builder_add(b, CMD_REPLICAS_EVICT, &(struct cmd_replicas_evict){ name, { lost, lost_count } });
	if (aside_count > 0)
		entry_builder_add(b, CMD_REPLICAS_SET_ASIDE,
		                  &(struct cmd_replicas_evict){ name, { aside, aside_count } });
	return complete;
}

/* A member with one faulty replica keeps its other partitions. */
bool failover_keeps_leader(const struct cluster_view *v, const struct fsm_partition *p)
{
	const struct fsm_member *m = fsm_members_find(v->members, p->leader);
	const uint32_t partition = (uint32_t)p->at.partition;
	const uint64_t failover_ms = (uint64_t)v->settings[FSM_SETTING_FAILOVER_AFTER_S] * 1000;
	return m && !m->draining && !fsm_in_maintenance(m) && view_member_is_live(v, m->id) &&
	       !(failover_is_demoted(m) && failover_can_relieve(v, p)) &&
	       (!fsm_leader_fault(v->txn, v->members, m->id, p->at.topic, partition).cause ||
	        v->steady_ms < fsm_next_handover_ms(v->txn, m, p->at.topic, partition, p->set.count, failover_ms));
}
