/* The leader carries out the measures of the liveness policy. spec/liveness_spec.lua tests the decisions. */
#include "service/partitions/slow_replicas.h"
#include "tests/support/serving_world.h"

#define REDIS "'features':['lease','min_in_sync','fencing','log_ends','protocol_3','byte_offsets','quorum_acks']"

static void start_with_minimum(const char *broker_fields)
{
	start(broker_fields, "'min_in_sync':2");
}

/* The leader reports this lag for one replica, during twelve seconds. */
static void hold_up_writes(int broker, int lag_ms)
{
	char lag[32];
	snprintf(lag, sizeof(lag), ",'lag_ms':%d", lag_ms);
	for (int i = 0; i < 6 && !MEMBER_HAS(broker, "set_aside"); i++) {
		report_with(broker, 5, 5, 5, lag);
		hear("123", 2);
	}
}

static void test_slow_leader_hands_over_and_returns_when_needed(void **state)
{
	(void)state;
	start_with_minimum(NEW);
	hold_up_writes(1, 3500);
	report(2, 5, 5, 5);
	hear("123", 10);
	report(1, 5, 5, 5);
	EXPECT("2: b2 b1 *b2 *b3");
	assert_true(MEMBER_HAS(1, "writes to t/0 waited 3.5 s for it") && HEALTH_HAS("b1 is set aside"));
	assert_true(shows(0, SVC_WHY_PARTITION, "replica_set_aside") && shows(0, SVC_WHY_PARTITION, "waited 3.5 s"));
	hear("12", 12);
	report(1, 5, 5, 5);
	hear("12", 2);
	EXPECT("2: b2 *b1 *b2 b3");
	hear("123", 2);
	report(3, 5, 5, 5);
	hear("123", 2);
	EXPECT("2: b2 +b1 *b2 *b3");
}

static void test_measure_outlasts_an_election_and_expires_during_a_pause(void **state)
{
	(void)state;
	start_with_minimum(NEW);
	hold_up_writes(3, 1200);
	brake("liveness", true);
	begin_term();
	hear("123", 50);
	assert_true(MEMBER_HAS(3, "set_aside"));
	hear("123", 12);
	report(3, 5, 5, 5);
	hold_up_writes(3, 1200);
	EXPECT("1: b1 *b1 *b2 *b3");
}

static void test_uncordon_ends_a_measure(void **state)
{
	(void)state;
	start_with_minimum(NEW);
	hold_up_writes(3, 1200);
	hear("123", 10);
	assert_true(MEMBER_HAS(3, "\"placeable\":false"));
	assert_int_equal(call(3, SVC_MEMBER_PATCH, "{'placeable':true}"), 200);
	assert_false(MEMBER_HAS(3, "withheld"));
}

static void test_sampled_lag_of_a_released_redis_agent_is_not_evidence(void **state)
{
	(void)state;
	start_with_minimum(REDIS);
	hold_up_writes(3, 1000);
	hold_up_writes(3, 2500);
	EXPECT("1: b1 *b1 *b2 *b3");
	assert_false(HEALTH_HAS("replica_stalled"));
	hold_up_writes(3, 5000);
	assert_true(MEMBER_HAS(3, "set_aside"));
}

static void test_one_report_of_a_long_lag_sets_no_follower_aside(void **state)
{
	(void)state;
	start_with_minimum(NEW);
	report_with(3, 5, 5, 5, ",'lag_ms':12000");
	hear("123", 4);
	assert_false(MEMBER_HAS(3, "set_aside"));
	hold_up_writes(3, 12000);
	assert_true(MEMBER_HAS(3, "set_aside"));
}

/* b3 waits for b1 in another partition, and b1 for b3 in t/0. */
static void wait_for_link(int seconds)
{
	for (int i = 0; i < seconds / 2; i++) {
		svc_note_wait(world.svc[0], (struct fsm_wait){ S("other"), S("b3"), S("b1"), .lag_ms = 3000 });
		report_with(3, 5, 5, 5, ",'lag_ms':3000");
		hear("123", 2);
	}
}

