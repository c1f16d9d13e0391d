/* The recovery hold, inventories and reconciliation. */
#include "fsm/recovery/reconcile.h"
#include "tests/support/fsm_harness.h"

#define ID "aaaaaaaaaaaaaaaa"
#define OTHER_ID "bbbbbbbbbbbbbbbb"
#define BROKERS 4

static const char *const brokers[BROKERS] = { "b1", "b2", "b3", "b4" };

static void start_session(struct rig *r, const char *id)
{
	char session[HEX64_SIZE];
	hex64(session, r->index);
	const struct cmd_member_register c = { .id = str_of(id),
		                               .addr = S("10.0.0.7:9000"),
		                               .session = str_of(session) };
	assert_int_equal(rig_do(r, CMD_MEMBER_REGISTER, &c), 0);
}

static void start_sessions(struct rig *r)
{
	for (size_t i = 0; i < BROKERS; i++)
		start_session(r, brokers[i]);
}

/* Topic t has one partition, led by b1. */
static void create(struct rig *r, size_t replicas)
{
	const struct str ids[] = { S("b1"), S("b2"), S("b3") };
	const struct cmd_topic_replicas want = { S("t"), S(ID), .replicas = { (int64_t)replicas, .set = true } };
	const struct cmd_replicas_place place = { S("t"), S(ID), 0, { ids, replicas } };
	start_sessions(r);
	assert_int_equal(do_create(r, "t", ID, 1), 0);
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &want), 0);
	assert_int_equal(replicas > 1 ? rig_do(r, CMD_REPLICAS_PLACE, &place) : do_place(r, "t", ID, 0, "b1"), 0);
}

static void restore(struct rig *r)
{
	fsm_read_end(&r->reader);
	if (fsm_begin_recovery(r->f, 0xabc, r->time_ms, &r->err) != 0)
		fail_msg("%s", r->err.msg);
	r->index = fsm_applied_index(r->f);
	rig_check(r);
}

static void restore_with(struct rig *r, size_t replicas)
{
	create(r, replicas);
	restore(r);
	start_sessions(r);
}

static int send_item(struct rig *r, const char *member, struct inventory_item item)
{
	return rig_do(r, CMD_INVENTORY, &(struct cmd_inventory){ str_of(member), { &item, 1 }, false });
}

static void report(struct rig *r, const char *member, uint64_t epoch, uint64_t leo)
{
	assert_int_equal(send_item(r, member, (struct inventory_item){ S("t"), S(ID), 0, epoch, leo, 0 }), 0);
}

static void complete_all(struct rig *r)
{
	for (size_t i = 0; i < BROKERS; i++)
		assert_int_equal(
		    rig_do(r, CMD_INVENTORY, &(struct cmd_inventory){ str_of(brokers[i]), .complete = true }), 0);
}

struct planned {
	char text[512];
	struct entry_builder commands;
};

static bool collect(void *arg, const struct difference *d)
{
	struct planned *p = arg;
	const size_t at = strlen(p->text);
	snprintf(p->text + at, sizeof(p->text) - at, "%s%s", at ? " " : "", difference_name(d->kind));
	if (d->adopt)
		entry_builder_add(&p->commands, CMD_RECOVERY_TOPIC, d->adopt);
	if (d->resume)
		entry_builder_add(&p->commands, CMD_RECOVERY_RESUME, d->resume);
	return true;
}

static struct entry_builder plan(struct rig *r, struct reconcile_options o, const char *kinds)
{
	struct planned p = { 0 };
	o.visit = collect;
	o.arg = &p;
	assert_int_equal(fsm_reconcile(rig_read(r), &o), 0);
	fsm_read_end(&r->reader);
	if (kinds)
		assert_string_equal(p.text, kinds);
	return p.commands;
}

static void expect(struct rig *r, const char *kinds)
{
	struct entry_builder b = plan(r, (struct reconcile_options){ 0 }, kinds);
	entry_builder_fini(&b);
}

static void resolve_with(struct rig *r, struct reconcile_options o, const char *kinds)
{
	struct entry_builder b = plan(r, o, kinds);
	assert_int_equal(rig_run(r, &b).refusal, 0);
	rig_check(r);
}

