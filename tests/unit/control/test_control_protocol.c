/* The partition protocol through the real service, state machine, controllers and shipped policies. */
#include "tests/support/protocol_world.h"

#include "fsm/members/steps.h"

static void report_fenced(int replica, unsigned long long version, unsigned long long registration)
{
	char more[96];
	snprintf(more, sizeof(more), ",'version':%llu,'replica_registration':%llu", version, registration);
	report_with(replica, 9, 9, 9, more);
}

static void evict(int replica)
{
	report_with(replica, 9, 9, 9, ",'in_sync':false");
}

static void report_log_end(int broker, int epoch, int leo)
{
	describe();
	const struct inventory_item item = { S("t"),          S(ID1),        0,
		                             (uint64_t)epoch, (uint64_t)leo, .leader_epoch = seen.epoch };
	assert_int_equal(
	    apply_command(CMD_INVENTORY, &(struct cmd_inventory){ str_of(ids[broker]), .partitions = { &item, 1 } }),
	    0);
}

static void test_unclean_restart_loses_leadership(void **state)
{
	(void)state;
	begin(LEGACY, NULL);
	restart(1, LEGACY);
	EXPECT("1: none b1 *b2 *b3");
	run(100);
	EXPECT("2: b2 b1 *b2 *b3");
	restart(3, LEGACY);
	EXPECT("3: b2 b1 *b2 b3");
	restart(2, LEGACY); /* No safer replica exists. */
	EXPECT("4: b2 b1 *b2 b3");
}

static void test_proof_keeps_status(void **state)
{
	(void)state;
	char old[32], proof[160];
	begin(MODERN, NULL);
	const unsigned long long registration = registrations[1];
	memcpy(old, sessions[1], sizeof(old));
	register_again(1, MODERN);
	memcpy(sessions[1], old, sizeof(old)); /* The response was lost. */
	register_again(1, MODERN);
	assert_int_equal(registrations[1], registration);
	snprintf(proof, sizeof(proof), MODERN ",'previous_session':'%s'", sessions[2] + 3);
	restart(2, proof);
	EXPECT("1: b1 *b1 *b2 *b3");
	restart(2, proof); /* A marker counts once. */
	EXPECT("1: b1 *b1 b2 *b3");
}

static void test_late_reports_change_nothing(void **state)
{
	(void)state;
	begin(MODERN, NULL);
	const unsigned long long registration = registrations[2];
	restart(2, MODERN);
	describe();
	const unsigned long long version = seen.version;
	report_fenced(2, version, registration);
	assert_holds(&last, "stale_registration");
	evict(2);
	report_fenced(2, version, registrations[2]);
	assert_holds(&last, "stale_version");
	EXPECT("1: b1 *b1 b2 *b3");
	report_fenced(2, number("version"), registrations[2]);
	EXPECT("1: b1 *b1 *b2 *b3");
}

static void test_position_of_a_restarted_legacy_follower_is_void(void **state)
{
	(void)state;
	char version[48];
	begin(MODERN, NULL);
	register_again(2, LEGACY);
	restart(2, LEGACY);
	EXPECT("2: b1 *b1 b2 *b3");
	restart(2, MODERN);
	describe();
	snprintf(version, sizeof(version), ",'version':%llu", seen.version);
	report_with(2, 9, 9, 9, version);
	assert_holds(&last, "stale_registration");
	EXPECT("2: b1 *b1 b2 *b3");
}

static void test_short_replica_leaves_after_grace_in_new_epoch(void **state)
{
	(void)state;
	begin(LEGACY, NULL);
	restart(1, LEGACY);
	run(100);
	report(3, 5, 9, 9);
	hear("123", 9);
	report(3, 6, 9, 9);
	EXPECT("2: b2 b1 *b2 *b3");
	hear("123", 2);
	report(3, 7, 9, 9);
	EXPECT("2: b2 b1 *b2 b3");
	report(3, 9, 9, 9);
	EXPECT("2: b2 b1 *b2 *b3");
	report(3, 8, 9, 9);
	EXPECT("2: b2 b1 *b2 b3");
}

