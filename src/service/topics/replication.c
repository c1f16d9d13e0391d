/* Change a topic's replicas and min_in_sync without taking partitions out of service unannounced. */
#include <inttypes.h>

#include "base/clock.h"
#include "fsm/partitions/facts.h"
#include "fsm/serving/serving.h"
#include "fsm/topics/minimum.h"
#include "model/topic_options.h"
#include "service/members/members.h"
#include "service/topics/topic_write.h"

#define HEARTBEAT_POLL_MS 50
#define HEARTBEAT_SLACK_MS 3000
#define HEARTBEAT_WAIT_MAX_MS 8000 /* A forwarded request must end in time. */

static void apply_request(struct svc_topic_write *w, struct topic_option_request given)
{
	for (enum topic_option option = 0; option < TOPIC_OPTION_COUNT; option++) {
		if (given.values[option].set)
			topic_option_set(&w->extra, option, given.values[option].value);
	}
}

/* The first field of a create or alter body that concerns records, or NULL. */
#define RECORD_FIELD_OF(b)                                                                                             \
	((b)->retention_ms.set                    ? "retention_ms"                                                     \
	 : (b)->max_in_flight_per_partition.set   ? "max_in_flight_per_partition"                                      \
	 : (b)->max_acked_ahead_per_partition.set ? "max_acked_ahead_per_partition"                                    \
	 : (b)->schema.len                        ? "schema"                                                           \
	                                          : NULL)

static enum svc_verdict check_stateless(struct svc_task *t, const char *record_field, struct svc_answer *a)
{
	const struct svc_topic_write *w = t->data;
	const struct topic_extra *x = &w->extra;
	const char *field = x->replicas > 1  ? "replicas"
	                    : x->unclean     ? "unclean"
	                    : x->replica_lag ? "replica_lag"
	                                     : NULL;

	if (t->rq.op != SVC_TOPIC_CREATE && x->stateless != w->old_extra.stateless)
		svc_fail(a, 400, "bad_field", "stateless", "stateless: cannot change after the topic is created");
	else if (x->stopped && !x->stateless)
		svc_fail(a, 400, "bad_field", "stopped", "stopped: only a stateless topic can be stopped");
	else if (x->stateless && field)
		svc_fail(a, 400, "bad_field", field,
		         "%s: a stateless topic has no replicas; its shards fail over anyway", field);
	else if (x->stateless && record_field)
		svc_fail(a, 400, "bad_field", record_field, "%s: a stateless topic has no records", record_field);
	else
		return SVC_VERDICT_OK;
	a->index = fsm_reader_index(&t->svc->reader);
	return SVC_VERDICT_REFUSED;
}

static enum svc_verdict check_durability(struct svc_task *t, const struct opt_i64 *min_in_sync, struct svc_answer *a)
{
	const struct topic_extra *x = &((const struct svc_topic_write *)t->data)->extra;
	const int64_t minimum = min_in_sync->set        ? min_in_sync->value
	                        : x->min_in_sync_wanted ? x->min_in_sync_wanted
	                                                : topic_min_in_sync(x);

	if (minimum < 1 || minimum > x->replicas)
		svc_fail(a, 400, "bad_field", "min_in_sync",
		         "min_in_sync: must be between 1 and replicas (%" PRId64 "), not %" PRId64 "%s", x->replicas,
		         minimum, min_in_sync->set ? "" : "; lower it in the same request");
	else if (x->write_without_lease && x->unclean)
		svc_fail(a, 400, "bad_field", "write_without_lease",
		         "write_without_lease: cannot be combined with unclean, because two leaders could acknowledge "
		         "writes");
	else
		return SVC_VERDICT_OK;
	a->index = fsm_reader_index(&t->svc->reader);
	return SVC_VERDICT_REFUSED;
}

static void warn_below_minimum(struct svc_task *t, uint64_t count)
{
	const struct svc_topic_write *w = t->data;

	if (count > 0)
		svc_write_warn(t, "below_min_in_sync", count,
		               "%" PRIu64 " partition%s writes until %" PRId64 " replicas are in sync", count,
		               count == 1 ? " rejects" : "s reject", topic_min_in_sync(&w->extra));
}

static int64_t count_receivers(struct svc_task *t)
{
	const struct fsm_members *members;
	int64_t count = 0;
	struct err e;

	if (fsm_reader_members(&t->svc->reader, &members, &e) != 0)
		return 0;
	for (size_t i = 0; i < members->count; i++)
		count += fsm_members_replica_receiver(members, members->rows[i].id) == 0;
	return count;
}

static void warn_if_too_few_members(struct svc_task *t)
{
	const struct svc_topic_write *w = t->data;
	const int64_t receivers = count_receivers(t);

	if (receivers < w->extra.replicas)
		svc_write_warn(t, "too_few_members", (uint64_t)w->plan.topic.partitions,
		               "%" PRId64 " replicas need as many members, but only %" PRId64 " can take a replica now",
		               w->extra.replicas, receivers);
}

