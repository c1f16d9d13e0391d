/* Join members and partitions with their reports and history. */
#include "control/view/view_load.h"

#include "control/view/view_internal.h"
#include "control/view/view_replicas.h"
#include "control/view/view_show.h"
#include "fsm/reports/load.h"

static bool get_stat(const struct cluster_view *v, struct fsm_report_key key, struct str name, double *out)
{
	struct fsm_stats stats;
	if (!fsm_stats_get(v->reports, key, &stats, v->reports_ms))
		return false;
	const struct fsm_stat *s = fsm_stats_find(&stats, name);
	if (s)
		*out = s->mean;
	return s != NULL;
}

static LUA_JUMPS void put_number(struct view_out *out, const struct fsm_stat *s, double value, bool may_be_integer)
{
	char name[FSM_STAT_NAME_MAX + 1];
	memcpy(name, s->name, s->name_len);
	name[s->name_len] = '\0';
	if (may_be_integer && fsm_stat_is_integer(value))
		view_put_integer(out, name, (int64_t)value);
	else
		view_put_number(out, name, value);
}

/* Leaves the record open. */
static LUA_JUMPS void begin_numbers(struct view_out *out, const char *name, const struct view_subject *s, bool smoothed)
{
	if (out->L)
		view_charge(s->v, out->L, s->stats->count);
	view_begin_record(out, name, (int)s->stats->count + 1);
	for (const struct fsm_stat *stat = s->stats->items; stat < s->stats->items + s->stats->count; stat++)
		put_number(out, stat, smoothed ? stat->mean : stat->value, true);
}

static bool is_smoothed(const struct fsm_stats *stats)
{
	for (const struct fsm_stat *s = stats->items; s < stats->items + stats->count; s++) {
		if (s->mean < s->value || s->mean > s->value)
			return true;
	}
	return false;
}

VIEW_SHOW(stats)
{
	if (!s->stats)
		return;
	begin_numbers(out, name, s, false);
	view_put_integer(out, "age_s", s->stats->age_ms / 1000);
	view_end_record(out, name);
}

VIEW_SHOW(smoothed)
{
	if (!s->stats || !is_smoothed(s->stats))
		return;
	begin_numbers(out, name, s, true);
	view_end_record(out, name);
}

/* ---- members ---- */

int view_member_history(const struct cluster_view *v, struct str id, struct fsm_history *out)
{
	struct view_member_history given;
	if (fsm_reports_get(v->reports, fsm_member_key(FSM_REPORT_MEMBER_HISTORY, id), &given, v->reports_ms) < 0)
		return fsm_get_member_history(v->txn, id, out);
	*out = given.history;
	return 0;
}

VIEW_SHOW(status_since)
{
	if (s->history.at)
		view_put_integer(out, name, s->history.at);
}

VIEW_SHOW(status_changes)
{
	if (s->history.at)
		view_put_integer(out, name, fsm_history_recent_changes(&s->history, (int64_t)s->v->now_s));
}

#define LEDGER_NUMBER(name)                                                                                            \
	{                                                                                                              \
#name, offsetof(struct fsm_disk, name)                                                                 \
	}

const struct view_ledger_number view_ledger_numbers[VIEW_LEDGER_NUMBERS] = {
	LEDGER_NUMBER(bytes),   LEDGER_NUMBER(capacity), LEDGER_NUMBER(arrived), LEDGER_NUMBER(doubtful),
	LEDGER_NUMBER(freeing), LEDGER_NUMBER(grown),    LEDGER_NUMBER(reports),
};
static_assert(sizeof(struct fsm_disk) == VIEW_LEDGER_NUMBERS * sizeof(double), "policies see the whole ledger");

static LUA_JUMPS void put_noise(struct view_out *out, const struct cluster_view *v, struct str id)
{
	struct fsm_stats stats;
	if (!fsm_stats_get(v->reports, fsm_member_key(FSM_REPORT_MEMBER_STATS, id), &stats, v->reports_ms))
		return;
	view_begin_record(out, "noise", (int)stats.count);
	for (const struct fsm_stat *stat = stats.items; stat < stats.items + stats.count; stat++)
		put_number(out, stat, stat->noise, false);
	view_end_record(out, "noise");
}

VIEW_SHOW(ledger)
{
	const struct fsm_disk disk = fsm_load_disk(s->v->reports, s->member->id, (int64_t)s->v->now_s);
	if (disk.reports + disk.arrived + disk.freeing <= 0)
		return;
	view_begin_record(out, name, VIEW_LEDGER_NUMBERS);
	for (size_t i = 0; i < VIEW_LEDGER_NUMBERS; i++) {
		double value;
		memcpy(&value, (const char *)&disk + view_ledger_numbers[i].offset, sizeof(value));
		view_put_number(out, view_ledger_numbers[i].name, value);
	}
	if (s->member->kind == FSM_KIND_WORKER)
		put_noise(out, s->v, s->member->id);
	view_end_record(out, name);
}

