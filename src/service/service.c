#include "service/service.h"

#include <assert.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "fsm/partitions/progress.h"
#include "fsm/reports/reports.h"
#include "service/auth/auth.h"
#include "service/backlog.h"
#include "service/idem.h"
#include "service/reads.h"
#include "service/remotes/remotes.h"
#include "service/users/root_user.h"

#define SCRATCH_KEEP (256u << 10) /* an answer's buffer that grew beyond this is given back */

struct svc_shared *svc_shared_new(const struct svc_shared_options *o)
{
	struct svc_shared *sh = mem_zalloc(sizeof(*sh));

	sh->node = o->node;
	sh->fsm = node_fsm(o->node);
	sh->data_dir = o->data_dir;
	sh->build = o->build ? o->build : "unknown";
	sh->max_entry_type = o->max_entry_type;
	for (int i = 0; i < FSM_SETTING_COUNT; i++)
		sh->flags[i] = o->flags ? o->flags[i] : fsm_settings[i].value;
	sh->started_ms = clock_mono_ms();
	sh->admin_password = o->admin_password;
	sh->http_tls = o->http_tls;
	sh->cluster_tls = o->cluster_tls;
	sh->find_shortage = o->find_shortage;
	sh->transport = o->transport;
	sh->secrets = o->secrets;
	sh->remote_rules = o->remotes;
	sh->remote_limiter = svc_remote_limiter_new();
	sh->reports = fsm_reports(sh->fsm);
	sh->leos = fsm_progress_new();
	sh->idem = svc_idem_new();
	sh->pool = o->pool;
	bcrypt_queue_init(&sh->bcrypt, o->pool);
	if (o->auth)
		sh->auth = auth_new(&sh->bcrypt, o->admin_recovery);
	return sh;
}

struct fsm_progress *svc_shared_log_ends(struct svc_shared *sh)
{
	return sh->leos;
}

struct fsm_reports *svc_shared_reports(struct svc_shared *sh)
{
	return sh->reports;
}

void svc_shared_free(struct svc_shared *sh)
{
	if (!sh)
		return;
	auth_free(sh->auth);
	svc_idem_free(sh->idem);
	fsm_progress_free(sh->leos);
	svc_remote_limiter_free(sh->remote_limiter);
	bcrypt_queue_fini(&sh->bcrypt);
	mem_free(sh);
}

struct svc *svc_new(struct svc_shared *sh, size_t slots, struct wake *wake)
{
	struct svc *s = mem_zalloc(sizeof(*s));

	assert(slots > 0 && slots < UINT32_MAX && sh->thread_count < SVC_THREADS_MAX);
	s->shared = sh;
	s->wake = wake;
	s->number = (uint32_t)sh->thread_count;
	s->slot_count = slots;
	s->slots = mem_zalloc(slots * sizeof(*s->slots));
	s->free_slots = mem_alloc(slots * sizeof(*s->free_slots));
	for (size_t i = 0; i < slots; i++)
		s->free_slots[s->free_count++] = (uint32_t)(slots - 1 - i);
	s->completions = queue_new(slots, sizeof(struct node_completion), wake);
	s->asked = queue_new(slots, sizeof(struct node_completion), wake);
	fsm_reader_init(&s->reader, sh->fsm);
	fsm_reader_verify(&s->reader, true);
	svc_member_waits_init(&s->member_waits, sh->fsm);
	if (sh->auth)
		s->known = auth_known_new(sh->auth);
	s->watcher.wake = wake;
	node_add_watcher(sh->node, &s->watcher);
	sh->wakes[sh->thread_count] = wake;
	sh->threads[sh->thread_count++] = s;
	return s;
}

void svc_free(struct svc *s)
{
	if (!s)
		return;
	for (size_t i = 0; i < s->slot_count; i++) {
		struct svc_task *t = s->slots[i];

		if (!t)
			continue;
		if (t->cleanup)
			t->cleanup(t);
		arena_fini(&t->arena);
		mem_free(t);
	}
	/* Whoever lets a name go from here on finds nobody to wake. */
	s->shared->wakes[s->number] = NULL;
	fsm_reader_fini(&s->reader);
	svc_member_waits_fini(&s->member_waits);
	auth_known_free(s->known);
	explicit_bzero(s->seed.password, sizeof(s->seed.password));
	queue_free(s->completions);
	queue_free(s->asked);
	buf_fini(&s->watched_topic.name);
	buf_fini(&s->watched_topic.record);
	buf_fini(&s->scratch);
	arena_fini(&s->arena);
	mem_free(s->slots);
	mem_free(s->free_slots);
	mem_free(s);
}

