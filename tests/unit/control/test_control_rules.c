/* Rules hold on every path: `allowed`, failing policies, admission under parallel writes, and parameters. */
#include "tests/support/control_world.h"

#define API2 "--!veena 2\n"
#define NOT_N1 "allowed = function(_, _, _, m) return m.id ~= 'n1', 'not there' end"
#define ALL_ON(id) "local o = {} for _, p in ipairs(ps) do o[p] = '" id "' end return o"

static struct answered last;

/* Runs both lanes and the node until waiting requests have their responses. No time passes. */
static void settle(void)
{
	for (int i = 0; i < 40; i++) {
		while (control_turn(control, CONTROL_REQUESTS, now) <= now)
			turn();
		turn();
		while (world.proposal_count > 0)
			commit_one();
		while (world.read_count > 0)
			answer_read(0, world.index);
		pass();
	}
}

/* `name` is the topic or the policy kind. The partition is 1. */
static void expect(enum svc_op op, const char *name, const char *body, int status, const char *text)
{
	struct svc_request rq = request_of(op, name, body);

	rq.kind = rq.topic;
	rq.partition = 1;
	memset(&last, 0, sizeof(last));
	svc_run(world.svc[0], &rq, on_done, &last);
	settle();
	assert_holds(&last, text);
	assert_int_equal(last.status, status);
}

static void create_topic(const char *name, int status)
{
	char body[64];

	snprintf(body, sizeof(body), "{\"name\":\"%s\"}", name);
	expect(SVC_TOPIC_CREATE, NULL, body, status, "");
}

static int three_members(void **state)
{
	setup(state);
	voters(3);
	add_member("n1", true);
	add_member("n2", true);
	add_member("n3", true);
	brake("liveness", true);
	begin_term();
	return 0;
}

static void test_allowed_binds_creates_and_sweeps(void **state)
{
	(void)state;
	push("placement", "return { place = function(_, _, ps) " ALL_ON("n1") " end, " NOT_N1 " }");
	create_topic("t", 201);
	run(11000);
	assert_owned(0, 0, 0);
	expect(SVC_WHY_PARTITION, "t", NULL, 200, "\"code\":\"not_allowed\",\"reason\":\"not there\"");
}

static void test_allowed_binds_the_fallback_and_operators(void **state)
{
	char body[96];
	struct fsm_topic t;

	(void)state;
	push("placement", "return { place = function() error('x') end, " NOT_N1 " }");
	create_topic("t", 201);
	assert_int_equal(owned("n2") + owned("n3"), 3);
	expect(SVC_MOVE_SET, "t", "{\"target\":\"n1\"}", 409, "not_allowed");
	add_member("n4", true);
	expect(SVC_MOVE_SET, "t", "{\"target\":\"n4\"}", 202, "");
	expect(SVC_TOPIC_CREATE, NULL, "{\"name\":\"r\",\"replicas\":4}", 201, "");
	assert_int_equal(fsm_get_topic(look(), S("r"), &t), 0);
	snprintf(body, sizeof(body), "{\"add\":\"n1\",\"topic_id\":\"" STR_FMT "\"}", STR_ARG(fsm_topic_id(t.record)));
	fsm_read_end(&reader);
	expect(SVC_REPLICAS_SET, "r", body, 409, "not there");
	push("placement", "return { place = error, allowed = error }");
	expect(SVC_REPLICAS_SET, "r", body, 503, "policy_failed");
}

/* Reports that n1 and `other` fetch partition 1 of the topic "r". */
static void expect_fetch(const char *other, const char *text)
{
	char fields[192], body[512];
	struct fsm_topic t;

	assert_int_equal(fsm_get_topic(look(), S("r"), &t), 0);
	snprintf(fields, sizeof(fields),
	         "\"topic\":\"r\",\"topic_id\":\"" STR_FMT "\",\"partition\":1,\"leader_epoch\":1,\"leo\":0,"
	         "\"leader_leo\":0,\"high_watermark\":0",
	         STR_ARG(fsm_topic_id(t.record)));
	fsm_read_end(&reader);
	snprintf(body, sizeof(body), "{\"reports\":[{%s,\"replica\":\"n1\"},{%s,\"replica\":\"%s\"}]}", fields, fields,
	         other);
	expect(SVC_REPLICAS_FETCH, NULL, body, 200, text);
}

