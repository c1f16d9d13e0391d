/* Online compaction. Reads and writes continue during the copy, and wait only for the switch to the new file.
 *
 * A crash at any step is safe. The copy has a temporary name until it is complete and synced, and store_replace is
 * atomic. Older snapshots and the log are deleted only up to a snapshot that was read back in full. */
#include "node/node_internal.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/mem.h"
#include "base/pages.h"

#define POLL_MS 20
#define SWITCH_RETRY_MS 250
#define SWITCH_ATTEMPTS 160
#define PATIENT_ATTEMPTS 40 /* after these, the initial state of a slow watch ends with `compacted` */
#define SPARSE_MIN_BYTES (32u << 20)
#define SPARSE_WAIT_MS 300000    /* pages that are reused sooner are not worth returning */
#define WRITEBACK_MS 30000       /* how often Linux writes a dirty page by default */
#define QUIET_WRITES_MAX 100     /* in one writeback period, apart from heartbeats */
#define COMMIT_BYTES (32u << 10) /* about what the smallest commit dirties */
#define WASTE_MIN_BYTES (512u << 10)
#define LOW_RETRY_MS 60000
#define LOW_RETRY_MIN_MS 1000

static enum node_compaction_step step_of(const struct node_compaction *c)
{
	return (enum node_compaction_step)atomic_load(&c->step);
}

bool node_compaction_is_running(const struct node *n)
{
	return step_of(&n->compaction) != COMPACTION_IDLE;
}

static void go_to(struct node *n, enum node_compaction_step step, struct wake *thread)
{
	atomic_store(&n->compaction.step, step);
	wake_signal(thread);
}

/* ---- pool ---- */

static bool is_intact(const struct node *n, const struct snapfile *f)
{
	char path[SNAPFILE_PATH_MAX];
	struct snapfile_info info;
	struct err e = { 0 };
	snapfile_path(n->o.data_dir, f->index, f->term, path);
	if (snapfile_read_named(n->o.data_dir, f->index, f->term, &info, &e) == 0 &&
	    snapfile_verify(path, &info, &e) == 0)
		return true;
	log_error("snapshot.damaged", "reason=\"%s\"", e.msg);
	return false;
}

static void run_job(struct job *j)
{
	struct node_compaction *c = CONTAINER_OF(j, struct node_compaction, job);
	struct node *n = c->node;
	if (step_of(c) == COMPACTION_VERIFY) {
		c->newest.verified = is_intact(n, &c->newest);
		go_to(n, COMPACTION_TRIM, &n->wake);
	} else if (step_of(c) == COMPACTION_COPY) {
		c->status = node_check_copy_space(n, &c->why);
		if (c->status == 0)
			c->status = store_compact_copy(c->copy, &c->why);
		go_to(n, COMPACTION_SWITCH, &n->apply_wake);
	} else {
		store_compact_free(c->copy);
		c->copy = NULL;
		go_to(n, COMPACTION_SNAPSHOT, &n->wake);
	}
}

static void submit(struct node *n, enum node_compaction_step step)
{
	struct node_compaction *c = &n->compaction;
	c->node = n;
	c->job.run = run_job;
	atomic_store(&c->step, step);
	pool_submit(n->pool, &c->job);
}

/* ---- apply thread ---- */

/* Returns false if readers are in the way and the switch should be tried again. */
static bool try_switch(struct node *n)
{
	struct node_compaction *c = &n->compaction;
	if (clock_mono_ms() < c->next_switch_ms)
		return false;
	/* Fewer writes are not worth ending a watch. */
	const bool evicts = c->is_needed && c->switch_attempts >= PATIENT_ATTEMPTS;
	const int rc = n->apply.stopped ? err_set(&c->why, ERR_STOPPED, "this node stopped applying")
	                                : fsm_switch_to_copy(n->fsm, c->copy, evicts, &c->why);
	if (rc == ERR_BUSY && ++c->switch_attempts < SWITCH_ATTEMPTS) {
		c->next_switch_ms = clock_mono_ms() + SWITCH_RETRY_MS;
		return false;
	}
	if (!store_is_open(fsm_store(n->fsm)))
		node_found_damage(n, "compaction", c->why.msg);
	c->status = rc;
	return true;
}

