#include "service/describe/condition.h"
#include "fsm/workers/failures.h"

#include <inttypes.h>

#include "fsm/members/drains.h"
#include "fsm/serving/serving.h"
#include "fsm/serving/withheld.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"
#include "node/gossip.h"

/* Failures of shards have no index by worker, and a list of members searches them once for each worker. */
#define SHARD_FAULTS_SEARCHED 64

static struct svc_condition condition_of(const char *state, enum svc_level level, const char *cause)
{
	return (struct svc_condition){ state, level, str_of(cause) };
}

void svc_write_condition(struct json_writer *w, const char *key, struct svc_condition condition)
{
	static const char *const levels[] = { "ok", "info", "warning", "error" };

	json_key(w, key);
	json_begin_object(w);
	json_field_cstr(w, "state", condition.state);
	json_field_cstr(w, "level", levels[condition.level]);
	if (condition.cause.len > 0)
		json_field_str(w, "cause", condition.cause);
	json_end_object(w);
}

/* A stopped server is marked dead only later, and never without a quorum. Its health reports end at once. */
static bool is_silent_server(struct svc *s, const struct fsm_member *m)
{
	const struct node_status *st = svc_node_status(s, NULL);

	/* A removed server gets no reports, which says nothing about the others. */
	if (st->removed)
		return false;
	for (uint32_t i = 0; m->kind == FSM_KIND_SERVER && i < st->conf.count; i++) {
		const struct raft_server *server = &st->conf.servers[i];

		if (!str_is(m->id, server->name) || server->id == st->incarnation)
			continue;
		return node_gossip_has_ceased(s->shared->node, server->id) ||
		       (!st->servers[i].connected && st->leader[0] == '\0');
	}
	return false;
}

bool svc_member_is_down(struct svc *s, const struct fsm_member *m)
{
	return fsm_member_fault(m).cause != FSM_FAULT_NONE || is_silent_server(s, m);
}

const char *svc_describe_verdict(struct str rule, struct str reason, struct arena *arena)
{
	if (rule.len > 0)
		return arena_printf(arena, " (liveness rule " STR_FMT "%s" STR_FMT ")", STR_ARG(rule),
		                    reason.len ? ": " : "", STR_ARG(reason));
	return reason.len ? arena_printf(arena, " (liveness policy: " STR_FMT ")", STR_ARG(reason)) : "";
}

static const char *describe_absence(const struct fsm_member *m, struct arena *arena)
{
	const struct liveness_record *record = &m->observed.liveness;
	const char *cause = "it sends no heartbeats";

	if (m->awaits_verdict)
		cause = "it was shut down, and is expected back";
	else if (m->broker_status == FSM_BROKER_STOPPED)
		cause = record->is_given_up ? "it was shut down, and has been given up" : "it was shut down";
	else if (!m->alive)
		cause = "it is marked dead";
	return arena_printf(arena, "%s%s", cause, svc_describe_verdict(record->rule, record->reason, arena));
}

static const char *describe_failure(struct fsm_place at, struct str reason, struct arena *arena)
{
	return arena_printf(arena, STR_FMT "/%" PRIu32 " has failed on it%s" STR_FMT, STR_ARG(at.topic), at.partition,
	                    reason.len ? ": " : "", STR_ARG(reason));
}

static const char *find_failed_replica(struct svc *s, struct store_txn *txn, const struct fsm_member *m)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	const char *found = NULL;

	if (fsm_has_reported(&m->observed, REPLICA_FAILED) &&
	    fsm_conditions_open(&it, txn, REPLICA_FAILED, m->id) == 0 && fsm_place_next(&it, &at) == 0)
		found = describe_failure(at, fsm_replica_fault(txn, m, at.topic, at.partition).reason, &s->arena);
	fsm_place_close(&it);
	return found;
}

static const char *find_failed_shard(struct svc *s, struct store_txn *txn, const struct fsm_member *m)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	const char *found = NULL;
	const int rc = fsm_held_open(&it, txn, m->id, NULL);

	while (rc == 0 && !found && fsm_place_next(&it, &at) == 0) {
		const struct fsm_run run = fsm_get_run(txn, at.topic, at.partition);

		if ((at.roles & FSM_ROLE_OWNER) && fsm_run_is_offline(&run))
			found = describe_failure(at, fsm_own_fault(txn, m, at.topic, at.partition).reason, &s->arena);
	}
	fsm_place_close(&it);
	return found;
}

