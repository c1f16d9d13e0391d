/* Bound the work that an HTTP thread does between two polls of its sockets, so that heartbeats never wait for bulk
 * requests. Once a turn has used its time, further steps wait in a queue. Urgent requests never wait, and
 * those of members leave the queue first; see rank.h.
 * Thread: the HTTP thread that owns the struct svc. */
#ifndef SERVICE_BACKLOG_H
#define SERVICE_BACKLOG_H

#include "service/task.h"

/* May the next step of this request run now? */
bool svc_backlog_admits(struct svc *s, const struct svc_request *rq);
/* Call t->resume(t, why) in a later turn. A task that has already begun goes before those that have not. */
void svc_backlog_add(struct svc_task *t, enum svc_wake why, bool has_begun);
void svc_backlog_turn(struct svc *s);

/* Tell the controller for how long a broker's reports wait here, in the queue or later, so that it is not blamed for
 * that time. `is_postponed`: they were refused, and will be sent again. A second departure does nothing. */
void svc_note_arrival(struct svc_task *t);
void svc_note_departure(struct svc_task *t, bool is_postponed);

#endif /* SERVICE_BACKLOG_H */
