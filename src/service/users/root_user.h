/* Create the root user of a cluster that has no users. The service polls this on every turn. */
#ifndef SERVICE_USERS_ROOT_USER_H
#define SERVICE_USERS_ROOT_USER_H

#include "service/task.h"

void svc_root_user_turn(struct svc *s, uint64_t now_ms);
void svc_root_user_deadline(const struct svc *s, uint64_t *next_ms);

#endif /* SERVICE_USERS_ROOT_USER_H */
