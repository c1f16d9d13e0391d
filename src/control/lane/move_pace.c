#include "control/lane/move_pace.h"

#include <math.h>

#define MEMORY_S 300.0 /* Progress of this age counts about a third as much as the latest. */
#define MEASURED_MIN_S 3.0
#define TIME_LEFT_MAX_S 1e9

static struct move_work add_work(struct move_work x, struct move_work y)
{
	return (struct move_work){ x.moves + y.moves, x.bytes + y.bytes };
}

static struct move_work get_active(const struct move_sample *s)
{
	return add_work(s->in_flight, s->started);
}

static struct move_work get_left(const struct move_sample *s)
{
	return add_work(get_active(s), s->waiting);
}

/* Work is done only if it has left both the moves in flight and the total. An aborted move leaves only the first, and
 * the waiting repairs of a broker that returns leave only the second.
 *
 * Writes that add to the copies in flight count as negative progress. Otherwise a copy that loses ground would get an
 * estimate from its few lucky samples. A move that has only now been started or measured adds bytes without a write. */
static struct move_work measure_progress(const struct move_sample *before, const struct move_sample *now)
{
	const struct move_work active = get_active(before);
	const struct move_work left_before = get_left(before);
	const struct move_work left = get_left(now);
	const double copied = active.bytes - now->in_flight.bytes;
	const bool is_outwritten = copied < 0 && now->in_flight.moves <= active.moves && !before->has_unmeasured;
	return (struct move_work){
		fmax(0, fmin(active.moves - now->in_flight.moves, left_before.moves - left.moves)),
		is_outwritten ? copied : fmax(0, fmin(copied, left_before.bytes - left.bytes)),
	};
}

void move_pace_add(struct move_pace *pace, const struct move_sample *sample)
{
	if (get_left(&pace->last).moves <= 0) {
		*pace = (struct move_pace){ .last = *sample };
		return;
	}
	/* Time without a move in flight, such as a night that a rule excludes, says nothing about the pace. */
	if (get_active(&pace->last).moves > 0) {
		const struct move_work progress = measure_progress(&pace->last, sample);
		const double seconds = (double)(sample->at_ms - pace->last.at_ms) / 1000;
		const double weight = exp(-seconds / MEMORY_S);
		pace->done.moves = pace->done.moves * weight + progress.moves;
		pace->done.bytes = pace->done.bytes * weight + progress.bytes;
		pace->seconds = pace->seconds * weight + seconds;
		pace->idle_s = progress.moves > 0 || progress.bytes > 0 ? 0 : pace->idle_s + seconds;
	}
	pace->last = *sample;
}

int64_t move_pace_time_left(const struct move_pace *pace)
{
	const struct move_work left = get_left(&pace->last);
	if (left.moves <= 0)
		return 0;
	if (get_active(&pace->last).moves <= 0 || pace->seconds < MEASURED_MIN_S || pace->idle_s > MEMORY_S)
		return -1;
	if (pace->last.has_losing || pace->done.bytes < 0)
		return -1;
	const bool has_sizes = left.bytes > 0 && pace->done.bytes > 0;
	if (!has_sizes && pace->done.moves <= 0)
		return -1;
	const double periods = has_sizes ? left.bytes / pace->done.bytes : left.moves / pace->done.moves;
	return (int64_t)ceil(fmin(periods * pace->seconds, TIME_LEFT_MAX_S));
}
