/* Writes of a follower: what it forwards, and what it does with the leader's response or without one. The test plays
 * the leader, over a real link. */
#include "tests/support/http_world.h"

#include "http/wire.h"
#include "net/accept.h"
#include "net/forward.h"

#define SEEN_MAX 64

/* A request as the other server got it. */
struct seen {
	uint64_t id;
	struct http_call call; /* its texts lie in the slab */
	struct slab *slab;
};

/* The server that the node under test forwards to. */
static struct leader {
	struct ev_loop *loop;
	int listen_fd;
	char addr[64];
	struct net_acceptor *acceptor;
	struct net_link *link;
	struct seen seen[SEEN_MAX];
	size_t count;
	unsigned links;
} other, second;

static void on_frame(void *arg, uint16_t type, struct slab *slab, const uint8_t *body, size_t len)
{
	struct leader *l = arg;
	struct seen *s = &l->seen[l->count];
	const uint8_t *rest;
	size_t rest_len;
	struct err e = { 0 };

	assert_int_equal(type, NET_FORWARD_REQUEST);
	assert_true(l->count < SEEN_MAX);
	assert_true(net_forward_parse(body, len, &s->id, &rest, &rest_len));
	s->slab = slab_ref(slab);
	if (http_wire_get_request(rest, rest_len, &s->call, &e) != 0)
		fail_msg("%s", e.msg);
	l->count++;
}

static void drop_link(struct leader *l)
{
	net_link_free(l->link);
	l->link = NULL;
}

static void on_close(void *arg, const struct err *why)
{
	(void)why;
	drop_link(arg);
}

static void on_forward(void *arg, const struct net_hello *from, struct net_stream stream)
{
	struct leader *l = arg;
	const struct net_link_hooks hooks = { .arg = l, .on_frame = on_frame, .on_close = on_close };

	assert_string_equal(from->name, "n1");
	drop_link(l);
	l->link = net_link_new(l->loop, stream, NET_FRAME_MAX, &hooks);
	l->links++;
}

static void no_frame(void *arg, const struct net_hello *from, uint16_t type, struct slab *slab, const uint8_t *body,
                     size_t len)
{
	(void)arg, (void)from, (void)type, (void)slab, (void)body, (void)len;
}

static void no_misfit(void *arg, const char *who, const struct err *why)
{
	(void)arg;
	fail_msg("%s: %s", who, why->msg);
}

static void leader_open(struct leader *l, const char *name)
{
	struct net_identity id = { .self = { .cluster_id = 0x1234, .incarnation = 8 } };
	const struct net_accept_hooks hooks = {
		.arg = l, .on_frame = no_frame, .on_forward = on_forward, .on_misfit = no_misfit
	};

	memset(l, 0, sizeof(*l));
	snprintf(id.self.name, sizeof(id.self.name), "%s", name);
	snprintf(id.self.addr, sizeof(id.self.addr), "127.0.0.1:2");
	l->loop = ev_loop_new(EVBACKEND_POLL);
	l->listen_fd = listen_loopback();
	snprintf(l->addr, sizeof(l->addr), "127.0.0.1:%d", port_of(l->listen_fd));
	l->acceptor = net_acceptor_new(l->loop, l->listen_fd, &id, &hooks);
}

static void leader_close(struct leader *l)
{
	drop_link(l);
	net_acceptor_free(l->acceptor);
	ev_loop_destroy(l->loop);
	for (size_t i = 0; i < l->count; i++)
		slab_unref(l->seen[i].slab);
}

static void follow(const char *name, const char *addr)
{
	world.status.role = RAFT_FOLLOWER;
	world.status.term_start = 0;
	snprintf(world.status.leader, sizeof(world.status.leader), "%s", name);
	snprintf(world.status.leader_addr, sizeof(world.status.leader_addr), "%s", addr);
	world.version++;
}

static void pump_all(void)
{
	pump_once();
	ev_run(other.loop, EVRUN_NOWAIT);
	ev_run(second.loop, EVRUN_NOWAIT);
}

