#include "service/member_waits.h"

#include "fsm/fsm.h"

void svc_member_waits_init(struct svc_member_waits *waits, const struct fsm *fsm)
{
	*waits = (struct svc_member_waits){ .fsm = fsm };
	TAILQ_INIT(&waits->by_deadline);
}

void svc_member_waits_fini(struct svc_member_waits *waits)
{
	fsm_changes_leave(&waits->pos);
}

static struct svc_member_wait_slot *slot_of(struct svc_member_waits *waits, struct str member)
{
	return &waits->by_member[fsm_hash(member) % SVC_MEMBER_WAIT_SLOTS];
}

/* A new wait nearly always has the latest deadline, so the search starts at the end. */
static void insert_by_deadline(struct svc_member_wait_queue *queue, struct svc_member_wait *wait)
{
	struct svc_member_wait *earlier = TAILQ_LAST(queue, svc_member_wait_queue);

	while (earlier && earlier->deadline_ms > wait->deadline_ms)
		earlier = TAILQ_PREV(earlier, svc_member_wait_queue, by_deadline);
	if (earlier)
		TAILQ_INSERT_AFTER(queue, earlier, wait, by_deadline);
	else
		TAILQ_INSERT_HEAD(queue, wait, by_deadline);
}

bool svc_member_waits_add(struct svc_member_waits *waits, struct svc_member_wait *wait, raft_index read_index)
{
	struct svc_member_wait_slot *slot = slot_of(waits, wait->member);

	if (!waits->pos.chunk)
		waits->index = fsm_changes_end(waits->fsm, &waits->pos);
	if (read_index < waits->index)
		return false;
	LIST_INSERT_HEAD(slot, wait, by_member);
	insert_by_deadline(&waits->by_deadline, wait);
	return true;
}

static struct svc_task *remove_wait(struct svc_member_waits *waits, struct svc_member_wait *wait)
{
	LIST_REMOVE(wait, by_member);
	TAILQ_REMOVE(&waits->by_deadline, wait, by_deadline);
	return wait->task;
}

static void end_waits_for(struct svc_member_waits *waits, const struct fsm_change *change, svc_member_wait_end *end)
{
	struct svc_member_wait *next;

	for (struct svc_member_wait *wait = LIST_FIRST(slot_of(waits, change->key)); wait; wait = next) {
		next = LIST_NEXT(wait, by_member);
		if (str_eq(wait->member, change->key))
			end(remove_wait(waits, wait), change->index);
	}
}

static void follow_changes(struct svc_member_waits *waits, svc_member_wait_end *end)
{
	const raft_index applied = fsm_applied_index(waits->fsm);
	struct fsm_change change;
	int rc;

	while ((rc = fsm_changes_next(waits->fsm, &waits->pos, &change)) == 0) {
		waits->index = change.index;
		if (change.domain == FSM_DOMAIN_MEMBERS || change.domain == FSM_DOMAIN_ROUTING)
			end_waits_for(waits, &change, end);
	}
	if (applied > waits->index)
		waits->index = applied;
	/* The changes are unknown, as after the installation of a snapshot, so any member may have changed. */
	while (rc == ERR_NOTFOUND && !TAILQ_EMPTY(&waits->by_deadline))
		end(remove_wait(waits, TAILQ_FIRST(&waits->by_deadline)), applied);
}

void svc_member_waits_turn(struct svc_member_waits *waits, uint64_t now_ms, svc_member_wait_end *end)
{
	struct svc_member_wait *first;

	if (!waits->pos.chunk)
		return;
	follow_changes(waits, end);
	while ((first = TAILQ_FIRST(&waits->by_deadline)) != NULL && now_ms >= first->deadline_ms)
		end(remove_wait(waits, first), UINT64_MAX);
	if (!first)
		fsm_changes_leave(&waits->pos);
}
