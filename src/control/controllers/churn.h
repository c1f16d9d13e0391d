/* Notice the partitions that the rebalance keeps changing, whichever policy plans that. This only reports, and is the
 * leader's own state. */
#ifndef CONTROL_CONTROLLERS_CHURN_H
#define CONTROL_CONTROLLERS_CHURN_H

#include "control/calls/plan.h"

/* Counts an intent that is proposed. `restless` lists the partitions that keep changing, and starts empty. */
void churn_note_intent(struct buf *restless, const struct cluster_view *v, const struct plan_intent *in);
/* Drops the partitions that have come to rest, and stores FSM_REPORT_CHURN_ALARM for the others. */
void churn_publish(struct buf *restless, const struct cluster_view *v);

#endif /* CONTROL_CONTROLLERS_CHURN_H */