void svc_follow(struct svc *s, raft_index index)
{
	s->follow = index;
}

size_t svc_outstanding(const struct svc *s)
{
	return s->outstanding;
}

/* ---- what is answered at once ---- */

/* The scratch buffer is taken out while its answer is in use: what `done` starts next may answer at once too. */
static struct svc_answer begin_answer(struct svc *s)
{
	struct svc_answer a = { .body = s->scratch };

	s->scratch = (struct buf){ 0 };
	buf_clear(&a.body);
	return a;
}

static void end_answer(struct svc *s, struct svc_answer *a)
{
	if (s->scratch.cap == 0 && a->body.cap <= SCRATCH_KEEP)
		s->scratch = a->body;
	else
		buf_fini(&a->body);
}

static void fail_overloaded(struct svc *s, svc_done done, void *arg)
{
	struct svc_answer a = begin_answer(s);

	svc_fail_write(&a, 503, "overloaded", "none", 0, "too many requests are queued on this node; try again");
	done(arg, &a);
	end_answer(s, &a);
}

static void fail_other_cluster(struct svc *s, svc_done done, void *arg)
{
	struct svc_answer a = begin_answer(s);
	const uint64_t id = svc_node_status(s, NULL)->cluster_id;

	if (id == 0)
		svc_fail_write(&a, 503, "not_ready", "none", 0, "this node has not joined a cluster; try another node");
	else
		svc_fail(&a, 409, "other_cluster", "cluster",
		         "this is cluster %016llx, not the one in the request; keep the data and check the address",
		         (unsigned long long)id);
	done(arg, &a);
	end_answer(s, &a);
}

static void read_now(struct svc *s, const struct svc_request *rq, svc_done done, void *arg)
{
	struct svc_answer a = begin_answer(s);

	svc_read_answer(s, rq, &a);
	done(arg, &a);
	end_answer(s, &a);
}

/* ---- waiting for an index ---- */

static void on_reached(struct svc_task *t, enum svc_wake why)
{
	svc_reached reached = t->reached;
	void *arg = t->arg;

	svc_task_release(t);
	reached(arg, why == SVC_WAKE_REACHED);
}

uint64_t svc_lease_ms(const struct svc *s)
{
	return svc_member_timing(s->shared).lease_ms;
}

void svc_wait_index(struct svc *s, raft_index index, uint32_t timeout_ms, svc_reached done, void *arg)
{
	struct svc_task *t;

	if (svc_applied_index(s) >= index) {
		done(arg, true);
		return;
	}
	t = svc_task_new(s);
	if (!t) {
		done(arg, false);
		return;
	}
	t->reached = done;
	t->arg = arg;
	t->resume = on_reached;
	svc_task_wait_applied(t, index, timeout_ms);
}

/* ---- dispatch ---- */

static bool is_plain_read(const struct svc *s, const struct svc_request *rq)
{
	const struct svc_operation *op = &svc_ops[rq->op];

	return op->read && !(op->flags & (OP_CONFIRM | OP_STEPS)) && !rq->strong &&
	       rq->min_index <= svc_applied_index(s);
}

static void start_task(struct svc_task *t, enum svc_wake why)
{
	const struct svc_operation *op = &svc_ops[t->rq.op];

	(void)why;
	if (op->write)
		svc_write_start(t);
	else if (op->read || op->flags & OP_LOCAL)
		svc_read_start(t);
	else
		op->task(t);
}

void svc_run(struct svc *s, const struct svc_request *rq, svc_done done, void *arg)
{
	if (rq->cluster.p && svc_names_other_cluster(s, rq)) {
		fail_other_cluster(s, done, arg);
		return;
	}
	const bool admitted = svc_backlog_admits(s, rq);

	if (admitted && is_plain_read(s, rq)) {
		read_now(s, rq, done, arg);
		return;
	}
	struct svc_task *t = svc_task_begin(s, rq, done, arg);

	if (!t) {
		fail_overloaded(s, done, arg);
	} else if (admitted) {
		start_task(t, SVC_WAKE_REACHED);
	} else {
		t->resume = start_task;
		svc_backlog_add(t, SVC_WAKE_REACHED, false);
	}
}

void svc_turn(struct svc *s, uint64_t now_ms)
{
	svc_tasks_turn(s, now_ms);
	svc_root_user_turn(s, now_ms);
}

bool svc_prepare_sleep(struct svc *s, uint64_t *next_ms)
{
	fsm_read_end(&s->reader);
	svc_root_user_deadline(s, next_ms);
	return svc_tasks_prepare_sleep(s, next_ms);
}
