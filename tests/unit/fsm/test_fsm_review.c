/* A hold keeps diverged logs when a broker's report or the topic's settings change. */
#include "fsm/recovery/recovery_internal.h"
#include "tests/support/recovery_rig.h"

static void set_unclean(struct rig *r, bool unclean)
{
	const struct cmd_topic_replicas setting = { S("t"), S(ID), .unclean = { unclean, true } };
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &setting), 0);
}

/* b2 reports the leader's log, and then returns with a snapshot whose tail an election had cut off. */
static void return_with_old_tail(struct rig *r, bool unclean)
{
	create(r, 2);
	set_unclean(r, unclean);
	restore(r);
	start_sessions(r);
	report_log(r, "b1", 5, 2, 7);
	report_log(r, "b2", 5, 2, 7);
	complete_all(r);
	resolve(r, "agrees");
	start_session(r, "b2");
	report_log(r, "b2", 0, 1, 9);
}

static void test_a_clean_election_supersedes_the_tail_of_a_snapshot(void **state)
{
	return_with_old_tail(*state, false);
	expect(*state, "");
}

static void test_an_election_proves_no_prefix(void **state)
{
	return_with_old_tail(*state, false);
	expect(*state, "diverged");
	assert_string_equal(assignment(*state, "t", 0), "b1: b1*");
}

static void test_a_hold_that_spans_the_upgrade_keeps_its_logs(void **state)
{
	struct rig *r = *state;
	restore_with(r, 2);
	report_log(r, "b1", 5, 2, 7);
	report_log(r, "b2", 5, 2, 7);
	complete_all(r);
	resolve(r, "agrees");
	report_log(r, "b3", 5, 2, 9);
	restart_in_release(r, FSM_FORMAT_NEWEST);
	rig_migrate(r);
	report_log(r, "b3", 5, 2, 9);
	report_log(r, "b4", 0, 1, 9);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2*");
	for (size_t i = 0; i < BROKERS; i++)
		assert_int_equal(fsm_recovery_protects_log(rig_read(r), S("t"), 0, str_of(brokers[i])), i >= 2);
}

static void test_an_unclean_topic_keeps_the_tail_of_a_snapshot(void **state)
{
	return_with_old_tail(*state, true);
	expect(*state, "diverged");
	assert_string_equal(assignment(*state, "t", 0), "b1: b1*");
}

static void test_a_hold_remembers_that_a_topic_was_unclean(void **state)
{
	struct rig *r = *state;
	create(r, 2);
	set_unclean(r, true);
	restore(r);
	set_unclean(r, false);
	restore(r);
	start_sessions(r);
	report_log(r, "b1", 5, 2, 7);
	report_log(r, "b2", 0, 1, 9);
	complete_all(r);
	resolve(r, "agrees");
	assert_string_equal(assignment(r, "t", 0), "b1: b1*");
	expect(r, "diverged");
	assert_int_equal(finish(r), 0);
	assert_false(recovery_was_unclean(rig_read(r), S("t")));
}

static void report_writer(struct rig *r, const char *member, const char *writer)
{
	const struct log_epoch epochs[] = { { .epoch = 1 }, { 2, .start = 5, .writer = str_of(writer) } };
	const struct inventory_item item = { S("t"), S(ID), 0, 2, 7, .epochs = { epochs, 2 } };
	assert_int_equal(send_item(r, member, item), 0);
}

static void resume_with_one_writer(struct rig *r)
{
	restore_with(r, 2);
	report_writer(r, "b1", "b1");
	report_writer(r, "b2", "b1");
	complete_all(r);
	resolve(r, "agrees");
}

static void test_a_second_report_with_another_writer_is_at_risk(void **state)
{
	struct rig *r = *state;
	resume_with_one_writer(r);
	start_session(r, "b2");
	report_writer(r, "b2", "b1");
	expect(r, "");
	start_session(r, "b2");
	report_writer(r, "b2", "b2");
	assert_string_equal(assignment(r, "t", 0), "b1: b1*");
	expect(r, "diverged");
}

static void test_a_leader_with_another_log_puts_its_follower_at_risk(void **state)
{
	struct rig *r = *state;
	resume_with_one_writer(r);
	start_session(r, "b1");
	report_writer(r, "b1", "b3");
	assert_string_equal(assignment(r, "t", 0), "b1: b1*");
	expect(r, "diverged");
}

static void test_records_of_this_cluster_stay_at_risk_when_reported_again(void **state)
{
	struct rig *r = *state;
	restore_with(r, 2);
	report_log(r, "b1", 0, 1, 5);
	report_log(r, "b2", 0, 1, 5);
	complete_all(r);
	resolve(r, "agrees");
	const uint64_t epoch = set_of(r, "t", 0).epoch;
	start_session(r, "b2");
	report_log(r, "b2", 5, epoch, 12);
	start_session(r, "b1");
	report_writer(r, "b1", "b3");
	expect(r, "diverged");
	report_log(r, "b2", 5, epoch, 12);
	expect(r, "diverged");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		MIGRATED_CASE(test_an_election_proves_no_prefix),
		LEGACY_CASE(test_a_hold_that_spans_the_upgrade_keeps_its_logs),
		LEGACY_CASE(test_a_clean_election_supersedes_the_tail_of_a_snapshot),
		BOTH_CASES(test_an_unclean_topic_keeps_the_tail_of_a_snapshot),
		BOTH_CASES(test_a_hold_remembers_that_a_topic_was_unclean),
		BOTH_CASES(test_a_second_report_with_another_writer_is_at_risk),
		BOTH_CASES(test_a_leader_with_another_log_puts_its_follower_at_risk),
		BOTH_CASES(test_records_of_this_cluster_stay_at_risk_when_reported_again),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
