/* Join a partition's replicas with heartbeat ages and reported log ends. */
#include "control/view/view_replicas.h"

#include "fsm/partitions/progress.h"

struct member_timing view_timing(const struct cluster_view *v)
{
	return member_timing_of(v->settings[FSM_SETTING_MEMBER_HEARTBEAT_MS], v->settings[FSM_SETTING_FAILOVER_AFTER_S],
	                        v->settings[FSM_SETTING_DEAD_AFTER_S]);
}

bool view_member_is_live(const struct cluster_view *v, struct str id)
{
	return fsm_member_is_serving(fsm_members_find(v->members, id)) &&
	       cluster_view_watched_silence(v, id) < (double)v->settings[FSM_SETTING_FAILOVER_AFTER_S];
}

bool view_member_is_responsive(const struct cluster_view *v, struct str id)
{
	const struct fsm_member *m = fsm_members_find(v->members, id);
	return m && m->broker_status == FSM_BROKER_ACTIVE &&
	       cluster_view_watched_silence(v, id) * 1000 < (double)view_timing(v).late_ms;
}

static void copy_reported(const struct cluster_view *v, struct fsm_partition *p, bool *has_best)
{
	for (const struct view_reported *r = v->reported; r; r = r->next) {
		if (r->partition.at.partition != p->at.partition || !str_eq(r->partition.at.topic, p->at.topic))
			continue;
		for (size_t i = 0; i < p->set.count && p->set.epoch == r->partition.set.epoch; i++) {
			struct fsm_replica *to = &p->set.items[i];
			const struct fsm_replica *from = fsm_replicas_find(&r->partition.set, to->id);
			if (from && from->in_sync == to->in_sync)
				*to = *from;
			*has_best |= to->best;
		}
	}
}

static bool allows_unclean(const struct cluster_view *v, struct str topic)
{
	struct topic_extra extra;
	return fsm_get_topic_extra(v->txn, topic, v->scratch, &extra) == 0 && extra.unclean;
}

int view_get_partition(const struct cluster_view *v, struct str topic, uint32_t partition, struct fsm_partition *out)
{
	bool decided = false;
	uint32_t live = 0;
	int rc = fsm_get_partition(v->txn, topic, partition, out);
	if (rc)
		return rc;
	if (v->log_ends)
		fsm_progress_fill(v->log_ends, v->term, out->at.topic_id, partition, &out->set);
	copy_reported(v, out, &decided);
	for (size_t i = 0; i < out->set.count && !decided; i++) {
		if (!view_member_is_live(v, out->set.items[i].id))
			continue;
		live |= 1u << i;
		decided = fsm_replica_is_complete(&out->set.items[i]);
	}
	if (decided || !live)
		return 0;
	return fsm_mark_best_replicas(v->txn, v->members, out, live,
	                              allows_unclean(v, topic) ? FSM_WAIT_FOR_LIVE : FSM_WAIT_FOR_ALL);
}

int view_get_replicas(const struct cluster_view *v, struct str topic, uint32_t partition, struct str leader,
                      struct fsm_replicas *out)
{
	const struct fsm_member *m = fsm_members_find(v->members, leader);
	struct fsm_partition p;
	if (m && !m->draining && !v->reported && view_member_is_live(v, leader))
		return fsm_get_replicas(v->txn, topic, partition, out);
	const int rc = view_get_partition(v, topic, partition, &p);
	*out = rc ? (struct fsm_replicas){ 0 } : p.set;
	return rc == ERR_NOTFOUND ? 0 : rc;
}

const char *view_check_candidate(const struct cluster_view *v, const struct fsm_partition *p, struct str id)
{
	const struct fsm_replica *r = fsm_replicas_find(&p->set, id);
	const struct fsm_member *m = fsm_members_find(v->members, id);
	if (!m)
		return "member_not_found";
	if (!fsm_member_is_serving(m))
		return "target_not_alive";
	if (!r || str_eq(id, p->leader))
		return "not_in_sync";
	if (fsm_replica_is_complete(r) || r->best)
		return NULL;
	/* The log of a 0.1.0 broker cannot be compared reliably, so on an unclean topic the policy's choice stands. */
	if (!(m->features & BROKER_LOG_ENDS) && !r->coming && allows_unclean(v, p->at.topic))
		return NULL;
	return "not_in_sync";
}
