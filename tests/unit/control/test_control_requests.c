/* The two lanes beside each other: how long a create waits, and for what. Time stands still but for what the tests let
 * pass; a policy that runs is stopped in its middle, and what happens meanwhile happens there. */
#include "tests/support/control_world.h"

#include "control/control_internal.h"

/* ---- the clock ---- */

#define LOOKS 300 /* at the clock in one turn: only a policy that runs for long makes so many */

static void (*meanwhile)(void);
static unsigned looks;

static void in_a_long_run(void (*fn)(void))
{
	meanwhile = fn;
	looks = 0;
}

uint64_t clock_mono_ns(void)
{
	if (meanwhile && ++looks == LOOKS) {
		void (*const fn)(void) = meanwhile;

		meanwhile = NULL;
		fn();
	}
	return 1000000000000u;
}

uint64_t clock_mono_ms(void)
{
	return clock_mono_ns() / 1000000u;
}

uint64_t clock_wall_ms(void)
{
	return 1700000000000u;
}

/* ---- asking ---- */

/* For long: each of its partitions goes to the member that has least. */
#define EMPTIEST                                                                                                       \
	"return { place = function(cluster, topic, partitions)\n"                                                      \
	"  for i = 1, 100000 do end\n"                                                                                 \
	"  local owners, best = {}, nil\n"                                                                             \
	"  for _, m in ipairs(cluster:members{ placeable = true }) do\n"                                               \
	"    if not best or cluster:load(m.id) < cluster:load(best) then best = m.id end\n"                            \
	"  end\n"                                                                                                      \
	"  for _, p in ipairs(partitions) do owners[p] = best end\n"                                                   \
	"  return owners\n"                                                                                            \
	"end }"

/* One turn of the lane in which clients wait; its next deadline. */
static uint64_t requests(void)
{
	const uint64_t next = control_turn(control, CONTROL_REQUESTS, now);

	turn();
	return next;
}

static void commit_all(void)
{
	while (world.proposal_count > 0)
		commit_one();
}

/* ---- a cluster that forms ---- */

/* While some voters have a member row and others none, creates wait for the rest: two seconds from when that was first
 * seen, so that a voter that never comes costs one wait and not one for each create. */
static void test_forming_cluster_costs_one_wait(void **state)
{
	const uint64_t seen = now;
	struct answered a, b, c;

	(void)state;
	voters(3);
	begin_term();
	ask(SVC_TOPIC_CREATE, NULL, "{\"name\":\"a\"}", &a);
	assert_int_equal(requests(), seen + 2000);
	now = seen + 1500;
	ask(SVC_TOPIC_CREATE, NULL, "{\"name\":\"b\"}", &b);
	assert_int_equal(requests(), seen + 2000);
	now = seen + 1999;
	requests();
	assert_int_equal(world.proposal_count, 0);
	now = seen + 2000;
	requests();
	assert_int_equal(world.proposal_count, 2);
	commit_all();
	assert_answer(&a, 201, "");
	assert_answer(&b, 201, "");
	ask(SVC_TOPIC_CREATE, NULL, "{\"name\":\"c\"}", &c);
	requests();
	commit_all();
	assert_answer(&c, 201, "");
	assert_int_equal(owned("n1"), 9);
}

/* Nobody waits longer than for the last voter, and all share what was asked for. */
static void test_formed_cluster_ends_the_wait(void **state)
{
	struct answered a;

	(void)state;
	voters(3);
	begin_term();
	ask(SVC_TOPIC_CREATE, NULL, "{\"name\":\"a\",\"partitions\":6}", &a);
	requests();
	add_member("n2", true);
	requests();
	assert_int_equal(world.proposal_count, 0);
	add_member("n3", true);
	requests();
	commit_all();
	assert_answer(&a, 201, "");
	assert_owned(2, 2, 2);
}

/* The first create comes while a registration is in the log but not applied. The second waits only for that log's end.
 */