/* The minimum may be a default that the operator never chose. */
static void warn_if_all_are_needed(struct svc_task *t)
{
	const struct svc_topic_write *w = t->data;

	if (w->extra.replicas > 1 && topic_min_in_sync(&w->extra) == w->extra.replicas)
		svc_write_warn(t, "all_replicas_needed", (uint64_t)w->plan.topic.partitions,
		               "min_in_sync stays %" PRId64 ", so writes stop whenever one of the %" PRId64
		               " replicas is down; lower min_in_sync to prevent that",
		               w->extra.replicas, w->extra.replicas);
}

void svc_replication_warn_new(struct svc_task *t)
{
	const struct svc_topic_write *w = t->data;
	uint64_t count = 0;

	if (w->extra.min_in_sync == 0)
		return;
	const int64_t receivers = t->rq.dry_run ? count_receivers(t) : 0;

	for (size_t i = 0; i < w->want_count; i++)
		count += (t->rq.dry_run ? receivers : (int64_t)w->wants[i].owners.count) < w->extra.min_in_sync;
	warn_below_minimum(t, count + w->below_minimum);
}

/* For a request that names no minimum. It never lowers one, or replaces one that is wanted. */
static void apply_default_minimum(struct topic_extra *x)
{
	const int64_t minimum = topic_default_min_in_sync(x->replicas);

	if (minimum > topic_min_in_sync(x) && x->min_in_sync_wanted == 0)
		x->min_in_sync = minimum;
}

enum svc_verdict svc_replication_plan_create(struct svc_task *t, const struct topic_create *b, struct svc_answer *a)
{
	struct svc_topic_write *w = t->data;
	const char *record_field = b->visibility_timeout_ms.set ? "visibility_timeout_ms" : RECORD_FIELD_OF(b);

	apply_request(w, topic_options_of_create(b));
	if (!b->min_in_sync.set)
		apply_default_minimum(&w->extra);
	RETURN_UNLESS_OK(check_stateless(t, record_field, a));
	return check_durability(t, &b->min_in_sync, a);
}

/* ---- raising min_in_sync ---- */

/* The new value waits for replicas that have yet to be copied, and for members in maintenance. It does not wait for a
 * broker that is down if the request names it: the operator then asks for durability over availability, and gets a
 * warning. */
static int plan_raise(struct svc_task *t, struct store_txn *txn, const struct topic_extra *old, bool is_named)
{
	struct svc_topic_write *w = t->data;
	const int64_t minimum = w->extra.min_in_sync;
	struct fsm_shortfall lacking;
	const int rc = fsm_count_shortfall(txn, t->rq.topic, minimum, UINT32_MAX, &lacking);

	if (rc != 0 || (is_named ? lacking.replicas : lacking.in_sync) == 0) {
		w->below_minimum = lacking.in_sync;
		return rc;
	}
	w->extra.min_in_sync_wanted = minimum;
	w->extra.min_in_sync = old->min_in_sync;
	svc_write_warn(t, "min_in_sync_pending", lacking.in_sync,
	               "min_in_sync stays %" PRId64 " until %" PRIu32 " partition%s %" PRId64 " replicas in sync%s",
	               topic_min_in_sync(old), lacking.in_sync, lacking.in_sync == 1 ? " has" : "s have", minimum,
	               lacking.has_maintenance ? " outside maintenance" : "");
	return 0;
}

/* ---- lowering replicas ---- */

static void on_polled(struct svc_task *t, enum svc_wake why)
{
	(void)why;
	svc_write_check(t);
}

static void poll_heartbeats(struct svc_task *t)
{
	t->resume = on_polled;
	svc_task_wait_applied(t, UINT64_MAX, HEARTBEAT_POLL_MS);
}

enum leader_state { LEADER_WORKS, LEADER_UNCONFIRMED, LEADER_DOWN };

/* A crashed leader looks alive until the failover. If its replica is to be the only one, the leader must therefore
 * send a heartbeat after the request has arrived. It must also have sent its first report: until then, a leader of a
 * system that acknowledges by quorum may still need records from the other replicas. */
static enum leader_state check_leader(struct svc_task *t, struct store_txn *txn, const struct fsm_members *members,
                                      struct str id, uint32_t partition)
{
	const struct svc_topic_write *w = t->data;
	const struct fsm_member *m = fsm_members_find(members, id);
	const struct member_timing timing = svc_member_timing(t->svc->shared);
	const uint64_t waited_ms = clock_mono_ms() - w->waiting_since_ms;
	const uint64_t limit_ms = timing.heartbeat_ms + HEARTBEAT_SLACK_MS;
	struct fsm_broker broker;

