/* A shard that has failed remembers its worker only if the cause was shared, and is sent back at most once. */
#include "fsm/fsm_internal.h"
#include "fsm/workers/returns.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"
#include "tests/support/recovery_rig.h"

#define SESSION "5e55105e55105e55"
#define SECOND_MS 1000u

static uint64_t token_of(struct rig *r)
{
	const struct fsm_replicas set = set_of(r, "jobs", 0);
	return fsm_log_epoch(&set);
}

static void send_status(struct rig *r, const char *id, struct record_list states)
{
	const struct cmd_worker_status c = { str_of(id), S(SESSION), .reports_states = true, .states = states };
	assert_int_equal(rig_do(r, CMD_WORKER_STATUS, &c), 0);
}

static void report_state(struct rig *r, const char *id, const char *state)
{
	const struct shard_status s = { S("jobs"), 0, .token = token_of(r), .state = str_of(state) };
	send_status(r, id, (struct record_list){ &s, 1 });
}

static void release(struct rig *r, const char *id, const char *error)
{
	const struct shard_release shard = { S("jobs"), 0, .token = token_of(r), .error = str_of(error) };
	const struct cmd_worker_report c = { str_of(id), S(SESSION), .released = { &shard, 1 } };
	assert_int_equal(rig_do(r, CMD_WORKER_REPORT, &c), 0);
}

/* The shard fails on its owner, and is placed on `to`. */
static void fail_over(struct rig *r, const char *from, const char *to)
{
	report_state(r, from, "failed");
	release(r, from, "no database");
	assert_int_equal(do_place(r, "jobs", ID, 0, to), 0);
}

static void move(struct rig *r, const char *from, const char *to)
{
	const struct cmd_move_set_if c = { S("jobs"), 0, S(ID), str_of(from), S(""), str_of(to), 1 };
	assert_int_equal(rig_do(r, CMD_MOVE_SET_IF, &c), 0);
	release(r, from, "");
}

static void run_for(struct rig *r, const char *id, unsigned seconds)
{
	report_state(r, id, "running");
	r->time_ms += seconds * SECOND_MS;
}

static bool former_is(struct rig *r, const char *id)
{
	return str_is(fsm_find_former_owner(rig_read(r), S("jobs"), 0, r->time_ms), id);
}

/* jobs/0 has run on w1 for an hour. */
static struct rig *begin(void **state)
{
	static const char *const ids[] = { "w1", "w2", "w3" };
	struct rig *r = *state;
	const struct str topic = S("jobs");
	r->time_ms = 1800000000000ull;
	rig_migrate(r);
	assert_int_equal(do_create(r, "jobs", ID, 3), 0);
	assert_int_equal(rig_do(r, CMD_TOPIC_STATELESS, &(struct cmd_topic_stateless){ topic, S(ID) }), 0);
	for (size_t i = 0; i < 3; i++) {
		const struct cmd_worker_register c = { str_of(ids[i]), .session = S(SESSION), .topics = { &topic, 1 },
			                               .lease_ms = 9000 };
		assert_int_equal(rig_do(r, CMD_WORKER_REGISTER, &c), 0);
		assert_int_equal(
		    rig_do(r, CMD_WORKER_REPORT, &(struct cmd_worker_report){ c.id, .session = c.session }), 0);
		send_status(r, ids[i], (struct record_list){ 0 });
	}
	assert_int_equal(do_place(r, "jobs", ID, 0, "w1"), 0);
	run_for(r, "w1", 3600);
	return r;
}

static void test_a_shard_returns_once_it_has_recovered_from_a_shared_outage(void **state)
{
	struct rig *r = begin(state);
	fail_over(r, "w1", "w2");
	fail_over(r, "w2", "w3");
	run_for(r, "w3", 5);
	assert_true(former_is(r, ""));
	report_state(r, "w3", "failed");
	r->time_ms += 30 * SECOND_MS;
	assert_true(former_is(r, ""));
	run_for(r, "w3", 15);
	assert_true(former_is(r, "w1"));
}

static void test_a_long_outage_keeps_the_first_worker(void **state)
{
	struct rig *r = begin(state);
	for (int minute = 0; minute < 30; minute++) {
		fail_over(r, "w1", "w2");
		r->time_ms += 60 * SECOND_MS;
		fail_over(r, "w2", "w1");
	}
	fail_over(r, "w1", "w3");
	run_for(r, "w3", 15);
	assert_true(former_is(r, "w1"));
}

static void test_a_shard_does_not_return_to_a_broken_machine(void **state)
{
	struct rig *r = begin(state);
	fail_over(r, "w1", "w2");
	run_for(r, "w2", 120);
	assert_true(former_is(r, ""));
	fail_over(r, "w2", "w3"); /* An outage later on finds the shard at home on w2. */
	report_state(r, "w3", "failed");
	run_for(r, "w3", 15);
	assert_true(former_is(r, "w2"));
}

static void test_a_shard_is_sent_back_only_once(void **state)
{
	struct rig *r = begin(state);
	fail_over(r, "w1", "w2");
	report_state(r, "w2", "failed"); /* Its first attempt on a new worker always fails. */
	run_for(r, "w2", 300);
	assert_true(former_is(r, "w1"));
	move(r, "w2", "w1");
	fail_over(r, "w1", "w2");
	report_state(r, "w2", "failed");
	run_for(r, "w2", 300);
	assert_true(former_is(r, ""));
}

static void test_a_second_outage_is_like_the_first(void **state)
{
	struct rig *r = begin(state);
	for (int outage = 0; outage < 2; outage++) {
		fail_over(r, "w1", "w2");
		report_state(r, "w2", "failed");
		run_for(r, "w2", 15);
		assert_true(former_is(r, "w1"));
		move(r, "w2", "w1");
		run_for(r, "w1", 90);
	}
}

