/* service/aborts.h - abort moves as part of another write. Thread: the HTTP thread's. */
#ifndef SERVICE_ABORTS_H
#define SERVICE_ABORTS_H

#include "fsm/partitions/move_list.h"
#include "service/write.h"

#define SVC_MOVES_PER_ENTRY 1000 /* that one request aborts */

typedef bool svc_move_filter(struct svc_task *t, struct store_txn *txn, const struct fsm_move *m);

/* False for a new replica that the partition may depend on. Its abort would change nothing. */
svc_move_filter svc_move_is_abortable;

/* For `check`: add the aborts of up to SVC_MOVES_PER_ENTRY moves to the entry, and list those moves in `aborted`. */
enum svc_verdict svc_aborts_add(struct svc_task *t, struct store_txn *txn, svc_move_filter *filter,
                                struct fsm_moves *aborted, struct svc_answer *a, int *rc);

/* Add the prediction "aborts" for these moves, unless there are none. */
void svc_aborts_predict(struct svc_task *t, struct store_txn *txn, const struct fsm_moves *aborted);

#endif /* SERVICE_ABORTS_H */
