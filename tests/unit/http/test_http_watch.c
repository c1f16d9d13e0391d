/* A burst of changes reaches many watchers over several turns, and the thread reports that it is late meanwhile. */
#include "tests/support/http_world.h"

#define WATCHERS 200
#define CHANGES 100 /* Their records fit into one push, but their lines do not. */

static const struct topic topic = { .name = { "t", 1 }, .id = { "1111111111111111", 16 }, .partitions = 1 };

static size_t count_received(struct client *c, const char *text)
{
	size_t count = 0;

	client_recv(c);
	for (const char *at = buf_cstr(&c->in); (at = strstr(at, text)); at++)
		count++;
	return count;
}

static void open_synced(struct client *c, const char *request)
{
	client_open(c);
	client_sends(c, request);
	pump_until(count_received(c, "\"synced\"") == 1);
	buf_clear(&c->in);
}

static void check_burst(const char *request)
{
	struct client clients[WATCHERS];
	struct topic changed = topic;

	for (struct client *c = clients; c < clients + WATCHERS; c++)
		open_synced(c, request);
	assert_int_equal(http_thread_late_since_ms(rig.thread), 0);
	for (changed.retention_ms = 1; changed.retention_ms <= CHANGES; changed.retention_ms++)
		assert_int_equal(apply_command(CMD_TOPIC_UPDATE, &changed), 0);
	const uint64_t began_ms = clock_mono_ms();

	pump_once();
	assert_in_range(http_thread_late_since_ms(rig.thread), began_ms, clock_mono_ms());
	assert_true(count_received(clients, "\"put\"") < CHANGES);
	for (struct client *c = clients; c < clients + WATCHERS; c++)
		pump_until(count_received(c, "\"put\"") == CHANGES);
	assert_int_equal(http_thread_late_since_ms(rig.thread), 0);
	for (struct client *c = clients; c < clients + WATCHERS; c++)
		client_close(c);
}

static void test_push_is_bounded_by_its_lines(void **state)
{
	(void)state;
	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &topic), 0);
	check_burst(GET("/v1/watch?domains=topics&initial=true"));
}

static void test_topic_lines_of_brokers_count_towards_the_bound(void **state)
{
	const struct cmd_topic_replicas two = { topic.name, topic.id, .replicas = { .value = 2, .set = true } };
	const struct str ids[] = { S("b1"), S("b2") };
	const struct cmd_replicas_place place = { topic.name, topic.id, 0, { ids, 2 } };

	(void)state;
	add_member("b1", true);
	add_member("b2", true);
	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &topic), 0);
	assert_int_equal(apply_command(CMD_TOPIC_REPLICAS, &two), 0);
	assert_int_equal(apply_command(CMD_REPLICAS_PLACE, &place), 0);
	check_burst(GET("/v1/watch?domains=assignments,topics&member=b1&topics_of=b1&initial=true"));
}

/* A small change for each turn exceeds the rate of sends, however slow the machine is: the clock stands still. */
static void test_small_sends_to_brokers_are_batched_beyond_the_rate(void **state)
{
	struct client brokers[WATCHERS], other;
	struct topic changed = topic;

	(void)state;
	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &topic), 0);
	open_synced(&other, GET("/v1/watch?domains=topics&initial=true"));
	for (struct client *c = brokers; c < brokers + WATCHERS; c++)
		open_synced(c, GET("/v1/watch?domains=assignments,topics,members&member=b1&initial=true"));
	const uint64_t now_ms = clock_mono_ms();
	const size_t burst = HTTP_WATCH_SENDS_PER_S / WATCHERS;
	uint64_t due_ms = 0;

	for (changed.retention_ms = 1; changed.retention_ms <= 2 * (int64_t)burst; changed.retention_ms++) {
		assert_int_equal(apply_command(CMD_TOPIC_UPDATE, &changed), 0);
		due_ms = http_watch_turn(rig.thread, now_ms);
	}
	assert_int_equal(count_received(&other, "\"put\""), 2 * burst);
	assert_in_range(count_received(brokers, "\"put\""), burst - 2, burst + 1);
	assert_in_range(due_ms, now_ms + 1, now_ms + HTTP_WATCH_DEFER_MAX_MS);
	add_member("b1", true);
	(void)http_watch_turn(rig.thread, now_ms);
	assert_int_equal(count_received(brokers, "\"put\""), 2 * burst + 1); /* Its own record does not wait. */
	add_member("b2", true);
	(void)http_watch_turn(rig.thread, now_ms);
	assert_int_equal(count_received(brokers, "\"put\""), 2 * burst + 1);
	client_close(&brokers[0]);
	for (struct client *c = brokers + 1; c < brokers + WATCHERS; c++) {
		pump_until(count_received(c, "\"put\"") == 2 * burst + 2);
		client_close(c);
	}
	client_close(&other);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		RIG(test_small_sends_to_brokers_are_batched_beyond_the_rate),
		RIG(test_push_is_bounded_by_its_lines),
		RIG(test_topic_lines_of_brokers_count_towards_the_bound),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