static void test_stalled_replica_leaves_with_byte_offsets(void **state)
{
	(void)state;
	begin("'features':['byte_offsets']", NULL);
	brake("liveness", true); /* It would set the slow replica aside first. */
	hear("123", 40);         /* Absent reports evict nothing. */
	for (int s = 1; s <= 17; s++) {
		EXPECT("1: b1 *b1 *b2 *b3");
		report(2, s * 300000, (s + 1) * 300000, 100);
		report(3, 100, (s + 1) * 300000, 100);
		hear("123", 1);
	}
	report(3, 100, 9000000, 100);
	EXPECT("1: b1 *b1 *b2 b3");
}

static void test_crashed_follower_leaves_at_failover_timeout(void **state)
{
	(void)state;
	begin(LEGACY, NULL);
	hear("12", 9);
	EXPECT("1: b1 *b1 *b2 *b3");
	hear("12", 1);
	EXPECT("1: b1 *b1 *b2 b3");
}

static void test_eligible_replica_leads(void **state)
{
	(void)state;
	begin(MODERN, "'min_in_sync':2");
	evict(2);
	evict(3);
	assert_holds(&last, "\"eligible\":[\"b3\"]");
	EXPECT("1: b1 *b1 b2 +b3");
	hear("23", 11);
	report(3, 9, 9, 9);
	EXPECT("2: b3 +b1 b2 *b3");
	report(2, 9, 9, 9);
	EXPECT("2: b3 b1 *b2 *b3");
}

static void test_min_in_sync_needs_a_leader_that_enforces_it(void **state)
{
	(void)state;
	begin(LEGACY, "'min_in_sync':3");
	evict(2);
	EXPECT("1: b1 *b1 b2 *b3");
	assert_int_equal(call(0, SVC_TOPIC_ALTER, "{'replicas':2}"), 400);
	assert_int_equal(call(0, SVC_TOPIC_ALTER, "{'min_in_sync':0}"), 400);
	assert_int_equal(call(0, SVC_TOPIC_ALTER, "{'write_without_lease':true}"), 200);
	assert_holds(&last, "\"min_in_sync\":3,\"write_without_lease\":true");
	assert_int_equal(call(0, SVC_TOPIC_ALTER, "{'unclean':true}"), 400);
}

static void test_any_replica_leads_after_all_were_silent(void **state)
{
	(void)state;
	begin(LEGACY, NULL);
	hear("23", 2);
	hear("3", 2);
	hear("", 40);
	EXPECT("3: none +b1 +b2 *b3");
	hear("1", 1);
	EXPECT("4: b1 *b1 +b2 +b3");
}

static void crash_all(const char *topic_fields)
{
	begin(MODERN, topic_fields);
	for (int b = 1; b <= 3; b++)
		restart(b, MODERN);
	report_log_end(1, 0, 50);
	report_log_end(2, 1, 7);
	hear("123", 2);
	EXPECT("1: none b1 b2 b3");
}

static void test_best_log_leads_once_all_reported(void **state)
{
	(void)state;
	crash_all(NULL);
	push("failover", "return { elect = function() return 'b1' end }");
	report_log_end(3, 1, 8);
	hear("123", 2);
	EXPECT("1: none b1 b2 b3");
	push("failover", "return { elect = function() return 'b3' end }");
	hear("123", 2);
	EXPECT("2: b3 b1 b2 *b3");
}

static void test_unclean_topic_waits_only_for_live_replicas(void **state)
{
	(void)state;
	crash_all("'unclean':true");
	hear("12", 11);
	EXPECT("2: b2 b1 *b2 b3");
}

static void test_operator_elects_best_log(void **state)
{
	(void)state;
	crash_all(NULL);
	hear("12", 40);
	call(0, SVC_LEADER_ELECT, "{'topic_id':'" ID1 "'}");
	assert_answer(&last, 409, "data_loss");
	call(0, SVC_WHY, "{}");
	assert_holds(&last, "\"blocked_by\":{\"member\":\"b3\"");
	assert_int_equal(call(0, SVC_LEADER_ELECT, "{'topic_id':'" ID1 "','accept_data_loss':true}"), 200);
	EXPECT("2: b2 b1 *b2 b3");
}

