/* When the leader's passes run, and what becomes of them beside others' writes. */
#include "tests/support/control_world.h"

#include "base/clock.h"
#include "control/control_internal.h"

/* ---- what is planned ---- */

/* A lane's view keeps what it was shown of plans, whatever the other lane makes of them. */
static void test_shown_plans_outlive_the_plan(void **state)
{
	(void)state;
	struct lane *shown = &control->passes.lane, *other = &control->requests.lane;
	const struct str n1 = S("n1");
	const struct place_result a = { .owners = &(struct str_list){ &n1, 1 }, .placed = 1 };

	begin_term();
	assert_true(lane_open_view(shown, now) && lane_open_view(other, now));
	pending_begin(shown, now);
	pending_end(shown, S("t"), 1, &a, now);
	pending_begin(shown, now);
	pending_end(shown, S("t"), 0, NULL, now);
	pending_begin(other, now + 60000);
	pending_end(other, S("t"), 0, NULL, now);
	assert_int_equal(other->lv.view.pending_count, 0);
	assert_int_equal(shown->lv.view.pending_count, 1);
	assert_true(str_is(shown->lv.view.pending->member, "n1"));
	lane_close_view(shown);
	lane_close_view(other);
}

/* ---- arrivals ---- */

/* narad 51: six partitions wait for a cluster that starts cold; once the last voter is there they are spread at once,
 * two for each, without waiting for the next regular pass. */
static void test_cold_start_spreads(void **state)
{
	(void)state;
	voters(3);
	remove_member("n1");
	create("t", 6);
	begin_term();
	assert_int_equal(run(500), 0);
	assert_int_equal(apply_command(CMD_MEMBER_READMIT, &(struct cmd_member_at){ S("n1"), 0 }), 0);
	add_member("n1", true);
	assert_int_equal(run(500), 0);
	add_member("n2", true);
	assert_int_equal(run(500), 0);
	add_member("n3", true);
	assert_int_equal(run(100), 1);
	assert_owned(2, 2, 2);
}

/* narad 50, 52: with a voter missing the first arrival waits a second for others, the next one starts that second
 * again, and both share what there is in one pass. Nothing runs where nothing changed: heartbeats are no change. */
static void test_arrivals_share(void **state)
{
	(void)state;
	voters(3);
	remove_member("n1");
	create("t", 6);
	begin_term();
	assert_int_equal(run(500), 0);
	assert_int_equal(apply_command(CMD_MEMBER_READMIT, &(struct cmd_member_at){ S("n1"), 0 }), 0);
	add_member("n1", true);
	assert_int_equal(run(800), 0);
	add_member("n2", true);
	assert_int_equal(run(900), 0); /* 1.7 s after the first */
	assert_int_equal(run(300), 1);
	assert_owned(3, 3, 0);
	for (int i = 0; i < 4; i++) {
		assert_int_equal(
		    apply_command(CMD_MEMBER_HEARTBEAT, &(struct cmd_member_at){ S("n1"), 1700000100 + i }), 0);
		assert_int_equal(run(1000), 0);
	}
}

/* What waits because there is nobody to own it is placed within a second of the first who may. */
static void test_first_member_owns_what_waited(void **state)
{
	(void)state;
	remove_member("n1");
	create("t", 3);
	begin_term();
	assert_int_equal(run(3000), 0);
	add_broker("b1");
	assert_int_equal(run(1100), 1);
	assert_int_equal(owned("b1"), 3);
}

static void test_large_topic_is_swept_in_parts(void **state)
{
	(void)state;
	add_broker("b1");
	create("t", 1000);
	begin_term();
	assert_int_equal(run(1500), 4);
	assert_int_equal(owned("n1"), 500);
	assert_int_equal(owned("b1"), 500);
}

/* ---- office ---- */

/* Nothing more is proposed once office is lost, whatever there is to do; the next term does it. */
static void test_lost_office_ends_passes(void **state)
{
	(void)state;
	add_broker("b1");
	begin_term();
	run(2000);
	on_office(on_office_arg, 0);
	create("t", 3);
	assert_int_equal(run(60000), 0);
	begin_term();
	assert_int_equal(run(100), 1);
	assert_int_equal(owned("n1") + owned("b1"), 3);
}

