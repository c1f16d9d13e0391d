/* Smooth reported rates, and keep the ledger of each member's disk. */
#include "fsm/reports/load.h"

#include <math.h>

#include "fsm/changes/changes.h"

#define PLAIN_REPORTS 40 /* that the mean covers if the rebalance policy names no period */
#define NOISE_REPORTS 8  /* that the noise covers */
#define LATE_S 120       /* A report may have been measured this long before it arrives. */
#define KEEP_MINUTES 15  /* Brokers keep departed data for 10 minutes, and then need a confirmation and a report. */

/* Two minutes of warm-up, and the report that covers their end. */
#define WARM_UP_MS 150000
/* The most warm-ups in a row on one owner. A program that keeps restarting under its load must be seen as hot. */
#define WARM_UPS_MAX 2
#define RESTARTED 0x80 /* a bit of `warm_ups`: the program has restarted since this report */

/* Any other value of `reporter` is a hash of a member's id. */
enum { REPORTER_UNKNOWN, REPORTER_FIRST_HASH };

static double positive(double x)
{
	return x > 0 ? x : 0;
}

/* ---- smoothing ---- */

/* Sizes are measured, not sampled, and disk limits need their current value. */
static bool is_size(const struct fsm_stat *s)
{
	const struct str name = { s->name, s->name_len };
	return str_is(name, "bytes") || str_is(name, "capacity");
}

void fsm_load_set_period(struct fsm_reports *r, struct str fleet, double seconds, int64_t now_ms)
{
	(void)fsm_reports_put(r, fsm_member_key(FSM_REPORT_PERIOD, fleet), &seconds, sizeof(seconds), now_ms);
}

/* Returns 0 until the fleet's first pass. */
static double get_period(struct fsm_reports *r, struct str fleet, int64_t now_ms)
{
	double seconds;
	return fsm_reports_get(r, fsm_member_key(FSM_REPORT_PERIOD, fleet), &seconds, now_ms) >= 0 ? seconds : 0;
}

/* A report counts by the time that it covers. A young mean is that of all its reports, or the first would dominate. */
static void smooth(struct fsm_stat *s, const struct fsm_stat *last, int64_t since_last_ms, double average_s)
{
	const double steady_weight = average_s > 0 ? (double)since_last_ms / 1000 / average_s : 1.0 / PLAIN_REPORTS;
	s->noise = last->noise + (float)((fabs(s->value - last->value) - last->noise) / NOISE_REPORTS);
	s->samples = (uint8_t)(last->samples + (last->samples < UINT8_MAX));
	s->mean = last->mean + (s->value - last->mean) * fmin(1, fmax(steady_weight, 1.0 / (s->samples + 1)));
}

/* ---- warm-up ---- */

/* A program that has just started fills its caches and works off a backlog. If that load counted, each move would make
 * its target look overloaded, and cause the next move. */
static void continue_warm_up(struct fsm_stats *s, const struct fsm_stats *last)
{
	const bool has_moved = last->reporter != REPORTER_UNKNOWN && last->reporter != s->reporter;
	const bool has_restarted = (last->warm_ups & RESTARTED) != 0;
	s->warm_up_ms = last->age_ms < last->warm_up_ms ? last->warm_up_ms - (uint32_t)last->age_ms : 0;
	s->warm_ups = 0;
	if (!has_moved && (has_restarted || last->warm_up_ms > 0))
		s->warm_ups = (uint8_t)(last->warm_ups & ~RESTARTED);
	if ((has_moved || has_restarted) && s->warm_ups < WARM_UPS_MAX) {
		s->warm_up_ms = WARM_UP_MS;
		s->warm_ups++;
	}
}

static void keep_mean(struct fsm_stat *s, const struct fsm_stat *last)
{
	s->mean = last->mean;
	s->noise = last->noise;
	s->samples = last->samples;
}

void fsm_load_set_reporter(struct fsm_stats *s, struct str member)
{
	s->reporter = (uint16_t)(REPORTER_FIRST_HASH + fsm_hash(member) % (UINT16_MAX - REPORTER_FIRST_HASH));
}

/* The stored value is a struct fsm_stats that is cut off after its last item. */
static void note_restart(void *value, const void *arg)
{
	(void)arg;
	((uint8_t *)value)[offsetof(struct fsm_stats, warm_ups)] |= RESTARTED;
}

void fsm_load_note_restart(struct fsm_reports *r, struct fsm_report_key partition)
{
	fsm_reports_update(r, partition, 0, note_restart, NULL);
}

/* ---- the ledger ---- */

struct ledger {
	struct fsm_disk disk;          /* without `freeing` */
	double departed[KEEP_MINUTES]; /* by Unix minute, as a ring */
	double freed;                  /* how much of that the reports have shrunk by */
	int64_t minute, arrived_s;     /* of the newest entry of the ring, and of the last arrival */
	uint32_t copies;               /* in flight to this disk, as far as this server saw them start */
};