static void test_lease_survives_setting_change_and_controller_failover(void **state)
{
	(void)state;
	begin(MODERN, NULL);
	assert_int_equal(number("lease_ms"), 9000);
	assert_int_equal(number("heartbeat_ms"), 3000);
	assert_int_equal(call(0, SVC_SETTINGS_SET, "{'failover_after_s':2}"), 200);
	hear("123", 1); /* b1 may never receive this response. */
	assert_int_equal(number("heartbeat_ms"), 600);
	world.status.term++;
	begin_term();
	hear("23", 8);
	call(0, SVC_LEADER_SET, "{'topic_id':'" ID1 "','expected_epoch':1,'leader':'b2'}");
	assert_answer(&last, 409, "lease_active");
	EXPECT("1: b1 *b1 *b2 *b3");
	hear("23", 3);
	EXPECT("2: b2 +b1 *b2 *b3");
	hear("1", 1);
	assert_int_equal(number("revoked_index"), seen.version);
}

/* Mark a broker silent, as a controller that then fails would. */
static void time_out(int broker)
{
	struct fsm_broker b;
	assert_int_equal(fsm_get_broker(look(), str_of(ids[broker]), &b), 0);
	fsm_read_end(&reader);
	const struct cmd_broker_timeout timeout = { str_of(ids[broker]), .silent_from = b.lease.from };
	assert_int_equal(apply_command(CMD_BROKER_TIMEOUT, &timeout), 0);
}

static void test_new_controller_finishes_the_evictions(void **state)
{
	(void)state;
	uint64_t evicted;
	begin(MODERN, NULL);
	create_replicated("a", 2500);
	time_out(3);
	world.status.term++;
	begin_term();
	run(100);
	EXPECT("1: b1 *b1 *b2 *b3");
	hear("12", 7);
	EXPECT("1: b1 *b1 *b2 b3");
	assert_int_equal(store_count(look(), STORE_X_UNDER_REPLICATED, &evicted), 0);
	assert_int_equal(evicted, 2501);
}

static void test_silent_broker_is_evicted_from_a_new_topic(void **state)
{
	(void)state;
	begin(MODERN, NULL);
	hear("12", 12);
	assert_int_equal(call(0, SVC_TOPIC_DELETE, "{}"), 204);
	create_replicated("t", 1);
	hear("12", 2);
	EXPECT("1: b1 *b1 *b2 b3");
}

/* The leader passes the timeout and returns, but no member's state changes. */
static void test_eviction_outlasts_a_late_leader(void **state)
{
	(void)state;
	begin(LEGACY, NULL);
	brake("failover", true);
	hear("23", 6);
	time_out(3);
	hear("2", 6);
	EXPECT("1: b1 *b1 *b2 *b3");
	hear("12", 1);
	brake("failover", false);
	hear("12", 2);
	EXPECT("1: b1 *b1 *b2 b3");
}

/* Servers `first` to 3 each send 20 heartbeats stamped in whole seconds. */
static void hear_servers(int first)
{
	for (int i = 0; i < 20; i++) {
		for (int b = first; b <= 3; b++) {
			const struct cmd_member_at heartbeat = { str_of(ids[b]), (int64_t)now / 1000 };
			assert_int_equal(apply_command(CMD_MEMBER_HEARTBEAT, &heartbeat), 0);
			run(100);
		}
	}
}

static void test_one_second_timeout_spares_a_server(void **state)
{
	(void)state;
	for (int b = 1; b <= 3; b++)
		add_member(ids[b], true);
	brake("liveness", true); /* They are not in the Raft configuration. */
	begin_term();
	create_replicated("t", 1);
	assert_int_equal(call(0, SVC_SETTINGS_SET, "{'failover_after_s':1}"), 200);
	hear_servers(1);
	EXPECT("1: b1 *b1 *b2 *b3");
	hear_servers(2);
	assert_int_equal(owned("b1"), 0);
}

static void test_recovery_status_yields_to_heartbeats(void **state)
{
	(void)state;
	struct answered status = { 0 };
	begin(MODERN, NULL);
	assert_int_equal(apply_command(CMD_RECOVERY_HOLD, &(struct cmd_recovery_hold){ 0 }), 0);
	for (char name[] = "a"; name[0] < 'k'; name[0]++) {
		const struct inventory_item item = { str_of(name), S(ID1), 999, 1, .leo = 1 };
		create(name, 1000);
		assert_int_equal(
		    apply_command(CMD_INVENTORY, &(struct cmd_inventory){ S("b1"), .partitions = { &item, 1 } }), 0);
	}
	const struct svc_request rq = request_of(SVC_RECOVERY_GET, NULL, "");
	svc_run(world.svc[0], &rq, on_done, &status);
	assert_int_equal(call(1, SVC_MEMBER_HEARTBEAT, "{}"), 200);
	assert_int_equal(status.count, 0);
	for (int turns = 0; turns < 10; turns++)
		svc_turn(world.svc[0], ++now);
	assert_holds(&status, "\"deletable_count\":10,");
}