static void test_create_that_lacks_members_waits_for_the_log(void **state)
{
	struct answered a, b;
	struct fsm_member_counts counts;

	(void)state;
	begin_term();
	world.status.last_index = world.index + 1;
	world.version++;
	ask(SVC_TOPIC_CREATE, NULL, "{\"name\":\"a\",\"partitions\":4,\"replicas\":2}", &a);
	requests();
	assert_int_equal(world.proposal_count, 0);
	add_member("n2", true);
	requests();
	commit_all();
	assert_answer(&a, 201, "");
	assert_int_equal(fsm_get_member_counts(look(), str_of("n2"), &counts), 0);
	fsm_read_end(&reader);
	assert_int_equal(counts.leads + counts.follows, 4);

	world.status.last_index = world.index + 1;
	world.version++;
	ask(SVC_TOPIC_CREATE, NULL, "{\"name\":\"b\",\"partitions\":4,\"replicas\":4}", &b);
	requests();
	add_member("n3", true);
	world.status.last_index = world.index + 1;
	world.version++;
	requests();
	commit_all();
	assert_answer(&b, 201, "");
}

/* ---- one lock ---- */

static bool was_locked;

static void try_lock(void)
{
	was_locked = pthread_mutex_trylock(&control->shared.pending.lock) != 0;
	if (!was_locked)
		pthread_mutex_unlock(&control->shared.pending.lock);
}

/* Creates and the sweep choose owners under one lock, held while the policy thinks; and each sees what the other has
 * planned and nobody has applied yet. */
static void test_owners_are_chosen_under_one_lock(void **state)
{
	struct answered a, b;

	(void)state;
	voters(3);
	add_member("n2", true);
	add_member("n3", true);
	create("swept", 3);
	push("placement", EMPTIEST);
	begin_term();
	ask(SVC_TOPIC_CREATE, NULL, "{\"name\":\"a\"}", &a);
	in_a_long_run(try_lock);
	requests();
	assert_null(meanwhile);
	assert_true(was_locked);
	in_a_long_run(try_lock);
	pass();
	assert_null(meanwhile);
	assert_true(was_locked);
	ask(SVC_TOPIC_CREATE, NULL, "{\"name\":\"b\"}", &b);
	requests();
	assert_int_equal(world.proposal_count, 3);
	commit_all();
	assert_answer(&a, 201, "");
	assert_answer(&b, 201, "");
	assert_owned(3, 3, 3);
}

/* ---- two lanes ---- */

static struct answered created;

static void create_one(void)
{
	ask(SVC_TOPIC_CREATE, NULL, "{\"name\":\"b\"}", &created);
	requests();
	commit_all();
}

/* A create that comes in the middle of a plan has its answer before the plan goes on. */
static void test_long_plan_delays_no_create(void **state)
{
	const struct cmd_setting moves = { S("max_moves"), { .value = 8, .set = true } };
	struct fsm_member_extra x;

	(void)state;
	create("a", 3);
	begin_term();
	run(1000);
	assert_int_equal(apply_command(CMD_SETTING, &moves), 0);
	push("rebalance", "return { plan = function()\n"
	                  "  for i = 1, 100000 do end\n"
	                  "  return { { topic = 'a', partition = 0, to = 'b1' } }\n"
	                  "end }");
	add_broker("b1");
	in_a_long_run(create_one);
	run(1100);
	assert_answer(&created, 201, ""); /* nobody else gives the lane of requests a turn */
	assert_int_equal(fsm_get_member_extra(look(), S("b1"), &x), 0);
	fsm_read_end(&reader);
	assert_int_equal(x.counts.coming, 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_forming_cluster_costs_one_wait),
		TEST(test_formed_cluster_ends_the_wait),
		TEST(test_create_that_lacks_members_waits_for_the_log),
		TEST(test_owners_are_chosen_under_one_lock),
		TEST(test_long_plan_delays_no_create),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
