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
		CASE(test_entries_have_theirs),
		CASE(test_an_image_has_none),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
