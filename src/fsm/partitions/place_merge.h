/* Walk the union of several partition indexes, by topic and partition. Each partition appears once.
 * Ownership: results borrow from the transaction.   Thread: that of the transaction. */
#ifndef FSM_PARTITIONS_PLACE_MERGE_H
#define FSM_PARTITIONS_PLACE_MERGE_H

#include "fsm/partitions/assignments.h"

struct fsm_place_merge {
	struct fsm_place_iter *sources;
	struct place_head *heap; /* the next partition of each source that has one; NULL before the first step */
	size_t capacity, source_count, heap_count;
};

void fsm_place_merge_init(struct fsm_place_merge *merge, size_t max_sources);
/* Returns an iterator for the caller to open, before the first step. The merge closes it. */
struct fsm_place_iter *fsm_place_merge_add(struct fsm_place_merge *merge);
MUST_CHECK int fsm_place_merge_next(struct fsm_place_merge *merge, struct fsm_place *out); /* ERR_NOTFOUND: the end */
void fsm_place_merge_close(struct fsm_place_merge *merge);                                 /* accepts a zeroed one */

#endif /* FSM_PARTITIONS_PLACE_MERGE_H */
