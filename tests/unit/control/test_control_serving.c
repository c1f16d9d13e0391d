/* Brokers that run but do not serve: what veena shows, and what it does about them. The timeouts are the defaults. */
#include "tests/support/serving_world.h"

#include "fsm/serving/former.h"

static void test_failed_leader_hands_over_to_a_working_replica(void **state)
{
	(void)state;
	start(NEW, "'min_in_sync':2");
	report_epoch(2, "failed", 1);
	report_epoch(1, "failed", 1);
	assert_true(ROUTE_HAS("\"alive\":false,\"fault\":\"failed\",\"fault_reason\":\"disk on fire\""));
	assert_true(HEALTH_HAS("\"offline\":1") && HEALTH_HAS("b1 cannot serve t/0: disk on fire"));
	assert_true(shows(0, SVC_WHY_PARTITION, "b1 does not serve the partition: disk on fire"));
	run(200);
	EXPECT("2: b3 +b1 +b2 *b3");
	assert_true(ROUTE_HAS("\"alive\":true") && HEALTH_HAS("\"offline\":0"));
	assert_true(MEMBER_HAS(1, "\"placeable\":false") && MEMBER_HAS(1, "\"failures\":1,"));
	assert_true(MEMBER_HAS(1, "\"delayed\":true"));
}

static void test_last_complete_replica_keeps_its_status(void **state)
{
	(void)state;
	start(NEW, NULL);
	report_state(2, "failed");
	EXPECT("1: b1 *b1 +b2 *b3");
	report(1, 0, 0, 0);
	report(2, 0, 0, 0); /* It cannot rejoin while it has the fault. */
	EXPECT("1: b1 *b1 b2 *b3");
	report_state(3, "failed");
	hear("23", 12); /* The leader has died before it could end b3's eligibility. */
	EXPECT("2: b3 +b1 b2 *b3");
	assert_int_equal(call(3, SVC_MEMBER_FAULTS, "{'sequence':%u,'broker':'no disk'}", ++sequence), 200);
	hear("23", 12);
	EXPECT("2: b3 +b1 b2 *b3");
	assert_true(HEALTH_HAS("b2 cannot serve t/0") && MEMBER_HAS(3, "\"fault_reason\":\"no disk\""));
}

static void test_follower_that_holds_up_writes_is_a_health_reason(void **state)
{
	(void)state;
	start(OLD, NULL);
	for (int i = 0; i < 3; i++) {
		assert_false(HEALTH_HAS("replica_stalled"));
		report(2, 0, 5, 0);
		hear("123", 3);
	}
	assert_true(HEALTH_HAS("writes to t/0 wait 6.0 s for b2"));
	report(2, 5, 5, 0);
	hear("123", 5);
	assert_false(HEALTH_HAS("replica_stalled"));
}

static void test_reports_are_ordered_and_bound_to_the_session(void **state)
{
	(void)state;
	start(NEW, NULL);
	assert_int_equal(call(3, SVC_MEMBER_FAULTS, "{'sequence':2,'broker':'new'}"), 200);
	assert_int_equal(call(3, SVC_MEMBER_FAULTS, "{'sequence':1}"), 200);
	assert_true(MEMBER_HAS(3, "\"fault_reason\":\"new\""));
	register_again(3, NEW);
	assert_false(MEMBER_HAS(3, "fault"));
	assert_int_equal(call(3, SVC_MEMBER_FAULTS, "{'sequence':1,'broker':'a\\u001bb%0300d'}", 0), 200);
	assert_true(MEMBER_HAS(3, "\"a?b000"));
	assert_int_equal(strcspn(field("fault_reason") + 1, "\""), FAULT_REASON_MAX);
	assert_int_equal(call(3, SVC_MEMBER_FAULTS, "{'sequence':0}"), 400);
	assert_int_equal(call(3, SVC_MEMBER_FAULTS,
	                      "{'sequence':9,'replicas':[{'topic':'t','topic_id':'','partition':0,'state':'sad'}]}"),
	                 400);
	assert_holds(&last, "replicas[0].state");
	sessions[3][3] ^= 1;
	assert_int_equal(call(3, SVC_MEMBER_FAULTS, "{'sequence':9}"), 409);
	assert_int_equal(call(3, SVC_MEMBER_HEARTBEAT, "{'dry_run':true}"), 400);
}

