/* service/partitions/moves.h - show moves in flight. Thread: the HTTP thread's. */
#ifndef SERVICE_PARTITIONS_MOVES_H
#define SERVICE_PARTITIONS_MOVES_H

#include "fsm/partitions/move_list.h"
#include "service/aborts.h"

#define SVC_FORCE_AFTER_S 120 /* that a source must have been dead before a move is completed without it */

/* Only the leader has any reports. */
struct fsm_move_status svc_move_status(struct svc *s, struct store_txn *txn, const struct fsm_move *m);
/* For how many seconds the owner has failed to release the shard for this move. 0 until that is move_stall_s. */
uint64_t svc_handover_stuck_s(struct svc *s, struct store_txn *txn, struct str topic, uint32_t partition,
                              raft_index move_id);
/* The same for a shard that a stop or a restart has recalled. */
uint64_t svc_recall_stuck_s(struct svc *s, struct store_txn *txn, struct str topic, uint32_t partition);
struct fsm_outdated_shard;
/* The same for a shard that must stop because its topic has grown. */
uint64_t svc_growth_stuck_s(struct svc *s, const struct fsm_outdated_shard *shard);
/* Write a move as an array element, without its progress if `txn` is NULL. `detail` adds its cause, and the remedy of a
 * block. */
void svc_put_move(struct json_writer *w, struct svc *s, struct store_txn *txn, const struct fsm_move *m,
                  const struct fsm_members *members, bool detail);

#endif /* SERVICE_PARTITIONS_MOVES_H */