static size_t count_in_sync(const char *topic, uint32_t partitions, const char *id)
{
	size_t count = 0;
	for (uint32_t p = 0; p < partitions; p++) {
		struct fsm_replicas set;
		assert_int_equal(fsm_get_replicas(look(), str_of(topic), p, &set), 0);
		const struct fsm_replica *r = fsm_replicas_find(&set, str_of(id));
		count += r && r->in_sync;
	}
	fsm_read_end(&reader);
	return count;
}

/* A broker must not serve while a replica that it may have lost still counts as complete. */
static void test_large_member_changes_in_steps(void **state)
{
	enum { MANY = FSM_STEP_PARTITIONS + 100 };
	struct fsm_partition p;
	(void)state;
	begin(MODERN, NULL);
	create_replicated("large", MANY);

	restart(2, MODERN);
	assert_true(number("index") >= registrations[2] + 2);
	assert_int_equal(fsm_get_partition(look(), S("large"), MANY - 1, &p), 0);
	assert_in_range(p.at.version, registrations[2] + 2, number("index"));
	assert_int_equal(count_in_sync("large", MANY, "b2"), 0);

	assert_int_equal(call(3, SVC_MEMBER_LEAVE, "{'mode':'restart'}"), 200);
	assert_int_equal(count_in_sync("large", MANY, "b3"), 0);

	assert_int_equal(call(3, SVC_MEMBER_LOST, "{'if_nothing_lost':true}"), 200);
	assert_int_equal(fsm_get_partition(look(), S("large"), MANY - 1, &p), 0);
	assert_null(fsm_replicas_find(&p.set, S("b3")));
	fsm_read_end(&reader);
}

static void test_heartbeat_voids_a_planned_eviction(void **state)
{
	(void)state;
	const struct cmd_replicas_evict eviction = { S("t"), { (const int64_t[]){ -1, 0, 1, INT64_MAX }, 4 } };
	begin(MODERN, NULL);
	time_out(2);
	time_out(3);
	assert_int_equal(call(3, SVC_MEMBER_HEARTBEAT, "{}"), 200);
	assert_int_equal(apply_command(CMD_REPLICAS_EVICT, &eviction), 0);
	EXPECT("1: b1 *b1 b2 *b3");
}

static void test_heartbeat_voids_a_planned_election(void **state)
{
	(void)state;
	begin(MODERN, NULL);
	describe();
	const struct cmd_broker_timeout timeout = { S("b1"), .lease_from = registrations[1],
		                                    .silent_from = registrations[1] };
	const struct cmd_leader_elect election = { .at = { S("t"), S(ID1), 0, seen.version }, .leader = S("b2") };
	assert_int_equal(apply_command(CMD_BROKER_TIMEOUT, &timeout), 0);
	assert_int_equal(apply_command(CMD_LEADER_ELECT, &election), FSM_LEASE_ACTIVE);
}

static void test_unclean_election_and_lost_wait_for_legacy_lease(void **state)
{
	(void)state;
	begin(LEGACY, "'unclean':true");
	report(2, 5, 9, 9);
	report(3, 8, 9, 9);
	assert_int_equal(call(0, SVC_SETTINGS_SET, "{'dead_after_s':10}"), 200);
	hear("23", 24);
	call(1, SVC_MEMBER_LOST, "{'accept_data_loss':true}");
	assert_answer(&last, 409, "lease_active");
	EXPECT("1: b1 *b1 b2 b3");
	hear("23", 3);
	EXPECT("2: b3 b1 b2 *b3");
	assert_int_equal(call(1, SVC_MEMBER_LOST, "{'accept_data_loss':true}"), 200);
}