static double sum_departed(const struct ledger *l)
{
	double sum = 0;
	for (size_t i = 0; i < KEEP_MINUTES; i++)
		sum += l->departed[i];
	return sum;
}

/* Data that stays longer than expected is no longer about to be freed. */
static void expire(struct ledger *l, int64_t now_s)
{
	const int64_t minute = now_s / 60;
	for (int i = 0; l->minute < minute; i++) {
		l->minute = i < KEEP_MINUTES ? l->minute + 1 : minute;
		double *oldest = &l->departed[l->minute % KEEP_MINUTES];
		l->freed = positive(l->freed - *oldest);
		*oldest = 0;
	}
}

struct event {
	int64_t at_s;
	double bytes, capacity;
	bool is_first; /* There is no current report before this one. */
};

static void note_report(void *value, const void *arg)
{
	struct ledger *l = value;
	const struct event *e = arg;
	const double growth = l->disk.capacity > 0 ? e->bytes - l->disk.bytes : 0;
	expire(l, e->at_s);
	const double freed = positive(l->freed - growth), departed = sum_departed(l);
	l->freed = freed < departed ? freed : departed;
	l->disk.grown += positive(growth);
	l->disk.bytes = e->bytes;
	l->disk.capacity = e->capacity;
	l->disk.reports = e->is_first ? 1 : l->disk.reports + 1;
	const double expected = l->disk.arrived + l->disk.doubtful;
	l->disk.doubtful = e->at_s - l->arrived_s < LATE_S ? positive(expected - l->disk.grown) : 0;
	l->disk.grown = positive(l->disk.grown - expected);
	l->disk.arrived = 0;
}

static void note_arrival(void *value, const void *arg)
{
	struct ledger *l = value;
	const struct event *e = arg;
	l->disk.arrived += e->bytes;
	l->arrived_s = e->at_s;
}

/* Growth from before a copy began must not pass for that copy in a late report. */
static void note_copy_start(void *value, const void *arg)
{
	struct ledger *l = value;
	(void)arg;
	if (l->copies++ == 0 && l->disk.grown > l->disk.arrived)
		l->disk.grown = l->disk.arrived;
}

static void note_copy_end(void *value, const void *arg)
{
	struct ledger *l = value;
	(void)arg;
	l->copies -= l->copies > 0;
}

/* The disk may have gained anything up to the whole partition, as the target of an aborted copy has. */
static void note_doubt(void *value, const void *arg)
{
	struct ledger *l = value;
	const struct event *e = arg;
	l->disk.doubtful += e->bytes;
	if (e->at_s > l->arrived_s)
		l->arrived_s = e->at_s;
}

static void note_departure(void *value, const void *arg)
{
	struct ledger *l = value;
	const struct event *e = arg;
	expire(l, e->at_s);
	l->departed[l->minute % KEEP_MINUTES] += e->bytes;
}

static void update_ledger(struct fsm_reports *r, uint64_t member, fsm_report_update_fn *fn, const struct event *e)
{
	fsm_reports_update(r, (struct fsm_report_key){ FSM_REPORT_DISK, 0, member }, sizeof(struct ledger), fn, e);
}

enum fsm_load_outcome fsm_load_report(struct fsm_reports *r, struct fsm_report_key key, struct str fleet,
                                      struct fsm_stats *s, int64_t now_ms, int64_t now_s)
{
	struct fsm_stats last;
	const double average_s = get_period(r, fleet, now_ms);
	if (fsm_stats_get(r, key, &last, now_ms))
		continue_warm_up(s, &last);
	else
		last.count = 0;
	for (struct fsm_stat *stat = s->items; stat < s->items + s->count; stat++) {
		const struct fsm_stat *before = fsm_stats_find(&last, (struct str){ stat->name, stat->name_len });
		if (!before || is_size(stat))
			continue;
		if (s->warm_up_ms > 0)
			keep_mean(stat, before);
		else
			smooth(stat, before, last.age_ms, average_s);
	}
	const struct fsm_stat *bytes = fsm_stats_find(s, STR_LIT("bytes"));
	const struct fsm_stat *capacity = fsm_stats_find(s, STR_LIT("capacity"));
	if (key.kind == FSM_REPORT_MEMBER_STATS)
		update_ledger(r, key.subject, note_report,
		              &(struct event){ now_s, bytes ? bytes->value : 0, bytes && capacity ? capacity->value : 0,
		                               last.count == 0 });
	double size;
	const bool is_first_size = bytes && key.kind == FSM_REPORT_PARTITION_STATS &&
	                           !fsm_stats_find(&last, STR_LIT("bytes")) && !fsm_load_last_size(r, key, &size);
	if (!fsm_stats_put(r, key, s, now_ms))
		return FSM_LOAD_DROPPED;
	return is_first_size ? FSM_LOAD_FIRST_SIZE : FSM_LOAD_STORED;
}

