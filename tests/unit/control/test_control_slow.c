/* Parts that are slow rather than dead: which time counts against a broker, and whom health names. */
#include "service/task.h"
#include "tests/support/serving_world.h"

static void start_current(const char *broker_fields)
{
	start(broker_fields, "'min_in_sync':2");
}

/* Another server leads, and this one applies the heartbeats of these brokers. */
static void follow(const char *brokers, int seconds)
{
	lead(false);
	on_office(on_office_arg, 0);
	snprintf(world.status.leader, sizeof(world.status.leader), "n2");
	for (int s = 0; s < seconds; s++) {
		for (const char *b = brokers; *b; b++)
			assert_int_equal(apply_command(CMD_BROKER_HEARTBEAT,
			                               &(struct cmd_broker_heartbeat){ .id = str_of(ids[*b - '0']),
			                                                               .at = (int64_t)(now / 1000),
			                                                               .lease_ms = 9000 }),
			                 0);
		run(1000);
	}
	begin_term();
}

static void test_silence_adds_up_over_elections(void **state)
{
	(void)state;
	start_current(NEW);
	hear("23", 3);
	follow("23", 4);
	hear("23", 1);
	EXPECT("1: b1 *b1 *b2 *b3"); /* Its lease is still valid. */
	follow("23", 4);
	hear("23", 1);
	EXPECT("2: b2 +b1 *b2 *b3");
}

static void test_follower_that_hears_no_broker_counts_no_silence(void **state)
{
	(void)state;
	start_current(NEW);
	follow("", 60);
	hear("", 3);
	hear("123", 2);
	EXPECT("1: b1 *b1 *b2 *b3");
	assert_false(MEMBER_HAS(1, "failures") || MEMBER_HAS(2, "failures"));
}

static void test_isolation_adds_up_over_elections(void **state)
{
	(void)state;
	start_current(NEW);
	report_state(2, "leader_unreachable");
	report_state(3, "leader_unreachable");
	follow("123", 6);
	hear("123", 1);
	EXPECT("2: b2 +b1 *b2 *b3");
}

static void test_waiting_report_pauses_only_its_senders_clock(void **state)
{
	(void)state;
	create_fleet(NEW, NULL);
	svc_control_note_request(S("b1"), SVC_REQUEST_ARRIVED);
	hear("12", 20);
	assert_true(MEMBER_HAS(3, "\"fault\":\"down\"") && !MEMBER_HAS(1, "fault"));
	svc_control_note_request(S("b1"), SVC_REQUEST_SERVED);
	world.is_overloaded = true;
	for (int i = 0; i < 20; i++) {
		assert_int_equal(call(1, SVC_REPLICAS_FETCH,
		                      "{'reports':[{'topic':'t','topic_id':'" ID1 "','partition':0,'leader_epoch':1,"
		                      "'replica':'b1','leo':0,'leader_leo':0,'high_watermark':0}]}"),
		                 503);
		hear("12", 1);
	}
	EXPECT("1: b1 *b1 *b2 b3");
	world.is_overloaded = false;
	hear("12", 10);
	EXPECT("2: b2 +b1 *b2 b3");
}

static void test_report_in_the_backlog_pauses_the_clock(void **state)
{
	(void)state;
	create_fleet(NEW, NULL);
	struct svc *s = world.svc[0];
	struct answered queued = { 0 };
	struct svc_request rq = request_of(SVC_REPLICAS_FETCH, "t", "{}");
	rq.session = str_of(sessions[1]);
	s->backlog.enabled = true;
	s->backlog.turn_ends_ns = 1;
	svc_run(s, &rq, on_done, &queued);
	const struct svc_task_queue held = s->backlog.fresh;
	assert_non_null(held.first);
	s->backlog.fresh.first = NULL;
	s->backlog.enabled = false;
	hear("12", 20);
	EXPECT("1: b1 *b1 *b2 b3");
	s->backlog.fresh = held;
	hear("12", 10);
	EXPECT("2: b2 +b1 *b2 b3");
}

