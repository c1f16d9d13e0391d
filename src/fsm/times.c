/* When an index was applied, as the leader's clock had it: what "since when" is answered from. In memory, from the end
 * of the log that a start loads: a stamp at most every `step_ms`, and when there is no room the step doubles, so that
 * what is old is known less exactly and not forgotten. An index without a stamp of its own came less than a step behind
 * the one before it. */
#include "fsm/fsm_internal.h"

#include "base/clock.h"

#define STEP_MS 250
#define KEY_CLOCK STR_LIT("clock_offset") /* in x_state: u64, little-endian */

void times_note(struct fsm_times *t, raft_index index, uint64_t time_ms)
{
	pthread_mutex_lock(&t->lock);
	if (t->step_ms == 0)
		t->step_ms = STEP_MS;
	while (time_ms && t->count > 0 && t->items[t->count - 1].time_ms > time_ms)
		t->count--; /* the clock was ahead and has been corrected */
	while (t->count == FSM_TIMES_MAX) {
		size_t kept = 1;
		t->step_ms *= 2;
		for (size_t i = 1; i < t->count; i++) {
			if (t->items[i].time_ms >= t->items[kept - 1].time_ms + t->step_ms)
				t->items[kept++] = t->items[i];
		}
		t->count = kept;
	}
	if (time_ms && (t->count == 0 || time_ms >= t->items[t->count - 1].time_ms + t->step_ms))
		t->items[t->count++] = (struct fsm_time){ index, time_ms };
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