static void test_allowed_binds_replica_reports(void **state)
{
	(void)state;
	brake("rebalance", true);
	push("placement", "return { place = function(_, _, ps) " ALL_ON("n2") " end, " NOT_N1 " }");
	expect(SVC_TOPIC_CREATE, NULL, "{\"name\":\"r\",\"replicas\":3}", 201, "");
	expect_fetch("n3", "[{\"code\":\"not_allowed\"},{\"leader_epoch\":1");
	push("placement", "return { place = error, allowed = error }");
	expect_fetch("n3", "[{\"code\":\"policy_failed\"},{\"leader_epoch\":1");
	expect(SVC_TOPIC_ASSIGNMENT, "r", NULL, 200, "{\"id\":\"n3\"");
	assert_null(strstr(last.body, "n1"));
}

static void test_callable_allowed_is_not_ignored(void **state)
{
	(void)state;
	push("placement", API2 "return { place = function(_, _, ps) " ALL_ON(
			      "n1") " end,"
	                            "allowed = setmetatable({}, { __call = function() return false end }) }");
	create_topic("t", 201);
	assert_owned(0, 0, 0);
	expect(SVC_POLICY_LIST, NULL, NULL, 200, "callable table");
}

static void test_failing_allowed_blocks_only_its_topic(void **state)
{
	(void)state;
	push("placement",
	     "return { place = function(_, _, ps) " ALL_ON(
		 "n2") " end,"
	               "allowed = function(_, t) while t.name == 'b' do end return t.name ~= 'a' or t.x.y end }");
	create("a", 3);
	create("b", 3);
	create("c", 4);
	run(500);
	assert_owned(0, 4, 0);
	expect(SVC_WHY_PARTITION, "a", NULL, 200, "policy_failed");
	push("placement", "return { allowed = ");
	create_topic("d", 201);
	assert_owned(0, 4, 0);
}

static void test_why_has_the_reason_of_each_partition(void **state)
{
	(void)state;
	push("placement", "return { place = function() return {}, { [0] = 'other', [1] = 'waits for rack b' } end }");
	create_topic("t", 201);
	expect(SVC_WHY_PARTITION, "t", NULL, 200, "waits for rack b");
}

static void test_repeated_overruns_disable_with_backoff(void **state)
{
	(void)state;
	push("placement", "return { place = function(_, _, ps) " ALL_ON("n1") " end }");
	push("placement", "return { place = function(_, t, ps) while #t.name == 1 do end " ALL_ON("n2") " end }");
	create_topic("a", 201);
	create_topic("good1", 201);
	assert_owned(3, 3, 0);
	create_topic("b", 201);
	create_topic("c", 201);
	create_topic("d", 201);
	expect(SVC_POLICY_LIST, NULL, NULL, 200, "\"state\":\"fallback\"");
	now += 1000;
	create_topic("e", 201);
	now += 1000;
	create_topic("good2", 201);
	assert_owned(18, 3, 0);
	now += 1000;
	create_topic("good3", 201);
	assert_owned(18, 6, 0);
	expect(SVC_POLICY_LIST, NULL, NULL, 200, "\"state\":\"active\",\"fault\"");
}

static void test_failing_rebalance_and_drain_do_nothing(void **state)
{
	(void)state;
	push("placement", "return { place = function(_, _, ps) " ALL_ON("n1") " end }");
	push("rebalance", "return { plan = error }");
	push("drain", "return { finished = error }");
	add_broker("b1");
	assert_int_equal(
	    apply_command(CMD_MEMBER_DRAINING, &(struct cmd_member_draining){ .id = S("b1"), .draining = true }), 0);
	create_topic("t", 201);
	assert_int_equal(
	    apply_command(CMD_SETTING, &(struct cmd_setting){ S("max_moves"), { .value = 8, .set = true } }), 0);
	assert_int_equal(run(1000), 0);
	push("drain", "return require 'shipped.drain'");
	assert_int_equal(run(1000), 1);
	push("rebalance", "return require 'shipped.rebalance'");
	assert_int_equal(run(1000), 2);
}

static void test_admission_fails_closed_for_that_request_only(void **state)
{
	(void)state;
	push("admission", "return { admit = function() return true end }");
	push("admission", API2 "return { admit = function(_, r) print('saw ' .. r.topic)\n"
	                       "while r.topic == 'bad' do end return true end }");
	for (int i = 0; i < 5; i++)
		create_topic("bad", 503);
	create_topic("good", 201);
	expect(SVC_POLICY_LIST, NULL, NULL, 200, "\"logs\":[\"saw bad\"]");
}