static void test_waiting_report_excuses_a_dead_broker_only_once(void **state)
{
	(void)state;
	start_current(NEW);
	svc_control_note_request(S("b1"), SVC_REQUEST_ARRIVED);
	hear("23", 15);
	EXPECT("1: b1 *b1 *b2 *b3");
	hear("23", 7);
	EXPECT("2: b2 +b1 *b2 *b3");
}

static void test_overlapping_reports_that_are_served_excuse_nothing(void **state)
{
	(void)state;
	start_current(NEW);
	svc_control_note_request(S("b1"), SVC_REQUEST_ARRIVED);
	for (int i = 0; i < 240; i++) {
		svc_control_note_request(S("b1"), SVC_REQUEST_ARRIVED);
		now++;
		svc_control_note_request(S("b1"), SVC_REQUEST_SERVED);
		if (i % 20 == 0)
			assert_true(call(2, SVC_MEMBER_HEARTBEAT, "{}") == 200 &&
			            call(3, SVC_MEMBER_HEARTBEAT, "{}") == 200);
		run(50);
	}
	EXPECT("2: b2 +b1 *b2 *b3");
}

static void test_health_shows_the_last_report_of_a_broker_that_is_down(void **state)
{
	(void)state;
	start_current(NEW);
	hear("12", 12);
	assert_int_equal(call(3, SVC_MEMBER_FAULTS, "{'sequence':%u,'broker':'disk hangs','more':true}", ++sequence),
	                 200);
	assert_true(HEALTH_HAS("1 member is down: b3; b3 last reported: disk hangs"));
}

static void test_pause_stops_decisions_but_not_observation(void **state)
{
	(void)state;
	start_current(NEW);
	brake("failover", true);
	brake("liveness", true);
	hear("23", 12);
	EXPECT("1: b1 *b1 *b2 *b3");
	assert_true(ROUTE_HAS("\"alive\":false"));
	assert_true(HEALTH_HAS("members_down") && strstr(last.body, "members_down") < strstr(last.body, "\"offline\""));
	assert_true(HEALTH_HAS("the failover policy is paused") && HEALTH_HAS("the liveness policy is paused"));
}

static void test_leader_accuses_a_follower(void **state)
{
	(void)state;
	start_current(EARLY);
	assert_int_equal(call(1, SVC_MEMBER_ACCUSE, "{'followers':['b2','b3','gone']}"), 200);
	assert_true(MEMBER_HAS(2, "\"prompt\":"));
	hear("2", 1);
	EXPECT("1: b1 *b1 *b2 +b3");
	assert_false(MEMBER_HAS(2, "fault") || MEMBER_HAS(2, "failures"));
	assert_int_equal(call(1, SVC_MEMBER_ACCUSE, "{'followers':[]}"), 400);
	assert_int_equal(call(1, SVC_MEMBER_ACCUSE, "{'followers':['a b']}"), 400);
	sessions[1][3] ^= 1;
	assert_int_equal(call(1, SVC_MEMBER_ACCUSE, "{'followers':['b2']}"), 409);
}

static void report_lag(const char *brokers, int lag_ms, int times)
{
	char lag[32];
	snprintf(lag, sizeof(lag), ",'lag_ms':%d", lag_ms);
	for (int i = 0; i < times; i++) {
		hear("123", 3);
		for (const char *b = brokers; *b; b++)
			report_with(*b - '0', 5, 5, 5, lag);
	}
}

