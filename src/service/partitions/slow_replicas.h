/* Record and describe the waits of fsm/reports/waits.h. Thread: any. */
#ifndef SERVICE_PARTITIONS_SLOW_REPLICAS_H
#define SERVICE_PARTITIONS_SLOW_REPLICAS_H

#include "fsm/reports/waits.h"
#include "model/protocol.h"
#include "service/service.h"

void svc_note_wait(struct svc *s, struct fsm_wait wait); /* It sets the times. */
/* Describes a lasting wait and its likely cause, and returns that broker, or NULL if there is none. `leader` selects
 * the waits of one broker, or of all if it is empty. */
const struct fsm_member *svc_describe_wait(struct svc *s, const struct fsm_members *members, struct str leader,
                                           struct buf *out);

#endif /* SERVICE_PARTITIONS_SLOW_REPLICAS_H */
