/* Alarms and metrics for brokers that run, but do not serve everything that they hold. */
#include <inttypes.h>

#include "base/clock.h"
#include "base/prom.h"
#include "fsm/reports/reports.h"
#include "fsm/serving/serving.h"
#include "service/members/members.h"
#include "service/status/status.h"

static const struct fsm_report_key stall_key = { .kind = FSM_REPORT_STALL };

/* One alarm names the first broker with its reason, and counts the others. */
struct finding {
	struct buf text;
	size_t members;
};

static void raise_finding(struct finding *f, enum svc_alarm code, const char *advice, svc_alarm_fn *fn, void *arg)
{
	if (f->members > 1)
		buf_printf(&f->text, " (and %zu other broker%s)", f->members - 1, f->members == 2 ? "" : "s");
	buf_puts(&f->text, advice);
	if (f->members > 0)
		fn(arg, code, buf_cstr(&f->text), 0);
	buf_fini(&f->text);
}

static void find_condition(struct store_txn *txn, const struct fsm_member *m, enum replica_condition condition,
                           const char *problem, struct finding *f)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_condition c;
	struct fsm_place at;

	if (fsm_has_reported(&m->observed, condition) && fsm_conditions_open(&it, txn, condition, m->id) == 0 &&
	    fsm_place_next(&it, &at) == 0 && fsm_get_condition(txn, condition, m->id, at.topic, at.partition, &c) &&
	    f->members++ == 0)
		buf_printf(&f->text, STR_FMT " %s " STR_FMT "/%" PRIu32 "%s" STR_FMT, STR_ARG(m->id), problem,
		           STR_ARG(at.topic), at.partition, c.reason.len ? ": " : "", STR_ARG(c.reason));
	fsm_place_close(&it);
}

/* The partition's leader repeats its report every heartbeat interval for as long as it waits. */
static void raise_stall(struct svc *s, svc_alarm_fn *fn, void *arg)
{
	char text[SVC_STALL_TEXT_MAX];
	const int64_t age_ms = fsm_reports_get(s->shared->reports, stall_key, text, (int64_t)clock_mono_ms());

	if (age_ms >= 0 && (uint64_t)age_ms <= svc_member_timing(s->shared).heartbeat_ms * 3 / 2)
		fn(arg, SVC_ALARM_REPLICA_STALLED, text, 0);
}

void svc_fault_alarms(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_alarm_fn *fn,
                      void *arg)
{
	struct finding failed = { 0 }, unreachable = { 0 }, flapping = { 0 }, accused = { 0 };

	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++) {
		const struct fsm_fault fault = fsm_member_fault(m);

		if (fsm_is_flapping(&m->observed) && flapping.members++ == 0)
			buf_printf(&flapping.text, STR_FMT " has failed or restarted uncleanly %" PRIu32 " times",
			           STR_ARG(m->id), m->observed.failures);
		if (!fsm_member_is_serving(m))
			continue;
		if (!fault.cause)
			find_condition(txn, m, REPLICA_FAILED, "cannot serve", &failed);
		else if (failed.members++ == 0)
			buf_printf(&failed.text, STR_FMT " cannot serve: " STR_FMT, STR_ARG(m->id),
			           STR_ARG(fault.reason));
		find_condition(txn, m, REPLICA_ACCUSES, "cannot reach the leader of", &unreachable);
	}
	accused.members = svc_control_leaders_accused() > 0;
	buf_printf(&accused.text, "the followers of %" PRIu32 " brokers cannot reach them",
	           svc_control_leaders_accused());
	raise_stall(s, fn, arg);
	raise_finding(&failed, SVC_ALARM_BROKER_FAULT, "; see `veena members`", fn, arg);
	raise_finding(&unreachable, SVC_ALARM_LEADER_UNREACHABLE, "; check the network between the brokers", fn, arg);
	raise_finding(&flapping, SVC_ALARM_FLAPPING, "; it gets new work only after a delay", fn, arg);
	raise_finding(&accused, SVC_ALARM_LEADERS_ACCUSED, ", so no leader is replaced early; check the network", fn,
	              arg);
}

static void put_series(struct buf *out, const char *name, struct str member)
{
	buf_printf(out, "%s{member=\"", name);
	prom_put_label(out, member);
}

void svc_fault_metrics(const struct fsm_members *members, struct buf *out)
{
	const struct fsm_member *const end = members->rows + members->count;

	prom_put_head(out, "veena_member_fault", "gauge", "1 for each member that cannot serve, with the cause.");
	for (const struct fsm_member *m = members->rows; m < end; m++) {
		const enum fsm_fault_cause cause = fsm_member_fault(m).cause;

		if (!cause)
			continue;
		put_series(out, "veena_member_fault", m->id);
		buf_printf(out, "\",fault=\"%s\"} 1\n", fsm_fault_names[cause]);
	}
	prom_put_head(out, "veena_member_recent_failures", "gauge", "Recent failures of each broker that has had any.");
	for (const struct fsm_member *m = members->rows; m < end; m++) {
		if (m->observed.failures == 0)
			continue;
		put_series(out, "veena_member_recent_failures", m->id);
		buf_printf(out, "\"} %" PRIu32 "\n", m->observed.failures);
	}
}
