/* No acknowledged record is lost around restarts, operator commands and recovery. */
#include "fsm/members/steps.h"
#include "fsm/recovery/retained.h"
#include "tests/support/recovery_rig.h"

#define FEATURES (BROKER_LEASE | BROKER_MIN_IN_SYNC | BROKER_FENCING | BROKER_LOG_ENDS | BROKER_PROTOCOL_3)

struct arrival {
	const char *store; /* NULL: the member's id */
	bool with_marker;  /* of its last session */
	bool without_features, accept_data_loss;
	bool in_steps;
	uint64_t seen_index; /* in a predecessor */
};

static struct fsm_member_extra extra_of(struct rig *r, const char *id)
{
	struct fsm_member_extra x;
	assert_int_equal(fsm_get_member_extra(rig_read(r), str_of(id), &x), 0);
	return x;
}

static int arrive(struct rig *r, const char *id, struct arrival how)
{
	char session[HEX64_SIZE], marker[HEX64_SIZE] = "";
	hex64(session, r->index);
	if (how.with_marker)
		snprintf(marker, sizeof(marker), STR_FMT, STR_ARG(extra_of(r, id).session));
	const struct cmd_member_register member = { .id = str_of(id),
		                                    .addr = S("10.0.0.7:9000"),
		                                    .store_id = str_of(how.store ? how.store : id),
		                                    .session = str_of(session),
		                                    .accept_data_loss = how.accept_data_loss };
	const struct cmd_broker_register c = { .member = &member,
		                               .features = how.without_features ? 0 : FEATURES,
		                               .lease_ms = 1000,
		                               .stopped_session = str_of(marker),
		                               .from_predecessor = how.seen_index > 0,
		                               .seen_index = how.seen_index };
	struct entry_builder b = { 0 };
	if (how.in_steps)
		entry_builder_add(&b, CMD_MEMBER_STEP, &(struct cmd_member_step){ str_of(id), 1 });
	entry_builder_add(&b, CMD_BROKER_REGISTER_3, &c);
	return rig_run(r, &b).refusal;
}

static void restart(struct rig *r, const char *id)
{
	assert_int_equal(arrive(r, id, (struct arrival){ 0 }), 0);
}

static void stop(struct rig *r, const char *id)
{
	assert_int_equal(rig_do(r, CMD_BROKER_STOP, &(struct cmd_name){ str_of(id) }), 0);
}

/* Like `create`, with brokers that declare every feature. */
static void create_fleet(struct rig *r, size_t replicas)
{
	rig_migrate(r);
	for (size_t i = 0; i < BROKERS; i++)
		restart(r, brokers[i]);
	create(r, replicas);
}

static uint64_t log_epoch(struct rig *r)
{
	const struct fsm_replicas set = set_of(r, "t", 0);
	return fsm_log_epoch(&set);
}

static int start_move(struct rig *r, const char *from, const char *to)
{
	return rig_do(r, CMD_MOVE_SET_IF,
	              &(struct cmd_move_set_if){ S("t"), 0, S(ID), str_of(from), .target = str_of(to) });
}

static int complete_move(struct rig *r, uint64_t move_id, const char *from, const char *to)
{
	const struct cmd_move_complete_if c = { S("t"), 0, S(ID), move_id, str_of(from), str_of(to) };
	return rig_do(r, CMD_MOVE_COMPLETE_IF, &c);
}

static int declare_lost(struct rig *r, const char *id, bool nothing_lost)
{
	struct entry_builder b;
	entry_builder_init(&b);
	entry_builder_add(&b, CMD_MEMBER_DOWN, &(struct cmd_member_down){ str_of(id), nothing_lost });
	entry_builder_add(&b, CMD_MEMBER_LOST, &(struct cmd_member_lost){ .id = str_of(id) });
	return rig_run(r, &b).refusal;
}

static void take_offline(struct rig *r)
{
	const struct cmd_leader_change c = { S("t"), S(ID), 0, set_of(r, "t", 0).epoch, .leader = S("") };
	assert_int_equal(rig_do(r, CMD_LEADER_CHANGE, &c), 0);
}

/* ---- disks ---- */

static void test_a_clean_stop_needs_its_marker(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 2);
	stop(r, "b1");
	assert_int_equal(arrive(r, "b1", (struct arrival){ .with_marker = true }), 0);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2*");
	stop(r, "b1");
	assert_int_equal(arrive(r, "b1", (struct arrival){ .without_features = true }), 0);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2*");
	stop(r, "b1");
	restart(r, "b1");
	assert_string_equal(assignment(r, "t", 0), ": b1 b2*");
}

static void test_a_store_belongs_to_one_member(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 2);
	assert_int_equal(arrive(r, "b9", (struct arrival){ .store = "b1" }), FSM_STORE_IN_USE);
	assert_int_equal(arrive(r, "b2", (struct arrival){ .store = "b1", .accept_data_loss = true }),
	                 FSM_STORE_IN_USE);
	assert_int_equal(arrive(r, "b9", (struct arrival){ .store = "b1", .without_features = true }), 0);
	restart(r, "b1");
}