static void resolve(struct rig *r, const char *kinds)
{
	resolve_with(r, (struct reconcile_options){ .skip_settled = true }, kinds);
}

static struct fsm_replicas set_of(struct rig *r, const char *topic, uint32_t partition)
{
	struct fsm_replicas set;
	assert_int_equal(fsm_get_replicas(rig_read(r), str_of(topic), partition, &set), 0);
	return set;
}

/* "OWNER: REPLICA...", with a star on each in-sync replica. */
static const char *assignment(struct rig *r, const char *topic, uint32_t partition)
{
	static char text[128];
	const struct str owner = owner_at(r, topic, partition).owner;
	int at = snprintf(text, sizeof(text), STR_FMT ":", STR_ARG(owner));
	const struct fsm_replicas set = set_of(r, topic, partition);
	for (size_t i = 0; i < set.count; i++)
		at += snprintf(text + at, sizeof(text) - (size_t)at, " " STR_FMT "%s", STR_ARG(set.items[i].id),
		               set.items[i].in_sync ? "*" : "");
	return text;
}

static struct fsm_recovery hold_of(struct rig *r)
{
	struct fsm_recovery hold;
	assert_int_equal(fsm_get_recovery(rig_read(r), &hold), 0);
	return hold;
}

static int finish(struct rig *r)
{
	return rig_do(r, CMD_RECOVERY_FINISH, &(struct cmd_recovery_finish){ hold_of(r).evidence });
}

static void test_restore_advances_tokens_and_ends_sessions(void **state)
{
	struct rig *r = *state;
	struct fsm_member_extra b1;
	create(r, 3);
	const raft_index before = r->index;
	restore(r);
	assert_true(r->index >= before + RECOVERY_INDEX_MARGIN);
	assert_int_equal(owner_at(r, "t", 0).version, r->index);
	assert_int_equal(set_of(r, "t", 0).epoch, 1 + RECOVERY_EPOCH_MARGIN);
	assert_string_equal(assignment(r, "t", 0), ": b1 b2 b3");
	assert_int_equal(fsm_get_member_extra(rig_read(r), S("b1"), &b1), 0);
	assert_int_equal(b1.session.len, 0);
	assert_true(fsm_is_predecessor(rig_read(r), S("0000000000000abc")));
	assert_false(fsm_is_predecessor(rig_read(r), S("0000000000000abd")));
}

static void test_held_partitions_cannot_change(void **state)
{
	struct rig *r = *state;
	assert_int_equal(do_join(r, "n1", 1), 0);
	assert_int_equal(do_create(r, "single", ID, 2), 0);
	assert_int_equal(do_place(r, "single", ID, 0, "n1"), 0);
	assert_int_equal(do_target(r, "single", 0, "b2"), 0);
	restore_with(r, 3);
	assert_string_equal(assignment(r, "single", 0), "n1:");
	assert_int_equal(owner_at(r, "single", 0).target.len, 0);

	const struct cmd_leader_change elect = { S("t"), S(ID), 0, set_of(r, "t", 0).epoch, S("b2"), .unclean = true };
	const struct cmd_move_set_if move = { S("single"), 0, S(ID), S("n1"), .target = S("b2") };
	const struct cmd_topic_replicas more = { S("single"), S(ID), .replicas = { 2, .set = true } };
	const struct cmd_topic_update_if grow = { .topic = topic_of("t", ID, 2), .expect_id = S(ID) };
	assert_int_equal(rig_do(r, CMD_LEADER_CHANGE, &elect), FSM_RECOVERY_HOLD);
	assert_int_equal(rig_do(r, CMD_MOVE_SET_IF, &move), FSM_RECOVERY_HOLD);
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &more), FSM_RECOVERY_HOLD);
	assert_int_equal(rig_do(r, CMD_TOPIC_UPDATE_IF, &grow), FSM_RECOVERY_HOLD);
	assert_int_equal(do_place(r, "single", ID, 1, "b1"), FSM_RECOVERY_HOLD);
	assert_int_equal(finish(r), FSM_RECOVERY_CHANGED);
	assert_int_equal(do_delete(r, "single", ID), 0);
	assert_int_equal(hold_of(r).held, 1);
}

