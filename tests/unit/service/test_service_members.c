/* Members: who may act as which, what stands against leaving, and when a server may be forgotten. */
#include "tests/support/service_world.h"

static struct answered a;

static struct svc_request member_op(enum svc_op op, enum svc_grant grant, const char *id, const char *body)
{
	struct svc_request rq = request_of(op, NULL, body);

	rq.grant = grant;
	rq.member_id = str_of(id ? id : "");
	return rq;
}

static void run_as(const char *who, struct svc_request rq)
{
	act_as(&rq, who);
	run_to_end(&rq, &a);
}

/* ---- rights ---- */

/* The grant `member` is for the ids that match: register, heartbeat and leave as those, and read all but users; the
 * rest is an admin's. `observe` only reads. */
static void test_grants_of_members(void **state)
{
	static const char *const body = "{\"id\":\"b1\",\"addr\":\"h:1\"}", *const other =
										"{\"id\":\"c1\",\"addr\":\"h:1\"}";
	char session[64] = "b1:";

	(void)state;
	add_user(CMD_USER_CREATE, "broker", "member", "b*");
	add_user(CMD_USER_CREATE, "eyes", "observe", NULL);
	add_user(CMD_USER_CREATE, "nobody", "produce", "b*");
	for (size_t i = 0; i < 3; i++) {
		static const char *const who[] = { "broker", "eyes", "nobody" };

		run_as(who[i], member_op(SVC_MEMBER_REGISTER, SVC_GRANT_MEMBER, NULL, other));
		assert_answer(&a, 403, "forbidden");
		run_as(who[i], member_op(SVC_MEMBER_LIST, SVC_GRANT_OBSERVE, NULL, NULL));
		assert_int_equal(a.status, i < 2 ? 200 : 403);
		run_as(who[i], member_op(SVC_MEMBER_GET, SVC_GRANT_OBSERVE, "n1", NULL));
		assert_int_equal(a.status, i < 2 ? 200 : 403);
	}
	run_as("broker", member_op(SVC_MEMBER_REGISTER, SVC_GRANT_MEMBER, NULL, body));
	assert_answer(&a, 201, "");
	snprintf(session + 3, sizeof(session) - 3, "%.16s", strstr(a.body, "\"session\":\"") + 11);
	struct svc_request beat = member_op(SVC_MEMBER_HEARTBEAT, SVC_GRANT_MEMBER, "b1", NULL);

	beat.session = str_of(session);
	run_as("broker", beat);
	assert_answer(&a, 200, "");
	run_as("eyes", beat);
	assert_answer(&a, 403, "forbidden");
	beat.member_id = S("c1");
	run_as("broker", beat);
	assert_answer(&a, 403, "forbidden"); /* whether there is one is not said */
	static const struct {
		enum svc_op op;
		const char *body;
	} admins[] = { { SVC_MEMBER_PATCH, "{\"placeable\":false}" },
		       { SVC_MEMBER_DECOMMISSION, NULL },
		       { SVC_MEMBER_RECOMMISSION, NULL },
		       { SVC_MEMBER_LOST, "{\"accept_data_loss\":true}" } };

	for (size_t i = 0; i < sizeof(admins) / sizeof(admins[0]); i++) {
		run_as("broker", member_op(admins[i].op, SVC_GRANT_ADMIN, "b1", admins[i].body));
		assert_answer(&a, 403, "forbidden");
	}
	run_as(ROOT_USER, member_op(SVC_MEMBER_PATCH, SVC_GRANT_ADMIN, "b1", admins[0].body));
	assert_answer(&a, 200, "");
}

/* A heartbeat that was checked before a newer process registered is refused by the log itself. */
static void test_session_that_is_replaced_meanwhile(void **state)
{
	struct svc_request beat = member_op(SVC_MEMBER_HEARTBEAT, SVC_GRANT_ANY, "b1", NULL);
	const struct cmd_member_register newer = {
		.id = S("b1"), .addr = S("h:2"), .session = S("2222222222222222"), .at = 1
	};
	char session[64] = "b1:";

	(void)state;
	ask(SVC_MEMBER_REGISTER, NULL, "{\"id\":\"b1\",\"addr\":\"h:1\"}", &a);
	commit_one();
	snprintf(session + 3, sizeof(session) - 3, "%.16s", strstr(a.body, "\"session\":\"") + 11);
	beat.session = str_of(session);
	memset(&a, 0, sizeof(a));
	svc_run(world.svc[0], &beat, on_done, &a);
	assert_int_equal(world.proposal_count, 1);
	assert_int_equal(apply_command(CMD_MEMBER_REGISTER, &newer), 0);
	commit_one();
	answer_read(0, world.index);
	assert_answer(&a, 409, "session_replaced");
}

