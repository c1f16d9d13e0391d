/* A partition is held again, so that it can resume from the log of a late broker. */
#include "tests/support/recovery_rig.h"

static void register_broker(struct rig *r, const char *id, uint32_t features)
{
	char session[HEX64_SIZE];
	hex64(session, r->index);
	const struct cmd_member_register m = { str_of(id), S("h:1"), .session = str_of(session) };
	const struct cmd_broker_register c = { .member = &m, .features = BROKER_LEASE | features, .lease_ms = 1000 };
	assert_int_equal(rig_do(r, CMD_BROKER_REGISTER_4, &c), 0);
}

/* Ends an inventory that the member collected when its watch had reached `index`. */
static void complete_at(struct rig *r, const char *member, raft_index index)
{
	const struct cmd_inventory c = { str_of(member), .complete = true, .index = index };
	assert_int_equal(rig_do(r, CMD_INVENTORY_3, &c), 0);
}

/* The first five records have epoch 1. */
static void send_inventory(struct rig *r, const char *member, uint64_t epoch, uint64_t leo)
{
	report_log(r, member, 5, epoch, leo);
	complete_at(r, member, r->index);
}

/* The partition resumes on b1, and then b2 reports four more records. Returns the epoch in which b1 writes. */
static uint64_t report_late(struct rig *r, uint32_t features)
{
	create(r, 1);
	restore(r);
	register_broker(r, "b1", features);
	send_inventory(r, "b1", 1, 5);
	resolve(r, NULL);
	register_broker(r, "b2", features);
	send_inventory(r, "b2", 2, 9);
	const struct fsm_replicas set = set_of(r, "t", 0);
	return fsm_log_epoch(&set);
}

static void hold_again(struct rig *r, const char *chosen)
{
	resolve_with(r, (struct reconcile_options){ .chosen = str_of(chosen) }, "diverged");
	assert_string_equal(assignment(r, "t", 0), ": b1");
	send_inventory(r, "b2", 2, 9);
	expect(r, "adopting");
}

static void expect_no_rehold(struct rig *r)
{
	struct entry_builder b = plan(r, (struct reconcile_options){ 0 }, "diverged");
	assert_int_equal(b.count, 0);
	entry_builder_fini(&b);
}

static bool is_protected(struct rig *r, const char *member)
{
	return fsm_recovery_protects_log(rig_read(r), S("t"), 0, str_of(member));
}

static void test_a_late_log_with_every_record_is_adopted(void **state)
{
	struct rig *r = *state;
	const uint64_t epoch = report_late(r, BROKER_PROTOCOL_3);
	hold_again(r, "");
	send_inventory(r, "b1", 1, 5);
	resolve(r, "agrees");
	assert_string_equal(assignment(r, "t", 0), "b2:");
	assert_true(set_of(r, "t", 0).epoch > epoch);
	expect(r, "stale");
	assert_int_equal(finish(r), 0);
	assert_int_equal(rows(r, STORE_X_RESUMED), 0);
}

static void test_records_written_since_the_restore_need_a_choice(void **state)
{
	struct rig *r = *state;
	const uint64_t epoch = report_late(r, BROKER_PROTOCOL_3);
	hold_again(r, "");
	send_inventory(r, "b1", epoch, 6);
	resolve(r, "agrees");
	assert_string_equal(assignment(r, "t", 0), "b1:");
	assert_true(is_protected(r, "b2"));
	expect_no_rehold(r);

	hold_again(r, "b2");
	send_inventory(r, "b1", epoch, 6);
	resolve(r, "agrees");
	assert_string_equal(assignment(r, "t", 0), "b2:");
	assert_true(is_protected(r, "b1"));
	send_inventory(r, "b1", 1, 5); /* Its first inventory arrives once more. */
	assert_true(is_protected(r, "b1"));
}

static void test_an_inventory_from_before_the_rehold_does_not_count(void **state)
{
	struct rig *r = *state;
	report_late(r, BROKER_PROTOCOL_3);
	const raft_index before = r->index;
	hold_again(r, "");
	report_log(r, "b1", 5, 1, 5);
	complete_at(r, "b1", before);
	expect(r, "adopting");
}