/* An idle lane sleeps until its one-second timer, and asks to be woken by the next entry. */
static void test_members_are_watched(void **state)
{
	(void)state;
	begin_term();
	run(2000);
	assert_int_equal(control_turn(control, CONTROL_PASSES, now), now + 1000);
	assert_int_equal(control_turn(control, CONTROL_FAILOVER, now), now + 1000);
	assert_int_equal(control->passes.lane.watcher.want, world.index + 1);
	assert_int_equal(control->failover.lane.watcher.want, world.index + 1);
	/* It also sleeps while a proposal is outstanding past the timer. */
	create("t", 3);
	for (int i = 0; i < 5; i++, now += 1500)
		assert_true(control_turn(control, CONTROL_PASSES, now) > now);
	assert_int_equal(world.proposal_count, 1);
}

/* ---- owners ---- */

/* narad 42: a pass that planned on a state that is past replaces no owner, and the rest is placed by the next one. */
static void test_late_pass_replaces_nobody(void **state)
{
	const struct cmd_partition_place other = { S("t"), 1, S("other"), S(ID1) };
	struct fsm_topic t;
	struct fsm_owner o;

	(void)state;
	create("t", 3);
	begin_term();
	pass();
	assert_int_equal(world.proposal_count, 1);
	assert_int_equal(apply_command(CMD_PARTITION_PLACE, &other), 0);
	run(5000);
	assert_int_equal(fsm_get_topic(look(), S("t"), &t), 0);
	for (uint32_t i = 0; i < 3; i++) {
		fsm_topic_owner(&t, i, &o);
		assert_true(str_is(o.owner, i == 1 ? "other" : "n1"));
	}
	fsm_read_end(&reader);
}

/* narad 49: rows of partitions that are none go in one pass of a leader whose state covers its term; while a server
 * does not know the entry that takes them they stay, and go once it does. */
static void test_orphans_are_pruned(void **state)
{
	const struct assignment rows[] = { { S("gone"), 0, S("n1"), { "", 0 } },
		                           { S("t"), 9, S("n1"), { "", 0 } },
		                           { S("t"), 0, S("n1"), { "", 0 } } };

	(void)state;
	create("t", 1);
	for (size_t i = 0; i < 3; i++)
		assert_int_equal(apply_command(CMD_PARTITION_ASSIGN, &rows[i]), 0);
	assert_int_equal(owned("n1"), 3);
	world_hold_back(CMD_PARTITION_PRUNE - 1);
	begin_term();
	world.status.term_start = world.index + 1; /* not applied yet: nothing is proven */
	assert_int_equal(run(1000), 0);
	assert_int_equal(world.held_back_said, 0);
	world.status.term_start = world.index;
	assert_int_equal(run(1000), 0);
	assert_int_equal(world.held_back_said, 1);
	world.status.blocker_count = 0;
	world.version++;
	assert_int_equal(run(61000), 2);
	assert_int_equal(owned("n1"), 1); /* the one that is a partition's */
	assert_int_equal(run(61000), 0);
}

/* A leader may be looked at before its start is reconciled: then they go soon after, not a round later. */
static void test_pruning_is_put_off(void **state)
{
	const struct assignment row = { S("gone"), 0, S("n1"), { "", 0 } };

	(void)state;
	assert_int_equal(apply_command(CMD_PARTITION_ASSIGN, &row), 0);
	begin_term();
	world.reconciled = false;
	assert_int_equal(run(1000), 0);
	world.reconciled = true;
	assert_int_equal(run(1000), 1);
	assert_int_equal(owned("n1"), 0);
}

/* max_moves counts from the moment it is set: with 0 nothing moves, with 3 three at a time do. */
static void test_max_moves_at_run_time(void **state)
{
	struct cmd_setting c = { S("max_moves"), { .set = true } };
	struct fsm_member_extra x = { 0 };

	(void)state;
	create("t", 12);
	begin_term();
	run(1000);
	assert_int_equal(apply_command(CMD_SETTING, &c), 0);
	add_broker("b1");
	assert_int_equal(run(12000), 0);
	c.value.value = 3;
	assert_int_equal(apply_command(CMD_SETTING, &c), 0);
	run(11000);
	assert_int_equal(fsm_get_member_extra(look(), S("b1"), &x), 0);
	fsm_read_end(&reader);
	assert_int_equal(x.counts.coming, 3);
}

/* As many partitions as `least` and the words `go` that it finds go to b1. */
#define GO(least)                                                                                                      \
	"return { plan = function(cluster)\n"                                                                          \
	"  local b1, wanted, plan = cluster:member('b1'), " least ", {}\n"                                             \
	"  for _, words in ipairs{ cluster:topic('t').labels, b1.labels, b1.tags } do\n"                               \
	"    wanted = wanted + (words.go and 1 or 0)\n"                                                                \
	"  end\n"                                                                                                      \
	"  for p = #cluster:moves(), wanted - 1 do plan[#plan + 1] = { topic = 't', partition = p, to = 'b1' } end\n"  \
	"  return plan\n"                                                                                              \
	"end }"

