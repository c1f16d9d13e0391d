/* After a restore, the followers of a leader with `quorum_acks` may have writes that it lacks. */
#include "fsm/serving/former.h"
#include "tests/support/recovery_rig.h"

static void register_with_quorum_acks(struct rig *r, const char *id)
{
	const struct cmd_member_register m = { str_of(id), S("h:1"), .session = S(ID) };
	const struct cmd_broker_register c = { .member = &m, .features = BROKER_QUORUM_ACKS, .lease_ms = 1000 };
	assert_int_equal(rig_do(r, CMD_BROKER_REGISTER_4, &c), 0);
}

static void test_a_leader_that_missed_the_restore_may_need_its_followers(void **state)
{
	struct rig *r = *state;
	create(r, 3);
	register_with_quorum_acks(r, "b1");
	restore(r);
	resolve_with(r, (struct reconcile_options){ .leader = S("b1") }, "unreported");
	assert_int_equal(set_replicas(r, 1), FSM_OWNER_DOWN);
	assert_int_equal(change_replicas(r, "", "b2"), 0);
	assert_true(fsm_find_former(rig_read(r), (struct fsm_former){ S("t"), 0, S("b2") }, NULL));
}

static void test_a_removed_member_is_not_a_former_replica(void **state)
{
	struct rig *r = *state;
	restore_with(r, 2);
	register_with_quorum_acks(r, "b1");
	for (size_t i = 0; i < BROKERS; i++)
		report_log(r, brokers[i], 0, 1, 5);
	assert_int_equal(do_remove(r, "b4"), 0);
	resolve(r, "agrees");
	assert_true(fsm_find_former(rig_read(r), (struct fsm_former){ S("t"), 0, S("b3") }, NULL));
	assert_false(fsm_find_former(rig_read(r), (struct fsm_former){ S("t"), 0, S("b4") }, NULL));
}

static void test_a_leader_that_missed_the_restore_has_not_taken_over(void **state)
{
	struct rig *r = *state;
	struct fsm_former where;
	create(r, 3);
	for (size_t i = 0; i < 3; i++)
		register_with_quorum_acks(r, brokers[i]);
	restore(r);
	resolve_with(r, (struct reconcile_options){ .leader = S("b1") }, "unreported");
	assert_true(fsm_find_uncopied_writes(rig_read(r), S("b2"), &where));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		MIGRATED_CASE(test_a_leader_that_missed_the_restore_may_need_its_followers),
		MIGRATED_CASE(test_a_removed_member_is_not_a_former_replica),
		MIGRATED_CASE(test_a_leader_that_missed_the_restore_has_not_taken_over),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
