/* Other clusters: what has to hold before a password is taken, who is shown what, and writes that name what they read.
 */
#include "tests/support/service_world.h"

#define SECRET "0123456789abcdef0123456789abcdef"

static struct answered a;

static struct svc_request remote_op(enum svc_op op, const char *name, const char *body)
{
	struct svc_request rq = request_of(op, NULL, body);

	rq.grant = SVC_GRANT_ADMIN;
	if (name)
		rq.remote = str_of(name);
	act_as(&rq, ROOT_USER);
	return rq;
}

static void run(struct svc_request rq, int status, const char *code)
{
	run_to_end(&rq, &a);
	assert_answer(&a, status, code);
}

static const char *create_body(const char *name, const char *url)
{
	static char body[512];

	snprintf(body, sizeof(body),
	         "{\"name\":\"%s\",\"url\":\"%s\",\"username\":\"repl\",\"password\":\"correct horse battery staple\"}",
	         name, url);
	return body;
}

static void create(const char *name)
{
	run(remote_op(SVC_REMOTE_CREATE, NULL, create_body(name, "https://eu.example.com")), 201, "");
}

static struct svc_request child_op(enum svc_op op, const char *body)
{
	struct svc_request rq = remote_op(op, NULL, body);

	rq.topic = S("p");
	if (op != SVC_CHILD_ATTACH)
		rq.child = S("stub");
	return rq;
}

#define ATTACH "{\"child\":\"stub\",\"remote\":\"eu\"}"

static struct svc_remote_rules rules;

static int setup(void **state)
{
	(void)state;
	world_open();
	add_user(CMD_USER_SEED_ROOT, ROOT_USER, NULL, NULL);
	add_user(CMD_USER_CREATE, "eyes", "observe", NULL);
	world_begin(
	    &(struct svc_shared_options){ .auth = true, .secrets = { .current = { SECRET, 32 } }, .remotes = rules });
	return 0;
}

static int setup_rules(void **state)
{
	static const char *const hosts[] = { "*.example.com", "eu.test" }, *const ports[] = { "443", "8443" };

	rules = (struct svc_remote_rules){ hosts, 2, ports, 2 };
	const int rc = setup(state);

	rules = (struct svc_remote_rules){ 0 };
	return rc;
}

/* A parent, a remote, a child on it. */
static void make_link(void)
{
	const struct topic p = { .name = S("p"), .id = S("1111111111111111"), .partitions = 3 };

	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &p), 0);
	create("eu");
	run(child_op(SVC_CHILD_ATTACH, ATTACH), 201, "");
}

/* F26, narad 24: types 33 to 37 have no older entries to fall back to. While a server does not know one, what needs it
 * is refused, naming the server, and nothing is proposed. */
static void test_held_back_types_are_refused(void **state)
{
	(void)state;
	make_link();
	const struct {
		unsigned type;
		struct svc_request rq;
	} rows[] = {
		{ CMD_REMOTE_CHILD_ATTACH, child_op(SVC_CHILD_ATTACH, "{\"child\":\"s2\",\"remote\":\"eu\"}") },
		{ CMD_REMOTE_CHILD_STATE, child_op(SVC_CHILD_PAUSE, NULL) },
		{ CMD_REMOTE_CHILD_STATE, child_op(SVC_CHILD_RESUME, NULL) },
		{ CMD_REMOTE_CHILD_STATE, child_op(SVC_CHILD_SKIP, "{\"partition\":0,\"offset\":1}") },
		{ CMD_REMOTE_CREATE, remote_op(SVC_REMOTE_CREATE, NULL, create_body("us", "https://us.example.com")) },
		{ CMD_REMOTE_CHANGE, remote_op(SVC_REMOTE_ALTER, "eu", "{\"limits\":{\"max_in_flight\":2}}") },
		{ CMD_REMOTE_CHANGE, remote_op(SVC_REMOTE_REENCRYPT, NULL, NULL) },
		{ CMD_REMOTE_DELETE, remote_op(SVC_REMOTE_DELETE, "eu", NULL) },
	};

	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		char text[64];

		world_hold_back(rows[i].type - 1);
		memset(&a, 0, sizeof(a));
		svc_run(world.svc[0], &rows[i].rq, on_done, &a);
		assert_answer(&a, 412, "held_back");
		snprintf(text, sizeof(text), "needs entry type %u (", rows[i].type);
		assert_holds(&a, text);
		assert_holds(&a, "\"members\":[\"old\"]");
		assert_int_equal(world.proposal_count, 0);
	}
}