static void send_page(const char *topic, int page, bool more)
{
	assert_int_equal(call(1, SVC_MEMBER_FAULTS,
	                      "{'sequence':%u,'page':%d,'more':%s,'replicas':[{'topic':'%s','topic_id':'" ID1
	                      "','partition':0,'state':'failed'}]}",
	                      ++sequence, page, more ? "true" : "false", topic),
	                 200);
}

static void test_only_the_last_page_withdraws_faults(void **state)
{
	(void)state;
	start(NEW, NULL);
	create_replicated("u", 1);
	assert_int_equal(
	    apply_command(CMD_CONTROL_PAUSE, &(struct cmd_control_pause){ .kind = S("failover"), .paused = true }), 0);
	send_page("t", 0, true);
	assert_true(ROUTE_HAS("failed"));
	send_page("u", 1, false);
	assert_true(HEALTH_HAS("\"offline\":2"));
	send_page("t", 0, true); /* This list is abandoned. */
	send_page("u", 0, true);
	assert_true(ROUTE_HAS("failed"));
	send_page("unknown", 1, false);
	assert_true(HEALTH_HAS("\"offline\":1") && !ROUTE_HAS("failed"));
}

/* The leader starts and fails, and recovers once it follows. Returns how long that took, by the log's clock. */
static uint64_t seconds_to_hand_over(void)
{
	describe();
	const unsigned long long epoch = seen.epoch;
	const int leader = seen.leader;
	const uint64_t began_ms = fsm_steady_ms(world.fsm);
	for (int b = 1; b <= 3; b++)
		report(b, 0, 0, 0);
	report_state(leader, "failed");
	describe();
	for (int s = 0; seen.epoch == epoch && s < 100; s++, describe())
		hear("123", 1);
	const uint64_t took_ms = fsm_steady_ms(world.fsm) - began_ms;
	withdraw(leader);
	return took_ms / 1000;
}

static void test_handovers_slow_down_when_every_replica_fails(void **state)
{
	(void)state;
	start(NEW, NULL);
	for (int i = 0; i < 3; i++)
		assert_in_range(seconds_to_hand_over(), 0, 10);
	assert_in_range(seconds_to_hand_over(), 15, 25);
	assert_in_range(seconds_to_hand_over(), 35, 45);
	assert_false(HEALTH_HAS("flapping"));
	for (int b = 1; b <= 3; b++)
		report(b, 0, 0, 0);
	hear("123", 31); /* This leader works. */
	assert_in_range(seconds_to_hand_over(), 0, 10);
	assert_in_range(seconds_to_hand_over(), 0, 10);
}

static void test_deleted_topic_leaves_no_conditions(void **state)
{
	(void)state;
	uint64_t rows;
	create_fleet(NEW, NULL);
	report_state(1, "starting");
	report_state(2, "failed");
	report_state(3, "leader_unreachable");
	assert_int_equal(store_count(look(), STORE_X_CONDITIONS, &rows), 0);
	fsm_read_end(&reader);
	assert_int_equal(rows, 4);
	assert_int_equal(call(0, SVC_TOPIC_DELETE, "%s", ""), 204);
	hear("123", 1);
	assert_int_equal(store_count(look(), STORE_X_CONDITIONS, &rows), 0);
	fsm_read_end(&reader);
	assert_int_equal(rows, 0);
}

static void hear_without_lease(const char *deaf, const char *others, int seconds)
{
	for (int s = 0; s < seconds; s++) {
		for (const char *b = deaf; *b; b++)
			assert_int_equal(call(*b - '0', SVC_MEMBER_HEARTBEAT, "{'lease_valid':false}"), 200);
		hear(others, 1);
	}
}

static void test_leader_without_a_lease(void **state)
{
	(void)state;
	start(NEW, NULL);
	hear_without_lease("123", "", 2); /* as after an outage of veena */
	hear("123", 6);
	EXPECT("1: b1 *b1 *b2 *b3");
	hear_without_lease("1", "", 1);
	hear_without_lease("123", "", 7);
	EXPECT("1: b1 *b1 *b2 *b3");
	assert_true(ROUTE_HAS("no_lease"));
	hear_without_lease("12", "3", 2);
	EXPECT("2: b3 +b1 *b2 *b3");
	begin_term();
	run(2000);
	assert_true(MEMBER_HAS(1, "no_lease"));
	hear("123", 2);
	assert_false(MEMBER_HAS(1, "fault"));
}

