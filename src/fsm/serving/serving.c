/* Derive faults from the observed state. */
#include "fsm/serving/serving.h"

#include "base/fault.h"
#include "fsm/members/steps.h"
#include "fsm/serving/withheld.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"

const char *const fsm_fault_names[FSM_FAULT_COUNT] = {
	[FSM_FAULT_NONE] = "",
	[FSM_FAULT_DOWN] = "down",
	[FSM_FAULT_SERVER_DOWN] = "server_down",
	[FSM_FAULT_UNRESPONSIVE] = "unresponsive",
	[FSM_FAULT_FAILED] = "failed",
	[FSM_FAULT_NO_LEASE] = "no_lease",
	[FSM_FAULT_STARTING] = "starting",
	[FSM_FAULT_NOT_STARTED] = "not_started",
	[FSM_FAULT_ISOLATED] = "isolated",
};

static const struct fsm_fault no_fault = { FSM_FAULT_NONE, { "", 0 } };

/* The broker's own reason, or else a description of the cause. */
static struct fsm_fault fault_of(enum fsm_fault_cause cause, struct str reason)
{
	static const char *const descriptions[FSM_FAULT_COUNT] = {
		[FSM_FAULT_DOWN] = "it sends no heartbeats",
		[FSM_FAULT_SERVER_DOWN] = "the server beside the broker is down",
		[FSM_FAULT_UNRESPONSIVE] = "another broker cannot reach it, and it does not respond to veena",
		[FSM_FAULT_FAILED] = "the broker reported a failure",
		[FSM_FAULT_NO_LEASE] = "its heartbeats arrive, but it does not receive the responses or the watch",
		[FSM_FAULT_STARTING] = "it is still taking over",
		[FSM_FAULT_NOT_STARTED] = "it has not reported since it became the leader",
		[FSM_FAULT_ISOLATED] = "its followers cannot reach it",
	};
	return (struct fsm_fault){ cause, reason.len ? reason : str_of(descriptions[cause]) };
}

void fsm_write_fault(struct json_writer *w, struct fsm_fault f)
{
	if (f.cause == FSM_FAULT_NONE)
		return;
	json_field_cstr(w, "fault", fsm_fault_names[f.cause]);
	json_field_str(w, "fault_reason", f.reason);
}

struct fsm_fault fsm_member_fault(const struct fsm_member *m)
{
	const struct str none = STR_LIT("");
	if (m && !m->alive && m->kind == FSM_KIND_SERVER && m->registration && m->broker_status == FSM_BROKER_ACTIVE)
		return fault_of(FSM_FAULT_SERVER_DOWN, none);
	if (!m || !fsm_member_is_serving(m))
		return fault_of(FSM_FAULT_DOWN, none);
	if (m->observed.marks & MARK_UNRESPONSIVE)
		return fault_of(FSM_FAULT_UNRESPONSIVE, none);
	if (m->observed.reason.len && !SIM_FAULT("broken-leader-stays"))
		return fault_of(FSM_FAULT_FAILED, m->observed.reason);
	return m->observed.marks & MARK_NO_LEASE ? fault_of(FSM_FAULT_NO_LEASE, none) : no_fault;
}

static bool has_condition(struct store_txn *txn, const struct fsm_member *m, enum replica_condition condition,
                          struct str topic, uint32_t partition, struct fsm_condition *out)
{
	return fsm_has_reported(&m->observed, condition) &&
	       fsm_get_condition(txn, condition, m->id, topic, partition, out);
}

struct fsm_fault fsm_replica_fault(struct store_txn *txn, const struct fsm_member *m, struct str topic,
                                   uint32_t partition)
{
	const struct fsm_fault fault = fsm_member_fault(m);
	struct fsm_condition c;
	if (fault.cause || !has_condition(txn, m, REPLICA_FAILED, topic, partition, &c) ||
	    SIM_FAULT("broken-leader-stays"))
		return fault;
	return fault_of(FSM_FAULT_FAILED, c.reason);
}

