/* The read path: consistency, authorization, then the handler in one transaction. */
#ifndef SERVICE_READS_H
#define SERVICE_READS_H

#include "service/task.h"

void svc_read_answer(struct svc *s, const struct svc_request *rq, struct svc_answer *a); /* does not wait */
void svc_read_start(struct svc_task *t);    /* waits for min_index or a quorum first */
void svc_read_in_steps(struct svc_task *t); /* see OP_STEPS */
/* Check that this node has a replica, as fresh as the request demands. False: `a` holds the error. */
bool svc_may_read_replica(struct svc *s, const struct svc_request *rq, struct svc_answer *a);
/* True if the request names this cluster or none. */
bool svc_names_this_cluster(struct svc *s, const struct svc_request *rq);
/* True if it names another one. A broker's writes may name a predecessor; confirmations and watches may not. */
bool svc_names_other_cluster(struct svc *s, const struct svc_request *rq);

#endif /* SERVICE_READS_H */
