/* Readers, and how the apply thread takes their transactions away.
 *
 *   IDLE --fsm_read--> IN_USE --fsm_read_end--> IDLE
 *   IDLE --readers_take_all--> TAKEN --readers_give_back--> IDLE
 *   IDLE --park_all--> PARKED --readers_give_back--> IDLE     a parked reader waits instead of failing
 *
 * A transaction that is reset still holds a slot of the file's reader table, so the file cannot be closed under it.
 * Since transactions are not tied to a thread, the apply thread ends them itself whenever their readers are between two
 * turns; nobody sleeping need be woken. The state is the hand-over: acquire when taking, release when giving.
 */
#include "fsm/reader.h"

#include <assert.h>
#include <time.h>

#include "base/clock.h"
#include "fsm/fsm_internal.h"

enum { IDLE, IN_USE, TAKEN, PARKED };

#define PARK_SLEEP_NS 200000
#define PARK_TRIES 100

/* Starts a turn, waiting out the switch to a compacted file. Returns false while a snapshot is being installed. */
static bool enter(struct fsm_reader *r)
{
	for (;;) {
		uint32_t seen = IDLE;
		if (!atomic_load_explicit(&r->fsm->parking, memory_order_relaxed)) {
			if (atomic_compare_exchange_strong(&r->state, &seen, IN_USE))
				return true;
			if (seen != PARKED)
				return false;
		}
		nanosleep(&(struct timespec){ .tv_nsec = PARK_SLEEP_NS }, NULL);
	}
}

void fsm_reader_init(struct fsm_reader *r, struct fsm *f)
{
	*r = (struct fsm_reader){ .fsm = f };
	pthread_mutex_lock(&f->readers_lock);
	r->next = f->readers;
	f->readers = r;
	pthread_mutex_unlock(&f->readers_lock);
}

void fsm_reader_fini(struct fsm_reader *r)
{
	struct fsm *f = r->fsm;
	if (!f)
		return;
	fsm_read_end(r);
	pthread_mutex_lock(&f->readers_lock); /* not while another file is put in place */
	struct fsm_reader **at = &f->readers;
	while (*at != r)
		at = &(*at)->next;
	*at = r->next;
	pthread_mutex_unlock(&f->readers_lock);
	store_abort(r->txn);
	fsm_members_unref(r->members);
	*r = (struct fsm_reader){ 0 };
}

/* Drops what belongs to the file that was there before; only r's thread or the one that has taken it. */
static void let_go(struct fsm_reader *r)
{
	store_abort(r->txn);
	r->txn = NULL;
	fsm_members_unref(r->members);
	r->members = NULL;
}

static int renew(struct fsm_reader *r, struct err *e)
{
	int rc;
	if (r->txn)
		rc = store_renew_read(r->txn, e);
	else
		rc = store_begin_read(r->fsm->store, &r->txn, e);
	if (rc)
		return rc;
	store_verify_reads(r->txn, r->verifies);
	rc = fsm_get_index(r->txn, &r->index);
	if (rc)
		return fsm_txn_err(r->txn, rc, e);
	r->generation = atomic_load(&r->fsm->generation);
	atomic_store(&r->since_ms, clock_mono_ms());
	return 0;
}

int fsm_read(struct fsm_reader *r, struct store_txn **txn, struct err *e)
{
	int rc = 0;
	if (atomic_load_explicit(&r->state, memory_order_relaxed) == IN_USE) {
		if (atomic_load(&r->fsm->applied) > r->index) {
			store_reset_read(r->txn);
			rc = renew(r, e);
		}
	} else {
		if (!enter(r))
			return err_set(e, ERR_BUSY, "a snapshot is being installed");
		if (atomic_load(&r->fsm->closed))
			rc = err_set(e, ERR_CLOSED, "no database is open");
		else
			rc = renew(r, e);
	}
	if (rc) {
		let_go(r);
		fsm_read_end(r);
		return rc;
	}
	*txn = r->txn;
	return 0;
}

void fsm_read_end(struct fsm_reader *r)
{
	if (atomic_load_explicit(&r->state, memory_order_relaxed) != IN_USE)
		return;
	if (r->txn)
		store_reset_read(r->txn);
	atomic_store(&r->since_ms, 0);
	atomic_store(&r->state, IDLE);
}

bool fsm_reader_verify(struct fsm_reader *r, bool on)
{
	const bool was = r->verifies;
	r->verifies = on;
	if (atomic_load_explicit(&r->state, memory_order_relaxed) == IN_USE)
		store_verify_reads(r->txn, on);
	return was;
}

