/* What the policy endpoints share with each other and with the status. */
#ifndef SERVICE_POLICIES_POLICIES_H
#define SERVICE_POLICIES_POLICIES_H

#include "service/task.h"

/* Look up the kind in the path. False: `a` holds the 404. */
bool svc_policy_kind(const struct svc_request *rq, enum policy_kind *out, struct svc_answer *a);
int svc_put_pauses(struct svc *s, struct store_txn *txn,
                   struct json_writer *w); /* the active pauses, as array elements */
/* Reduce the view in a decision to what the client accepts; see view_format.h. */
void svc_decision_restrict(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct buf *body);

#endif /* SERVICE_POLICIES_POLICIES_H */