/* Each round applies the heartbeats that have waited, while the next entry takes `commit_ms`. */
static void hear_with_slow_commits(const char *deaf, const char *others, int rounds, int commit_ms)
{
	for (int i = 0; i < rounds; i++) {
		for (const char *b = deaf; *b; b++)
			assert_int_equal(call(*b - '0', SVC_MEMBER_HEARTBEAT, "{'lease_valid':false}"), 200);
		for (const char *b = others; *b; b++)
			assert_int_equal(call(*b - '0', SVC_MEMBER_HEARTBEAT, "{}"), 200);
		for (int ms = 0; ms < commit_ms; ms += 100) {
			world.status.last_index = world.index + 1;
			run(100);
		}
	}
}

static void test_lease_lost_to_slow_commits_is_not_a_fault(void **state)
{
	(void)state;
	start(NEW, NULL);
	for (int commit_ms = 3300; commit_ms < 8000; commit_ms += 700) {
		hear_with_slow_commits("123", "", 30, commit_ms);
		assert_false(HEALTH_HAS("broker_fault"));
	}
	hear_without_lease("1", "23", 1); /* The leader is the last to get its lease back. */
	hear("123", 2);
	EXPECT("1: b1 *b1 *b2 *b3");
	hear_with_slow_commits("1", "23", 10, 1500); /* These are fast enough for a heartbeat. */
	assert_true(MEMBER_HAS(1, "no_lease"));
}

static void test_takeover_that_makes_no_progress(void **state)
{
	(void)state;
	create_fleet(NEW, NULL);
	report_state(1, "starting");
	hear("123", 20);
	EXPECT("1: b1 *b1 *b2 *b3");
	assert_true(ROUTE_HAS("\"fault\":\"starting\"") && HEALTH_HAS("\"offline\":1"));
	withdraw(1); /* Its first report may be on the way. */
	hear("123", 5);
	EXPECT("1: b1 *b1 *b2 *b3");
	hear("123", 4);
	EXPECT("2: b2 +b1 *b2 *b3");
	begin_term(); /* The new controller still knows that b2 has not started. */
	hear("123", 9);
	EXPECT("3: b3 +b1 +b2 *b3");
	report(3, 0, 0, 0);
	hear("123", 20);
	EXPECT("3: b3 b1 b2 *b3");
}

static void test_older_broker_has_no_deadline(void **state)
{
	(void)state;
	create_fleet(OLD, NULL);
	hear("123", 20);
	EXPECT("1: b1 *b1 *b2 *b3");
}

static void test_crash_is_detected(void **state)
{
	(void)state;
	start(EARLY, NULL);
	report_state(2, "leader_unreachable");
	assert_true(MEMBER_HAS(1, "\"prompt\":"));
	EXPECT("1: b1 *b1 *b2 *b3");
	run(500);
	EXPECT("2: b2 +b1 *b2 *b3");
	assert_true(MEMBER_HAS(1, "unresponsive"));
	assert_false(HEALTH_HAS("leader_unreachable"));
}

static void test_new_controller_waits_only_for_the_next_heartbeat(void **state)
{
	(void)state;
	start(EARLY, NULL);
	assert_int_equal(call(0, SVC_SETTINGS_SET, "{'member_heartbeat_ms':2000}"), 200);
	hear("123", 5);
	begin_term();
	run(100);
	hear("123", 1);
	report_state(2, "leader_unreachable");
	hear("23", 1);
	EXPECT("1: b1 *b1 *b2 *b3"); /* Its watch may not have found the new controller yet. */
	hear("23", 2);
	EXPECT("2: b2 +b1 *b2 *b3");
}

static void test_one_bad_link_deposes_no_leader(void **state)
{
	(void)state;
	start(EARLY, NULL);
	report_state(2, "leader_unreachable");
	hear("123", 1);
	for (int i = 0; i < 5; i++) {
		report_state(2, "leader_unreachable");
		assert_false(MEMBER_HAS(1, "prompt"));
		hear("23", 2);
		hear("123", 1);
	}
	EXPECT("1: b1 *b1 *b2 *b3");
	assert_true(HEALTH_HAS("b2 cannot reach the leader of t/0: disk on fire"));
	report_state(3, "leader_unreachable");
	hear("123", 3);
	EXPECT("1: b1 *b1 *b2 *b3");
	hear("123", 3);
	EXPECT("2: b2 +b1 *b2 *b3");
}