void fsm_read_pause(struct fsm_reader *r)
{
	assert(atomic_load_explicit(&r->state, memory_order_relaxed) == IN_USE);
	atomic_store(&r->state, IDLE);
}

int fsm_read_resume(struct fsm_reader *r, struct store_txn **txn)
{
	if (!enter(r))
		return ERR_BUSY;
	if (!r->txn) {
		fsm_read_end(r);
		return ERR_BUSY;
	}
	*txn = r->txn;
	return 0;
}

uint64_t fsm_generation(const struct fsm *f)
{
	return atomic_load(&f->generation);
}

uint64_t fsm_oldest_read_ms(struct fsm *f, uint64_t now_ms)
{
	uint64_t since = store_copy_since_ms(f->store);
	pthread_mutex_lock(&f->readers_lock);
	for (struct fsm_reader *r = f->readers; r; r = r->next) {
		const uint64_t s = atomic_load(&r->since_ms);
		if (s && (!since || s < since))
			since = s;
	}
	pthread_mutex_unlock(&f->readers_lock);
	return since && now_ms > since ? now_ms - since : 0;
}

/* ---- the apply thread's side ---- */

#define TAKE_TRIES 2000 /* of a millisecond each; a turn is far shorter */
#define HOLD_TRIES 200  /* of those, during which no new turn starts */

/* A busy reader starts each turn right after the last, so looking for the gap between them is not enough. */
static bool take(struct fsm_reader *r)
{
	bool is_taken = false;
	for (int i = 0; i < TAKE_TRIES && !is_taken; i++) {
		uint32_t idle = IDLE;
		is_taken = atomic_compare_exchange_strong(&r->state, &idle, TAKEN);
		atomic_store(&r->fsm->parking, !is_taken && i < HOLD_TRIES);
		if (!is_taken)
			nanosleep(&(struct timespec){ .tv_nsec = 1000000 }, NULL);
	}
	return is_taken;
}

/* Leaves readers_lock held until readers_give_back, so that no reader comes or goes meanwhile. A copy or a sync may
 * take long, so it is waited for first, while reads go on. */
int readers_take_all(struct fsm *f, struct err *e)
{
	store_claim(f->store);
	pthread_mutex_lock(&f->readers_lock);
	for (struct fsm_reader *r = f->readers; r; r = r->next) {
		if (!take(r)) {
			readers_give_back(f);
			return err_set(e, ERR_BUSY, "a reader did not release its transaction within 2 s");
		}
		let_go(r);
	}
	return 0;
}

void readers_give_back(struct fsm *f)
{
	for (struct fsm_reader *r = f->readers; r; r = r->next) {
		const uint32_t state = atomic_load(&r->state);
		if (state == TAKEN || state == PARKED)
			atomic_store(&r->state, IDLE);
	}
	atomic_store(&f->parking, false);
	pthread_mutex_unlock(&f->readers_lock);
	store_release(f->store);
}

/* Gives up quickly, because new reads wait meanwhile. A paused reader keeps its transaction unless `evicts`. */
static bool park_all(struct fsm *f, bool evicts)
{
	int tries = PARK_TRIES;
	atomic_store(&f->parking, true);
	for (struct fsm_reader *r = f->readers; r; r = r->next) {
		for (uint32_t idle = IDLE; !atomic_compare_exchange_strong(&r->state, &idle, PARKED); idle = IDLE) {
			if (--tries == 0)
				return false;
			nanosleep(&(struct timespec){ .tv_nsec = PARK_SLEEP_NS }, NULL);
		}
		if (!evicts && atomic_load(&r->since_ms) != 0)
			return false;
		atomic_store(&r->since_ms, 0);
		let_go(r);
	}
	return true;
}

int fsm_switch_to_copy(struct fsm *f, struct store_copy *copy, bool evicts, struct err *e)
{
	int rc = store_compact_catch_up(copy, e);
	if (rc)
		return rc;
	if (!store_try_claim(f->store))
		return err_set(e, ERR_BUSY, "a snapshot or a sync is using the database");
	pthread_mutex_lock(&f->readers_lock);
	rc = park_all(f, evicts) ? store_compact_switch(copy, e)
	                         : err_set(e, ERR_BUSY, "a long read is using the database");
	if (!store_is_open(f->store))
		atomic_store(&f->closed, ERR_CLOSED);
	readers_give_back(f);
	return rc;
}
