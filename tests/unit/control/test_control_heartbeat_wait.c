/* Routine heartbeats wait to share a log entry, and urgent ones do not. */
#include "tests/support/serving_world.h"

#include "node/heartbeats.h"
#include "service/members/heartbeat_wait.h"

#define DEFAULT_WAIT_MS 429 /* a seventh of 3 s */
#define WORKER_WAIT_MS 143  /* a seventh of one second */

static uint32_t wait_of_request(enum svc_op op, const char *id, const char *session, const char *body)
{
	struct svc_request rq = request_of(op, NULL, body);

	rq.member_id = str_of(id);
	rq.session = str_of(session);
	last.count = 0;
	svc_run(world.svc[0], &rq, on_done, &last);
	assert_int_equal(world.proposal_count, 1);
	const uint32_t wait_ms = world.proposals[0].share_ms;

	commit_one();
	assert_answer(&last, 200, "");
	return wait_ms;
}

static uint32_t wait_of_heartbeat(int broker, const char *body)
{
	return wait_of_request(SVC_MEMBER_HEARTBEAT, ids[broker], sessions[broker], body);
}

static void test_routine_heartbeat_waits_for_a_part_of_its_interval(void **state)
{
	(void)state;
	start(NEW, NULL);
	hear("123", 1);
	hear("23", 2);
	assert_int_equal(wait_of_heartbeat(1, "{}"), DEFAULT_WAIT_MS);
}

static void test_early_heartbeat_does_not_wait(void **state)
{
	(void)state;
	start(NEW, NULL);
	hear("123", 3);
	assert_int_equal(wait_of_heartbeat(1, "{}"), SVC_HEARTBEAT_NO_WAIT);
	assert_int_equal(wait_of_heartbeat(1, "{}"), SVC_HEARTBEAT_NO_WAIT);
	hear("23", 2);
	assert_int_equal(wait_of_heartbeat(1, "{}"), DEFAULT_WAIT_MS);
}

static void test_late_heartbeat_does_not_wait(void **state)
{
	(void)state;
	start(NEW, NULL);
	hear("123", 1);
	hear("23", 2);
	assert_int_equal(wait_of_heartbeat(1, "{}"), DEFAULT_WAIT_MS);
	hear("23", 4);
	assert_int_equal(wait_of_heartbeat(1, "{}"), SVC_HEARTBEAT_NO_WAIT);
}

static void test_heartbeat_near_the_end_of_its_lease_does_not_wait(void **state)
{
	(void)state;
	start(NEW, NULL);
	assert_int_equal(wait_of_heartbeat(1, "{\"lease_valid\":false}"), SVC_HEARTBEAT_NO_WAIT);
	hear("23", 6);
	assert_int_equal(wait_of_heartbeat(1, "{}"), SVC_HEARTBEAT_NO_WAIT);
	hear("12", 15);
	assert_int_equal(wait_of_heartbeat(3, "{}"), SVC_HEARTBEAT_NO_WAIT);

	/* Only a broker that registered before the election can have been without a leader. */
	world.status.leader_since_ms = now;
	world.version++;
	hear("", 1);
	assert_int_equal(wait_of_heartbeat(2, "{}"), DEFAULT_WAIT_MS);
	world.status.term_start = world.index;
	world.version++;
	assert_int_equal(wait_of_heartbeat(1, "{}"), SVC_HEARTBEAT_NO_WAIT);
	hear("123", 2);
	hear("", 1);
	assert_int_equal(wait_of_heartbeat(2, "{}"), DEFAULT_WAIT_MS);
}

static void copy_field(const char *start_of_field, char value[64])
{
	assert_holds(&last, start_of_field);
	assert_int_equal(sscanf(strstr(last.body, start_of_field) + strlen(start_of_field), "%63[^\",]", value), 1);
}

