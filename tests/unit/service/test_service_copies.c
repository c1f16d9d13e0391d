/* Leaders of partitions report their copies: who is in sync, what goes through the log, and what is refused. */
#include "base/mem.h"
#include "fsm/partitions/progress.h"
#include "tests/support/service_world.h"

#define ID "1111111111111111"

static struct answered a;

/* ---- the rule ---- */

static bool is_in_sync(bool now, bool alive, uint64_t leo, uint64_t leader_leo, uint64_t high_watermark, uint64_t lag)
{
	const struct fsm_replica_progress c = { now, alive, leo, leader_leo, high_watermark, .lag = lag };

	return fsm_replica_is_in_sync(&c);
}

/* Out by the lag, in only past everything acknowledged; a dead member keeps its place while it lacks nothing. */
static void test_who_is_in_sync(void **state)
{
	(void)state;
	assert_true(is_in_sync(true, true, 90, 100, 100, 10));
	assert_false(is_in_sync(true, true, 89, 100, 100, 10));
	assert_true(is_in_sync(true, true, 0, 10, 10, 10)); /* a short log: nobody lags */
	assert_false(is_in_sync(false, true, 99, 100, 100, 10));
	assert_true(is_in_sync(false, true, 100, 100, 100, 10));
	assert_true(is_in_sync(false, true, 95, 100, 95, 10));
	assert_false(is_in_sync(false, true, 80, 100, 80, 10)); /* past what is acknowledged, and behind by more */
	assert_false(is_in_sync(false, false, 100, 100, 100, 10));
	assert_true(is_in_sync(true, false, 100, 100, 100, 10));
	assert_false(is_in_sync(true, false, 99, 100, 99, 10)); /* acknowledgements would wait for it */
}

/* ---- a partition with copies ---- */

static char sessions[5][24]; /* of b1 to b4 */

static void add_broker(int n)
{
	char id[3] = { 'b', (char)('0' + n), '\0' }, session[17];

	snprintf(session, sizeof(session), "%016d", n);
	snprintf(sessions[n], sizeof(sessions[n]), "%s:%s", id, session);

	const struct cmd_member_register c = {
		.id = str_of(id), .addr = S("h:1"), .store_id = S(""), .session = str_of(session), .at = 1
	};

	assert_int_equal(apply_command(CMD_MEMBER_REGISTER, &c), 0);
}

static int do_lead(uint64_t epoch, const char *leader)
{
	const struct cmd_leader_change c = { .topic = S("orders"),
		                             .expect_id = S(ID),
		                             .expect_epoch = epoch,
		                             .leader = str_of(leader),
		                             .reason = S("") };

	return apply_command(CMD_LEADER_CHANGE, &c);
}

static int do_sync(uint64_t epoch, const char *replica, bool in_sync)
{
	const struct cmd_in_sync_change c = { S("orders"), S(ID), 0, epoch, str_of(replica), in_sync };

	return apply_command(CMD_IN_SYNC_CHANGE, &c);
}

/* Three partitions with a copy on b1 (leads), b2 and b3; a record may be 10 behind. */
static void make_orders(const char *id)
{
	const struct str ids[] = { S("b1"), S("b2"), S("b3") };
	const struct topic t = { .name = S("orders"), .id = str_of(id), .partitions = 3, .created_at = 1 };
	const struct cmd_topic_replicas r = { .topic = t.name,
		                              .expect_id = t.id,
		                              .replicas = { .value = 3, .set = true },
		                              .replica_lag = { .value = 10, .set = true } };

	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &t), 0);
	assert_int_equal(apply_command(CMD_TOPIC_REPLICAS, &r), 0);
	for (int64_t p = 0; p < 3; p++) {
		const struct cmd_replicas_place c = { t.name, t.id, p, { ids, 3 } };

		assert_int_equal(apply_command(CMD_REPLICAS_PLACE, &c), 0);
	}
}

static int setup(void **state)
{
	int rc = world_setup(state);

	for (int i = 1; i <= 4; i++)
		add_broker(i);
	make_orders(ID);
	return rc;
}