/* A worker releases a shard that keeps failing, so a worker whose shards all fail may own none. */
static const char *find_released_shard(struct svc *s, struct store_txn *txn, const struct fsm_member *m)
{
	const uint64_t steady_ms = fsm_steady_ms(s->shared->fsm);
	struct fsm_place_iter it = { 0 };
	struct fsm_shard_fault fault;
	struct fsm_place at;
	const char *found = NULL;
	const int rc = fsm_shard_faults_open(&it, txn);

	for (size_t i = 0; rc == 0 && !found && i < SHARD_FAULTS_SEARCHED && fsm_place_next(&it, &at) == 0; i++) {
		if (!fsm_get_shard_fault(txn, at.topic, at.partition, steady_ms, &fault) ||
		    fsm_shard_is_blamed(txn, at.topic, at.partition))
			continue;
		if (str_eq(fault.worker, m->id))
			found = describe_failure(at, fault.reason, &s->arena);
		else if (fsm_shard_was_given_up_by(&fault, m->id))
			found = describe_failure(at, STR_LIT(""), &s->arena);
	}
	fsm_place_close(&it);
	return found;
}

static const char *find_failure(struct svc *s, struct store_txn *txn, const struct fsm_member *m)
{
	if (m->kind != FSM_KIND_WORKER)
		return find_failed_replica(s, txn, m);
	const struct fsm_worker_history h = fsm_get_worker_history(txn, m->id);

	if (h.verdict.blame != BLAME_NONE)
		return arena_printf(&s->arena, "its %s is at fault: %s", blame_names[h.verdict.blame],
		                    blame_verdict_describe(&h.verdict, &s->arena));
	const char *found = find_failed_shard(s, txn, m);

	if (!found)
		found = find_released_shard(s, txn, m);
	if (!found && m->worker.readiness == FSM_WORKER_FAILING)
		found = "its first shards have failed to start";
	return found;
}

static struct svc_condition measure_condition(const struct fsm_member *m, enum measure_kind kind, const char *state,
                                              const char *usual_cause)
{
	const struct str reason = m->observed.liveness.measures[kind].reason;

	return (struct svc_condition){ state, SVC_LEVEL_WARNING, reason.len ? reason : str_of(usual_cause) };
}

static struct svc_condition delay_condition(const struct fsm_member *m, struct arena *arena)
{
	struct svc_condition c = measure_condition(m, MEASURE_DELAY, "delayed", "it has failed recently");

	if (m->observed.failure.len)
		c.cause = str_of(arena_printf(arena, STR_FMT "; last failure: " STR_FMT, STR_ARG(c.cause),
		                              STR_ARG(m->observed.failure)));
	return c;
}

static struct svc_condition drain_condition(struct svc *s, struct store_txn *txn, const struct fsm_member *m)
{
	struct fsm_drain drain;

	if (fsm_get_drain(txn, m->id, &drain) == 0 && drain.code.len > 0)
		return condition_of("draining", SVC_LEVEL_WARNING,
		                    arena_printf(&s->arena, "the drain is blocked: " STR_FMT, STR_ARG(drain.message)));
	if (m->kind == FSM_KIND_WORKER)
		return condition_of("draining", SVC_LEVEL_INFO,
		                    "its shards move away, and it is forgotten once it stops");
	return condition_of("draining", SVC_LEVEL_INFO, "its partitions move away, and then it is removed");
}

/* The states are listed from the most serious down, and the first that applies counts. */
struct svc_condition svc_member_condition(struct svc *s, struct store_txn *txn, const struct fsm_member *m)
{
	const struct fsm_fault fault = fsm_member_fault(m);
	const struct fsm_observed *observed = &m->observed;

	if (fault.cause == FSM_FAULT_DOWN)
		return condition_of("down", SVC_LEVEL_ERROR, describe_absence(m, &s->arena));
	if (fault.cause != FSM_FAULT_NONE)
		return (struct svc_condition){ "down", SVC_LEVEL_ERROR, fault.reason };
	if (is_silent_server(s, m))
		return condition_of("down", SVC_LEVEL_ERROR,
		                    arena_printf(&s->arena, "it does not respond to %s", svc_node_status(s, NULL)->id));
	const char *failure = find_failure(s, txn, m);

	if (failure)
		return condition_of("failing", SVC_LEVEL_WARNING, failure);
	if (m->draining)
		return drain_condition(s, txn, m);
	if (fsm_withholds(observed, WITHHOLD_IN_SYNC))
		return measure_condition(m, MEASURE_SET_ASIDE, "set_aside", "the liveness policy has set it aside");
	if (fsm_withholds(observed, WITHHOLD_LEADERSHIP))
		return measure_condition(m, MEASURE_DEMOTE, "demoted", "the liveness policy has demoted it");
	if (observed->marks & MARK_DELAYED)
		return delay_condition(m, &s->arena);
	if (observed->marks & MARK_AVOIDED)
		return measure_condition(m, MEASURE_AVOID, "avoided", "a move to it has stalled");
	if (fsm_in_maintenance(m))
		return condition_of("maintenance", SVC_LEVEL_INFO, "an operator plans to stop it");
	if (m->cordoned)
		return condition_of("cordoned", SVC_LEVEL_INFO, "an operator keeps new partitions off it");
	if (m->kind == FSM_KIND_WORKER && m->worker.readiness == FSM_WORKER_WAITING)
		return condition_of("starting", SVC_LEVEL_INFO, "its first shards do not run yet");
	return condition_of("up", SVC_LEVEL_OK, "");
}