static void test_health_names_the_broker_that_holds_up_writes(void **state)
{
	(void)state;
	start_current(NEW);
	brake("liveness", true); /* It would set the broker aside. */
	report_lag("2", 900, 5);
	report_lag("3", 1200, 1);
	assert_false(HEALTH_HAS("replica_stalled"));
	report_lag("3", 1200, 2);
	assert_true(HEALTH_HAS("writes to t/0 wait 1.2 s for b3") && shows(0, SVC_WHY_PARTITION, "replica_slow"));
	report_lag("23", 1200, 3);
	assert_true(HEALTH_HAS("wait 1.2 s for its leader b1"));
	hear("123", 8);
	assert_false(HEALTH_HAS("replica_stalled"));
	report_lag("1", 2000, 3);
	assert_true(HEALTH_HAS("wait 2.0 s for its leader b1"));
	EXPECT("1: b1 *b1 *b2 *b3");
}

static void test_slow_disk_comes_first_and_replaces_advice_that_loses_data(void **state)
{
	(void)state;
	start_current(NEW);
	hear("", 15);
	assert_true(shows(0, SVC_WHY_PARTITION, "veena elect"));
	world.status.slow_write_ms = 1200;
	world.version++;
	assert_true(HEALTH_HAS("\"reasons\":[{\"code\":\"disk_slow\"") && HEALTH_HAS("\"status\":\"critical\""));
	assert_true(shows(0, SVC_WHY_PARTITION, "repair the slow disk") && !shows(0, SVC_WHY_PARTITION, "veena elect"));
}

static void test_no_text_fails_a_report(void **state)
{
	(void)state;
	start_current(NEW);
	assert_int_equal(call(3, SVC_MEMBER_FAULTS,
	                      "{'sequence':%u,'broker':'a\\u0000b\xff\n\\ud800\\q\\ud83d\\ude00'}", ++sequence),
	                 200);
	assert_true(MEMBER_HAS(3, "\"a?b????q\xf0\x9f\x98\x80\""));
}

/* A follower's first accusations are about partitions whose other follower has no complaint. */
static void test_isolated_partition_after_many_others(void **state)
{
	(void)state;
	start_current(NEW);
	create_replicated("a", 600);
	struct replica_fault faults[601];
	for (uint32_t i = 0; i <= 600; i++)
		faults[i] = (struct replica_fault){ i < 600 ? S("a") : S("t"), S(ID1), i % 600, 1,
			                            S("leader_unreachable"),   S("") };
	for (int b = 2; b <= 3; b++) {
		for (uint32_t i = 0; i < 600; i++)
			faults[i].leader_epoch = (i + (uint32_t)b) % 2; /* Only one follower accuses in each. */
		assert_int_equal(
		    apply_command(CMD_BROKER_FAULTS, &(struct cmd_broker_faults){ str_of(ids[b]), 1000, S(""),
		                                                                  .replicas = { faults, 601 } }),
		    0);
	}
	for (int i = 0; i < 10 && seen.leader == 1; i++) {
		hear("123", 1);
		describe();
	}
	EXPECT("2: b2 +b1 *b2 *b3");
}

/* b1 owns t/0, which has no other replica. */
static void start_unreplicated(const char *broker_fields)
{
	begin_term();
	restart(1, broker_fields);
	create("t", 1);
	hear("1", 3);
	restart(2, broker_fields);
	restart(3, broker_fields);
	assert_int_equal(call(0, SVC_SETTINGS_SET, "{'move_stall_s':10}"), 200);
}

static void test_lease_waits_until_the_owner_has_seen_its_partition(void **state)
{
	(void)state;
	start_unreplicated(NEW);
	assert_true(shows(0, SVC_TOPIC_ASSIGNMENTS, "\"owner_id\":\"b1\""));
	const unsigned long long version = number("version");
	assert_int_equal(call(1, SVC_MEMBER_HEARTBEAT, "{}"), 200);
	assert_int_equal(number("revoked_index"), version);
}

static bool is_moving(void)
{
	return shows(0, SVC_MOVE_LIST, "\"topic\":\"t\"");
}

static void move_to(int broker)
{
	assert_int_equal(call(0, SVC_MOVE_SET, "{'target':'%s'}", ids[broker]), 202);
}