bool fsm_load_last_size(struct fsm_reports *r, struct fsm_report_key partition, double *out)
{
	struct fsm_stats stats;
	struct fsm_move_progress move;
	/* At time INT32_MIN nothing has expired. */
	const struct fsm_stat *bytes =
	    fsm_stats_get(r, partition, &stats, INT32_MIN) ? fsm_stats_find(&stats, STR_LIT("bytes")) : NULL;
	partition.kind = FSM_REPORT_MOVE;
	if (!bytes && (fsm_reports_get(r, partition, &move, INT32_MIN) < 0 || move.total_bytes == 0))
		return false;
	*out = bytes ? bytes->value : (double)move.total_bytes;
	return true;
}

static bool is_copying(struct fsm_holders h, struct str id)
{
	const struct fsm_replica *r = fsm_replicas_find(h.set, id);
	return r ? r->coming : id.len && str_eq(h.target, id);
}

/* Lists the members that copy the partition in `x` but not in `y`. */
static size_t subtract_copies(struct fsm_holders x, struct fsm_holders y, struct str out[FSM_REPLICAS_MAX])
{
	size_t n = 0;
	for (size_t i = 0; i < x.set->count || i == 0; i++) {
		const struct str id = x.set->count ? x.set->items[i].id : x.target;
		if (is_copying(x, id) && !is_copying(y, id))
			out[n++] = id;
	}
	return n;
}

void fsm_load_note_holders(struct fsm_reports *r, struct fsm_report_key partition, struct fsm_holders before,
                           struct fsm_holders now, int64_t now_s)
{
	struct str ids[FSM_REPLICAS_MAX];
	struct event e = { .at_s = now_s };
	if (!fsm_load_last_size(r, partition, &e.bytes))
		return;
	for (size_t i = fsm_holders_subtract(now, before, ids); i > 0; i--)
		update_ledger(r, fsm_member_key(FSM_REPORT_DISK, ids[i - 1]).subject, note_arrival, &e);
	for (size_t i = fsm_holders_subtract(before, now, ids); i > 0; i--)
		update_ledger(r, fsm_member_key(FSM_REPORT_DISK, ids[i - 1]).subject, note_departure, &e);
	for (size_t i = subtract_copies(now, before, ids); i > 0; i--)
		update_ledger(r, fsm_member_key(FSM_REPORT_DISK, ids[i - 1]).subject, note_copy_start, &e);
	for (size_t i = subtract_copies(before, now, ids); i > 0; i--) {
		const uint64_t member = fsm_member_key(FSM_REPORT_DISK, ids[i - 1]).subject;
		update_ledger(r, member, note_copy_end, &e);
		if (!str_eq(now.owner, ids[i - 1]) && !fsm_replicas_find(now.set, ids[i - 1]))
			update_ledger(r, member, note_doubt, &e);
	}
}

int fsm_load_note_missed_move(struct fsm_reports *r, struct fsm_report_key key, struct store_txn *txn, struct str topic,
                              struct str owner, int64_t moved_s, int64_t now_s)
{
	struct event e = { .at_s = moved_s };
	struct fsm_replicas set;
	if (now_s - moved_s >= LATE_S + FSM_REPORT_DUE_S || !fsm_load_last_size(r, key, &e.bytes))
		return 0;
	const int rc = fsm_get_replicas(txn, topic, key.partition, &set);
	for (size_t i = 0; rc == 0 && (i < set.count || i == 0); i++)
		update_ledger(r, fsm_member_key(FSM_REPORT_DISK, set.count ? set.items[i].id : owner).subject,
		              note_doubt, &e);
	return rc;
}

void fsm_load_set_disk(struct fsm_reports *r, struct str member, const struct fsm_disk *disk, int64_t now_s)
{
	struct ledger l = { .disk = *disk, .minute = now_s / 60, .arrived_s = now_s };
	l.departed[(uint64_t)l.minute % KEEP_MINUTES] = disk->freeing;
	(void)fsm_reports_put(r, fsm_member_key(FSM_REPORT_DISK, member), &l, sizeof(l), 0);
}

void fsm_load_set_mean(struct fsm_stat *s, double mean)
{
	s->mean = mean;
	s->samples = UINT8_MAX;
}

struct fsm_disk fsm_load_disk(struct fsm_reports *r, struct str member, int64_t now_s)
{
	struct ledger l;
	if (fsm_reports_get(r, fsm_member_key(FSM_REPORT_DISK, member), &l, 0) < 0)
		return (struct fsm_disk){ 0 };
	expire(&l, now_s);
	l.disk.freeing = positive(sum_departed(&l) - l.freed);
	return l.disk;
}
