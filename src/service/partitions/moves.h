/* service/partitions/moves.h - moves under way, as the list and the writes read and show them. Thread: the http
 * thread's. */
#ifndef SERVICE_PARTITIONS_MOVES_H
#define SERVICE_PARTITIONS_MOVES_H

#include "fsm/reports/reports.h"
#include "service/write.h"

#define SVC_MOVES_SHOWN 10000
#define SVC_MOVES_PER_ENTRY 1000 /* that one request aborts */
#define SVC_FORCE_AFTER_S 120    /* that a source must have been dead before a move is completed without it */

/* A move as a check found it. Texts in the task's arena. */
struct svc_move {
	struct str topic, topic_id, owner, target;
	uint32_t partition;
	raft_index move_id;
	bool pinned;
};

void svc_moves_build_abort(const struct svc_move *moves, size_t count, struct entry_builder *b);

void svc_progress_note(struct fsm_reports *p, const struct svc_move *m, const struct fsm_move_progress *said);
/* The newest report of this move; false: none that this leader heard. */
bool svc_progress_get(struct fsm_reports *p, const struct svc_move *m, struct fsm_move_progress *out);

/* At most `max` moves, by topic and partition, in the arena; `more`: there are others. ERR_* of the store. */
MUST_CHECK int svc_moves_read(struct store_txn *txn, struct arena *arena, size_t max, struct svc_move **out,
                              size_t *count, bool *more);
/* One of them as an element. `detail`: with the way out of what blocks it. */
void svc_put_move(struct json_writer *w, struct svc *s, const struct svc_move *m, const struct fsm_members *members,
                  bool detail);

#endif /* SERVICE_PARTITIONS_MOVES_H */
