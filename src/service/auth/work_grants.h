/* service/auth/work_grants.h - the part of a worker's names and patterns that its user may work on.
 *
 * Ownership: strings are borrowed from the arguments.   Thread: any.
 */
#ifndef SERVICE_AUTH_WORK_GRANTS_H
#define SERVICE_AUTH_WORK_GRANTS_H

#include "model/workers.h"
#include "service/auth/permissions.h"

/* Appends the permitted part to `list`, and returns the name or pattern that is refused, if any. At a registration, a
 * pattern of which nothing is left is probably a mistake. Later, its last tenant may just have been removed. */
struct str work_grants_narrow(const struct rights *rights, struct str_list wanted, bool is_registered,
                              struct buf *list);
/* Splits a worker's stored list at its commas. */
struct str_list work_grants_split(struct str topics, struct str items[static WORKER_TOPICS_MAX]);
/* May a worker go on that has registered with this list? */
bool work_grants_suffice(const struct rights *rights, struct str topics);

#endif /* SERVICE_AUTH_WORK_GRANTS_H */
