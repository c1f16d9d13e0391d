/* Servers compare their digests, and the format changes only when all of them support it. */
#include "tests/support/node_trio.h"

#include "fsm/formats.h"

static int setup(void **state)
{
	const int rc = trio_setup(state);
	struct world *w = *state;
	for (size_t i = 0; i < w->count; i++)
		w->nodes[i].options.scrub = true;
	return rc;
}

static bool is_trusted(struct world *w, size_t i)
{
	const struct node_status s = world_status(w, i);
	return node_state_doubt(&s) == NULL;
}

static bool has_alarm(struct world *w, size_t i)
{
	return world_status(w, i).alarms[NODE_ALARM_DIGEST].until_ms > world_mono_ms;
}

static bool is_stopped(struct world *w, size_t i)
{
	return world_status(w, i).stopped[0] != '\0';
}

static bool is_voter(struct world *w, size_t i)
{
	const struct node_status s = world_status(w, i);
	const struct raft_server *self = raft_conf_find(&s.conf, s.incarnation);
	return self && self->voter;
}

/* Creates "orders". In frames to node i, its last letter becomes letters[i]. */
static void create_damaged(struct world *w, const char *letters)
{
	struct node_completion c;
	const size_t leader = world_leader(w);
	world_propose(w, leader, "orders", 1);
	for (int round = 0; round < 20; round++) {
		world_round(w);
		for (struct world_packet *p = w->first; p; p = p->next) {
			char *at = memmem(p->slab->data, p->slab->len, "orders", 6);
			if (at)
				at[5] = letters[p->to];
		}
	}
	assert_true(queue_take(w->nodes[leader].done, &c));
}

static void start_led_by(struct world *w, size_t i)
{
	const size_t first = start_three(w);
	world_run(w, 1500);
	if (first != i)
		assert_true(
		    node_ask_transfer(w->nodes[first].node, w->nodes[i].name, false, (struct node_reply_to){ 0 }));
	world_until(w, world_leader(w) == i && is_trusted(w, i));
	world_run(w, 500);
}

static void expect_rebuild(struct world *w, size_t i)
{
	char old[256];
	world_until(w, is_stopped(w, i));
	const struct node_status before = world_status(w, i);
	world_stop(w, i);
	/* Neither its flags nor a restart half way may make it found a cluster. */
	w->nodes[i].options.bootstrap = true;
	w->nodes[i].options.peer_count = 0;
	world_start(w, i);
	world_stop(w, i);
	world_start(w, i);
	world_until(w, is_voter(w, i) && is_trusted(w, i));
	assert_int_equal(world_status(w, i).cluster_id, before.cluster_id);
	assert_int_not_equal(world_status(w, i).incarnation, before.incarnation);
	snprintf(old, sizeof(old), "%s/diverged-%016" PRIx64 "/wal", w->nodes[i].dir, before.incarnation);
	assert_int_equal(access(old, F_OK), 0);
	world_stop(w, i);
	world_start(w, i);
	world_until(w, is_trusted(w, i) && !has_alarm(w, 0) && !has_alarm(w, 1) && !has_alarm(w, 2));
	world_run(w, 500);
	expect_equal_states(w);
}

static void test_outvoted_follower_rebuilds_under_load(void **state)
{
	struct world *w = *state;
	char name[32];
	start_led_by(w, 0);
	create_damaged(w, "ssr");
	for (int i = 0; !is_stopped(w, 2); i++) {
		assert_true(i < 200);
		snprintf(name, sizeof(name), "t%d", i);
		world_create(w, 0, name);
		world_run(w, 20);
	}
	world_until(w, has_alarm(w, 0) && is_trusted(w, 0));
	expect_rebuild(w, 2);
	assert_true(world_has_topic(w, 2, "orders"));
}

static void test_outvoted_leader_rebuilds(void **state)
{
	struct world *w = *state;
	start_led_by(w, 0);
	create_damaged(w, "srr");
	expect_rebuild(w, 0);
}

static void test_without_a_majority_no_server_rebuilds_or_confirms(void **state)
{
	struct world *w = *state;
	start_led_by(w, 0);
	create_damaged(w, "srq");
	world_run(w, 5000);
	for (size_t i = 0; i < 3; i++)
		assert_true(has_alarm(w, i) && !is_trusted(w, i) && !is_stopped(w, i));
	world_stop(w, 0);
	world_start(w, 0);
	for (int i = 0; i < 1000; i++, world_step(w))
		assert_false(is_trusted(w, 0));
}