static void pump_all_for(uint64_t ms)
{
	uint64_t end = clock_mono_ms() + ms;

	while (clock_mono_ms() < end) {
		pump_all();
		usleep(200);
	}
}

static void wait_seen(struct leader *l, size_t n)
{
	uint64_t end = clock_mono_ms() + PUMP_MS;

	while (l->count < n) {
		if (clock_mono_ms() > end)
			fail_msg("nothing was forwarded");
		pump_all();
	}
}

static void answer_body(struct leader *l, size_t i, const struct svc_answer *wanted, const char *body)
{
	struct svc_answer a = *wanted;
	struct buf head = { 0 };

	if (!a.content_type)
		a.content_type = "application/json";
	http_wire_put_answer(&head, &a);
	struct net_piece pieces[] = { { .p = head.data, .len = head.len }, { .p = body, .len = strlen(body) } };

	assert_true(net_forward_answer(l->link, l->seen[i].id, pieces, 2));
	buf_fini(&head);
}

static bool has_reply(struct client *c)
{
	client_recv(c);
	return c->in.len > 0;
}

static void wait_reply(struct client *c, struct reply *r)
{
	uint64_t end = clock_mono_ms() + PUMP_MS;

	while (!has_reply(c)) {
		if (clock_mono_ms() > end)
			fail_msg("no answer");
		pump_all();
	}
	client_reply(c, false, r);
}

static void swallow(void *arg, enum log_level level, const char *line)
{
	(void)arg, (void)level, (void)line;
}

static int open_all(const struct http_options *o)
{
	rig_open(o);
	leader_open(&other, "n2");
	leader_open(&second, "n3");
	follow("n2", other.addr);
	return 0;
}

static int forward_setup(void **state)
{
	(void)state;
	return open_all(&(struct http_options){ .leader_wait_ms = 300, .forward_ms = 500 });
}

/* Writes wait for as long as a test lasts. */
static int patient_setup(void **state)
{
	(void)state;
	return open_all(&(struct http_options){ .leader_wait_ms = 300, .forward_ms = 600000, .confirm_ms = 100 });
}

static int forward_teardown(void **state)
{
	(void)state;
	leader_close(&other);
	leader_close(&second);
	rig_close();
	return 0;
}

#define FORWARD(f) cmocka_unit_test_setup_teardown(f, forward_setup, forward_teardown)
#define PATIENT(f) cmocka_unit_test_setup_teardown(f, patient_setup, forward_teardown)

/* The whole request travels: method, target, type, body, who asks and from where; the answer comes back as it is. */
static void test_forward_carries_the_request(void **state)
{
	(void)state;
	static const char request[] =
	    "PATCH /v1/topics/a%2Eb HTTP/1.1\r\nHost: x\r\nContent-Type: application/json; v=1"
	    "\r\nX-Veena-Client: y\r\nContent-Length: 9\r\n\r\n{\"a\": 1}\n";
	struct client c;
	struct reply r;

	client_open(&c);
	client_sends(&c, request);
	wait_seen(&other, 1);
	struct http_call *got = &other.seen[0].call;

	assert_int_equal(got->verb, HTTP_VERB_PATCH);
	assert_true(str_is(got->target, "/v1/topics/a%2Eb"));
	assert_true(str_is(got->fields[HTTP_FIELD_CONTENT_TYPE], "application/json; v=1"));
	assert_non_null(got->fields[HTTP_FIELD_CLIENT].p);
	assert_null(got->fields[HTTP_FIELD_IF_MATCH].p);
	assert_true(str_is(got->rq.body, "{\"a\": 1}\n"));
	assert_string_equal(got->rq.principal.name, "anonymous");
	assert_true(got->rq.principal.anonymous && got->rq.principal.root);
	assert_string_equal(got->rq.origin, "n1");
	assert_memory_equal(got->rq.peer, "127.0.0.1:", 10);

	answer_body(&other, 0, &(struct svc_answer){ .status = 418, .index = world.index, .retry_after_s = 7 },
	            "{\"any\":\"body\"}\n");
	wait_reply(&c, &r);
	assert_int_equal(r.status, 418);
	assert_string_equal(r.body, "{\"any\":\"body\"}\n");
	assert_string_equal(reply_field(&r, "Retry-After"), "7");
	assert_string_equal(reply_field(&r, "X-Veena-Node"), "n1");
	client_close(&c);
}