static void test_a_log_that_is_not_reported_again_is_not_adopted(void **state)
{
	struct rig *r = *state;
	report_late(r, BROKER_PROTOCOL_3);
	resolve_with(r, (struct reconcile_options){ 0 }, "diverged");
	expect(r, "adopting");
	complete_at(r, "b2", r->index);
	report_log(r, "b2", 5, 2, 9); /* Its first inventory arrives once more. */
	send_inventory(r, "b1", 1, 5);
	resolve(r, NULL);
	assert_string_equal(assignment(r, "t", 0), "b1:");
	assert_true(is_protected(r, "b2"));
	expect_no_rehold(r);
}

static void test_a_delayed_inventory_does_not_bring_a_log_back(void **state)
{
	struct rig *r = *state;
	report_late(r, BROKER_PROTOCOL_3);
	const struct log_epoch epochs[] = { { .epoch = 1 }, { 2, .start = 5 } };
	const struct inventory_item item = { S("t"), S(ID), 0, 2, 9, .epochs = { epochs, 2 } };
	const struct cmd_inventory delayed = { S("b2"), .partitions = { &item, 1 }, .complete = true,
		                               .index = r->index };
	resolve_with(r, (struct reconcile_options){ 0 }, "diverged");
	assert_int_equal(rig_do(r, CMD_INVENTORY_3, &delayed), 0);
	complete_at(r, "b2", r->index);
	send_inventory(r, "b1", 1, 5);
	resolve(r, NULL);
	assert_string_equal(assignment(r, "t", 0), "b1:");
}

/* The partition resumes on b1 and b2, and is held again for b3 and b4. Only b4 has yet to report again. */
static void hold_again_for_two(struct rig *r)
{
	create(r, 2);
	restore(r);
	for (size_t i = 0; i < BROKERS; i++)
		register_broker(r, brokers[i], BROKER_PROTOCOL_3);
	send_inventory(r, "b1", 1, 5);
	send_inventory(r, "b2", 1, 5);
	resolve(r, NULL);
	send_inventory(r, "b3", 2, 9);
	send_inventory(r, "b4", 2, 9);
	resolve_with(r, (struct reconcile_options){ 0 }, "diverged");
	send_inventory(r, "b1", 1, 5);
	send_inventory(r, "b2", 1, 5);
	send_inventory(r, "b3", 2, 9);
	expect(r, "adopting");
}

static void test_a_second_late_broker_keeps_its_replica(void **state)
{
	struct rig *r = *state;
	hold_again_for_two(r);
	send_inventory(r, "b4", 2, 9);
	resolve(r, "agrees");
	assert_string_equal(assignment(r, "t", 0), "b3: b3* b4*");
}

static void test_a_second_late_broker_that_fails_is_not_awaited(void **state)
{
	struct rig *r = *state;
	struct fsm_broker b4;
	hold_again_for_two(r);
	assert_int_equal(fsm_get_broker(rig_read(r), S("b4"), &b4), 0);
	const struct cmd_broker_timeout timeout = { S("b4"), b4.lease.from, b4.longer.from, b4.lease.from };
	assert_int_equal(rig_do(r, CMD_BROKER_TIMEOUT, &timeout), 0);
	resolve(r, "agrees");
	assert_string_equal(assignment(r, "t", 0), "b3: b3* b1");
	assert_true(is_protected(r, "b4"));
}

static bool count_missing(void *arg, const struct difference *d)
{
	int *count = arg;
	if (d->is_missing) {
		assert_true(str_eq(d->logs[0].member, S("b2")));
		assert_int_equal(d->logs[0].shared_end, 5);
		(*count)++;
	}
	return true;
}

static void test_a_missing_log_shows_which_records_are_at_risk(void **state)
{
	struct rig *r = *state;
	int count = 0;
	const struct reconcile_options options = { .visit = count_missing, .arg = &count };
	report_late(r, BROKER_PROTOCOL_3);
	resolve_with(r, (struct reconcile_options){ 0 }, "diverged");
	complete_at(r, "b2", r->index);
	send_inventory(r, "b1", 1, 5);
	resolve(r, NULL);
	assert_int_equal(fsm_reconcile(rig_read(r), &options), 0);
	assert_int_equal(count, 1);
}