static void test_a_restore_admits_only_a_newer_store(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 1);
	const raft_index backup = r->index;
	restore(r);
	assert_int_equal(arrive(r, "b1", (struct arrival){ .store = "blank" }), FSM_STORE_REFUSED);
	assert_int_equal(arrive(r, "b1", (struct arrival){ .store = "older", .seen_index = 1 }), FSM_STORE_REFUSED);
	assert_int_equal(arrive(r, "b1", (struct arrival){ .store = "newer", .seen_index = backup + 1 }), 0);
	assert_string_equal(assignment(r, "t", 0), ": b1");
	assert_int_equal(arrive(r, "b1", (struct arrival){ .store = "third", .seen_index = backup + 2 }),
	                 FSM_STORE_REFUSED);
}

static void test_a_restore_admits_no_store_that_another_member_gave_up(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 2);
	const raft_index backup = r->index;
	restore(r);
	assert_int_equal(arrive(r, "b2", (struct arrival){ .store = "blank", .accept_data_loss = true }), 0);
	assert_int_equal(arrive(r, "b1", (struct arrival){ .store = "b2", .seen_index = backup }), FSM_STORE_REFUSED);
	assert_int_equal(arrive(r, "b1", (struct arrival){ .seen_index = backup }), 0);
}

static void test_a_released_partition_relies_on_the_old_store(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 2);
	struct arrival newer = { .store = "newer", .seen_index = r->index };
	restore(r);
	resolve(r, "unreported");
	assert_int_equal(arrive(r, "b2", (struct arrival){ .store = "second", .seen_index = newer.seen_index }), 0);
	assert_int_equal(arrive(r, "b1", newer), FSM_STORE_REFUSED);
	assert_int_equal(finish(r), 0);
	assert_int_equal(arrive(r, "b1", newer), FSM_STORE_REFUSED);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2");
	newer.accept_data_loss = true;
	assert_int_equal(arrive(r, "b1", newer), 0);
}

static void test_a_restore_readmits_a_removed_id_once(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 1);
	assert_int_equal(do_remove(r, "b4"), 0);
	assert_int_equal(arrive(r, "b4", (struct arrival){ 0 }), FSM_MEMBER_REMOVED);
	restore(r);
	start_session(r, "b1");
	restart(r, "b4");
	const struct cmd_member_at removal = { .id = S("b4") };
	assert_int_equal(rig_do(r, CMD_MEMBER_REMOVE_IF, &removal), FSM_RECOVERY_HOLD);
	assert_int_equal(rig_do(r, CMD_INVENTORY_3, &(struct cmd_inventory){ S("b4"), .complete = true }), 0);
	assert_int_equal(rig_do(r, CMD_MEMBER_REMOVE_IF, &removal), 0);
	assert_int_equal(arrive(r, "b4", (struct arrival){ 0 }), FSM_MEMBER_REMOVED);
}

/* ---- epochs ---- */

static void test_the_epoch_rises_with_each_owner_and_disk(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 1);
	assert_int_equal(log_epoch(r), 1);
	assert_int_equal(start_move(r, "b1", "b2"), 0);
	assert_int_equal(complete_move(r, r->index, "b1", "b2"), 0);
	assert_int_equal(log_epoch(r), 2);
	assert_int_equal(arrive(r, "b2", (struct arrival){ .with_marker = true }), 0);
	assert_int_equal(log_epoch(r), 2);
	restart(r, "b2");
	assert_int_equal(log_epoch(r), 3);
	assert_int_equal(set_replicas(r, 2), 0);
	assert_int_equal(log_epoch(r), 3);
	const struct cmd_leader_confirm first_report = { S("t"), 0, S("b2"), r->index, 0 };
	assert_int_equal(set_replicas(r, 1), FSM_OWNER_DOWN);
	assert_int_equal(rig_do(r, CMD_LEADER_CONFIRM, &first_report), 0);
	assert_int_equal(set_replicas(r, 1), 0);
	assert_int_equal(log_epoch(r), 4);
	assert_int_equal(arrive(r, "b2", (struct arrival){ .store = "new", .accept_data_loss = true }), 0);
	assert_int_equal(do_place(r, "t", ID, 0, "b2"), 0);
	assert_int_equal(log_epoch(r), 5);
	rig_check(r);
}

static void test_a_restart_of_the_source_voids_a_completion(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 1);
	assert_int_equal(start_move(r, "b1", "b2"), 0);
	const raft_index move_id = r->index;
	restart(r, "b1");
	assert_int_equal(complete_move(r, move_id, "b1", "b2"), FSM_MOVE_CHANGED);
}

static void test_tokens_continue_from_the_clock(void **state)
{
	struct rig *r = *state;
	const uint64_t now_ms = RECOVERY_CLOCK_START_MS + 1000000;
	create_fleet(r, 1);
	restore_at(r, now_ms);
	assert_int_equal(r->index, 1000000 * RECOVERY_TICKS_PER_MS);
	assert_int_equal(log_epoch(r), r->index);
	restore_at(r, now_ms + 1);
	assert_int_equal(owner_at(r, "t", 0).version, 1000001 * RECOVERY_TICKS_PER_MS);
	restore_at(r, now_ms);
	assert_true(log_epoch(r) > RECOVERY_INDEX_MARGIN);
}

static uint64_t version(struct rig *r)
{
	return owner_at(r, "t", 0).version;
}