/* Reads stay here, and so does what is wrong with the request as such. */
static void test_forward_only_writes(void **state)
{
	(void)state;
	struct reply r;

	ask_once(GET("/v1/topics"), &r);
	assert_reply(&r, 200, NULL);
	ask_once("POST /v1/topics HTTP/1.1\r\nHost: a\r\n\r\n", &r);
	assert_reply(&r, 415, NULL);
	ask_once("POST /v1/topics?x=1 HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n\r\n", &r);
	assert_reply(&r, 400, "bad_parameter");
	pump_all_for(20);
	assert_int_equal(other.count, 0);
}

/* The client hears of its write when its next read here will show it. */
static void test_forward_waits_for_the_own_replica(void **state)
{
	(void)state;
	struct client c;
	struct reply r;
	char index[32];

	client_open(&c);
	client_sends(&c, create_request("t"));
	wait_seen(&other, 1);
	answer_body(&other, 0, &(struct svc_answer){ .status = 201, .index = world.index + 1 }, "{}\n");
	pump_all_for(50);
	assert_false(has_reply(&c));
	snprintf(index, sizeof(index), "%d", (int)world.index + 1);
	add_member("n9", true);
	wait_reply(&c, &r);
	assert_reply(&r, 201, NULL);
	assert_string_equal(reply_field(&r, "X-Veena-Index"), index);
	assert_null(reply_field(&r, "X-Veena-Applied"));
	client_close(&c);
}

/* Not for ever: after 3 s the committed write is answered all the same, and says so. */
static void test_forward_answers_without_the_own_replica(void **state)
{
	(void)state;
	struct client c;
	struct reply r;
	uint64_t began;

	client_open(&c);
	client_sends(&c, create_request("t"));
	wait_seen(&other, 1);
	answer_body(&other, 0, &(struct svc_answer){ .status = 201, .index = world.index + 1 }, "{}\n");
	began = clock_mono_ms();
	wait_reply(&c, &r);
	assert_true(clock_mono_ms() - began >= 2900);
	assert_reply(&r, 201, NULL);
	assert_string_equal(reply_field(&r, "X-Veena-Applied"), "no");
	client_close(&c);
}

/* The link to the leader is new, so a broker is treated like a worker. */
static void test_forward_answers_a_renewal_before_a_registration(void **state)
{
	(void)state;
	static const char *const paths[] = { "/v1/workers/w/heartbeat", "/v1/cluster/members/b/heartbeat" };
	struct client writer, member;
	struct reply r;
	char request[128];

	for (size_t i = 0; i < ARRAY_LEN(paths); i++) {
		const struct svc_answer renewed = { .status = 200, .index = world.index + 1 };

		client_open(&writer);
		client_open(&member);
		client_sends(&writer, "POST /v1/cluster/members HTTP/1.1\r\nHost: a\r\nX-Veena-Client: y\r\n\r\n");
		wait_seen(&other, 2 * i + 1);
		snprintf(request, sizeof(request), "POST %s HTTP/1.1\r\nHost: a\r\nX-Veena-Client: y\r\n\r\n",
		         paths[i]);
		client_sends(&member, request);
		wait_seen(&other, 2 * i + 2);
		answer_body(&other, 2 * i, &renewed, "{}\n");
		answer_body(&other, 2 * i + 1, &renewed, "{}\n");
		wait_reply(&member, &r);
		assert_reply(&r, 200, NULL);
		assert_string_equal(reply_field(&r, "X-Veena-Applied"), "no");
		assert_false(has_reply(&writer));
		add_member(i == 0 ? "n8" : "n9", true);
		wait_reply(&writer, &r);
		assert_null(reply_field(&r, "X-Veena-Applied"));
		client_close(&writer);
		client_close(&member);
	}
}

