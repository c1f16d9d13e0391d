/* The record of a deleted topic: what an adoption restores from it, and when it is dropped. */
#include "fsm/recovery/retained.h"
#include "tests/support/recovery_rig.h"

static const struct reconcile_options undelete = { .topic = { "t", 1 }, .topic_id = { ID, sizeof(ID) - 1 } };

static bool has_record(struct rig *r, const char *topic)
{
	struct retained_topic record;
	struct arena arena = { 0 };
	const int rc = retained_get(rig_read(r), str_of(topic), S(ID), &arena, &record);
	arena_fini(&arena);
	assert_true(rc == 0 || rc == ERR_NOTFOUND);
	return rc == 0;
}

static void hold(struct rig *r)
{
	assert_int_equal(rig_do(r, CMD_RECOVERY_HOLD, &(struct cmd_recovery_hold){ 0 }), 0);
}

/* b1 and b2 are in sync, and b3 is still copying. */
static void create_and_delete(struct rig *r)
{
	create(r, 2);
	assert_int_equal(set_replicas(r, 3), 0);
	assert_int_equal(change_replicas(r, "b3", ""), 0);
	assert_int_equal(rig_do(r, CMD_TOPIC_DURABILITY, &(struct cmd_topic_durability){ S("t"), S(ID), 2, false }), 0);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2* b3");
	assert_int_equal(do_delete(r, "t", ID), 0);
	rig_check(r);
}

static struct topic_extra options_of(struct rig *r)
{
	struct topic_extra options;
	struct arena arena = { 0 };
	assert_int_equal(fsm_get_topic_extra(rig_read(r), S("t"), &arena, &options), 0);
	arena_fini(&arena);
	return options;
}

static void test_an_adoption_restores_the_settings_and_replicas(void **state)
{
	struct rig *r = *state;
	create_and_delete(r);
	hold(r);
	report(r, "b2", 1, 5);
	complete_all(r);
	resolve_with(r, undelete, "new_topic");
	assert_string_equal(assignment(r, "t", 0), "b2: b2* b1 b3");
	assert_int_equal(options_of(r).replicas, 3);
	assert_int_equal(options_of(r).min_in_sync, 2);
	assert_false(has_record(r, "t"));
	assert_int_equal(do_delete(r, "t", ID), 0);
	assert_true(has_record(r, "t"));
	rig_check(r);
}

#define NEWER_ID "00000000000000ff"

/* The newer topic waits for a minimum of 2, which would undo the raise to 3 when it takes effect. */
static void test_an_adoption_raises_the_settings_of_a_newer_topic(void **state)
{
	struct rig *r = *state;
	const struct cmd_topic_replicas two = { S("t"), S(NEWER_ID), .replicas = { 2, .set = true } };
	create(r, 3);
	assert_int_equal(rig_do(r, CMD_TOPIC_DURABILITY, &(struct cmd_topic_durability){ S("t"), S(ID), 3, false }), 0);
	assert_int_equal(do_delete(r, "t", ID), 0);
	assert_int_equal(do_create(r, "t", NEWER_ID, 1), 0);
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &two), 0);
	assert_int_equal(
	    rig_do(r, CMD_MIN_IN_SYNC_WANTED, &(struct cmd_min_in_sync_wanted){ S("t"), S(NEWER_ID), 2, false }), 0);
	hold(r);
	report(r, "b1", 1, 5);
	report(r, "b2", 1, 5);
	report(r, "b3", 1, 5);
	complete_all(r);
	resolve_with(r, undelete, "recreated");
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2* b3*");
	assert_int_equal(options_of(r).replicas, 3);
	assert_int_equal(options_of(r).min_in_sync, 3);
	assert_int_equal(options_of(r).min_in_sync_wanted, 0);
	rig_check(r);
}

