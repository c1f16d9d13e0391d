/* Show the moves that wait. Only the Raft leader knows them. Thread: the HTTP thread's. */
#ifndef SERVICE_PARTITIONS_QUEUE_H
#define SERVICE_PARTITIONS_QUEUE_H

#include "service/hooks.h"
#include "service/partitions/moves.h"

/* Why the queue is unknown. */
struct svc_queue_gap {
	const char *code;
	const char *message;
};

/* Returns NULL if it has filled `out`, in the request's arena. `topic` is as for svc_control_queue. */
const struct svc_queue_gap *svc_read_queue(struct svc *s, struct store_txn *txn, struct str topic,
                                           struct svc_queue *out);
/* Writes the field "queue". */
void svc_put_queue(struct json_writer *w, struct svc *s, struct store_txn *txn);
/* Returns a clause that names the rule, with one of its partitions and its own reason as an example. */
const char *svc_describe_hold(const struct move_hold *hold, struct arena *arena);

#endif /* SERVICE_PARTITIONS_QUEUE_H */
