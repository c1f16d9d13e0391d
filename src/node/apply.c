/* The apply thread: applies committed entries to fsm.mdb, and returns the results to their proposers.
 *
 * It collects the entries from the consensus thread into a batch, applies it, and only then completes the proposals and
 * wakes the watchers. The consensus thread reads the applied index and the servers' reports in its next turn.
 *
 * After a disk error, the batch is retried for 30 s, with a delay that doubles from 100 ms to 5 s, and the thread can
 * still be stopped. After that, or at once for an entry type that this build does not know, the node stops applying.
 * The entry does not count as applied, so a restart tries it again. Proposals in flight end with "outcome unknown",
 * because their entries are committed and other nodes will apply them.
 */
#include "node/node_internal.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "fsm/changes/changes.h"
#include "fsm/members/bare_servers.h"
#include "fsm/recovery/recovery.h"

#define RETRY_FIRST_MS 100
#define RETRY_LONGEST_MS 5000
#define RETRY_TOTAL_MS 30000
#define OLD_READER_MS 50  /* a reader older than this keeps pages alive ... */
#define PACED_COMMIT_MS 2 /* ... so commits are spaced, else the file grows manyfold */
#define SYNC_EVERY_MS 10000
#define IDLE_SYNC_EVERY_MS 30000 /* when only heartbeats were applied; the kernel writes pages back as often */
/* Consensus learns in its next turn what was applied, at the latest after this. Nothing there is in a hurry for it:
 * clients are answered by apply, and raft hands out far ahead. To be woken for each transaction cost it a quarter of
 * its turns. */
#define APPLIED_LOOK_MS 5
#define AFTER_HEARTBEAT_BYTES (16u << 10) /* A heartbeat's response waits for no more of later entries than this. */

/* ---- consensus thread ---- */

void node_apply_hand_out(struct node *n, const struct entry *committed, size_t count)
{
	struct node_apply_batch *b = mem_alloc(sizeof(*b) + count * sizeof(b->items[0]));
	b->next = NULL;
	b->committed = n->view.commit_index;
	b->count = count;
	for (size_t i = 0; i < count; i++) {
		b->items[i] = (struct node_apply_item){ .entry = committed[i] };
		entry_ref(&committed[i]);
		node_pending_take(n, &b->items[i]);
		b->items[i].is_heartbeat = node_entry_is_heartbeat(&committed[i]);
		if (b->items[i].is_heartbeat) {
			n->heartbeats.entries++;
			n->heartbeats.bytes += committed[i].len;
		} else {
			n->sync.last_write = committed[i].index;
			n->sync.writes++;
		}
	}
	const bool put = queue_put(n->apply_in, &b);
	assert(put); /* raft hands out at most as many entries as there are slots */
}

void node_apply_drain(struct node *n)
{
	/* An image that was just put in place holds more than raft has handed out, until raft is told of it. */
	const raft_index held = fsm_applied_index(n->fsm);
	const raft_index applied = held < n->view.handed_index ? held : n->view.handed_index;
	if (applied > n->applied_told) {
		n->applied_told = applied;
		raft_applied(n->raft, applied);
	}
	node_gate_take_reports(n);
	if (atomic_load_explicit(&n->apply_failed, memory_order_acquire))
		node_mark_stopped(n, n->apply_reason);
	if (atomic_load_explicit(&n->sync_failed, memory_order_acquire))
		node_mark_stopped(n, n->sync_reason);
}

uint64_t node_in_flight(const struct node *n)
{
	const raft_index applied = fsm_applied_index(n->fsm);
	return n->view.last_index > applied ? n->view.last_index - applied : 0;
}

/* Whoever syncs: the pool, or with --sync fsm each commit. Never both. */
static void lose_sync(struct node *n, const struct err *e)
{
	snprintf(n->sync_reason, sizeof(n->sync_reason), "fsm.mdb: %.200s", e->msg);
	atomic_store_explicit(&n->sync_failed, true, memory_order_release);
	log_error("metastore: stopped, fsm.mdb could not be synced",
	          "reason=\"%s\" remedy=\"fix the disk and restart; the database is then rebuilt\"", e->msg);
}

static void run_sync_job(struct job *j)
{
	struct node_sync_job *s = CONTAINER_OF(j, struct node_sync_job, job);
	struct node *n = s->node;
	struct err e = { 0 };
	if (store_sync(fsm_store(n->fsm), &e) != 0)
		lose_sync(n, &e);
	atomic_store_explicit(&s->busy, false, memory_order_release);
	wake_signal(&n->wake);
}

