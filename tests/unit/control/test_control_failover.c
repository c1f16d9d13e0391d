/* Who leads a partition with copies when its leader is gone and nobody in sync lives. */
#include "tests/support/control_world.h"

#include <inttypes.h>

#include "control/policy/policy.h"
#include "fsm/partitions/assignments.h"

static void set_unclean(bool unclean)
{
	const struct cmd_topic_replicas c = { .topic = S("t"),
		                              .expect_id = S(ID1),
		                              .replicas = { .value = 2, .set = true },
		                              .unclean = { .value = unclean, .set = true } };

	assert_int_equal(apply_command(CMD_TOPIC_REPLICAS, &c), 0);
}

/* b1 leads the one partition, and the copy on b2 lags. */
static void replicate(bool unclean)
{
	const struct str ids[] = { S("b1"), S("b2") };
	const struct cmd_replicas_place place = { S("t"), S(ID1), 0, { ids, 2 } };
	const struct cmd_in_sync_change lags = { S("t"), S(ID1), 0, 1, S("b2"), false };

	add_broker("b1");
	add_broker("b2");
	create("t", 1);
	set_unclean(unclean);
	assert_int_equal(apply_command(CMD_REPLICAS_PLACE, &place), 0);
	assert_int_equal(apply_command(CMD_IN_SYNC_CHANGE, &lags), 0);
	begin_term();
}

/* Another broker gets a copy too, which is whole or has just begun. */
static void copy_to(const char *id, bool in_sync)
{
	const struct cmd_replicas_change more = { S("t"), S(ID1), 0, 1, str_of(id), S(""), S("") };
	const struct cmd_in_sync_change whole = { S("t"), S(ID1), 0, 1, str_of(id), true };

	add_broker(id);
	assert_int_equal(apply_command(CMD_REPLICAS_CHANGE, &more), 0);
	if (in_sync)
		assert_int_equal(apply_command(CMD_IN_SYNC_CHANGE, &whole), 0);
}

/* Seconds pass in which of the brokers only these are heard: "12" is b1 and b2. */
static void hear(const char *numbers, int seconds)
{
	static int64_t at = 1700001000;

	for (int s = 0; s < seconds; s++, at++) {
		for (const char *n = numbers; *n; n++) {
			const struct cmd_member_at beat = { str_of((const char[]){ 'b', *n, '\0' }), at };

			assert_int_equal(apply_command(CMD_MEMBER_HEARTBEAT, &beat), 0);
		}
		run(1000);
	}
}

/* "placed 1 b1* b2": state, epoch, and the copies, the leader's first if there is one; * in sync. */
static void assert_copies(const char *wanted)
{
	struct fsm_replicas set;
	struct fsm_topic t;
	struct fsm_owner o;
	char text[128], owner[16];

	assert_int_equal(fsm_get_topic(look(), S("t"), &t), 0);
	fsm_topic_owner(&t, 0, &o);
	snprintf(owner, sizeof(owner), STR_FMT, STR_ARG(o.owner));
	fsm_read_end(&reader);
	const char *state = fsm_assignment_state(&o, owner[0] && is_alive(owner));

	assert_int_equal(fsm_get_replicas(look(), S("t"), 0, &set), 0);
	int at = snprintf(text, sizeof(text), "%s %" PRIu64, state, set.epoch);

	for (size_t i = 0; i < set.count; i++)
		at += snprintf(text + at, sizeof(text) - (size_t)at, " " STR_FMT "%s", STR_ARG(set.items[i].id),
		               set.items[i].in_sync ? "*" : "");
	assert_true(owner[0] == '\0' || str_is(set.items[0].id, owner));
	fsm_read_end(&reader);
	assert_string_equal(text, wanted);
}

/* With nobody in sync an unclean topic goes on with what lives, in the next epoch, once the 0.1.0 lease is over. */
static void test_unclean_topic_goes_on(void **state)
{
	(void)state;
	replicate(true);
	hear("2", 29);
	assert_copies("placed 1 b1* b2");
	hear("2", 4);
	assert_copies("placed 2 b2* b1");
}

/* Unclean is the last resort: b2 would be the first by its id. */
static void test_unclean_topic_prefers_who_is_in_sync(void **state)
{
	(void)state;
	replicate(true);
	copy_to("b3", true);
	hear("23", 13);
	assert_copies("placed 2 b3* b1 b2");
}

/* A copy that never was in sync may be empty, and the others would follow it: b0 would be the first by its id, and does
 * not lead even when it is alone. */
