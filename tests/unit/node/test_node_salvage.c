/* The data of one stopped node becomes the beginning of a new cluster, whatever fails on the way. */
#include "tests/support/node_snap.h"

#include "node/boot/salvage.h"

static int one_setup(void **state)
{
	const int rc = world_setup_one(state);
	struct world *w = *state;
	w->nodes[0].options.segment_bytes = 2048;
	return rc;
}

/* A leader that was left alone: "kept" is committed, "tail" is in its log only. Stopped. Returns its place. */
static size_t lose_a_majority(struct world *w)
{
	const size_t l = start_three(w);
	snap_create(w, l, "kept", 5);
	snap_take(w, l);
	snap_create(w, l, "behind", 5);
	isolate(w, l, true);
	world_propose(w, l, "tail0", 1);
	world_run(w, 100);
	assert_false(world_has_topic(w, l, "tail0"));
	for (size_t i = 0; i < w->count; i++)
		world_stop(w, i);
	isolate(w, l, false);
	return l;
}

static void salvage(struct world *w, size_t i, struct salvaged *out)
{
	struct err e = { 0 };
	if (node_salvage(w->nodes[i].dir, w->nodes[i].name, NULL, out, &e) != 0)
		fail_msg("%s", e.msg);
}

/* It begins a cluster by itself, with everything its log held. */
static void expect_beginning(struct world *w, size_t i, uint64_t old_cluster)
{
	w->nodes[i].options.bootstrap = true;
	w->nodes[i].options.peer_count = 0;
	world_start(w, i);
	world_until(w, node_is_leader(w->nodes[i].node) && world_status(w, i).registered);
	const struct node_status s = world_status(w, i);
	assert_true(s.cluster_id != old_cluster && s.cluster_id != 0);
	assert_int_equal(s.conf.count, 1);
	snap_expect_topics(w, i, "kept", 5);
	snap_expect_topics(w, i, "behind", 5);
	snap_expect_sound(w, i);
	world_create(w, i, "new");
	world_stop(w, i);
}

static void test_everything_in_the_log_counts(void **state)
{
	struct world *w = *state;
	struct salvaged seen, done, again;
	struct err e = { 0 };
	const size_t l = lose_a_majority(w);
	assert_int_equal(node_salvage_look(w->nodes[l].dir, "n9", &seen, &e), ERR_IDENTITY);
	assert_int_equal(node_salvage_look(w->nodes[l].dir, w->nodes[l].name, &seen, &e), 0);
	assert_int_equal(seen.conf.count, 3);
	assert_true(seen.last > seen.applied && seen.term > 0 && seen.cluster_id != 0);
	salvage(w, l, &done);
	assert_int_equal(done.last, seen.last);
	assert_int_equal(done.term, seen.term);
	assert_true(snap_exists(snap_path(w, l, done.aside)));
	assert_int_equal(node_salvage_look(w->nodes[l].dir, w->nodes[l].name, &again, &e), ERR_EXISTS);
	salvage(w, l, &again);
	assert_int_equal(again.last, done.last);
	assert_string_equal(again.aside, done.aside);
	expect_beginning(w, l, seen.cluster_id);
	world_start(w, l);
	snap_expect_topics(w, l, "tail", 1);
}

static void write_rejoin_marker(struct world *w, size_t i, node_id incarnation)
{
	FILE *f = fopen(snap_path(w, i, "rejoin"), "w");
	assert_non_null(f);
	fprintf(f, "%016llx\n127.0.0.1:1\n", (unsigned long long)incarnation);
	assert_int_equal(fclose(f), 0);
}

static void test_contradicted_state_is_refused_and_kept(void **state)
{
	struct world *w = *state;
	struct salvaged seen, out;
	struct err e = { 0 };
	const size_t l = lose_a_majority(w);
	assert_int_equal(node_salvage_look(w->nodes[l].dir, w->nodes[l].name, &seen, &e), 0);
	const node_id incarnation = raft_conf_find_name(&seen.conf, w->nodes[l].name)->id;
	write_rejoin_marker(w, l, incarnation);
	assert_int_equal(node_salvage_look(w->nodes[l].dir, w->nodes[l].name, &out, &e), ERR_CORRUPT);
	assert_non_null(strstr(e.msg, "`rejoin`"));
	assert_int_equal(snap_count(w->nodes[l].dir, "diverged-"), 0);
	write_rejoin_marker(w, l, incarnation + 1); /* left over from a finished rebuild */
	salvage(w, l, &out);
	expect_beginning(w, l, seen.cluster_id);
}

