/* Each fleet is planned after its own changes, and on its own timer. */
#include "tests/support/control_world.h"

#include "control/control_internal.h"
#include "fsm/workers/groups.h"
#include "fsm/workers/workers.h"

#define SESSION S("0000000000000001")

/* Once the log has reached the given index, each plan of a group moves one shard. */
#define MOVES_FROM_INDEX                                                                                               \
	"return { plan = function(cluster)\n"                                                                          \
	"  local topic, members = cluster:topics()(), cluster:members()\n"                                             \
	"  if cluster.index < %llu or not topic then return {} end\n"                                                  \
	"  local a = cluster:assignment(topic.name, 0)\n"                                                              \
	"  local to = members[1].id == a.owner_id and members[2] or members[1]\n"                                      \
	"  return { not a.target_id and { topic = topic.name, partition = 0, to = to.id } or nil }\n"                  \
	"end }"

static void create_stateless(const char *name)
{
	const struct topic t = { .name = str_of(name), .id = SESSION, .partitions = 1, .created_at = 5 };

	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &t), 0);
	assert_int_equal(apply_command(CMD_TOPIC_STATELESS, &(struct cmd_topic_stateless){ t.name, t.id }), 0);
}

/* `topics` has the names, separated by commas. */
static void add_worker(const char *id, const char *topics)
{
	struct str names[4];
	size_t count = 0;

	for (struct str rest = str_of(topics); fsm_names_next(&rest, &names[count]);)
		count++;
	const struct cmd_worker_register c = {
		.id = str_of(id), .session = SESSION, .topics = { names, count }, .at = 5, .lease_ms = 9000
	};

	assert_int_equal(apply_command(CMD_WORKER_REGISTER, &c), 0);
	assert_int_equal(
	    apply_command(CMD_WORKER_REPORT, &(struct cmd_worker_report){ .id = c.id, .session = SESSION }), 0);
}

static bool is_moving(const char *topic)
{
	const bool has_target = fsm_shard_owner(look(), str_of(topic), 0).target.len > 0;

	fsm_read_end(&reader);
	return has_target;
}

static void test_a_group_waits_for_no_other_fleet_and_wakes_none(void **state)
{
	(void)state;
	const raft_index ahead = 4;
	char policy[1024];

	create_stateless("a");
	create_stateless("b");
	add_worker("a-000000000001", "a");
	add_worker("a-000000000002", "a");
	add_worker("b-000000000001", "b");
	add_worker("b-000000000002", "b");
	assert_int_equal(
	    apply_command(CMD_SETTING, &(struct cmd_setting){ S("max_moves"), { .value = 8, .set = true } }), 0);
	begin_term();
	run(500);
	snprintf(policy, sizeof(policy), MOVES_FROM_INDEX,
	         (unsigned long long)(fsm_applied_index(control->shared.fsm) + ahead));
	push("rebalance", policy);
	run(500);
	assert_false(is_moving("a") || is_moving("b"));

	control->passes.next_plan_ms = now + 60000; /* as beside many partitions */
	for (raft_index i = 0; i < ahead; i++) {
		const struct cmd_member_cordon cordon = { S("a-000000000001"), i % 2 == 0 };

		assert_int_equal(apply_command(CMD_MEMBER_CORDON, &cordon), 0);
	}
	run(500);
	assert_true(is_moving("a"));
	assert_false(is_moving("b"));
}

/* Returns the groups as "patterns:number of workers", with a "!" for a mixed one. */
static const char *describe_groups(struct arena *arena)
{
	struct store_txn *txn = look();
	const struct fsm_members *members;
	const char *text = "";
	struct err e;

	assert_int_equal(fsm_reader_members(&reader, &members, &e), 0);
	for (const struct fsm_worker_group *g = fsm_list_worker_groups(txn, members->workers, arena); g; g = g->next) {
		for (size_t i = 0; i < g->patterns.count; i++)
			text = arena_printf(arena, "%s" STR_FMT, text, STR_ARG(g->patterns.items[i]));
		text = arena_printf(arena, "%s:%zu%s ", text, g->worker_count, g->is_mixed ? "!" : "");
	}
	fsm_read_end(&reader);
	return text;
}

static void test_workers_are_joined_by_the_topics_that_exist(void **state)
{
	(void)state;
	struct arena arena = { 0 };

	create_stateless("a");
	create_stateless("b");
	create_stateless("c");
	add_worker("w-000000000001", "a,later");
	add_worker("w-000000000002", "b");
	add_worker("w-000000000003", "b");
	add_worker("w-000000000004", "later,c");
	add_worker("w-000000000005", "never");
	assert_string_equal(describe_groups(&arena), "a:1 b:2 c:1 ");
	create_stateless("later");
	assert_string_equal(describe_groups(&arena), "aclater:2! b:2 ");
	add_worker("w-000000000006", "c,b");
	assert_string_equal(describe_groups(&arena), "abclater:5! ");
	arena_fini(&arena);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_a_group_waits_for_no_other_fleet_and_wakes_none),
		TEST(test_workers_are_joined_by_the_topics_that_exist),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