/* b2 would give way at once, but b1 was replaced within its lease and still writes. */
static void test_unclean_handover_waits_for_a_former_legacy_leader(void **state)
{
	struct fsm_partition p;
	const struct fsm_members *members;
	struct err e;
	(void)state;
	begin(LEGACY, NULL);
	evict(3);
	assert_int_equal(call(0, SVC_SETTINGS_SET, "{'dead_after_s':30}"), 200);
	hear("123", 1);
	hear("23", 15);
	EXPECT("2: b2 +b1 *b2 b3");
	assert_int_equal(fsm_get_partition(look(), S("t"), 0, &p), 0);
	assert_int_equal(fsm_reader_members(&reader, &members, &e), 0);
	struct cmd_leader_elect election;
	const struct fsm_election request = { .cause = FSM_ELECT_OPERATOR,
		                              .members = members,
		                              .partition = &p,
		                              .candidate = S("b3"),
		                              .allows_unclean = true,
		                              .leader_responsive = true };
	assert_int_equal(fsm_plan_election(&request, &election), FSM_LEASE_ACTIVE);
	assert_true(election.handover);
	election.at = (struct partition_version){ S("t"), S(ID1), 0, p.at.version };
	fsm_read_end(&reader);
	assert_int_equal(apply_command(CMD_LEADER_ELECT, &election), FSM_LEASE_ACTIVE);
}

static void test_shutdown_moves_every_leadership_by_policy(void **state)
{
	(void)state;
	char name[200];
	begin(MODERN, NULL);
	for (int i = 0; i < 60; i++) { /* More than one entry can hold. */
		snprintf(name, sizeof(name), "%0190d", i);
		create_replicated(name, 100);
	}
	push("failover", "return { elect = function() return 'b3' end }");
	brake("failover", true);
	assert_int_equal(call(1, SVC_MEMBER_LEAVE, "{'mode':'restart'}"), 200);
	assert_holds(&last, "\"status\":\"dead\"");
	assert_int_equal(owned("b3"), 6001);
	assert_int_equal(call(2, SVC_MEMBER_LEAVE, "{'mode':'restart'}"), 200);
	hear("1", 1); /* A late heartbeat. */
	assert_int_equal(number("lease_ms"), 0);
	EXPECT("2: b3 +b1 +b2 *b3");
}

static void test_last_replica_shuts_down_and_returns(void **state)
{
	(void)state;
	begin(MODERN, NULL);
	hear("1", 11);
	assert_int_equal(call(1, SVC_MEMBER_LEAVE, "{'mode':'restart'}"), 200);
	EXPECT("1: none *b1 b2 b3");
	char fields[256];
	snprintf(fields, sizeof(fields), "%s,'previous_session':'%s'", MODERN, sessions[1] + strlen("b1:"));
	restart(1, fields);
	run(100);
	EXPECT("2: b1 *b1 b2 b3");
}

/* An older broker reports epoch 0 for the records that it wrote as the single owner. */
static void test_longer_unstamped_log_wins_after_replicas_went_to_one(void **state)
{
	(void)state;
	begin(MODERN, NULL);
	for (int64_t count = 1; count <= 2; count++) {
		const struct cmd_topic_replicas c = { S("t"), S(ID1), .replicas = { .value = count, .set = true } };
		assert_int_equal(apply_command(CMD_TOPIC_REPLICAS, &c), 0);
	}
	const struct cmd_replicas_change add = { S("t"), S(ID1), 0, 2, .add = S("b2") };
	assert_int_equal(apply_command(CMD_REPLICAS_CHANGE, &add), 0);
	restart(1, MODERN);
	report_log_end(1, 0, 150);
	report_log_end(2, 1, 100);
	hear("123", 2);
	EXPECT("3: b1 *b1 b2");
}

static void test_resign(void **state)
{
	(void)state;
	begin(MODERN, NULL);
	assert_int_equal(call(0, SVC_REPLICA_RESIGN, "{'topic_id':'" ID1 "','leader_epoch':1}"), 400);
	assert_int_equal(call(1, SVC_REPLICA_RESIGN, "{'topic_id':'" ID1 "','leader_epoch':1}"), 200);
	run(100);
	EXPECT("2: b2 +b1 *b2 *b3");
	assert_int_equal(call(2, SVC_REPLICA_RESIGN, "{'topic_id':'" ID1 "','leader_epoch':1}"), 409);
	assert_int_equal(call(3, SVC_REPLICA_RESIGN, "{'topic_id':'" ID1 "','leader_epoch':1,'data_lost':true}"), 200);
	EXPECT("3: b2 +b1 *b2 b3");
}

