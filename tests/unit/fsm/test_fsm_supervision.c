/* The entries that abort a move, record the status of a drain, and raise min_in_sync later. */
#include "fsm/members/drains.h"
#include "fsm/serving/observed.h"
#include "fsm/topics/minimum.h"
#include "tests/support/recovery_rig.h"

static void begin(struct rig *r, size_t replicas)
{
	rig_migrate(r);
	create(r, replicas);
}

static void want_replicas(struct rig *r, int64_t count)
{
	const struct cmd_topic_replicas c = { S("t"), S(ID), .replicas = { count, .set = true } };
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &c), 0);
}

static void add_replica(struct rig *r, const char *id, const char *replaces)
{
	const struct cmd_replicas_change c = { S("t"),     S(ID),
		                               0,          set_of(r, "t", 0).epoch,
		                               str_of(id), .remove = str_of(replaces) };
	assert_int_equal(rig_do(r, CMD_REPLICAS_CHANGE, &c), 0);
}

static void set_in_sync(struct rig *r, const char *id, bool in_sync)
{
	const struct cmd_in_sync_change c = { S("t"), S(ID), 0, set_of(r, "t", 0).epoch, str_of(id), in_sync };
	assert_int_equal(rig_do(r, CMD_IN_SYNC_CHANGE, &c), 0);
}

/* ---- aborting a move ---- */

static struct cmd_move_cancel abort_of(const char *target)
{
	return (struct cmd_move_cancel){ S("t"), S(ID), 0, .target = str_of(target) };
}

static bool is_avoided(struct rig *r, const char *id)
{
	struct fsm_observed o;
	assert_int_equal(fsm_get_observed(rig_read(r), str_of(id), &o), 0);
	return o.marks & MARK_AVOIDED;
}

static void test_an_abort_names_the_move_of_an_owner(void **state)
{
	struct rig *r = *state;
	struct cmd_move_cancel c = abort_of("b2");
	begin(r, 1);
	assert_int_equal(rig_do(r, CMD_MOVE_CANCEL, &c), FSM_NO_MOVE);
	assert_int_equal(
	    rig_do(r, CMD_MOVE_SET_IF, &(struct cmd_move_set_if){ S("t"), 0, S(ID), S("b1"), .target = S("b2") }), 0);
	assert_int_equal(rig_do(r, CMD_MOVE_CANCEL, &c), FSM_MOVE_CHANGED);
	c.move_id = owner_at(r, "t", 0).move_id;
	c.target = S("b3");
	assert_int_equal(rig_do(r, CMD_MOVE_CANCEL, &c), FSM_MOVE_CHANGED);
	c.target = S("b2");
	assert_int_equal(rig_do(r, CMD_MOVE_CANCEL, &c), 0);
	assert_int_equal(owner_at(r, "t", 0).target.len, 0);
	assert_string_equal(assignment(r, "t", 0), "b1:");
	assert_false(is_avoided(r, "b2"));
}

static void test_the_abort_of_a_stalled_copy_avoids_its_target(void **state)
{
	struct rig *r = *state;
	struct cmd_move_cancel c = abort_of("b4");
	begin(r, 3);
	add_replica(r, "b4", "b3");
	c.avoids_target = true;
	assert_int_equal(rig_do(r, CMD_MOVE_CANCEL, &c), 0);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2* b3*");
	assert_true(is_avoided(r, "b4"));
}

static void test_an_abort_spares_a_move_that_has_finished(void **state)
{
	struct rig *r = *state;
	struct cmd_move_cancel c = abort_of("b4");
	begin(r, 3);
	add_replica(r, "b4", "b3");
	set_in_sync(r, "b4", true);
	assert_int_equal(rig_do(r, CMD_MOVE_CANCEL, &c), FSM_NO_MOVE);
	c.if_in_flight = c.avoids_target = true;
	assert_int_equal(rig_do(r, CMD_MOVE_CANCEL, &c), 0);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2* b4*");
	assert_false(is_avoided(r, "b4"));
}

static void test_an_abort_keeps_a_target_that_the_partition_needs(void **state)
{
	struct rig *r = *state;
	const struct cmd_move_cancel c = abort_of("b4");
	begin(r, 3);
	add_replica(r, "b4", "b1");
	set_in_sync(r, "b4", true);
	assert_int_equal(rig_do(r, CMD_MOVE_CANCEL, &c), 0);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2* b3*");
	add_replica(r, "b4", "b1");
	set_in_sync(r, "b4", true);
	set_in_sync(r, "b2", false);
	assert_int_equal(rig_do(r, CMD_MOVE_CANCEL, &c), 0);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2 b3* b4*");
	assert_int_equal(set_of(r, "t", 0).items[3].replaces.len, 0);
}

/* ---- the status of a drain ---- */

static void set_draining(struct rig *r, const char *id, bool draining)
{
	assert_int_equal(rig_do(r, CMD_MEMBER_DRAINING, &(struct cmd_member_draining){ str_of(id), draining }), 0);
}

static struct fsm_drain drain_of(struct rig *r, const char *id)
{
	struct fsm_drain d;
	assert_int_equal(fsm_get_drain(rig_read(r), str_of(id), &d), 0);
	return d;
}