/* One report as JSON. */
static const char *said_of(int partition, uint64_t epoch, const char *replica, uint64_t leo, uint64_t leader_leo,
                           uint64_t high_watermark)
{
	static char text[4][256];
	static unsigned turns;
	char *out = text[turns++ % 4];

	snprintf(out, sizeof(text[0]),
	         "{\"topic\":\"orders\",\"topic_id\":\"" ID
	         "\",\"partition\":%d,\"leader_epoch\":%llu,\"replica\":\"%s\","
	         "\"leo\":%llu,\"leader_leo\":%llu,\"high_watermark\":%llu}",
	         partition, (unsigned long long)epoch, replica, (unsigned long long)leo, (unsigned long long)leader_leo,
	         (unsigned long long)high_watermark);
	return out;
}

static char body[2048];

static struct svc_request report_of(int broker, const char *first, const char *second)
{
	snprintf(body, sizeof(body), "{\"reports\":[%s%s%s]}", first, second ? "," : "", second ? second : "");

	struct svc_request rq = request_of(SVC_REPLICAS_FETCH, NULL, body);

	rq.session = str_of(sessions[broker]);
	return rq;
}

static void report(int broker, const char *first, const char *second)
{
	const struct svc_request rq = report_of(broker, first, second);

	run_to_end(&rq, &a);
}

/* Nothing changes: nothing is proposed, and the answer waits until a majority confirmed that this node leads. */
static void test_a_report_without_news(void **state)
{
	const raft_index before = world.index;
	const struct svc_request rq = report_of(1, said_of(0, 1, "b2", 95, 100, 90), NULL);

	(void)state;
	memset(&a, 0, sizeof(a));
	svc_run(world.svc[0], &rq, on_done, &a);
	assert_int_equal(a.count, 0);
	assert_int_equal(world.proposal_count, 0);
	answer_read(0, world.index);
	assert_answer(&a, 200, "");
	assert_holds(
	    &a, "{\"reports\":[{\"leader_epoch\":1,\"in_sync\":[\"b1\",\"b2\",\"b3\"],\"changed\":false,\"index\":");
	assert_int_equal(world.index, before);
	/* The least end is known once all in sync were heard of. */
	report(1, said_of(0, 1, "b3", 93, 101, 90), NULL);
	assert_holds(&a, "\"min_isr_leo\":93,");
}

/* Out, and in again only with everything that was acknowledged; each change is one entry behind the session. */
static void test_the_set_changes_through_the_log(void **state)
{
	const raft_index before = world.index;

	(void)state;
	report(1, said_of(0, 1, "b2", 50, 100, 90), said_of(1, 1, "b2", 50, 100, 90));
	assert_answer(&a, 200, "");
	assert_holds(&a, "[{\"leader_epoch\":1,\"in_sync\":[\"b1\",\"b3\"],\"changed\":true,");
	assert_holds(&a, "},{\"leader_epoch\":1,\"in_sync\":[\"b1\",\"b3\"],\"changed\":true,");
	assert_int_equal(world.index, before + 1);
	report(1, said_of(0, 1, "b2", 95, 100, 96), NULL);
	assert_holds(&a, "\"in_sync\":[\"b1\",\"b3\"],\"changed\":false,");
	report(1, said_of(0, 1, "b2", 96, 100, 96), NULL);
	assert_holds(&a, "\"in_sync\":[\"b1\",\"b2\",\"b3\"],\"changed\":true,");
	assert_int_equal(world.index, before + 2);
}

/* One request evicts a silent follower from a few partitions only. A follower that is heard has no such limit. */
static void test_mass_evictions_are_left_to_the_controller(void **state)
{
	const struct cmd_member_register member = {
		.id = S("b2"), .addr = S("h:1"), .store_id = S(""), .session = S("0000000000000002"), .at = 1
	};
	const struct cmd_broker_register c = {
		.member = &member, .features = BROKER_LEASE, .running_session = member.session, .stopped_session = S("")
	};
	struct buf text = { 0 };

	(void)state;
	assert_int_equal(apply_command(CMD_BROKER_REGISTER, &c), 0);
	const struct cmd_broker_timeout silent = { .id = S("b2"), .silent_from = world.index };

	assert_int_equal(apply_command(CMD_BROKER_TIMEOUT, &silent), 0);
	buf_puts(&text, "{\"reports\":[");
	for (int i = 0; i < 16; i++)
		buf_printf(&text, "%s,", said_of(0, 1, "b2", 50, 100, 90));
	buf_printf(&text, "%s,%s]}", said_of(1, 1, "b2", 50, 100, 90), said_of(2, 1, "b3", 50, 100, 90));
	struct svc_request rq = request_of(SVC_REPLICAS_FETCH, NULL, buf_cstr(&text));

	rq.session = str_of(sessions[1]);
	run_to_end(&rq, &a);
	buf_fini(&text);
	report(1, said_of(1, 1, "b1", 100, 100, 90), said_of(2, 1, "b1", 100, 100, 90));
	assert_holds(&a, "[{\"leader_epoch\":1,\"in_sync\":[\"b1\",\"b2\",\"b3\"],");
	assert_holds(&a, "},{\"leader_epoch\":1,\"in_sync\":[\"b1\",\"b2\"],");
	report(1, said_of(1, 1, "b2", 50, 100, 90), NULL);
	assert_holds(&a, "\"in_sync\":[\"b1\",\"b3\"],\"changed\":true,");
}

