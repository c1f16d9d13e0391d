/* Tell an operator how to resolve a refused registration. */
#ifndef SERVICE_MEMBERS_REFUSAL_ADVICE_H
#define SERVICE_MEMBERS_REFUSAL_ADVICE_H

#include "service/write.h"

/* A refusal must name the command with this macro, so that the advice can add the member's id to it. */
#define SVC_ADMIT_PREFIX "`veena members admit"
#define SVC_ADMIT_COMMAND SVC_ADMIT_PREFIX "`"

/* Returns the cause, the error code and the next step, in the arena. `cluster` is the one that the request has named,
 * or empty. */
const char *svc_refusal_advise(const struct svc_answer *a, const char *member, bool is_worker, const char *cluster,
                               struct arena *arena);

#endif /* SERVICE_MEMBERS_REFUSAL_ADVICE_H */
