/* control/view/stalled_moves.h - the moves that make no progress, and which end of each is to blame.
 *
 * The supervisor times the moves, or the test kit in its place. The liveness policy decides when to give one up. */
#ifndef CONTROL_VIEW_STALLED_MOVES_H
#define CONTROL_VIEW_STALLED_MOVES_H

#include "control/view/view.h"
#include "fsm/partitions/move_list.h"

#define STALL_MEMORY_LIMITS 5 /* An aborted move is remembered for this multiple of move_stall_s. */

enum culprit { CULPRIT_UNKNOWN, CULPRIT_SOURCE, CULPRIT_TARGET };

struct stalled_move {
	struct fsm_move move;
	uint64_t idle_ms, attempts;
	bool is_certain; /* The target would report progress, or is known not to be copying. */
	enum culprit culprit;
	/* The policy's decision. */
	bool aborts;
	struct str reason;
};

/* The value of FSM_REPORT_BLAME. A test cluster has no brokers, so its description can state these. */
struct described_stall {
	uint64_t move; /* fsm_move_identity */
	bool is_certain;
	enum culprit culprit;
};

/* A move is timed only while this holds. */
bool move_can_progress(const struct cluster_view *v, const struct fsm_move *m);
/* Lists the moves that have been idle for move_stall_s or failover_after_s, whichever is shorter. */
size_t stalled_moves_list(const struct cluster_view *v, struct arena *arena, struct stalled_move **out);
/* Remembers an abort, as evidence for later moves of the partition and of both members. */
void stalled_moves_note_abort(const struct cluster_view *v, const struct stalled_move *s);

#endif /* CONTROL_VIEW_STALLED_MOVES_H */