static void test_third_server_settles_a_dispute(void **state)
{
	struct world *w = *state;
	start_led_by(w, 0);
	world_stop(w, 2);
	create_damaged(w, "srs");
	world_run(w, 5000);
	assert_true(world_status(w, 0).disputed && !is_stopped(w, 1));
	world_start(w, 2);
	world_until(w, is_trusted(w, 0) && is_stopped(w, 1));
}

static void test_start_is_readable_before_it_is_verified(void **state)
{
	struct world *w = *state;
	world_create(w, start_three(w), "a");
	expect_equal_states(w);
	world_stop(w, 1);
	world_start(w, 1);
	assert_true(world_has_topic(w, 1, "a"));
	assert_false(is_trusted(w, 1));
	world_until(w, is_trusted(w, 1));
	assert_int_equal(world_status(w, 1).scrub_rounds, 1);
}

static void restart_as(struct world *w, size_t i, uint32_t max_type)
{
	world_stop(w, i);
	w->nodes[i].options.max_entry_type = max_type;
	world_start(w, i);
	world_run(w, 2000);
}

static void test_format_changes_with_the_last_server(void **state)
{
	struct world *w = *state;
	const uint32_t old = COMMAND_PREVIOUS_MAX;
	w->nodes[2].options.max_entry_type = old;
	start_three(w);
	restart_as(w, 1, old);
	restart_as(w, 2, 0);
	assert_true(fsm_applied_type(node_fsm(w->nodes[0].node)) <= old && is_trusted(w, 0));
	restart_as(w, 1, 0);
	for (size_t i = 0; i < 3; i++)
		assert_int_equal(fsm_migrated_format(node_fsm(w->nodes[i].node)), FSM_FORMAT_NEWEST);
}

static void test_new_cluster_starts_with_the_gate_open(void **state)
{
	struct world *w = *state;
	for (size_t i = 0; i < 3; i++)
		world_start(w, i);
	world_until(w, world_leader(w) < 3);
	assert_int_equal(world_status(w, world_leader(w)).cluster_min_type, COMMAND_MAX);
}

/* The first entry of a new cluster migrates it, although its servers register at once, which is urgent. */
static void test_writes_wait_for_the_first_migration(void **state)
{
	struct world *w = *state;
	for (size_t i = 0; i < 3; i++) {
		world_start(w, i);
		w->nodes[i].slow = true;
	}
	world_until(w, world_leader(w) < 3);
	const size_t leader = world_leader(w);
	const raft_index last = world_status(w, leader).last_index;
	world_propose(w, leader, "early", 1);
	world_run(w, 500);
	assert_int_equal(world_status(w, leader).last_index, last);
	for (size_t i = 0; i < 3; i++)
		w->nodes[i].slow = false;
	const struct node_completion c = world_wait(w, leader);
	assert_int_equal(c.code, 0);
	assert_true(c.index > last + 1);
	assert_int_equal(fsm_migrated_format(node_fsm(w->nodes[leader].node)), FSM_FORMAT_NEWEST);
}

/* The server that never returns still has its row of an old release. */
static void test_retired_release_counts_as_the_previous_one(void **state)
{
	struct world *w = *state;
	for (size_t i = 0; i < 3; i++)
		w->nodes[i].options.max_entry_type = CMD_CONTROL_PAUSE;
	w->nodes[0].options.max_entry_type = COMMAND_NARAD_MAX; /* This keeps the state in format 1. */
	start_three(w);
	for (size_t i = 0; i < 3; i++) {
		world_stop(w, i);
		w->nodes[i].options.max_entry_type = 0;
	}
	world_start(w, 0);
	world_start(w, 1);
	world_until(w, fsm_migrated_format(node_fsm(w->nodes[0].node)) == FSM_FORMAT_8);
	world_create(w, world_leader(w), "new");
	assert_int_equal(world_status(w, world_leader(w)).cluster_min_type, COMMAND_PREVIOUS_MAX);
	world_start(w, 2);
	world_until(w, fsm_migrated_format(node_fsm(w->nodes[2].node)) == FSM_FORMAT_NEWEST);
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_outvoted_follower_rebuilds_under_load),
		CASE(test_outvoted_leader_rebuilds),
		CASE(test_without_a_majority_no_server_rebuilds_or_confirms),
		CASE(test_third_server_settles_a_dispute),
		CASE(test_start_is_readable_before_it_is_verified),
		CASE(test_format_changes_with_the_last_server),
		CASE(test_new_cluster_starts_with_the_gate_open),
		CASE(test_writes_wait_for_the_first_migration),
		CASE(test_retired_release_counts_as_the_previous_one),
	};
	return cmocka_run_group_tests_name("node_integrity", tests, NULL, NULL);
}