static struct fsm_fault shard_fault(struct store_txn *txn, struct str topic, uint32_t partition)
{
	const struct fsm_run run = fsm_get_run(txn, topic, partition);
	struct fsm_shard_fault last;
	if (run.state == SHARD_FAILED)
		return fault_of(FSM_FAULT_FAILED, run.error.len ? run.error : STR_LIT("the worker reported a failure"));
	if (run.is_stalled)
		return fault_of(FSM_FAULT_NOT_STARTED, STR_LIT("the shard has not started within move_stall_s"));
	if (run.is_retry && fsm_get_shard_fault(txn, topic, partition, 0, &last))
		return fault_of(FSM_FAULT_NOT_STARTED, last.reason);
	if (fsm_topic_is_growing(txn, topic) && !SIM_FAULT("growth-keeps-routes"))
		return fault_of(FSM_FAULT_STARTING, STR_LIT("the topic has grown, and its old shards must stop first"));
	if (run.is_warming)
		return fault_of(FSM_FAULT_STARTING, STR_LIT("the shard is warming up"));
	return run.state == SHARD_STARTING ? fault_of(FSM_FAULT_STARTING, STR_LIT("the shard is starting")) : no_fault;
}

struct fsm_fault fsm_own_fault(struct store_txn *txn, const struct fsm_member *m, struct str topic, uint32_t partition)
{
	const struct fsm_fault fault = fsm_replica_fault(txn, m, topic, partition);
	struct fsm_condition c;
	if (fault.cause)
		return fault;
	if (m->kind == FSM_KIND_WORKER)
		return shard_fault(txn, topic, partition);
	if (has_condition(txn, m, REPLICA_STARTING, topic, partition, &c))
		return fault_of(FSM_FAULT_STARTING, c.reason);
	if (m->observed.overdue && fsm_get_condition(txn, REPLICA_UNCONFIRMED, m->id, topic, partition, &c) &&
	    c.index <= m->observed.overdue)
		return fault_of(FSM_FAULT_NOT_STARTED, STR_LIT(""));
	return no_fault;
}

struct fsm_fault fsm_leader_fault(struct store_txn *txn, const struct fsm_members *members, struct str leader,
                                  struct str topic, uint32_t partition)
{
	const struct fsm_member *m = fsm_members_find_any(members, leader);
	const struct fsm_fault fault = fsm_own_fault(txn, m, topic, partition);
	struct fsm_replicas set;
	struct str reason;
	if (fault.cause || !(m->observed.marks & MARK_ISOLATED) || fsm_get_replicas(txn, topic, partition, &set) != 0 ||
	    !fsm_is_isolated(txn, members, topic, partition, &set, &reason))
		return fault;
	return fault_of(FSM_FAULT_ISOLATED, reason);
}

bool fsm_is_leader_at_fault(struct store_txn *txn, const struct fsm_member *leader, struct str topic,
                            uint32_t partition)
{
	const enum fsm_fault_cause cause = fsm_own_fault(txn, leader, topic, partition).cause;
	return cause == FSM_FAULT_FAILED || cause == FSM_FAULT_NO_LEASE || cause == FSM_FAULT_NOT_STARTED ||
	       (leader->observed.marks & MARK_ISOLATED);
}

bool fsm_is_isolated(struct store_txn *txn, const struct fsm_members *members, struct str topic, uint32_t partition,
                     const struct fsm_replicas *set, struct str *reason)
{
	size_t accusers = 0, working = 1;
	bool has_successor = false;
	for (size_t i = 1; i < set->count; i++) {
		const struct fsm_member *m = fsm_members_find(members, set->items[i].id);
		struct fsm_condition c;
		if (fsm_replica_fault(txn, m, topic, partition).cause)
			continue;
		working++;
		if (!has_condition(txn, m, REPLICA_ACCUSES, topic, partition, &c))
			continue;
		accusers++;
		/* A follower that is set aside is the likelier cause, and would be no better as the leader. */
		has_successor |=
		    fsm_replica_is_complete(&set->items[i]) && !fsm_withholds(&m->observed, WITHHOLD_IN_SYNC);
		if (reason)
			*reason = c.reason;
	}
	return has_successor && (2 * accusers > working || SIM_FAULT("one-accuser-deposes"));
}