/* A password is spread to no server that is silent or lets everybody in; stopping and deleting work all the same. */
static void test_every_server_must_be_fit(void **state)
{
	struct node_status *st = &world.status;

	(void)state;
	make_link();
	st->conf.count = 3;
	for (uint32_t i = 1; i < 3; i++) {
		st->conf.servers[i] = (struct raft_server){ .id = 7 + i, .voter = true };
		snprintf(st->conf.servers[i].name, sizeof(st->conf.servers[i].name), "n%u", i + 1);
	}
	st->servers[1] = (struct node_server_view){ .heard = true, .answers = true };
	world.version++;
	run(remote_op(SVC_REMOTE_CREATE, NULL, create_body("us", "https://us.example.com")), 412, "member_unfit");
	assert_holds(&a, "\"members\":[\"n2\",\"n3\"]");
	run(remote_op(SVC_REMOTE_ALTER, "eu", "{\"limits\":{\"max_in_flight\":2}}"), 412, "member_unfit");
	run(remote_op(SVC_REMOTE_REENCRYPT, NULL, NULL), 412, "member_unfit");
	run(child_op(SVC_CHILD_RESUME, NULL), 412, "member_unfit");
	run(child_op(SVC_CHILD_PAUSE, NULL), 200, "");
	run(child_op(SVC_CHILD_SKIP, "{\"partition\":0,\"offset\":1}"), 200, "");
	run(remote_op(SVC_REMOTE_GET, "eu", NULL), 200, "");
	assert_holds(&a,
	             "\"nodes\":[{\"node\":\"n1\",\"state\":\"ready\"},{\"node\":\"n2\",\"state\":\"node_insecure\"},"
	             "{\"node\":\"n3\",\"state\":\"unknown\"}]");
	run(remote_op(SVC_REMOTE_LIST, NULL, NULL), 200, "");
	assert_holds(&a, "\"lingering\":[],\"not_answering\":[\"n3\"]}");
	for (uint32_t i = 1; i < 3; i++)
		st->servers[i] = (struct node_server_view){ .heard = true, .answers = true, .auth = true };
	st->peer_count = 2;
	st->peers[0] = (struct raft_peer_view){ .id = 8, .match = world.index };
	st->peers[1] = (struct raft_peer_view){ .id = 9, .match = 1 };
	world.version++;
	run(remote_op(SVC_REMOTE_GET, "eu", NULL), 200, "");
	assert_holds(&a, "{\"node\":\"n2\",\"state\":\"ready\"},{\"node\":\"n3\",\"state\":\"stale\"}]");
	struct svc_request rq = remote_op(SVC_REMOTE_LIST, NULL, NULL);

	rq.no_nodes = true;
	run(rq, 200, "");
	assert_null(strstr(a.body, "\"nodes\""));
	assert_null(strstr(a.body, "not_answering"));
	rq = remote_op(SVC_REMOTE_DELETE, "eu", NULL);
	rq.force = true;
	run(rq, 204, "");
}

/* A password that others may have read is refused, and nothing else that came the same way. */
static void test_passwords_come_safely(void **state)
{
	struct svc_request rq = remote_op(SVC_REMOTE_CREATE, NULL, create_body("eu", "https://eu.example.com"));

	(void)state;
	rq.in_clear = true;
	run(rq, 412, "in_clear");
	assert_holds(&a, "--remote-hop-encrypted");
	create("eu");
	rq = remote_op(SVC_REMOTE_ALTER, "eu", "{\"password\":\"another horse battery staple\"}");
	rq.in_clear = true;
	run(rq, 412, "in_clear");
	rq = remote_op(SVC_REMOTE_ALTER, "eu", "{\"limits\":{\"max_in_flight\":2}}");
	rq.in_clear = true;
	run(rq, 200, "");
}

static void test_remotes_point_where_they_may(void **state)
{
	static const struct {
		const char *url, *why;
	} rows[] = {
		{ "https://eu.example.com", NULL },          { "https://EU.TEST:8443/x", NULL },
		{ "https://example.com", "--remote-hosts" }, { "https://badexample.com", "--remote-hosts" },
		{ "https://x.eu.test", "--remote-hosts" },   { "https://eu.example.com:444", "--remote-ports" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		char name[16];

		snprintf(name, sizeof(name), "r%zu", i);
		run(remote_op(SVC_REMOTE_CREATE, NULL, create_body(name, rows[i].url)), rows[i].why ? 400 : 201,
		    rows[i].why ? "bad_field" : "");
		if (rows[i].why)
			assert_holds(&a, rows[i].why);
	}
	run(remote_op(SVC_REMOTE_ALTER, "r0",
	              "{\"url\":\"https://elsewhere.org\",\"password\":\"correct horse battery staple\"}"),
	    400, "bad_field");
	run(remote_op(SVC_REMOTE_LIST, NULL, NULL), 200, "");
	assert_holds(&a, "{\"allowlist\":\"set\",");
}

/* Ten a minute through each server; what is refused for another reason does not count. */
static void test_writes_keep_a_pace(void **state)
{
	char name[16];
	struct svc_request rq;

	(void)state;
	for (int i = 0; i < 10; i++) {
		snprintf(name, sizeof(name), "r%d", i);
		create(name);
		run(remote_op(SVC_REMOTE_CREATE, NULL, create_body(name, "https://eu.example.com")), 409,
		    "remote_exists");
	}
	rq = remote_op(SVC_REMOTE_DELETE, "r1", NULL);
	run(rq, 429, "throttled");
	assert_in_range(a.retry_after_s, 50, 60);
	rq.dry_run = true;
	run(rq, 200, "");
	assert_holds(
	    &a, "{\"dry_run\":true,\"would\":true,\"intents\":[{\"op\":\"delete\",\"remote\":\"r1\",\"links\":[]}]");
	rq.dry_run = false;
	snprintf(rq.origin, sizeof(rq.origin), "n2");
	run(rq, 204, "");
}

/* A change names what it was made for: the record, not who uses it. */
static void test_changes_name_what_they_read(void **state)
{
	struct svc_request rq = remote_op(SVC_REMOTE_ALTER, "eu", "{\"limits\":{\"max_in_flight\":2}}");
	char read[SVC_ETAG_SIZE];

	(void)state;
	create("eu");
	run(remote_op(SVC_REMOTE_GET, "eu", NULL), 200, "");
	snprintf(read, sizeof(read), "%s", a.etag);
	const struct topic p = { .name = S("p"), .id = S("1111111111111111"), .partitions = 3 };

	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &p), 0);
	run(child_op(SVC_CHILD_ATTACH, ATTACH), 201, "");
	rq.if_match = str_of(read);
	run(rq, 200, "");
	char now[SVC_ETAG_SIZE];

	snprintf(now, sizeof(now), "%s", a.etag);
	run(rq, 412, "changed");
	rq.if_match = str_of(now);
	run(rq, 200, "");
	rq = remote_op(SVC_REMOTE_DELETE, "eu", NULL);
	rq.if_match = str_of(now);
	run(rq, 412, "changed");
}