static void test_a_topic_that_is_adopted_twice_gets_a_new_epoch(void **state)
{
	struct rig *r = *state;
	uint64_t epoch = 0;
	const struct inventory_item log = { S("u"), S(OTHER_ID), 0, 1, .leo = 4 };
	restore_with(r, 1);
	for (int i = 0; i < 2; i++) {
		assert_int_equal(send_item(r, "b2", log), 0);
		complete_all(r);
		resolve_with(r, (struct reconcile_options){ .topic = S("u"), .topic_id = S(OTHER_ID) }, "new_topic");
		assert_true(set_of(r, "u", 0).epoch > epoch);
		epoch = set_of(r, "u", 0).epoch;
		assert_int_equal(do_delete(r, "u", OTHER_ID), 0);
		assert_int_equal(rig_do(r, CMD_RECOVERY_HOLD, &(struct cmd_recovery_hold){ r->index }), 0);
	}
}

static void test_an_adopted_id_whose_name_was_reused_gets_a_new_epoch(void **state)
{
	struct rig *r = *state;
	const struct str members[] = { S("b1"), S("b2") };
	const struct cmd_recovery_resume resume = { .topic = S("t"), .expect_id = S(ID), .replicas = { members, 2 } };
	const struct cmd_topic_replicas replicate = { S("t"), S(OTHER_ID), .replicas = { 2, true } };
	const struct cmd_replicas_place place = { S("t"), S(OTHER_ID), 0, { members, 2 } };
	const struct cmd_recovery_topic adopt = { S("t"), S(ID), true, S(OTHER_ID), 1, 1 };
	restore_with(r, 2);
	complete_all(r);
	assert_int_equal(rig_do(r, CMD_RECOVERY_RESUME, &resume), 0);
	const uint64_t served = set_of(r, "t", 0).epoch;

	assert_int_equal(do_delete(r, "t", ID), 0);
	assert_int_equal(do_create(r, "t", OTHER_ID, 1), 0);
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &replicate), 0);
	assert_int_equal(rig_do(r, CMD_REPLICAS_PLACE, &place), 0);
	complete_all(r);
	assert_int_equal(rig_do(r, CMD_RECOVERY_TOPIC, &adopt), 0);
	assert_int_equal(rig_do(r, CMD_RECOVERY_RESUME, &resume), 0);
	assert_true(set_of(r, "t", 0).epoch > served);
}

static void test_a_late_log_of_a_partition_that_was_added_again_is_adopted(void **state)
{
	struct rig *r = *state;
	const struct cmd_topic_update_if grow = { .topic = topic_of("t", ID, 2), .expect_id = S(ID) };
	const struct log_epoch epoch = { .epoch = 1 };
	const struct inventory_item late = { S("t"), S(ID), 1, 1, 2, .epochs = { &epoch, 1 } };
	create(r, 1);
	restore(r);
	register_broker(r, "b1", BROKER_PROTOCOL_3);
	send_inventory(r, "b1", 1, 5);
	resolve(r, NULL);
	assert_int_equal(rig_do(r, CMD_TOPIC_UPDATE_IF, &grow), 0);
	assert_int_equal(do_place(r, "t", ID, 1, "b1"), 0);

	register_broker(r, "b2", BROKER_PROTOCOL_3);
	assert_int_equal(send_item(r, "b2", late), 0);
	complete_at(r, "b2", r->index);
	assert_true(fsm_recovery_protects_log(rig_read(r), S("t"), 1, S("b2")));

	resolve_with(r, (struct reconcile_options){ 0 }, "diverged");
	assert_int_equal(send_item(r, "b2", late), 0);
	complete_at(r, "b2", r->index);
	send_inventory(r, "b1", 1, 5);
	resolve(r, NULL);
	assert_string_equal(assignment(r, "t", 1), "b2:");
}

