/* A partition has one state: the assignments, the map, `why` and health agree on it, whatever happens to its brokers.
 */
#include "tests/support/serving_world.h"

#include "base/rand.h"
#include "service/reads.h"

#define STEPS 600
#define CONDITION_MAX 400

static void copy_until(char *out, size_t size, const char *text, char end)
{
	snprintf(out, size, "%.*s", (int)(strchr(text, end) - text), text);
}

/* The map lists the conditions of the members first. */
static void read_condition(enum svc_op op, char out[CONDITION_MAX])
{
	assert_int_equal(call(0, op, "%s", ""), 200);
	const char *from = op == SVC_MAP ? strstr(last.body, "\"topic\":\"t\",\"partition\":0") : last.body;

	assert_non_null(from);
	copy_until(out, CONDITION_MAX, strstr(from, "\"condition\":"), '}');
}

/* Returns the partition's state and its code in `why`, such as "offline owner_dead". */
static const char *check_views(void)
{
	static char seen_state[100];
	char listed[CONDITION_MAX], mapped[CONDITION_MAX], explained[CONDITION_MAX], state[40], code[40];

	read_condition(SVC_TOPIC_ASSIGNMENT, listed);
	read_condition(SVC_MAP, mapped);
	read_condition(SVC_WHY_PARTITION, explained);
	assert_string_equal(listed, mapped);
	assert_string_equal(listed, explained);
	copy_until(state, sizeof(state), strstr(listed, "\"state\":\"") + strlen("\"state\":\""), '"');
	copy_until(code, sizeof(code), field("code") + 1, '"');
	assert_true(field("reason")[1] != '"' && field("next")[1] != '"');

	const bool is_ok = strstr(listed, "\"level\":\"ok\"") != NULL;

	assert_int_equal(call(0, SVC_HEALTH, "%s", ""), 200);
	assert_int_equal(number("offline"), strcmp(state, "offline") == 0);
	if (!number("offline"))
		assert_int_equal(number("below_min_in_sync"), strcmp(state, "below_min_in_sync") == 0);
	if (strstr(listed, "\"level\":\"error\""))
		assert_holds(&last, "\"status\":\"critical\"");
	if (strstr(listed, "\"level\":\"warning\""))
		assert_null(strstr(last.body, "\"status\":\"healthy\""));
	if (number("under_replicated") || strstr(last.body, "\"code\":\"records_lost\""))
		assert_false(is_ok);
	snprintf(seen_state, sizeof(seen_state), "%s %s", state, code);
	return seen_state;
}

static void lose_records(bool is_lost)
{
	struct lost_log log = { S("t"), S(ID1), 0 };

	if (is_lost)
		assert_int_equal(apply_command(CMD_LOGS_LOST, &(struct cmd_logs_lost){ S("b1"), { &log, 1 } }), 0);
	else
		assert_int_equal(apply_command(CMD_LOSS_ACCEPT, &log), 0);
}

static void test_lost_records_are_a_state(void **state)
{
	(void)state;
	start(NEW, NULL);
	assert_string_equal(check_views(), "online placed");
	lose_records(true);
	assert_string_equal(check_views(), "records_lost records_lost");
	assert_true(shows(0, SVC_MAP, "\"level\":\"warning\",\"cause\":\"the only complete replica, on b1, has lost"));
	lose_records(false);
	assert_string_equal(check_views(), "online placed");
}

static void test_faults_of_followers_are_states(void **state)
{
	(void)state;
	start(NEW, NULL);
	report_state(2, "leader_unreachable");
	assert_string_equal(check_views(), "degraded leader_unreachable");
	withdraw(2);
	report_state(3, "failed");
	report(1, 0, 0, 0);
	assert_string_equal(check_views(), "under_replicated replica_fault");
}

static void test_health_names_the_cause_of_an_offline_partition(void **state)
{
	(void)state;
	start(NEW, NULL);
	report_epoch(1, "failed", 1);
	assert_string_equal(check_views(), "offline owner_not_serving");
	assert_true(HEALTH_HAS("(t/0: b1 does not serve it: disk on fire)"));
}

static void test_cause_and_next_step_name_the_same_broker(void **state)
{
	(void)state;
	start(NEW, "'min_in_sync':2");
	hear("13", 15);
	report_state(3, "failed");
	report(1, 0, 0, 0);
	assert_string_equal(check_views(), "below_min_in_sync replica_fault");
	assert_true(shows(0, SVC_WHY_PARTITION, "\"cause\":\"b3 does not serve it"));
	assert_holds(&last, "\"next\":\"repair b3");
}

