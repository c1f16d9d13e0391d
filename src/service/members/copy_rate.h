/* service/members/copy_rate.h - the limit on the bytes per second that a broker receives for moves.
 *
 * The setting max_copy_rate is in the log. A rate from a rule of the rebalance is in the Raft leader's memory. A broker
 * learns its limit from the response to each heartbeat, and paces its own copies. */
#ifndef SERVICE_MEMBERS_COPY_RATE_H
#define SERVICE_MEMBERS_COPY_RATE_H

#include "service/write.h"

/* Writes the field `max_copy_rate` if the member has a limit. Only the Raft leader knows it. */
void svc_put_copy_rate(const struct svc *s, struct store_txn *txn, struct str member, struct json_writer *w);
/* Warns of the members that can receive a move, and have not declared the feature `copy_rate`. */
void svc_warn_of_ignored_copy_rate(struct svc_task *t, const struct fsm_members *members);

#endif /* SERVICE_MEMBERS_COPY_RATE_H */
