/* Inject one lasting fault into a healthy fleet, and check that writes resume in time.
 *
 * Healing would hide a rule that only bounds an outage, because the failed broker returns. Here it does not. */
#include "fleet.h"

#define FOREVER_US (3600 * SECOND)
#define SETTLE_MS 30000
/* Covers the timeout under test, at most 2 s, and the election and reports after it, but not the 15 s stall timeout. */
#define RESUME_MS 4000
#define START_MS 3000 /* A new leader has this long to send its first report. */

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

static void expect_writes(const char *after, int within_ms)
{
	last_record_id = fleet.last_record_id;
	if (!world_wait(is_served, (uint64_t)within_ms))
		world_fail("not served: t0 acknowledges no write within %d ms after %s", within_ms, after);
}

static struct broker *leader(void)
{
	return &fleet.brokers[subject()->leader];
}

static void crash_leader(void)
{
	fault_crash(leader(), FOREVER_US);
}

static void crash_follower(void)
{
	fault_crash(any_follower(), FOREVER_US);
}

/* A 0.1.0 leader waits for a nearly current follower for as long as it fetches, whatever the in-sync set is. */
static void stall_follower(void)
{
	const bool fetches = !is_legacy(leader()) && one_in(2);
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
	for (int i = 0; i < fleet.count && !is_legacy(leader()); i++)
		if (i != subject()->leader)
			fault_begin_outage(&fleet.brokers[i], CUT_FROM_PEERS, 2500 * MS);
	world_pass(2400 * MS);
	crash_leader();
}

/* ---- Brokers that keep sending heartbeats ---- */

static void break_leader_disk(void)
{
	fault_begin_outage(leader(), DISK_FAILED, FOREVER_US);
}

static void break_follower_disk(void)
{
	fault_begin_outage(any_follower(), DISK_FAILED, FOREVER_US);
}

/* It goes on acknowledging until its lease has run out. */
static void deafen_leader(void)
{
	fault_begin_outage(leader(), RESPONSES_LOST, FOREVER_US);
	world_pass(SECOND);
}

static void cut_leader_from_peers(void)
{
	fault_begin_outage(leader(), CUT_FROM_PEERS, FOREVER_US);
}

static bool successor_is_blind(void)
{
	if (suffers(leader(), WATCH_STALLED))
		return true;
	for (int i = 0; i < fleet.count; i++)
		if (suffers(&fleet.brokers[i], WATCH_STALLED))
			call_send(NULL, SVC_LEADER_SET, subject_partition(), NULL,
			          "{\"topic_id\":\"%s\",\"expected_epoch\":%" PRIu64 ",\"leader\":\"%s\"}",
			          fleet.partitions[subject_partition()].topic_id, subject()->epoch,
			          fleet.brokers[i].name);
	return false;
}

/* The new leader never learns that it leads. */
static void hand_over_blindly(void)
{
	fault_begin_outage(any_follower(), WATCH_STALLED, FOREVER_US);
	if (!world_wait(successor_is_blind, RESUME_MS))
		world_fail("not served: the operator cannot hand t0 over");
	world_pass(300 * MS);
}

static void cut_one_link(void)
{
	struct broker *follower = any_follower();
	fault_begin_outage(follower, LINK_CUT, FOREVER_US);
	follower->bad_peer = subject()->leader;
}

static void accuse_alone(void)
{
	fault_begin_outage(any_follower(), ACCUSES_WRONGLY, FOREVER_US);
}

static void accuse_late(void)
{
	for (int i = 0; i < fleet.count; i++) {
		fault_begin_outage(&fleet.brokers[i], ACCUSES_LATE, FOREVER_US);
		fleet.brokers[i].bad_peer = subject()->leader;
	}
}

/* ---- Early handover ---- */

/* It goes on accepting writes for as long as its lease lasts. */
static void isolate_leader(void)
{
	fault_begin_outage(leader(), CUT_FROM_SERVERS, FOREVER_US);
	cut_leader_from_peers();
}

static void isolate_unclean_leader(void)
{
	call_send(NULL, SVC_TOPIC_ALTER, subject_partition(), NULL, "{\"unclean\":true}");
	world_pass(500 * MS);
	isolate_leader();
}

static bool has_reachable_leader(void)
{
	return subject()->leader != NOBODY && !suffers(leader(), CUT_FROM_SERVERS);
}

static bool force_election(void)
{
	if (!has_reachable_leader())
		operator_force_leader(fault_choose_broker(subject()->replicas), subject_partition());
	return has_reachable_leader();
}

/* Only an unclean election is left, while the first leader still has its lease. */
static void crash_successors(void)
{
	isolate_leader();
	if (!world_wait(has_reachable_leader, RESUME_MS))
		world_fail("not served: t0 is not handed over early");
	for (int i = 0; i < fleet.count; i++)
		if (!suffers(&fleet.brokers[i], CUT_FROM_SERVERS))
			fault_crash(&fleet.brokers[i], 0);
	world_pass(500 * MS);
	world_wait(force_election, SETTLE_MS);
}

struct drill {
	const char *name;
	void (*inject)(void);
	int failover_after_s, replica_stall_s;
	int resume_ms;
	bool keeps_leader; /* The leader is healthy, and must stay. */
};

static const struct drill drills[] = {
	{ "its leader crashed", crash_leader, 1, 15, RESUME_MS, false },
	{ "a follower crashed", crash_follower, 1, 15, RESUME_MS, false },
	{ "a follower stalled", stall_follower, 1, 1, RESUME_MS, false },
	{ "a follower lost its log", empty_follower, 1, 15, RESUME_MS, false },
	{ "its last in-sync replica crashed", crash_last_in_sync, 1, 1, RESUME_MS, false },
};