static uint64_t next_sync_ms(const struct node_sync_job *s)
{
	return s->next_ms + (s->last_write > s->last_applied ? 0 : IDLE_SYNC_EVERY_MS - SYNC_EVERY_MS);
}

/* Not for safety, which is the log's: only who syncs is told of pages that the disk did not take, and the last sync, at
 * a stop, is a short one. The first write after a pause is synced at once. Oftener it would write the same pages again
 * and again, and the log's syncs wait behind them: each second, one write in a hundred took three times as long. */
static void sync_in_turn(struct node *n)
{
	struct node_sync_job *s = &n->sync;
	if (n->o.sync_fsm || n->now < next_sync_ms(s) || n->applied_told == s->last_applied ||
	    atomic_load_explicit(&s->busy, memory_order_acquire))
		return;
	s->next_ms = n->now + SYNC_EVERY_MS;
	s->last_applied = n->applied_told;
	s->node = n;
	s->job.run = run_sync_job;
	atomic_store_explicit(&s->busy, true, memory_order_relaxed);
	pool_submit(n->pool, &s->job);
}

uint64_t node_apply_timers(struct node *n)
{
	uint64_t next = n->view.handed_index > n->applied_told ? n->now + APPLIED_LOOK_MS : UINT64_MAX;
	const uint64_t due = atomic_load_explicit(&n->apply_due_ms, memory_order_acquire);
	if (due != 0 && due <= n->now)
		wake_signal(&n->apply_wake);
	else if (due != 0)
		next = due;
	sync_in_turn(n);
	if (!n->o.sync_fsm && n->applied_told != n->sync.last_applied && next_sync_ms(&n->sync) > n->now)
		next = node_sooner(next, next_sync_ms(&n->sync));
	return next;
}

/* ---- apply thread: what the servers report ---- */

static int report_cmp(struct str a, const char *b)
{
	return str_cmp(a, str_of(b));
}

/* Does the row say what the options say? An operator's cordon is not this server's word and stays as it is. What its
 * policy files are stands among the tags and changes while it runs. */
static bool is_own_extra_set(const struct node *n, const struct fsm_member *m, bool yields, uint64_t *policies)
{
	struct arena a = { 0 };
	struct str_map stored;
	bool same = node_tags_parse(m->tags, &a, &stored, NULL) == 0;
	size_t at = 0;
	*policies = 0;
	for (size_t i = 0; same && i < stored.count; i++) {
		if (str_is(stored.items[i].key, NODE_POLICIES_TAG) && hex64_parse(stored.items[i].value, policies))
			continue;
		same = at < n->tags.count && str_eq(stored.items[i].key, n->tags.items[at].key) &&
		       str_eq(stored.items[i].value, n->tags.items[at].value);
		at++;
	}
	arena_fini(&a);
	return same && at == n->tags.count && m->offers == (n->o.own_partitions && !yields);
}

static struct node_reports *make_reports(const struct node *n, struct store_txn *txn, const struct fsm_members *members)
{
	struct node_reports *r = mem_zalloc(sizeof(*r) + members->count * sizeof(r->rows[0]));
	r->room = members->count;
	r->predecessor_count = fsm_list_predecessors(txn, r->predecessors, NODE_PREDECESSORS_MAX);
	r->yields = n->o.yields_to_brokers && fsm_has_broker(members); /* for a server that has no row yet */
	for (size_t i = 0; i < members->count; i++) {
		const struct fsm_member *m = &members->rows[i];
		/* Imported with an address between servers: it was a server of another cluster, and may be one here. */
		const bool imported = m->kind != FSM_KIND_SERVER && m->cluster_addr.len > 0;
		const bool broker = m->kind != FSM_KIND_SERVER && !imported;
		if (!broker && report_cmp(m->id, n->o.id) == 0) {
			r->own_row = true;
			r->yields = n->o.yields_to_brokers && fsm_server_lacks_broker(members, m);
			r->has_broker = fsm_has_registered_broker(members);
			r->vacates = n->o.vacates && r->yields && r->has_broker && fsm_server_can_vacate(txn, m->id);
			r->own_extra_set = is_own_extra_set(n, m, r->yields, &r->policies) && !imported;
		}
		if (imported || m->id.len > RAFT_NAME_MAX)
			continue;
		struct node_report *row = broker ? &r->rows[r->room - ++r->broker_count] : &r->rows[r->count++];
		memcpy(row->name, m->id.p, m->id.len);
		row->name[m->id.len] = '\0';
		if (broker)
			continue;
		snprintf(row->build, sizeof(row->build), STR_FMT, STR_ARG(m->build));
		row->entry_types = m->entry_types ? m->entry_types : COMMAND_LEGACY_MAX;
		row->row = !m->alive ? NODE_ROW_DEAD : m->draining ? NODE_ROW_DRAINING : NODE_ROW_ALIVE;
	}
	return r;
}