/* The first response is lost. A replay must not let the broker serve from a state before the last step. */
static void test_keyed_registration_takes_steps(void **state)
{
	struct svc_request rq = request_of(SVC_MEMBER_REGISTER, NULL, "{\"id\":\"b1\",\"addr\":\"h:1\"}");
	char text[64];

	(void)state;
	run_to_end(&rq, &a);
	ask(SVC_TOPIC_CREATE, NULL, "{\"name\":\"t\",\"partitions\":100}", &a);
	place_with(SVC_PLACE_DONE, (const char *const[]){ "b1" }, 1);
	commit_one();
	assert_answer(&a, 201, "");

	rq.idem_key = S("k");
	svc_run(world.svc[0], &rq, on_done, &a);
	assert_int_equal(apply_entry(world.proposals[0].entry, NULL), 0);
	snprintf(text, sizeof(text), "\"registration\":%d,", (int)world.index);
	fail_one(ERR_CLOSED);
	run_to_end(&rq, &a);
	assert_answer(&a, 409, "idempotency_in_progress");

	assert_int_equal(apply_command(CMD_MEMBER_STEP, &(struct cmd_member_step){ S("b1"), 1000 }), 0);
	run_to_end(&rq, &a);
	assert_answer(&a, 201, "");
	assert_holds(&a, text);
	snprintf(text, sizeof(text), "\"index\":%d,\"revoked_index\"", (int)world.index);
	assert_holds(&a, text);
	assert_holds(&a, "\"lease_ms\":0");
}

/* An operator's change names the member it read: what others do to it meanwhile, partitions and heartbeats, is no
 * reason to refuse it. */
static void test_patch_names_what_it_read(void **state)
{
	struct svc_request rq = member_op(SVC_MEMBER_PATCH, SVC_GRANT_ANY, "n1", "{\"labels\":{\"a\":\"1\"}}");
	const struct cmd_member_at beat = { S("n1"), 1700000100 };
	char tag[SVC_ETAG_SIZE];

	(void)state;
	run_as("anonymous", member_op(SVC_MEMBER_GET, SVC_GRANT_ANY, "n1", NULL));
	snprintf(tag, sizeof(tag), "%s", a.etag);
	make_topic("t");
	const struct assignment at = { S("t"), 0, S("n1"), { "", 0 } };

	assert_int_equal(apply_command(CMD_PARTITION_ASSIGN, &at), 0);
	assert_int_equal(apply_command(CMD_MEMBER_HEARTBEAT, &beat), 0);
	rq.if_match = str_of(tag);
	run_to_end(&rq, &a);
	assert_answer(&a, 200, "");
	assert_string_not_equal(a.etag, tag);
	run_to_end(&rq, &a);
	assert_answer(&a, 412, "changed");
	run_as("anonymous", member_op(SVC_MEMBER_GET, SVC_GRANT_ANY, "n1", NULL));
	snprintf(tag, sizeof(tag), "%s", a.etag);
	run_to_end(&rq, &a);
	assert_answer(&a, 200, "");
}

/* ---- leaving ---- */

/* Five servers of which `alive` answer; each has a member record. */
static void five_servers(uint32_t alive)
{
	world.status.conf.count = 5;
	for (uint32_t i = 0; i < 5; i++) {
		struct raft_server *s = &world.status.conf.servers[i];

		*s = (struct raft_server){ .id = 7 + i, .voter = true };
		snprintf(s->name, sizeof(s->name), "n%u", i + 1);
		world.status.servers[i] =
		    (struct node_server_view){ .row = NODE_ROW_ALIVE, .heard = true, .answers = i < alive };
		if (i > 0)
			add_member(s->name, true);
	}
	world.version++;
}

static void decommission(const char *id, int status, const char *code)
{
	run_as("anonymous", member_op(SVC_MEMBER_DECOMMISSION, SVC_GRANT_ANY, id, NULL));
	assert_answer(&a, status, code);
}

/* F10, narad 85: a voter leaves only when enough voters are left, and a majority of those is alive; each reason is
 * named. */