static void test_tokens_stay_above_what_brokers_have_seen(void **state)
{
	struct rig *r = *state;
	const uint64_t earlier = 7 * RECOVERY_INDEX_MARGIN; /* A restore with a later clock started here. */
	create_fleet(r, 2);
	restore(r);
	assert_int_equal(arrive(r, "b1", (struct arrival){ .seen_index = earlier }), 0);
	report_log(r, "b1", 0, 1, 5);
	resolve(r, "agrees");
	assert_true(version(r) > earlier && log_epoch(r) > earlier);
	assert_int_equal(fsm_index_of_version(rig_read(r), version(r)), r->index);
	const struct cmd_replica_report first = { { S("t"), S(ID), 0, version(r) }, .replica = S("b1") };
	struct entry_builder b = { 0 };
	entry_builder_add(&b, CMD_REPLICA_REPORT, &first);
	entry_builder_add(&b, CMD_REPLICA_REPORT, &first);
	assert_int_equal(rig_run(r, &b).refusal, 0);
	assert_int_equal(version(r), first.at.version + 1);
	restore(r);
	assert_int_equal(version(r), r->index);
	assert_true(version(r) > first.at.version + 1);
}

static void test_tokens_stay_above_the_epochs_of_an_unfinished_restore(void **state)
{
	struct rig *r = *state;
	restore_with(r, 1);
	const uint64_t earlier = r->index + 7 * RECOVERY_INDEX_MARGIN;
	report_log(r, "b1", 5, earlier + 1, 9);
	report_log(r, "b2", 7, earlier, 8);
	resolve(r, "agrees");
	assert_true(version(r) > earlier + 1 && log_epoch(r) > earlier + 1);
	complete_all(r);
	report_log(r, "b2", 7, earlier,
	           8); /* This cluster did not issue that epoch, although it is within its range. */
	expect(r, "diverged");
}

static void test_tokens_continue_from_the_clock_after_a_load(void **state)
{
	struct rig *r = *state;
	r->time_ms = RECOVERY_CLOCK_START_MS + RECOVERY_INDEX_MARGIN;
	const uint64_t earlier = RECOVERY_INDEX_MARGIN * RECOVERY_TICKS_PER_MS;
	create_fleet(r, 1);
	assert_int_equal(rig_do(r, CMD_RECOVERY_BEGIN, &(struct cmd_recovery_begin){ 0 }), 0);
	assert_int_equal(send_item(r, "b2", (struct inventory_item){ S("t"), S(OTHER_ID), 0, 3, .leo = 4 }), 0);
	assert_int_equal(version(r), fsm_index_of_version(rig_read(r), version(r)));
	resolve_with(r, (struct reconcile_options){ .replace = true }, "recreated");
	const uint64_t adopted = version(r);
	assert_true(adopted > earlier && log_epoch(r) > earlier);
	assert_int_equal(finish(r), 0);
	restart(r, "b2");
	assert_int_equal(version(r), adopted + 2);
}

static void test_a_partition_that_is_added_again_gets_a_new_epoch(void **state)
{
	struct rig *r = *state;
	restore_with(r, 1);
	resolve(r, "unreported");
	const struct cmd_topic_update_if grow = { .topic = topic_of("t", ID, 2), .expect_id = S(ID) };
	assert_int_equal(rig_do(r, CMD_TOPIC_UPDATE_IF, &grow), 0);
	assert_int_equal(do_place(r, "t", ID, 1, "b1"), 0);
	assert_true(set_of(r, "t", 1).epoch > hold_of(r).index);
	rig_check(r);
}

/* ---- conditions at apply ---- */

static void test_lost_is_checked_at_apply(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 2);
	assert_int_equal(declare_lost(r, "b2", false), FSM_MEMBER_ALIVE);
	assert_int_equal(rig_do(r, CMD_MEMBER_DEAD, &(struct cmd_name){ S("b2") }), 0);
	assert_int_equal(declare_lost(r, "b2", false), FSM_LEASE_ACTIVE);
	take_offline(r);
	stop(r, "b1");
	stop(r, "b2");
	assert_int_equal(declare_lost(r, "b2", true), 0);
	assert_int_equal(declare_lost(r, "b1", true), FSM_DATA_LOSS);
	assert_int_equal(declare_lost(r, "b1", false), 0);
}

/* A forced move starts with the same command. */
static void test_an_early_handover_voids_a_planned_forced_move(void **state)
{
	struct rig *r = *state;
	const struct cmd_member_down source = { .id = S("b4") };
	create_fleet(r, 2);
	stop(r, "b4");
	assert_int_equal(rig_do(r, CMD_MEMBER_DOWN, &source), 0);
	assert_int_equal(rig_do(r, CMD_BROKER_MARKS, &(struct cmd_broker_marks){ S("b1"), .marks = MARK_DEPOSED }), 0);
	assert_int_equal(rig_do(r, CMD_MEMBER_DOWN, &source), FSM_LEASE_ACTIVE);
}

static void test_dropping_replicas_is_checked_at_apply(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 2);
	stop(r, "b1");
	assert_int_equal(set_replicas(r, 1), FSM_OWNER_DOWN);
	restart(r, "b1");
	restart(r, "b2");
	assert_string_equal(assignment(r, "t", 0), ": b1 b2");
	assert_int_equal(change_replicas(r, "", "b2"), FSM_LAST_IN_SYNC);
}