static void test_copy_that_promised_no_progress_gets_the_long_limit(void **state)
{
	(void)state;
	start_unreplicated(NEW);
	move_to(2);
	hear("123", 95);
	assert_true(is_moving());
	hear("123", 10);
	assert_false(is_moving());
}

#define PROMISES "'features':['lease','protocol_3','progress']"

static void test_stall_adds_up_over_elections(void **state)
{
	(void)state;
	start_unreplicated(PROMISES);
	move_to(2);
	hear("123", 7);
	follow("123", 8);
	hear("123", 2);
	assert_true(is_moving());
	hear("123", 4);
	assert_false(is_moving() || MEMBER_HAS(2, "avoided"));
	assert_true(HEALTH_HAS("from b1 to b2 made no progress"));
}

static void test_known_cause_replaces_the_advice_to_discard_a_broker(void **state)
{
	(void)state;
	start_unreplicated(PROMISES);
	assert_int_equal(
	    apply_command(CMD_MEMBER_DRAINING, &(struct cmd_member_draining){ .id = S("b1"), .draining = true }), 0);
	hear("23", 35);
	assert_true(shows(0, SVC_WHY_PARTITION, "members lost") && MEMBER_HAS(1, "members lost"));
	assert_int_equal(call(1, SVC_MEMBER_FAULTS, "{'sequence':%u,'broker':'disk hangs'}", ++sequence), 200);
	assert_false(shows(0, SVC_WHY_PARTITION, "members lost") || MEMBER_HAS(1, "members lost"));
	assert_true(shows(0, SVC_WHY_PARTITION, "repair b1, which last reported: disk hangs"));
}

static void start_drain(void)
{
	assert_int_equal(call(0, SVC_SETTINGS_SET, "{'max_moves':8}"), 200);
	assert_int_equal(
	    apply_command(CMD_MEMBER_DRAINING, &(struct cmd_member_draining){ .id = S("b1"), .draining = true }), 0);
}

static void place_pair(const char *name, int follower)
{
	const struct str pair[] = { S("b1"), str_of(ids[follower]) };
	const struct cmd_topic_replicas two = { str_of(name), S(ID1), .replicas = { .value = 2, .set = true } };
	create(name, 1);
	assert_int_equal(apply_command(CMD_TOPIC_REPLICAS, &two), 0);
	assert_int_equal(
	    apply_command(CMD_REPLICAS_PLACE, &(struct cmd_replicas_place){ str_of(name), S(ID1), 0, { pair, 2 } }), 0);
}

static void confirm_pair(const char *name, int follower)
{
	assert_int_equal(call(1, SVC_REPLICAS_FETCH,
	                      "{'reports':[{'topic':'%s','topic_id':'" ID1 "','partition':0,'leader_epoch':1,"
	                      "'replica':'%s','leo':0,'leader_leo':0,'high_watermark':0}]}",
	                      name, ids[follower]),
	                 200);
}

/* b1 leads the topic, and has reported on it. */
static void create_pair(const char *name, int follower)
{
	place_pair(name, follower);
	confirm_pair(name, follower);
}

static void test_leader_may_start_its_newest_partitions_first(void **state)
{
	(void)state;
	create_fleet(NEW, NULL);
	hear("123", 2);
	place_pair("r", 2);
	place_pair("s", 2);
	hear("123", 2);
	confirm_pair("s", 2);
	hear("123", 5);
	confirm_pair("r", 2);
	hear("123", 5);
	EXPECT("1: b1 *b1 *b2 *b3");
	hear("123", 5);
	EXPECT("2: b2 +b1 *b2 *b3");
}

