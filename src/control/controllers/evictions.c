/* Remove silent and faulty brokers from the in-sync sets of the partitions that they follow.
 *
 * Until then the leader waits for the broker, which is safe. Elections therefore go first, and the work is split into
 * bounded entries. Nothing records its progress: a new controller scans again and finds what is left. */
#include "base/fault.h"
#include "control/controllers/controllers.h"
#include "control/controllers/topic_walk.h"
#include "control/view/view_replicas.h"
#include "fsm/changes/changes.h"
#include "fsm/serving/serving.h"

#define TURN_PARTITIONS 2000 /* A turn ends with the topic that reaches this. */

static bool may_need_eviction(const struct fsm_member *m)
{
	return m->broker_status == FSM_BROKER_SILENT || m->observed.reason.len ||
	       (m->observed.marks & MARK_UNRESPONSIVE) || fsm_has_reported(&m->observed, REPLICA_FAILED);
}

static bool has_lost_follower(const struct cluster_view *v, struct str topic, uint32_t partition)
{
	struct fsm_replicas set;
	if (fsm_get_replicas(v->txn, topic, partition, &set) != 0)
		return false;
	for (size_t i = 1; i < set.count; i++) {
		const struct fsm_member *m =
		    set.items[i].in_sync ? fsm_members_find(v->members, set.items[i].id) : NULL;
		if (m && (m->broker_status == FSM_BROKER_SILENT ||
		          fsm_cannot_follow(v->txn, m->id, &m->observed, topic, partition)))
			return true;
	}
	return false;
}

/* When many brokers are cut off at once, they time out one after another. Evicting each from the in-sync sets of the
 * next would leave a single replica that may lead, although no write was acknowledged meanwhile. So the leader must
 * be responsive, which a new controller knows only after one heartbeat interval. */
static void plan_topic(struct passes *p, const struct topic_walk *walk, uint64_t now_ms, struct entry_builder *b)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const bool has_listened = now_ms >= p->term_began_ms + view_timing(v).late_ms;
	int64_t *partitions = arena_alloc(&p->lane.lv.arena, walk->count * sizeof(*partitions));
	struct fsm_topic topic;
	size_t count = 0;
	if (fsm_get_topic(v->txn, walk->topic, &topic) != 0)
		return;
	for (size_t i = 0; i < walk->count && walk->partitions[i] < topic.partition_count; i++) {
		struct fsm_owner leader;
		fsm_topic_owner(&topic, walk->partitions[i], &leader);
		/* A leader that is only late can return without a change that would start another scan. */
		if (!fsm_member_is_serving(fsm_members_find(v->members, leader.owner)) ||
		    !has_lost_follower(v, walk->topic, walk->partitions[i]))
			continue;
		if (has_listened && view_member_is_responsive(v, leader.owner) &&
		    !fsm_leader_fault(v->txn, v->members, leader.owner, walk->topic, walk->partitions[i]).cause)
			partitions[count++] = walk->partitions[i];
		else
			p->evictions.retry = true;
	}
	if (count > 0)
		entry_builder_add(b, CMD_REPLICAS_EVICT,
		                  &(struct cmd_replicas_evict){ walk->topic, { partitions, count } });
}

/* Until a silent broker is marked dead, new partitions can be placed on it, and they start with it in sync. Returns a
 * number that changes then. The version of the topics covers a create that follows a delete of the same size. */
static uint64_t hash_placements(const struct cluster_view *v)
{
	uint64_t replicas = 0;
	raft_index version;
	for (const struct fsm_member *m = v->members->rows; m < v->members->rows + v->members->count; m++) {
		struct fsm_member_counts counts;
		if (m->alive && may_need_eviction(m) && fsm_get_member_counts(v->txn, m->id, &counts) == 0)
			replicas += (uint64_t)counts.leads + counts.follows;
	}
	if (replicas == 0 || fsm_get_domain_version(v->txn, FSM_DOMAIN_TOPICS, &version) != 0)
		return 0;
	return version << 32 ^ replicas;
}

bool evictions_need_scan(const struct passes *p)
{
	return p->evictions.retry || p->evictions.placements != hash_placements(&p->lane.lv.view);
}

void evictions_turn(struct passes *p, uint64_t now_ms)
{
	const struct fsm_members *members = p->lane.lv.view.members;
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
		if (may_need_eviction(&members->rows[i]))
			topic_walk_add_member(&walk, members->rows[i].id, false);
	entry_builder_init(&b);
	for (size_t visited = 0; visited < TURN_PARTITIONS && topic_walk_next(&walk); visited += walk.count)
		plan_topic(p, &walk, now_ms, &b);
	scan->running = topic_walk_close(&walk);
	if (b.count == 0)
		entry_builder_fini(&b);
	else if (!pass_propose_as(p, "core:leases", PASS_LEASES, &b, 0))
		scan->retry = true;
}