static void expect_no_early_handover(void)
{
	hear("23", 5);
	EXPECT("1: b1 *b1 *b2 *b3");
	const struct cmd_leader_elect election = { .at = { S("t"), S(ID1), 0, seen.version }, .leader = S("b2") };
	assert_int_equal(apply_command(CMD_EARLY_HANDOVER, &election), FSM_LEASE_ACTIVE);
	hear("23", 7);
	EXPECT("2: b2 +b1 *b2 *b3");
}

static void test_late_accusation_is_ignored(void **state)
{
	(void)state;
	start(EARLY, NULL);
	report_epoch(2, "leader_unreachable", 0);
	expect_no_early_handover();
}

static void test_unclean_topic_waits_for_the_lease(void **state)
{
	(void)state;
	start(EARLY, "'unclean':true");
	report_state(2, "leader_unreachable");
	expect_no_early_handover();
}

static void test_every_replica_must_promise(void **state)
{
	(void)state;
	start(EARLY, NULL);
	register_again(3, NEW);
	report_state(2, "leader_unreachable");
	expect_no_early_handover();
}

static void test_heartbeat_voids_a_planned_early_handover(void **state)
{
	(void)state;
	start(EARLY, NULL);
	assert_int_equal(
	    apply_command(CMD_CONTROL_PAUSE, &(struct cmd_control_pause){ .kind = S("failover"), .paused = true }), 0);
	report_state(2, "leader_unreachable");
	run(500);
	assert_true(ROUTE_HAS("unresponsive"));
	hear("1", 1);
	EXPECT("1: b1 *b1 *b2 *b3");
	const struct cmd_leader_elect election = { .at = { S("t"), S(ID1), 0, seen.version }, .leader = S("b2") };
	assert_int_equal(apply_command(CMD_EARLY_HANDOVER, &election), FSM_LEASE_ACTIVE);
}

/* b1 goes on sending heartbeats, but may not receive the responses. */
static void test_unclean_election_waits_for_the_deposed_leader(void **state)
{
	(void)state;
	start(EARLY, NULL);
	report_with(3, 0, 0, 0, ",'in_sync':false");
	report_state(2, "leader_unreachable");
	run(500);
	report(2, 0, 0, 0);
	assert_int_equal(call(2, SVC_MEMBER_LEAVE, "{'mode':'restart'}"), 200);
	EXPECT("2: none b1 *b2 b3");
	begin_term();
	hear("13", 8);
	describe();
	const struct cmd_leader_elect unclean = { { S("t"), S(ID1), 0, seen.version }, S("b3"), .unclean = true };
	assert_int_equal(apply_command(CMD_LEADER_ELECT, &unclean), FSM_LEASE_ACTIVE);
	assert_int_equal(call(2, SVC_MEMBER_LOST, "{'accept_data_loss':true}"), 409);
	assert_holds(&last, "lease_active");
	hear("13", 4);
	assert_int_equal(apply_command(CMD_LEADER_ELECT, &unclean), 0);
}

static void test_mass_accusation_shuffles_nothing(void **state)
{
	(void)state;
	create_fleet(NEW, NULL);
	create_replicated("u", 1);
	assert_int_equal(apply_command(CMD_LEADER_CHANGE,
	                               &(struct cmd_leader_change){ S("u"), S(ID1), 0, 1, S("b2"), false, S("") }),
	                 0);
	report(1, 0, 0, 0);
	assert_int_equal(call(2, SVC_REPLICAS_FETCH,
	                      "{'reports':[{'topic':'u','topic_id':'" ID1 "','partition':0,'leader_epoch':2,"
	                      "'replica':'b2','leo':0,'leader_leo':0,'high_watermark':0}]}"),
	                 200);
	for (int b = 1; b <= 3; b++)
		assert_int_equal(call(b, SVC_MEMBER_FAULTS,
		                      "{'sequence':%u,'replicas':["
		                      "{'topic':'t','topic_id':'" ID1
		                      "','partition':0,'leader_epoch':1,'state':'leader_unreachable'},"
		                      "{'topic':'u','topic_id':'" ID1
		                      "','partition':0,'leader_epoch':2,'state':'leader_unreachable'}]}",
		                      ++sequence),
		                 200);
	hear("123", 15);
	EXPECT("1: b1 *b1 *b2 *b3");
	assert_true(HEALTH_HAS("\"leaders_accused\",\"severity\":\"critical\""));
	withdraw(1);
	hear("123", 2);
	EXPECT("1: b1 *b1 *b2 *b3"); /* The remaining accusations may be about to end too. */
	hear("123", 4);
	EXPECT("2: b3 +b1 *b2 *b3");
	assert_false(HEALTH_HAS("leaders_accused"));
}

