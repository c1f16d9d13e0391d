/* Detect that the cluster is behind a broker, and tell brokers about a recovery hold. */
#ifndef SERVICE_MEMBERS_ROLLBACK_H
#define SERVICE_MEMBERS_ROLLBACK_H

#include "service/write.h"

/* If the request's seen_index is past the state that was last read, add the command that records a rollback. */
void svc_rollback_build(struct svc *s, const struct svc_request *rq, struct str member, struct entry_builder *b);
/* The same for a read, in an entry that no request waits for. */
void svc_rollback_propose(struct svc *s, const struct svc_request *rq, struct str member);
/* Write the fields `recovery` and `rolled_back` of a response to a broker. */
void svc_put_recovery_terms(struct store_txn *txn, struct str member, struct json_writer *w);

#endif /* SERVICE_MEMBERS_ROLLBACK_H */