/* The leader reads nothing more from the first link, as if bulk requests had filled it. */
static void test_forward_sends_heartbeats_on_their_own_link(void **state)
{
	(void)state;
	const char *heartbeat = "POST /v1/cluster/members/b/heartbeat HTTP/1.1\r\nHost: a\r\nX-Veena-Client: y\r\n\r\n";
	struct client writer, broker;
	struct reply r;

	client_open(&writer);
	client_sends(&writer, create_request("t"));
	wait_seen(&other, 1);
	struct net_link *busy = other.link;
	other.link = NULL;
	net_link_pause(busy, true);
	client_open(&broker);
	client_sends(&broker, heartbeat);
	wait_seen(&other, 2);
	answer_body(&other, 1, &(struct svc_answer){ .status = 200, .index = world.index }, "{}\n");
	wait_reply(&broker, &r);
	assert_reply(&r, 200, NULL);
	follow("n3", second.addr);
	while (second.links == 0)
		pump_all();
	struct net_link *idle = second.link;
	second.link = NULL;
	client_sends(&broker, heartbeat);
	wait_seen(&second, 1);
	net_link_free(busy);
	net_link_free(idle);
	client_close(&writer);
	client_close(&broker);
}

/* Many at once, answered in any order, each to its own client. */
static void test_forward_matches_answers(void **state)
{
	(void)state;
	enum { N = 20 };
	struct client c[N];
	struct reply r;
	char name[16], body[64];

	for (int i = 0; i < N; i++) {
		client_open(&c[i]);
		snprintf(name, sizeof(name), "t%d", i);
		client_sends(&c[i], create_request(name));
	}
	wait_seen(&other, N);
	for (size_t i = N; i-- > 0;) {
		snprintf(body, sizeof(body), "%.*s\n", STR_ARG(other.seen[i].call.rq.body));
		answer_body(&other, i, &(struct svc_answer){ .status = 201, .index = world.index }, body);
	}
	for (int i = 0; i < N; i++) {
		wait_reply(&c[i], &r);
		snprintf(body, sizeof(body), "{\"name\":\"t%d\"}\n", i);
		assert_string_equal(r.body, body);
		client_close(&c[i]);
	}
}

/* A link that breaks behind a frame: it says so at once, nobody knows, and the frame is not sent again over the next
 * link (F47). */
static void test_forward_never_sends_twice(void **state)
{
	(void)state;
	struct client c;
	struct reply r;

	client_open(&c);
	client_sends(&c, create_request("t"));
	wait_seen(&other, 1);
	drop_link(&other);
	wait_reply(&c, &r);
	assert_reply(&r, 503, "outcome_unknown");
	assert_non_null(strstr(r.body, "\"outcome\":\"unknown\""));
	assert_null(reply_field(&r, "Retry-After"));
	/* The next one goes over a new link, alone. */
	client_sends(&c, create_request("u"));
	wait_seen(&other, 2);
	assert_true(str_is(other.seen[1].call.rq.body, "{\"name\":\"u\"}"));
	answer_body(&other, 1, &(struct svc_answer){ .status = 201, .index = world.index }, "{}\n");
	wait_reply(&c, &r);
	assert_reply(&r, 201, NULL);
	pump_all_for(50);
	assert_int_equal(other.count, 2);
	assert_int_equal(other.links, 2);
	client_close(&c);
}

/* A leader that is silent: outcome unknown after a while, and its late answer finds nobody. */
static void test_forward_gives_up_waiting(void **state)
{
	(void)state;
	struct client c;
	struct reply r;

	client_open(&c);
	client_sends(&c, create_request("t"));
	wait_seen(&other, 1);
	uint64_t began = clock_mono_ms();

	wait_reply(&c, &r);
	assert_true(clock_mono_ms() - began >= 400);
	assert_reply(&r, 503, "outcome_unknown");
	answer_body(&other, 0, &(struct svc_answer){ .status = 201, .index = world.index }, "{}\n");
	pump_all_for(20);
	assert_false(has_reply(&c));
	client_close(&c);
}

