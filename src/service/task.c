/* Tasks and what they wait for: an applied index, the node's answer, a name, the placer. */
#include <assert.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "service/backlog.h"
#include "service/rank.h"
#include "service/task.h"

#define ARENA_KEEP (16u << 10) /* a task that used more gives its memory back */

struct svc_task *svc_task_new(struct svc *s)
{
	if (s->free_count == 0)
		return NULL;
	uint32_t slot = s->free_slots[--s->free_count];
	struct svc_task *t = s->slots[slot];

	if (!t) {
		t = mem_zalloc(sizeof(*t));
		t->svc = s;
		t->slot = slot;
		s->slots[slot] = t;
	}
	t->generation++;
	t->state = SVC_TASK_RUNNING;
	t->done = NULL;
	t->reached = NULL;
	t->resume = NULL;
	t->write = NULL;
	t->data = NULL;
	t->target = STR_LIT("");
	t->change = STR_LIT("");
	s->outstanding++;
	return t;
}

struct svc_task *svc_task_begin(struct svc *s, const struct svc_request *rq, svc_done done, void *arg)
{
	struct svc_task *t = svc_task_new(s);

	if (!t)
		return NULL;
	t->rq = *rq;
	t->done = done;
	t->arg = arg;
	t->since_ns = clock_mono_ns();
	svc_note_arrival(t);
	return t;
}

static struct svc_task **list_of(const struct svc_task *t)
{
	return t->state == SVC_TASK_APPLIED || t->state == SVC_TASK_NAME ? &t->svc->waiting : &t->svc->expecting;
}

static void unlink_waiting(struct svc_task *t)
{
	struct svc_task **list = list_of(t);

	if (!t->prev && !t->next && *list != t)
		return;
	*(t->prev ? &t->prev->next : list) = t->next;
	if (t->next)
		t->next->prev = t->prev;
	t->prev = t->next = NULL;
}

static void note_deadline(const struct svc_task *t)
{
	struct svc *s = t->svc;

	if (list_of(t) == &s->expecting && t->deadline_ms < s->expecting_due_ms)
		s->expecting_due_ms = t->deadline_ms;
}

static void link_until(struct svc_task *t, enum svc_task_state state, uint64_t deadline_ms)
{
	t->state = state;
	t->deadline_ms = deadline_ms;
	t->prev = NULL;
	t->next = *list_of(t);
	if (t->next)
		t->next->prev = t;
	*list_of(t) = t;
	note_deadline(t);
}

static void link_waiting(struct svc_task *t, enum svc_task_state state, uint64_t timeout_ms)
{
	assert(t->state == SVC_TASK_RUNNING);
	link_until(t, state, clock_mono_ms() + timeout_ms);
}

static void resume(struct svc_task *t, enum svc_wake why)
{
	unlink_waiting(t);
	/* Only a task with `done` has a request. The others wait for an index or a login, which costs little. */
	if (t->done && !svc_backlog_admits(t->svc, &t->rq)) {
		svc_backlog_add(t, why, true);
		return;
	}
	t->state = SVC_TASK_RUNNING;
	t->resume(t, why);
}

/* The slot stays taken while a completion is owed to it. */
void svc_task_release(struct svc_task *t)
{
	struct svc *s = t->svc;

	unlink_waiting(t);
	svc_note_departure(t, false);
	if (t->cleanup)
		t->cleanup(t);
	t->cleanup = NULL;
	t->write = NULL;
	t->data = NULL;
	t->warnings = NULL; /* They are in the arena. */
	if (t->arena.used > ARENA_KEEP)
		arena_fini(&t->arena);
	else
		arena_reset(&t->arena);
	s->outstanding--;
	if (t->owed) {
		t->state = SVC_TASK_ABANDONED;
		return;
	}
	t->state = SVC_TASK_FREE;
	s->free_slots[s->free_count++] = t->slot;
}

void svc_task_answer(struct svc_task *t, struct svc_answer *a)
{
	svc_done done = t->done;
	void *arg = t->arg;

	svc_note_departure(t, a->status == 503);
	svc_task_release(t);
	done(arg, a);
	buf_fini(&a->body);
}

struct node_reply_to svc_task_reply_to(const struct svc_task *t)
{
	return (struct node_reply_to){ .queue = t->svc->completions, .slot = t->slot, .generation = t->generation };
}

/* ---- beginning to wait ---- */

void svc_task_wait_applied(struct svc_task *t, raft_index index, uint64_t timeout_ms)
{
	t->want = index;
	if (svc_applied_index(t->svc) >= index) {
		t->resume(t, SVC_WAKE_REACHED);
		return;
	}
	link_waiting(t, SVC_TASK_APPLIED, timeout_ms);
}