/* The leader's ends are seen by whoever asks it, and count for no tag; the next leader has heard nothing yet. */
static void test_ends_are_the_leaders_memory(void **state)
{
	struct answered row;
	struct svc_request rq = request_of(SVC_TOPIC_ASSIGNMENT, "orders", NULL);

	(void)state;
	rq.partition = 0;
	run_to_end(&rq, &row);
	assert_null(strstr(row.body, "\"leo\""));
	report(1, said_of(0, 1, "b2", 95, 100, 90), NULL);
	struct answered with;
	run_to_end(&rq, &with);
	assert_holds(&with, "{\"id\":\"b1\",\"in_sync\":true,\"leo\":100},{\"id\":\"b2\",\"in_sync\":true,\"leo\":95},"
	                    "{\"id\":\"b3\",\"in_sync\":true}");
	assert_string_equal(with.etag, row.etag);
	lead(false);
	run_to_end(&rq, &with);
	assert_string_equal(with.body, row.body);
	lead(true);
	run_to_end(&rq, &with);
	assert_string_equal(with.body, row.body);
	report(1, said_of(0, 1, "b2", 96, 100, 90), NULL);
	assert_null(strstr(a.body, "min_isr_leo")); /* b3 was not heard of in this term */
}

/* Whoever led before, leads another partition, or was replaced as a process changes nothing. */
static void test_reports_that_count_for_nothing(void **state)
{
	(void)state;
	assert_int_equal(do_lead(1, "b2"), 0);
	const raft_index before = world.index;

	report(1, said_of(0, 1, "b3", 0, 100, 0), said_of(1, 1, "b3", 95, 100, 90));
	assert_answer(&a, 200, "");
	assert_holds(&a, "[{\"code\":\"stale_epoch\"},{\"leader_epoch\":1,");
	report(1, said_of(0, 2, "b3", 0, 100, 0), NULL);
	assert_holds(&a, "[{\"code\":\"not_partition_leader\"}]");
	report(2, said_of(7, 2, "b3", 0, 100, 0), NULL);
	assert_holds(&a, "[{\"code\":\"partition_not_found\"}]");
	const struct cmd_member_register c = {
		.id = S("b1"), .addr = S("h:1"), .store_id = S(""), .session = S("9999999999999999"), .at = 1
	};
	assert_int_equal(apply_command(CMD_MEMBER_REGISTER, &c), 0);
	report(1, said_of(1, 1, "b3", 0, 100, 0), NULL);
	assert_answer(&a, 409, "session_replaced");
	assert_int_equal(world.index, before + 1);
	/* In the epoch of a leader that is gone, nobody reports. */
	assert_int_equal(do_lead(2, ""), 0);
	report(2, said_of(0, 2, "b3", 0, 100, 0), NULL);
	assert_holds(&a, "[{\"code\":\"stale_epoch\"}]");
}

/* F38: what is said of a former topic takes nobody out of the next one's copies, be they the same members. */
static void test_F38_reports_of_a_former_topic(void **state)
{
	(void)state;
	assert_int_equal(apply_command(CMD_TOPIC_DELETE, &(struct cmd_name){ S("orders") }), 0);
	make_orders("2222222222222222");
	const raft_index before = world.index;

	report(1, said_of(0, 1, "b2", 50, 100, 90), NULL);
	assert_answer(&a, 200, "");
	assert_holds(&a, "{\"reports\":[{\"code\":\"topic_changed\"}]");
	assert_int_equal(world.index, before);
}

