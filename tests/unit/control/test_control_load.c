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

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(missing_reports_and_full_disks_are_health_reasons, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