static void test_unclean_topic_is_not_led_by_who_has_just_begun(void **state)
{
	(void)state;
	replicate(true);
	copy_to("b0", false);
	hear("0", 35);
	assert_copies("leaderless 1 b1* b2 b0");
	add_broker("b2");
	hear("02", 3);
	assert_copies("placed 2 b2* b1 b0");
}

/* Any other topic waits, leaderless and in its epoch, for the copy that has everything; that one leads when it is back.
 */
static void test_clean_topic_waits_for_who_was_in_sync(void **state)
{
	(void)state;
	replicate(false);
	hear("2", 20);
	assert_copies("placed 1 b1* b2");
	hear("2", 15);
	assert_copies("leaderless 1 b1* b2");
	hear("2", 60);
	assert_copies("leaderless 1 b1* b2");
	add_broker("b1");
	hear("12", 3);
	assert_copies("placed 2 b1* b2");
}

/* Who does not want to wait any longer says so, and it counts at once. */
static void test_waiting_topic_becomes_unclean(void **state)
{
	(void)state;
	replicate(false);
	hear("2", 35);
	assert_copies("leaderless 1 b1* b2");
	set_unclean(true);
	hear("2", 2);
	assert_copies("placed 2 b2* b1");
}

/* Whatever a policy says: a copy that lags leads only where the topic is unclean, and not in place of one that serves.
 */
static void test_policy_gives_up_no_records(void **state)
{
	const struct cmd_member_draining leaves = { S("b1"), true };

	(void)state;
	push("failover", "return { elect = function() return 'b2', 'mine' end }");
	replicate(false);
	brake("rebalance", true);
	hear("2", 35);
	assert_copies("owner_dead 1 b1* b2");
	add_broker("b1");
	assert_int_equal(apply_command(CMD_MEMBER_DRAINING, &leaves), 0);
	set_unclean(true);
	hear("12", 15);
	assert_copies("placed 1 b1* b2");
	hear("2", 33);
	assert_copies("placed 2 b2* b1");
}

static uint64_t count_runs(void)
{
	static const char series[] = "veena_policy_run_seconds_count{kind=\"failover\"}";
	struct buf text = { 0 };

	svc_control_put_metrics(&text);
	const char *at = strstr(buf_cstr(&text), series);
	const uint64_t runs = at ? strtoull(at + strlen(series), NULL, 10) : 0;

	buf_fini(&text);
	return runs;
}

/* b1 leads 1,024 partitions in a fleet of 70, and dies. Returns the number of policy runs, none of which may fail. */
static uint64_t fail_over_in_large_fleet(void)
{
	const struct str ids[] = { S("b1"), S("b2") };
	struct policy_fault_record faults[POLICY_FAULTS_MAX];
	char id[8];

	for (int i = 1; i <= 70; i++) {
		snprintf(id, sizeof(id), "b%d", i);
		add_broker(id);
	}
	create("t", 1024);
	set_unclean(false);
	for (int i = 0; i < 1024; i++) {
		const struct cmd_replicas_place place = { S("t"), S(ID1), i, { ids, 2 } };

		assert_int_equal(apply_command(CMD_REPLICAS_PLACE, &place), 0);
	}
	brake("rebalance", true);
	begin_term();
	hear("2", 35);
	assert_int_equal(owned("b2"), 1024);
	assert_int_equal(policy_faults_copy(faults), 0);
	return count_runs();
}

static void test_builtin_policy_elects_a_full_entry_in_one_run(void **state)
{
	(void)state;
	assert_int_equal(fail_over_in_large_fleet(), 1);
}

static void test_custom_policy_keeps_its_memory_per_election(void **state)
{
	(void)state;
	push("failover", "local kept, block = {}, string.rep('-', 50000)\n"
	                 "return { elect = function()\n"
	                 "  kept[#kept + 1] = { block .. 'x', block .. 'y' }\n"
	                 "  return 'b2'\n"
	                 "end }");
	assert_int_equal(fail_over_in_large_fleet(), 4);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_unclean_topic_goes_on),
		TEST(test_unclean_topic_prefers_who_is_in_sync),
		TEST(test_unclean_topic_is_not_led_by_who_has_just_begun),
		TEST(test_clean_topic_waits_for_who_was_in_sync),
		TEST(test_waiting_topic_becomes_unclean),
		TEST(test_policy_gives_up_no_records),
		TEST(test_builtin_policy_elects_a_full_entry_in_one_run),
		TEST(test_custom_policy_keeps_its_memory_per_election),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