static void test_a_shard_stays_where_it_is_moved_after_an_outage(void **state)
{
	struct rig *r = begin(state);
	fail_over(r, "w1", "w2");
	fail_over(r, "w2", "w1");
	run_for(r, "w1", 20);
	move(r, "w1", "w3");
	run_for(r, "w3", 20);
	assert_true(former_is(r, ""));
}

static void test_a_move_of_a_failing_shard_is_like_its_failure(void **state)
{
	struct rig *r = begin(state);
	report_state(r, "w1", "failed");
	move(r, "w1", "w2");
	report_state(r, "w2", "failed");
	run_for(r, "w2", 15);
	assert_true(former_is(r, "w1"));
}

static void test_a_move_in_the_midst_of_an_outage_keeps_the_first_worker(void **state)
{
	struct rig *r = begin(state);
	fail_over(r, "w1", "w2");
	move(r, "w2", "w3");
	report_state(r, "w3", "failed");
	move(r, "w3", "w1");
	fail_over(r, "w1", "w2");
	run_for(r, "w2", 15);
	assert_true(former_is(r, "w1"));
}

static void fail_other_shard(struct rig *r, uint32_t partition, const char *id)
{
	assert_int_equal(do_place(r, "jobs", ID, partition, id), 0);
	const struct fsm_replicas set = set_of(r, "jobs", partition);
	const struct shard_status s = { S("jobs"), partition, .token = fsm_log_epoch(&set), .state = S("failed") };
	send_status(r, id, (struct record_list){ &s, 1 });
}

/* Since format 9, apply does not guess at the cause. */
static int setup_format_8(void **state)
{
	const int rc = rig_setup(state);
	restart_in_release(*state, FSM_FORMAT_8);
	return rc;
}

static void test_a_verdict_shows_a_shared_outage(void **state)
{
	struct rig *r = begin(state);
	fail_other_shard(r, 1, "w2");
	fail_other_shard(r, 2, "w3");
	fail_over(r, "w1", "w2");
	run_for(r, "w2", 15);
	struct cmd_shard_verdict c = { S("jobs"), 0, .failures = 2, .verdict.blame = BLAME_OUTAGE };
	assert_int_equal(rig_do(r, CMD_SHARD_VERDICT, &c), 0); /* It is about another failure. */
	assert_true(former_is(r, ""));
	c.failures = 1;
	assert_int_equal(rig_do(r, CMD_SHARD_VERDICT, &c), 0);
	r->time_ms += 15 * SECOND_MS;
	assert_true(former_is(r, "w1"));
}

static void test_two_shards_that_fail_elsewhere_show_a_shared_outage(void **state)
{
	struct rig *r = begin(state);
	fail_other_shard(r, 1, "w2");
	fail_other_shard(r, 2, "w3");
	fail_over(r, "w1", "w2");
	run_for(r, "w2", 15);
	assert_true(former_is(r, "w1"));
}

static void test_one_shard_that_fails_elsewhere_shows_nothing(void **state)
{
	struct rig *r = begin(state);
	fail_other_shard(r, 1, "w1");
	fail_other_shard(r, 2, "w3");
	fail_over(r, "w1", "w2");
	run_for(r, "w2", 15);
	assert_true(former_is(r, ""));
}

/* A row is a MessagePack array, whose first byte has its length. */
static unsigned count_fields(struct rig *r, const char *kind)
{
	uint8_t key[STORE_KEY_MAX];
	struct str row;
	assert_int_equal(store_get(rig_read(r), STORE_X_STATE, key_held(key, str_of(kind), S("jobs"), 0), &row), 0);
	return (uint8_t)row.p[0] & 0x0f;
}

/* Otherwise a server would disagree with the digest of 0.6.0, and could not read the rows that it has written. */
static void test_rows_without_the_new_fields_keep_the_layout_of_format_6(void **state)
{
	struct rig *r = begin(state);
	report_state(r, "w1", "starting");
	assert_int_equal(count_fields(r, "shard_run"), 8);
	assert_int_equal(fsm_get_run(rig_read(r), S("jobs"), 0).state, SHARD_STARTING);

	const struct cmd_worker_report leaving = { S("w1"), S(SESSION), .leaving = true };
	assert_int_equal(rig_do(r, CMD_WORKER_REPORT, &leaving), 0);
	release(r, "w1", "");
	assert_int_equal(count_fields(r, "shard_former"), 5);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_a_shard_returns_once_it_has_recovered_from_a_shared_outage),
		CASE(test_a_long_outage_keeps_the_first_worker),
		CASE(test_a_shard_does_not_return_to_a_broken_machine),
		CASE(test_a_shard_is_sent_back_only_once),
		CASE(test_a_second_outage_is_like_the_first),
		CASE(test_a_shard_stays_where_it_is_moved_after_an_outage),
		CASE(test_a_move_of_a_failing_shard_is_like_its_failure),
		CASE(test_a_move_in_the_midst_of_an_outage_keeps_the_first_worker),
		cmocka_unit_test_setup_teardown(test_two_shards_that_fail_elsewhere_show_a_shared_outage,
		                                setup_format_8, rig_teardown),
		cmocka_unit_test_setup_teardown(test_one_shard_that_fails_elsewhere_shows_nothing, setup_format_8,
		                                rig_teardown),
		CASE(test_a_verdict_shows_a_shared_outage),
		CASE(test_rows_without_the_new_fields_keep_the_layout_of_format_6),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
