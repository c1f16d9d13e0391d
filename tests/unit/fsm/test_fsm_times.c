/* When an index was applied: as exact as there is room for, and never a guess. */
#include "tests/support/fsm_harness.h"

#define T0 1700000000000

static void test_old_ones_are_known_less_exactly(void **state)
{
	struct rig *r = *state;
	/* A day in which an entry comes each second: more than there is room for. */
	for (uint64_t i = 1; i <= 86400; i++)
		fsm_set_time(r->f, 10 * i, T0 + 1000 * i);
	for (uint64_t i = 100; i <= 86400; i += 997) {
		const uint64_t at = fsm_time_of(r->f, 10 * i + 3);
		assert_in_range(at, T0 + 1000 * i - 64000, T0 + 1000 * i);
	}
	assert_int_equal(fsm_time_of(r->f, 9), 0);
	assert_int_equal(fsm_time_of(r->f, 10), T0 + 1000);
}

/* A year with an entry each minute, and then a busy day, in which the table is full about a hundred times. */
static void test_recent_ones_stay_exact_after_a_year(void **state)
{
	const uint64_t minutes = 365 * 24 * 60, quarters = 4 * 86400, busy_from = T0 + 60000 * minutes;
	struct rig *r = *state;
	for (uint64_t i = 1; i <= minutes; i++)
		fsm_set_time(r->f, i, T0 + 60000 * i);
	for (uint64_t i = 1; i <= quarters; i++) {
		fsm_set_time(r->f, minutes + i, busy_from + 250 * i);
		assert_int_equal(fsm_time_of(r->f, minutes + i), busy_from + 250 * i);
	}
	for (uint64_t age = 1; age < quarters; age += age / 8 + 1) {
		const uint64_t exact = busy_from + 250 * (quarters - age);
		assert_in_range(fsm_time_of(r->f, minutes + quarters - age), exact - 250 * age / 32, exact);
	}
	for (uint64_t i = 1; i <= minutes; i += 997)
		assert_in_range(fsm_time_of(r->f, i), T0 + 60000 * i - 6 * 3600000, T0 + 60000 * i);
}

/* Stamps that are evenly spaced, and then ever closer, leave nothing to thin. */
static void test_any_clock_leaves_space(void **state)
{
	struct rig *r = *state;
	const uint64_t end = 1ULL << 62;
	uint64_t index = 0;
	for (uint64_t age = end - 1; age > 100000; age -= age / 60 < end / 2990 ? age / 60 : end / 2990)
		fsm_set_time(r->f, ++index, end - age);
	assert_true(index > 4096);
	fsm_set_time(r->f, ++index, end);
	assert_int_equal(fsm_time_of(r->f, index), end);
}

static void test_entries_have_theirs(void **state)
{
	struct rig *r = *state;
	assert_int_equal(do_join(r, "b1", 1700000000), 0);
	assert_int_equal(fsm_time_of(r->f, 1), r->time_ms);
	assert_int_equal(do_join(r, "b2", 1700000000), 0);
	assert_int_equal(fsm_time_of(r->f, 1), r->time_ms - 1000);
	assert_int_equal(fsm_time_of(r->f, 2), r->time_ms);
}

/* What came with an image was not applied here, whatever was before it. */
static void test_an_image_has_none(void **state)
{
	struct rig *r = *state, other;
	char path[128];
	struct err e = { 0 };
	assert_int_equal(do_join(r, "b1", 1700000000), 0);
	rig_make(&other);
	for (int i = 0; i < 5; i++)
		assert_int_equal(do_join(&other, "b1", 1700000000 + i), 0);
	rig_close(&other, true);
	snprintf(path, sizeof(path), "%s/fsm.mdb", other.dir);
	if (fsm_replace(r->f, path, &e) != 0)
		fail_msg("%s", e.msg);
	assert_int_equal(fsm_time_of(r->f, 1), 0);
	assert_int_equal(fsm_time_of(r->f, 4), 0);
	r->index = fsm_applied_index(r->f);
	assert_int_equal(do_join(r, "b2", 1700000000), 0);
	assert_int_equal(fsm_time_of(r->f, r->index), r->time_ms);
	assert_int_equal(fsm_time_of(r->f, r->index - 1), 0);
	rig_drop(&other);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_old_ones_are_known_less_exactly),
		CASE(test_recent_ones_stay_exact_after_a_year),
		CASE(test_any_clock_leaves_space),
		CASE(test_entries_have_theirs),
		CASE(test_an_image_has_none),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
