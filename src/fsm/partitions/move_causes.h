/* Why each move in flight was started. Recorded from format 7 on. Thread: any, each with its own transaction. */
#ifndef FSM_PARTITIONS_MOVE_CAUSES_H
#define FSM_PARTITIONS_MOVE_CAUSES_H

#include "model/entry.h"
#include "store/store.h"

/* Sets MOVE_CAUSE_UNKNOWN if the partition has no move to `target`, or if that move has no recorded cause. */
MUST_CHECK int fsm_get_move_cause(struct store_txn *txn, struct str topic, uint32_t partition, struct str target,
                                  enum move_cause *out);

/* Call this after adding the command that starts the move. It adds nothing for MOVE_CAUSE_UNKNOWN. */
void fsm_add_move_cause(struct entry_builder *b, struct str topic, int64_t partition, struct str target,
                        enum move_cause cause);

#endif /* FSM_PARTITIONS_MOVE_CAUSES_H */