void node_compaction_apply_turn(struct node *n)
{
	struct node_compaction *c = &n->compaction;
	const enum node_compaction_step step = step_of(c);
	if (step == COMPACTION_BEGIN) {
		char path[SNAPFILE_PATH_MAX];
		node_snapshot_temp(n, path);
		c->copy = store_compact_begin(fsm_store(n->fsm), path);
		c->switch_attempts = 0;
		submit(n, COMPACTION_COPY);
	} else if (step == COMPACTION_SWITCH && (c->status != 0 || try_switch(n))) {
		store_compact_stop(fsm_store(n->fsm), "it has ended");
		submit(n, COMPACTION_RELEASE);
	}
}

/* ---- consensus thread ---- */

static uint64_t unused_bytes(const struct store_space *space)
{
	return space->file_bytes > space->used_bytes ? space->file_bytes - space->used_bytes : 0;
}

/* Returns what free pages cost in a writeback period with this many entries. Commits need a few of them, which a
 * compaction would not save. They are therefore ignored while they cost less than the log, with a page per entry. */
static uint64_t estimate_waste(const struct store_space *space, uint64_t entries)
{
	const uint64_t bytes = MIN(unused_bytes(space), entries * COMMIT_BYTES);
	return bytes < WASTE_MIN_BYTES || bytes < entries * PAGES_BYTES ? 0 : bytes;
}

/* LMDB reuses its oldest free pages first. Heartbeats therefore dirty all the pages that an earlier burst of writes has
 * freed, and the kernel writes them back twice a minute. Once that has cost as much as a compaction, the server
 * compacts. A busy server would need the pages again at once, so many writes start the count again. */
static bool heartbeats_waste_writes(struct node *n, const struct store_space *space)
{
	struct node_waste *w = &n->compaction.waste;
	const bool is_busy = n->sync.writes - w->writes > QUIET_WRITES_MAX;
	if (!is_busy && n->now < w->period_end_ms)
		return false;
	const uint64_t bytes =
	    is_busy || w->period_end_ms == 0 ? 0 : estimate_waste(space, n->applied_told - w->applied);
	*w = (struct node_waste){ .period_end_ms = n->now + WRITEBACK_MS,
		                  .applied = n->applied_told,
		                  .writes = n->sync.writes,
		                  .bytes = bytes ? w->bytes + bytes : 0 };
	return w->bytes > space->used_bytes;
}

static bool is_due(struct node *n, const struct store_space *space)
{
	struct node_compaction *c = &n->compaction;
	if (n->room.shown.low) {
		const bool has_shrunk = space->used_bytes < c->before.used_bytes / 4 * 3;
		return c->ended_ms == 0 || (n->applied_told > c->begun_index &&
		                            n->now >= c->ended_ms + (has_shrunk ? LOW_RETRY_MIN_MS : LOW_RETRY_MS));
	}
	if (unused_bytes(space) < SPARSE_MIN_BYTES || unused_bytes(space) < space->used_bytes)
		c->sparse_since_ms = 0;
	else if (c->sparse_since_ms == 0)
		c->sparse_since_ms = n->now;
	return c->sparse_since_ms != 0 && n->now >= c->sparse_since_ms + SPARSE_WAIT_MS;
}

static void begin_if_due(struct node *n)
{
	struct node_compaction *c = &n->compaction;
	struct store_space space;
	store_get_space(fsm_store(n->fsm), &space);
	node_replies_take(&c->waiting, c->requests);
	const bool is_requested = c->waiting.count > 0;
	if (n->applied_told == 0) {
		node_replies_answer(&c->waiting, ERR_NOTFOUND, 0, 0);
		return;
	}
	const bool is_wasteful = heartbeats_waste_writes(n, &space);
	c->is_needed = is_requested || is_due(n, &space);
	if (!c->is_needed && !is_wasteful)
		return;
	c->trims = is_requested || n->room.shown.low;
	c->rewrites = is_requested || is_wasteful || unused_bytes(&space) > space.used_bytes / 4;
	c->before = space;
	c->begun_index = n->applied_told;
	c->begun_ms = n->now;
	c->status = 0;
	const struct snapfile *newest = snapfiles_good(&n->snap.files, 0);
	c->newest = c->trims && newest ? *newest : (struct snapfile){ 0 };
	if (c->newest.index > 0)
		submit(n, COMPACTION_VERIFY);
	else
		go_to(n, COMPACTION_TRIM, &n->wake);
}