static void test_deleted_topic_does_not_count_as_a_start(void **state)
{
	(void)state;
	create_fleet(NEW, NULL);
	for (int i = 0; i < 3; i++) {
		hear("123", 2);
		place_pair("r", 2);
		hear("123", 2);
		assert_int_equal(apply_command(CMD_TOPIC_DELETE, &(struct cmd_name){ S("r") }), 0);
	}
	EXPECT("2: b2 +b1 *b2 *b3");
}

static void test_late_watches_excuse_a_missing_start_but_not_silence(void **state)
{
	(void)state;
	create_fleet(NEW, NULL);
	control_set_watches_late(control, true);
	hear("123", 20);
	EXPECT("1: b1 *b1 *b2 *b3");
	hear("23", 12);
	assert_int_equal(owned("b1"), 0);
}

static void test_drain_of_a_cut_off_source_tries_another_target_and_blames_none(void **state)
{
	(void)state;
	bool was_tried[4] = { false };
	start_unreplicated(PROMISES);
	start_drain();
	for (int i = 0; i < 12; i++) {
		hear("123", 3);
		assert_false(MEMBER_HAS(2, "avoided") || MEMBER_HAS(3, "avoided"));
		if (shows(0, SVC_TOPIC_ASSIGNMENTS, "\"target_id\":\"b"))
			was_tried[field("target_id")[2] - '0'] = true;
	}
	assert_true(was_tried[2] && was_tried[3] && HEALTH_HAS("the moves from b1 made no progress"));
}

static void test_drain_that_insists_on_a_target_is_made_to_choose_another(void **state)
{
	(void)state;
	start_unreplicated(PROMISES);
	push("rebalance", "return { plan = function() return {} end }");
	start_drain();
	for (int attempt = 1; attempt <= 2; attempt++) {
		move_to(2);
		hear("123", 10 * attempt + 3);
		assert_false(is_moving());
		assert_int_equal(MEMBER_HAS(2, "avoided"), attempt == 2);
	}
}

static void test_repair_that_insists_on_a_target_is_made_to_choose_another(void **state)
{
	(void)state;
	const struct cmd_topic_replicas three = { S("r"), S(ID1), .replicas = { .value = 3, .set = true } };
	start_unreplicated(PROMISES);
	restart(3, "'features':['lease']"); /* It cannot accuse, so it is no witness. */
	create_pair("r", 3);
	push("rebalance", "return { plan = function() return { { topic = 'r', partition = 0, to = 'b2' } } end }");
	assert_int_equal(apply_command(CMD_TOPIC_REPLICAS, &three), 0);
	assert_int_equal(call(0, SVC_SETTINGS_SET, "{'max_moves':8}"), 200);
	hear("123", 24);
	assert_true(!MEMBER_HAS(2, "avoided") && HEALTH_HAS("from b1 to b2 made no progress"));
	for (int i = 0; i < 20 && !MEMBER_HAS(2, "avoided"); i++)
		hear("123", 5);
	assert_true(MEMBER_HAS(2, "avoided"));
}

static void test_old_stall_is_no_evidence(void **state)
{
	(void)state;
	start_unreplicated(PROMISES);
	move_to(2);
	hear("123", 13 + 55);
	move_to(3);
	hear("123", 23);
	assert_true(!is_moving() && HEALTH_HAS("from b1 to b3 made no progress"));
}

static void test_target_is_avoided_if_its_source_serves_a_third_broker(void **state)
{
	(void)state;
	start_unreplicated(PROMISES);
	create_pair("r", 3);
	move_to(2);
	hear("123", 13);
	assert_true(!is_moving() && MEMBER_HAS(2, "avoided"));
}

static void start_replacing_stalled(const char *broker_fields)
{
	begin_term();
	for (int b = 1; b <= 3; b++)
		restart(b, broker_fields);
	push("rebalance", "return { plan = function(c)\n"
	                  "  local r = c:stalled(5)[1]\n"
	                  "  return { r and { topic = 't', partition = 0, from = r.id, to = 'b3' } }\n"
	                  "end }");
	create_pair("t", 2);
	assert_int_equal(call(0, SVC_SETTINGS_SET, "{'max_moves':8}"), 200);
	hear("123", 5);
	EXPECT("1: b1 *b1 *b2");
}

