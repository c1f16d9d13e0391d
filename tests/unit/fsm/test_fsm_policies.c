/* Pushed policies: versions, what they are compared with, what is kept, rollbacks; pauses; what watchers are told. */
#include "tests/support/fsm_harness.h"

#include "fsm/policies/policies.h"

static uint64_t next(struct rig *r)
{
	uint64_t newest;
	assert_int_equal(fsm_get_policy_newest(rig_read(r), &newest), 0);
	return newest + 1;
}

static int push_as(struct rig *r, uint64_t version, const char *kind, const char *text)
{
	const struct str_pair lib = { S("racks"), S("return 1") }, one = { str_of(kind), str_of(text) };
	const struct cmd_policy_push c = {
		.version = version, .kinds = { &one, 1 }, .lib = { &lib, 1 }, .author = S("ann"), .note = S("why")
	};
	return rig_do(r, CMD_POLICY_PUSH, &c);
}

static int push(struct rig *r, const char *kind, const char *text)
{
	return push_as(r, next(r), kind, text);
}

static int go_back(struct rig *r, const char *kind, uint64_t to)
{
	const struct cmd_policy_return c = { .version = next(r), .kind = str_of(kind), .to = to, .author = S("bob") };
	return rig_do(r, CMD_POLICY_RETURN, &c);
}

static int set_pause(struct rig *r, const char *kind, bool paused, int64_t for_s)
{
	const struct cmd_control_pause c = { str_of(kind), paused, for_s, S("night"), S("ann") };
	return rig_do(r, CMD_CONTROL_PAUSE, &c);
}

/* "3=text" of a version, "" when there is none; version 0: the newest. */
static const char *look(struct rig *r, enum policy_kind kind, uint64_t version)
{
	static char out[200];
	struct arena a = { 0 };
	struct policy_version v;
	const int rc = fsm_get_policy(rig_read(r), kind, version, &a, &v);
	out[0] = '\0';
	if (rc == 0)
		snprintf(out, sizeof(out), "%" PRIu64 "=" STR_FMT, v.version,
		         STR_ARG(v.source.p ? v.source : S("file")));
	else
		assert_int_equal(rc, ERR_NOTFOUND);
	arena_fini(&a);
	return out;
}

static void test_versions_follow_each_other(void **state)
{
	struct rig *r = *state;
	assert_string_equal(look(r, POLICY_PLACEMENT, 0), "");
	assert_int_equal(push_as(r, 1, "placement", "one"), 0);
	assert_int_equal(push_as(r, 2, "drain", "two"), 0);
	assert_int_equal(push_as(r, 2, "placement", "three"), FSM_POLICY_CHANGED);
	assert_int_equal(push_as(r, 4, "placement", "three"), FSM_POLICY_CHANGED);
	assert_int_equal(push_as(r, 3, "placement", "three"), 0);
	assert_string_equal(look(r, POLICY_PLACEMENT, 0), "3=three");
	assert_string_equal(look(r, POLICY_PLACEMENT, 1), "1=one");
	assert_string_equal(look(r, POLICY_PLACEMENT, 2), "");
	assert_string_equal(look(r, POLICY_DRAIN, 0), "2=two");
	assert_string_equal(changes_since(r, 0), "policies:placement+ policies:drain+ policies:placement+");
}

/* Several kinds have one number, and all of them or none come in. */
static void test_several_are_one_version(void **state)
{
	struct rig *r = *state;
	struct str_pair kinds[] = { { S("placement"), S("p") }, { S("rebalance"), S("r") } };
	struct cmd_policy_push c = { .version = 1, .kinds = { kinds, 2 }, .author = S("ann") };
	assert_int_equal(rig_do(r, CMD_POLICY_PUSH, &c), 0);
	assert_string_equal(look(r, POLICY_PLACEMENT, 0), "1=p");
	assert_string_equal(look(r, POLICY_REBALANCE, 0), "1=r");
	kinds[1].key = S("weather");
	assert_int_equal(rig_do(r, CMD_POLICY_PUSH, &c), FSM_INVALID);
	kinds[1].key = S("rebalance");
	assert_int_equal(rig_do(r, CMD_POLICY_PUSH, &c), FSM_POLICY_CHANGED);
	const struct str_pair bad = { S("../x"), S("return 1") };
	c = (struct cmd_policy_push){ .version = 2, .kinds = { kinds, 2 }, .lib = { &bad, 1 }, .author = S("ann") };
	assert_int_equal(rig_do(r, CMD_POLICY_PUSH, &c), FSM_INVALID);
	assert_int_equal(rows(r, STORE_X_POLICIES), 2);
}

