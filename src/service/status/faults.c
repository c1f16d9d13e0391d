/* Alarms and metrics for brokers that run, but do not serve everything that they hold. */
#include <inttypes.h>

#include "base/prom.h"
#include "fsm/serving/losses.h"
#include "fsm/serving/serving.h"
#include "fsm/serving/withheld.h"
#include "fsm/workers/names.h"
#include "service/members/members.h"
#include "service/partitions/slow_replicas.h"
#include "service/status/blame.h"
#include "service/status/status.h"

/* One alarm names the first broker with its reason, and counts the others. */
struct finding {
	struct buf text;
	size_t members;
	bool has_workers;
};

static void raise_finding(struct finding *f, enum svc_reason code, const char *advice, svc_alarm_fn *fn, void *arg)
{
	if (f->members > 1)
		buf_printf(&f->text, " (and %zu other %s%s)", f->members - 1, f->has_workers ? "member" : "broker",
		           f->members == 2 ? "" : "s");
	buf_puts(&f->text, advice);
	if (f->members > 0)
		fn(arg, code, buf_cstr(&f->text), 0);
	buf_fini(&f->text);
}

/* Followers also accuse a leader that cannot read its log. Its own fault explains that better than the network. */
static bool next_unexplained(struct store_txn *txn, struct fsm_place_iter *it, enum replica_condition condition,
                             struct fsm_place *at)
{
	struct fsm_replicas set;

	while (fsm_place_next(it, at) == 0)
		if (condition != REPLICA_ACCUSES || fsm_get_replicas(txn, at->topic, at->partition, &set) != 0 ||
		    set.count == 0 ||
		    !fsm_get_condition(txn, REPLICA_FAILED, set.items[0].id, at->topic, at->partition, NULL))
			return true;
	return false;
}

static void find_condition(struct store_txn *txn, const struct fsm_member *m, enum replica_condition condition,
                           struct finding *f)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_replicas set;
	struct fsm_condition c;
	struct fsm_place at;

	if (fsm_has_reported(&m->observed, condition) && fsm_conditions_open(&it, txn, condition, m->id) == 0 &&
	    next_unexplained(txn, &it, condition, &at) &&
	    fsm_get_condition(txn, condition, m->id, at.topic, at.partition, &c) && f->members++ == 0) {
		buf_printf(&f->text, STR_FMT " cannot %s " STR_FMT "/%" PRIu32, STR_ARG(m->id),
		           condition == REPLICA_ACCUSES ? "reach the leader of" : "serve", STR_ARG(at.topic),
		           at.partition);
		buf_printf(&f->text, "%s" STR_FMT, c.reason.len ? ": " : "", STR_ARG(c.reason));
		if (condition == REPLICA_ACCUSES && fsm_get_replicas(txn, at.topic, at.partition, &set) == 0 &&
		    set.count)
			buf_printf(&f->text, "; the leader is " STR_FMT, STR_ARG(set.items[0].id));
	}
	fsm_place_close(&it);
}

/* Writes no longer wait for a broker that is set aside, but it still needs the operator's attention. */
static void find_set_aside(const struct fsm_members *members, struct finding *f)
{
	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++)
		if (fsm_member_is_serving(m) && fsm_withholds(&m->observed, WITHHOLD_IN_SYNC) && f->members++ == 0)
			buf_printf(&f->text,
			           STR_FMT
			           " is set aside: " STR_FMT
			           "; check its disk, CPU and network, then run `veena members uncordon " STR_FMT "`",
			           STR_ARG(m->id), STR_ARG(m->observed.liveness.measures[MEASURE_SET_ASIDE].reason),
			           STR_ARG(m->id));
}

static void describe_failures(const struct fsm_member *m, struct buf *out)
{
	const struct fsm_observed *o = &m->observed;

	buf_printf(out, STR_FMT " has failed", STR_ARG(m->id));
	if (o->failures > 1)
		buf_printf(out, " %" PRIu32 " times", o->failures);
	if (o->failure.len)
		buf_printf(out, "%s because " STR_FMT, o->failures > 1 ? ", most recently" : "", STR_ARG(o->failure));
}

/* A failover hides a wrong address, because a broker that leads nothing needs no incoming connection. So the cause is
 * reported for as long as the failure counts. `flapping` names it too. */
static bool was_recently_unreachable(const struct fsm_member *m)
{
	return m->observed.was_unreachable && fsm_member_is_serving(m) && !fsm_is_flapping(&m->observed);
}