static void test_slow_link_loses_one_end(void **state)
{
	(void)state;
	start_with_minimum(NEW);
	wait_for_link(6);
	assert_true(HEALTH_HAS("wait 3.0 s for the link between b1 and b3"));
	wait_for_link(10);
	EXPECT("1: b1 *b1 *b2 b3");
	begin_term();
	wait_for_link(16);
	assert_true(MEMBER_HAS(3, "\"floor\":2") && !MEMBER_HAS(1, "set_aside"));
	hear("123", 10);
	assert_true(HEALTH_HAS("b3 is set aside") && HEALTH_HAS("the link between b1 and b3"));

	/* A partition needs b3 again, and waits for it in one direction only. */
	hear("123", 6);
	for (int i = 0; i < 4; i++) {
		svc_note_wait(world.svc[0], (struct fsm_wait){ S("other"), S("b1"), S("b3"), .lag_ms = 3000 });
		hear("123", 2);
	}
	assert_true(HEALTH_HAS("wait 3.0 s for b3") && HEALTH_HAS("the link between b1 and b3"));
	assert_true(MEMBER_HAS(3, "\"floor\":2"));
}

static void test_reason_is_shown_until_the_member_returns(void **state)
{
	(void)state;
	start_with_minimum(NEW);
	hear("12", 33);
	assert_true(MEMBER_HAS(3, "the limit is 30") && shows(0, SVC_WHY_PARTITION, "the limit is 30"));
	hear("123", 2);
	assert_false(MEMBER_HAS(3, "liveness_reason"));
}

static void test_policy_sets_the_length_of_a_delay(void **state)
{
	(void)state;
	start_with_minimum(NEW);
	for (int i = 0; i < 4; i++)
		restart(3, NEW);
	hear("123", 38);
	assert_true(MEMBER_HAS(3, "\"delayed\":true") && MEMBER_HAS(3, "recent failures: 4"));
	hear("123", 4);
	assert_false(MEMBER_HAS(3, "delayed") || MEMBER_HAS(3, "withheld"));
}

static void test_needed_replica_that_is_set_aside_may_respond_late(void **state)
{
	(void)state;
	start_with_minimum(EARLY);
	report_with(2, 5, 5, 5, ",'in_sync':false");
	hold_up_writes(3, 3500);
	assert_true(MEMBER_HAS(3, "set_aside"));
	assert_int_equal(call(1, SVC_MEMBER_ACCUSE, "{'followers':['b3']}"), 200);
	hear("12", 6);
	EXPECT("1: b1 *b1 b2 *b3");
	hear("12", 6);
	EXPECT("1: b1 *b1 b2 +b3");
}

static void test_repeated_refusal_is_one_decision(void **state)
{
	(void)state;
	start_with_minimum(NEW);
	push("liveness", "--!veena 2\nreturn { rules = { { name = 'shun', decide = function(_, _, evidence)\n"
	                 "  return evidence.slow and { avoid = { for_s = 60, reason = evidence.slow.for_s .. ' s' } }\n"
	                 "end } } }");
	hold_up_writes(3, 3500);
	hold_up_writes(3, 4500);
	const struct svc_request rq = request_of(SVC_DECISION_LIST, NULL, "");
	svc_run(world.svc[0], &rq, on_done, &last);
	assert_holds(&last, "avoided only when a move to it is aborted");
	assert_null(strstr(strstr(last.body, "\"liveness\"") + 1, "\"liveness\""));
}

static void test_outdated_measure_is_refused(void **state)
{
	(void)state;
	start_with_minimum(NEW);
	hold_up_writes(3, 3500);
	assert_int_equal(apply_command(CMD_MEMBER_WITHHOLD, &(struct cmd_member_withhold){ .id = S("b3") }),
	                 FSM_STALE_VERSION);
	assert_true(MEMBER_HAS(3, "set_aside"));
}

static void set_aside_for_good(int broker)
{
	struct cmd_member_withhold c = { .id = str_of(ids[broker]) };
	c.record.measures[MEASURE_SET_ASIDE] = (struct measure){ .active = true, .count = 1, .until_ms = INT64_MAX };
	while (apply_command(CMD_MEMBER_WITHHOLD, &c) == FSM_STALE_VERSION)
		c.version++;
}

static void test_set_aside_followers_alone_do_not_depose_their_leader(void **state)
{
	(void)state;
	start_with_minimum(NEW);
	set_aside_for_good(2);
	set_aside_for_good(3);
	report_state(2, "leader_unreachable");
	report_state(3, "leader_unreachable");
	hear("123", 8);
	EXPECT("1: b1 *b1 *b2 *b3");
	assert_int_equal(call(2, SVC_MEMBER_PATCH, "{'placeable':true}"), 200);
	hear("123", 6);
	describe();
	assert_int_equal(seen.leader, 2);
}

