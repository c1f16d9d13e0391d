/* service/partitions/moves.h - show and abort moves in flight. Thread: the HTTP thread's. */
#ifndef SERVICE_PARTITIONS_MOVES_H
#define SERVICE_PARTITIONS_MOVES_H

#include "fsm/partitions/move_list.h"
#include "service/write.h"

#define SVC_MOVES_PER_ENTRY 1000 /* that one request aborts */
#define SVC_FORCE_AFTER_S 120    /* that a source must have been dead before a move is completed without it */

/* Only the leader has any reports. */
struct fsm_move_status svc_move_status(struct svc *s, struct store_txn *txn, const struct fsm_move *m);
/* Write a move as an array element, without its progress if `txn` is NULL. `detail` adds the remedy of a block. */
void svc_put_move(struct json_writer *w, struct svc *s, struct store_txn *txn, const struct fsm_move *m,
                  const struct fsm_members *members, bool detail);

/* Aborts that a write adds to its entry. */
struct svc_aborts {
	struct fsm_moves moves;
	bool is_legacy; /* Some server cannot apply CMD_MOVE_CANCEL. */
};
typedef bool svc_move_filter(struct svc_task *t, struct store_txn *txn, const struct fsm_move *m);
/* For `check`: select up to SVC_MOVES_PER_ENTRY moves. `filter` may be NULL. A legacy entry skips replicas. */
enum svc_verdict svc_aborts_select(struct svc_task *t, struct store_txn *txn, svc_move_filter *filter,
                                   struct svc_aborts *out, struct svc_answer *a, int *rc);
void svc_aborts_build(const struct svc_aborts *aborts, struct entry_builder *b);

#endif /* SERVICE_PARTITIONS_MOVES_H */
