/* Parse X-Veena-Session, which is ID:SESSION. */
#ifndef SERVICE_SESSION_HEADER_H
#define SERVICE_SESSION_HEADER_H

#include "service/task.h"

/* The member that X-Veena-Session names. Its `p` is NULL without that header. */
struct str svc_session_member(const struct svc_task *t);
/* The session in that header, or empty unless it is well formed and names this member. */
struct str svc_presented_session(const struct svc_task *t, struct str id);
struct str svc_session_header_member(struct str header); /* the ID of a header's value */

#endif /* SERVICE_SESSION_HEADER_H */
