/* Predict whether the replicas that a higher replica count asks for will fit below max_disk.
 *
 * Each goes to the member of the topic's pool that has the most space left. That ignores the other rules, so the count
 * is a lower bound. */
#include <inttypes.h>

#include "base/clock.h"
#include "fsm/members/pools.h"
#include "fsm/reports/reports.h"
#include "service/fleet.h"
#include "service/topics/topic_write.h"

#define HEADROOM 0.005 /* of a disk, which the rebalance leaves for growth */

static double read_stat(const struct svc_task *t, struct fsm_report_key key, const char *name, double otherwise)
{
	struct fsm_stats stats;
	const struct fsm_stat *s = fsm_stats_get(t->svc->shared->reports, key, &stats, (int64_t)clock_mono_ms())
	                               ? fsm_stats_find(&stats, str_of(name))
	                               : NULL;

	return s ? s->value : otherwise;
}

/* Returns each member's free bytes, or -1 if it may not receive the topic. A disk of unknown size has no limit. */
static double *list_space(struct svc_task *t, const struct fsm_members *members, const struct fsm_fleet *fleet,
                          struct str pool)
{
	const struct str tag = str_of(fleet->values[FSM_FLEET_POOL_TAG]);
	double *space = arena_alloc(&t->arena, (members->count + 1) * sizeof(*space));

	for (size_t i = 0; i < members->count; i++) {
		const struct fsm_member *m = &members->rows[i];
		const struct fsm_report_key key = fsm_member_key(FSM_REPORT_MEMBER_STATS, m->id);
		const double capacity = read_stat(t, key, "capacity", 0);
		const double left = capacity * (fsm_fleet_max_disk(fleet) - HEADROOM) - read_stat(t, key, "bytes", 0);

		if (m->draining || !m->offers || !str_eq(fsm_member_pool(members, m, tag, &t->arena), pool))
			space[i] = -1;
		else
			space[i] = capacity <= 0 ? 1e30 : left > 0 ? left : 0;
	}
	return space;
}

/* Adds replicas of `bytes` each. Returns false if a member was left for one, but had no space. */
static bool add_replicas(const struct fsm_members *members, double *space, struct fsm_replicas *set, int64_t wanted,
                         double bytes)
{
	while ((int64_t)set->count < wanted && set->count < FSM_REPLICAS_MAX) {
		size_t best = members->count;

		for (size_t i = 0; i < members->count; i++) {
			if (space[i] >= 0 && (best == members->count || space[i] > space[best]) &&
			    !fsm_replicas_find(set, members->rows[i].id))
				best = i;
		}
		if (best == members->count || space[best] < bytes || space[best] == 0)
			return best == members->count;
		space[best] -= bytes;
		set->items[set->count++] = (struct fsm_replica){ .id = members->rows[best].id };
	}
	return true;
}

int svc_warn_if_replicas_do_not_fit(struct svc_task *t, struct store_txn *txn)
{
	const struct svc_topic_write *w = t->data;
	struct fsm_report_key key = { .kind = FSM_REPORT_PARTITION_STATS };
	const struct fsm_members *members;
	struct fsm_fleet fleet;
	struct fsm_topic topic;
	uint64_t lacking = 0;
	struct err e;
	int rc = fsm_reader_members(&t->svc->reader, &members, &e);

	if (rc != 0 || (rc = svc_get_fleet(txn, &t->arena, &fleet)) != 0 ||
	    (rc = fsm_get_topic(txn, t->rq.topic, &topic)) != 0 ||
	    (rc = fsm_topic_key(&topic, &t->arena, &key.subject)) != 0)
		return rc;
	const struct str tag = str_of(fleet.values[FSM_FLEET_POOL_TAG]);
	struct str pool;

	rc = fsm_get_topic_pool(txn, members, topic.name, fsm_read_pool_labels(&w->extra.labels, tag), tag, &t->arena,
	                        &pool);
	if (rc != 0)
		return rc;
	double *space = list_space(t, members, &fleet, pool);

	for (key.partition = 0; key.partition < topic.partition_count; key.partition++) {
		struct fsm_replicas set = { 0 };
		struct fsm_owner o;

		fsm_topic_owner(&topic, key.partition, &o);
		if (topic.replicated && (rc = fsm_get_replicas(txn, topic.name, key.partition, &set)) != 0)
			return rc;
		if (set.count == 0 && o.owner.len)
			set.items[set.count++].id = o.owner;
		lacking += !add_replicas(members, space, &set, w->extra.replicas, read_stat(t, key, "bytes", 0));
	}
	if (lacking > 0)
		svc_write_warn(t, "disks_full", lacking,
		               "the new replicas do not fit: at least %" PRIu64
		               " of %u partitions will stay below %" PRId64
		               " replicas, because no disk may exceed max_disk (%s); add brokers or free disk space",
		               lacking, topic.partition_count, w->extra.replicas, fleet.values[FSM_FLEET_MAX_DISK]);
	return 0;
}
