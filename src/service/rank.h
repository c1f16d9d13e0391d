/* The order in which an overloaded server admits requests. Every queue and limit that requests compete for uses it.
 * Thread: the HTTP thread that owns the struct svc. */
#ifndef SERVICE_RANK_H
#define SERVICE_RANK_H

#include "service/service.h"

enum svc_rank {
	SVC_RANK_ORDINARY,
	SVC_RANK_MEMBER, /* whatever else a broker or worker needs in order to serve and to fail over */
	SVC_RANK_URGENT, /* probes, heartbeats and brokers' registrations */
	SVC_RANK_COUNT,
};

/* Sets `is_of_member` and `watching_member`. Call it once the caller is authenticated and the parameters are read. */
void svc_rank_identify(struct svc *s, struct svc_request *rq);
enum svc_rank svc_rank_of(const struct svc_request *rq);
/* Is this value of X-Veena-Session a member's current session? It identifies a request whose body is still arriving. */
bool svc_rank_is_session(struct svc *s, struct str header);

/* A member's write overtakes the writes that wait for the log, as a heartbeat does. So that the unapplied part of the
 * log stays bounded, these writes share one allowance, and a write that finds it used up waits with the others. */
bool svc_rank_may_overtake(const struct svc_task *t);
/* Takes the proposal's share of that allowance. False: it must wait with the others. */
bool svc_rank_take_allowance(struct svc_task *t, const struct node_proposal *p);
void svc_rank_return_allowance(struct svc_task *t); /* does nothing if the task holds none */

#endif /* SERVICE_RANK_H */