static void test_an_unassigned_checkpoint_of_an_earlier_epoch_is_at_risk(void **state)
{
	struct rig *r = *state;
	const struct cmd_member_register m = { S("b3"), S("h:1"), .session = S(ID) };
	const struct cmd_broker_register c = { .member = &m, .features = BROKER_QUORUM_ACKS, .lease_ms = 1000 };
	restore_with(r, 2);
	assert_int_equal(rig_do(r, CMD_BROKER_REGISTER_4, &c), 0);
	report_log(r, "b1", 5, 2, 9);
	report_log(r, "b3", 0, 1, 3);
	resolve(r, "agrees");
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2");
	expect(r, "diverged");
}

static void test_a_late_checkpoint_is_at_risk_although_its_member_was_added(void **state)
{
	struct rig *r = *state;
	const struct cmd_member_register m = { S("b3"), S("h:1"), .session = S(ID) };
	const struct cmd_broker_register c = { .member = &m, .features = BROKER_QUORUM_ACKS, .lease_ms = 1000 };
	const struct inventory_item item = { S("t"), S(ID), 0, 1, .leo = 3 };
	const struct cmd_inventory late = { S("b3"), { &item, 1 }, .from_predecessor = true };
	create(r, 2);
	assert_int_equal(rig_do(r, CMD_BROKER_REGISTER_4, &c), 0);
	assert_int_equal(rig_do(r, CMD_RECOVERY_BEGIN, &(struct cmd_recovery_begin){ .predecessor = S(OTHER_ID) }), 0);
	assert_int_equal(change_replicas(r, "b3", ""), 0);
	report_log(r, "b1", 0, 1, 9);
	assert_int_equal(rig_do(r, CMD_INVENTORY_3, &late), 0);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2*");
	expect(r, "diverged");
}

/* Both followers still name the predecessor, but only b3 has registered since the hold began. */
static void test_a_new_hold_keeps_the_followers_that_were_serving(void **state)
{
	struct rig *r = *state;
	const struct inventory_item item = { S("t"), S(ID), 0, 1, .leo = 3 };
	create_fleet(r, 3);
	assert_int_equal(rig_do(r, CMD_RECOVERY_BEGIN, &(struct cmd_recovery_begin){ .predecessor = S(OTHER_ID) }), 0);
	restart(r, "b3");
	for (size_t i = 1; i < 3; i++) {
		const struct cmd_inventory c = { str_of(brokers[i]), { &item, 1 }, .from_predecessor = true };
		assert_int_equal(rig_do(r, CMD_INVENTORY_3, &c), 0);
	}
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2*");
}

static void test_an_election_between_steps_drops_no_replica(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 2);
	assert_int_equal(do_create(r, "u", OTHER_ID, 1), 0);
	assert_int_equal(do_place(r, "u", OTHER_ID, 0, "b3"), 0);
	assert_int_equal(change_replicas(r, "b3", "b1"), 0);
	const struct cmd_in_sync_change joins = { S("t"), S(ID), 0, log_epoch(r), S("b3"), .in_sync = true };
	assert_int_equal(rig_do(r, CMD_IN_SYNC_CHANGE, &joins), 0);
	restart(r, "b2");
	stop(r, "b1");
	assert_int_equal(arrive(r, "b3", (struct arrival){ .in_steps = true }), 0);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2 b3*");
	const struct cmd_leader_elect elect = { { S("t"), S(ID), 0, owner_at(r, "t", 0).version }, .leader = S("b3") };
	assert_int_equal(rig_do(r, CMD_LEADER_ELECT, &elect), FSM_TARGET_NOT_ALIVE);
	assert_int_equal(rig_do(r, CMD_MEMBER_STEP, &(struct cmd_member_step){ S("b3"), 9 }), 0);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2 b3");
}

/* Without a state, the whole broker has failed. */
static void report_fault(struct rig *r, const char *id, const char *state)
{
	const struct replica_fault fault = { S("t"), S(ID), 0, log_epoch(r), str_of(state ? state : ""), S("busy") };
	const struct cmd_broker_faults c = { str_of(id), r->index, str_of(state ? "" : "disk error"),
		                             .replicas = { &fault, !!state } };
	assert_int_equal(rig_do(r, CMD_BROKER_FAULTS, &c), 0);
}

static void test_no_replica_is_given_up_for_a_faulty_one(void **state)
{
	static const char *const states[] = { NULL, "failed", "starting" };
	struct rig *r = *state;
	create_fleet(r, 2);
	stop(r, "b2");
	for (size_t i = 0; i < ARRAY_LEN(states); i++) {
		report_fault(r, "b1", states[i]);
		assert_int_equal(set_replicas(r, 1), FSM_OWNER_DOWN);
		assert_int_equal(change_replicas(r, "", "b2"), FSM_LAST_IN_SYNC);
		assert_int_equal(declare_lost(r, "b2", true), FSM_DATA_LOSS);
	}
	assert_int_equal(
	    rig_do(r, CMD_BROKER_FAULTS, &(struct cmd_broker_faults){ S("b1"), r->index, .broker = S("") }), 0);
	assert_int_equal(declare_lost(r, "b2", true), 0);
}

