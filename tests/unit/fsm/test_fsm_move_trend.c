/* Whether a copy gains on the writes of its partition. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "fsm/partitions/move_trend.h"

/* A copy that is read once a second. Rates are in bytes a second. */
struct copy {
	struct fsm_move_trend trend;
	uint64_t period_s, report_s; /* move_stall_s, and the time between two reports of the size */
	uint64_t now_s, size, copied;
	uint64_t reported_size, reported_s;
};

static struct copy start(uint64_t period_s, uint64_t report_s, uint64_t phase_s)
{
	const uint64_t size = 1000000;
	return (struct copy){ { 0 }, period_s, report_s, 1000 + phase_s, size, 1, size, 1000 };
}

/* Returns for how many of the seconds the copy was losing. */
static uint64_t run(struct copy *c, uint64_t seconds, uint64_t copy_rate, uint64_t write_rate)
{
	uint64_t losing_s = 0;
	for (uint64_t i = 0; i < seconds; i++) {
		c->now_s++;
		c->size += write_rate;
		c->copied += copy_rate;
		if (c->now_s - c->reported_s >= c->report_s) {
			c->reported_size = c->size;
			c->reported_s = c->now_s;
		}
		const struct fsm_move_reading reading = { .at_ms = c->now_s * 1000,
			                                  .position = c->copied,
			                                  .is_known = c->reported_size >= c->copied,
			                                  .remaining = c->reported_size - c->copied,
			                                  .size_age_ms = (c->now_s - c->reported_s) * 1000 };
		fsm_move_trend_add(&c->trend, &reading, c->period_s * 1000);
		losing_s += fsm_move_trend_is_losing(&c->trend);
	}
	return losing_s;
}

static void test_a_copy_is_losing_after_two_periods_and_until_it_gains(void **state)
{
	struct copy c = start(60, 1, 0);
	(void)state;
	assert_int_equal(run(&c, 120, 50, 100), 0);
	assert_int_equal(run(&c, 600, 50, 100), 600);
	assert_in_range(run(&c, 120, 50, 0), 1, 119);
	assert_int_equal(run(&c, 600, 50, 0), 0);
}

static void test_a_copy_that_only_keeps_up_is_losing(void **state)
{
	struct copy c = start(60, 1, 0);
	(void)state;
	assert_int_equal(run(&c, 130, 100, 100), 10);
}

static void test_old_sizes_neither_hide_a_loss_nor_invent_one(void **state)
{
	static const uint64_t periods_s[] = { 5, 10, 59, 60, 61, 300 };
	(void)state;
	for (size_t i = 0; i < sizeof(periods_s) / sizeof(periods_s[0]); i++) {
		for (uint64_t phase_s = 0; phase_s < 60; phase_s++) {
			struct copy gaining = start(periods_s[i], 60, phase_s);
			struct copy losing = gaining;
			assert_int_equal(run(&gaining, 3000, 101, 100), 0);
			(void)run(&losing, 4 * (periods_s[i] + 60), 90, 100);
			assert_int_equal(run(&losing, 3000, 90, 100), 3000);
		}
	}
}

static void test_one_burst_of_writes_is_no_loss(void **state)
{
	(void)state;
	for (uint64_t at_s = 1; at_s < 130; at_s++) {
		struct copy c = start(60, 1, 0);
		assert_int_equal(run(&c, at_s, 100, 0), 0);
		assert_int_equal(run(&c, 5, 100, 100000), 0);
		assert_int_equal(run(&c, 600, 100, 0), 0);
	}
}

static void test_a_copy_that_stands_still_or_is_not_measured_is_not_losing(void **state)
{
	struct copy c = start(60, 1, 0);
	(void)state;
	assert_int_equal(run(&c, 600, 0, 100), 0);
	assert_true(run(&c, 600, 50, 100) > 0);
	c.copied = 2 * c.size;
	(void)run(&c, 120, 50, 100);
	assert_int_equal(run(&c, 600, 50, 100), 0);
}

static void test_a_copy_that_has_everything_is_not_losing(void **state)
{
	struct copy c = start(60, 1, 0);
	(void)state;
	c.copied = c.size;
	assert_int_equal(run(&c, 600, 100, 100), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_copy_is_losing_after_two_periods_and_until_it_gains),
		cmocka_unit_test(test_a_copy_that_only_keeps_up_is_losing),
		cmocka_unit_test(test_old_sizes_neither_hide_a_loss_nor_invent_one),
		cmocka_unit_test(test_one_burst_of_writes_is_no_loss),
		cmocka_unit_test(test_a_copy_that_stands_still_or_is_not_measured_is_not_losing),
		cmocka_unit_test(test_a_copy_that_has_everything_is_not_losing),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
