/* fsm/checkpoints.h - digests of the state at recent log positions, for comparison between servers.
 *
 * Servers under load are rarely at the same index. Slot k holds the last applied index with exactly k trailing zero
 * bits, so two servers share a checkpoint whose age is in proportion to the distance between them.
 */
#ifndef FSM_CHECKPOINTS_H
#define FSM_CHECKPOINTS_H

#include "base/entry.h"

#define FSM_CHECKPOINT_SLOTS 24

struct fsm;

struct fsm_checkpoint {
	raft_index index; /* 0 = none */
	raft_term term;
	uint64_t digest;
};

struct fsm_checkpoints {
	struct fsm_checkpoint slots[FSM_CHECKPOINT_SLOTS];
};

static inline int fsm_checkpoint_slot(raft_index index)
{
	return __builtin_ctzll(index | UINT64_C(1) << (FSM_CHECKPOINT_SLOTS - 1));
}

void fsm_get_checkpoints(struct fsm *f, struct fsm_checkpoints *out); /* any thread */

#endif /* FSM_CHECKPOINTS_H */