static void test_forbidding_unclean_elections_voids_a_planned_one(void **state)
{
	struct rig *r = *state;
	struct cmd_topic_replicas unclean = { S("t"), S(ID), .unclean = { true, true } };
	create_fleet(r, 2);
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &unclean), 0);
	restart(r, "b2");
	take_offline(r);
	const struct cmd_leader_elect planned = { { S("t"), S(ID), 0, r->index }, S("b2"), .unclean = true };
	unclean.unclean.value = false;
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &unclean), 0);
	assert_int_equal(rig_do(r, CMD_LEADER_ELECT, &planned), FSM_STALE_VERSION);
	rig_check(r);
}

static void test_any_news_voids_a_planned_finish(void **state)
{
	struct rig *r = *state;
	restore_with(r, 1);
	report_log(r, "b1", 0, 1, 5);
	report_log(r, "b2", 0, 1, 3);
	resolve(r, "agrees");
	struct cmd_recovery_finish planned = { hold_of(r).evidence };
	report_log(r, "b2", 0, 1, 9);
	assert_int_equal(rig_do(r, CMD_RECOVERY_FINISH, &planned), FSM_RECOVERY_CHANGED);
	planned.evidence = hold_of(r).evidence;
	restart(r, "b9");
	assert_int_equal(rig_do(r, CMD_RECOVERY_FINISH, &planned), FSM_RECOVERY_CHANGED);
}

/* ---- the hold ---- */

static void test_a_log_at_risk_is_neither_overwritten_nor_removed(void **state)
{
	struct rig *r = *state;
	restore_with(r, 1);
	report_log(r, "b1", 0, 1, 5);
	report_log(r, "b3", 0, 1, 4);
	resolve(r, "agrees");
	assert_int_equal(start_move(r, "b1", "b2"), FSM_LOG_AT_RISK);
	report_log(r, "b2", 5, 2, 9);
	complete_all(r);
	expect(r, "diverged");
	assert_int_equal(start_move(r, "b1", "b2"), FSM_LOG_AT_RISK);
	assert_int_equal(rig_do(r, CMD_MEMBER_DRAINING, &(struct cmd_member_draining){ S("b2"), true }), 0);
	assert_int_equal(rig_do(r, CMD_MEMBER_REMOVE_IF, &(struct cmd_member_at){ .id = S("b2") }), FSM_RECOVERY_HOLD);
	stop(r, "b2");
	assert_int_equal(declare_lost(r, "b2", true), FSM_DATA_LOSS);
	assert_int_equal(start_move(r, "b1", "b3"), 0);
}

static void test_a_log_stays_at_risk_when_its_report_is_not_repeated(void **state)
{
	struct rig *r = *state;
	restore_with(r, 1);
	report_log(r, "b1", 0, 1, 5);
	resolve(r, "agrees");
	report_log(r, "b2", 5, 2, 9);
	start_session(r, "b2");
	complete_all(r);
	expect(r, "diverged");
}

static void test_a_follower_with_a_log_at_risk_is_dropped(void **state)
{
	struct rig *r = *state;
	restore_with(r, 3);
	report_log(r, "b1", 0, 1, 5);
	resolve(r, "agrees");
	report_log(r, "b2", 0, 1, 4);
	report_log(r, "b3", 5, 2, 9);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2");
	complete_all(r);
	assert_int_equal(change_replicas(r, "b3", ""), FSM_LOG_AT_RISK);
	assert_int_equal(change_replicas(r, "b4", ""), 0);
	rig_check(r);
}

static void place_over_a_log(struct rig *r, bool reports_first)
{
	const struct str ids[] = { S("b1"), S("b2") };
	start_sessions(r);
	assert_int_equal(do_create(r, "t", ID, 1), 0);
	assert_int_equal(set_replicas(r, 2), 0);
	restore(r);
	start_sessions(r);
	resolve(r, "agrees");
	if (reports_first)
		report(r, "b1", 0, 2);
	assert_int_equal(rig_do(r, CMD_REPLICAS_PLACE, &(struct cmd_replicas_place){ S("t"), S(ID), 0, { ids, 2 } }),
	                 0);
	if (!reports_first)
		report(r, "b1", 0, 2);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2");
	rig_check(r);
}

static void test_a_placement_over_a_log_has_no_follower_in_sync(void **state)
{
	place_over_a_log(*state, true);
}

static void test_a_log_that_is_reported_after_the_placement_demotes_followers(void **state)
{
	place_over_a_log(*state, false);
}

static void test_a_report_after_the_plan_is_protected(void **state)
{
	struct rig *r = *state;
	restore_with(r, 2);
	report_log(r, "b1", 0, 1, 5);
	struct entry_builder planned = plan(r, (struct reconcile_options){ 0 }, "agrees");
	report_log(r, "b2", 0, 1, 9);
	assert_int_equal(rig_run(r, &planned).refusal, 0);
	assert_string_equal(assignment(r, "t", 0), "b1: b1*");
}

static void test_a_restart_in_the_hold_keeps_a_follower(void **state)
{
	struct rig *r = *state;
	restore_with(r, 2);
	report_log(r, "b1", 0, 1, 5);
	report_log(r, "b2", 0, 1, 5);
	complete_all(r);
	resolve(r, "agrees");
	start_session(r, "b2");
	report_log(r, "b2", 5, log_epoch(r), 30);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2*");
	expect(r, "");
}