static void test_stalled_follower_is_replaced_among_brokers_that_cannot_accuse(void **state)
{
	(void)state;
	start_replacing_stalled(OLD);
	report_with(2, 0, 5, 0, ",'lag_ms':60000");
	hear("123", 30);
	EXPECT("1: b1 *b1 b2 b3");
}

static void test_follower_and_leader_that_report_each_other_need_a_third_broker(void **state)
{
	(void)state;
	start_replacing_stalled(NEW);
	report_state(2, "leader_unreachable");
	report_with(2, 0, 5, 0, ",'lag_ms':60000");
	hear("123", 30);
	EXPECT("1: b1 *b1 b2");
	create_pair("r", 3);
	hear("123", 30);
	EXPECT("1: b1 *b1 b2 b3");
}

static void test_crashed_follower_is_left_to_the_liveness_policy(void **state)
{
	(void)state;
	start_replacing_stalled(EARLY);
	assert_int_equal(call(0, SVC_SETTINGS_SET, "{'failover_after_s':60,'dead_after_s':90}"), 200);
	hear("123", 2);
	assert_int_equal(call(1, SVC_MEMBER_ACCUSE, "{'followers':['b2']}"), 200);
	hear("13", 40);
	EXPECT("1: b1 *b1 +b2");
}

static void test_stalled_move_is_aborted_while_the_liveness_policy_is_paused(void **state)
{
	(void)state;
	start_unreplicated(PROMISES);
	brake("liveness", true);
	move_to(2);
	hear("123", 13);
	assert_false(is_moving());
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_silence_adds_up_over_elections),
		TEST(test_follower_that_hears_no_broker_counts_no_silence),
		TEST(test_isolation_adds_up_over_elections),
		TEST(test_waiting_report_pauses_only_its_senders_clock),
		TEST(test_report_in_the_backlog_pauses_the_clock),
		TEST(test_waiting_report_excuses_a_dead_broker_only_once),
		TEST(test_overlapping_reports_that_are_served_excuse_nothing),
		TEST(test_health_shows_the_last_report_of_a_broker_that_is_down),
		TEST(test_pause_stops_decisions_but_not_observation),
		TEST(test_leader_accuses_a_follower),
		TEST(test_health_names_the_broker_that_holds_up_writes),
		TEST(test_slow_disk_comes_first_and_replaces_advice_that_loses_data),
		TEST(test_no_text_fails_a_report),
		TEST(test_isolated_partition_after_many_others),
		TEST(test_lease_waits_until_the_owner_has_seen_its_partition),
		TEST(test_copy_that_promised_no_progress_gets_the_long_limit),
		TEST(test_stall_adds_up_over_elections),
		TEST(test_drain_of_a_cut_off_source_tries_another_target_and_blames_none),
		TEST(test_drain_that_insists_on_a_target_is_made_to_choose_another),
		TEST(test_repair_that_insists_on_a_target_is_made_to_choose_another),
		TEST(test_known_cause_replaces_the_advice_to_discard_a_broker),
		TEST(test_leader_may_start_its_newest_partitions_first),
		TEST(test_stalled_follower_is_replaced_among_brokers_that_cannot_accuse),
		TEST(test_deleted_topic_does_not_count_as_a_start),
		TEST(test_late_watches_excuse_a_missing_start_but_not_silence),
		TEST(test_old_stall_is_no_evidence),
		TEST(test_target_is_avoided_if_its_source_serves_a_third_broker),
		TEST(test_follower_and_leader_that_report_each_other_need_a_third_broker),
		TEST(test_crashed_follower_is_left_to_the_liveness_policy),
		TEST(test_stalled_move_is_aborted_while_the_liveness_policy_is_paused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