static int send_reports(struct node *n, struct err *e)
{
	struct node_apply_side *a = &n->apply;
	const uint64_t version = fsm_non_worker_version(n->fsm);
	if (version == a->members_seen)
		return 0;
	struct store_txn *txn;
	const struct fsm_members *members;
	int rc = fsm_read(&a->reader, &txn, e);
	if (rc == 0)
		rc = fsm_reader_non_workers(&a->reader, &members, e);
	if (rc == 0) {
		mem_free(
		    atomic_exchange_explicit(&n->new_reports, make_reports(n, txn, members), memory_order_acq_rel));
		fsm_members_unref(members);
		a->members_seen = version;
		wake_signal(&n->wake);
	}
	fsm_read_end(&a->reader);
	return rc;
}

int node_apply_open(struct node *n, struct err *e)
{
	n->apply.members_seen = UINT64_MAX; /* no version is: report even if there are no members */
	fsm_reader_init(&n->apply.reader, n->fsm);
	return send_reports(n, e);
}

/* ---- apply thread: the turn ---- */

static void want_turn_at(struct node *n, uint64_t ms)
{
	atomic_store_explicit(&n->apply_due_ms, ms, memory_order_release);
	if (ms != 0)
		wake_signal(&n->wake); /* its deadline moves */
}

static void take_queued(struct node *n)
{
	struct node_apply_side *a = &n->apply;
	struct node_apply_batch *b;
	while (queue_take(n->apply_in, &b)) {
		b->next = NULL;
		fsm_expect(n->fsm, b->committed);
		if (a->last)
			a->last->next = b;
		else
			a->first = b;
		a->last = b;
	}
}

static size_t gather(struct node_apply_side *a)
{
	size_t count = 0;
	size_t bytes = 0;
	size_t limit = FSM_BATCH_BYTES_MAX;
	size_t at = a->done;
	for (const struct node_apply_batch *b = a->first; b; b = b->next, at = 0) {
		for (; at < b->count; at++) {
			const struct entry *e = &b->items[at].entry;
			if (count == FSM_BATCH_ENTRIES_MAX || (count > 0 && bytes + e->len > limit))
				return count;
			a->entries[count++] = *e;
			bytes += e->len;
			if (b->items[at].is_heartbeat && b->items[at].reply.queue)
				limit = node_sooner(limit, bytes + AFTER_HEARTBEAT_BYTES);
		}
	}
	return count;
}

/* Drops the first item. With `result` NULL nobody knows what becomes of it. */
static void finish_one(struct node_apply_side *a, const struct fsm_result *result)
{
	struct node_apply_batch *b = a->first;
	struct node_apply_item *it = &b->items[a->done];
	for (size_t i = 0; i <= it->other_count; i++)
		node_answer(i == 0 ? &it->reply : &it->others[i - 1], result ? result->refusal : ERR_CLOSED,
		            it->entry.index, result ? result->command : 0);
	mem_free(it->others);
	entry_unref(&it->entry);
	if (++a->done < b->count)
		return;
	a->first = b->next;
	if (!a->first)
		a->last = NULL;
	a->done = 0;
	mem_free(b);
}

static void wake_watchers(struct node *n, raft_index applied)
{
	for (size_t i = 0; i < n->watcher_count; i++) {
		struct node_watcher *w = n->watchers[i];
		raft_index want = atomic_load(&w->want);
		if (want != 0 && want <= applied && atomic_compare_exchange_strong(&w->want, &want, 0))
			wake_signal(w->wake);
	}
}

