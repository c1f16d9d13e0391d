/* fsm/partitions/progress.h - how far the copies of partitions are.
 *
 * Ends of logs are nobody's state: leaders of partitions report them, the metadata leader remembers the newest of each
 * copy, and a new one begins with none. What follows from them, a copy that is in sync or is not any more, goes
 * through the log.   Thread: any.
 */
#ifndef FSM_PARTITIONS_PROGRESS_H
#define FSM_PARTITIONS_PROGRESS_H

#include <stdint.h>

#include "base/bytes.h"
#include "base/entry.h"
#include "fsm/partitions/assignments.h"
#include "fsm/protocol/reports.h"

struct fsm_progress;
struct fsm_progress *fsm_progress_new(void);
void fsm_progress_free(struct fsm_progress *l); /* accepts NULL */

/* Record a report; a new `term` discards all earlier ones. Recording the same report twice is harmless. */
struct fsm_replica_history fsm_progress_note(struct fsm_progress *l, raft_term term, const struct replica_report *r,
                                             uint64_t now_ms);
/* Fills `leo` and `lagging` of those copies whose end was reported in this term and in the set's epoch. */
void fsm_progress_fill(struct fsm_progress *l, raft_term term, struct str topic_id, uint32_t partition,
                       struct fsm_replicas *set);

struct fsm_progress_replica {
	struct str topic_id, id;
	uint32_t partition;
	uint64_t epoch;
};

/* For how long an out-of-sync replica has made no progress. The timer starts with the first call in a term and epoch.
 * A report of progress restarts it, and so does a call without `can_advance`. */
uint64_t fsm_progress_idle_ms(struct fsm_progress *l, raft_term term, const struct fsm_progress_replica *r,
                              bool can_advance, uint64_t now_ms);
/* The same without starting or restarting the timer. */
uint64_t fsm_progress_peek_idle_ms(struct fsm_progress *l, raft_term term, const struct fsm_progress_replica *r,
                                   uint64_t now_ms);

/* Where the search for idle replicas continues. An empty topic is the start. */
struct fsm_bookmark fsm_progress_swap_cursor(struct fsm_progress *l, struct fsm_bookmark next);

#endif /* FSM_PARTITIONS_PROGRESS_H */
