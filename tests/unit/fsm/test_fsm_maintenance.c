/* Maintenance is granted by the state in which its entry is applied. */
#include "fsm/members/maintenance.h"
#include "tests/support/recovery_rig.h"

static struct cmd_maintenance_start request(const struct str *ids, size_t count)
{
	return (struct cmd_maintenance_start){ { ids, count }, S("kernel"), S("ann"), .for_s = 60 };
}

static int start(struct rig *r, const char *id)
{
	const struct str member = str_of(id);
	const struct cmd_maintenance_start c = request(&member, 1);
	return rig_do(r, CMD_MAINTENANCE_START, &c);
}

static void end(struct rig *r, const char *id, uint64_t expired_at)
{
	const struct str member = str_of(id);
	assert_int_equal(rig_do(r, CMD_MAINTENANCE_END, &(struct cmd_maintenance_end){ { &member, 1 }, expired_at }),
	                 0);
}

static struct fsm_member_extra extra_of(struct rig *r, const char *id)
{
	struct fsm_member_extra x;
	assert_int_equal(fsm_get_member_extra(rig_read(r), str_of(id), &x), 0);
	return x;
}

/* t/0 is on b1, b2 and b3. */
static void create_replicated(struct rig *r, int64_t min_in_sync)
{
	rig_migrate(r);
	create(r, 3);
	assert_int_equal(rig_do(r, CMD_TOPIC_DURABILITY,
	                        &(struct cmd_topic_durability){ S("t"), S(ID), .min_in_sync = min_in_sync }),
	                 0);
}

static int replace(struct rig *r, const char *add, const char *remove)
{
	const struct cmd_replicas_change c = { S("t"),      S(ID),
		                               0,           set_of(r, "t", 0).epoch,
		                               str_of(add), .remove = str_of(remove) };
	return rig_do(r, CMD_REPLICAS_CHANGE, &c);
}

static void test_a_grant_counts_all_other_grants(void **state)
{
	struct rig *r = *state;
	create_replicated(r, 2);
	assert_int_equal(start(r, "b2"), 0);
	assert_false(extra_of(r, "b2").placeable);
	assert_int_equal(start(r, "b1"), FSM_CANNOT_SPARE);
	assert_int_equal(start(r, "b3"), FSM_CANNOT_SPARE);
	assert_int_equal(start(r, "b4"), 0);
	end(r, "b2", 0);
	assert_true(extra_of(r, "b2").placeable);
	assert_int_equal(start(r, "b3"), 0);
}

static void test_a_group_is_granted_whole_or_not_at_all(void **state)
{
	struct rig *r = *state;
	const struct str ids[] = { S("b4"), S("b1"), S("b2"), S("b3"), S("b9") };
	struct cmd_maintenance_start c = request(ids, 5);
	create_replicated(r, 2);
	assert_int_equal(rig_do(r, CMD_MAINTENANCE_START, &c), FSM_MEMBER_NOT_FOUND);
	c.members.count = 3;
	assert_int_equal(rig_do(r, CMD_MAINTENANCE_START, &c), FSM_CANNOT_SPARE);
	assert_true(extra_of(r, "b4").placeable);
	c.ignore = 1u << STOP_BELOW_MIN;
	assert_int_equal(rig_do(r, CMD_MAINTENANCE_START, &c), 0);
	c.members.count = 4;
	assert_int_equal(rig_do(r, CMD_MAINTENANCE_START, &c), FSM_CANNOT_SPARE);
}

static void test_a_member_that_is_down_is_spared_but_does_not_count(void **state)
{
	struct rig *r = *state;
	create_replicated(r, 2);
	assert_int_equal(rig_do(r, CMD_MEMBER_DEAD, &(struct cmd_name){ S("b3") }), 0);
	assert_int_equal(start(r, "b2"), FSM_CANNOT_SPARE);
	assert_int_equal(start(r, "b3"), 0);
}

static void test_an_only_replica_needs_consent(void **state)
{
	struct rig *r = *state;
	struct cmd_maintenance_start c = request(&S("b1"), 1);
	rig_migrate(r);
	create(r, 1);
	assert_int_equal(start(r, "b1"), FSM_CANNOT_SPARE);
	c.ignore = 1u << STOP_ONLY_REPLICA;
	assert_int_equal(rig_do(r, CMD_MAINTENANCE_START, &c), 0);
	assert_int_equal(start(r, "b2"), 0);
	assert_int_equal(
	    rig_do(r, CMD_MOVE_SET_IF, &(struct cmd_move_set_if){ S("t"), 0, S(ID), S("b1"), .target = S("b2") }),
	    FSM_TARGET_NOT_PLACEABLE);
}