static void test_dead_follower_precedes_a_move_when_writes_have_stopped(void **state)
{
	(void)state;
	start(NEW, "'min_in_sync':3");
	add_broker("b4");
	hear("13", 15);
	assert_int_equal(call(0, SVC_MOVE_SET, "{'target':'b4','from':'b2'}") / 100, 2);
	assert_string_equal(check_views(), "below_min_in_sync copy_behind");
	assert_true(shows(0, SVC_WHY_PARTITION, "\"next\":\"restart b2"));
}

static void test_slow_writes_name_no_topic(void **state)
{
	(void)state;
	start(OLD, NULL);
	for (int i = 0; i < 3; i++) {
		report(2, 0, 5, 0);
		hear("123", 3);
	}
	assert_string_equal(check_views(), "degraded replica_slow");
	assert_true(shows(0, SVC_TOPIC_ASSIGNMENT, "\"cause\":\"its leader waits 6.0 s for b2\""));
}

/* The causes of this many partitions need more than one block of the response's arena. */
static void test_topic_list_counts_every_slow_partition(void **state)
{
	struct svc_request rq = request_of(SVC_TOPIC_LIST, NULL, NULL);
	struct svc_answer a = { 0 };

	(void)state;
	start(OLD, NULL);
	for (int i = 0; i < 3; i++) {
		report(2, 0, 5, 0);
		hear("123", 3);
	}
	create_replicated("large", 1000);
	rq.detail = true;
	svc_read_answer(world.svc[0], &rq, &a);
	assert_int_equal(a.status, 200);
	const struct str body = { (const char *)a.body.data, a.body.len };

	assert_true(str_contains(body, "\"state\":\"degraded\",\"level\":\"warning\"},\"partitions\":1000}"));
	assert_false(str_contains(body, "online"));
	buf_fini(&a.body);
}

static void test_list_has_another_etag_when_a_state_changes(void **state)
{
	char healthy[sizeof(last.etag)];

	(void)state;
	start(NEW, NULL);
	assert_true(shows(0, SVC_ASSIGNMENT_LIST, "online"));
	snprintf(healthy, sizeof(healthy), "%s", last.etag);
	lose_records(true);
	assert_true(shows(0, SVC_ASSIGNMENT_LIST, "records_lost"));
	assert_string_not_equal(last.etag, healthy);
	lose_records(false);
	assert_true(shows(0, SVC_ASSIGNMENT_LIST, "online"));
	assert_string_equal(last.etag, healthy);
}

/* Running brokers that have been given up for dead register again. */
static void let_time_pass(const bool runs[4], int seconds)
{
	for (int s = 0; s < seconds; s++) {
		for (int b = 1; b <= 3; b++) {
			if (runs[b] && call(b, SVC_MEMBER_HEARTBEAT, "{}") != 200)
				restart(b, NEW);
		}
		run(1000);
		check_views();
	}
}

static void act(struct rand *r, bool runs[4])
{
	const int broker = 1 + (int)rand_below(r, 3);
	const uint64_t action = rand_below(r, 12);

	describe();
	if (action == 0)
		runs[broker] = false;
	else if (action <= 2)
		runs[broker] = true;
	else if (action == 3)
		lose_records(rand_below(r, 4) == 0);
	else if (action == 4 && runs[broker])
		report_epoch(broker, rand_below(r, 2) ? "failed" : "leader_unreachable", seen.epoch);
	else if (action <= 6 && runs[broker])
		withdraw(broker);
	else if (action <= 10 && runs[seen.leader])
		report(broker, 0, 0, 0);
	else
		let_time_pass(runs, 1 + (int)rand_below(r, 6));
}

static void test_views_agree_after_random_events(void **state)
{
	static const char *const expected[] = { "online placed",     "records_lost", "under_replicated",
		                                "below_min_in_sync", "degraded",     "offline" };
	bool runs[4] = { false, true, true, true }, was_seen[ARRAY_LEN(expected)] = { false };
	struct rand r;

	(void)state;
	rand_seed(&r, 1);
	start(NEW, "'min_in_sync':2");
	for (int step = 0; step < STEPS; step++) {
		act(&r, runs);
		const char *found = check_views();

		for (size_t i = 0; i < ARRAY_LEN(expected); i++)
			was_seen[i] |= strncmp(found, expected[i], strlen(expected[i])) == 0;
	}
	for (size_t i = 0; i < ARRAY_LEN(expected); i++) {
		if (!was_seen[i])
			fail_msg("the events never led to the state %s", expected[i]);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_lost_records_are_a_state),
		TEST(test_faults_of_followers_are_states),
		TEST(test_health_names_the_cause_of_an_offline_partition),
		TEST(test_cause_and_next_step_name_the_same_broker),
		TEST(test_dead_follower_precedes_a_move_when_writes_have_stopped),
		TEST(test_slow_writes_name_no_topic),
		TEST(test_topic_list_counts_every_slow_partition),
		TEST(test_list_has_another_etag_when_a_state_changes),
		TEST(test_views_agree_after_random_events),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