/* Of a silent leader readers hear sooner than writers, also where another one leads meanwhile. */
static void test_forward_gives_up_reads_sooner(void **state)
{
	(void)state;
	struct client asks, writes;
	struct reply r;

	client_open(&asks), client_open(&writes);
	client_sends(&writes, create_request("t"));
	wait_seen(&other, 1);
	for (size_t i = 2; i <= 3; i++) {
		client_sends(&asks, GET("/v1/settings"));
		wait_seen(&other, i);
		if (i == 3)
			follow("n3", second.addr);
		const uint64_t began = clock_mono_ms();
		wait_reply(&asks, &r);
		assert_reply(&r, 503, "not_confirmed");
		assert_true(clock_mono_ms() - began < 4000); /* the old link's time is 5 s */
		assert_false(has_reply(&writes));
	}
	client_close(&asks), client_close(&writes);
}

/* The leader stops reading a link that has too many requests in flight, so a member's request takes another. */
static void test_forward_gives_members_their_own_link(void **state)
{
	(void)state;
	struct client writes, member;
	struct reply r;

	client_open(&writes), client_open(&member);
	client_sends(&writes, create_request("t"));
	wait_seen(&other, 1);
	assert_int_equal(other.links, 1);
	client_sends(&member, GET("/v1/confirm/topics/t"));
	wait_seen(&other, 2);
	assert_int_equal(other.links, 2);
	wait_reply(&member, &r);
	assert_reply(&r, 503, "not_confirmed");
	client_close(&writes), client_close(&member);
}

/* Without a leader a write waits, and then nothing has happened. */
static void test_forward_waits_for_a_leader(void **state)
{
	(void)state;
	struct client c;
	struct reply r;

	follow("", "");
	client_open(&c);
	client_sends(&c, create_request("t"));
	uint64_t began = clock_mono_ms();

	wait_reply(&c, &r);
	assert_in_range(clock_mono_ms() - began, 280, 800);
	assert_reply(&r, 503, "no_leader");
	assert_non_null(strstr(r.body, "\"outcome\":\"none\""));
	assert_string_equal(reply_field(&r, "Retry-After"), "1");
	assert_string_equal(reply_field(&r, "Connection"), "close");
	client_close(&c);
	client_open(&c);
	/* One that appears in time gets it. */
	client_sends(&c, create_request("u"));
	pump_all_for(100);
	follow("n2", other.addr);
	wait_seen(&other, 1);
	answer_body(&other, 0, &(struct svc_answer){ .status = 201, .index = world.index }, "{}\n");
	wait_reply(&c, &r);
	assert_reply(&r, 201, NULL);
	/* So does this node, when it is the one that leads. */
	follow("", "");
	client_sends(&c, create_request("v"));
	pump_all_for(50);
	lead(true);
	wait_reply(&c, &r);
	assert_reply(&r, 201, NULL);
	client_close(&c);
}

/* A leader that nobody answers for is as good as none. */
static void test_forward_to_nobody(void **state)
{
	(void)state;
	struct client c;
	struct reply r;
	char addr[64];
	int fd = listen_loopback();

	snprintf(addr, sizeof(addr), "127.0.0.1:%d", port_of(fd));
	close(fd);
	follow("n4", addr);
	client_open(&c);
	client_sends(&c, create_request("t"));
	wait_reply(&c, &r);
	assert_reply(&r, 503, "no_leader");
	client_close(&c);
}

