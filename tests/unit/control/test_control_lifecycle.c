/* The liveness policy's say in a member's life: errors that cost one member, clean stops, and removal. */
#include "control/policy/policy.h"
#include "tests/support/serving_world.h"

#define WITH(rule) "--!veena 2\nreturn require('shipped.liveness').with{ " rule " }"
#define GRACE_FROM_LABEL                                                                                               \
	WITH("name = 'grace', overrides = function(_, member) return { dead_after_s = member.tags.grace + 0 } end")
#define REMOVES WITH("name = 'cleanup', decide_dead = function() return { remove = true, reason = 'gone' } end")

static void start_with(const char *policy)
{
	start(SIX, NULL);
	if (policy)
		push("liveness", policy);
}

static void label(int broker, const char *grace)
{
	assert_int_equal(call(broker, SVC_MEMBER_PATCH, "{'labels':{'grace':'%s'}}", grace), 200);
}

static void stop(int broker)
{
	assert_int_equal(call(broker, SVC_MEMBER_LEAVE, "{'mode':'restart'}"), 200);
}

static const char *fault(void)
{
	static struct policy_fault_record all[POLICY_FAULTS_MAX];
	return policy_faults_copy(all) > 0 ? all[0].fault.message : "";
}

static bool decisions_have(const char *text)
{
	struct svc_request rq = request_of(SVC_DECISION_LIST, NULL, "");
	rq.limit = 5;
	svc_run(world.svc[0], &rq, on_done, &last);
	return strstr(last.body, text) != NULL;
}

/* ---- Errors ---- */

static void assert_error_costs_b2_alone(const char *policy, const char *message)
{
	start_with(policy);
	label(2, "15 min");
	label(3, "900");
	hear("1", 40);
	assert_false(is_alive("b2"));
	assert_true(MEMBER_HAS(2, "the limit is 30"));
	assert_true(is_alive("b3"));
	assert_non_null(strstr(fault(), message));
}

static void test_error_of_a_rule_costs_one_member(void **state)
{
	(void)state;
	assert_error_costs_b2_alone(GRACE_FROM_LABEL, "(member b2, rule grace)");
	label(3, "901");
	hear("1", 2);
	assert_string_not_equal(fault(), "");
	label(2, "900");
	hear("1", 2);
	assert_string_equal(fault(), "");
}

static void test_endless_loop_costs_one_member(void **state)
{
	(void)state;
	assert_error_costs_b2_alone(WITH("name = 'grace', overrides = function(_, member)\n"
	                                 "  while not tonumber(member.tags.grace) do end\n"
	                                 "  return { dead_after_s = 900 }\nend"),
	                            "(member b2, rule grace)");
}

static void test_invalid_verdict_costs_one_member(void **state)
{
	(void)state;
	assert_error_costs_b2_alone(
	    WITH("name = 'grace', decide = function(_, member)\n"
	         "  return tonumber(member.tags.grace) and { dead = false } or { daed = false }\n"
	         "end"),
	    "(member b2, rule grace)");
}

/* ---- Clean stops ---- */

static void test_stopped_broker_is_dead_at_once_and_given_up_later(void **state)
{
	(void)state;
	start_with(NULL);
	stop(1);
	hear("23", 1);
	report(2, 0, 0, 0);
	hear("23", 24);
	assert_false(is_alive("b1"));
	EXPECT("2: b2 b1 *b2 *b3");
	assert_true(MEMBER_HAS(1, "\"awaits_verdict\":true"));
	hear("23", 8);
	assert_false(MEMBER_HAS(1, "awaits_verdict"));
	assert_true(MEMBER_HAS(1, "stopped for 3") && MEMBER_HAS(1, "\"liveness_rule\":\"silence\""));
}

static void test_each_stop_needs_its_own_verdict(void **state)
{
	(void)state;
	start_with(NULL);
	stop(3);
	hear("12", 33);
	restart(3, SIX);
	hear("123", 2);
	assert_false(MEMBER_HAS(3, "liveness_r") || MEMBER_HAS(3, "awaits_verdict"));
	stop(3);
	hear("12", 20);
	assert_true(MEMBER_HAS(3, "awaits_verdict"));
}

static void test_rule_decides_about_a_stopped_broker(void **state)
{
	(void)state;
	start_with(WITH("name = 'patient', decide = function(_, m) return { dead = m.silent_s > 90 } end"));
	stop(3);
	hear("12", 85);
	assert_true(MEMBER_HAS(3, "awaits_verdict"));
	hear("12", 10);
	assert_false(MEMBER_HAS(3, "awaits_verdict"));
}

static void test_brake_holds_the_verdict_on_a_stopped_broker(void **state)
{
	(void)state;
	start_with(NULL);
	brake("liveness", true);
	stop(3);
	hear("12", 40);
	assert_true(MEMBER_HAS(3, "awaits_verdict"));
	brake("liveness", false);
	hear("12", 2);
	assert_false(MEMBER_HAS(3, "awaits_verdict"));
}

/* ---- Removal ---- */

static int remove_dead(const char *id)
{
	return apply_command(CMD_MEMBER_REMOVE_DEAD, &(struct cmd_member_remove_dead){ str_of(id), .at = 1700000100 });
}