/* The timeout is longer than the one-second resolution of a server's heartbeats. */
static const struct drill beside_drill = { "a follower crashed", crash_follower, 2, 15, RESUME_MS, false };

static const struct drill protocol_3_drills[] = {
	{ "its leader's disk failed", break_leader_disk, 1, 15, RESUME_MS, false },
	{ "a follower's disk failed", break_follower_disk, 1, 15, RESUME_MS, false },
	{ "its leader stopped receiving responses", deafen_leader, 1, 15, RESUME_MS, false },
	{ "its leader was cut from its peers", cut_leader_from_peers, 1, 15, RESUME_MS, false },
	{ "a leader without a watch was elected", hand_over_blindly, 1, 1, START_MS + RESUME_MS, false },
	{ "one follower lost its link to the leader", cut_one_link, 1, 1, RESUME_MS, true },
	{ "one follower accused its leader", accuse_alone, 1, 15, RESUME_MS, true },
	{ "its followers accused an earlier leader", accuse_late, 1, 15, RESUME_MS, true },
};

static const struct drill early_handover_drills[] = {
	{ "its leader crashed", crash_leader, 10, 15, RESUME_MS, false },
	{ "its leader was isolated, with unclean elections", isolate_unclean_leader, 3, 15, 3000 + RESUME_MS, false },
	{ "its leader was isolated, and the successors crashed", crash_successors, 5, 15, RESUME_MS, false },
};

static bool is_healthy(void)
{
	const struct metadata *m = fleet.metadata;
	return set_size(subject()->in_sync) >= 3 && subject()->in_sync == subject()->replicas &&
	       !subject()->replacing && subject()->min_in_sync == 2 && !subject()->min_in_sync_wanted &&
	       !subject()->unclean && !subject()->write_without_lease && m->serving == all_brokers() &&
	       !(m->longer_lease & m->modern);
}

/* The change is refused while the partition is moving, so it is repeated. A broker that was set aside under longer
 * timeouts may have minutes left, so the operator uncordons it. A partition that has lost records cannot return to its
 * former brokers until the operator accepts the loss. */
static bool restore_health(void)
{
	for (int i = 0; i < fleet.count; i++)
		if (set_has(fleet.metadata->set_aside, i) && one_in(8))
			call_send(NULL, SVC_MEMBER_PATCH, -1, NULL, "{\"placeable\":true}")->request.member_id =
			    str_of(fleet.brokers[i].name);
	if (subject()->has_loss && one_in(8))
		operator_accept_loss(subject_partition());
	if (!is_healthy() && one_in(8))
		call_send(NULL, SVC_TOPIC_ALTER, subject_partition(), NULL,
		          "{\"replicas\":3,\"min_in_sync\":2,\"unclean\":false,\"write_without_lease\":false}");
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

static void run_drill(const struct drill *d)
{
	/* Brokers keep writing through a short outage, so the servers may still be starting. */
	if (!world_wait(has_controller, SETTLE_MS))
		world_fail("not served: no server leads");
	operator_set_timeouts(d->failover_after_s, 30, d->replica_stall_s);
	settle();
	call_send(NULL, SVC_CONTROL_PAUSE, -1, NULL, "{\"reason\":\"drill\"}")->request.kind = STR_LIT("rebalance");
	/* These drills test the protocol's own evictions. Setting the follower aside would hide a broken one. */
	if (d->inject == crash_follower || d->inject == stall_follower || d->inject == empty_follower)
		call_send(NULL, SVC_POLICY_SET, -1, NULL, "{\"params\":{\"set_aside_slow\":false}}")->request.kind =
		    STR_LIT("liveness");
	/* A leader in maintenance rightly hands over as soon as another replica can lead. */
	for (int i = 0; i < fleet.count && d->keeps_leader; i++)
		operator_stop_maintenance(&fleet.brokers[i], -1);
	settle();
	expect_writes("it became healthy", RESUME_MS);
	world_trace("drill: %s", d->name);
	const uint64_t epoch = subject()->epoch;
	d->inject();
	if (d->keeps_leader)
		world_pass(2 * SECOND);
	if (d->keeps_leader && subject()->epoch != epoch)
		world_fail("not served: the healthy leader of t0 is replaced after %s", d->name);
	expect_writes(d->name, d->resume_ms);
}

/* Only the crash of a follower beside a server tests whose heartbeats count, so such fleets get that drill more often.
 */
static const struct drill *choose_drill(void)
{
	if (plan_one_in("has drill", 6))
		return &drills[plan_draw("drill", ARRAY_LEN(drills))];
	if (w.plan.partition_owners > 0 && plan_one_in("has follower drill", 3))
		return &beside_drill;
	if (brokers_since(PROTOCOL_3) == all_brokers() && plan_one_in("has protocol_3 drill", 3))
		return &protocol_3_drills[plan_draw("protocol_3 drill", ARRAY_LEN(protocol_3_drills))];
	if (early_handover_brokers() == all_brokers() && plan_one_in("has early handover drill", 5))
		return &early_handover_drills[plan_draw("early handover drill", ARRAY_LEN(early_handover_drills))];
	return NULL;
}

bool drills_are_planned(void)
{
	return choose_drill() != NULL;
}

void drills_run(void)
{
	const struct drill *drill = choose_drill();
	if (drill)
		run_drill(drill);
}
