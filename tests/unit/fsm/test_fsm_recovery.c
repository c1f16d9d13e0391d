/* The recovery hold, inventories and reconciliation. */
#include "tests/support/recovery_rig.h"

static void test_restore_advances_tokens_and_ends_sessions(void **state)
{
	struct rig *r = *state;
	struct fsm_member_extra b1;
	create(r, 3);
	const raft_index before = r->index;
	restore(r);
	assert_true(r->index >= before + RECOVERY_INDEX_MARGIN);
	assert_int_equal(owner_at(r, "t", 0).version, r->index);
	assert_int_equal(set_of(r, "t", 0).epoch, r->index);
	assert_string_equal(assignment(r, "t", 0), ": b1 b2 b3");
	assert_int_equal(fsm_get_member_extra(rig_read(r), S("b1"), &b1), 0);
	assert_int_equal(b1.session.len, 0);
	assert_true(fsm_is_predecessor(rig_read(r), S("0000000000000abc")));
	assert_false(fsm_is_predecessor(rig_read(r), S("0000000000000abd")));
}

static void test_held_partitions_cannot_change(void **state)
{
	struct rig *r = *state;
	assert_int_equal(do_join(r, "n1", 1), 0);
	assert_int_equal(do_create(r, "single", ID, 2), 0);
	assert_int_equal(do_place(r, "single", ID, 0, "n1"), 0);
	assert_int_equal(do_target(r, "single", 0, "b2"), 0);
	restore_with(r, 3);
	assert_string_equal(assignment(r, "single", 0), "n1:");
	assert_int_equal(owner_at(r, "single", 0).target.len, 0);

	const struct cmd_leader_change elect = { S("t"), S(ID), 0, set_of(r, "t", 0).epoch, S("b2"), .unclean = true };
	const struct cmd_move_set_if move = { S("single"), 0, S(ID), S("n1"), .target = S("b2") };
	const struct cmd_topic_replicas more = { S("single"), S(ID), .replicas = { 2, .set = true } };
	const struct cmd_topic_update_if grow = { .topic = topic_of("t", ID, 2), .expect_id = S(ID) };
	assert_int_equal(rig_do(r, CMD_LEADER_CHANGE, &elect), FSM_RECOVERY_HOLD);
	assert_int_equal(rig_do(r, CMD_MOVE_SET_IF, &move), FSM_RECOVERY_HOLD);
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &more), FSM_RECOVERY_HOLD);
	assert_int_equal(rig_do(r, CMD_TOPIC_UPDATE_IF, &grow), FSM_RECOVERY_HOLD);
	assert_int_equal(do_place(r, "single", ID, 1, "b1"), FSM_RECOVERY_HOLD);
	assert_int_equal(finish(r), FSM_RECOVERY_CHANGED);
	assert_int_equal(do_delete(r, "single", ID), 0);
	assert_int_equal(hold_of(r).held, 1);
}

static void test_higher_epoch_beats_longer_log(void **state)
{
	struct rig *r = *state;
	restore_with(r, 3);
	report(r, "b1", 1, 90);
	report(r, "b2", 1, 50);
	expect(r, "agrees");
	report_log(r, "b3", 55, 2, 60);
	expect(r, "leader_changed");
	report_log(r, "b4", 55, 2, 60);
	resolve(r, "moved");
	assert_string_equal(assignment(r, "t", 0), "b3: b3* b4* b2");
	expect(r, "diverged");
	assert_int_equal(finish(r), 0);
	assert_int_equal(rows(r, STORE_X_INVENTORY), 0);
}

static void test_moved_single_owner_keeps_its_pin(void **state)
{
	struct rig *r = *state;
	create(r, 1);
	assert_int_equal(rig_do(r, CMD_PARTITION_PIN, &(struct cmd_partition_pin){ S("t"), 0, S(ID), true }), 0);
	restore(r);
	restore(r); /* from a backup that was taken during the hold */
	assert_string_equal(assignment(r, "t", 0), ": b1");
	start_sessions(r);
	report(r, "b2", 0, 14);
	expect(r, "unreported");
	complete_all(r);
	resolve(r, "moved");
	assert_string_equal(assignment(r, "t", 0), "b2:");
	assert_true(owner_at(r, "t", 0).pinned);
}