/* The clock was set back, so an earlier restore of this backup issued the same epoch. */
static void test_a_first_report_cannot_be_from_this_cluster(void **state)
{
	struct rig *r = *state;
	restore_with(r, 2);
	report_log(r, "b1", 0, 1, 5);
	resolve(r, "agrees");
	report_log(r, "b2", 5, log_epoch(r), 30);
	assert_string_equal(assignment(r, "t", 0), "b1: b1*");
	expect(r, "diverged");
}

static void test_an_older_brokers_leftover_proves_nothing(void **state)
{
	struct rig *r = *state;
	restore_with(r, 1);
	report(r, "b1", 0, 9);
	report(r, "b2", 4, 5);
	resolve(r, "agrees");
	expect(r, "diverged");
}

static void test_a_name_and_a_replaced_id_keep_their_records(void **state)
{
	struct rig *r = *state;
	start_sessions(r);
	restore(r);
	start_sessions(r);
	assert_int_equal(do_create(r, "t", ID, 1), 0);
	assert_int_equal(do_place(r, "t", ID, 0, "b1"), 0);
	assert_int_equal(send_item(r, "b2", (struct inventory_item){ S("t"), S(OTHER_ID), .leo = 4 }), 0);
	assert_int_equal(send_item(r, "b2", (struct inventory_item){ S("u"), S(OTHER_ID), .leo = 4 }), 0);
	complete_all(r);
	assert_int_equal(do_create(r, "u", ID, 1), FSM_NAME_REPORTED);
	resolve_with(r, (struct reconcile_options){ .topic = S("t"), .topic_id = S(OTHER_ID) }, "recreated");
	assert_true(fsm_member_must_report_again(rig_read(r), S("b1")));
	report_log(r, "b1", 0, 1, 7);
	complete_all(r);
	assert_false(fsm_member_must_report_again(rig_read(r), S("b1")));
	expect(r, "diverged new_topic");
}

static bool must_report_after(struct rig *r, uint64_t index)
{
	assert_int_equal(
	    rig_do(r, CMD_INVENTORY_3, &(struct cmd_inventory){ S("b1"), .complete = true, .index = index }), 0);
	return fsm_member_must_report_again(rig_read(r), S("b1"));
}

static raft_index replace_id(struct rig *r, const char *from, const char *to)
{
	const struct cmd_recovery_topic c = { S("t"), str_of(to), true, str_of(from), 1, 1 };
	assert_int_equal(rig_do(r, CMD_RECOVERY_TOPIC, &c), 0);
	return r->index;
}

static void test_replacing_an_id_voids_a_planned_finish(void **state)
{
	struct rig *r = *state;
	const struct str b1 = S("b1");
	const struct cmd_recovery_resume resume = { .topic = S("t"), .expect_id = S(OTHER_ID), .replicas = { &b1, 1 } };
	/* The adoption removes this tombstone and adds a mark, so the number of recovery rows stays the same. */
	assert_int_equal(do_create(r, "t", OTHER_ID, 1), 0);
	assert_int_equal(do_delete(r, "t", OTHER_ID), 0);
	restore_with(r, 1);
	report(r, "b1", 1, 5);
	complete_all(r);
	const struct cmd_recovery_finish planned = { hold_of(r).evidence };
	replace_id(r, ID, OTHER_ID);
	assert_int_equal(rig_do(r, CMD_RECOVERY_RESUME, &resume), 0);
	assert_int_equal(rig_do(r, CMD_RECOVERY_FINISH, &planned), FSM_RECOVERY_CHANGED);
}

static void test_a_late_inventory_does_not_cover_a_replaced_id(void **state)
{
	struct rig *r = *state;
	const struct cmd_broker_heartbeat heartbeat = { S("b1"), .lease_ms = 1000 };
	create_fleet(r, 1);
	assert_int_equal(rig_do(r, CMD_RECOVERY_BEGIN, &(struct cmd_recovery_begin){ 0 }), 0);
	const raft_index replaced = replace_id(r, ID, OTHER_ID);
	assert_true(must_report_after(r, 0));
	assert_int_equal(rig_do(r, CMD_BROKER_HEARTBEAT, &heartbeat), 0);
	assert_true(must_report_after(r, replaced - 1));
	report(r, "b1", 1, 7);
	assert_false(must_report_after(r, replaced));
	report(r, "b1", 0, 0);
	assert_true(fsm_recovery_needs_member(rig_read(r), S("b1")));
}

static void test_an_older_broker_reports_again_after_a_heartbeat(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 1);
	assert_int_equal(rig_do(r, CMD_RECOVERY_BEGIN, &(struct cmd_recovery_begin){ 0 }), 0);
	replace_id(r, ID, OTHER_ID);
	assert_int_equal(rig_do(r, CMD_BROKER_HEARTBEAT, &(struct cmd_broker_heartbeat){ S("b1"), .lease_ms = 1000 }),
	                 0);
	assert_false(must_report_after(r, 0));
}

static void report_other(struct rig *r, const char *topic, uint64_t epoch)
{
	assert_int_equal(send_item(r, "b2", (struct inventory_item){ str_of(topic), S(OTHER_ID), 0, epoch, .leo = 4 }),
	                 0);
}

static void create_and_delete(struct rig *r, const char *topic)
{
	assert_int_equal(do_create(r, topic, OTHER_ID, 1), 0);
	assert_int_equal(do_delete(r, topic, OTHER_ID), 0);
}

