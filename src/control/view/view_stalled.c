/* cluster:stalled(seconds): find the replicas that have left the in-sync set and do not catch up. */
#include <stdio.h>

#include "base/clock.h"
#include "control/view/view_internal.h"
#include "control/view/view_replicas.h"
#include "control/view/view_show.h"
#include "fsm/partitions/progress.h"
#include "fsm/partitions/redundancy.h"
#include "fsm/serving/blame.h"
#include "fsm/serving/withheld.h"
#include "sandbox/lua_value.h"

#define PARTITIONS_PER_CALL 1000

/* Only an accusation calls for a third broker's evidence. Brokers that cannot accuse could never provide any. */
static bool is_disputed(const struct cluster_view *v, const struct fsm_partition *p, const struct fsm_member *m)
{
	const uint32_t partition = (uint32_t)p->at.partition;
	return fsm_has_reported(&m->observed, REPLICA_ACCUSES) &&
	       !fsm_is_follower_to_blame(v->txn, v->members, p->leader, m, p->at.topic, partition);
}

/* The liveness policy decides when a silent broker's replicas may be rebuilt, and a crashed broker is unresponsive
 * before it counts as silent. The policy never sees the silence of a broker beside a live server, though. */
static bool is_left_to_liveness(const struct fsm_member *m)
{
	const bool is_silent = m->broker_status == FSM_BROKER_SILENT || (m->observed.marks & MARK_UNRESPONSIVE);
	return !m->alive || (m->kind == FSM_KIND_BROKER && is_silent) || fsm_withholds(&m->observed, WITHHOLD_IN_SYNC);
}

/* A replica cannot advance during maintenance, or without a working leader. */
static bool can_advance(const struct cluster_view *v, const struct fsm_partition *p, const struct fsm_replica *r)
{
	const struct fsm_member *m = fsm_members_find(v->members, r->id);
	return m && !is_left_to_liveness(m) && !fsm_in_maintenance(m) && view_member_is_responsive(v, p->leader) &&
	       !fsm_leader_fault(v->txn, v->members, p->leader, p->at.topic, (uint32_t)p->at.partition).cause &&
	       !is_disputed(v, p, m);
}

/* A test cluster's replica stays stalled until its partition's first election, or until its member recovers. */
uint64_t view_stated_stall_ms(const struct cluster_view *v, const struct fsm_partition *p, const struct fsm_replica *r)
{
	const struct fsm_report_key key = view_replica_key(p->at.topic, (uint32_t)p->at.partition, r->id);
	const int64_t since_ms = view_get_stated_integer(v, key, "stalled_s", INT64_MAX);
	const int64_t recovered_ms =
	    view_get_stated_integer(v, fsm_member_key(FSM_REPORT_STATED, r->id), "recovered", INT64_MIN);
	if (since_ms == INT64_MAX || recovered_ms >= since_ms || p->set.epoch != 1)
		return 0;
	return (uint64_t)((int64_t)v->steady_ms - since_ms);
}

uint64_t view_stalled_ms(const struct cluster_view *v, const struct fsm_partition *p, const struct fsm_replica *r)
{
	if (r->in_sync || r->coming)
		return 0;
	const struct fsm_progress_replica key = { p->at.topic_id, r->id, (uint32_t)p->at.partition, p->set.epoch };
	const uint64_t ms = v->log_ends ? fsm_progress_peek_idle_ms(v->log_ends, v->term, &key, clock_mono_ms())
	                                : view_stated_stall_ms(v, p, r);
	return ms > 0 && can_advance(v, p, r) ? ms : 0;
}

/* Only a policy's search runs the leader's timers, so that taking a copy changes nothing. */
static uint64_t time_stall(const struct cluster_view *v, const struct fsm_partition *p, const struct fsm_replica *r)
{
	if (!v->log_ends || r->in_sync || r->coming)
		return view_stalled_ms(v, p, r);
	const struct fsm_progress_replica key = { p->at.topic_id, r->id, (uint32_t)p->at.partition, p->set.epoch };
	return fsm_progress_idle_ms(v->log_ends, v->term, &key, can_advance(v, p, r), clock_mono_ms());
}

/* Appends the partition's stalled replicas to the list on top of the stack. */
static LUA_JUMPS void add_stalled(lua_State *L, const struct cluster_view *v, const struct fsm_place *at,
                                  double seconds)
{
	struct fsm_partition p;
	const int rc = view_get_partition(v, at->topic, at->partition, &p);
	view_check_read(L, rc);
	for (size_t i = 0; rc == 0 && i < p.set.count; i++) {
		const struct fsm_replica *r = &p.set.items[i];
		const uint64_t ms = time_stall(v, &p, r);
		if (ms == 0 || (double)ms < seconds * 1000)
			continue;
		lua_createtable(L, 0, 4);
		lua_set_str(L, "topic", at->topic);
		lua_set_integer(L, "partition", at->partition);
		lua_set_str(L, "id", r->id);
		lua_set_integer(L, "stalled_s", (int64_t)(ms / 1000));
		lua_rawseti(L, -2, (lua_Integer)lua_rawlen(L, -2) + 1);
	}
}

LUA_JUMPS int view_stalled(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const double seconds = luaL_checknumber(L, 2);
	struct fsm_bookmark cursor = { 0 };
	struct fsm_place at;
	lua_newtable(L);
	sandbox_mark_array(L, -1);
	if ((!v->log_ends && !v->has_stated_stalls) || !fsm_health_is_indexed(v->txn, FSM_HEALTH_UNDER_REPLICATED))
		return 1;
	if (v->log_ends)
		cursor = fsm_progress_swap_cursor(v->log_ends, cursor);
	for (size_t n = 0; n < PARTITIONS_PER_CALL; n++) {
		const struct fsm_place after = { .topic = str_of(cursor.topic), .partition = cursor.partition };
		const int rc = fsm_health_next(v->txn, v->members, FSM_HEALTH_UNDER_REPLICATED,
		                               after.topic.len ? &after : NULL, &at);
		view_check_read(L, rc);
		if (rc != 0)
			return 1;
		snprintf(cursor.topic, sizeof(cursor.topic), STR_FMT, STR_ARG(at.topic));
		cursor.partition = at.partition;
		view_charge(v, L, VIEW_LOOKUP_WORK);
		add_stalled(L, v, &at, seconds);
	}
	if (v->log_ends)
		(void)fsm_progress_swap_cursor(v->log_ends, cursor);
	return 1;
}