static int seconds_delayed(int broker)
{
	int s = 0;
	for (run(100); MEMBER_HAS(broker, "\"placeable\":false"); s++)
		hear("123", 1);
	return s;
}

static void test_crash_loop_is_delayed_for_longer_each_time(void **state)
{
	(void)state;
	char proof[200];
	world.stamps_follow_clock = true;
	begin(OLD, NULL);
	report(1, 0, 0, 0);
	hear("123", 5);
	for (int i = 0; i < 5; i++) {
		snprintf(proof, sizeof(proof), OLD ",'previous_session':'%s'", sessions[3] + 3);
		restart(3, proof);
	}
	restart(3, OLD);
	restart(3, OLD);
	assert_int_equal(seconds_delayed(3), 0);
	restart(3, OLD);
	assert_true(HEALTH_HAS("b3 has failed 3 times"));
	assert_true(HEALTH_HAS("most recently"));
	assert_in_range(seconds_delayed(3), 19, 22);
	assert_false(HEALTH_HAS("flapping"));
	restart(3, OLD);
	assert_in_range(seconds_delayed(3), 39, 42);
	hear("123", 302);
	assert_false(MEMBER_HAS(3, "failures"));
}

static void test_delay_leaves_half_of_the_fleet(void **state)
{
	(void)state;
	start(OLD, NULL);
	for (int i = 0; i < 9; i++)
		restart(1 + i % 3, OLD);
	assert_int_equal(seconds_delayed(2) + seconds_delayed(3), 0);
	assert_true(HEALTH_HAS("(and 2 other brokers)"));
}

static void test_registrations_are_compared(void **state)
{
	(void)state;
	begin_term();
	assert_int_equal(call(1, SVC_MEMBER_REGISTER, "{'id':'b1','addr':'H:1','tags':{'rack':'a'}}"), 201);
	assert_false(HEALTH_HAS("_address") || HEALTH_HAS("b1: no rack"));
	assert_int_equal(call(2, SVC_MEMBER_REGISTER, "{'id':'b2','addr':'h:1','tags':{'rack':'b'}}"), 201);
	assert_int_equal(call(3, SVC_MEMBER_REGISTER, "{'id':'b3','addr':'[::]:1'}"), 201);
	assert_true(HEALTH_HAS("\"duplicate_address\",\"severity\":\"notice\",\"message\":\"b1 (H:1), b2 (h:1):"));
	assert_true(HEALTH_HAS("\"wildcard_address\",\"severity\":\"notice\",\"message\":\"b3 ([::]:1):"));
	assert_true(HEALTH_HAS("\"site_missing\",\"severity\":\"notice\",\"message\":\"b3"));
	assert_int_equal(call(3, SVC_MEMBER_PATCH, "{'labels':{'rack':'c'}}"), 200);
	assert_false(HEALTH_HAS("\"site_missing\",\"severity\":\"notice\",\"message\":\"b3"));
}

static void test_a_first_report_changes_no_partition(void **state)
{
	(void)state;
	create_fleet(NEW, NULL);
	EXPECT("1: b1 *b1 *b2 *b3");
	const uint64_t version = seen.version;
	report(1, 0, 0, 0);
	assert_int_equal(number("version"), version);
	hear("123", 15);
	EXPECT("1: b1 *b1 *b2 *b3");
	assert_int_equal(seen.version, version);
}