static void test_the_files_of_a_deleted_topic_are_stale(void **state)
{
	struct rig *r = *state;
	rig_migrate(r);
	create_and_delete(r, "t");
	create_and_delete(r, "u");
	restore_with(r, 1);
	report(r, "b1", 1, 5);
	report_other(r, "t", 1);
	report_other(r, "u", 1);
	complete_all(r);
	resolve(r, "stale agrees stale");
	assert_false(fsm_recovery_needs_member(rig_read(r), S("b2")));
	resolve_with(r, (struct reconcile_options){ .topic = S("u"), .topic_id = S(OTHER_ID) }, "new_topic");
	assert_false(fsm_topic_was_deleted(rig_read(r), S("u"), S(OTHER_ID)));
	report_other(r, "t", RECOVERY_INDEX_MARGIN); /* It was served again after the restore of an older backup. */
	expect(r, "conflict");
}

static void test_only_the_newest_deletions_are_remembered(void **state)
{
	struct rig *r = *state;
	rig_migrate(r);
	for (unsigned i = 0; i <= RECOVERY_TOMBSTONES;) {
		struct entry_builder b = { 0 };
		do {
			char name[16];
			snprintf(name, sizeof(name), "t%u", i);
			const struct topic topic = topic_of(name, ID, 1);
			entry_builder_add(&b, CMD_TOPIC_CREATE, &topic);
			entry_builder_add(&b, CMD_TOPIC_DELETE, &(struct cmd_name){ str_of(name) });
		} while (i++ % 256);
		assert_int_equal(rig_run(r, &b).refusal, 0);
	}
	assert_false(fsm_topic_was_deleted(rig_read(r), S("t0"), S(ID)));
	assert_true(fsm_topic_was_deleted(rig_read(r), S("t1"), S(ID)));
	/* The records of the topics expire, a bounded number in each entry. The tombstones stay. */
	r->time_ms += RETAINED_MS;
	for (int i = 0; i < 100; i++)
		assert_int_equal(rig_do(r, CMD_CLOCK_STEP, &(struct cmd_clock_step){ 0 }), 0);
	assert_int_equal(rows(r, STORE_X_RECOVERY), 2 * RECOVERY_TOMBSTONES + 1);
}

static void test_a_broker_has_missed_a_restore_until_it_registers(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 1);
	assert_int_equal(do_join(r, "n1", 1), 0);
	assert_int_equal(do_remove(r, "b4"), 0);
	assert_false(fsm_member_missed_restore(rig_read(r), S("b9")));
	restore(r);
	resolve(r, "unreported");
	assert_int_equal(finish(r), 0);
	assert_true(fsm_member_missed_restore(rig_read(r), S("b1")) && fsm_member_missed_restore(rig_read(r), S("b9")));
	assert_false(fsm_member_missed_restore(rig_read(r), S("n1")) ||
	             fsm_member_missed_restore(rig_read(r), S("b4")));
	restart(r, "b1");
	assert_false(fsm_member_missed_restore(rig_read(r), S("b1")));
}

static void test_a_broker_that_missed_the_hold_gets_its_own(void **state)
{
	struct rig *r = *state;
	restore_with(r, 2);
	report_log(r, "b1", 0, 1, 5);
	resolve(r, "agrees");
	assert_int_equal(finish(r), 0);
	assert_int_equal(arrive(r, "b3", (struct arrival){ .seen_index = 1 }), 0);
	assert_int_equal(hold_of(r).index, 0);
	assert_int_equal(arrive(r, "b9", (struct arrival){ .seen_index = 1 }), 0);
	assert_int_equal(hold_of(r).index, r->index);
}

/* ---- rollback ---- */

static void test_a_rollback_freezes_assignments_until_it_is_dismissed(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 2);
	assert_int_equal(do_create(r, "u", ID, 1), 0);
	assert_int_equal(
	    rig_do(r, CMD_MEMBER_SEEN, &(struct cmd_member_seen){ .member = S("b2"), .index = r->index + 9 }), 0);
	const struct cmd_leader_change elect = { S("t"), S(ID), 0, 1, .leader = S("b2") };
	assert_int_equal(rig_do(r, CMD_LEADER_CHANGE, &elect), FSM_ROLLBACK_HOLD);
	assert_int_equal(do_place(r, "u", ID, 0, "b1"), FSM_ROLLBACK_HOLD);
	assert_int_equal(set_replicas(r, 1), FSM_ROLLBACK_HOLD);
	assert_int_equal(declare_lost(r, "b2", false), FSM_ROLLBACK_HOLD);
	assert_int_equal(arrive(r, "b2", (struct arrival){ .store = "new", .accept_data_loss = true }),
	                 FSM_ROLLBACK_HOLD);
	restart(r, "b1");
	assert_int_equal(arrive(r, "b1", (struct arrival){ .with_marker = true }), 0);
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2*");
	assert_int_equal(log_epoch(r), 1);
	assert_int_equal(finish(r), 0);
	assert_string_equal(assignment(r, "t", 0), ": b1 b2*");
	assert_int_equal(rows(r, STORE_X_RECOVERY), 0);
}