static void trim_before_copy(struct node *n)
{
	struct node_compaction *c = &n->compaction;
	struct snapfile *checked = snapfiles_find(&n->snap.files, c->newest.index, c->newest.term);
	if (checked) {
		checked->verified = c->newest.verified;
		checked->damaged = !c->newest.verified;
		c->newest.index = 0;
	}
	if (n->snap.take.running || (c->trims && !node_snapshot_trim(n)))
		return;
	c->snapshot_failures = n->snap.shown.failures;
	if (c->rewrites)
		go_to(n, COMPACTION_BEGIN, &n->apply_wake);
	else
		go_to(n, COMPACTION_SNAPSHOT, &n->wake);
}

static void finish(struct node *n, int status, const struct err *why)
{
	struct node_compaction *c = &n->compaction;
	struct store_space space;
	store_get_space(fsm_store(n->fsm), &space);
	if (status == 0)
		log_info("compaction.done", "bytes_before=%" PRIu64 " bytes=%" PRIu64 " ms=%" PRIu64,
		         c->before.file_bytes, space.file_bytes, n->now - c->begun_ms);
	else
		log_warn("compaction.failed", "reason=\"%s\"", why->msg);
	node_replies_answer(&c->waiting, status, n->snap.shown.index, c->before.file_bytes);
	c->ended_ms = n->now;
	c->sparse_since_ms = 0;
	c->waste = (struct node_waste){ 0 };
	n->room.next_ms = n->now;
	go_to(n, COMPACTION_IDLE, &n->wake);
}

static void snapshot_and_finish(struct node *n)
{
	struct node_compaction *c = &n->compaction;
	const struct snapfile *newest = snapfiles_good(&n->snap.files, 0);
	if (n->snap.take.running)
		return;
	/* A snapshot's read transaction creates free pages again, so none follows if only they were the reason. */
	if (c->status != 0 || !(c->is_needed || c->trims)) {
		finish(n, c->status, &c->why);
	} else if (newest && newest->index >= c->begun_index) {
		if (!c->trims || node_snapshot_trim(n))
			finish(n, 0, &c->why);
	} else if (n->snap.shown.failures != c->snapshot_failures) {
		finish(n, n->snap.take.status, &n->snap.take.why);
	} else {
		node_snapshot_want(n);
	}
}

uint64_t node_compaction_turn(struct node *n)
{
	switch (step_of(&n->compaction)) {
	case COMPACTION_IDLE: begin_if_due(n); break;
	case COMPACTION_TRIM: trim_before_copy(n); break;
	case COMPACTION_SWITCH: wake_signal(&n->apply_wake); break; /* that thread has no timer for its retries */
	case COMPACTION_SNAPSHOT: snapshot_and_finish(n); break;
	case COMPACTION_VERIFY:
	case COMPACTION_BEGIN:
	case COMPACTION_COPY:
	case COMPACTION_RELEASE: break;
	}
	return node_compaction_is_running(n) || !queue_is_empty(n->compaction.requests) ? n->now + POLL_MS : UINT64_MAX;
}

void node_compaction_refuse(struct node *n, int code)
{
	node_replies_take(&n->compaction.waiting, n->compaction.requests);
	node_replies_answer(&n->compaction.waiting, code, 0, 0);
}

void node_compaction_discard(struct node *n)
{
	if (n->fsm)
		store_compact_stop(fsm_store(n->fsm), "the node is stopping");
	store_compact_free(n->compaction.copy);
}

/* ---- any thread ---- */

bool node_ask_compaction(struct node *n, struct node_reply_to reply)
{
	return queue_put(n->compaction.requests, &reply);
}