static void test_a_confirmation_counts_only_in_its_epoch(void **state)
{
	(void)state;
	create_fleet(NEW, NULL);
	assert_int_equal(apply_command(CMD_LEADER_CONFIRM, &(struct cmd_leader_confirm){ S("t"), 0, S("b1"), 1, 0 }),
	                 0);
	hear("123", 10);
	describe();
	assert_int_not_equal(seen.leader, 1);
}

#define QUORUM "'features':['lease','min_in_sync','fencing','log_ends','protocol_3','quorum_acks']"

static bool has_former(void)
{
	const bool found = fsm_find_former(look(), (struct fsm_former){ 0 }, NULL);
	fsm_read_end(&reader);
	return found;
}

static void remove_b3(const char *features)
{
	begin(features, NULL);
	report(1, 0, 0, 0);
	hear("12", 40);
	assert_int_equal(call(0, SVC_REPLICAS_SET, "{'topic_id':'" ID1 "','remove':'b3'}"), 200);
	EXPECT("1: b1 *b1 *b2");
}

static void release_at(unsigned long long version)
{
	char fields[64];
	snprintf(fields, sizeof(fields), ",'release':true,'version':%llu", version);
	report_with(1, 0, 0, 0, fields);
}

static void test_a_former_replica_is_needed_until_its_release(void **state)
{
	(void)state;
	remove_b3(QUORUM);
	report(2, 0, 0, 0);
	release_at(seen.version - 1);
	assert_int_equal(apply_command(CMD_LEADER_CONFIRM, &(struct cmd_leader_confirm){ S("t"), 0, S("b1"), 0, 1 }),
	                 0);
	assert_int_equal(call(3, SVC_MEMBER_LOST, "{'if_nothing_lost':true}"), 409);
	assert_holds(&last, "t/0 may still lack");
	assert_int_equal(apply_command(CMD_MEMBER_DOWN, &(struct cmd_member_down){ S("b3"), true }), FSM_DATA_LOSS);
	release_at(seen.version);
	assert_int_equal(call(3, SVC_MEMBER_LOST, "{'if_nothing_lost':true}"), 200);
}

static void test_other_brokers_leave_no_former_replica(void **state)
{
	(void)state;
	remove_b3(NEW);
	assert_false(has_former());
}

static void test_an_older_leader_releases_with_any_report(void **state)
{
	(void)state;
	remove_b3(QUORUM);
	restart(2, NEW);
	report(2, 0, 0, 0);
	restart(1, NEW);
	hear("12", 2);
	describe();
	assert_int_equal(seen.leader, 2);
	assert_true(has_former());
	report(2, 0, 0, 0);
	assert_false(has_former());
}

static void begin_in_format_5(const char *features)
{
	begin(features, NULL);
	report(1, 0, 0, 0);
}

static void lose_two_of_three(const char *features, bool follower_stops)
{
	begin_in_format_5(features);
	if (follower_stops)
		assert_int_equal(call(2, SVC_MEMBER_LEAVE, "{'mode':'restart'}"), 200);
	hear("3", 40);
	describe();
	assert_int_equal(seen.leader, 3);
}

static void test_a_second_lost_replica_is_needed_until_the_takeover(void **state)
{
	(void)state;
	lose_two_of_three(QUORUM, false);
	assert_int_equal(call(2, SVC_MEMBER_LOST, "{'if_nothing_lost':true}"), 409);
	assert_int_equal(call(2, SVC_MEMBER_LOST, "{'accept_data_loss':true}"), 200);
	assert_int_equal(call(1, SVC_MEMBER_LOST, "{'if_nothing_lost':true}"), 409);
	assert_holds(&last, "t/0 may still lack writes that b1 has");
	assert_int_equal(call(1, SVC_MEMBER_ADMIT, "{}"), 409);
	assert_int_equal(apply_command(CMD_MEMBER_DOWN, &(struct cmd_member_down){ S("b1"), true }), FSM_DATA_LOSS);
	report(3, 0, 0, 0);
	assert_int_equal(call(1, SVC_MEMBER_LOST, "{'if_nothing_lost':true}"), 200);
}

static void test_a_stopped_replica_counts_as_down_during_a_takeover(void **state)
{
	(void)state;
	lose_two_of_three(QUORUM, true);
	assert_int_equal(call(1, SVC_MEMBER_LOST, "{'if_nothing_lost':true}"), 409);
	assert_holds(&last, "t/0 may still lack writes that b1 has");
}

