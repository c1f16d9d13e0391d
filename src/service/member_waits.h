/* Tasks that wait for a change of one member, such as the long polls of workers. There can be thousands, so an entry
 * wakes only those whose member it changes, and a turn of the thread visits no others.
 * Thread: the HTTP thread that owns the struct svc. */
#ifndef SERVICE_MEMBER_WAITS_H
#define SERVICE_MEMBER_WAITS_H

#include <sys/queue.h>

#include "fsm/changes/changes.h"

#define SVC_MEMBER_WAIT_SLOTS 1024

struct svc_task;

struct svc_member_wait {
	struct svc_task *task;
	struct str member;
	uint64_t deadline_ms; /* monotonic */
	LIST_ENTRY(svc_member_wait) by_member;
	TAILQ_ENTRY(svc_member_wait) by_deadline;
};

struct svc_member_waits {
	const struct fsm *fsm;
	LIST_HEAD(svc_member_wait_slot, svc_member_wait) by_member[SVC_MEMBER_WAIT_SLOTS];
	TAILQ_HEAD(svc_member_wait_queue, svc_member_wait) by_deadline; /* the earliest first */
	struct fsm_change_pos pos;                                      /* held only while a task waits */
	raft_index index;                                               /* The changes up to it are before `pos`. */
};

void svc_member_waits_init(struct svc_member_waits *waits, const struct fsm *fsm);
void svc_member_waits_fini(struct svc_member_waits *waits);

/* Adds a wait for the changes after `read_index`. Returns false if some of those have already passed. The caller must
 * then read the member again, once `waits->index` is applied. */
bool svc_member_waits_add(struct svc_member_waits *waits, struct svc_member_wait *wait, raft_index read_index);

/* `index` is that of the change, which may not be applied yet, or UINT64_MAX after the deadline. It must add no wait.
 */
typedef void svc_member_wait_end(struct svc_task *task, raft_index index);
/* Removes the waits whose member has changed or whose deadline has passed, and calls `end` for each. */
void svc_member_waits_turn(struct svc_member_waits *waits, uint64_t now_ms, svc_member_wait_end *end);

#endif /* SERVICE_MEMBER_WAITS_H */
