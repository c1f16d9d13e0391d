/* The conditions for removing a server, with or without a member record. */
#ifndef SERVICE_CLUSTER_FORGET_H
#define SERVICE_CLUSTER_FORGET_H

#include "service/task.h"

struct svc_refusal {
	int status;
	const char *code;
	char text[600];
};

/* Also sets change->voter. */
bool svc_forget_validate(struct svc_task *t, struct node_change *change, struct svc_refusal *why_not);
/* Also warns of the partitions that go out of service with the server. */
bool svc_check_server_removal(struct svc_task *t, struct svc_refusal *why_not);

#endif /* SERVICE_CLUSTER_FORGET_H */
