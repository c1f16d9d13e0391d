/* control/view/view_replicas.h - replicas as the controller sees them: the stored set plus what brokers reported. */
#ifndef CONTROL_VIEW_VIEW_REPLICAS_H
#define CONTROL_VIEW_VIEW_REPLICAS_H

#include "control/view/view.h"
#include "fsm/partitions/facts.h"
#include "fsm/reports/reports.h"

/* A spec or a recorded decision states the reported facts directly, since its cluster has no brokers. */
struct fsm_report_key view_replica_key(struct str topic, uint32_t partition, struct str id);

/* The epoch in which a test cluster has stored a described partition. It is 1 on a server. */
uint64_t view_first_epoch(const struct cluster_view *v, struct str topic, uint32_t partition);

struct member_timing view_timing(const struct cluster_view *v);
/* Is the member serving, and was it heard within failover_after_s? */
bool view_member_is_live(const struct cluster_view *v, struct str id);
/* Is it also heartbeating on time, so that it will learn of a leader change promptly? */
bool view_member_is_responsive(const struct cluster_view *v, struct str id);

/* These return an error code, or NULL. */

/* The cluster was rolled back, so no assignment changes. */
const char *view_check_rollback(const struct cluster_view *v);
/* The same, or recovery holds a partition. No drain removes its member meanwhile. */
const char *view_check_hold(const struct cluster_view *v);
/* The same, or a restore's hold is active. Labels, settings and policies may then be out of date, so replicas move only
 * for repairs and drains. */
const char *view_check_restore(const struct cluster_view *v);
/* A replica on this member could overwrite a log that must be kept. A partition with lost records moves only for a
 * repair, a drain or its pool, which `is_urgent` stands for. */
const char *view_check_target(const struct cluster_view *v, struct str topic, uint32_t partition, struct str member,
                              bool is_urgent);
/* The facts of fsm/serving/losses.h, which a test cluster has from its description. */
bool view_has_lost_records(const struct cluster_view *v, struct str topic, uint32_t partition);
bool view_may_have_old_log(const struct cluster_view *v, struct str topic, uint32_t partition, struct str member);
/* Can view_check_target refuse anything? */
bool view_protects_logs(const struct cluster_view *v);

/* Like fsm_get_partition, with log ends, `lagging` and `best` filled in. Allocates from the view's scratch arena. */
MUST_CHECK int view_get_partition(const struct cluster_view *v, struct str topic, uint32_t partition,
                                  struct fsm_partition *out);
/* The replicas as policies see them. `best` is computed only where the leader may need a successor. */
MUST_CHECK int view_get_replicas(const struct cluster_view *v, struct str topic, struct str topic_id,
                                 uint32_t partition, struct str leader, struct fsm_replicas *out);
/* The input of fsm_check_candidate and fsm_plan_election for a policy's choice. It borrows `p`. */
struct fsm_election view_election(const struct cluster_view *v, enum fsm_election_cause cause,
                                  const struct fsm_partition *p, struct str candidate);
/* view_stalled.c: for how long the replica has been out of sync without progress. It does not read the items of
 * `p->set`. */
uint64_t view_stalled_ms(const struct cluster_view *v, const struct fsm_partition *p, const struct fsm_replica *r);
/* The same by a test cluster's description, whether or not the replica could advance. */
uint64_t view_stated_stall_ms(const struct cluster_view *v, const struct fsm_partition *p, const struct fsm_replica *r);
/* view_topics.c: push the result of view_get_partition as cluster:assignment returns it. */
LUA_JUMPS void view_push_partition(lua_State *L, const struct cluster_view *v, const struct fsm_partition *p);

#endif /* CONTROL_VIEW_VIEW_REPLICAS_H */