static void find_flapping_workers(struct store_txn *txn, struct finding *f)
{
	struct fsm_worker_name name;

	for (struct str key = { 0 }; fsm_next_worker_name(txn, &key, &name) == 0;) {
		if (name.expiries < FSM_FLAPPING_FAILURES ||
		    svc_crashes_are_explained(txn, fsm_worker_name_of(name.login.member)))
			continue;
		f->has_workers = true;
		if (f->members++ == 0)
			buf_printf(&f->text, "the worker " STR_FMT " has crashed or lost its lease %" PRIu32 " times",
			           STR_ARG(fsm_worker_name_of(name.login.member)), name.expiries);
	}
}

static void raise_losses(struct store_txn *txn, svc_alarm_fn *fn, void *arg)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place first, at;
	struct buf text = { 0 };
	struct str member;
	size_t others = 0;

	if (fsm_losses_open(&it, txn) == 0 && fsm_place_next(&it, &first) == 0 &&
	    fsm_get_loss(txn, first.topic, first.partition, &member)) {
		while (fsm_place_next(&it, &at) == 0)
			others++;
		buf_printf(&text,
		           "the only complete replica of " STR_FMT "/%" PRIu32 ", on " STR_FMT ", has lost records",
		           STR_ARG(first.topic), first.partition, STR_ARG(member));
		if (others)
			buf_printf(&text, " (and %zu other partition%s)", others, others == 1 ? "" : "s");
		buf_printf(&text,
		           "; copy any old log from a former broker, then run `veena topics accept-loss " STR_FMT
		           "/%u`",
		           STR_ARG(first.topic), first.partition);
		fn(arg, SVC_ALARM_RECORDS_LOST, buf_cstr(&text), 0);
	}
	fsm_place_close(&it);
	buf_fini(&text);
}

void svc_fault_alarms(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_alarm_fn *fn,
                      void *arg)
{
	struct finding failed = { 0 }, unreachable = { 0 }, flapping = { 0 }, accused = { 0 }, slow = { 0 };
	struct finding unreached = { 0 };

	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++) {
		const struct fsm_fault fault = fsm_member_fault(m);

		if (fsm_is_flapping(&m->observed) && flapping.members++ == 0)
			describe_failures(m, &flapping.text);
		if (was_recently_unreachable(m) && unreached.members++ == 0)
			describe_failures(m, &unreached.text);
		if (!fsm_member_is_serving(m))
			continue;
		if (!fault.cause)
			find_condition(txn, m, REPLICA_FAILED, &failed);
		else if (failed.members++ == 0)
			buf_printf(&failed.text, STR_FMT " cannot serve: " STR_FMT, STR_ARG(m->id),
			           STR_ARG(fault.reason));
		find_condition(txn, m, REPLICA_ACCUSES, &unreachable);
	}
	find_flapping_workers(txn, &flapping);
	const uint32_t leaders = svc_control_leaders_accused();

	accused.members = leaders > 0;
	buf_printf(&accused.text, "the followers of %" PRIu32 " %s", leaders,
	           leaders == 1 ? "broker cannot reach it" : "brokers cannot reach them");
	const struct fsm_wait *wait = svc_worst_wait(svc_list_waits(s, members), STR_LIT(""));

	if (wait) {
		slow.members = 1;
		buf_puts(&slow.text, svc_describe_wait(wait, &s->arena));
		/* The waits for a slow link may go only one way by now, so that only the measure names the link. */
		if (!wait->is_link && fsm_withholds(&wait->cause->observed, WITHHOLD_IN_SYNC))
			buf_printf(&slow.text, "; it is set aside: " STR_FMT,
			           STR_ARG(wait->cause->observed.liveness.measures[MEASURE_SET_ASIDE].reason));
	}
	/* Health lists this alarm for each server that raises it, and only the leader knows of waits. */
	if (slow.members == 0 && svc_node_status(s, NULL)->role == RAFT_LEADER)
		find_set_aside(members, &slow);
	raise_losses(txn, fn, arg);
	raise_finding(&failed, SVC_ALARM_BROKER_FAULT, "; see `veena members`", fn, arg);
	raise_finding(&slow, SVC_ALARM_REPLICA_STALLED, "", fn, arg);
	raise_finding(&unreachable, SVC_ALARM_LEADER_UNREACHABLE, "; check the network between the brokers", fn, arg);
	raise_finding(&unreached, SVC_ALARM_RECENTLY_UNREACHABLE, "; check that address and the network", fn, arg);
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
