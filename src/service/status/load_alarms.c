/* Alarms about brokers' load reports. Only the leader has the reports; the other servers get its alarms. */

#include "base/clock.h"
#include "fsm/reports/load.h"
#include "model/protocol.h"
#include "service/fleet.h"
#include "service/status/status.h"

#define NAMES_SHOWN 5

struct finding {
	struct buf names;
	size_t count;
};

static double read_max_disk(struct store_txn *txn, struct arena *arena)
{
	struct fsm_fleet fleet;

	return svc_get_fleet(txn, arena, &fleet) == 0 ? fsm_fleet_max_disk(&fleet) : 1;
}

/* Returns true if the name is shown. */
static bool add_member(struct finding *f, struct str id)
{
	if (f->count++ >= NAMES_SHOWN)
		return false;
	buf_printf(&f->names, "%s" STR_FMT, f->count > 1 ? ", " : "", STR_ARG(id));
	return true;
}

static void raise_finding(struct finding *f, enum svc_reason code, const char *problem, svc_alarm_fn *fn, void *arg)
{
	if (f->count > NAMES_SHOWN)
		buf_printf(&f->names, " and %zu more", f->count - NAMES_SHOWN);
	if (f->count > 0) {
		buf_printf(&f->names, ": %s", problem);
		fn(arg, code, buf_cstr(&f->names), 0);
	}
	buf_fini(&f->names);
}

/* A broker gets one reporting interval after an election, and after it has joined or returned. */
static bool is_overdue(struct store_txn *txn, const struct fsm_member *m, uint64_t leader_for_ms)
{
	struct fsm_history h;

	return (m->features & BROKER_LOAD) && leader_for_ms / 1000 >= FSM_REPORT_DUE_S &&
	       fsm_get_member_history(txn, m->id, &h) == 0 &&
	       (int64_t)(clock_wall_ms() / 1000) - h.at >= FSM_REPORT_DUE_S;
}

/* The message has the first broker's text, and counts the other brokers. */
static void add_warning(struct finding *f, struct fsm_reports *reports, struct str id, int64_t now_ms)
{
	char text[FSM_WARNING_MAX + 1];

	if (fsm_reports_get(reports, fsm_member_key(FSM_REPORT_WARNING, id), text, now_ms) >= 0 && f->count++ == 0)
		buf_printf(&f->names, STR_FMT ": %s", STR_ARG(id), text);
}

static void raise_warnings(struct finding *f, svc_alarm_fn *fn, void *arg)
{
	if (f->count > 1)
		buf_printf(&f->names, " (%zu brokers have warnings)", f->count);
	if (f->count > 0)
		fn(arg, SVC_ALARM_BROKER_WARNING, buf_cstr(&f->names), 0);
	buf_fini(&f->names);
}

void svc_load_alarms(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_alarm_fn *fn,
                     void *arg)
{
	const struct node_status *st = svc_node_status(s, NULL);
	const uint64_t now_ms = clock_mono_ms();
	struct finding missing = { 0 }, full = { 0 }, warnings = { 0 };
	double max_disk = 0; /* read on first use */

	for (size_t i = 0; st->role == RAFT_LEADER && i < members->count; i++) {
		const struct fsm_member *m = &members->rows[i];
		const struct fsm_report_key key = fsm_member_key(FSM_REPORT_MEMBER_STATS, m->id);
		struct fsm_stats stats;

		if (!fsm_member_is_serving(m))
			continue;
		if (!fsm_stats_get(s->shared->reports, key, &stats, (int64_t)now_ms)) {
			if (is_overdue(txn, m, now_ms - st->leader_since_ms))
				add_member(&missing, m->id);
			continue;
		}
		const struct fsm_stat *bytes = fsm_stats_find(&stats, STR_LIT("bytes"));
		const struct fsm_stat *capacity = fsm_stats_find(&stats, STR_LIT("capacity"));
		const double used = bytes && capacity && capacity->value > 0 ? bytes->value / capacity->value : 0;

		max_disk = max_disk > 0 ? max_disk : read_max_disk(txn, &s->arena);
		if (used > max_disk && add_member(&full, m->id))
			buf_printf(&full.names, " (%.0f%%)", 100 * used);
		add_warning(&warnings, s->shared->reports, m->id, (int64_t)now_ms);
	}
	raise_warnings(&warnings, fn, arg);
	raise_finding(&missing, SVC_ALARM_LOAD_REPORT_MISSING,
	              "no current load report, so free disk space is unknown; check the broker's log", fn, arg);
	raise_finding(&full, SVC_ALARM_BROKER_DISK_FULL,
	              "the disk is fuller than max_disk; see `veena decisions --kind rebalance`", fn, arg);
}