/* Whoever was asked says it is no leader: nothing happened there, so the request may go where the leader is now. */
static void test_forward_follows_the_leader(void **state)
{
	(void)state;
	struct client c;
	struct reply r;

	client_open(&c);
	client_sends(&c, create_request("t"));
	wait_seen(&other, 1);
	answer_body(&other, 0, &(struct svc_answer){ .status = 503, .not_leader = true }, "{\"code\":\"no_leader\"}\n");
	follow("n3", second.addr);
	wait_seen(&second, 1);
	assert_true(str_is(second.seen[0].call.rq.body, "{\"name\":\"t\"}"));
	answer_body(&second, 0, &(struct svc_answer){ .status = 201, .index = world.index }, "{}\n");
	wait_reply(&c, &r);
	assert_reply(&r, 201, NULL);
	client_close(&c);
}

/* A node that keeps saying so is not asked in a loop, and in the end its word is passed on. */
static void test_forward_does_not_spin(void **state)
{
	(void)state;
	struct client c;
	struct reply r;
	size_t answered = 0;
	uint64_t end = clock_mono_ms() + 2000;

	client_open(&c);
	client_sends(&c, create_request("t"));
	while (!has_reply(&c) && clock_mono_ms() < end) {
		pump_all();
		for (; answered < other.count; answered++)
			answer_body(&other, answered, &(struct svc_answer){ .status = 503, .not_leader = true },
			            "{\"code\":\"no_leader\",\"outcome\":\"none\"}\n");
	}
	client_reply(&c, false, &r);
	assert_reply(&r, 503, "no_leader");
	assert_in_range(other.count, 2, 16);
	client_close(&c);
}

/* The leader changes while an answer is owed: the old link stays until it is in. */
static void test_forward_keeps_the_old_link_for_its_answers(void **state)
{
	(void)state;
	struct client c, d;
	struct reply r;

	client_open(&c);
	client_open(&d);
	client_sends(&c, create_request("old"));
	wait_seen(&other, 1);
	follow("n3", second.addr);
	client_sends(&d, create_request("new"));
	wait_seen(&second, 1);
	answer_body(&other, 0, &(struct svc_answer){ .status = 201, .index = world.index }, "{\"from\":\"n2\"}\n");
	answer_body(&second, 0, &(struct svc_answer){ .status = 201, .index = world.index }, "{\"from\":\"n3\"}\n");
	wait_reply(&c, &r);
	assert_string_equal(r.body, "{\"from\":\"n2\"}\n");
	wait_reply(&d, &r);
	assert_string_equal(r.body, "{\"from\":\"n3\"}\n");
	turn_until(pump_all(), !other.link);
	client_close(&c);
	client_close(&d);
}

/* Answers that do not decode are no answers. */
static void test_forward_distrusts_answers(void **state)
{
	(void)state;
	struct client c;
	struct reply r;
	const struct net_piece junk = { .p = "\xff\xff\xff\x7f", .len = 4 };

	client_open(&c);
	client_sends(&c, create_request("t"));
	wait_seen(&other, 1);
	log_set_sink(swallow, NULL);
	assert_true(net_forward_answer(other.link, other.seen[0].id, &junk, 1));
	wait_reply(&c, &r);
	log_set_sink(NULL, NULL);
	assert_reply(&r, 503, "outcome_unknown");
	client_close(&c);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		FORWARD(test_forward_carries_the_request),
		FORWARD(test_forward_only_writes),
		FORWARD(test_forward_waits_for_the_own_replica),
		FORWARD(test_forward_answers_without_the_own_replica),
		FORWARD(test_forward_answers_a_renewal_before_a_registration),
		PATIENT(test_forward_sends_heartbeats_on_their_own_link),
		FORWARD(test_forward_matches_answers),
		PATIENT(test_forward_never_sends_twice),
		FORWARD(test_forward_gives_up_waiting),
		PATIENT(test_forward_gives_up_reads_sooner),
		PATIENT(test_forward_gives_members_their_own_link),
		FORWARD(test_forward_waits_for_a_leader),
		FORWARD(test_forward_to_nobody),
		FORWARD(test_forward_follows_the_leader),
		FORWARD(test_forward_does_not_spin),
		FORWARD(test_forward_keeps_the_old_link_for_its_answers),
		FORWARD(test_forward_distrusts_answers),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