static void test_an_outdated_log_does_not_resume_by_itself(void **state)
{
	struct rig *r = *state;
	create_and_delete(r);
	hold(r);
	report(r, "b3", 1, 2);
	complete_all(r);
	assert_int_equal(
	    rig_do(r, CMD_RECOVERY_TOPIC, &(struct cmd_recovery_topic){ S("t"), S(ID), false, S(""), 1, 3 }), 0);
	r->time_ms += RETAINED_MS; /* The held partition keeps what the record knew. */
	complete_all(r);
	expect(r, "unreported");
	report(r, "b1", 1, 5);
	resolve(r, "agrees");
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b3 b2");
}

static int count_members(struct rig *r, enum retained_scope scope)
{
	const struct fsm_recovery now = hold_of(r);
	struct arena arena = { 0 };
	struct str_list members;
	const int rc = retained_list_members(rig_read(r), &now, S("t"), S(ID), scope, &arena, &members);
	arena_fini(&arena);
	return rc ? rc : (int)members.count;
}

static void test_a_restore_keeps_the_settings_but_waits_for_all(void **state)
{
	struct rig *r = *state;
	create_and_delete(r);
	assert_int_equal(count_members(r, RETAINED_REPLICAS), 3);
	assert_int_equal(count_members(r, RETAINED_COMPLETE), 2);
	restore(r);
	start_sessions(r);
	assert_int_equal(count_members(r, RETAINED_COMPLETE), ERR_NOTFOUND);
	report(r, "b1", 1, 5);
	complete_all(r);
	resolve_with(r, undelete, "new_topic");
	assert_int_equal(options_of(r).min_in_sync, 2);
}

static void test_a_record_expires_after_a_day(void **state)
{
	struct rig *r = *state;
	create_and_delete(r);
	r->time_ms += RETAINED_MS - 60000;
	start_session(r, "b4");
	assert_true(has_record(r, "t"));
	r->time_ms += 60000;
	start_session(r, "b4");
	assert_false(has_record(r, "t"));
	assert_int_equal(rows(r, STORE_X_RECOVERY), 3); /* The tombstone, its place in the ring, and their count. */
	hold(r);
	report(r, "b3", 1, 2);
	complete_all(r);
	resolve_with(r, undelete, "new_topic");
	assert_string_equal(assignment(r, "t", 0), "b3: b3*");
	assert_int_equal(topic_min_in_sync((struct topic_extra[]){ options_of(r) }), 1);
}

static void test_the_oldest_records_are_dropped_first(void **state)
{
	struct rig *r = *state;
	char name[16];
	unsigned count = 0;
	do {
		assert_true(count <= RETAINED_BYTES_MAX / (8 * FSM_PARTITIONS_MAX)); /* 8 bytes at least for each */
		snprintf(name, sizeof(name), "t%u", count++);
		assert_int_equal(do_create(r, name, ID, FSM_PARTITIONS_MAX), 0);
		assert_int_equal(do_delete(r, name, ID), 0);
	} while (has_record(r, "t0"));
	assert_true(has_record(r, "t1") && has_record(r, name));
	assert_true(fsm_topic_was_deleted(rig_read(r), S("t0"), S(ID)));
	rig_check(r);
}

static void test_format_6_keeps_no_record(void **state)
{
	struct rig *r = *state;
	restart_in_release(r, FSM_FORMAT_6);
	create_and_delete(r);
	assert_false(has_record(r, "t"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		MIGRATED_CASE(test_an_adoption_restores_the_settings_and_replicas),
		MIGRATED_CASE(test_an_adoption_raises_the_settings_of_a_newer_topic),
		MIGRATED_CASE(test_an_outdated_log_does_not_resume_by_itself),
		MIGRATED_CASE(test_a_restore_keeps_the_settings_but_waits_for_all),
		MIGRATED_CASE(test_a_record_expires_after_a_day),
		MIGRATED_CASE(test_the_oldest_records_are_dropped_first),
		CASE(test_format_6_keeps_no_record),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
