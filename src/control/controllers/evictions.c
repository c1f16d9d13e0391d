/* Remove silent, faulty and set-aside brokers from the in-sync sets of the partitions that they follow.
 *
 * Until then the leader waits for the broker, which is safe. Elections therefore go first, and the work is split into
 * bounded entries. Nothing records its progress: a new controller scans again and finds what is left. */
#include "base/fault.h"
#include "control/calls/failover.h"
#include "control/controllers/controllers.h"
#include "control/controllers/topic_walk.h"
#include "fsm/changes/changes.h"

#define TURN_PARTITIONS 2000 /* A turn ends with the topic that reaches this. */

/* Until a silent broker is marked dead, new partitions can be placed on it, and they start with it in sync. Returns a
 * number that changes then. The version of the topics covers a create that follows a delete of the same size. */
static uint64_t hash_placements(const struct cluster_view *v)
{
	uint64_t replicas = 0;
	raft_index version;
	for (const struct fsm_member *m = v->members->rows; m < v->members->rows + v->members->count; m++) {
		struct fsm_member_counts counts;
		if (m->alive && failover_may_evict(m) && fsm_get_member_counts(v->txn, m->id, &counts) == 0)
			replicas += (uint64_t)counts.leads + counts.follows;
	}
	if (replicas == 0 || fsm_get_domain_version(v->txn, FSM_DOMAIN_TOPICS, &version) != 0)
		return 0;
	return version << 32 ^ replicas;
}

bool evictions_need_scan(const struct passes *p)
{
	/* A set-aside replica rejoins when its partition needs it, and that need can end with any report. */
	const struct fsm_members *members = p->lane.lv.view.members;
	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++)
		if (m->alive && fsm_withholds(&m->observed, WITHHOLD_IN_SYNC))
			return true;
	return p->evictions.retry || p->evictions.placements != hash_placements(&p->lane.lv.view);
}

void evictions_turn(struct passes *p)
{
	struct lane_view *lv = &p->lane.lv;
	const struct fsm_members *members = lv->view.members;
	const bool has_listened = p->heartbeats->listened_ms >= view_timing(&lv->view).late_ms;
	struct eviction_scan *scan = &p->evictions;
	struct topic_walk walk;
	struct entry_builder b;
	if (!scan->running) {
		scan->wanted = scan->retry = false;
		scan->placements = hash_placements(&p->lane.lv.view);
		buf_clear(&scan->position);
	}
	topic_walk_open(&walk, &p->lane.lv, &scan->position);
	for (size_t i = 0; i < members->count && !SIM_FAULT("silent-follower-stays"); i++)
		if (failover_may_evict(&members->rows[i]))
			topic_walk_add_member(&walk, members->rows[i].id, false);
	entry_builder_init(&b);
	for (size_t visited = 0; visited < TURN_PARTITIONS && topic_walk_next(&walk); visited += walk.count)
		scan->retry |= !failover_add_evictions(&b, &lv->view, &lv->arena, walk.topic, walk.partitions,
		                                       walk.count, has_listened);
	scan->running = topic_walk_close(&walk);
	if (b.count == 0)
		entry_builder_fini(&b);
	else if (!pass_propose_as(p, "core:leases", PASS_LEASES, &b, 0))
		scan->retry = true;
}
