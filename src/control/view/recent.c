#include "control/view/recent.h"

#include <math.h>
#include <string.h>

/* A broker can report any size, so a sum of sizes can overflow. */
static int64_t add_up_to_max(int64_t a, int64_t b)
{
	return a > INT64_MAX - b ? INT64_MAX : a + b;
}

static void add_total(struct recent_total *sum, const struct recent_total *more)
{
	sum->at_s = fmax(sum->at_s, more->at_s);
	sum->moves = add_up_to_max(sum->moves, more->moves);
	sum->bytes = add_up_to_max(sum->bytes, more->bytes);
	sum->transfers = add_up_to_max(sum->transfers, more->transfers);
}

void recent_add(struct recent *r, struct recent_total started)
{
	if (!r)
		return;
	if (r->count > 0 && floor(r->minutes[r->count - 1].at_s / 60) == floor(started.at_s / 60)) {
		add_total(&r->minutes[r->count - 1], &started);
		return;
	}
	if (r->count == RECENT_MINUTES_MAX) {
		r->count--;
		memmove(r->minutes, r->minutes + 1, r->count * sizeof(*r->minutes));
	}
	r->minutes[r->count++] = started;
}

struct recent_total recent_sum(const struct recent *r, double now_s, double period_s)
{
	struct recent_total sum = { 0 };
	for (size_t i = 0; r && i < r->count; i++) {
		if (now_s - r->minutes[i].at_s < period_s)
			add_total(&sum, &r->minutes[i]);
	}
	return sum;
}

void recent_write(const struct recent *r, double now_s, const char *name, struct json_writer *w)
{
	const struct recent_total hour = recent_sum(r, now_s, RECENT_S);
	if (hour.moves == 0 && hour.bytes == 0 && hour.transfers == 0)
		return;
	json_key(w, name);
	json_begin_array(w);
	for (const struct recent_total *t = r->minutes; t < r->minutes + r->count; t++) {
		if (now_s - t->at_s >= RECENT_S)
			continue;
		json_begin_object(w);
		json_field_i64(w, "age_s", (int64_t)fmax(0, now_s - t->at_s));
		json_field_i64(w, "moves", t->moves);
		json_field_i64(w, "bytes", t->bytes);
		json_field_i64(w, "transfers", t->transfers);
		json_end_object(w);
	}
	json_end_array(w);
}
