/* Inject one lasting fault into a healthy fleet, and check that writes resume in time.
 *
 * Healing would hide a rule that only bounds an outage, because the failed broker returns. Here it does not. */
#include "fleet.h"

#define FOREVER_US (3600 * SECOND)
#define SETTLE_MS 30000
/* Covers the timeout under test, at most 2 s, and the election and reports after it, but not the 15 s stall timeout. */
#define RESUME_MS 4000

static uint32_t last_record_id;

static int subject_partition(void)
{
	return fleet.metadata->first_partition[0];
}

static const struct assignment_state *subject(void)
{
	return &fleet.metadata->partitions[subject_partition()];
}

/* Prefer a broker beside a server: its server keeps sending heartbeats. */
static struct broker *any_follower(void)
{
	const broker_set followers = subject()->in_sync & ~set_of(subject()->leader);
	const broker_set beside = followers & (set_of(w.plan.partition_owners) - 1);
	return fault_choose_broker(beside ? beside : followers);
}

static bool is_served(void)
{
	return ledger_last_acked_id(subject_partition()) > last_record_id;
}

static void expect_writes(const char *after)
{
	last_record_id = fleet.last_record_id;
	if (!world_wait(is_served, RESUME_MS))
		world_fail("not served: t0 acknowledges no write within %d ms after %s", RESUME_MS, after);
}

static void crash_leader(void)
{
	fault_crash(&fleet.brokers[subject()->leader], FOREVER_US);
}

static void crash_follower(void)
{
	fault_crash(any_follower(), FOREVER_US);
}

/* A 0.1.0 leader waits for a nearly current follower for as long as it fetches, whatever the in-sync set is. */
static void stall_follower(void)
{
	const bool fetches = !is_legacy(&fleet.brokers[subject()->leader]) && one_in(2);
	fault_begin_outage(any_follower(), fetches ? DISK_STALLED : CUT_FROM_PEERS, FOREVER_US);
}

/* The follower does not notice, so only its leader's reports reveal the loss. */
static void empty_follower(void)
{
	struct broker *b = any_follower();
	fault_begin_outage(b, DISK_STALLED, FOREVER_US);
	storage_damage(b, subject_partition(), 0);
}

/* The last follower to leave the in-sync set stays eligible, and takes over when it returns. */
static void crash_last_in_sync(void)
{
	const int leader = subject()->leader;
	for (int i = 0; i < fleet.count && !is_legacy(&fleet.brokers[leader]); i++)
		if (i != leader)
			fault_begin_outage(&fleet.brokers[i], CUT_FROM_PEERS, 2500 * MS);
	world_pass(2400 * MS);
	crash_leader();
}

enum { FOLLOWER_CRASH = 1 };

static const struct drill {
	const char *name;
	void (*inject)(void);
	int replica_stall_s;
} drills[] = {
	{ "its leader crashed", crash_leader, 15 },
	[FOLLOWER_CRASH] = { "a follower crashed", crash_follower, 15 },
	{ "a follower stalled", stall_follower, 1 },
	{ "a follower lost its log", empty_follower, 15 },
	{ "its last in-sync replica crashed", crash_last_in_sync, 1 },
};

static bool is_healthy(void)
{
	const struct metadata *m = fleet.metadata;
	return set_size(subject()->in_sync) >= 3 && subject()->in_sync == subject()->replicas &&
	       subject()->min_in_sync == 2 && m->serving == all_brokers() && !(m->longer_lease & m->modern);
}

/* The change is refused while the partition is moving, so it is repeated. */
static bool restore_health(void)
{
	if (!is_healthy() && one_in(8))
		call_send(NULL, SVC_TOPIC_ALTER, subject_partition(), NULL, "{\"replicas\":3,\"min_in_sync\":2}");
	return is_healthy();
}

static void settle(void)
{
	world_pass(600 * MS);
	if (!world_wait(restore_health, SETTLE_MS))
		world_fail("not served: t0 does not return to three in-sync replicas");
}

static bool has_controller(void)
{
	for (int i = 0; i < w.plan.nodes; i++)
		if (world_is_up(i) && node_is_leader(w.nodes[i].node))
			return true;
	return false;
}

static void run_drill(const struct drill *d, int failover_after_s)
{
	/* Brokers keep writing through a short outage, so the servers may still be starting. */
	if (!world_wait(has_controller, SETTLE_MS))
		world_fail("not served: no server leads");
	call_send(NULL, SVC_TOPIC_ALTER, subject_partition(), NULL,
	          "{\"unclean\":false,\"write_without_lease\":false}");
	operator_set_timeouts(failover_after_s, 30, d->replica_stall_s);
	settle();
	call_send(NULL, SVC_CONTROL_PAUSE, -1, NULL, "{\"reason\":\"drill\"}")->request.kind = STR_LIT("rebalance");
	settle();
	expect_writes("it became healthy");
	world_trace("drill: %s", d->name);
	d->inject();
	expect_writes(d->name);
}

/* Only the crash of a follower beside a server tests whose heartbeats count, so such fleets get that drill more often.
 */
void drills_run(void)
{
	if (plan_one_in("has drill", 6))
		run_drill(&drills[plan_draw("drill", ARRAY_LEN(drills))], 1);
	else if (w.plan.partition_owners > 0 && plan_one_in("has follower drill", 3))
		run_drill(&drills[FOLLOWER_CRASH],
		          2); /* longer than the one-second resolution of a server's heartbeats */
}