/* An empty directory, and one of a node that never met a cluster. */
static void test_nothing_to_salvage(void **state)
{
	struct world *w = *state;
	struct salvaged out;
	struct err e = { 0 };
	assert_int_equal(node_salvage(w->nodes[0].dir, "n1", NULL, &out, &e), ERR_NOTFOUND);
	assert_false(snap_exists(w->nodes[0].dir));
	world_start(w, 0);
	world_run(w, 1000);
	assert_int_equal(node_salvage(w->nodes[0].dir, "n1", NULL, &out, &e), ERR_BUSY);
	world_stop(w, 0);
	assert_int_equal(node_salvage(w->nodes[0].dir, "n1", NULL, &out, &e), ERR_NOTFOUND);
}

/* The process fails, or ends, at each call that changes a file, one after the other. What is left is this node's
 * directory, or one that no node starts on; another run ends it well in both cases. */
static void strike_each(struct world *w, int errnum)
{
	const size_t l = 0;
	char kept[600];
	world_start_leader(w);
	snap_create(w, l, "kept", 5);
	snap_take(w, l);
	snap_create(w, l, "behind", 5);
	const uint64_t old = world_status(w, l).cluster_id;
	world_stop(w, l);
	unsigned at = 1, half_way = 0;
	snprintf(kept, sizeof(kept), "%s.kept", w->nodes[l].dir);
	snap_copy_tree(w->nodes[l].dir, kept);
	for (bool more = true; more; at++) {
		struct salvaged out;
		struct err e = { 0 };
		snap_copy_tree(kept, w->nodes[l].dir);
		const pid_t pid = fork();
		assert_true(pid >= 0);
		if (pid == 0) {
			snap_arm(w->nodes[l].dir, at, errnum);
			const int rc = node_salvage(w->nodes[l].dir, w->nodes[l].name, NULL, &out, &e);
			_exit(rc || snap_disk.calls >= at ? SNAP_CRASHED : 0);
		}
		int status;
		assert_int_equal(waitpid(pid, &status, 0), pid);
		assert_true(WIFEXITED(status) && (WEXITSTATUS(status) == SNAP_CRASHED || WEXITSTATUS(status) == 0));
		more = WEXITSTATUS(status) == SNAP_CRASHED;
		if (snap_exists(snap_path(w, l, SALVAGE_FILE))) {
			half_way++;
			assert_int_equal(world_try_start(w, l, &e), ERR_CORRUPT);
			assert_non_null(strstr(e.msg, "veena recover"));
			assert_int_equal(node_salvage_look(w->nodes[l].dir, w->nodes[l].name, &out, &e), ERR_EXISTS);
		}
		salvage(w, l, &out);
		expect_beginning(w, l, old);
		assert_int_equal(snap_count(w->nodes[l].dir, "fsm.snapshot-"), 0);
	}
	assert_true(at > 20 && half_way > 5);
	world_remove_tree(kept);
}

static void test_ends_at_each_call(void **state)
{
	strike_each(*state, 0);
}

static void test_fails_at_each_call(void **state)
{
	strike_each(*state, EIO);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_everything_in_the_log_counts, trio_setup, world_teardown),
		cmocka_unit_test_setup_teardown(test_contradicted_state_is_refused_and_kept, trio_setup,
		                                world_teardown),
		cmocka_unit_test_setup_teardown(test_nothing_to_salvage, trio_setup, world_teardown),
		cmocka_unit_test_setup_teardown(test_ends_at_each_call, one_setup, world_teardown),
		cmocka_unit_test_setup_teardown(test_fails_at_each_call, one_setup, world_teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
