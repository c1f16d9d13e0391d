/* service/partitions/log_ends.h - how far the copies of partitions are, and who of them is in sync.
 *
 * Ends of logs are nobody's state: leaders of partitions report them, the metadata leader remembers the newest of each
 * copy, and a new one begins with none. What follows from them, a copy that is in sync or is not any more, goes
 * through the log.   Thread: any.
 */
#ifndef SERVICE_PARTITIONS_LOG_ENDS_H
#define SERVICE_PARTITIONS_LOG_ENDS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/entry.h"
#include "fsm/partitions/assignments.h"

/* ---- the rule ---- */

/* One copy as its leader reports it, in entries; an end is that behind the last one. */
struct svc_replica_progress {
	bool in_sync; /* until now */
	bool alive;   /* its member's record says so */
	uint64_t leo, leader_leo, high_watermark;
	uint64_t lag; /* entries it may lack and stay: replica_lag */
};

/* Is it in sync from now on? A copy leaves when it lacks more than `lag`, or anything at all on a member that is dead:
 * acknowledgements wait for it. It enters only when its member lives and it has everything that was acknowledged: lag
 * alone would make heirs of copies that lack it. */
bool svc_replica_is_in_sync(const struct svc_replica_progress *c);

/* ---- what was reported ---- */

struct svc_log_ends;
struct svc_log_ends *svc_log_ends_new(void);
void svc_log_ends_free(struct svc_log_ends *l); /* accepts NULL */

/* In office since `term`; what an earlier one heard is forgotten. `epoch` is the partition's leader's. */
void svc_log_ends_note(struct svc_log_ends *l, raft_term term, struct str topic_id, uint32_t partition, uint64_t epoch,
                       struct str replica, uint64_t leo);
/* Fills `leo` of those copies whose end was reported in this term and in the set's epoch. */
void svc_log_ends_fill(struct svc_log_ends *l, raft_term term, struct str topic_id, uint32_t partition,
                       struct fsm_replicas *set);

#endif /* SERVICE_PARTITIONS_LOG_ENDS_H */