/* A stranger becomes a copy by its first report while there are too few; one that was replaced stays away. */
static void test_an_unknown_replica(void **state)
{
	const struct cmd_replicas_change gone = { .topic = S("orders"),
		                                  .expect_id = S(ID),
		                                  .expect_epoch = 1,
		                                  .add = S(""),
		                                  .remove = S("b3"),
		                                  .reason = S("") };

	(void)state;
	report(1, said_of(0, 1, "b4", 100, 100, 100), NULL);
	assert_holds(&a, "[{\"code\":\"enough_replicas\"}]");
	assert_int_equal(apply_command(CMD_REPLICAS_CHANGE, &gone), 0);
	report(1, said_of(0, 1, "b9", 100, 100, 100), NULL);
	assert_holds(&a, "[{\"code\":\"member_not_found\"}]");
	report(1, said_of(0, 1, "b4", 5, 100, 100), NULL);
	assert_holds(&a, "\"in_sync\":[\"b1\",\"b2\"],\"changed\":true,");
	report(1, said_of(0, 1, "b4", 100, 100, 100), NULL);
	assert_holds(&a, "\"in_sync\":[\"b1\",\"b2\",\"b4\"],\"changed\":true,");
}

/* One partition got another leader between check and log: the others' changes go through all the same. */
static void test_what_the_log_refuses_is_left_out(void **state)
{
	const struct svc_request rq = report_of(1, said_of(0, 1, "b3", 0, 100, 0), said_of(1, 1, "b3", 0, 100, 0));

	(void)state;
	memset(&a, 0, sizeof(a));
	svc_run(world.svc[0], &rq, on_done, &a);
	answer_read(0, world.index);
	assert_int_equal(world.proposal_count, 1);
	assert_int_equal(do_lead(1, "b2"), 0);
	commit_one();
	assert_int_equal(a.count, 0);
	commit_one();
	assert_answer(&a, 200, "");
	assert_holds(&a,
	             "[{\"code\":\"stale_epoch\"},{\"leader_epoch\":1,\"in_sync\":[\"b1\",\"b2\"],\"changed\":true,");
}

static void test_bodies_that_are_refused(void **state)
{
	static char many[64 + 1001 * 180];
	size_t n = (size_t)snprintf(many, sizeof(many), "{\"reports\":[");

	(void)state;
	report(1, said_of(0, 1, "b2", 101, 100, 90), NULL);
	assert_answer(&a, 400, "bad_field");
	assert_holds(&a, "\"field\":\"reports[0].leo\"");
	report(1, said_of(0, 1, "b2", 1, 100, 90), said_of(0, 1, "b2", 1, 100, 101));
	assert_holds(&a, "\"field\":\"reports[1].high_watermark\"");
	for (int i = 0; i < 1001; i++)
		n += (size_t)snprintf(many + n, sizeof(many) - n, "%s%s", i ? "," : "", said_of(0, 1, "b2", 1, 1, 1));
	snprintf(many + n, sizeof(many) - n, "]}");
	struct svc_request rq = request_of(SVC_REPLICAS_FETCH, NULL, many);
	run_to_end(&rq, &a);
	assert_answer(&a, 400, "bad_field");
	rq.body = S("{\"reports\":[]}");
	run_to_end(&rq, &a);
	assert_answer(&a, 400, "bad_field");
}

/* ---- operators ---- */

static void change(enum svc_op op, const char *text)
{
	struct svc_request rq = request_of(op, "orders", text);

	rq.partition = 0;
	run_to_end(&rq, &a);
}