static void test_older_ones_come_back_as_new_versions(void **state)
{
	struct rig *r = *state;
	struct arena a = { 0 };
	struct policy_version v;
	assert_int_equal(go_back(r, "placement", 0), FSM_POLICY_NOT_FOUND); /* nothing was pushed */
	assert_int_equal(push(r, "placement", "one"), 0);
	assert_int_equal(push(r, "placement", "two"), 0);
	assert_int_equal(go_back(r, "placement", 1), 0);
	assert_string_equal(look(r, POLICY_PLACEMENT, 0), "3=one");
	assert_int_equal(fsm_get_policy(rig_read(r), POLICY_PLACEMENT, 0, &a, &v), 0);
	assert_int_equal(v.copy_of, 1);
	assert_int_equal(v.lib.count, 1);
	assert_true(str_is(v.author, "bob"));
	assert_int_equal(go_back(r, "placement", 9), FSM_POLICY_NOT_FOUND);
	assert_int_equal(go_back(r, "placement", 0), 0);
	assert_string_equal(look(r, POLICY_PLACEMENT, 0), "4=file");
	assert_int_equal(go_back(r, "placement", 4), FSM_POLICY_NOT_FOUND); /* it has no text */
	assert_int_equal(fsm_get_policy_fallback(rig_read(r), POLICY_PLACEMENT, &a, &v), ERR_NOTFOUND);
	assert_int_equal(push(r, "placement", "five"), 0);
	assert_int_equal(fsm_get_policy_fallback(rig_read(r), POLICY_PLACEMENT, &a, &v), ERR_NOTFOUND);
	assert_int_equal(push(r, "placement", "six"), 0);
	assert_int_equal(fsm_get_policy_fallback(rig_read(r), POLICY_PLACEMENT, &a, &v), 0);
	assert_int_equal(v.version, 5);
	assert_int_equal(go_back(r, "placement", 5), 0);
	assert_int_equal(fsm_get_policy_fallback(rig_read(r), POLICY_PLACEMENT, &a, &v), ERR_NOTFOUND);
	arena_fini(&a);
}

static void test_the_newest_are_kept(void **state)
{
	struct rig *r = *state;
	struct arena a = { 0 };
	struct policy_version *all;
	size_t n;
	for (int i = 1; i <= FSM_POLICY_KEPT + 5; i++)
		assert_int_equal(push(r, i % 2 ? "placement" : "drain", "x"), 0);
	for (int i = 1; i <= FSM_POLICY_KEPT; i++)
		assert_int_equal(push(r, "placement", "y"), 0);
	assert_int_equal(fsm_get_policies(rig_read(r), POLICY_PLACEMENT, &a, &all, &n), 0);
	assert_int_equal(n, FSM_POLICY_KEPT);
	assert_int_equal(all[0].version, FSM_POLICY_KEPT + 6);
	assert_int_equal(all[n - 1].version, 2 * FSM_POLICY_KEPT + 5);
	arena_fini(&a);
}

static bool is_paused(struct rig *r, enum policy_kind kind, uint64_t now_ms)
{
	struct arena a = { 0 };
	struct control_pause p;
	const int rc = fsm_get_pause(rig_read(r), kind, now_ms, &a, &p);
	assert_true(rc == 0 || rc == ERR_NOTFOUND);
	arena_fini(&a);
	return rc == 0;
}

static void test_kinds_are_paused(void **state)
{
	struct rig *r = *state;
	assert_false(is_paused(r, POLICY_REBALANCE, 0));
	assert_int_equal(set_pause(r, "rebalance", true, 60), 0);
	assert_true(is_paused(r, POLICY_REBALANCE, r->time_ms + 59999));
	assert_false(is_paused(r, POLICY_REBALANCE, r->time_ms + 60000));
	assert_false(is_paused(r, POLICY_DRAIN, r->time_ms));
	assert_int_equal(set_pause(r, "rebalance", true, 0), 0);
	assert_true(is_paused(r, POLICY_REBALANCE, UINT64_MAX / 2));
	assert_int_equal(set_pause(r, "rebalance", false, 0), 0);
	assert_int_equal(set_pause(r, "rebalance", false, 0), 0); /* nothing is to be done */
	assert_false(is_paused(r, POLICY_REBALANCE, r->time_ms));
	assert_string_equal(changes_since(r, 0), "control:rebalance+ control:rebalance+ control:rebalance-");
	assert_int_equal(set_pause(r, "schema", true, 0), FSM_INVALID);
	assert_int_equal(set_pause(r, "weather", true, 0), FSM_INVALID);
	assert_int_equal(set_pause(r, "drain", true, -1), FSM_INVALID);
}

