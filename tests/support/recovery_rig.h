/* Four brokers, a topic and a restore, for the tests of disks, epochs and the recovery hold. */
#ifndef TESTS_SUPPORT_RECOVERY_RIG_H
#define TESTS_SUPPORT_RECOVERY_RIG_H

#include "fsm/recovery/reconcile.h"
#include "tests/support/fsm_harness.h"

#define ID "aaaaaaaaaaaaaaaa"
#define OTHER_ID "bbbbbbbbbbbbbbbb"
#define BROKERS 4

static const char *const brokers[BROKERS] = { "b1", "b2", "b3", "b4" };

static UNUSED int migrated_setup(void **state)
{
	rig_setup(state);
	rig_migrate(*state);
	return 0;
}

static UNUSED void restart_in_release(struct rig *r, enum fsm_format format)
{
	rig_close(r, true);
	r->max_type = fsm_formats[format].last_type;
	rig_open(r);
}

/* A hold in this rig follows fsm/retired/holds.h. */
static UNUSED int legacy_setup(void **state)
{
	rig_setup(state);
	restart_in_release(*state, FSM_FORMAT_4);
	return 0;
}

#define MIGRATED_CASE(f) cmocka_unit_test_setup_teardown(f, migrated_setup, rig_teardown)
#define LEGACY_CASE(f) cmocka_unit_test_setup_teardown(f, legacy_setup, rig_teardown)
#define BOTH_CASES(f) LEGACY_CASE(f), MIGRATED_CASE(f)

static UNUSED void start_session(struct rig *r, const char *id)
{
	char session[HEX64_SIZE];
	hex64(session, r->index);
	const struct cmd_member_register c = { .id = str_of(id),
		                               .addr = S("10.0.0.7:9000"),
		                               .session = str_of(session) };
	assert_int_equal(rig_do(r, CMD_MEMBER_REGISTER, &c), 0);
}

static UNUSED void start_sessions(struct rig *r)
{
	for (size_t i = 0; i < BROKERS; i++)
		start_session(r, brokers[i]);
}

/* Topic t has one partition, led by b1. */
static UNUSED void create(struct rig *r, size_t replicas)
{
	const struct str ids[] = { S("b1"), S("b2"), S("b3") };
	const struct cmd_topic_replicas want = { S("t"), S(ID), .replicas = { (int64_t)replicas, .set = true } };
	const struct cmd_replicas_place place = { S("t"), S(ID), 0, { ids, replicas } };
	start_sessions(r);
	assert_int_equal(do_create(r, "t", ID, 1), 0);
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &want), 0);
	assert_int_equal(replicas > 1 ? rig_do(r, CMD_REPLICAS_PLACE, &place) : do_place(r, "t", ID, 0, "b1"), 0);
}

static UNUSED void restore_at(struct rig *r, uint64_t now_ms)
{
	fsm_read_end(&r->reader);
	if (fsm_begin_recovery(r->f, 0xabc, r->time_ms, now_ms, &r->err) != 0)
		fail_msg("%s", r->err.msg);
	r->index = fsm_applied_index(r->f);
	rig_check(r);
}

/* With a clock that is behind the state. */
static UNUSED void restore(struct rig *r)
{
	restore_at(r, 0);
}

static UNUSED void restore_with(struct rig *r, size_t replicas)
{
	create(r, replicas);
	restore(r);
	start_sessions(r);
}

static UNUSED int send_item(struct rig *r, const char *member, struct inventory_item item)
{
	return rig_do(r, CMD_INVENTORY_3, &(struct cmd_inventory){ str_of(member), .partitions = { &item, 1 } });
}

/* A log whose records up to `split` have epoch 1, and the rest `epoch`. */
static UNUSED void report_log(struct rig *r, const char *member, uint64_t split, uint64_t epoch, uint64_t leo)
{
	const struct log_epoch epochs[] = { { .epoch = 1 }, { epoch, .start = split } };
	const struct inventory_item item = { S("t"), S(ID), 0, epoch, leo, .epochs = { epochs, epoch > 1 ? 2 : 1 } };
	assert_int_equal(send_item(r, member, item), 0);
}

static UNUSED void report(struct rig *r, const char *member, uint64_t epoch, uint64_t leo)
{
	assert_int_equal(send_item(r, member, (struct inventory_item){ S("t"), S(ID), 0, epoch, .leo = leo }), 0);
}

static UNUSED void complete_all(struct rig *r)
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
	if (d->floor)
		floor_add_commands(d->floor, &p->commands);
	if (d->raise)
		entry_builder_add(&p->commands, CMD_RECOVERY_REPLICAS, d->raise);
	if (d->resume)
		entry_builder_add(&p->commands, CMD_RECOVERY_RESUME, d->resume);
	if (d->rehold)
		entry_builder_add(&p->commands, CMD_RECOVERY_REHOLD, d->rehold);
	return true;
}

static UNUSED struct entry_builder plan(struct rig *r, struct reconcile_options o, const char *kinds)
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

static UNUSED void expect(struct rig *r, const char *kinds)
{
	struct entry_builder b = plan(r, (struct reconcile_options){ 0 }, kinds);
	entry_builder_fini(&b);
}

static UNUSED void resolve_with(struct rig *r, struct reconcile_options o, const char *kinds)
{
	struct entry_builder b = plan(r, o, kinds);
	assert_int_equal(rig_run(r, &b).refusal, 0);
	rig_check(r);
}

static UNUSED void resolve(struct rig *r, const char *kinds)
{
	resolve_with(r, (struct reconcile_options){ .skip_settled = true }, kinds);
}

static UNUSED struct fsm_replicas set_of(struct rig *r, const char *topic, uint32_t partition)
{
	struct fsm_replicas set;
	assert_int_equal(fsm_get_replicas(rig_read(r), str_of(topic), partition, &set), 0);
	return set;
}

/* "OWNER: REPLICA...", with a star on each in-sync replica. */
static UNUSED const char *assignment(struct rig *r, const char *topic, uint32_t partition)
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

static UNUSED struct fsm_recovery hold_of(struct rig *r)
{
	struct fsm_recovery hold;
	assert_int_equal(fsm_get_recovery(rig_read(r), &hold), 0);
	return hold;
}

static UNUSED int finish(struct rig *r)
{
	return rig_do(r, CMD_RECOVERY_FINISH, &(struct cmd_recovery_finish){ hold_of(r).evidence });
}

static UNUSED int set_replicas(struct rig *r, int64_t count)
{
	return rig_do(r, CMD_TOPIC_REPLICAS,
	              &(struct cmd_topic_replicas){ S("t"), S(ID), .replicas = { count, true } });
}

static UNUSED int change_replicas(struct rig *r, const char *add, const char *remove)
{
	const struct cmd_replicas_change c = { S("t"),      S(ID),
		                               0,           set_of(r, "t", 0).epoch,
		                               str_of(add), .remove = str_of(remove) };
	return rig_do(r, CMD_REPLICAS_CHANGE, &c);
}

#endif /* TESTS_SUPPORT_RECOVERY_RIG_H */