static void record(struct rig *r, struct cmd_drain_status c)
{
	assert_int_equal(rig_do(r, CMD_DRAIN_STATUS, &c), 0);
}

static void test_a_drain_keeps_its_first_totals_until_it_ends(void **state)
{
	struct rig *r = *state;
	begin(r, 3);
	set_draining(r, "b2", true);
	record(r, (struct cmd_drain_status){ S("b2"), .bytes = 700 });
	const uint64_t rank = drain_of(r, "b2").rank;
	add_replica(r, "b4", "b2");
	set_in_sync(r, "b4", true);
	record(r, (struct cmd_drain_status){ S("b2"), 5, true, S("paused"), S("the drain policy is paused") });
	const struct fsm_drain d = drain_of(r, "b2");
	assert_int_equal(d.rank, rank);
	assert_int_equal(d.replicas, 1);
	assert_int_equal(d.bytes, 700);
	assert_true(str_is(d.code, "paused"));
	set_draining(r, "b2", false);
	assert_int_equal(drain_of(r, "b2").rank, 0);
}

static void test_a_drain_that_is_blocked_from_the_start_goes_last(void **state)
{
	struct rig *r = *state;
	begin(r, 3);
	for (size_t i = 0; i < 3; i++) {
		set_draining(r, brokers[i], true);
		record(r, (struct cmd_drain_status){ str_of(brokers[i]), .yields = i == 0 });
	}
	assert_true(drain_of(r, "b2").rank < drain_of(r, "b3").rank);
	assert_true(drain_of(r, "b3").rank < drain_of(r, "b1").rank);
}

static void test_a_status_without_a_drain_is_skipped(void **state)
{
	struct rig *r = *state;
	const struct cmd_drain_status too_long = { S("b2"), .code = S("a_code_of_more_than_thirty_one_bytes") };
	begin(r, 3);
	record(r, (struct cmd_drain_status){ S("b2"), .code = S("paused") });
	record(r, (struct cmd_drain_status){ S("b9"), .code = S("paused") });
	assert_int_equal(drain_of(r, "b2").rank + drain_of(r, "b9").rank, 0);
	assert_int_equal(rig_do(r, CMD_DRAIN_STATUS, &too_long), FSM_INVALID);
}

/* ---- the wanted min_in_sync ---- */

static int want_minimum(struct rig *r, int64_t minimum, bool activates)
{
	return rig_do(r, CMD_MIN_IN_SYNC_WANTED, &(struct cmd_min_in_sync_wanted){ S("t"), S(ID), minimum, activates });
}

static void assert_minimum(struct rig *r, int64_t applies, int64_t wanted)
{
	struct arena arena = { 0 };
	struct topic_extra x;
	struct str pending;
	assert_int_equal(fsm_get_topic_extra(rig_read(r), S("t"), &arena, &x), 0);
	assert_int_equal(topic_min_in_sync(&x), applies);
	assert_int_equal(x.min_in_sync_wanted, wanted);
	assert_int_equal(fsm_next_wanted_minimum(rig_read(r), S(""), &pending), wanted ? 0 : ERR_NOTFOUND);
	arena_fini(&arena);
}

static void test_a_wanted_minimum_applies_once_the_replicas_are_in_sync(void **state)
{
	struct rig *r = *state;
	begin(r, 1);
	want_replicas(r, 3);
	assert_int_equal(want_minimum(r, 2, false), 0);
	add_replica(r, "b2", "");
	assert_int_equal(want_minimum(r, 2, true), FSM_NOT_IN_SYNC);
	assert_minimum(r, 1, 2);
	set_in_sync(r, "b2", true);
	assert_int_equal(want_minimum(r, 2, true), 0);
	assert_minimum(r, 2, 0);
}

static void test_a_minimum_that_is_no_longer_wanted_does_not_apply(void **state)
{
	struct rig *r = *state;
	begin(r, 3);
	assert_int_equal(want_minimum(r, 1, false), FSM_INVALID);
	assert_int_equal(want_minimum(r, 4, false), FSM_INVALID);
	assert_int_equal(want_minimum(r, 3, false), 0);
	assert_int_equal(want_minimum(r, 2, true), FSM_TOPIC_CHANGED);
	assert_int_equal(want_minimum(r, 0, false), 0);
	assert_int_equal(want_minimum(r, 3, true), FSM_TOPIC_CHANGED);
	assert_minimum(r, 1, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_an_abort_names_the_move_of_an_owner),
		CASE(test_the_abort_of_a_stalled_copy_avoids_its_target),
		CASE(test_an_abort_spares_a_move_that_has_finished),
		CASE(test_an_abort_keeps_a_target_that_the_partition_needs),
		CASE(test_a_drain_keeps_its_first_totals_until_it_ends),
		CASE(test_a_drain_that_is_blocked_from_the_start_goes_last),
		CASE(test_a_status_without_a_drain_is_skipped),
		CASE(test_a_wanted_minimum_applies_once_the_replicas_are_in_sync),
		CASE(test_a_minimum_that_is_no_longer_wanted_does_not_apply),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