	if (!fsm_member_is_serving(m))
		return LEADER_DOWN;
	if (w->extra.replicas > 1)
		return LEADER_WORKS; /* The rebalance drops a replica only while enough others work. */
	if (fsm_in_maintenance(m) || fsm_leader_fault(txn, members, id, t->rq.topic, partition).cause ||
	    !fsm_member_is_responsive(m, (double)svc_control_silence_ms(id), timing.late_ms))
		return LEADER_DOWN;
	const bool can_wait = !t->rq.dry_run && limit_ms <= HEARTBEAT_WAIT_MAX_MS;

	if (fsm_get_condition(txn, REPLICA_UNCONFIRMED, id, t->rq.topic, partition, NULL))
		return can_wait && waited_ms < limit_ms ? LEADER_UNCONFIRMED : LEADER_DOWN;
	if (!can_wait || !(m->features & BROKER_LEASE) ||
	    (fsm_get_broker(txn, id, &broker) == 0 && broker.lease.from > w->waiting_since))
		return LEADER_WORKS;
	return waited_ms < limit_ms ? LEADER_UNCONFIRMED : LEADER_DOWN;
}

static enum svc_verdict check_leaders(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_topic_write *w = t->data;
	const struct fsm_members *members;
	struct fsm_topic stored;
	bool waits = false;
	struct err e;

	*rc = fsm_reader_members(&t->svc->reader, &members, &e);
	if (*rc == 0)
		*rc = fsm_get_topic(txn, t->rq.topic, &stored);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	if (!w->waiting_since) {
		w->waiting_since = svc_node_status(t->svc, NULL)->last_index;
		w->waiting_since_ms = clock_mono_ms();
	}
	for (uint32_t p = 0; p < stored.partition_count; p++) {
		struct fsm_owner o;

		fsm_topic_owner(&stored, p, &o);
		const enum leader_state state = o.owner.len ? check_leader(t, txn, members, o.owner, p) : LEADER_WORKS;

		waits |= state == LEADER_UNCONFIRMED;
		if (state != LEADER_DOWN)
			continue;
		svc_fail_write(
		    a, 409, "owner_dead", "none", fsm_reader_index(&t->svc->reader),
		    "cannot lower replicas: " STR_FMT
		    " leads partition %u and is down, not serving or in maintenance; retry after the failover",
		    STR_ARG(o.owner), p);
		return SVC_VERDICT_REFUSED;
	}
	return waits ? svc_write_defer(t, poll_heartbeats) : SVC_VERDICT_OK;
}

static bool is_unwanted_addition(struct svc_task *t, struct store_txn *txn, const struct fsm_move *m)
{
	const struct svc_topic_write *w = t->data;
	struct fsm_replicas set;
	int64_t established = 0;

	if (m->kind != FSM_MOVE_ADD || !str_eq(m->topic, t->rq.topic) ||
	    fsm_get_replicas(txn, m->topic, m->partition, &set) != 0)
		return false;
	for (size_t i = 0; i < set.count; i++)
		established += !set.items[i].coming;
	return established >= w->extra.replicas;
}

enum svc_verdict svc_replication_plan_alter(struct svc_task *t, struct store_txn *txn, const struct topic_alter *b,
                                            struct svc_answer *a, int *rc)
{
	struct svc_topic_write *w = t->data;
	const struct topic_extra *old = &w->old_extra;

	w->below_minimum = 0;
	apply_request(w, topic_options_of_alter(b));
	if (b->min_in_sync.set)
		w->extra.min_in_sync_wanted = 0;
	else if (w->extra.replicas > old->replicas)
		apply_default_minimum(&w->extra);
	RETURN_UNLESS_OK(check_stateless(t, RECORD_FIELD_OF(b), a));
	if (w->extra.replicas < old->replicas)
		RETURN_UNLESS_OK(check_leaders(t, txn, a, rc));
	RETURN_UNLESS_OK(check_durability(t, &b->min_in_sync, a));
	if (w->extra.replicas < old->replicas && !b->min_in_sync.set)
		warn_if_all_are_needed(t);
	if (w->extra.min_in_sync > old->min_in_sync)
		*rc = plan_raise(t, txn, old, b->min_in_sync.set);
	if (*rc == 0 && w->extra.replicas > old->replicas && w->extra.replicas > 1) {
		/* The warning `min_in_sync_pending` already says that replicas are lacking. */
		if (!(b->min_in_sync.set && w->extra.min_in_sync_wanted))
			warn_if_too_few_members(t);
		*rc = svc_warn_if_replicas_do_not_fit(t, txn);
	}
	return *rc == 0 ? SVC_VERDICT_OK : SVC_VERDICT_FAILED;
}

enum svc_verdict svc_replication_abort_surplus(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	const struct svc_topic_write *w = t->data;
	struct fsm_moves aborted;

	if (w->extra.replicas >= w->old_extra.replicas || w->extra.replicas == 1)
		return SVC_VERDICT_OK;
	return svc_aborts_add(t, txn, is_unwanted_addition, &aborted, a, rc);
}
