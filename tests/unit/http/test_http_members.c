/* What a member still gets when other clients have used up the memory, the connections or the watch slots. */
#include "tests/support/http_world.h"

#include "http/conn.h"

#define SESSION "0123456789abcdef"
#define AS_MEMBER "Host: a\r\nX-Veena-Session: w1:" SESSION "\r\n"
#define MEMBER_READ "GET /v1/cluster/members/w1 HTTP/1.1\r\n" AS_MEMBER "\r\n"
#define CONNECTIONS 16
#define WATCHES (CONNECTIONS - CONNECTIONS / 8)

static int setup(void **state)
{
	const struct str topic = S("jobs");
	const struct cmd_worker_register worker = {
		.id = S("w1"), .session = S(SESSION), .topics = { &topic, 1 }, .lease_ms = 9000
	};

	(void)state;
	rig_open(&(struct http_options){ .connections_max = CONNECTIONS, .request_bytes_max = 512u << 10 });
	assert_int_equal(apply_command(CMD_WORKER_REGISTER, &worker), 0);
	add_member("b1", true);
	return 0;
}

#define SMALL(f) cmocka_unit_test_setup_teardown(f, setup, rig_teardown)

static int open_watch(struct client *c, const char *request)
{
	struct reply r;

	client_open(c);
	client_ask(c, request, &r);
	return r.status;
}

static void close_all(struct client *clients, size_t count)
{
	for (size_t i = 0; i < count; i++)
		client_close(&clients[i]);
}

static void test_unread_responses_of_others_do_not_refuse_a_member(void **state)
{
	struct reply r;

	(void)state;
	rig.thread->unsent += HTTP_UNSENT_TOTAL + 1;
	ask_once(GET("/v1/cluster/members/w1"), &r);
	assert_reply(&r, 503, "overloaded");
	ask_once(MEMBER_READ, &r);
	assert_reply(&r, 200, NULL);

	/* A member that does not read its own responses cannot add to them. */
	struct client c;

	client_open(&c);
	client_ask(&c, MEMBER_READ MEMBER_READ, &r);
	assert_reply(&r, 200, NULL);
	client_reply(&c, false, &r);
	assert_reply(&r, 503, "overloaded");
	client_close(&c);
	rig.thread->unsent -= HTTP_UNSENT_TOTAL + 1;
}

static void test_an_unfinished_upload_gives_its_memory_to_a_member(void **state)
{
	static char blanks[300 << 10];
	struct client upload, member;
	struct reply r;

	(void)state;
	memset(blanks, ' ', sizeof(blanks));
	client_open(&upload);
	client_sends(&upload, JSON_POST "Content-Length: 1000000\r\n\r\n");
	client_send(&upload, blanks, sizeof(blanks));
	pump_until(atomic_load(&rig.server->request_bytes) == 512u << 10);
	client_open(&member);
	client_sends(&member, "POST /v1/workers/w1/heartbeat HTTP/1.1\r\n" AS_MEMBER
	                      "Content-Type: application/json\r\nContent-Length: 100002\r\n\r\n{}");
	client_send(&member, blanks, 100000);
	client_reply(&member, false, &r);
	assert_reply(&r, 200, NULL);
	client_reply(&upload, false, &r);
	assert_reply(&r, 503, "overloaded");
	client_close(&upload);
	client_close(&member);
}

static void test_an_idle_member_is_evicted_last(void **state)
{
	struct client member, idle[CONNECTIONS];
	struct reply r;

	(void)state;
	client_open(&member);
	client_ask(&member, MEMBER_READ, &r);
	for (size_t i = 0; i < CONNECTIONS; i++) {
		client_open(&idle[i]);
		client_ask(&idle[i], GET("/healthz"), &r);
	}
	client_wait_eof(&idle[0]);
	client_ask(&member, MEMBER_READ, &r);
	assert_reply(&r, 200, NULL);
	client_close(&member);
	close_all(idle, CONNECTIONS);
}

