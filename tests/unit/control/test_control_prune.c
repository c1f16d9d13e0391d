/* The pass that removes rows of partitions that are no more, over a real node: never on the word of a state that is
 * behind its log. */
#include "tests/support/node_world.h"

#include "control/control.h"
#include "fsm/partitions/assignments.h"
#include "fsm/settings.h"

struct side {
	struct world world;
	struct control *control;
};

static void start(struct side *s)
{
	world_start(&s->world, 0);
	int64_t flags[FSM_SETTING_COUNT];
	fsm_settings_default(flags);
	const struct control_options o = { .node = s->world.nodes[0].node, .flags = flags };
	s->control = control_new(&o);
	world_until(&s->world, node_is_leader(s->world.nodes[0].node));
}

static void stop(struct side *s)
{
	control_free(s->control);
	world_stop(&s->world, 0);
}

static void run_passes(struct side *s, uint64_t ms)
{
	for (const uint64_t end = world_mono_ms + ms; world_mono_ms < end;) {
		world_step(&s->world);
		(void)control_turn(s->control, CONTROL_PASSES, world_mono_ms);
	}
}

/* A row that no topic asks for, as releases before compare-and-set placements left them. */
static void leave_row(struct side *s, const char *topic)
{
	const struct assignment row = { .topic = str_of(topic), .partition = 0, .owner_id = STR_LIT("n1") };
	const struct entry_header h = { .actor = STR_LIT("tester"), .origin = STR_LIT("n1") };
	struct entry_builder b;
	struct slab *entry;
	entry_builder_init(&b);
	entry_builder_add(&b, CMD_PARTITION_ASSIGN, &row);
	assert_int_equal(entry_builder_finish(&b, &h, &entry, NULL), 0);
	entry_builder_fini(&b);
	world_propose_entry(&s->world, 0, entry, 1, 0, CMD_PARTITION_ASSIGN);
	assert_int_equal(world_wait(&s->world, 0).code, 0);
}

static uint64_t orphans(struct side *s)
{
	struct store_txn *t;
	uint64_t n;
	assert_int_equal(store_begin_read(fsm_store(node_fsm(s->world.nodes[0].node)), &t, NULL), 0);
	assert_int_equal(fsm_count_orphans(t, &n), 0);
	store_abort(t);
	return n;
}

static bool has_row(struct side *s, const char *key)
{
	struct store_txn *t;
	struct str value;
	assert_int_equal(store_begin_read(fsm_store(node_fsm(s->world.nodes[0].node)), &t, NULL), 0);
	const int rc = store_get(t, STORE_ASSIGNMENTS, str_of(key), &value);
	store_abort(t);
	return rc == 0;
}

/* F37: after a restart the state lacks a topic that the log holds, so a row of it looks like nobody's. Nothing is
 * removed until the state has caught up, and then only what is nobody's still. */
static void test_F37_prunes_only_behind_a_state_that_caught_up(void **state)
{
	struct side *s = *state;
	struct world *w = &s->world;
	start(s);
	leave_row(s, "gone");
	leave_row(s, "late");
	assert_int_equal(orphans(s), 2);
	w->nodes[0].slow = true;
	world_propose(w, 0, "late", 2); /* committed, and not applied before the end */
	world_run(w, 100);
	stop(s);

	world_log_clear();
	start(s);
	run_passes(s, 70000); /* longer than any create waits, and than a round of the pass */
	assert_true(world_logged("start.not_reconciled"));
	assert_false(world_logged("prune.orphans"));
	assert_int_equal(orphans(s), 2);
	w->nodes[0].slow = false;
	run_passes(s, 70000);
	assert_true(world_logged("prune.orphans") && world_logged("rows=1"));
	assert_int_equal(orphans(s), 0);
	assert_true(has_row(s, "late:0"));
	assert_false(has_row(s, "gone:0"));
	stop(s);
}

static void test_rows_that_cannot_be_pruned_are_logged_once(void **state)
{
	struct side *s = *state;
	s->world.nodes[0].options.max_entry_type = COMMAND_LEGACY_MAX;
	start(s);
	leave_row(s, "first");
	run_passes(s, 1000);
	assert_true(world_logged("orphan assignment row for first/0; it is pruned once every member runs"));
	leave_row(s, "second");
	world_log_clear();
	run_passes(s, 61000);
	assert_true(world_logged("orphan assignment row for second/0"));
	assert_false(world_logged("orphan assignment row for first/0"));
	stop(s);
}

static int setup(void **state)
{
	struct side *s = mem_zalloc(sizeof(*s));
	world_init(&s->world, 1);
	*state = s;
	return 0;
}

static int teardown(void **state)
{
	struct side *s = *state;
	world_fini(&s->world);
	mem_free(s);
	return 0;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_rows_that_cannot_be_pruned_are_logged_once, setup, teardown),
		cmocka_unit_test_setup_teardown(test_F37_prunes_only_behind_a_state_that_caught_up, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