static void test_a_silent_leader_keeps_its_lease_and_its_log(void **state)
{
	struct rig *r = *state;
	const struct reconcile_options release = { .leader = S("b2") };
	struct fsm_broker b1;
	report_late(r, BROKER_PROTOCOL_3);
	hold_again(r, "b2");
	struct entry_builder early = plan(r, release, "adopting");
	assert_int_equal(rig_run(r, &early).refusal, FSM_LEASE_ACTIVE);
	assert_int_equal(fsm_get_broker(rig_read(r), S("b1"), &b1), 0);
	const struct cmd_broker_timeout timeout = { S("b1"), b1.lease.from, b1.longer.from, b1.lease.from };
	assert_int_equal(rig_do(r, CMD_BROKER_TIMEOUT, &timeout), 0);
	resolve_with(r, release, "adopting");
	assert_string_equal(assignment(r, "t", 0), "b2:");
	assert_true(is_protected(r, "b1"));
}

static void test_a_rehold_of_another_version_is_refused(void **state)
{
	struct rig *r = *state;
	report_late(r, BROKER_PROTOCOL_3);
	const struct cmd_recovery_rehold c = { S("t"), S(ID), 0, owner_at(r, "t", 0).version - 1, .member = S("b2") };
	assert_int_equal(rig_do(r, CMD_RECOVERY_REHOLD, &c), FSM_RECOVERY_CHANGED);
}

static void test_older_brokers_are_not_held_again(void **state)
{
	report_late(*state, 0);
	expect_no_rehold(*state);
}

static void test_brokers_with_quorum_acks_are_not_held_again(void **state)
{
	report_late(*state, BROKER_PROTOCOL_3 | BROKER_QUORUM_ACKS);
	expect_no_rehold(*state);
}

/* Resumes t/0 on b1, which then reports no log while b2 is still awaited. */
static bool is_held_after_empty_report(struct rig *r, enum command_type type)
{
	const struct str leader = S("b1");
	/* Without `reported`, a log end has no meaning in either type. */
	const struct cmd_recovery_resume resume = { S("t"), S(ID), .replicas = { &leader, 1 }, .leo = 1 };
	restore_with(r, 1);
	assert_int_equal(rig_do(r, type, &resume), 0);
	assert_string_equal(assignment(r, "t", 0), "b1:");
	assert_int_equal(rig_do(r, CMD_RECOVERY_PROVISIONAL, &resume), FSM_RECOVERY_CHANGED);
	assert_int_equal(rig_do(r, CMD_INVENTORY, &(struct cmd_inventory){ leader, .complete = true }), 0);
	return fsm_partition_is_held(rig_read(r), S("t"), 0);
}

static void test_an_empty_leader_undoes_a_provisional_resume(void **state)
{
	assert_true(is_held_after_empty_report(*state, CMD_RECOVERY_PROVISIONAL));
}

static void test_an_ordinary_resume_is_final(void **state)
{
	assert_false(is_held_after_empty_report(*state, CMD_RECOVERY_RESUME));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		MIGRATED_CASE(test_a_late_log_with_every_record_is_adopted),
		MIGRATED_CASE(test_records_written_since_the_restore_need_a_choice),
		MIGRATED_CASE(test_an_inventory_from_before_the_rehold_does_not_count),
		MIGRATED_CASE(test_a_log_that_is_not_reported_again_is_not_adopted),
		MIGRATED_CASE(test_a_delayed_inventory_does_not_bring_a_log_back),
		MIGRATED_CASE(test_a_second_late_broker_keeps_its_replica),
		MIGRATED_CASE(test_a_second_late_broker_that_fails_is_not_awaited),
		MIGRATED_CASE(test_a_missing_log_shows_which_records_are_at_risk),
		MIGRATED_CASE(test_a_topic_that_is_adopted_twice_gets_a_new_epoch),
		MIGRATED_CASE(test_an_adopted_id_whose_name_was_reused_gets_a_new_epoch),
		MIGRATED_CASE(test_a_late_log_of_a_partition_that_was_added_again_is_adopted),
		MIGRATED_CASE(test_a_silent_leader_keeps_its_lease_and_its_log),
		MIGRATED_CASE(test_a_rehold_of_another_version_is_refused),
		MIGRATED_CASE(test_older_brokers_are_not_held_again),
		MIGRATED_CASE(test_brokers_with_quorum_acks_are_not_held_again),
		MIGRATED_CASE(test_an_empty_leader_undoes_a_provisional_resume),
		MIGRATED_CASE(test_an_ordinary_resume_is_final),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
