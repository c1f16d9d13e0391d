/* control/view/view_faults.h - the faults of members and replicas, as policies see them.
 *
 * A member that is simply down has no fault here: `status` and `silent_s` show that, and the policy decides how long to
 * wait. */
#ifndef CONTROL_VIEW_VIEW_FAULTS_H
#define CONTROL_VIEW_VIEW_FAULTS_H

#include "control/view/view.h"
#include "fsm/reports/reports.h"
#include "fsm/serving/serving.h"

/* A plain value, so that a test cluster can keep the faults of its description among its reports. */
struct view_fault {
	enum fsm_fault_cause cause;
	bool early; /* The replica may replace its unresponsive leader now. */
	char reason[FAULT_REASON_MAX + 1];
};
/* With an empty topic, the key of the whole member. */
struct fsm_report_key view_fault_key(struct str id, struct str topic, uint32_t partition);

void view_member_fault(const struct cluster_view *v, struct str id, struct view_fault *out);
/* `id` is the leader or one of `set`. */
void view_replica_fault(const struct cluster_view *v, struct str topic, uint32_t partition, struct str leader,
                        const struct fsm_replicas *set, struct str id, struct view_fault *out);

#endif /* CONTROL_VIEW_VIEW_FAULTS_H */