static bool exists(const char *id)
{
	struct str record;
	const int rc = fsm_get_member_record(look(), str_of(id), &record);
	fsm_read_end(&reader);
	return rc == 0;
}

/* The broker b4 has no partitions, and dies. */
static void start_with_dead_spare(void)
{
	start_with(NULL);
	add_broker("b4");
	hear("123", 35);
	assert_false(is_alive("b4"));
}

static void test_dead_member_is_removed_only_by_a_rule(void **state)
{
	(void)state;
	start_with_dead_spare();
	hear("123", 130);
	assert_true(exists("b4"));
	push("liveness", REMOVES);
	hear("123", 62);
	assert_false(exists("b4"));
	assert_true(decisions_have("\"rule\":\"cleanup\""));
}

static void test_replaced_version_removes_no_member(void **state)
{
	(void)state;
	start_with(REMOVES);
	push("liveness", WITH("name = 'keep', decide_dead = function(_, member)\n"
	                      "  return member.id == 'b4' and error('a mistyped label') or nil\nend"));
	add_broker("b4");
	hear("123", 160);
	assert_non_null(strstr(fault(), "(member b4, rule keep)"));
	assert_true(exists("b4"));
}

static void test_member_with_a_replica_is_not_removed(void **state)
{
	(void)state;
	start_with(REMOVES);
	hear("12", 100);
	assert_true(exists("b3") && decisions_have("member_holds"));
	assert_int_equal(remove_dead("b3"), FSM_MEMBER_HOLDS);
}

static void test_member_that_is_not_known_to_be_dead_is_not_removed(void **state)
{
	(void)state;
	start_with(NULL);
	assert_int_equal(remove_dead("b3"), FSM_MEMBER_ALIVE);
	stop(3);
	assert_int_equal(remove_dead("b3"), FSM_MEMBER_ALIVE);
	assert_int_equal(remove_dead("b9"), FSM_MEMBER_NOT_FOUND);
}

static void assert_spare_stays(const char *code, int refusal)
{
	push("liveness", REMOVES);
	hear("123", 62);
	assert_true(exists("b4") && decisions_have(code));
	assert_int_equal(remove_dead("b4"), refusal);
}

static void test_member_in_maintenance_is_not_removed(void **state)
{
	(void)state;
	start_with_dead_spare();
	assert_int_equal(call(0, SVC_MAINTENANCE_START, "{'members':['b4'],'for_s':100}"), 200);
	assert_spare_stays("in_maintenance", FSM_IN_MAINTENANCE);
	hear("123", 120);
	assert_false(exists("b4"));
}

static void test_no_member_is_removed_under_a_recovery_hold(void **state)
{
	(void)state;
	start_with_dead_spare();
	assert_int_equal(apply_command(CMD_RECOVERY_HOLD, &(struct cmd_recovery_hold){ 0 }), 0);
	push("liveness", REMOVES);
	hear("123", 62);
	assert_true(exists("b4"));
	assert_int_equal(remove_dead("b4"), FSM_RECOVERY_HOLD);
}

static void test_no_member_is_removed_while_records_are_lost(void **state)
{
	const struct lost_log log = { S("t"), S(ID1), 0 };
	(void)state;
	start_with_dead_spare();
	assert_int_equal(apply_command(CMD_LOGS_LOST, &(struct cmd_logs_lost){ S("b1"), { &log, 1 } }), 0);
	assert_spare_stays("records_lost", FSM_LOG_AT_RISK);
	assert_int_equal(apply_command(CMD_LOSS_ACCEPT, &log), 0);
	hear("123", 62);
	assert_false(exists("b4"));
}

static void test_server_is_not_removed(void **state)
{
	const struct member server = { .id = S("n2"), .addr = S("h:2"), .status = S("alive"), .last_heartbeat = 1 };
	(void)state;
	start_with(NULL);
	assert_int_equal(apply_command(CMD_MEMBER_JOIN, &server), 0);
	assert_int_equal(apply_command(CMD_MEMBER_DEAD, &(struct cmd_name){ S("n2") }), 0);
	assert_int_equal(remove_dead("n2"), FSM_MEMBER_IS_SERVER);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_error_of_a_rule_costs_one_member),
		TEST(test_endless_loop_costs_one_member),
		TEST(test_invalid_verdict_costs_one_member),
		TEST(test_stopped_broker_is_dead_at_once_and_given_up_later),
		TEST(test_each_stop_needs_its_own_verdict),
		TEST(test_rule_decides_about_a_stopped_broker),
		TEST(test_brake_holds_the_verdict_on_a_stopped_broker),
		TEST(test_dead_member_is_removed_only_by_a_rule),
		TEST(test_replaced_version_removes_no_member),
		TEST(test_member_with_a_replica_is_not_removed),
		TEST(test_member_that_is_not_known_to_be_dead_is_not_removed),
		TEST(test_member_in_maintenance_is_not_removed),
		TEST(test_no_member_is_removed_under_a_recovery_hold),
		TEST(test_no_member_is_removed_while_records_are_lost),
		TEST(test_server_is_not_removed),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