static void test_a_replacement_cannot_undo_a_grant(void **state)
{
	struct rig *r = *state;
	create_replicated(r, 2);
	assert_int_equal(start(r, "b4"), 0);
	assert_int_equal(replace(r, "b4", "b3"), FSM_TARGET_NOT_PLACEABLE);
	end(r, "b4", 0);
	assert_int_equal(replace(r, "b4", "b3"), 0);
	assert_int_equal(start(r, "b4"), 0);
	assert_int_equal(start(r, "b2"), FSM_CANNOT_SPARE);
	end(r, "b4", 0);
	assert_int_equal(start(r, "b2"), 0);
	assert_int_equal(start(r, "b4"), FSM_CANNOT_SPARE);
}

static void test_a_replaced_leader_and_its_replacement_count_once(void **state)
{
	struct rig *r = *state;
	create_replicated(r, 3);
	assert_int_equal(replace(r, "b4", "b1"), 0);
	const struct cmd_in_sync_change c = { S("t"), S(ID), 0, set_of(r, "t", 0).epoch, S("b4"), true };
	assert_int_equal(rig_do(r, CMD_IN_SYNC_CHANGE, &c), 0);
	assert_int_equal(start(r, "b2"), FSM_CANNOT_SPARE);
}

static void test_a_removal_cannot_undo_a_grant(void **state)
{
	struct rig *r = *state;
	create_replicated(r, 2);
	assert_int_equal(start(r, "b2"), 0);
	assert_int_equal(replace(r, "", "b3"), FSM_CANNOT_SPARE);
	assert_int_equal(replace(r, "", "b2"), 0);
}

static void test_a_leader_in_maintenance_cannot_become_the_only_replica(void **state)
{
	struct rig *r = *state;
	const struct cmd_topic_replicas one = { S("t"), S(ID), .replicas = { 1, .set = true } };
	create_replicated(r, 1);
	assert_int_equal(start(r, "b1"), 0);
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &one), FSM_OWNER_DOWN);
	end(r, "b1", 0);
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &one), 0);
}

static void test_a_wanted_minimum_waits_for_the_end_of_a_grant(void **state)
{
	struct rig *r = *state;
	struct cmd_min_in_sync_wanted c = { S("t"), S(ID), .min_in_sync = 3 };
	create_replicated(r, 2);
	assert_int_equal(rig_do(r, CMD_MIN_IN_SYNC_WANTED, &c), 0);
	assert_int_equal(start(r, "b2"), 0);
	c.activates = true;
	assert_int_equal(rig_do(r, CMD_MIN_IN_SYNC_WANTED, &c), FSM_NOT_IN_SYNC);
	end(r, "b2", 0);
	assert_int_equal(rig_do(r, CMD_MIN_IN_SYNC_WANTED, &c), 0);
}

static void test_only_its_holder_renews_a_grant(void **state)
{
	struct rig *r = *state;
	struct cmd_maintenance_start c = request(&S("b2"), 1);
	create_replicated(r, 1);
	assert_int_equal(start(r, "b2"), 0);
	const uint64_t first_deadline = extra_of(r, "b2").maintenance.deadline_ms;
	c.for_s = 600;
	assert_int_equal(rig_do(r, CMD_MAINTENANCE_START, &c), 0);
	c.reason = S("disk");
	assert_int_equal(rig_do(r, CMD_MAINTENANCE_START, &c), FSM_IN_MAINTENANCE);
	end(r, "b2", first_deadline);
	assert_false(extra_of(r, "b2").placeable);
	end(r, "b2", extra_of(r, "b2").maintenance.deadline_ms);
	assert_true(extra_of(r, "b2").placeable);
}

static void test_grants_leave_a_quorum(void **state)
{
	struct rig *r = *state;
	const struct str voters[] = { S("b1"), S("b2"), S("b3") };
	rig_migrate(r);
	start_sessions(r);
	for (size_t i = 0; i < 2; i++) {
		struct cmd_maintenance_start c = request(&voters[i], 1);
		c.voters = (struct str_list){ voters, 3 };
		c.quorum = 2;
		assert_int_equal(rig_do(r, CMD_MAINTENANCE_START, &c), i == 0 ? 0 : FSM_CANNOT_SPARE);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_a_grant_counts_all_other_grants),
		CASE(test_a_group_is_granted_whole_or_not_at_all),
		CASE(test_a_member_that_is_down_is_spared_but_does_not_count),
		CASE(test_an_only_replica_needs_consent),
		CASE(test_a_replacement_cannot_undo_a_grant),
		CASE(test_a_replaced_leader_and_its_replacement_count_once),
		CASE(test_a_removal_cannot_undo_a_grant),
		CASE(test_a_leader_in_maintenance_cannot_become_the_only_replica),
		CASE(test_a_wanted_minimum_waits_for_the_end_of_a_grant),
		CASE(test_only_its_holder_renews_a_grant),
		CASE(test_grants_leave_a_quorum),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