static void test_only_the_leader_raises_the_alarm(void **state)
{
	(void)state;
	start_with_minimum(NEW);
	hold_up_writes(3, 3500);
	hear("123", 10);
	assert_true(HEALTH_HAS("b3 is set aside"));
	lead(false);
	assert_false(HEALTH_HAS("b3 is set aside"));
}

static void test_slow_leader_hands_over_only_once_it_can_be_spared(void **state)
{
	(void)state;
	start_with_minimum(NEW);
	report_with(3, 5, 5, 5, ",'in_sync':false");
	hold_up_writes(1, 3500);
	hear("123", 3);
	assert_true(MEMBER_HAS(1, "set_aside"));
	EXPECT("1: b1 *b1 *b2 b3");
	report(3, 5, 5, 5);
	hear("123", 3);
	EXPECT("2: b2 +b1 *b2 *b3");
}

/* A broker's fault does not raise the partition's version, so the election alone would still be applied. */
static void test_floor_of_a_handover_is_checked_when_it_is_applied(void **state)
{
	(void)state;
	start_with_minimum(EARLY);
	brake("failover", true);
	hold_up_writes(1, 3500);
	brake("failover", false);
	for (int i = 0; i < 40 && world.proposal_count == 0; i++, now += 50)
		(void)control_turn(control, CONTROL_FAILOVER, now);
	assert_int_equal(world.proposal_count, 1);
	const struct cmd_broker_faults fault = { S("b3"), ++sequence, .broker = S("disk on fire") };
	assert_int_equal(apply_command(CMD_BROKER_FAULTS, &fault), 0);
	assert_int_equal(apply_entry(world.proposals[0].entry, NULL), FSM_NOT_IN_SYNC);
	commit_one();
	EXPECT("1: b1 *b1 *b2 *b3");
	withdraw(3);
	hear("123", 3);
	EXPECT("2: b2 +b1 *b2 *b3");
}

/* b3 is out of sync, so b1 and b2 are the only in-sync replicas, and one would do. */
static void start_with_two_in_sync(const char *broker_fields)
{
	start(broker_fields, "'min_in_sync':1");
	report_with(3, 5, 5, 5, ",'in_sync':false");
}

static void test_second_replica_leaves_only_for_long_waits(void **state)
{
	(void)state;
	start_with_two_in_sync(SIX);
	hold_up_writes(2, 1500);
	hear("123", 1);
	assert_true(MEMBER_HAS(2, "\"rule\":\"slow\",\"floor\":2"));
	EXPECT("1: b1 *b1 *b2 b3");
	for (int i = 0; i < 2; i++) {
		report_with(2, 5, 5, 5, ",'lag_ms':3500");
		hear("123", 2);
	}
	assert_true(MEMBER_HAS(2, "\"rule\":\"slow\",\"floor\":1"));
	report(2, 5, 5, 5);
	EXPECT("1: b1 *b1 b2 b3");
	assert_true(shows(0, SVC_WHY_PARTITION, "(liveness rule slow: writes to t/0 waited 3.5 s for it)"));
}

/* The leader reports b2, which is out of sync, every three seconds. */
static void report_kept_out(const char *fields, int seconds)
{
	for (int i = 0; i < seconds / 3; i++) {
		report_with(2, 4, 5, 5, fields);
		hear("123", 3);
	}
}

static void test_second_replica_rejoins_when_its_lag_ends(void **state)
{
	(void)state;
	start_with_two_in_sync(SIX);
	hold_up_writes(2, 3500);
	report(2, 5, 5, 5);
	report_kept_out(",'lag_ms':4000", 21);
	assert_true(MEMBER_HAS(2, "\"floor\":1"));
	hear("123", 8);
	assert_true(MEMBER_HAS(2, "it is tried again"));
	report(2, 5, 5, 5);
	EXPECT("1: b1 *b1 *b2 b3");

	/* The trial fails. A short lag then proves nothing, unless the leader adds that the follower keeps up. */
	report_with(2, 5, 5, 5, ",'lag_ms':3500");
	hear("123", 2);
	report(2, 5, 5, 5);
	report_kept_out(",'lag_ms':10", 9);
	assert_true(MEMBER_HAS(2, "\"floor\":1"));
	report_kept_out(",'lag_ms':4000", 3);
	report_kept_out(",'lag_ms':10,'in_sync':true", 9);
	assert_true(MEMBER_HAS(2, "it keeps up again"));
	EXPECT("1: b1 *b1 b2 b3");
}

