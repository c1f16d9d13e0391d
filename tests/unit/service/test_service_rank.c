/* Which requests are a member's, and what that rank gets them in the backlog and before the log. */
#include "tests/support/service_world.h"

#include "service/rank.h"
#include "service/task.h"

#define SESSION "0123456789abcdef"

static void add_members(void)
{
	const struct str topic = S("jobs");
	const struct cmd_worker_register worker = {
		.id = S("w1"), .session = S(SESSION), .topics = { &topic, 1 }, .lease_ms = 9000
	};

	assert_int_equal(apply_command(CMD_WORKER_REGISTER, &worker), 0);
	add_member("b1", true);
}

struct example {
	const char *user;
	enum svc_op op;
	const char *session, *member;
	enum svc_rank rank;
};

static void check_ranks(const struct example *examples, size_t count)
{
	for (const struct example *e = examples; e < examples + count; e++) {
		struct svc_request rq = request_of(e->op, NULL, NULL);

		if (e->user)
			act_as(&rq, e->user);
		if (e->session)
			rq.session = str_of(e->session);
		if (e->member)
			rq.member = str_of(e->member);
		svc_rank_identify(world.svc[0], &rq);
		if (svc_rank_of(&rq) != e->rank)
			fail_msg("example %td (%s) has rank %d", e - examples, svc_ops[e->op].name, svc_rank_of(&rq));
	}
}

static void test_only_an_authenticated_member_has_the_rank(void **state)
{
	static const struct example examples[] = {
		{ "brokers", SVC_MEMBER_HEARTBEAT, NULL, NULL, SVC_RANK_URGENT },
		{ "brokers", SVC_REPLICAS_FETCH, NULL, NULL, SVC_RANK_MEMBER },
		{ "brokers", SVC_MEMBER_ACCUSE, NULL, NULL, SVC_RANK_MEMBER },
		{ "brokers", SVC_CONFIRM_PARTITION, NULL, NULL, SVC_RANK_MEMBER },
		{ "brokers", SVC_WATCH, NULL, "b1", SVC_RANK_MEMBER },
		{ "brokers", SVC_WATCH, NULL, "b2", SVC_RANK_ORDINARY }, /* There is no such member. */
		{ "brokers", SVC_WATCH, NULL, NULL, SVC_RANK_ORDINARY },
		{ "brokers", SVC_ASSIGNMENT_LIST, NULL, "b1", SVC_RANK_ORDINARY },
		{ "others", SVC_WATCH, NULL, "b1", SVC_RANK_ORDINARY },
		{ "workers", SVC_WORKER_REGISTER, NULL, NULL, SVC_RANK_MEMBER },
		{ "workers", SVC_TOPIC_GET, "w1:" SESSION, NULL, SVC_RANK_MEMBER },
		{ "workers", SVC_TOPIC_GET, "w1:ffffffffffffffff", NULL, SVC_RANK_ORDINARY },
		{ "workers", SVC_TOPIC_GET, "b1:", NULL, SVC_RANK_ORDINARY },
		{ "workers", SVC_MEMBER_FAULTS, NULL, NULL, SVC_RANK_ORDINARY },
		{ "app", SVC_TOPIC_GET, "w1:" SESSION, NULL, SVC_RANK_ORDINARY },
		{ "app", SVC_WATCH, "w1:" SESSION, "b1", SVC_RANK_ORDINARY },
		{ "app", SVC_CONFIRM_TOPIC, NULL, NULL, SVC_RANK_ORDINARY },
		{ "app", SVC_WORKER_CHANGES, NULL, NULL, SVC_RANK_ORDINARY },
	};

	(void)state;
	add_members();
	add_user(CMD_USER_CREATE, "brokers", "member", "b*");
	add_user(CMD_USER_CREATE, "others", "member", "c*");
	add_user(CMD_USER_CREATE, "workers", "work", "jobs");
	add_user(CMD_USER_CREATE, "app", "observe", NULL);
	check_ranks(examples, sizeof(examples) / sizeof(examples[0]));
}

static void test_the_request_decides_without_logins(void **state)
{
	static const struct example examples[] = {
		{ NULL, SVC_MEMBER_FAULTS, NULL, NULL, SVC_RANK_MEMBER },
		{ NULL, SVC_WATCH, NULL, "b1", SVC_RANK_MEMBER },
		{ NULL, SVC_WATCH, "w1:" SESSION, NULL, SVC_RANK_MEMBER },
		{ NULL, SVC_WATCH, NULL, NULL, SVC_RANK_ORDINARY },
		{ NULL, SVC_TOPIC_GET, NULL, NULL, SVC_RANK_ORDINARY },
		{ NULL, SVC_TOPIC_CREATE, "w1:" SESSION, NULL, SVC_RANK_ORDINARY },
	};

	(void)state;
	add_members();
	check_ranks(examples, sizeof(examples) / sizeof(examples[0]));
}

static char order[8];

static void note_order(void *arg, struct svc_answer *a)
{
	(void)a;
	order[strlen(order)] = *(const char *)arg;
}

static void test_a_member_leaves_the_backlog_first(void **state)
{
	struct svc_request ordinary = request_of(SVC_TOPIC_LIST, NULL, NULL);
	struct svc_request member = request_of(SVC_TOPIC_GET, "t", NULL);
	const struct svc_request probe = request_of(SVC_HEALTHZ, NULL, NULL);
	char names[] = "omp";

	(void)state;
	member.is_of_member = true;
	svc_limit_turns(world.svc[0]);
	world.svc[0]->backlog.turn_ends_ns = 1;
	svc_run(world.svc[0], &ordinary, note_order, &names[0]);
	svc_run(world.svc[0], &member, note_order, &names[1]);
	world.svc[0]->backlog.turn_ends_ns = 0; /* A new turn has time, but the member is still waiting. */
	svc_run(world.svc[0], &ordinary, note_order, &names[0]);
	svc_run(world.svc[0], &probe, note_order, &names[2]);
	while (svc_has_backlog(world.svc[0]))
		turn();
	assert_string_equal(order, "pmoo");
}

static void register_worker(bool is_of_member, struct answered *a)
{
	struct svc_request rq = request_of(SVC_WORKER_REGISTER, NULL, "{\"topics\":[\"jobs\"]}");

	rq.is_of_member = is_of_member;
	svc_run(world.svc[0], &rq, on_done, a);
}

static void test_writes_of_members_overtake_within_their_allowance(void **state)
{
	const size_t nearly_all = (256u << 10) - 1;
	struct answered answers[3] = { 0 };

	(void)state;
	atomic_store(&world.shared->overtaking_bytes, nearly_all);
	register_worker(false, &answers[0]);
	register_worker(true, &answers[1]);
	register_worker(true, &answers[2]);
	assert_int_equal(world.proposal_count, 3);
	assert_false(world.proposals[0].urgent);
	assert_true(world.proposals[1].urgent);
	assert_false(world.proposals[2].urgent);
	while (world.proposal_count > 0)
		commit_one();
	assert_answer(&answers[2], 201, "");
	assert_int_equal(atomic_load(&world.shared->overtaking_bytes), nearly_all);
	world.queue_full = true;
	register_worker(true, &answers[0]);
	assert_int_equal(atomic_load(&world.shared->overtaking_bytes), nearly_all);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_only_an_authenticated_member_has_the_rank, world_setup_auth,
		                                world_teardown),
		CASE(test_the_request_decides_without_logins),
		CASE(test_a_member_leaves_the_backlog_first),
		CASE(test_writes_of_members_overtake_within_their_allowance),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