static void test_higher_epoch_beats_longer_log(void **state)
{
	struct rig *r = *state;
	restore_with(r, 3);
	report(r, "b1", 1, 90);
	report(r, "b2", 1, 50);
	expect(r, "agrees");
	report(r, "b3", 2, 60);
	expect(r, "leader_changed");
	report(r, "b4", 2, 60);
	resolve(r, "moved");
	assert_string_equal(assignment(r, "t", 0), "b3: b3* b4* b1");
	expect(r, "stale");
	assert_int_equal(finish(r), 0);
	assert_int_equal(rows(r, STORE_X_INVENTORY), 0);
}

static void test_moved_single_owner_keeps_its_pin(void **state)
{
	struct rig *r = *state;
	create(r, 1);
	assert_int_equal(rig_do(r, CMD_PARTITION_PIN, &(struct cmd_partition_pin){ S("t"), 0, S(ID), true }), 0);
	restore(r);
	restore(r); /* from a backup that was taken during the hold */
	assert_string_equal(assignment(r, "t", 0), ": b1");
	start_sessions(r);
	report(r, "b2", 0, 14);
	expect(r, "unreported");
	complete_all(r);
	resolve(r, "moved");
	assert_string_equal(assignment(r, "t", 0), "b2:");
	assert_true(owner_at(r, "t", 0).pinned);
}

static void test_restart_voids_report_and_plan(void **state)
{
	struct rig *r = *state;
	restore_with(r, 3);
	report(r, "b1", 1, 9);
	complete_all(r);
	struct entry_builder b = plan(r, (struct reconcile_options){ 0 }, "agrees");
	assert_true(fsm_member_has_reported(rig_read(r), S("b1")));
	start_session(r, "b1");
	assert_false(fsm_member_has_reported(rig_read(r), S("b1")));
	assert_int_equal(rig_run(r, &b).refusal, FSM_RECOVERY_CHANGED);
}

static void test_release_without_reports_and_a_late_broker(void **state)
{
	struct rig *r = *state;
	restore_with(r, 3);
	resolve(r, "unreported");
	assert_string_equal(assignment(r, "t", 0), "b1: b1* b2* b3*");
	report(r, "b2", 1, 5);
	expect(r, "");
	report(r, "b4", 7, 5);
	expect(r, "diverged");
}

static void test_new_topics_and_partitions(void **state)
{
	struct rig *r = *state;
	restore_with(r, 1);
	report(r, "b1", 0, 3);
	resolve(r, "agrees");
	assert_int_equal(send_item(r, "b2", (struct inventory_item){ S("t"), S(ID), 1, 0, 4, 0 }), 0);
	assert_int_equal(send_item(r, "b2", (struct inventory_item){ S("u"), S(OTHER_ID), 1, 3, 4, 0 }), 0);
	assert_int_equal(send_item(r, "b3", (struct inventory_item){ S("u"), S(OTHER_ID), 1, 3, 8, 0 }), 0);
	resolve(r, "new_partition new_topic new_topic");
	assert_string_equal(assignment(r, "t", 1), "b2:");
	assert_string_equal(assignment(r, "u", 0), ":");
	assert_string_equal(assignment(r, "u", 1), "b3: b3* b2");
	assert_int_equal(set_of(r, "u", 1).epoch, 3 + RECOVERY_EPOCH_MARGIN);
	expect(r, "");
	assert_int_equal(do_delete(r, "u", OTHER_ID), 0);
	expect(r, "stale");
}

static void test_two_ids_need_an_operator(void **state)
{
	struct rig *r = *state;
	restore_with(r, 3);
	assert_int_equal(send_item(r, "b4", (struct inventory_item){ S("t"), S(OTHER_ID), 0, 1, 4, 0 }), 0);
	expect(r, "recreated");
	report(r, "b1", 1, 3);
	expect(r, "conflict conflict");
	resolve_with(r, (struct reconcile_options){ .topic = S("t"), .topic_id = S(OTHER_ID) }, "recreated stale");
	assert_string_equal(assignment(r, "t", 0), "b4: b4*");
	assert_non_null(strstr(stored(r, STORE_TOPICS, "t"), OTHER_ID));
	expect(r, "stale");
}