/* Partition 0 is back in service, 1 has gained a follower since the backup, and 2 is still held. */
static void test_quorum_acks_keep_gained_replicas(void **state)
{
	struct rig *r = *state;
	const struct log_epoch first = { .epoch = 1 };
	rig_migrate(r);
	start_sessions(r);
	assert_int_equal(do_create(r, "t", ID, 3), 0);
	for (int p = 0; p < 3; p++)
		assert_int_equal(do_place(r, "t", ID, p, "b1"), 0);
	restore(r);
	for (size_t i = 0; i < 2; i++) {
		const struct cmd_member_register m = { str_of(brokers[i]), S("h:1"), .session = S(ID) };
		const struct cmd_broker_register c = { .member = &m, .features = BROKER_QUORUM_ACKS, .lease_ms = 1000 };
		struct inventory_item item = { S("t"), S(ID), 1, 1, .leo = 9 - i, .epochs = { &first, 1 } };
		assert_int_equal(rig_do(r, CMD_BROKER_REGISTER_4, &c), 0);
		assert_int_equal(send_item(r, brokers[i], item), 0);
		item.partition = 0;
		item.unreplicated = true;
		assert_int_equal(send_item(r, brokers[i], item), 0);
	}
	resolve_with(r, (struct reconcile_options){ .topic = S("t"), .partition = { 0, .set = true } }, "agrees");
	assert_string_equal(assignment(r, "t", 0), "b1:");
	resolve_with(r, (struct reconcile_options){ .topic = S("t"), .partition = { 1, .set = true } }, "moved");
	assert_string_equal(assignment(r, "t", 0), "b1: b1*");
	assert_string_equal(assignment(r, "t", 1), "b1: b1* b2");
	assert_string_equal(assignment(r, "t", 2), ": b1");
}

static void test_restart_voids_report_and_plan(void **state)
{
	struct rig *r = *state;
	restore_with(r, 3);
	report(r, "b1", 1, 9);
	complete_all(r);
	struct entry_builder b = plan(r, (struct reconcile_options){ 0 }, "agrees");
	assert_true(fsm_member_has_reported(rig_read(r), S("b1")));
	start_session(r, "b1");
	assert_false(fsm_member_has_reported(rig_read(r), S("b1")));
	assert_int_equal(rig_run(r, &b).refusal, FSM_RECOVERY_CHANGED);
}

static void test_release_without_reports_and_a_late_broker(void **state)
{
	struct rig *r = *state;
	restore_with(r, 3);
	resolve(r, "unreported");
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2* b3*");
	report(r, "b1", 1, 6);
	report(r, "b2", 1, 5);
	expect(r, "");
	report(r, "b4", 7, 5);
	expect(r, "diverged");
}

static void test_new_topics_and_partitions(void **state)
{
	struct rig *r = *state;
	restore_with(r, 1);
	report(r, "b1", 0, 3);
	resolve(r, "agrees");
	assert_int_equal(send_item(r, "b2", (struct inventory_item){ S("t"), S(ID), 1, 0, .leo = 4 }), 0);
	assert_int_equal(send_item(r, "b2", (struct inventory_item){ S("u"), S(OTHER_ID), 1, 3, .leo = 4 }), 0);
	assert_int_equal(send_item(r, "b3", (struct inventory_item){ S("u"), S(OTHER_ID), 1, 3, .leo = 8 }), 0);
	resolve(r, "new_partition new_topic new_topic");
	assert_string_equal(assignment(r, "t", 1), "b2:");
	assert_string_equal(assignment(r, "u", 0), ":");
	assert_string_equal(assignment(r, "u", 1), "b3: b3* b2");
	assert_true(set_of(r, "u", 1).epoch > hold_of(r).index);
	expect(r, "");
	assert_int_equal(do_delete(r, "u", OTHER_ID), 0);
	expect(r, "stale");
}

static void test_two_ids_need_an_operator(void **state)
{
	struct rig *r = *state;
	restore_with(r, 3);
	assert_int_equal(send_item(r, "b4", (struct inventory_item){ S("t"), S(OTHER_ID), 0, 1, .leo = 4 }), 0);
	expect(r, "recreated");
	report(r, "b1", 1, 3);
	expect(r, "conflict conflict");
	resolve_with(r, (struct reconcile_options){ .topic = S("t"), .topic_id = S(OTHER_ID) }, "recreated diverged");
	assert_string_equal(assignment(r, "t", 0), "b4: b4*");
	assert_non_null(strstr(stored(r, STORE_TOPICS, "t"), OTHER_ID));
	expect(r, "diverged");
}

