/* The estimate of the time that the repairs and drains still need. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "control/lane/move_pace.h"

#define NONE ((struct move_work){ 0, 0 })
#define WORK(moves, bytes) ((struct move_work){ moves, bytes })

static int64_t pass(struct move_pace *pace, uint64_t at_s, struct move_work in_flight, struct move_work started,
                    struct move_work waiting)
{
	move_pace_add(pace, &(struct move_sample){ at_s * 1000, in_flight, started, .waiting = waiting });
	return move_pace_time_left(pace);
}

static void test_bytes_give_an_estimate_before_any_move_ends(void **state)
{
	struct move_pace pace = { 0 };
	(void)state;
	assert_int_equal(pass(&pace, 0, NONE, WORK(2, 200), WORK(8, 800)), -1);
	assert_int_equal(pass(&pace, 10, WORK(2, 150), NONE, WORK(8, 800)), 190);
	assert_in_range(pass(&pace, 20, WORK(2, 100), NONE, WORK(8, 800)), 180, 181);
	assert_int_equal(pass(&pace, 30, NONE, NONE, NONE), 0);
}

static void test_moves_are_counted_without_sizes(void **state)
{
	struct move_pace pace = { 0 };
	(void)state;
	assert_int_equal(pass(&pace, 0, NONE, WORK(2, 0), WORK(8, 0)), -1);
	assert_int_equal(pass(&pace, 10, NONE, WORK(2, 0), WORK(6, 0)), 40);
}

static void test_an_abort_or_a_returning_broker_is_no_progress(void **state)
{
	struct move_pace pace = { 0 };
	(void)state;
	assert_int_equal(pass(&pace, 0, NONE, WORK(2, 200), WORK(8, 800)), -1);
	assert_int_equal(pass(&pace, 10, WORK(1, 100), WORK(1, 100), WORK(8, 800)), -1);
	assert_int_equal(pass(&pace, 20, WORK(2, 200), NONE, WORK(1, 100)), -1);
}

static void test_a_held_queue_has_no_estimate_and_keeps_its_pace(void **state)
{
	struct move_pace pace = { 0 };
	(void)state;
	assert_int_equal(pass(&pace, 0, NONE, WORK(2, 0), WORK(8, 0)), -1);
	assert_int_equal(pass(&pace, 10, NONE, NONE, WORK(8, 0)), -1);
	assert_int_equal(pass(&pace, 50, NONE, WORK(2, 0), WORK(6, 0)), 40);
}

static void test_a_long_stall_ends_the_estimate(void **state)
{
	struct move_pace pace = { 0 };
	(void)state;
	assert_int_equal(pass(&pace, 0, NONE, WORK(2, 200), NONE), -1);
	assert_int_equal(pass(&pace, 10, WORK(2, 100), NONE, NONE), 10);
	assert_true(pass(&pace, 20, WORK(2, 100), NONE, NONE) > 10);
	assert_int_equal(pass(&pace, 320, WORK(2, 100), NONE, NONE), -1);
}

static void test_writes_count_against_the_pace(void **state)
{
	struct move_pace pace = { 0 };
	(void)state;
	assert_int_equal(pass(&pace, 0, WORK(1, 1000), NONE, NONE), -1);
	assert_int_equal(pass(&pace, 10, WORK(1, 900), NONE, NONE), 90);
	assert_int_equal(pass(&pace, 20, WORK(1, 1100), NONE, NONE), -1);
	assert_int_equal(pass(&pace, 30, WORK(1, 1050), NONE, NONE), -1);
	assert_in_range(pass(&pace, 40, WORK(1, 600), NONE, NONE), 55, 60);
}

static void test_a_first_size_or_a_new_move_is_no_write(void **state)
{
	struct move_pace pace = { 0 };
	(void)state;
	move_pace_add(&pace, &(struct move_sample){ .in_flight = WORK(1, 0), .has_unmeasured = true });
	assert_int_equal(pass(&pace, 10, WORK(1, 1000), NONE, NONE), -1);
	assert_int_equal(pass(&pace, 20, WORK(2, 2000), NONE, NONE), -1);
	assert_in_range(pass(&pace, 30, WORK(2, 1000), NONE, NONE), 28, 30);
}

static void test_a_losing_copy_ends_the_estimate_although_others_gain(void **state)
{
	struct move_pace pace = { 0 };
	(void)state;
	assert_int_equal(pass(&pace, 0, WORK(2, 1000), NONE, NONE), -1);
	move_pace_add(&pace, &(struct move_sample){ .at_ms = 10000, .in_flight = WORK(2, 500), .has_losing = true });
	assert_int_equal(move_pace_time_left(&pace), -1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_bytes_give_an_estimate_before_any_move_ends),
		cmocka_unit_test(test_moves_are_counted_without_sizes),
		cmocka_unit_test(test_an_abort_or_a_returning_broker_is_no_progress),
		cmocka_unit_test(test_a_held_queue_has_no_estimate_and_keeps_its_pace),
		cmocka_unit_test(test_a_long_stall_ends_the_estimate),
		cmocka_unit_test(test_writes_count_against_the_pace),
		cmocka_unit_test(test_a_first_size_or_a_new_move_is_no_write),
		cmocka_unit_test(test_a_losing_copy_ends_the_estimate_although_others_gain),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
