/* Map an index to the leader's time at which it was applied, for the `since` of alarms and explanations.
 *
 * The table is in memory, and begins with the end of the log that a start loads. It gets a stamp at most every STEP_MS,
 * and an index without a stamp has the time of the one before it. A full table is thinned by age, so old times become
 * less exact, but recent ones stay exact however long the server has run. */
#include "fsm/fsm_internal.h"

#include "base/clock.h"

#define STEP_MS 250
#define AGE_DIVISOR 32                    /* Thinning makes a time early by at most this fraction of its age, */
#define SPAN_DIVISOR 1500                 /* and by at most this fraction of the time that the table covers. */
#define KEY_CLOCK STR_LIT("clock_offset") /* in x_state: u64, little-endian */

/* Drops each stamp whose neighbours are close enough to each other, so repeated thinning adds up to no larger error.
 * The limit by span keeps at most 3,000 stamps. The limit by age adds 45 for each doubling of the span, and fewer than
 * 1,000 in ten years. */
static void thin_by_age(struct fsm_times *t)
{
	const struct fsm_time newest = t->items[t->count - 1];
	const uint64_t gap_max_ms = (newest.time_ms - t->items[0].time_ms) / SPAN_DIVISOR;
	size_t kept = 1;
	for (size_t i = 1; i + 1 < t->count; i++) {
		const uint64_t next_ms = t->items[i + 1].time_ms;
		const uint64_t gap_ms = next_ms - t->items[kept - 1].time_ms;
		if (gap_ms > (newest.time_ms - next_ms) / AGE_DIVISOR || gap_ms > gap_max_ms)
			t->items[kept++] = t->items[i];
	}
	t->items[kept++] = newest;
	t->count = kept;
}

static void add_stamp(struct fsm_times *t, struct fsm_time stamp)
{
	if (t->count == FSM_TIMES_MAX)
		thin_by_age(t);
	if (t->count == FSM_TIMES_MAX)
		t->count--; /* Only stamps that span centuries leave nothing to thin. */
	t->items[t->count++] = stamp;
}

void times_note(struct fsm_times *t, raft_index index, uint64_t time_ms)
{
	if (time_ms == 0)
		return;
	pthread_mutex_lock(&t->lock);
	while (t->count > 0 && t->items[t->count - 1].time_ms > time_ms)
		t->count--; /* the clock was ahead and has been corrected */
	if (t->count == 0 || time_ms - t->items[t->count - 1].time_ms >= STEP_MS)
		add_stamp(t, (struct fsm_time){ index, time_ms });
	pthread_mutex_unlock(&t->lock);
}

void times_restart(struct fsm_times *t)
{
	pthread_mutex_lock(&t->lock);
	t->count = 0;
	pthread_mutex_unlock(&t->lock);
}

void fsm_set_time(struct fsm *f, raft_index index, uint64_t time_ms)
{
	times_note(&f->times, index, time_ms);
}

uint64_t fsm_time_of(struct fsm *f, raft_index index)
{
	struct fsm_times *t = &f->times;
	uint64_t found = 0;
	pthread_mutex_lock(&t->lock);
	for (size_t lo = 0, hi = t->count; lo < hi;) {
		const size_t mid = lo + (hi - lo) / 2;
		if (t->items[mid].index <= index) {
			found = t->items[mid].time_ms;
			lo = mid + 1;
		} else {
			hi = mid;
		}
	}
	pthread_mutex_unlock(&t->lock);
	return found;
}

/* ---- steady time ----
 *
 * Entry timestamps follow the leader's wall clock, and the leader announces each jump with a clock step (node/clock.c).
 * Steady time is the timestamp minus the sum of all steps. Until the first step the two are equal. */

int fsm_get_clock_offset(struct store_txn *txn, uint64_t *out)
{
	struct str row;
	*out = 0;
	const int rc = store_get(txn, STORE_X_STATE, KEY_CLOCK, &row);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	if (row.len != sizeof(*out))
		return ERR_CORRUPT;
	*out = get_le64(row.p);
	return 0;
}

int fsm_clock_step(struct apply *a, const void *command)
{
	const struct cmd_clock_step *c = command;
	uint8_t row[8];
	if (is_judging(a))
		return 0;
	a->work->state.clock_offset += (uint64_t)c->delta_ms;
	put_le64(row, a->work->state.clock_offset);
	return fsm_put(a, STORE_X_STATE, KEY_CLOCK, (struct str){ (const char *)row, sizeof(row) }, 0);
}

uint64_t steady_time_of(const struct apply *a)
{
	return a->time_ms - a->work->state.clock_offset;
}

void fsm_sync_clock(struct fsm *f, uint64_t time_ms)
{
	atomic_store(&f->times.steady_base, time_ms - f->state.clock_offset - clock_mono_ms());
}

uint64_t fsm_steady_ms(const struct fsm *f)
{
	return atomic_load(&f->times.steady_base) + clock_mono_ms();
}