void svc_task_wait_member(struct svc_task *t, struct str member, uint64_t timeout_ms)
{
	struct svc *s = t->svc;

	t->member_wait =
	    (struct svc_member_wait){ .task = t, .member = member, .deadline_ms = clock_mono_ms() + timeout_ms };
	if (svc_member_waits_add(&s->member_waits, &t->member_wait, fsm_reader_index(&s->reader)))
		t->state = SVC_TASK_MEMBER;
	else
		svc_task_wait_applied(t, s->member_waits.index, timeout_ms);
}

void svc_task_wait_read(struct svc_task *t, uint64_t timeout_ms)
{
	if (!node_ask_read(t->svc->shared->node, svc_task_reply_to(t))) {
		t->completion = (struct node_completion){ .code = ERR_FULL };
		t->resume(t, SVC_WAKE_COMPLETED);
		return;
	}
	t->owed = true;
	link_waiting(t, SVC_TASK_READ, timeout_ms);
}

static uint64_t name_holder(const struct svc_task *t)
{
	return ((uint64_t)t->svc->number << 32 | t->slot) + 1;
}

static bool take_name(struct svc_task *t)
{
	return svc_name_try_lock(&t->svc->shared->names, t->stripe, name_holder(t), t->svc->number);
}

void svc_task_wait_name(struct svc_task *t, struct str name, uint64_t timeout_ms)
{
	t->stripe = svc_name_stripe(name);
	t->holds_name = take_name(t);
	if (t->holds_name) {
		t->resume(t, SVC_WAKE_REACHED);
		return;
	}
	link_waiting(t, SVC_TASK_NAME, timeout_ms);
}

void svc_task_unlock_name(struct svc_task *t)
{
	struct svc_shared *sh = t->svc->shared;

	if (!t->holds_name)
		return;
	t->holds_name = false;
	svc_name_unlock(&sh->names, t->stripe, name_holder(t), sh->wakes, (uint32_t)sh->thread_count);
}

bool svc_task_prepare_ask(struct svc_task *t, struct node_reply_to *reply)
{
	struct svc *s = t->svc;

	t->asked_seq = ++s->asked_seq;
	*reply = (struct node_reply_to){ .queue = s->asked, .slot = t->slot, .generation = t->asked_seq };
	return s->asked_out < s->slot_count;
}

void svc_task_wait_asked(struct svc_task *t, uint64_t timeout_ms)
{
	t->svc->asked_out++;
	link_waiting(t, SVC_TASK_ASKED, timeout_ms);
}

void svc_task_expect(struct svc_task *t)
{
	t->owed = true;
}

void svc_task_wait_expected(struct svc_task *t, uint64_t timeout_ms)
{
	assert(t->owed);
	link_waiting(t, SVC_TASK_EXPECTING, timeout_ms);
}

void svc_task_complete(const struct svc_task *t, int code)
{
	const struct node_reply_to to = svc_task_reply_to(t);
	const struct node_completion c = { .slot = to.slot, .generation = to.generation, .code = code };
	const bool put = queue_put(to.queue, &c);

	assert(put); /* a slot for each task */
}

void svc_task_wait_proposal(struct svc_task *t)
{
	assert(t->state == SVC_TASK_RUNNING);
	t->owed = true;
	t->state = SVC_TASK_PROPOSED;
}

/* ---- ending to wait ---- */

static void take_completions(struct svc *s)
{
	struct node_completion c;

	while (queue_take(s->completions, &c)) {
		assert(c.slot < s->slot_count && s->slots[c.slot]);
		struct svc_task *t = s->slots[c.slot];

		assert(t->owed && t->generation == c.generation);
		t->owed = false;
		svc_rank_return_allowance(t);
		if (t->state == SVC_TASK_ABANDONED) {
			t->state = SVC_TASK_FREE;
			s->free_slots[s->free_count++] = t->slot;
		} else if (t->state == SVC_TASK_READ || t->state == SVC_TASK_EXPECTING ||
		           t->state == SVC_TASK_PROPOSED) {
			t->completion = c;
			resume(t, SVC_WAKE_COMPLETED);
		}
	}
}

static void take_asked(struct svc *s)
{
	struct node_completion c;

	while (queue_take(s->asked, &c)) {
		assert(c.slot < s->slot_count && s->slots[c.slot] && s->asked_out > 0);
		struct svc_task *t = s->slots[c.slot];

		s->asked_out--;
		/* An older question's answer, for which nobody waited so long, is passed over. */
		if (t->state == SVC_TASK_ASKED && t->asked_seq == c.generation)
			resume(t, SVC_WAKE_REACHED);
	}
}