static void test_repeated_heartbeat_of_a_worker_waits_briefly(void **state)
{
	char id[64], secret[64], version[64], digest[64], session[160], body[192];

	(void)state;
	start(NEW, NULL);
	assert_int_equal(call(0, SVC_WORKER_REGISTER, "%s", "{'topics':['jobs']}"), 201);
	copy_field("\"id\":\"", id);
	copy_field("\"session\":\"", secret);
	snprintf(session, sizeof(session), "%s:%s", id, secret);
	wait_of_request(SVC_WORKER_HEARTBEAT, id, session, "{\"version\":0}");
	copy_field("\"version\":", version);
	copy_field("\"shards_digest\":\"", digest);

	hear("123", 3);
	snprintf(body, sizeof(body), "{\"version\":%s,\"shards_digest\":\"%s\"}", version, digest);
	/* The controller did not know the worker yet when its first heartbeat arrived. */
	assert_int_equal(wait_of_request(SVC_WORKER_HEARTBEAT, id, session, body), SVC_HEARTBEAT_NO_WAIT);
	hear("123", 1);
	assert_int_equal(wait_of_request(SVC_WORKER_HEARTBEAT, id, session, body), WORKER_WAIT_MS);
	hear("123", 1); /* That response is lost, and the worker times out. */
	snprintf(body, sizeof(body), "{\"version\":%s}", version);
	assert_int_equal(wait_of_request(SVC_WORKER_HEARTBEAT, id, session, body), 100);
}

static void test_prompted_heartbeat_does_not_wait(void **state)
{
	(void)state;
	start(EARLY, NULL);
	hear("123", 1);
	hear("23", 1);
	assert_int_equal(apply_command(CMD_BROKER_PROMPT, &(struct cmd_name){ S("b1") }), 0);
	assert_int_equal(wait_of_heartbeat(1, "{}"), SVC_HEARTBEAT_NO_WAIT);
	hear("23", 2);
	assert_int_equal(wait_of_heartbeat(1, "{}"), DEFAULT_WAIT_MS);
}

/* Returns when the shared entry is due. */
static uint64_t add(struct node_shared *shared, uint32_t wait_ms, uint64_t at_ms)
{
	struct node_proposal p = { .share_ms = wait_ms };
	struct entry_builder b;

	entry_builder_init(&b);
	entry_builder_add(&b, CMD_BROKER_RENEW, &(struct cmd_broker_renew){ S("b1"), S("0123456789abcdef"), 1, 9000 });
	assert_int_equal(entry_builder_finish(&b, &(struct entry_header){ .origin = S("n1") }, &p.entry, NULL), 0);
	entry_builder_fini(&b);
	node_shared_add(shared, &p, 1, at_ms);
	return shared->due_ms;
}

static void test_shortest_wait_counts_from_the_last_shared_entry(void **state)
{
	static struct node_shared shared = { .flushed_ms = 1000 };

	(void)state;
	entry_builder_init(&shared.builder);
	assert_int_equal(add(&shared, 500, 1001), 1500);
	assert_int_equal(add(&shared, 500, 1001), 1500);
	assert_int_equal(add(&shared, SVC_HEARTBEAT_NO_WAIT, 1001), 1001);
	assert_int_equal(add(&shared, 500, 1001), 1001);
	entry_builder_fini(&shared.builder);
}

/* Returns the wait of a heartbeat that arrives at that time, after an entry of `count` was appended at 1000. */
static uint64_t wait_after_entry(size_t count, raft_index commit_index, uint64_t at_ms)
{
	static struct node_shared shared;

	shared = (struct node_shared){ .flushed_ms = 1000, .last_index = 7, .last_count = count };
	entry_builder_init(&shared.builder);
	node_shared_note_commit(&shared, commit_index, 1020);
	const uint64_t due_ms = add(&shared, 500, at_ms);

	entry_builder_fini(&shared.builder);
	return due_ms - at_ms;
}

static void test_client_that_serves_members_in_turn_does_not_wait(void **state)
{
	(void)state;
	assert_int_equal(wait_after_entry(1, 7, 1050), 0);
	assert_int_equal(wait_after_entry(1, 7, 1100), 400);
	assert_int_equal(wait_after_entry(1, 6, 1050), 450); /* The lone one has had no response yet. */
	assert_int_equal(wait_after_entry(3, 7, 1030), 0);   /* Other members have shared the entry. */
	assert_int_equal(wait_after_entry(3, 7, 1050), 450);
	assert_int_equal(wait_after_entry(7, 7, 1021), 479);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_routine_heartbeat_waits_for_a_part_of_its_interval),
		TEST(test_early_heartbeat_does_not_wait),
		TEST(test_late_heartbeat_does_not_wait),
		TEST(test_heartbeat_near_the_end_of_its_lease_does_not_wait),
		TEST(test_repeated_heartbeat_of_a_worker_waits_briefly),
		TEST(test_prompted_heartbeat_does_not_wait),
		cmocka_unit_test(test_shortest_wait_counts_from_the_last_shared_entry),
		cmocka_unit_test(test_client_that_serves_members_in_turn_does_not_wait),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