static void test_leaderless_reports_outside_a_hold(void **state)
{
	struct rig *r = *state;
	const struct inventory_item item = { S("t"), S(ID), 0, 1, 7, 1 };
	struct cmd_leader_change change = { S("t"), S(ID), 0, 1, .leader = S("") };
	struct fsm_log_end end;
	create(r, 3);
	assert_int_equal(send_item(r, "b2", item), 0);
	assert_int_equal(rig_do(r, CMD_LEADER_CHANGE, &change), 0);
	assert_int_equal(send_item(r, "b4", item), 0);
	assert_int_equal(rows(r, STORE_X_INVENTORY), 0);
	assert_int_equal(send_item(r, "b2", item), 0);
	assert_int_equal(fsm_get_log_end(rig_read(r), S("t"), S(ID), 0, 1, S("b2"), &end), 0);
	assert_int_equal(end.leo, 7);
	start_session(r, "b2");
	assert_int_equal(fsm_get_log_end(rig_read(r), S("t"), S(ID), 0, 1, S("b2"), &end), ERR_NOTFOUND);
	change.leader = S("b3");
	assert_int_equal(rig_do(r, CMD_LEADER_CHANGE, &change), 0);
	assert_int_equal(rows(r, STORE_X_INVENTORY), 0);
}

static void test_rollback_is_remembered(void **state)
{
	struct rig *r = *state;
	create(r, 1);
	assert_int_equal(rig_do(r, CMD_MEMBER_SEEN, &(struct cmd_member_seen){ S("b1"), r->index }), 0);
	assert_false(hold_of(r).rolled_back);
	assert_int_equal(rig_do(r, CMD_MEMBER_SEEN, &(struct cmd_member_seen){ S("b1"), r->index + 1 }), 0);
	start_sessions(r);
	assert_true(hold_of(r).rolled_back);
	restore(r);
	assert_false(hold_of(r).rolled_back);
}

/* Whatever is reported, the leader and the in-sync replicas have the newest log, and the epoch exceeds every log's. */
static void test_random_reports_elect_the_newest_log(void **state)
{
	struct rig *r = *state;
	unsigned seed = 1;
	create(r, 3);
	for (int round = 0; round < 100; round++) {
		struct fsm_log_end ends[BROKERS] = { 0 }, best = { 0 };
		restore(r);
		start_sessions(r);
		const uint64_t epoch = set_of(r, "t", 0).epoch;
		for (size_t i = 0; i < BROKERS; i++) {
			if (rand_r(&seed) % 4 == 0)
				continue;
			ends[i].epoch = epoch - 1 + (uint64_t)rand_r(&seed) % 3;
			ends[i].leo = (uint64_t)rand_r(&seed) % 3;
			best = fsm_log_end_cmp(ends[i], best) > 0 ? ends[i] : best;
			report(r, brokers[i], ends[i].epoch, ends[i].leo);
		}
		complete_all(r);
		resolve(r, NULL);
		const struct fsm_replicas set = set_of(r, "t", 0);
		assert_true(set.count == 3 && set.items[0].in_sync && set.epoch > best.epoch);
		for (size_t i = 0; i < set.count; i++)
			if (set.items[i].in_sync)
				assert_int_equal(fsm_log_end_cmp(ends[set.items[i].id.p[1] - '1'], best), 0);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_restore_advances_tokens_and_ends_sessions),
		CASE(test_held_partitions_cannot_change),
		CASE(test_higher_epoch_beats_longer_log),
		CASE(test_moved_single_owner_keeps_its_pin),
		CASE(test_restart_voids_report_and_plan),
		CASE(test_release_without_reports_and_a_late_broker),
		CASE(test_new_topics_and_partitions),
		CASE(test_two_ids_need_an_operator),
		CASE(test_leaderless_reports_outside_a_hold),
		CASE(test_rollback_is_remembered),
		CASE(test_random_reports_elect_the_newest_log),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