static void stop_applying(struct node *n, const struct err *e)
{
	struct node_apply_side *a = &n->apply;
	const struct entry *failed = &a->first->items[a->done].entry;
	a->stopped = true;
	snprintf(n->apply_reason, sizeof(n->apply_reason), "index %" PRIu64 ": %.200s", failed->index, e->msg);
	log_error("metastore: stopped applying raft entries",
	          "index=%" PRIu64 " type=%u build=%s reason=\"%s\" remedy=\"%s\"", failed->index,
	          failed->kind == ENTRY_COMMAND ? entry_max_type(failed->data, failed->len) : 0, n->o.build, e->msg,
	          e->code == ERR_VERSION ? "start the release the cluster runs" : "fix the disk and restart");
	atomic_store_explicit(&n->apply_failed, true, memory_order_release);
	want_turn_at(n, 0); /* what is in hand is answered by the next turn, which finds the thread stopped */
	wake_signal(&n->wake);
}

/* A sync that failed, or damage that was found, is final: no entry goes into that file any more. Who found it has said
 * so, but for a commit that syncs itself. */
static void give_up_file(struct node *n, const struct err *e)
{
	n->apply.stopped = true;
	if (n->o.sync_fsm && !atomic_load_explicit(&n->scrub.taken, memory_order_acquire))
		lose_sync(n, e);
	want_turn_at(n, 0);
	wake_signal(&n->wake);
}

/* Says when to try again, or stops. */
static void apply_failed(struct node *n, const struct err *e, uint64_t now)
{
	struct node_apply_side *a = &n->apply;
	const raft_index index = a->first->items[a->done].entry.index;
	if (store_has_lost_sync(fsm_store(n->fsm))) {
		give_up_file(n, e);
		return;
	}
	if (e->code != ERR_IO && e->code != ERR_FULL) {
		/* If a damaged row is the cause, every start with this file would stop at the same entry. */
		if (e->code != ERR_VERSION)
			(void)store_distrust(fsm_store(n->fsm), &(struct err){ 0 });
		stop_applying(n, e);
		return;
	}
	atomic_fetch_add_explicit(&n->apply_errors, 1, memory_order_relaxed);
	atomic_store_explicit(&n->apply_stalled, true, memory_order_relaxed);
	if (a->retry_delay_ms == 0) {
		a->failing_since_ms = now;
		a->retry_delay_ms = RETRY_FIRST_MS;
		log_warn("metastore: could not write raft entry; retrying", "index=%" PRIu64 " error=\"%s\"", index,
		         e->msg);
	} else {
		a->retry_delay_ms = node_sooner(2 * a->retry_delay_ms, RETRY_LONGEST_MS);
	}
	if (now + a->retry_delay_ms > a->failing_since_ms + RETRY_TOTAL_MS) {
		stop_applying(n, e);
		return;
	}
	want_turn_at(n, now + a->retry_delay_ms);
}

static void apply_succeeded(struct node *n, uint64_t now)
{
	struct node_apply_side *a = &n->apply;
	if (a->retry_delay_ms != 0)
		log_info("metastore: raft entry written after retrying", "index=%" PRIu64 " after_ms=%" PRIu64,
		         fsm_applied_index(n->fsm), now - a->failing_since_ms);
	a->retry_delay_ms = 0;
	atomic_store_explicit(&n->apply_stalled, false, memory_order_relaxed);
	want_turn_at(n, 0);
}

/* Is it too early for a commit? Then a turn at the right time is asked for. */
static bool must_wait(struct node *n, uint64_t now)
{
	const uint64_t due = atomic_load_explicit(&n->apply_due_ms, memory_order_relaxed);
	if (n->apply.retry_delay_ms != 0 && now < due)
		return true;
	const uint64_t paced = n->apply.last_commit_ms + PACED_COMMIT_MS;
	if (now >= paced || fsm_oldest_read_ms(n->fsm, now) <= OLD_READER_MS)
		return false;
	if (due != paced)
		want_turn_at(n, paced);
	return true;
}

/* Every node consumes it and none does anything: nothing depends on it, but somebody wrote it. */
static void note_undecodable(struct node *n, const struct entry *e)
{
	atomic_fetch_add_explicit(&n->undecodable, 1, memory_order_relaxed);
	log_error("metastore: raft entry does not decode; consumed without effect",
	          "index=%" PRIu64 " term=%" PRIu64 " bytes=%" PRIu32 " remedy=\"report it\"", e->index, e->term,
	          e->len);
}