/* Starts five creates of three partitions at once, and returns how many were proposed before any was applied. */
static size_t create_five(struct answered a[5])
{
	static const char *const bodies[] = { "{\"name\":\"a\"}", "{\"name\":\"b\",\"partitions\":0}",
		                              "{\"name\":\"c\"}", "{\"name\":\"d\"}", "{\"name\":\"e\"}" };

	for (int i = 0; i < 5; i++)
		ask(SVC_TOPIC_CREATE, NULL, bodies[i], &a[i]);
	for (int i = 0; i < 10; i++) {
		(void)control_turn(control, CONTROL_REQUESTS, now);
		turn();
	}
	return world.proposal_count;
}

static void test_quota_holds_under_parallel_creates(void **state)
{
	struct answered a[5];

	(void)state;
	push("admission", "return { admit = function(c, r) local n = r.after.partitions "
	                  "for t in c:topics() do n = n + t.partitions end return n <= 6 end }");
	assert_int_equal(create_five(a), 1);
	fail_one(ERR_FULL); /* a failed write frees its share */
	settle();
	for (int i = 0; i < 5; i++)
		assert_int_equal(a[i].status, i == 0 ? 503 : i < 3 ? 201 : 403);
}

static void test_rules_about_the_request_alone_do_not_serialize(void **state)
{
	struct answered a[5];

	(void)state;
	push("admission", "return { admit = function(_, r) return r.after.partitions == 3 end }");
	assert_int_equal(create_five(a), 5);
	settle();
}

#define LIMIT(params)                                                                                                  \
	"{\"source\":\"return { params = { " params " }, check_params = function(p) return p.most > 0, 'too low' end," \
	"admit = function(c, r) return r.after.partitions <= (c.params.most or 9) end }\"}"

static void test_parameters_are_validated_and_versioned(void **state)
{
	(void)state;
	expect(SVC_POLICY_SET, "admission", "{\"params\":{\"most\":2}}", 400, "no admission policy");
	expect(SVC_POLICY_PUT, "admission", LIMIT("most = 3"), 200, "");
	expect(SVC_POLICY_SET, "admission", "{\"params\":{\"mots\":2}}", 422, "no parameter 'mots'");
	expect(SVC_POLICY_SET, "admission", "{\"params\":{\"most\":2.5}}", 422, "integer");
	expect(SVC_POLICY_SET, "admission", "{\"params\":{\"most\":0}}", 422, "too low");
	expect(SVC_POLICY_SET, "admission", "{\"params\":[1]}", 400, "object");
	expect(SVC_POLICY_SET, "admission", "{\"params\":{}}", 200, "\"params\":{\"most\":3}");
	expect(SVC_POLICY_SET, "admission", "{\"params\":{\"most\":2}}", 200, "\"version\":2");
	create_topic("a", 403);
	expect(SVC_POLICY_PUT, "admission", LIMIT("most = 4"), 200, "");
	create_topic("a", 403);
	expect(SVC_POLICY_SET, "admission", "{\"params\":{\"most\":null}}", 200, "\"params\":{\"most\":4}");
	create_topic("a", 201);
	expect(SVC_POLICY_ROLLBACK, "admission", "{\"version\":2}", 200, "");
	create_topic("b", 403);
	expect(SVC_POLICY_PUT, "admission", LIMIT(""), 200, "no longer declared");
	create_topic("b", 201);
}

#define RULE_TEST(f) cmocka_unit_test_setup_teardown(f, three_members, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		RULE_TEST(test_allowed_binds_creates_and_sweeps),
		RULE_TEST(test_allowed_binds_replica_reports),
		RULE_TEST(test_callable_allowed_is_not_ignored),
		RULE_TEST(test_allowed_binds_the_fallback_and_operators),
		RULE_TEST(test_failing_allowed_blocks_only_its_topic),
		RULE_TEST(test_why_has_the_reason_of_each_partition),
		RULE_TEST(test_repeated_overruns_disable_with_backoff),
		RULE_TEST(test_failing_rebalance_and_drain_do_nothing),
		RULE_TEST(test_admission_fails_closed_for_that_request_only),
		RULE_TEST(test_quota_holds_under_parallel_creates),
		RULE_TEST(test_rules_about_the_request_alone_do_not_serialize),
		RULE_TEST(test_parameters_are_validated_and_versioned),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
