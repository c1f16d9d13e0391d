/* service/partitions/moves.h - moves under way, as the list and the writes read and show them. Thread: the http
 * thread's, but for struct svc_progress, which all of them share. */
#ifndef SERVICE_PARTITIONS_MOVES_H
#define SERVICE_PARTITIONS_MOVES_H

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

/* What a move's target says of itself. */
struct svc_progress_report {
	bool frozen; /* the source accepts no writes; else it is being copied */
	uint64_t copied_bytes, total_bytes;
	uint64_t at_ms; /* Unix, by this node's clock */
};
struct svc_progress *svc_progress_new(void);
void svc_progress_free(struct svc_progress *p); /* accepts NULL */
void svc_progress_note(struct svc_progress *p, const struct svc_move *m, const struct svc_progress_report *said);
/* The newest report of this move; false: none that this leader heard. */
bool svc_progress_get(struct svc_progress *p, const struct svc_move *m, struct svc_progress_report *out);

/* At most `max` moves, by topic and partition, in the arena; `more`: there are others. ERR_* of the store. */
MUST_CHECK int svc_moves_read(struct store_txn *txn, struct arena *arena, size_t max, struct svc_move **out,
                              size_t *count, bool *more);
/* One of them as an element. `detail`: with the way out of what blocks it. */
void svc_put_move(struct json_writer *w, struct svc *s, const struct svc_move *m, const struct fsm_members *members,
                  bool detail);

#endif /* SERVICE_PARTITIONS_MOVES_H */