static void test_leaderless_reports_outside_a_hold(void **state)
{
	struct rig *r = *state;
	const struct inventory_item item = { S("t"), S(ID), 0, 1, 7, .leader_epoch = 1 };
	struct cmd_leader_change change = { S("t"), S(ID), 0, 1, .leader = S("") };
	struct fsm_log_end end;
	create(r, 3);
	assert_int_equal(send_item(r, "b2", item), 0);
	assert_int_equal(rig_do(r, CMD_LEADER_CHANGE, &change), 0);
	assert_int_equal(send_item(r, "b4", item), 0);
	assert_int_equal(rows(r, STORE_X_INVENTORY), 0);
	assert_int_equal(send_item(r, "b2", item), 0);
	assert_int_equal(fsm_get_log_end(rig_read(r), S("t"), S(ID), 0, 1, S("b2"), &end), 0);
	assert_int_equal(end.leo, 7);
	start_session(r, "b2");
	assert_int_equal(fsm_get_log_end(rig_read(r), S("t"), S(ID), 0, 1, S("b2"), &end), ERR_NOTFOUND);
	change.leader = S("b3");
	assert_int_equal(rig_do(r, CMD_LEADER_CHANGE, &change), 0);
	assert_int_equal(rows(r, STORE_X_INVENTORY), 0);
}

static void test_rollback_is_remembered(void **state)
{
	struct rig *r = *state;
	create(r, 1);
	assert_int_equal(rig_do(r, CMD_MEMBER_SEEN, &(struct cmd_member_seen){ .member = S("b1"), .index = r->index }),
	                 0);
	assert_false(hold_of(r).rolled_back);
	assert_int_equal(
	    rig_do(r, CMD_MEMBER_SEEN, &(struct cmd_member_seen){ .member = S("b1"), .index = r->index + 1 }), 0);
	start_sessions(r);
	assert_true(hold_of(r).rolled_back);
	restore(r);
	assert_false(hold_of(r).rolled_back);
}

/* Whatever is reported, the leader and the in-sync replicas have the newest log, and the epoch exceeds every log's. */
static void test_random_reports_elect_the_newest_log(void **state)
{
	struct rig *r = *state;
	unsigned seed = 1;
	create(r, 3);
	for (int round = 0; round < 100; round++) {
		struct fsm_log_end ends[BROKERS] = { 0 }, best = { 0 };
		restore(r);
		start_sessions(r);
		const uint64_t epoch = set_of(r, "t", 0).epoch;
		for (size_t i = 0; i < BROKERS; i++) {
			if (rand_r(&seed) % 4 == 0)
				continue;
			ends[i].epoch = epoch - 1 + (uint64_t)rand_r(&seed) % 3;
			ends[i].leo = (uint64_t)rand_r(&seed) % 3;
			best = fsm_log_end_cmp(ends[i], best) > 0 ? ends[i] : best;
			report(r, brokers[i], ends[i].epoch, ends[i].leo);
		}
		complete_all(r);
		resolve(r, NULL);
		const struct fsm_replicas set = set_of(r, "t", 0);
		assert_true(set.items[0].in_sync && set.epoch > best.epoch);
		for (size_t i = 0; i < BROKERS; i++) {
			const bool is_replica = fsm_replicas_find(&set, str_of(brokers[i])) != NULL;
			if (ends[i].leo > 0 && (ends[i].epoch != best.epoch || ends[i].leo > best.leo))
				assert_false(is_replica);
			else if (ends[i].epoch > 0)
				assert_true(is_replica || set.count == 3);
		}
		for (size_t i = 0; i < set.count; i++)
			if (set.items[i].in_sync)
				assert_int_equal(fsm_log_end_cmp(ends[set.items[i].id.p[1] - '1'], best), 0);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		BOTH_CASES(test_restore_advances_tokens_and_ends_sessions),
		BOTH_CASES(test_held_partitions_cannot_change),
		BOTH_CASES(test_higher_epoch_beats_longer_log),
		BOTH_CASES(test_moved_single_owner_keeps_its_pin),
		BOTH_CASES(test_quorum_acks_keep_gained_replicas),
		BOTH_CASES(test_restart_voids_report_and_plan),
		BOTH_CASES(test_release_without_reports_and_a_late_broker),
		BOTH_CASES(test_new_topics_and_partitions),
		BOTH_CASES(test_two_ids_need_an_operator),
		BOTH_CASES(test_leaderless_reports_outside_a_hold),
		BOTH_CASES(test_rollback_is_remembered),
		BOTH_CASES(test_random_reports_elect_the_newest_log),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