static void assert_starts_a_pass(enum command_type type, const void *change, uint32_t coming)
{
	struct fsm_member_extra x;

	assert_int_equal(apply_command(type, change), 0);
	run(300);
	assert_int_equal(fsm_get_member_extra(look(), S("b1"), &x), 0);
	fsm_read_end(&reader);
	assert_int_equal(x.counts.coming, coming);
}

/* Whatever policies go by starts a pass when it changes, long before the next regular one: a setting, labels and tags,
 * and a policy itself. */
static void test_changes_start_a_pass(void **state)
{
	const struct str_pair go = { S("go"), S("yes") }, text = { S("rebalance"), S(GO("2")) };
	const struct cmd_member_register tagged = { .id = S("b1"),
		                                    .addr = S("h:1"),
		                                    .tags = { &go, 1 },
		                                    .store_id = S(""),
		                                    .session = S("0123456789abcdef"),
		                                    .at = 1700000000 };

	(void)state;
	create("t", 5);
	begin_term();
	run(1000);
	push("rebalance", GO("1"));
	add_broker("b1");
	run(9500); /* the next regular pass is 9.5 s away */
	assert_starts_a_pass(CMD_SETTING, &(struct cmd_setting){ S("max_moves"), { .value = 8, .set = true } }, 1);
	assert_starts_a_pass(CMD_TOPIC_LABELS, &(struct cmd_topic_labels){ S("t"), S(ID1), { &go, 1 } }, 2);
	assert_starts_a_pass(CMD_MEMBER_LABELS, &(struct cmd_member_labels){ S("b1"), { &go, 1 } }, 3);
	assert_starts_a_pass(CMD_MEMBER_REGISTER, &tagged, 4);
	assert_starts_a_pass(CMD_POLICY_PUSH,
	                     &(struct cmd_policy_push){ .version = 2, .kinds = { &text, 1 }, .author = S("ann") }, 5);
}

static void test_plans_do_not_wait_for_what_cannot_be_placed(void **state)
{
	(void)state;
	create("t", 5);
	begin_term();
	run(1000);
	assert_int_equal(apply_command(CMD_SETTING, &(struct cmd_setting){ S("max_moves"), { .set = true } }), 0);
	const struct str_pair texts[] = { { S("placement"), S("return { place = function() return {} end }") },
		                          { S("rebalance"), S(GO("cluster:setting('max_moves')")) } };

	assert_int_equal(
	    apply_command(CMD_POLICY_PUSH,
	                  &(struct cmd_policy_push){ .version = 1, .kinds = { texts, 2 }, .author = S("ann") }),
	    0);
	create("u", 1);
	add_broker("b1");
	run(3000);
	for (uint32_t slots = 1; slots <= 4; slots++)
		assert_starts_a_pass(CMD_SETTING,
		                     &(struct cmd_setting){ S("max_moves"), { .value = slots, .set = true } }, slots);
}

#define PLAN_WITH(goals)                                                                                               \
	"return { plan = function(cluster)\n"                                                                          \
	"  local p = #cluster:moves()\n"                                                                               \
	"  cluster:outcome{ only_evens_counts = (" goals ")[p + 1] == 'replicas' }\n"                                  \
	"  return { p < cluster:setting('max_moves') and\n"                                                            \
	"    { topic = 't', partition = p, to = 'b1', goal = (" goals ")[p + 1] } or nil }\n"                          \
	"end }"

/* Offers one more slot during a burst of creates, a second before the next plan of the burst is due. */
static void assert_plans_in_burst(uint32_t slots, bool at_once)
{
	struct fsm_member_extra x;

	atomic_store(&control->shared.pending.burst_ends_ms, now + 60000);
	control->passes.planned_ms = now - 9000;
	assert_starts_a_pass(CMD_SETTING, &(struct cmd_setting){ S("max_moves"), { .value = slots, .set = true } },
	                     at_once ? slots : slots - 1);
	run(1500);
	assert_int_equal(fsm_get_member_extra(look(), S("b1"), &x), 0);
	fsm_read_end(&reader);
	assert_int_equal(x.counts.coming, slots);
}