static void test_broker_beside_a_server(void **state)
{
	(void)state;
	for (int b = 1; b <= 3; b++)
		add_member(ids[b], true);
	brake("liveness", true);
	begin(MODERN ",'beside':true,'store_id':'a'", NULL);
	for (int s = 0; s < 11; s++) {
		assert_int_equal(apply_command(CMD_MEMBER_HEARTBEAT, &(struct cmd_member_at){ S("b1"), s }), 0);
		hear("23", 1);
	}
	assert_true(is_alive("b1"));
	EXPECT("2: b2 +b1 *b2 *b3");
	call(1, SVC_MEMBER_REGISTER, "{'id':'b1','addr':'h:1','beside':true,'store_id':'b'}");
	assert_answer(&last, 409, "store_changed");
	restart(1, MODERN ",'beside':true,'store_id':'b','accept_data_loss':true");
	assert_holds(&last, "\"kind\":\"server\"");
	EXPECT("2: b2 b1 *b2 *b3");
}

static void configure_b1(node_id incarnation)
{
	const struct raft_conf conf = {
		.count = 1, .servers = { { .id = incarnation, .voter = true, .name = "b1", .addr = "h:1" } }
	};
	struct buf bytes = { 0 };
	struct fsm_result result;
	raft_conf_encode(&conf, &bytes);
	const struct entry entry = { .index = ++world.index,
		                     .term = world.status.term,
		                     .kind = ENTRY_CONFIG,
		                     .len = (uint32_t)bytes.len,
		                     .data = bytes.data };
	assert_int_equal(fsm_apply(world.fsm, &entry, 1, &result, NULL), 0);
	buf_fini(&bytes);
}

static void test_wiped_server_without_a_broker_session(void **state)
{
	(void)state;
	add_member("b1", true);
	configure_b1(1);
	restart(2, LEGACY);
	create_replicated("t", 1);
	configure_b1(1);
	EXPECT("1: b1 *b1 *b2 *b3");
	configure_b1(2);
	EXPECT("1: none b1 *b2 *b3");
}

static void test_brokers_register_on_a_low_disk(void **state)
{
	(void)state;
	restart(1, MODERN);
	world.status.room.low = true;
	world.version++;
	assert_int_equal(call(3, SVC_MEMBER_REGISTER, "{'id':'b3','addr':'h:1'}"), 201);
	world.status.room.out = true;
	world.version++;
	restart(1, MODERN);
	call(2, SVC_MEMBER_REGISTER, "{'id':'b2','addr':'h:1'}");
	assert_answer(&last, 503, "storage_full");
}

static uint64_t policy_runs(enum policy_kind kind)
{
	char name[80];
	struct buf text = { 0 };
	snprintf(name, sizeof(name), "veena_policy_run_seconds_count{kind=\"%s\"} ", policy_kind_name(kind));
	svc_control_put_metrics(&text);
	buf_putc(&text, '\0');
	const uint64_t runs = strtoull(strstr((const char *)text.data, name) + strlen(name), NULL, 10);
	buf_fini(&text);
	return runs;
}

/* The log advances, but b1's heartbeat waits in it for longer than the timeout. */
static void test_queued_heartbeat_is_not_silence(void **state)
{
	(void)state;
	struct answered queued = { 0 };
	begin(MODERN, NULL);
	hear("23", 2);
	struct svc_request rq = request_of(SVC_MEMBER_HEARTBEAT, NULL, "{}");
	rq.member_id = S("b1");
	rq.session = str_of(sessions[1]);
	svc_run(world.svc[0], &rq, on_done, &queued);
	assert_int_equal(world.proposal_count, 1);
	const struct node_proposal heartbeat = world.proposals[--world.proposal_count];
	for (int s = 0; s < 15; s++) {
		assert_int_equal(call(2, SVC_MEMBER_HEARTBEAT, "{}"), 200);
		assert_int_equal(call(3, SVC_MEMBER_HEARTBEAT, "{}"), 200);
		world.status.last_index = world.index + 40;
		run(1000);
	}
	EXPECT("1: b1 *b1 *b2 *b3");
	world.proposals[world.proposal_count++] = heartbeat;
	commit_one();
	hear("23", 12);
	assert_int_equal(owned("b1"), 0);
}