static void test_a_stopped_fleet_may_have_one_disk_replaced(void **state)
{
	(void)state;
	begin_in_format_5(QUORUM);
	assert_int_equal(call(2, SVC_MEMBER_LEAVE, "{'mode':'restart'}"), 200);
	assert_int_equal(call(1, SVC_MEMBER_LEAVE, "{'mode':'restart'}"), 200);
	hear("3", 40);
	describe();
	assert_int_equal(seen.leader, 3);
	assert_int_equal(call(2, SVC_MEMBER_ADMIT, "{}"), 204);
}

static void test_a_fleet_may_stop_to_replace_a_failed_disk(void **state)
{
	(void)state;
	begin_in_format_5(QUORUM);
	hear("13", 40);
	assert_int_equal(call(3, SVC_MEMBER_LEAVE, "{'mode':'restart'}"), 200);
	assert_int_equal(call(1, SVC_MEMBER_LEAVE, "{'mode':'restart'}"), 200);
	describe();
	assert_int_equal(seen.leader, 0);
	assert_int_equal(call(2, SVC_MEMBER_ADMIT, "{}"), 204);
}

static void test_other_brokers_need_no_second_lost_replica(void **state)
{
	(void)state;
	lose_two_of_three(NEW, false);
	assert_int_equal(call(2, SVC_MEMBER_LOST, "{'if_nothing_lost':true}"), 200);
	assert_int_equal(call(1, SVC_MEMBER_LOST, "{'if_nothing_lost':true}"), 200);
}

static void test_a_former_replica_goes_with_its_member(void **state)
{
	(void)state;
	remove_b3(QUORUM);
	assert_int_equal(call(3, SVC_MEMBER_LOST, "{'accept_data_loss':true}"), 200);
	assert_false(has_former());
}

static void test_a_former_replica_goes_with_its_topic(void **state)
{
	(void)state;
	remove_b3(QUORUM);
	assert_int_equal(call(0, SVC_TOPIC_DELETE, "%s", ""), 204);
	hear("12", 1);
	assert_false(has_former());
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_a_first_report_changes_no_partition),
		TEST(test_a_confirmation_counts_only_in_its_epoch),
		TEST(test_a_former_replica_is_needed_until_its_release),
		TEST(test_other_brokers_leave_no_former_replica),
		TEST(test_an_older_leader_releases_with_any_report),
		TEST(test_a_second_lost_replica_is_needed_until_the_takeover),
		TEST(test_a_stopped_replica_counts_as_down_during_a_takeover),
		TEST(test_a_stopped_fleet_may_have_one_disk_replaced),
		TEST(test_a_fleet_may_stop_to_replace_a_failed_disk),
		TEST(test_other_brokers_need_no_second_lost_replica),
		TEST(test_a_former_replica_goes_with_its_member),
		TEST(test_a_former_replica_goes_with_its_topic),
		TEST(test_failed_leader_hands_over_to_a_working_replica),
		TEST(test_last_complete_replica_keeps_its_status),
		TEST(test_follower_that_holds_up_writes_is_a_health_reason),
		TEST(test_reports_are_ordered_and_bound_to_the_session),
		TEST(test_only_the_last_page_withdraws_faults),
		TEST(test_handovers_slow_down_when_every_replica_fails),
		TEST(test_deleted_topic_leaves_no_conditions),
		TEST(test_leader_without_a_lease),
		TEST(test_lease_lost_to_slow_commits_is_not_a_fault),
		TEST(test_takeover_that_makes_no_progress),
		TEST(test_older_broker_has_no_deadline),
		TEST(test_crash_is_detected),
		TEST(test_new_controller_waits_only_for_the_next_heartbeat),
		TEST(test_one_bad_link_deposes_no_leader),
		TEST(test_late_accusation_is_ignored),
		TEST(test_unclean_topic_waits_for_the_lease),
		TEST(test_every_replica_must_promise),
		TEST(test_heartbeat_voids_a_planned_early_handover),
		TEST(test_unclean_election_waits_for_the_deposed_leader),
		TEST(test_mass_accusation_shuffles_nothing),
		TEST(test_crash_loop_is_delayed_for_longer_each_time),
		TEST(test_delay_leaves_half_of_the_fleet),
		TEST(test_registrations_are_compared),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