static void test_busy_clients_take_turns_with_one_that_waits(void **state)
{
	struct client busy[CONNECTIONS], member;
	struct reply r;

	(void)state;
	rig.hold = true;
	for (size_t i = 0; i < CONNECTIONS; i++) {
		client_open(&busy[i]);
		client_sends(&busy[i], GET("/v1/topics?consistency=strong"));
	}
	pump_until(world.read_count == CONNECTIONS);
	client_open(&member);
	client_sends(&member, MEMBER_READ);
	pump_until(rig.thread->has_waiting_client);
	rig.thread->accept_again_ms +=
	    PUMP_MS; /* The pause must last for the next step, however slow the machine is. */
	rig.hold = false;
	client_reply(&busy[0], false, &r);
	assert_string_equal(reply_field(&r, "Connection"), "close");
	rig.thread->accept_again_ms = 1;
	client_reply(&member, false, &r);
	assert_reply(&r, 200, NULL);
	client_close(&member);
	close_all(busy, CONNECTIONS);
}

static void test_leaked_watches_give_way_to_members(void **state)
{
	struct client leaked[WATCHES + 1], broker, members[4];
	struct reply r;

	(void)state;
	for (size_t i = 0; i < WATCHES; i++)
		assert_int_equal(open_watch(&leaked[i], GET("/v1/watch")), 200);
	assert_int_equal(open_watch(&leaked[WATCHES], GET("/v1/watch")), 503);
	assert_int_equal(open_watch(&broker, GET("/v1/watch?member=b1")), 200);
	client_wait_eof(&leaked[0]);
	assert_non_null(strstr(buf_cstr(&leaked[0].in), "\"code\":\"overloaded\""));
	assert_int_equal(rig.thread->watch.count, WATCHES);

	/* The members need more connections than the watches have left. */
	for (size_t i = 0; i < 4; i++) {
		client_open(&members[i]);
		client_ask(&members[i], MEMBER_READ, &r);
	}
	for (size_t i = 0; i < 4; i++) {
		client_ask(&members[i], MEMBER_READ, &r);
		assert_reply(&r, 200, NULL);
	}
	assert_int_equal(rig.thread->watch.count, CONNECTIONS - 4);
	client_recv(&broker);
	assert_false(broker.eof);
	client_close(&broker);
	close_all(members, 4);
	close_all(leaked, WATCHES + 1);
}

/* Thousands of such streams end at the same index, and would together exceed the limit on unread responses. */
static void test_an_ended_stream_counts_against_no_other_client(void **state)
{
	struct topic topic = { .name = S("t"), .id = S("1111111111111111"), .partitions = 1 };
	const int small = 2048;
	struct client stalled;

	(void)state;
	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &topic), 0);
	assert_int_equal(open_watch(&stalled, GET("/v1/watch?domains=topics")), 200);
	struct http_conn *c = rig.thread->connections;

	assert_int_equal(setsockopt(c->stream.fd, SOL_SOCKET, SO_SNDBUF, &small, sizeof(small)), 0);
	while (rig.thread->watch.count > 0) {
		topic.retention_ms++;
		assert_int_equal(apply_command(CMD_TOPIC_UPDATE, &topic), 0);
		/* A socket that no longer polls as writable still takes some bytes. Leave it no space. */
		while (http_conn_unsent(c) > 0 && send(c->stream.fd, " ", 1, MSG_DONTWAIT) > 0)
			;
		pump_once();
	}
	assert_int_equal(atomic_load(&rig.thread->stats.watch_ended[HTTP_WATCH_END_SLOW]), 1);
	assert_true(http_conn_unsent(c) > 0);
	assert_int_equal(rig.thread->unsent, 0);
	client_wait_eof(&stalled);
	assert_non_null(strstr(buf_cstr(&stalled.in), "\"code\":\"slow\""));
	assert_int_equal(rig.thread->unsent, 0);
	client_close(&stalled);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		SMALL(test_unread_responses_of_others_do_not_refuse_a_member),
		SMALL(test_an_unfinished_upload_gives_its_memory_to_a_member),
		SMALL(test_an_idle_member_is_evicted_last),
		SMALL(test_busy_clients_take_turns_with_one_that_waits),
		SMALL(test_leaked_watches_give_way_to_members),
		SMALL(test_an_ended_stream_counts_against_no_other_client),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