static void test_F10_decommission_keeps_a_majority(void **state)
{
	(void)state;
	five_servers(5);
	decommission("n2", 204, "");
	five_servers(3);
	decommission("n3", 409, "no_healthy_majority");
	assert_holds(&a, "decommission of n3 refused: of the 4 remaining voters only 2 are alive");
	decommission("n5", 204, ""); /* of those left three answer */
	five_servers(1);
	world.status.conf.servers[1].voter = false; /* who has no vote may go whenever it likes */
	world.version++;
	decommission("n2", 204, "");
	five_servers(1);
	world.status.conf.count = 3;
	world.version++;
	decommission("n2", 409, "below_min_voters");
	assert_holds(&a, "\"reasons\":[{\"code\":\"below_min_voters\",\"message\":");
	assert_holds(&a, "{\"code\":\"no_healthy_majority\",\"message\":");
}

/* Partitions need somebody to go to, and somebody to be copied from. A learner is bound by no voters. */
static void test_decommission_needs_receivers(void **state)
{
	(void)state;
	make_topic("t");
	add_member("b1", true);
	const struct assignment at = { S("t"), 0, S("b1"), { "", 0 } };
	const struct cmd_member_cordon cordon = { S("n1"), true };

	assert_int_equal(apply_command(CMD_PARTITION_ASSIGN, &at), 0);
	assert_int_equal(apply_command(CMD_MEMBER_CORDON, &cordon), 0);
	decommission("b1", 409, "no_receivers");
	add_member("b2", true);
	decommission("b1", 204, "");
	run_as("anonymous", member_op(SVC_MEMBER_GET, SVC_GRANT_ANY, "b1", NULL));
	assert_null(strstr(a.body, "decommission_blocked"));
	add_member("b1", false);
	decommission("b1", 409, "owner_dead");
	run_as("anonymous", member_op(SVC_MEMBER_GET, SVC_GRANT_ANY, "b1", NULL));
	assert_holds(&a, "\"decommission_blocked\":[{\"code\":\"owner_dead\"");
}

/* ---- being lost ---- */

static void lose(const char *id, const char *body, int status, const char *holds)
{
	run_as("anonymous", member_op(SVC_MEMBER_LOST, SVC_GRANT_ANY, id, body));
	assert_answer(&a, status, status == 200 ? "" : "data_loss");
	assert_holds(&a, holds);
}

/* Data is lost where no other copy is in sync, whoever leads; without a word about it nobody is given up. */
static void test_lost_looks_for_other_copies(void **state)
{
	static const char *const careful = "{\"if_nothing_lost\":true}";
	const struct str ids[] = { S("b1"), S("b2") };
	const struct topic t = { .name = S("t"), .id = S("1111111111111111"), .partitions = 2, .created_at = 1 };
	const struct cmd_topic_replicas two = { .topic = t.name, .expect_id = t.id, .replicas = { 2, .set = true } };
	struct cmd_in_sync_change sync = { t.name, t.id, 1, 1, S("b2"), false };

	(void)state;
	add_member("b1", true);
	add_member("b2", true);
	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &t), 0);
	assert_int_equal(apply_command(CMD_TOPIC_REPLICAS, &two), 0);
	for (int64_t p = 0; p < 2; p++) {
		const struct cmd_replicas_place c = { t.name, t.id, p, { ids, 2 } };

		assert_int_equal(apply_command(CMD_REPLICAS_PLACE, &c), 0);
	}
	assert_int_equal(apply_command(CMD_IN_SYNC_CHANGE, &sync), 0);
	add_member("b1", false);
	lose("b1", careful, 409, "discards 1 partitions that have no other complete replica");
	sync.in_sync = true;
	assert_int_equal(apply_command(CMD_IN_SYNC_CHANGE, &sync), 0);
	lose("b1", NULL, 409, "discards no data");
	lose("b1", careful, 200, "\"unplaced\":0,\"moves_ended\":0,\"leaders_lost\":2,\"replicas_dropped\":2");
	add_member("b2", false);
	lose("b2", careful, 409, "discards 2 partitions");
}

/* ---- forgetting ---- */

static void forget(const char *id, int status, const char *code)
{
	struct svc_request rq = member_op(SVC_MEMBER_FORGET, SVC_GRANT_ANY, id, NULL);

	memset(&a, 0, sizeof(a));
	svc_run(world.svc[0], &rq, on_done, &a);
	if (a.count == 0)
		answer_read(0, world.index);
	if (a.count == 0 && status == 200) {
		assert_int_equal(world.change->kind, NODE_CHANGE_REMOVE);
		assert_int_equal(world.change->min_voters, 0);
		answer_change(0, world.index, "");
	}
	assert_answer(&a, status, code);
}

/* narad 58, 59, 61: in the order of the facts: the leader, who is no server, who has a record in whatever state, who is
 * named by a partition; then, for a voter, whether the leader has been in office long enough to know who fails. */