static void test_only_the_balancing_of_counts_yields_to_creates(void **state)
{
	(void)state;
	create("t", 5);
	begin_term();
	run(1000);
	assert_int_equal(
	    apply_command(CMD_SETTING, &(struct cmd_setting){ S("max_moves"), { .value = 1, .set = true } }), 0);
	push("rebalance", PLAN_WITH("{ 'replicas', 'repair', 'replicas', 'repair' }"));
	add_broker("b1");
	run(3000);
	assert_plans_in_burst(2, false);
	assert_plans_in_burst(3, true);
	assert_plans_in_burst(4, true); /* The repair is still in flight. */
}

static void test_a_burst_lasts_in_proportion_to_its_partitions(void **state)
{
	(void)state;
	struct lane *lane = &control->requests.lane;
	const struct str n1 = S("n1");
	const struct place_result one = { .owners = &(struct str_list){ &n1, 1 }, .placed = 1 };

	begin_term();
	assert_true(lane_open_view(lane, now));
	const uint64_t began_ms = clock_mono_ms();

	for (uint64_t count = 1; count <= 200; count++) {
		const uint64_t length_ms = count < 100 ? 10 * count : 1000;

		pending_begin(lane, now);
		pending_end(lane, S("t"), 1, &one, now);
		assert_in_range(atomic_load(&control->shared.pending.burst_ends_ms), began_ms + length_ms,
		                clock_mono_ms() + length_ms);
	}
	lane_close_view(lane);
}

static void test_a_plan_that_waited_for_a_sweep_does_not_yield_to_creates(void **state)
{
	(void)state;
	struct fsm_member_extra x;

	create("t", 5);
	begin_term();
	run(1000);
	push("rebalance", PLAN_WITH("{ 'repair' }"));
	add_broker("b1");
	run(3000);
	control->passes.next_plan_ms = now;
	control->passes.next_sweep_ms = now + 1000;
	create("u", 1);
	assert_int_equal(
	    apply_command(CMD_SETTING, &(struct cmd_setting){ S("max_moves"), { .value = 1, .set = true } }), 0);
	control->passes.only_evens_counts = false; /* as after a member's change */
	for (int i = 0; i < 60; i++) {
		atomic_store(&control->shared.pending.burst_ends_ms, now + 1000);
		run(50);
	}
	assert_int_equal(fsm_get_member_extra(look(), S("b1"), &x), 0);
	fsm_read_end(&reader);
	assert_int_equal(x.counts.coming, 1);
}

/* ---- who is dead ---- */

static bool proposes(enum command_type type)
{
	const struct slab *entry = world.proposals[0].entry;
	struct entry_view view;
	struct entry_command c;
	const uint8_t *at = NULL;

	assert_int_equal(entry_decode(entry->data, entry->len, &view, NULL), 0);
	while (entry_next(&view, &at, &c)) {
		if (c.type == type)
			return true;
	}
	return false;
}

/* narad 46, 47, 81: a member is called dead after this leader has heard nothing of it for the whole time, whatever its
 * stamp says; the mark names the heartbeat it was judged by, so that one that is committed first keeps it alive. */
static void test_dead_mark_names_its_heartbeat(void **state)
{
	(void)state;
	add_broker("b1");
	begin_term();
	run(29000);
	assert_int_equal(world.proposal_count, 0);
	for (int round = 0; round < 2; round++) {
		const struct cmd_member_at beat = { S("b1"), 1700000001 };
		struct str record;

		for (int i = 0; i < 1000 && world.proposal_count == 0; i++) {
			now += 100;
			pass();
		}
		assert_int_equal(world.proposal_count, 1);
		assert_true(proposes(CMD_MEMBER_DEAD_IF));
		if (round == 0)
			assert_int_equal(apply_command(CMD_MEMBER_HEARTBEAT, &beat), 0);
		commit_one();
		assert_int_equal(fsm_get_member_record(look(), S("b1"), &record), 0);
		assert_text_holds(record, round == 0 ? "\"status\":\"alive\"" : "\"status\":\"dead\"");
		fsm_read_end(&reader);
	}
}

/* Whatever took a server out of the configuration: what it held gets others at once, and a broker does not need one. */
static void test_who_left_the_configuration_is_dead(void **state)
{
	(void)state;
	voters(2);
	add_member("n1", true);
	add_member("n2", true);
	add_broker("b1");
	begin_term();
	run(2000);
	assert_true(is_alive("n2"));
	voters(1);
	run(2000);
	assert_false(is_alive("n2"));
	assert_true(is_alive("n1") && is_alive("b1"));
}

static bool refusal_said;

static void note_refusal(void *arg, enum log_level level, const char *line)
{
	(void)arg;
	(void)level;
	refusal_said = refusal_said || strstr(line, "dead.refused voters=3 code=no_healthy_majority");
}