/* Newest first in the list, oldest first in what is done: a name goes to who waited longest. */
static void take_waiting(struct svc *s, struct svc_task *t, uint64_t now_ms)
{
	raft_index applied = svc_applied_index(s);

	while (t && t->next)
		t = t->next;
	while (t) {
		struct svc_task *prev = t->prev;

		if (t->state == SVC_TASK_APPLIED && applied >= t->want) {
			resume(t, SVC_WAKE_REACHED);
		} else if (t->state == SVC_TASK_NAME && take_name(t)) {
			t->holds_name = true;
			resume(t, SVC_WAKE_REACHED);
		} else if (now_ms >= t->deadline_ms) {
			resume(t, SVC_WAKE_TIMEOUT);
		} else {
			note_deadline(t);
		}
		t = prev;
	}
}

/* A change is listed a moment before it can be read, so the task goes on to wait for its index. */
static void end_member_wait(struct svc_task *t, raft_index index)
{
	t->want = index;
	link_until(t, SVC_TASK_APPLIED, t->member_wait.deadline_ms);
}

void svc_tasks_turn(struct svc *s, uint64_t now_ms)
{
	take_completions(s);
	take_asked(s);
	svc_member_waits_turn(&s->member_waits, now_ms, end_member_wait);
	take_waiting(s, s->waiting, now_ms);
	if (now_ms >= s->expecting_due_ms) {
		s->expecting_due_ms = UINT64_MAX;
		take_waiting(s, s->expecting, now_ms);
	}
	svc_backlog_turn(s);
}

/* What changed between the turn and now is seen once more before the thread sleeps, after its wish to be woken stands.
 */
bool svc_tasks_prepare_sleep(struct svc *s, uint64_t *next_ms)
{
	raft_index want = s->follow ? s->follow + 1 : 0;
	bool work = !queue_is_empty(s->completions) || !queue_is_empty(s->asked) || svc_has_backlog(s);
	const struct svc_member_wait *member_wait = TAILQ_FIRST(&s->member_waits.by_deadline);

	s->backlog.turn_ends_ns = 0;
	if (member_wait && (want == 0 || s->member_waits.index < want))
		want = s->member_waits.index + 1;
	if (member_wait && member_wait->deadline_ms < *next_ms)
		*next_ms = member_wait->deadline_ms;
	if (s->expecting && s->expecting_due_ms < *next_ms)
		*next_ms = s->expecting_due_ms;
	for (const struct svc_task *t = s->waiting; t; t = t->next) {
		if (t->state == SVC_TASK_NAME && svc_name_is_free(&s->shared->names, t->stripe))
			work = true;
		if (t->state == SVC_TASK_APPLIED && (want == 0 || t->want < want))
			want = t->want;
		if (t->deadline_ms < *next_ms)
			*next_ms = t->deadline_ms;
	}
	atomic_store(&s->watcher.want, want);
	return !work && (want == 0 || svc_applied_index(s) < want);
}

/* ---- the node, as operations see it ---- */

const struct node_status *svc_node_status(struct svc *s, uint64_t *version)
{
	uint64_t now = node_status_version(s->shared->node);

	if (s->status_version != now + 1) {
		node_get_status(s->shared->node, &s->status);
		s->status_version = now + 1;
	}
	if (version)
		*version = s->status_version - 1;
	return &s->status;
}

raft_index svc_applied_index(const struct svc *s)
{
	return fsm_applied_index(s->shared->fsm);
}

void svc_note_stage(struct svc *s, enum svc_op op, enum svc_stage stage, uint64_t ns)
{
	/* Heartbeats are most of all writes and wait on purpose, so they would hide the latency of the others. */
	if (op == SVC_MEMBER_HEARTBEAT || op == SVC_WORKER_HEARTBEAT)
		return;
	prom_observe(&s->stages[stage], ns);
}

int64_t svc_setting(const struct svc_shared *sh, enum fsm_setting s)
{
	return fsm_setting_value(sh->fsm, s, sh->flags[s]);
}

struct member_timing svc_member_timing(const struct svc_shared *sh)
{
	return member_timing_of(svc_setting(sh, FSM_SETTING_MEMBER_HEARTBEAT_MS),
	                        svc_setting(sh, FSM_SETTING_FAILOVER_AFTER_S),
	                        svc_setting(sh, FSM_SETTING_DEAD_AFTER_S));
}