/* Every refusal of handing a leader over and of changing the set. */
static void test_what_operators_are_refused(void **state)
{
#define AS "\"topic_id\":\"" ID "\""
	static const struct {
		enum svc_op op;
		const char *body;
		int status;
		const char *code;
	} rows[] = {
		{ SVC_LEADER_SET, "{" AS ",\"leader\":\"b2\",\"expected_epoch\":2}", 409, "stale_epoch" },
		{ SVC_LEADER_SET, "{" AS ",\"leader\":\"b1\",\"expected_epoch\":1}", 409, "already_owner" },
		{ SVC_LEADER_SET, "{" AS ",\"leader\":\"b4\",\"expected_epoch\":1}", 409, "not_in_sync" },
		{ SVC_LEADER_SET, "{" AS ",\"leader\":\"b3\",\"expected_epoch\":1}", 409, "target_not_alive" },
		{ SVC_LEADER_SET, "{\"topic_id\":\"x\",\"leader\":\"b2\",\"expected_epoch\":1}", 409, "topic_changed" },
		{ SVC_LEADER_SET, "{" AS ",\"leader\":\"b2\"}", 400, "bad_field" },
		{ SVC_REPLICAS_SET, "{" AS "}", 400, "bad_field" },
		{ SVC_REPLICAS_SET, "{" AS ",\"add\":\"b2\"}", 409, "already_owner" },
		{ SVC_REPLICAS_SET, "{" AS ",\"add\":\"b9\"}", 404, "member_not_found" },
		{ SVC_REPLICAS_SET, "{" AS ",\"add\":\"b4\"}", 409, "target_draining" },
		{ SVC_REPLICAS_SET, "{" AS ",\"remove\":\"b1\"}", 409, "not_in_sync" },
		{ SVC_REPLICAS_SET, "{" AS ",\"remove\":\"b4\"}", 409, "not_in_sync" },
		{ SVC_REPLICAS_SET, "{\"topic_id\":\"x\",\"remove\":\"b2\"}", 409, "topic_changed" },
	};
#undef AS
	const struct cmd_name dead = { S("b3") };
	const struct cmd_member_draining drain = { S("b4"), true };
	const raft_index before = world.index + 2;

	(void)state;
	assert_int_equal(apply_command(CMD_MEMBER_DEAD, &dead), 0);
	assert_int_equal(apply_command(CMD_MEMBER_DRAINING, &drain), 0);
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		change(rows[i].op, rows[i].body);
		assert_answer(&a, rows[i].status, rows[i].code);
	}
	assert_int_equal(world.index, before);
}

/* A copy that is missing, or lacks something, is told with what is to come of it. */
static void test_why_tells_of_copies(void **state)
{
	const struct cmd_topic_replicas more = { .topic = S("orders"),
		                                 .expect_id = S(ID),
		                                 .replicas = { .value = 4, .set = true } };

	(void)state;
	ask(SVC_WHY, "orders", NULL, &a);
	assert_answer(&a, 200, "");
	assert_null(strstr(a.body, "cop"));
	assert_int_equal(do_sync(1, "b3", false), 0);
	ask(SVC_WHY, "orders", NULL, &a);
	assert_holds(&a, "\"code\":\"copy_behind\",\"reason\":\"the replica on b3 is not in sync\",\"blocked_by\":"
	                 "{\"member\":\"b3\",\"status\":\"alive\"},\"next\":\"b3 catches up");
	assert_int_equal(apply_command(CMD_MEMBER_DEAD, &(struct cmd_name){ S("b3") }), 0);
	ask(SVC_WHY, "orders", NULL, &a);
	assert_holds(&a, "\"status\":\"dead\"},\"next\":\"restart b3 so that its replica can catch up\"");
	assert_int_equal(apply_command(CMD_TOPIC_REPLICAS, &more), 0);
	ask(SVC_WHY, "orders", NULL, &a);
	assert_holds(&a, "\"code\":\"copies_missing\",\"reason\":\"the partition has 3 of 4 replicas\",\"next\":\"the "
	                 "rebalance adds");
	assert_int_equal(apply_command(CMD_MEMBER_DEAD, &(struct cmd_name){ S("b4") }), 0);
	assert_int_equal(apply_command(CMD_MEMBER_DEAD, &(struct cmd_name){ S("n1") }), 0);
	ask(SVC_WHY, "orders", NULL, &a);
	assert_holds(&a, "\"next\":\"start or uncordon another member");
	/* Whoever leads and is gone leaves nobody in sync: that is an alarm. */
	assert_int_equal(do_sync(1, "b2", false), 0);
	assert_int_equal(apply_command(CMD_MEMBER_DEAD, &(struct cmd_name){ S("b1") }), 0);
	assert_int_equal(do_lead(1, ""), 0);
	ask(SVC_STATUS, NULL, NULL, &a);
	assert_holds(&a, "\"code\":\"leaderless\",\"message\":\"1 partition has no leader; run `veena why orders/0`\"");
}

/* ---- what the log says ---- */

static char lines[4096];

static void keep_line(void *arg, enum log_level level, const char *line)
{
	const size_t n = strlen(lines);

	(void)arg;
	snprintf(lines + n, sizeof(lines) - n, "%d %s\n", (int)level, line);
}

