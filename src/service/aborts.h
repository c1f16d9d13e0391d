/* service/aborts.h - abort moves as part of another write. Thread: the HTTP thread's. */
#ifndef SERVICE_ABORTS_H
#define SERVICE_ABORTS_H

#include "fsm/partitions/move_list.h"
#include "service/write.h"

#define SVC_MOVES_PER_ENTRY 1000 /* that one request aborts */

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
/* Abort an owner's move with a command that every release applies. */
void svc_aborts_add_legacy(const struct fsm_move *m, struct entry_builder *b);

#endif /* SERVICE_ABORTS_H */