static void test_a_rollback_suspends_steps(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 2);
	assert_int_equal(do_create(r, "u", OTHER_ID, 1), 0);
	assert_int_equal(do_place(r, "u", OTHER_ID, 0, "b1"), 0);
	assert_int_equal(arrive(r, "b1", (struct arrival){ .in_steps = true }), 0);
	const uint64_t before = version(r);
	assert_int_equal(
	    rig_do(r, CMD_MEMBER_SEEN, &(struct cmd_member_seen){ .member = S("b2"), .index = r->index + 9 }), 0);
	assert_int_equal(rig_do(r, CMD_MEMBER_STEP, &(struct cmd_member_step){ S("b1"), 9 }), 0);
	stop(r, "b1");
	stop(r, "b2");
	assert_int_equal(version(r), before);
	assert_int_equal(set_of(r, "u", 0).epoch, 0);
	assert_int_equal(finish(r), 0);
	assert_string_equal(assignment(r, "t", 0), ": b1 b2*");
	assert_int_equal(set_of(r, "u", 0).epoch, 1);
	assert_false(fsm_member_has_steps(rig_read(r), S("")));
	rig_check(r);
}

static void test_a_recovered_rollback_trusts_no_election(void **state)
{
	struct rig *r = *state;
	create_fleet(r, 2);
	assert_int_equal(
	    rig_do(r, CMD_MEMBER_SEEN, &(struct cmd_member_seen){ .member = S("b2"), .index = r->index + 9 }), 0);
	restore(r);
	start_sessions(r);
	report_log(r, "b1", 0, 1, 9);
	report_log(r, "b2", 5, 2, 7);
	resolve(r, "leader_changed");
	assert_string_equal(assignment(r, "t", 0), "b2: b2*");
	expect(r, "diverged");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		BOTH_CASES(test_a_clean_stop_needs_its_marker),
		BOTH_CASES(test_a_store_belongs_to_one_member),
		BOTH_CASES(test_a_restore_admits_only_a_newer_store),
		BOTH_CASES(test_a_restore_admits_no_store_that_another_member_gave_up),
		BOTH_CASES(test_a_released_partition_relies_on_the_old_store),
		BOTH_CASES(test_a_restore_readmits_a_removed_id_once),
		BOTH_CASES(test_the_epoch_rises_with_each_owner_and_disk),
		BOTH_CASES(test_a_restart_of_the_source_voids_a_completion),
		BOTH_CASES(test_tokens_continue_from_the_clock),
		BOTH_CASES(test_tokens_stay_above_what_brokers_have_seen),
		BOTH_CASES(test_tokens_stay_above_the_epochs_of_an_unfinished_restore),
		BOTH_CASES(test_tokens_continue_from_the_clock_after_a_load),
		BOTH_CASES(test_a_partition_that_is_added_again_gets_a_new_epoch),
		BOTH_CASES(test_lost_is_checked_at_apply),
		BOTH_CASES(test_an_early_handover_voids_a_planned_forced_move),
		BOTH_CASES(test_dropping_replicas_is_checked_at_apply),
		MIGRATED_CASE(test_an_unassigned_checkpoint_of_an_earlier_epoch_is_at_risk),
		MIGRATED_CASE(test_a_late_checkpoint_is_at_risk_although_its_member_was_added),
		MIGRATED_CASE(test_a_new_hold_keeps_the_followers_that_were_serving),
		BOTH_CASES(test_an_election_between_steps_drops_no_replica),
		BOTH_CASES(test_no_replica_is_given_up_for_a_faulty_one),
		BOTH_CASES(test_forbidding_unclean_elections_voids_a_planned_one),
		BOTH_CASES(test_any_news_voids_a_planned_finish),
		BOTH_CASES(test_a_log_at_risk_is_neither_overwritten_nor_removed),
		BOTH_CASES(test_a_log_stays_at_risk_when_its_report_is_not_repeated),
		BOTH_CASES(test_a_follower_with_a_log_at_risk_is_dropped),
		BOTH_CASES(test_a_placement_over_a_log_has_no_follower_in_sync),
		BOTH_CASES(test_a_log_that_is_reported_after_the_placement_demotes_followers),
		BOTH_CASES(test_a_report_after_the_plan_is_protected),
		BOTH_CASES(test_a_restart_in_the_hold_keeps_a_follower),
		BOTH_CASES(test_a_first_report_cannot_be_from_this_cluster),
		BOTH_CASES(test_an_older_brokers_leftover_proves_nothing),
		BOTH_CASES(test_a_name_and_a_replaced_id_keep_their_records),
		BOTH_CASES(test_a_late_inventory_does_not_cover_a_replaced_id),
		MIGRATED_CASE(test_replacing_an_id_voids_a_planned_finish),
		BOTH_CASES(test_an_older_broker_reports_again_after_a_heartbeat),
		BOTH_CASES(test_the_files_of_a_deleted_topic_are_stale),
		BOTH_CASES(test_only_the_newest_deletions_are_remembered),
		BOTH_CASES(test_a_broker_has_missed_a_restore_until_it_registers),
		BOTH_CASES(test_a_broker_that_missed_the_hold_gets_its_own),
		BOTH_CASES(test_a_rollback_freezes_assignments_until_it_is_dismissed),
		BOTH_CASES(test_a_rollback_suspends_steps),
		BOTH_CASES(test_a_recovered_rollback_trusts_no_election),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