static void test_slow_leader_hands_over_to_its_only_follower(void **state)
{
	(void)state;
	start_with_two_in_sync(SIX);
	hold_up_writes(1, 3500);
	hear("123", 3);
	EXPECT("2: b2 +b1 *b2 b3");
}

static void assert_second_replica_stays(void)
{
	hold_up_writes(2, 5000);
	hear("123", 3);
	assert_true(MEMBER_HAS(2, "set_aside"));
	EXPECT("1: b1 *b1 *b2 b3");
}

static void test_released_leader_keeps_two_replicas(void **state)
{
	(void)state;
	start_with_two_in_sync(NEW);
	assert_second_replica_stays();
}

static void test_measure_of_a_rule_keeps_two_replicas(void **state)
{
	(void)state;
	start_with_two_in_sync(SIX);
	push("liveness",
	     "--!veena 2\nreturn { rules = { { name = 'mine', decide = function(_, _, evidence)\n"
	     "  return evidence.slow and { set_aside = { for_s = 60, reason = 'mine' } } or nil\nend } } }");
	assert_second_replica_stays();
}

static void test_min_in_sync_is_above_any_floor(void **state)
{
	(void)state;
	start_with_minimum(SIX);
	report_with(3, 5, 5, 5, ",'in_sync':false");
	assert_second_replica_stays();
}

static int report_own_write(int broker)
{
	return call(broker, SVC_REPLICAS_FETCH,
	            "{'reports':[{'topic':'single','topic_id':'" ID1 "','partition':0,'leader_epoch':0,"
	            "'replica':'%s','leo':0,'leader_leo':0,'high_watermark':0,'lag_ms':2500}]}",
	            ids[broker]);
}

static void test_health_names_a_slow_disk_under_an_unreplicated_topic(void **state)
{
	(void)state;
	start_with_minimum(SIX);
	create("single", 1);
	assert_int_equal(
	    apply_command(CMD_PARTITION_PLACE, &(struct cmd_partition_place){ S("single"), 0, S("b2"), S(ID1) }), 0);
	assert_int_equal(report_own_write(3), 200);
	assert_holds(&last, "not_partition_leader");
	for (int i = 0; i < 12; i++) {
		assert_int_equal(report_own_write(2), 200);
		assert_holds(&last, "{\"changed\":false}");
		hear("123", 2);
	}
	assert_true(HEALTH_HAS("replica_stalled") && HEALTH_HAS("single/0") && HEALTH_HAS("b2"));
	assert_false(MEMBER_HAS(2, "set_aside"));
	hear("123", 12);
	assert_false(HEALTH_HAS("replica_stalled"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_slow_leader_hands_over_and_returns_when_needed),
		TEST(test_measure_outlasts_an_election_and_expires_during_a_pause),
		TEST(test_uncordon_ends_a_measure),
		TEST(test_sampled_lag_of_a_released_redis_agent_is_not_evidence),
		TEST(test_one_report_of_a_long_lag_sets_no_follower_aside),
		TEST(test_slow_link_loses_one_end),
		TEST(test_reason_is_shown_until_the_member_returns),
		TEST(test_policy_sets_the_length_of_a_delay),
		TEST(test_needed_replica_that_is_set_aside_may_respond_late),
		TEST(test_repeated_refusal_is_one_decision),
		TEST(test_outdated_measure_is_refused),
		TEST(test_set_aside_followers_alone_do_not_depose_their_leader),
		TEST(test_only_the_leader_raises_the_alarm),
		TEST(test_slow_leader_hands_over_only_once_it_can_be_spared),
		TEST(test_floor_of_a_handover_is_checked_when_it_is_applied),
		TEST(test_second_replica_leaves_only_for_long_waits),
		TEST(test_second_replica_rejoins_when_its_lag_ends),
		TEST(test_slow_leader_hands_over_to_its_only_follower),
		TEST(test_released_leader_keeps_two_replicas),
		TEST(test_measure_of_a_rule_keeps_two_replicas),
		TEST(test_min_in_sync_is_above_any_floor),
		TEST(test_health_names_a_slow_disk_under_an_unreplicated_topic),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
