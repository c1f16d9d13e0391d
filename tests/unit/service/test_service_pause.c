/* A pause that aborts the moves in flight reports what became of them. */
#include "tests/support/service_world.h"

static struct answered answer;

static void start_move(int64_t partition)
{
	const struct assignment placed = { .topic = S("orders"), .partition = partition, .owner_id = S("b1") };
	const struct cmd_move_target move = { S("orders"), partition, S("b2") };

	assert_int_equal(apply_command(CMD_PARTITION_ASSIGN, &placed), 0);
	assert_int_equal(apply_command(CMD_MOVE_TARGET, &move), 0);
}

static void propose_pause(void)
{
	struct svc_request rq = request_of(SVC_CONTROL_PAUSE, NULL, "{\"reason\":\"test\",\"abort_moves\":true}");

	rq.kind = S("rebalance");
	memset(&answer, 0, sizeof(answer));
	svc_run(world.svc[0], &rq, on_done, &answer);
}

static void test_a_move_that_overtakes_the_pause_is_reported(void **state)
{
	(void)state;
	add_member("b1", true);
	add_member("b2", true);
	make_topic("orders");
	start_move(0);

	propose_pause();
	start_move(1);
	commit_one();
	assert_holds(&answer, "\"aborted\":1,\"more\":true");

	propose_pause();
	commit_one();
	assert_holds(&answer, "\"aborted\":1,\"more\":false");
}

/* With both replicas lost, the target's partial copy is all that the partition has. */
static void test_a_move_that_must_continue_asks_for_no_repeat(void **state)
{
	(void)state;
	const struct str ids[] = { S("b1"), S("b2"), S("b3") };
	const struct topic t = { .name = S("orders"), .id = S("1111111111111111"), .partitions = 1, .created_at = 1 };
	const struct cmd_topic_replicas two = { t.name, t.id, .replicas = { .value = 2, .set = true } };
	const struct cmd_replicas_place place = { t.name, t.id, 0, { ids, 2 } };
	const struct cmd_replicas_change add = { t.name,          t.id,           .expect_epoch = 1, .add = ids[2],
		                                 .remove = S(""), .reason = S("") };

	for (size_t i = 0; i < ARRAY_LEN(ids); i++)
		add_member(ids[i].p, true);
	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &t), 0);
	assert_int_equal(apply_command(CMD_TOPIC_REPLICAS, &two), 0);
	assert_int_equal(apply_command(CMD_REPLICAS_PLACE, &place), 0);
	assert_int_equal(apply_command(CMD_REPLICAS_CHANGE, &add), 0);
	for (size_t i = 0; i < 2; i++) {
		assert_int_equal(apply_command(CMD_MEMBER_DEAD, &(struct cmd_name){ ids[i] }), 0);
		assert_int_equal(apply_command(CMD_MEMBER_LOST, &(struct cmd_member_lost){ ids[i], 1, S("fire") }), 0);
	}

	propose_pause();
	commit_one();
	assert_holds(&answer, "\"aborted\":0,\"more\":false");

	const struct svc_request abort_all = request_of(SVC_MOVE_ABORT_ALL, NULL, NULL);

	run_to_end(&abort_all, &answer);
	assert_holds(&answer, "\"moves\":[],\"more\":false");
	ask(SVC_MOVE_LIST, NULL, NULL, &answer);
	assert_holds(&answer, "\"to\":\"b3\"");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_a_move_that_overtakes_the_pause_is_reported),
		CASE(test_a_move_that_must_continue_asks_for_no_repeat),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
