/* Record and describe the waits of fsm/reports/waits.h. Thread: any. */
#ifndef SERVICE_PARTITIONS_SLOW_REPLICAS_H
#define SERVICE_PARTITIONS_SLOW_REPLICAS_H

#include "fsm/reports/waits.h"
#include "model/protocol.h"
#include "service/service.h"

void svc_note_wait(struct svc *s, struct fsm_wait wait); /* It sets the times. */
/* Notes a report about a follower that is set aside, from a leader that is the only in-sync replica. */
void svc_note_kept_out(struct svc *s, const struct fsm_member *m, uint64_t lag_ms, bool keeps_up);

/* The waits that have lasted for a while, in the thread's arena. Only the Raft leader knows of any. */
struct svc_waits {
	struct fsm_wait *items;
	size_t count;
};
struct svc_waits svc_list_waits(struct svc *s, const struct fsm_members *members);
/* `leader` selects the waits of one broker, or of all if it is empty. NULL if there is none. */
const struct fsm_wait *svc_worst_wait(struct svc_waits waits, struct str leader);
const char *svc_describe_wait(const struct fsm_wait *wait, struct arena *arena);

#endif /* SERVICE_PARTITIONS_SLOW_REPLICAS_H */