#define TOPIC_ID "0123456789abcdef"

static void create_movable_partition(struct rig *r)
{
	assert_int_equal(do_join(r, "a", 100), 0);
	assert_int_equal(do_join(r, "b", 100), 0);
	assert_int_equal(do_create(r, "orders", TOPIC_ID, 1), 0);
	assert_int_equal(do_place(r, "orders", TOPIC_ID, 0, "a"), 0);
}

/* Returns the refusal of a move by this actor, and aborts the move if it has started. */
static int try_move_as(struct rig *r, const char *actor)
{
	const struct cmd_move_target move = { S("orders"), 0, S("b") };
	struct entry_builder b;
	uint64_t moves;
	entry_builder_init(&b);
	entry_builder_add(&b, CMD_MOVE_TARGET, &move);
	r->actor = actor;
	const int refusal = rig_run(r, &b).refusal;
	r->actor = NULL;
	assert_int_equal(fsm_count_moves(rig_read(r), &moves), 0);
	assert_int_equal(moves, refusal ? 0 : 1);
	if (moves)
		assert_int_equal(rig_do(r, CMD_MOVE_ABORT, &move), 0);
	return refusal;
}

static void test_a_pause_refuses_what_was_decided_before_it(void **state)
{
	struct rig *r = *state;
	static const char *const actors[] = { "policy:rebalance", "policy:placement", "policy:drain" };
	rig_migrate(r);
	create_movable_partition(r);
	for (size_t i = 0; i < ARRAY_LEN(actors); i++) {
		const char *kind = strchr(actors[i], ':') + 1;
		assert_int_equal(set_pause(r, kind, true, 0), 0);
		for (size_t k = 0; k < ARRAY_LEN(actors); k++)
			assert_int_equal(try_move_as(r, actors[k]), k == i ? FSM_PAUSED : 0);
		assert_int_equal(try_move_as(r, "ann"), 0);
		assert_int_equal(set_pause(r, kind, false, 0), 0);
		assert_int_equal(try_move_as(r, actors[i]), 0);
	}

	assert_int_equal(set_pause(r, "rebalance", true, 60), 0);
	assert_int_equal(try_move_as(r, "policy:rebalance"), FSM_PAUSED);
	r->time_ms += 60000;
	assert_int_equal(try_move_as(r, "policy:rebalance"), 0);

	assert_int_equal(set_pause(r, "failover", true, 0), 0);
	assert_int_equal(set_pause(r, "liveness", true, 0), 0);
	assert_int_equal(try_move_as(r, "policy:failover"), 0);
	assert_int_equal(try_move_as(r, "policy:liveness"), 0);
}

/* A server of 0.5.0 applies the same log, and must reach the same state. */
static void test_a_pause_refuses_nothing_before_format_6(void **state)
{
	struct rig *r = *state;
	r->max_type = fsm_formats[FSM_FORMAT_5].last_type;
	rig_migrate(r);
	create_movable_partition(r);
	assert_int_equal(set_pause(r, "rebalance", true, 0), 0);
	assert_int_equal(try_move_as(r, "policy:rebalance"), 0);
}

static void test_a_push_need_not_wait_for_the_migration(void **state)
{
	struct rig *r = *state;
	const struct str_pair kind = { S("rebalance"), S("return {}") };
	struct cmd_policy_push c = { .version = 1, .kinds = { &kind, 1 }, .format = FSM_FORMAT_7 };
	assert_int_equal(rig_do(r, CMD_POLICY_PUSH_7, &c), 0);
	c.version++;
	c.format = FSM_FORMAT_8;
	assert_int_equal(rig_do(r, CMD_POLICY_PUSH_8, &c), 0);
	c.version++;
	c.format = FSM_FORMAT_NEWEST + 1;
	assert_int_equal(rig_do(r, CMD_POLICY_PUSH_8, &c), FSM_INVALID);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_versions_follow_each_other),
		CASE(test_several_are_one_version),
		CASE(test_older_ones_come_back_as_new_versions),
		CASE(test_the_newest_are_kept),
		CASE(test_kinds_are_paused),
		CASE(test_a_pause_refuses_what_was_decided_before_it),
		CASE(test_a_pause_refuses_nothing_before_format_6),
		CASE(test_a_push_need_not_wait_for_the_migration),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