/* Who made a link and who paused it is for admins: in one topic, in lists, and to watchers nobody is told. */
static void test_names_are_the_admins(void **state)
{
	static const char *const users[] = { ROOT_USER, "eyes" };

	(void)state;
	make_link();
	run(child_op(SVC_CHILD_PAUSE, "{\"reason\":\"maintenance\"}"), 200, "");
	assert_holds(&a, "\"paused_by\":\"admin\"");
	for (size_t i = 0; i < 2; i++) {
		for (int list = 0; list < 2; list++) {
			struct svc_request rq = request_of(list ? SVC_TOPIC_LIST : SVC_TOPIC_GET, "stub", NULL);

			rq.grant = list ? SVC_GRANT_ANY : SVC_GRANT_READ;
			act_as(&rq, users[i]);
			run(rq, 200, "");
			assert_holds(&a, "\"paused\":true,\"pause_reason\":\"maintenance\"");
			assert_int_equal(strstr(a.body, "\"paused_by\":\"admin\"") != NULL, i == 0);
			assert_int_equal(strstr(a.body, "\"created_by\":\"admin\"") != NULL, i == 0);
			assert_holds(&a, "\"replicas\":1");
		}
	}
	struct fsm_change_pos pos = { 0 };
	struct fsm_change c;

	assert_int_equal(fsm_changes_seek(world.fsm, world.index - 1, &pos), 0);
	assert_int_equal(fsm_changes_next(world.fsm, &pos, &c), 0);
	assert_text_holds(c.record, "\"paused\":true");
	assert_null(memmem(c.record.p, c.record.len, "_by", 3));
	fsm_changes_leave(&pos);
}

/* What a change answers is what it planned: the stub as a GET shows it from then on, with its tag. */
static void test_answers_are_what_is_left(void **state)
{
	static const struct {
		enum svc_op op;
		const char *body, *holds;
	} steps[] = {
		{ SVC_CHILD_PAUSE, "{\"reason\":\"maintenance\"}", "\"paused_by\":\"admin\"" },
		{ SVC_CHILD_SKIP, "{\"partition\":1,\"offset\":7}", "\"skip\":{\"1\":[7]}" },
		{ SVC_CHILD_SKIP, "{\"partition\":1,\"offset\":3}", "\"skip\":{\"1\":[3,7]}" },
		{ SVC_CHILD_RESUME, NULL, "\"labels\":{\"of\":\"stub\"}" },
	};

	(void)state;
	make_link();
	struct svc_request label = request_of(SVC_TOPIC_ALTER, "stub", "{\"labels\":{\"of\":\"stub\"}}");

	act_as(&label, ROOT_USER);
	run(label, 200, "");
	for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
		char tag[SVC_ETAG_SIZE];

		run(child_op(steps[i].op, steps[i].body), 200, "");
		assert_holds(&a, steps[i].holds);
		snprintf(tag, sizeof(tag), "%s", a.etag);
		struct svc_request rq = request_of(SVC_TOPIC_GET, "stub", NULL);

		act_as(&rq, ROOT_USER);
		run(rq, 200, "");
		assert_string_equal(a.etag, tag);
	}
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)
	const struct CMUnitTest tests[] = {
		TEST(test_held_back_types_are_refused),
		TEST(test_every_server_must_be_fit),
		TEST(test_passwords_come_safely),
		cmocka_unit_test_setup_teardown(test_remotes_point_where_they_may, setup_rules, world_teardown),
		TEST(test_writes_keep_a_pace),
		TEST(test_changes_name_what_they_read),
		TEST(test_names_are_the_admins),
		TEST(test_answers_are_what_is_left),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
