/* replace_dead_after_s rebuilds a replica that does not catch up, although its broker sends heartbeats. */
#include "tests/support/serving_world.h"

#define LIMIT_S 20
#define STEP_S 5

static int follower_leo;

static void set_limit(void)
{
	char params[64];
	snprintf(params, sizeof(params), "{\"replace_dead_after_s\":%d}", LIMIT_S);
	const struct str_pair source = { S("rebalance"), S("--!veena 2\nreturn (require 'shipped.rebalance')") };
	const struct str_pair overrides = { S("rebalance"), str_of(params) };
	const struct cmd_policy_push c = {
		.version = ++pushed, .kinds = { &source, 1 }, .params = { &overrides, 1 }, .author = S("ann")
	};

	assert_int_equal(apply_command(CMD_POLICY_PUSH_2, &c), 0);
}

/* b1 leads, b2 has left the in-sync set, and b3 has no replica. */
static void start_with_lagging_follower(void)
{
	start(NEW, "'replicas':2,'min_in_sync':1");
	assert_int_equal(call(0, SVC_REPLICAS_SET, "{'topic_id':'" ID1 "','remove':'b3'}"), 200);
	assert_int_equal(call(0, SVC_SETTINGS_SET, "{'max_moves':1}"), 200);
	set_limit();
	follower_leo = 0;
	report_with(2, follower_leo, 1000000, 1000000, ",'in_sync':false");
	EXPECT("1: b1 *b1 b2");
}

/* Let three times the limit pass. In each step, b2 fetches `records`, and a changed label starts a rebalance pass. */
static void outlast_limit(int records)
{
	for (int s = 0; s < 3 * LIMIT_S; s += STEP_S) {
		follower_leo += records;
		report_with(2, follower_leo, 1000000, 1000000, ",'in_sync':false");
		assert_int_equal(call(1, SVC_MEMBER_PATCH, "{'labels':{'n':'%d'}}", s), 200);
		hear("123", STEP_S);
	}
}

static void assert_rebuilt(void)
{
	outlast_limit(0);
	EXPECT("1: b1 *b1 b2 b3");
	assert_true(shows(0, SVC_TOPIC_ASSIGNMENT, "\"replaces\":\"b2\""));
}

static void test_replica_is_rebuilt_only_when_it_makes_no_progress(void **state)
{
	(void)state;
	start_with_lagging_follower();
	outlast_limit(1);
	EXPECT("1: b1 *b1 b2");
	assert_rebuilt();
}

static void test_replica_is_rebuilt_only_under_a_working_leader(void **state)
{
	(void)state;
	start_with_lagging_follower();
	report_state(1, "failed");
	outlast_limit(0);
	EXPECT("1: b1 *b1 b2");
	withdraw(1);
	assert_rebuilt();
}

static void test_replica_is_rebuilt_only_outside_maintenance(void **state)
{
	(void)state;
	start_with_lagging_follower();
	assert_int_equal(
	    call(0, SVC_MAINTENANCE_START, "{'members':['b2'],'ignore':['only_replica','min_in_sync_at_risk']}"), 200);
	outlast_limit(0);
	EXPECT("1: b1 *b1 b2");
	assert_int_equal(call(0, SVC_MAINTENANCE_STOP, "{'members':['b2']}"), 200);
	assert_rebuilt();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_replica_is_rebuilt_only_when_it_makes_no_progress),
		TEST(test_replica_is_rebuilt_only_under_a_working_leader),
		TEST(test_replica_is_rebuilt_only_outside_maintenance),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