/* ---- partitions ---- */

bool view_partition_stat(const struct cluster_view *v, uint64_t topic_key, uint32_t p, struct str name, double *out)
{
	return get_stat(v, (struct fsm_report_key){ FSM_REPORT_PARTITION_STATS, p, topic_key }, name, out);
}

int view_read_partition(const struct cluster_view *v, const struct fsm_topic *t, struct str topic_id, uint32_t p,
                        struct view_partition *out)
{
	out->topic = t->name;
	out->topic_key = fsm_topic_key_of(t->name, topic_id);
	out->partition = p;
	out->set.count = 0;
	fsm_topic_owner(t, p, &out->owner);
	return t->replicated ? view_get_replicas(v, t->name, topic_id, p, out->owner.owner, &out->set) : 0;
}

struct fsm_report_key view_partition_key(enum fsm_report_kind kind, const struct view_partition *p)
{
	return (struct fsm_report_key){ kind, p->partition, p->topic_key };
}

int view_partition_history(const struct cluster_view *v, const struct view_partition *p, struct fsm_history *out)
{
	if (fsm_reports_get(v->reports, view_partition_key(FSM_REPORT_PARTITION_HISTORY, p), out, v->reports_ms) >= 0)
		return 0;
	return fsm_get_partition_history(v->txn, p->topic, p->partition, out);
}

static bool get_progress(const struct cluster_view *v, const struct view_partition *p, struct fsm_move_progress *out)
{
	return p->owner.target.len &&
	       fsm_reports_get(v->reports, view_partition_key(FSM_REPORT_MOVE, p), out, v->reports_ms) >= 0 &&
	       (out->move_id == 0 || out->move_id == p->owner.move_id);
}

VIEW_SHOW(moved_at)
{
	if (s->history.at)
		view_put_integer(out, name, s->history.at);
}

/* A partition without a history prefers its first replica, in a copy too. */
VIEW_SHOW(preferred)
{
	const bool is_implied = out->place == VIEW_IN_COPY && !s->history.at && !s->history.preferred[0];
	if (s->partition->set.count > 0 && !is_implied)
		view_put_text(out, name, fsm_history_preferred(&s->history, &s->partition->set));
}

VIEW_SHOW(raised)
{
	view_put_flag(out, name, fsm_history_is_raised(&s->history, &s->partition->set));
}

VIEW_SHOW(last_bytes)
{
	double size;
	for (size_t i = 0; s->stats && i < s->stats->count; i++) {
		if (str_is((struct str){ s->stats->items[i].name, s->stats->items[i].name_len }, "bytes"))
			return;
	}
	if (fsm_load_last_size(s->v->reports, view_partition_key(FSM_REPORT_PARTITION_STATS, s->partition), &size))
		view_put_number(out, name, size);
}

static double get_fraction(uint64_t done, uint64_t total)
{
	if (total == 0)
		return 0;
	return done < total ? (double)done / (double)total : 1;
}

/* The kit's brokers have no offsets, and report the bytes of a new replica instead. */
static bool get_described_fraction(const struct view_subject *s, double *out)
{
	const struct fsm_report_key key = view_partition_key(FSM_REPORT_MOVE, s->partition);
	struct fsm_move_progress progress;
	if (fsm_reports_get(s->v->reports, key, &progress, s->v->reports_ms) >= 0) {
		*out = get_fraction(progress.copied_bytes, progress.total_bytes);
		return true;
	}
	const int64_t stated = view_get_stated_integer(s->v, view_subject_key(s), "copied", -1);
	*out = (double)stated / VIEW_COPIED_SCALE;
	return stated >= 0;
}

VIEW_SHOW(copied)
{
	double fraction;
	if (!s->replica->coming)
		return;
	const struct fsm_replica *leader = fsm_replicas_find(&s->partition->set, s->partition->owner.owner);
	if (!s->v->log_ends && get_described_fraction(s, &fraction))
		view_put_unlisted_number(out, s, name, fraction);
	else if (leader && leader->leo.set && s->replica->leo.set)
		view_put_unlisted_number(out, s, name, get_fraction(s->replica->leo.value, leader->leo.value));
}

VIEW_SHOW(progress)
{
	struct fsm_move_progress progress;
	if (!get_progress(s->v, s->partition, &progress))
		return;
	view_begin_record(out, name, 4);
	view_put_text(out, "phase", str_of(progress.frozen ? "frozen" : "copying"));
	view_put_integer(out, "copied_bytes", (int64_t)progress.copied_bytes);
	view_put_integer(out, "total_bytes", (int64_t)progress.total_bytes);
	view_put_integer(out, "at", (int64_t)(progress.at_ms / 1000));
	view_end_record(out, name);
}