static void test_stalled_leader_counts_no_silence(void **state)
{
	(void)state;
	begin(MODERN, NULL);
	control_set_stalled(control, true);
	hear("23", 40);
	control_set_stalled(control, false);
	world.status.last_index = world.index + 100; /* Now nothing is applied. */
	for (int s = 0; s < 40; s++, now += 1000)
		pass();
	hear("23", 3);
	EXPECT("1: b1 *b1 *b2 *b3");
	hear("23", 9);
	assert_int_equal(owned("b1"), 0);
}

/* The pass lane never runs here, as if a plan held it. */
static void test_failover_is_independent_and_bounded(void **state)
{
	(void)state;
	begin(MODERN, NULL);
	for (char name[] = "a"; name[0] < 'k'; name[0]++)
		create_replicated(name, 200);
	assert_int_equal(apply_command(CMD_BROKER_STOP, &(struct cmd_name){ S("b1") }), 0);
	for (uint32_t left = owned("b1"); left > 0; left = owned("b1")) {
		(void)control_turn(control, CONTROL_FAILOVER, now);
		assert_in_range(world.proposal_count, 1, 2);
		commit_one();
		assert_in_range(left - owned("b1"), 1, 1024);
	}
	assert_in_range(owned("b2"), 1000, 1001);
}

static void test_unchanged_leaderless_partitions_are_not_scanned(void **state)
{
	(void)state;
	begin(MODERN, NULL);
	for (char name[] = "a"; name[0] < 'k'; name[0]++)
		create_replicated(name, 500);
	run(14000);
	assert_int_equal(owned("b1"), 0);
	const uint64_t runs = policy_runs(POLICY_FAILOVER);
	run(2000);
	assert_int_equal(policy_runs(POLICY_FAILOVER), runs);
	hear("2", 1);
	assert_int_equal(owned("b2"), 5001);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_queued_heartbeat_is_not_silence),
		TEST(test_stalled_leader_counts_no_silence),
		TEST(test_failover_is_independent_and_bounded),
		TEST(test_unchanged_leaderless_partitions_are_not_scanned),
		TEST(test_unclean_restart_loses_leadership),
		TEST(test_proof_keeps_status),
		TEST(test_late_reports_change_nothing),
		TEST(test_position_of_a_restarted_legacy_follower_is_void),
		TEST(test_short_replica_leaves_after_grace_in_new_epoch),
		TEST(test_stalled_replica_leaves_with_byte_offsets),
		TEST(test_crashed_follower_leaves_at_failover_timeout),
		TEST(test_eligible_replica_leads),
		TEST(test_min_in_sync_needs_a_leader_that_enforces_it),
		TEST(test_any_replica_leads_after_all_were_silent),
		TEST(test_best_log_leads_once_all_reported),
		TEST(test_unclean_topic_waits_only_for_live_replicas),
		TEST(test_operator_elects_best_log),
		TEST(test_lease_survives_setting_change_and_controller_failover),
		TEST(test_new_controller_finishes_the_evictions),
		TEST(test_silent_broker_is_evicted_from_a_new_topic),
		TEST(test_eviction_outlasts_a_late_leader),
		TEST(test_one_second_timeout_spares_a_server),
		TEST(test_recovery_status_yields_to_heartbeats),
		TEST(test_heartbeat_voids_a_planned_eviction),
		TEST(test_heartbeat_voids_a_planned_election),
		TEST(test_unclean_election_and_lost_wait_for_legacy_lease),
		TEST(test_unclean_handover_waits_for_a_former_legacy_leader),
		TEST(test_shutdown_moves_every_leadership_by_policy),
		TEST(test_last_replica_shuts_down_and_returns),
		TEST(test_longer_unstamped_log_wins_after_replicas_went_to_one),
		TEST(test_resign),
		TEST(test_wiped_server_without_a_broker_session),
		TEST(test_brokers_register_on_a_low_disk),
		TEST(test_broker_beside_a_server),
		TEST(test_large_member_changes_in_steps),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
