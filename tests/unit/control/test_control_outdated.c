/* Stored policies of earlier releases. Those that would mean something else today fail closed, and values stay. */
#include "control/policy/policy.h"
#include "tests/support/serving_world.h"

#define WRAPPER "--!veena 2\nreturn require 'shipped.placement'"

static bool has_fault(const char *text)
{
	static struct policy_fault_record all[POLICY_FAULTS_MAX];
	const size_t count = policy_faults_copy(all);
	for (size_t i = 0; i < count; i++) {
		if (strstr(all[i].fault.message, text))
			return true;
	}
	return false;
}

/* Stores a placement policy with the entry type of an earlier release. */
static void store_placement(uint32_t type, struct cmd_policy_push c)
{
	const struct str_pair source = { S("placement"), S(WRAPPER) };
	c.version = ++pushed;
	c.kinds = (struct str_map){ &source, 1 };
	c.author = S("ann");
	assert_int_equal(apply_command(type, &c), 0);
}

static bool places_a_topic(const char *name)
{
	const uint32_t before = owned("b1") + owned("b2") + owned("b3");
	create(name, 3);
	hear("123", 5);
	return owned("b1") + owned("b2") + owned("b3") > before;
}

static void test_judge_marks_nobody_dead_but_leaders_fail_over(void **state)
{
	(void)state;
	start(SIX, NULL);
	push("liveness", "return { judge = function(_, m) if m.silent_s > 900 then return 'dead' end end }");
	hear("23", 8);
	report(2, 0, 0, 0);
	hear("23", 60);
	assert_true(has_fault("liveness.lua:1: review and judge are gone"));
	assert_true(is_alive("b1"));
	describe();
	assert_true(seen.leader > 1);
	push("liveness", "--!veena 2\nreturn require 'shipped.liveness'");
	hear("23", 3);
	assert_false(is_alive("b1"));
}

static void test_refused_failover_elects_nobody(void **state)
{
	(void)state;
	start(SIX, NULL);
	push("failover", "return { elect = function(_, a) if a.topic:match('*') then return nil end end }");
	hear("23", 8);
	report(2, 0, 0, 0);
	hear("23", 60);
	assert_true(has_fault("failover.lua:1: match takes a Lua pattern"));
	describe();
	assert_true(seen.leader <= 1);
	push("failover", "--!veena 2\nreturn require 'shipped.failover'");
	hear("23", 3);
	describe();
	assert_true(seen.leader > 1);
}

static void test_refused_placement_has_no_fallback(void **state)
{
	(void)state;
	start(SIX, NULL);
	push("placement", "return { place = require('lib.spread').place }");
	assert_false(places_a_topic("u"));
	assert_true(has_fault(":1: the library of 0.3.0 is gone"));
	push("placement", WRAPPER);
	assert_true(places_a_topic("v"));
}

static void test_version_that_ran_on_the_old_library_is_refused(void **state)
{
	const struct str_pair engine = { S("placement"), S("0.3.0") };
	(void)state;
	start(SIX, NULL);
	store_placement(CMD_POLICY_PUSH_5, (struct cmd_policy_push){ .engines = { &engine, 1 } });
	assert_false(places_a_topic("u"));
	assert_true(has_fault("this version ran on the library of 0.3.0"));
}

/* Before pushes recorded the engine, the name of such a module was enough to choose the old library. */
static void test_module_with_an_old_name_is_refused_only_in_an_old_version(void **state)
{
	const struct str_pair module = { S("copies"), S("return {}") }, engine = { S("placement"), S("current") };
	(void)state;
	start(SIX, NULL);
	store_placement(CMD_POLICY_PUSH, (struct cmd_policy_push){ .lib = { &module, 1 } });
	assert_false(places_a_topic("u"));
	assert_true(has_fault("lib.copies:1: this module replaces a part of the library"));
	store_placement(CMD_POLICY_PUSH_5,
	                (struct cmd_policy_push){ .lib = { &module, 1 }, .engines = { &engine, 1 } });
	assert_true(places_a_topic("v"));
}

static void test_override_of_an_old_version_is_still_the_setting(void **state)
{
	const struct str_pair params = { S("placement"), S("{\"site_tag\":\"zone\"}") };
	(void)state;
	start(SIX, NULL);
	assert_true(shows(0, SVC_SETTINGS_GET, "\"site_tag\":\"rack\""));
	store_placement(CMD_POLICY_PUSH_2, (struct cmd_policy_push){ .params = { &params, 1 } });
	assert_true(places_a_topic("u"));
	assert_true(shows(0, SVC_SETTINGS_GET, "\"site_tag\":\"zone\""));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_judge_marks_nobody_dead_but_leaders_fail_over),
		TEST(test_refused_failover_elects_nobody),
		TEST(test_refused_placement_has_no_fallback),
		TEST(test_version_that_ran_on_the_old_library_is_refused),
		TEST(test_module_with_an_old_name_is_refused_only_in_an_old_version),
		TEST(test_override_of_an_old_version_is_still_the_setting),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
