/* What wakes a worker's long poll, and which requests overtake the backlog. */
#include "tests/support/service_world.h"

#include "fsm/changes/changes_internal.h"
#include "service/task.h"

#define SESSION "0123456789abcdef"

static struct answered first, second, other;

static void add_worker(const char *id)
{
	const struct str topic = S("jobs");
	const struct cmd_worker_register c = {
		.id = str_of(id), .session = S(SESSION), .topics = { &topic, 1 }, .lease_ms = 9000
	};

	assert_int_equal(apply_command(CMD_WORKER_REGISTER, &c), 0);
	assert_int_equal(
	    apply_command(CMD_WORKER_REPORT, &(struct cmd_worker_report){ .id = c.id, .session = c.session }), 0);
}

static void start_poll(const char *id, const char *session, struct answered *a)
{
	struct svc_request rq = request_of(SVC_WORKER_CHANGES, NULL, NULL);

	rq.member_id = str_of(id);
	rq.session = str_of(session);
	rq.since = world.index;
	memset(a, 0, sizeof(*a));
	svc_run(world.svc[0], &rq, on_done, a);
	assert_int_equal(a->count, 0);
}

static void start_polls(void)
{
	assert_int_equal(apply_command(CMD_MIGRATE_5, &(struct cmd_migrate){ 1024 }), 0);
	add_worker("w1");
	add_worker("w2");
	start_poll("w1", "w1:" SESSION, &first);
	start_poll("w2", "w2:" SESSION, &second);
}

/* The turn is at time 0, so no poll can end by its deadline. */
static void turn_without_timeouts(void)
{
	svc_turn(world.svc[0], 0);
}

static void remove_second_worker(void)
{
	const struct cmd_worker_report gone = { .id = S("w2"), .session = S(SESSION), .gone = true };

	assert_int_equal(apply_command(CMD_WORKER_REPORT, &gone), 0);
}

static void test_an_unrelated_entry_wakes_no_poll(void **state)
{
	uint64_t next_ms = UINT64_MAX;

	(void)state;
	start_polls();
	add_member("n2", true);
	assert_false(svc_prepare_sleep(world.svc[0], &next_ms));
	turn_without_timeouts();
	assert_true(fsm_reader_index(&world.svc[0]->reader) < world.index); /* A woken poll would have read. */
	assert_true(svc_prepare_sleep(world.svc[0], &next_ms));
	svc_turn(world.svc[0], next_ms);
	assert_answer(&first, 200, "");
}

static void test_a_new_shard_wakes_only_its_worker(void **state)
{
	const struct topic jobs = { .name = S("jobs"), .id = S("1111111111111111"), .partitions = 1 };

	(void)state;
	start_polls();
	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &jobs), 0);
	assert_int_equal(apply_command(CMD_TOPIC_STATELESS, &(struct cmd_topic_stateless){ jobs.name, jobs.id }), 0);
	assert_int_equal(
	    apply_command(CMD_PARTITION_PLACE, &(struct cmd_partition_place){ jobs.name, 0, S("w1"), jobs.id }), 0);
	turn_without_timeouts();
	assert_answer(&first, 200, "");
	assert_int_equal(second.count, 0);
	remove_second_worker();
	turn_without_timeouts();
	assert_answer(&second, 404, "member_not_found");
}

static void test_lost_changes_wake_every_poll(void **state)
{
	(void)state;
	start_polls();
	remove_second_worker();
	changes_restart(world.fsm->changes, world.index);
	turn_without_timeouts();
	assert_answer(&second, 404, "member_not_found");
}

static void test_probes_overtake_the_backlog(void **state)
{
	(void)state;
	svc_limit_turns(world.svc[0]);
	world.svc[0]->backlog.turn_ends_ns = 1;
	ask(SVC_TOPIC_LIST, NULL, NULL, &other);
	ask(SVC_HEALTHZ, NULL, NULL, &first);
	ask(SVC_READYZ, NULL, NULL, &second);
	assert_int_equal(other.count, 0);
	assert_answer(&first, 200, "");
	assert_answer(&second, 200, "");
	turn();
	assert_answer(&other, 200, "");
}

static void list_in_three_steps(void *arg, const struct svc_decision_query *q, struct svc_list_cursor *cursor,
                                struct buf *out)
{
	(void)arg;
	(void)q;
	assert_int_equal(other.count, 0);
	buf_put_u64(out, ++cursor->listed);
	cursor->position = 3 - cursor->listed;
}

static void test_a_read_in_steps_ends_before_queued_requests_begin(void **state)
{
	(void)state;
	other.count = 0;
	svc_set_control(&(struct svc_control_hooks){ .decisions = list_in_three_steps });
	ask(SVC_DECISION_LIST, NULL, NULL, &first);
	assert_int_equal(first.count, 0);
	svc_limit_turns(world.svc[0]);
	world.svc[0]->backlog.turn_ends_ns = 1;
	ask(SVC_TOPIC_LIST, NULL, NULL, &other);
	while (svc_has_backlog(world.svc[0]))
		turn();
	assert_string_equal(first.body, "{\"decisions\":[123]}\n");
	svc_set_control(&(struct svc_control_hooks){ 0 });
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_an_unrelated_entry_wakes_no_poll),
		CASE(test_a_new_shard_wakes_only_its_worker),
		CASE(test_lost_changes_wake_every_poll),
		CASE(test_probes_overtake_the_backlog),
		CASE(test_a_read_in_steps_ends_before_queued_requests_begin),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