/* narad 80: of five voters two that fall silent are dead; with a third one none of the three is, since too few would be
 * left, and others are all the same. */
static void test_silent_voters_keep_a_quorum(void **state)
{
	(void)state;
	refusal_said = false;
	log_set_sink(note_refusal, NULL);
	for (int silent = 2; silent <= 3; silent++) {
		voters(5);
		for (int i = 0; i < 5; i++)
			add_member((const char[]){ 'n', (char)('1' + i), '\0' }, true);
		add_broker("b1");
		begin_term();
		for (int s = 0; s < 35; s++) {
			for (int i = 0; i < 5 - silent; i++) {
				const char id[] = { 'n', (char)('1' + i), '\0' };
				const struct cmd_member_at beat = { str_of(id), 1700001000 + s };

				assert_int_equal(apply_command(CMD_MEMBER_HEARTBEAT, &beat), 0);
			}
			run(1000);
		}
		assert_true(is_alive("n1") && is_alive("n2"));
		assert_int_equal(is_alive("n3"), true);
		assert_int_equal(is_alive("n4"), silent == 3);
		assert_int_equal(is_alive("n5"), silent == 3);
		assert_false(is_alive("b1"));
		assert_int_equal(refusal_said, silent == 3);
	}
	log_set_sink(NULL, NULL);
}

/* A shorter silence is asked for: nobody is dead who has not yet heard of it with the answer to a heartbeat. */
static void test_a_shorter_silence_is_told_first(void **state)
{
	const struct cmd_setting c = { S("dead_after_s"), { .set = true, .value = 3 } };
	struct cmd_member_at beat = { S("b1"), 1700001000 };

	(void)state;
	add_broker("b1");
	begin_term();
	run(1000);
	assert_int_equal(apply_command(CMD_SETTING, &c), 0);
	run(4900);
	assert_true(is_alive("b1"));
	for (int i = 0; i < 10; i++) {
		assert_int_equal(apply_command(CMD_MEMBER_HEARTBEAT, &beat), 0);
		beat.at++;
		run(1000);
		assert_true(is_alive("b1"));
	}
	run(5000);
	assert_false(is_alive("b1"));
}

/* ---- brakes ---- */

static bool is_member(const char *id)
{
	struct str record;
	const bool is = fsm_get_member_record(look(), str_of(id), &record) == 0;

	fsm_read_end(&reader);
	return is;
}

/* A paused kind does nothing, whatever comes; it goes on at once where it stands. */
static void test_paused_kinds_wait(void **state)
{
	const struct cmd_member_draining leaves = { S("b2"), true };

	(void)state;
	create("t", 3);
	add_member("b1", true);
	brake("placement", true);
	brake("liveness", true);
	brake("drain", true);
	add_broker("b2");
	assert_int_equal(apply_command(CMD_MEMBER_DRAINING, &leaves), 0);
	begin_term();
	assert_int_equal(run(2000), 2); /* These only record why the drain waits. */
	assert_int_equal(run(60000), 0);
	assert_true(is_alive("b1"));
	brake("liveness", false);
	run(6000);
	assert_false(is_alive("b1"));
	assert_int_equal(owned("n1"), 0);
	brake("placement", false);
	assert_int_equal(run(1100), 1);
	assert_int_equal(owned("n1"), 3);
	assert_true(is_member("b2"));
	brake("drain", false);
	assert_int_equal(run(1100), 1);
	assert_false(is_member("b2"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_shown_plans_outlive_the_plan),
		TEST(test_cold_start_spreads),
		TEST(test_arrivals_share),
		TEST(test_first_member_owns_what_waited),
		TEST(test_large_topic_is_swept_in_parts),
		TEST(test_lost_office_ends_passes),
		TEST(test_members_are_watched),
		TEST(test_late_pass_replaces_nobody),
		TEST(test_orphans_are_pruned),
		TEST(test_pruning_is_put_off),
		TEST(test_max_moves_at_run_time),
		TEST(test_changes_start_a_pass),
		TEST(test_plans_do_not_wait_for_what_cannot_be_placed),
		TEST(test_only_the_balancing_of_counts_yields_to_creates),
		TEST(test_a_burst_lasts_in_proportion_to_its_partitions),
		TEST(test_a_plan_that_waited_for_a_sweep_does_not_yield_to_creates),
		TEST(test_dead_mark_names_its_heartbeat),
		TEST(test_who_left_the_configuration_is_dead),
		TEST(test_silent_voters_keep_a_quorum),
		TEST(test_a_shorter_silence_is_told_first),
		TEST(test_paused_kinds_wait),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
