/* The table of reports stays within its limit, and frees what has expired. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "fsm/reports/reports.h"

static struct fsm_report_key key_of(uint64_t topic, uint32_t partition)
{
	return (struct fsm_report_key){ FSM_REPORT_PARTITION_STATS, partition, topic };
}

static uint32_t fill(struct fsm_reports *r, uint64_t topic, int64_t now_ms)
{
	uint32_t stored = 0;
	for (uint32_t p = 0; p < 1000; p++)
		stored += fsm_reports_put(r, key_of(topic, p), &p, sizeof(p), now_ms);
	return stored;
}

static void a_full_table_keeps_what_it_has(void **state)
{
	(void)state;
	struct fsm_reports *r = fsm_reports_new(10000);
	const uint32_t stored = fill(r, 1, 0);
	assert_in_range(stored, 100, 500);
	assert_int_equal(fill(r, 2, 0), 0);
	assert_int_equal(fill(r, 1, 10), stored);
	assert_true(fsm_reports_put(r, fsm_member_key(FSM_REPORT_MEMBER_STATS, STR_LIT("b1")), "x", 1, 10));
	for (uint32_t p = 0, value; p < stored; p++) {
		assert_int_equal(fsm_reports_get(r, key_of(1, p), &value, 15), 5);
		assert_int_equal(value, p);
	}
	fsm_reports_free(r);
}

static void expired_reports_free_their_space(void **state)
{
	(void)state;
	struct fsm_reports *r = fsm_reports_new(10000);
	const uint32_t stored = fill(r, 1, 0);
	uint32_t value;
	assert_true(fsm_reports_get(r, key_of(1, 0), &value, FSM_STATS_TTL_MS + 1) < 0);
	assert_int_equal(fill(r, 2, FSM_STATS_TTL_MS + 1), stored);
	fsm_reports_free(r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_full_table_keeps_what_it_has),
		cmocka_unit_test(expired_reports_free_their_space),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