static void tell_applied(struct node *n, raft_index applied)
{
	struct err e;
	wake_watchers(n, applied);
	if (send_reports(n, &e) != 0) /* the next batch tries again: its version is still unseen */
		log_warn("apply.members_unread", "error=\"%s\"", e.msg);
}

/* After a commit that broke the store. It may have come through all the same: then its entries are not applied again,
 * and what became of each is not known any more. */
static int mend(struct node *n, struct err *e)
{
	struct node_apply_side *a = &n->apply;
	const int rc = fsm_mend(n->fsm, e);
	if (rc != 0)
		return rc == ERR_FULL ? rc : ERR_IO; /* whatever it was: tried again */
	while (a->first && a->first->items[a->done].entry.index <= fsm_applied_index(n->fsm))
		finish_one(a, NULL);
	tell_applied(n, fsm_applied_index(n->fsm));
	return 0;
}

/* One try, mended at once if it broke the store, so that reads go on meanwhile. The entries are one transaction: all of
 * them came through or none, and then the results are those of the failed try. */
static int try_apply(struct node *n, size_t count, struct err *e)
{
	struct node_apply_side *a = &n->apply;
	struct err again = { 0 };
	const uint64_t from = clock_mono_ns();
	const int rc = fsm_apply(n->fsm, a->entries, count, a->results, e);
	prom_observe(&n->stages.apply, clock_mono_ns() - from);
	if (rc == 0 || !store_is_broken(fsm_store(n->fsm)))
		return rc;
	if (fsm_mend(n->fsm, &again) != 0) {
		log_warn("apply.not_mended", "error=\"%s\"", again.msg);
		return rc;
	}
	return fsm_applied_index(n->fsm) >= a->entries[count - 1].index ? 0 : rc;
}

static void apply_some(struct node *n, uint64_t now)
{
	struct node_apply_side *a = &n->apply;
	struct err e = { 0 };
	int rc = store_is_broken(fsm_store(n->fsm)) ? mend(n, &e) : 0;
	if (rc != 0) {
		e.code = rc;
		apply_failed(n, &e, now);
		return;
	}
	const size_t count = gather(a);
	rc = count > 0 ? try_apply(n, count, &e) : 0;
	const raft_index applied = fsm_applied_index(n->fsm);
	a->last_commit_ms = now;
	size_t finished = 0;
	wake_gather();
	while (finished < count && a->entries[finished].index <= applied) {
		if (a->results[finished].refusal == FSM_UNDECODABLE)
			note_undecodable(n, &a->entries[finished]);
		finish_one(a, &a->results[finished++]);
	}
	if (finished > 0)
		tell_applied(n, applied);
	wake_release();
	if (rc == 0) {
		assert(finished == count);
		apply_succeeded(n, now);
	} else {
		assert(finished < count);
		e.code = rc;
		apply_failed(n, &e, now);
	}
}

/* Another file takes fsm.mdb's place once everything handed out before it is applied: whoever proposed any of that
 * gets an answer. */
static bool switch_file(struct node *n)
{
	if (!node_install_may_switch(n))
		return false;
	if (n->apply.stopped) {
		node_install_refuse(n);
		return true;
	}
	const uint64_t again_ms = node_install_switch(n, clock_mono_ms());
	if (again_ms != 0) {
		if (atomic_load_explicit(&n->apply_due_ms, memory_order_relaxed) != again_ms)
			want_turn_at(n, again_ms);
		return false;
	}
	want_turn_at(n, 0);
	if (store_is_open(fsm_store(n->fsm)))
		tell_applied(n, fsm_applied_index(n->fsm));
	return true;
}

bool node_apply_turn(struct node *n)
{
	struct node_apply_side *a = &n->apply;
	node_compaction_apply_turn(n);
	take_queued(n);
	if (!a->first)
		return switch_file(n);
	if (a->stopped) {
		while (a->first)
			finish_one(a, NULL);
		return true;
	}
	const uint64_t now = clock_mono_ms();
	if (must_wait(n, now))
		return false;
	apply_some(n, now);
	return true;
}

void node_apply_discard(struct node *n)
{
	struct node_apply_side *a = &n->apply;
	take_queued(n);
	while (a->first) {
		a->first->items[a->done].reply.queue = NULL; /* whoever waited has ended before the node */
		a->first->items[a->done].other_count = 0;
		finish_one(a, NULL);
	}
	fsm_reader_fini(&a->reader);
	mem_free(atomic_exchange(&n->new_reports, NULL));
}
