/* Health reasons about load reports, on the real service and state machine. */
#include "tests/support/protocol_world.h"

#define LOAD "'features':['load']"

static bool health_has(const char *text)
{
	assert_int_equal(call(0, SVC_HEALTH, "{}"), 200);
	return strstr(last.body, text) != NULL;
}

static void report_disk(int broker, int bytes)
{
	assert_int_equal(call(broker, SVC_STATS_REPORT, "{'stats':{'bytes':%d,'capacity':1000}}", bytes), 200);
}

static void missing_reports_and_full_disks_are_health_reasons(void **state)
{
	(void)state;
	begin_term();
	world.status.leader_since_ms = now;
	restart(1, LOAD);
	restart(2, LEGACY);
	hear("12", 5);
	assert_false(health_has("load_report_missing"));
	hear("12", 75);
	assert_true(health_has("\"load_report_missing\",\"severity\":\"degraded\",\"message\":\"b1: no current"));
	report_disk(1, 850);
	assert_false(health_has("load_report_missing") || health_has("broker_disk_full"));
	report_disk(1, 910);
	assert_true(health_has("\"broker_disk_full\",\"severity\":\"degraded\",\"message\":\"b1 (91%): the disk"));
}

static void a_warning_is_a_notice_until_a_report_omits_it(void **state)
{
	(void)state;
	begin_term();
	restart(1, LOAD);
	restart(2, LOAD);
	hear("12", 5);
	assert_int_equal(call(1, SVC_STATS_REPORT, "{'warning':'busy'}"), 400);
	assert_int_equal(call(1, SVC_STATS_REPORT, "{'stats':{'bytes':1},'warning':'busy'}"), 200);
	assert_int_equal(call(2, SVC_STATS_REPORT, "{'stats':{'bytes':1},'warning':'\\u001b%0300dend'}", 0), 200);
	assert_true(health_has("\"broker_warning\",\"severity\":\"notice\",\"message\":\"b1: busy (2 brokers have"));
	report_disk(1, 1);
	assert_true(health_has("\"message\":\"b2: "));
	assert_false(health_has("u001b") || health_has("0end"));
	report_disk(2, 1);
	assert_false(health_has("broker_warning"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(missing_reports_and_full_disks_are_health_reasons, setup, teardown),
		cmocka_unit_test_setup_teardown(a_warning_is_a_notice_until_a_report_omits_it, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