/* Refusals that come with an election are for who debugs; any other is an error, once a second. */
static void test_refusals_are_quiet_in_elections_and_loud_else(void **state)
{
	(void)state;
	lines[0] = '\0';
	log_set_sink(keep_line, NULL);
	assert_int_equal(do_lead(1, "b2"), 0);
	report(1, said_of(0, 1, "b3", 0, 100, 0), NULL);
	assert_string_equal(lines, "");
	log_configure(LOG_LEVEL_DEBUG, LOG_FORMAT_TEXT);
	report(1, said_of(0, 1, "b3", 0, 100, 0), NULL);
	assert_non_null(strstr(lines, "code=stale_epoch"));
	log_configure(LOG_LEVEL_ERROR, LOG_FORMAT_TEXT);
	lines[0] = '\0';
	report(1, said_of(7, 1, "b3", 0, 100, 0), said_of(8, 1, "b3", 0, 100, 0));
	log_set_sink(NULL, NULL);
	assert_non_null(strstr(lines, "code=partition_not_found topic=\"orders\" partition=7"));
	assert_null(strstr(lines, "partition=8"));
}

/* ---- why not the lag alone ---- */

/* The rule of systems that ask for nothing but a small lag. */
static bool seed_rule(uint64_t leo, uint64_t leader_leo, uint64_t lag)
{
	return leader_leo <= lag || leo >= leader_leo - lag;
}

/* b3 was away. 100 records are acknowledged by b1 and b2, b3 has 95, and 10 may be missing. The lag alone makes it an
 * heir: both others die, it leads, and five acknowledged records are gone. Here it waits until it has them. */
static void test_seed_rule_would_elect_what_lacks_data(void **state)
{
	const uint64_t acknowledged = 100, has = 95;

	(void)state;
	assert_int_equal(do_sync(1, "b3", false), 0);
	assert_true(seed_rule(has, acknowledged, 10));
	report(1, said_of(0, 1, "b3", has, acknowledged, acknowledged), NULL);
	assert_holds(&a, "\"in_sync\":[\"b1\",\"b2\"],\"changed\":false,");
	assert_int_equal(do_lead(1, "b3"), FSM_NOT_IN_SYNC);
	/* What the seed would have written, and what would have come of it. */
	assert_int_equal(do_sync(1, "b3", seed_rule(has, acknowledged, 10)), 0);
	assert_int_equal(do_lead(1, "b3"), 0);
	assert_true(has < acknowledged);
}

/* A report that b3 has all that is acknowledged is on its way for long. Meanwhile its leader hears from a later one
 * that b3 is not in sync, and acknowledges more. When the first one arrives, the numbers in it are good by every rule:
 * only the session tells that it is late. So a leader registers anew before it gives up on an answer. */
static void test_a_late_report_is_stopped_by_the_session(void **state)
{
	(void)state;
	for (int registers = 0; registers < 2; registers++) {
		assert_int_equal(do_sync(1, "b3", false), 0);
		char late[24];
		memcpy(late, sessions[1], sizeof(late));
		if (registers) {
			const struct cmd_member_register c = { .id = S("b1"),
				                               .addr = S("h:1"),
				                               .store_id = S(""),
				                               .session = S("7777777777777777"),
				                               .at = 1 };
			assert_int_equal(apply_command(CMD_MEMBER_REGISTER, &c), 0);
			snprintf(sessions[1], sizeof(sessions[1]), "b1:7777777777777777");
		}
		report(1, said_of(0, 1, "b2", 100, 100, 100), NULL);
		assert_holds(&a, "\"in_sync\":[\"b1\",\"b2\"]");
		struct svc_request rq = report_of(1, said_of(0, 1, "b3", 100, 100, 100), NULL);
		rq.session = str_of(late);
		run_to_end(&rq, &a);
		if (registers)
			assert_answer(&a, 409, "session_replaced");
		else
			assert_holds(&a, "\"in_sync\":[\"b1\",\"b2\",\"b3\"]"); /* and it lacks what came since */
	}
}

#define COPIES(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_who_is_in_sync),
		COPIES(test_a_report_without_news),
		COPIES(test_the_set_changes_through_the_log),
		COPIES(test_mass_evictions_are_left_to_the_controller),
		COPIES(test_ends_are_the_leaders_memory),
		COPIES(test_reports_that_count_for_nothing),
		COPIES(test_F38_reports_of_a_former_topic),
		COPIES(test_an_unknown_replica),
		COPIES(test_what_the_log_refuses_is_left_out),
		COPIES(test_bodies_that_are_refused),
		COPIES(test_what_operators_are_refused),
		COPIES(test_why_tells_of_copies),
		COPIES(test_refusals_are_quiet_in_elections_and_loud_else),
		COPIES(test_seed_rule_would_elect_what_lacks_data),
		COPIES(test_a_late_report_is_stopped_by_the_session),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