static void test_forget(void **state)
{
	const struct assignment at = { S("gone"), 0, S("n4"), S("n5") };

	(void)state;
	five_servers(5);
	const struct cmd_member_at gone[] = { { S("n4"), 1 }, { S("n5"), 1 } };

	forget("n1", 400, "bad_parameter");
	forget("zz", 404, "member_not_found");
	forget("n4", 409, "member_exists");
	add_member("n4", false);
	forget("n4", 409, "member_exists");
	for (size_t i = 0; i < 2; i++)
		assert_int_equal(apply_command(CMD_MEMBER_REMOVE, &gone[i]), 0);
	assert_int_equal(apply_command(CMD_PARTITION_ASSIGN, &at), 0);
	forget("n4", 409, "member_assigned");
	forget("n5", 409, "member_assigned");
	assert_int_equal(apply_command(CMD_PARTITION_PRUNE, &(struct cmd_partition_prune){ S("gone"), 0 }), 0);
	world.status.leader_since_ms = clock_mono_ms();
	world.version++;
	forget("n4", 409, "no_healthy_majority");
	world.status.conf.servers[3].voter = false;
	world.version++;
	forget("n4", 200, "");
	assert_holds(&a, "{\"id\":\"n4\",\"voter\":false}");
	world.status.leader_since_ms = clock_mono_ms() - 13000;
	world.version++;
	forget("n5", 200, "");
	assert_holds(&a, "{\"id\":\"n5\",\"voter\":true}");
}

/* ---- taking over from the dead ---- */

static void complete_move(raft_index move_id, const char *force, int status, const char *code)
{
	char body[192];

	snprintf(body, sizeof(body),
	         "{\"topic_id\":\"1111111111111111\",\"move_id\":%llu,\"expected_owner\":\"b1\","
	         "\"target\":\"b2\",\"force\":%s}",
	         (unsigned long long)move_id, force);
	struct svc_request rq = request_of(SVC_MOVE_COMPLETE, "t", body);

	rq.partition = 0;
	run_to_end(&rq, &a);
	assert_answer(&a, status, code);
}

static int64_t fixed_silence(void *arg, struct str member)
{
	(void)member;
	return *(int64_t *)arg;
}

/* A dead source may hold what the target lacks: the flip takes `force`, which counts once nobody heard it for 120 s. */
static void test_complete_from_a_dead_source(void **state)
{
	const struct topic t = { .name = S("t"), .id = S("1111111111111111"), .partitions = 1 };
	const struct assignment at = { t.name, 0, S("b1"), { "", 0 } };
	const struct cmd_move_set_if move = { t.name, 0, t.id, S("b1"), S(""), S("b2"), 0 };
	const struct cmd_member_at beat = { S("b1"), (int64_t)(clock_wall_ms() / 1000) };

	(void)state;
	add_member("b1", true);
	add_member("b2", true);
	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &t), 0);
	assert_int_equal(apply_command(CMD_PARTITION_ASSIGN, &at), 0);
	assert_int_equal(apply_command(CMD_MOVE_SET_IF, &move), 0);
	const raft_index move_id = world.index;

	assert_int_equal(apply_command(CMD_MEMBER_HEARTBEAT, &beat), 0);
	assert_int_equal(apply_command(CMD_MEMBER_DEAD, &(struct cmd_name){ S("b1") }), 0);
	complete_move(move_id, "false", 409, "source_dead");
	complete_move(move_id, "true", 409, "source_dead");
	assert_holds(&a, "no heartbeat for 120 s");
	add_member("b1", false); /* years ago by the wall clock, which does not count */
	int64_t silence_ms = 119000;

	svc_set_control(&(struct svc_control_hooks){ .arg = &silence_ms, .silence_ms = fixed_silence });
	complete_move(move_id, "true", 409, "source_dead");
	silence_ms = 120000;
	complete_move(move_id, "false", 409, "source_dead");
	complete_move(move_id, "true", 200, "");
	svc_set_control(NULL);
	assert_holds(&a, "\"owner_id\":\"b2\"");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE_AUTH(test_grants_of_members),         CASE(test_session_that_is_replaced_meanwhile),
		CASE(test_patch_names_what_it_read),       CASE(test_F10_decommission_keeps_a_majority),
		CASE(test_decommission_needs_receivers),   CASE(test_forget),
		CASE(test_complete_from_a_dead_source),    CASE(test_lost_looks_for_other_copies),
		CASE(test_keyed_registration_takes_steps),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