bool fsm_cannot_follow(struct store_txn *txn, struct str id, const struct fsm_observed *o, struct str topic,
                       uint32_t partition)
{
	return o->reason.len || (o->marks & MARK_UNRESPONSIVE) ||
	       (fsm_has_reported(o, REPLICA_FAILED) &&
	        fsm_get_condition(txn, REPLICA_FAILED, id, topic, partition, NULL));
}

bool fsm_reports_doubt(struct store_txn *txn, struct str id, const struct fsm_observed *o, struct str topic,
                       uint32_t partition)
{
	const struct fsm_member m = { .id = id, .observed = *o };
	return o->reason.len || has_condition(txn, &m, REPLICA_FAILED, topic, partition, NULL) ||
	       has_condition(txn, &m, REPLICA_STARTING, topic, partition, NULL);
}

bool fsm_replica_is_in_doubt(struct store_txn *txn, struct str id, struct str topic, uint32_t partition)
{
	struct fsm_observed o;
	return fsm_member_has_steps(txn, id) || fsm_get_observed(txn, id, &o) != 0 ||
	       fsm_reports_doubt(txn, id, &o, topic, partition);
}

static bool has_unreported_faults(const struct fsm_member *m)
{
	return m->observed.overdue || (m->observed.marks & MARK_ISOLATED);
}

bool fsm_member_may_have_faults(const struct fsm_member *m)
{
	return fsm_member_fault(m).cause || has_unreported_faults(m) ||
	       fsm_has_reported(&m->observed, REPLICA_FAILED) || fsm_has_reported(&m->observed, REPLICA_STARTING);
}

/* Add the iterator's partitions that `m` owns and that have this cause, or any for FSM_FAULT_NONE. Closes it. */
static int count_faults(struct fsm_place_iter *it, struct store_txn *txn, const struct fsm_members *members,
                        const struct fsm_member *m, enum fsm_fault_cause cause, uint32_t *out)
{
	struct fsm_place at;
	int rc;
	while ((rc = fsm_place_next(it, &at)) == 0) {
		const enum fsm_fault_cause found = fsm_leader_fault(txn, members, m->id, at.topic, at.partition).cause;
		struct fsm_topic topic;
		struct fsm_owner o;
		if (!found || (cause && found != cause) || fsm_get_topic(txn, at.topic, &topic) != 0 ||
		    at.partition >= topic.partition_count)
			continue;
		fsm_topic_owner(&topic, at.partition, &o);
		*out += str_eq(o.owner, m->id);
	}
	fsm_place_close(it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int fsm_count_unserved(struct store_txn *txn, const struct fsm_members *members, const struct fsm_member *m,
                       uint32_t *out)
{
	struct fsm_member_counts counts;
	struct fsm_place_iter it;
	*out = 0;
	if (!fsm_member_may_have_faults(m))
		return 0;
	int rc = fsm_get_member_counts(txn, m->id, &counts);
	if (rc || counts.owned == 0 || fsm_member_fault(m).cause) {
		*out = counts.owned;
		return rc;
	}
	if (has_unreported_faults(m)) {
		rc = fsm_held_open(&it, txn, m->id, NULL);
		return rc ? rc : count_faults(&it, txn, members, m, FSM_FAULT_NONE, out);
	}
	rc = fsm_conditions_open(&it, txn, REPLICA_FAILED, m->id);
	if (rc == 0)
		rc = count_faults(&it, txn, members, m, FSM_FAULT_FAILED, out);
	if (rc == 0)
		rc = fsm_conditions_open(&it, txn, REPLICA_STARTING, m->id);
	return rc ? rc : count_faults(&it, txn, members, m, FSM_FAULT_STARTING, out);
}
