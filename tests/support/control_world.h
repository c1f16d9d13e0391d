/* tests/support/control_world.h - the control plane over a real state machine, a node that the test plays, and a clock
 * of its own: a minute of passes takes no time. For one .c file each.
 */
#ifndef TESTS_SUPPORT_CONTROL_WORLD_H
#define TESTS_SUPPORT_CONTROL_WORLD_H

#include "tests/support/service_world.h"

#include "control/control.h"
#include "fsm/formats.h"
#include "fsm/members/members.h"
#include "fsm/reader.h"
#include "fsm/settings.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "trial/policy_try.h"

#define ID1 "1111111111111111"

static struct control *control;
static struct fsm_reader reader;
static void (*on_office)(void *arg, raft_term term);
static void *on_office_arg;
static uint64_t now;     /* monotonic ms */
static unsigned entries; /* committed by run() */
static uint64_t pushed;  /* versions of policies */

void node_on_leadership(struct node *n, void (*fn)(void *arg, raft_term term), void *arg)
{
	(void)n;
	on_office = fn;
	on_office_arg = arg;
}

bool node_holds_office(const struct node_status *s, raft_index applied, raft_term term)
{
	return term != 0 && s->role == RAFT_LEADER && s->term == term && s->term_start != 0 && applied >= s->term_start;
}

void node_set_policies_loaded(struct node *n, raft_term term)
{
	(void)n;
	(void)term;
}

void node_set_policies(struct node *n, uint64_t digest)
{
	(void)n;
	(void)digest;
}

/* One turn of the passes; whatever they propose waits. */
static UNUSED void pass(void)
{
	(void)control_turn(control, CONTROL_FAILOVER, now);
	(void)control_turn(control, CONTROL_PASSES, now);
}

/* Lets time pass. How many entries came of it. */
static UNUSED unsigned run(uint64_t ms)
{
	const unsigned before = entries;

	for (const uint64_t until = now + ms; now < until; now += 50) {
		pass();
		while (world.proposal_count > 0) {
			commit_one();
			entries++;
		}
	}
	return entries - before;
}

/* This node is elected, and its first entry is applied. */
static UNUSED void begin_term(void)
{
	lead(true);
	on_office(on_office_arg, world.status.term);
}

static UNUSED void add_broker(const char *id)
{
	const struct cmd_member_register c = { .id = str_of(id),
		                               .addr = S("h:1"),
		                               .store_id = S(""),
		                               .session = S("0123456789abcdef"),
		                               .at = 1700000000 };

	assert_int_equal(apply_command(CMD_MEMBER_REGISTER, &c), 0);
}

static UNUSED void create(const char *name, int64_t partitions)
{
	const struct topic t = { .name = str_of(name), .id = S(ID1), .partitions = partitions };

	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &t), 0);
}

static UNUSED struct store_txn *look(void)
{
	struct store_txn *txn;
	struct err e;

	if (fsm_read(&reader, &txn, &e) != 0)
		fail_msg("%s", e.msg);
	return txn;
}

static UNUSED bool is_alive(const char *id)
{
	struct str record;

	assert_int_equal(fsm_get_member_record(look(), str_of(id), &record), 0);
	const bool alive = memmem(record.p, record.len, "\"alive\"", 7) != NULL;

	fsm_read_end(&reader);
	return alive;
}

/* n1, the leader, to nCOUNT. */
static UNUSED void voters(uint32_t count)
{
	world.status.conf.count = count;
	for (uint32_t i = 0; i < count; i++) {
		struct raft_server *s = &world.status.conf.servers[i];

		*s = (struct raft_server){ .id = 7 + i, .voter = true };
		snprintf(s->name, sizeof(s->name), "n%u", i + 1);
	}
	world.version++;
}

static UNUSED uint32_t owned(const char *member)
{
	struct fsm_member_extra x = { 0 };

	assert_int_equal(fsm_get_member_extra(look(), str_of(member), &x), 0);
	fsm_read_end(&reader);
	return x.counts.owned;
}

static UNUSED void assert_owned(uint32_t n1, uint32_t n2, uint32_t n3)
{
	if (owned("n1") != n1 || owned("n2") != n2 || owned("n3") != n3)
		fail_msg("%u/%u/%u instead of %u/%u/%u", owned("n1"), owned("n2"), owned("n3"), n1, n2, n3);
}

/* Pushes a policy, in place of the one before. */
static UNUSED void push(const char *kind, const char *source)
{
	const struct str_pair one = { str_of(kind), str_of(source) };
	const struct cmd_policy_push c = { .version = ++pushed, .kinds = { &one, 1 }, .author = S("ann") };

	assert_int_equal(apply_command(CMD_POLICY_PUSH, &c), 0);
}

static UNUSED void brake(const char *kind, bool paused)
{
	const struct cmd_control_pause c = { str_of(kind), paused, 0, S("night"), S("ann") };

	assert_int_equal(apply_command(CMD_CONTROL_PAUSE, &c), 0);
}

static UNUSED int setup(void **state)
{
	world_setup(state);
	/* As on a server, where the controllers' entries wait for this one. */
	assert_int_equal(apply_command(fsm_formats[FSM_FORMAT_NEWEST].migrate_type, &(struct cmd_migrate){ 1024 }), 0);
	fsm_reader_init(&reader, world.fsm);
	now = clock_mono_ms();
	pushed = 0;
	int64_t flags[FSM_SETTING_COUNT];
	fsm_settings_default(flags);
	flags[FSM_SETTING_MAX_MOVES] = 0;
	control = control_new(&(struct control_options){ .node = &world,
	                                                 .log_ends = svc_shared_log_ends(world.shared),
	                                                 .reports = svc_shared_reports(world.shared),
	                                                 .serve_trial = policy_try_turn,
	                                                 .flags = flags });
	return 0;
}

static UNUSED int teardown(void **state)
{
	control_free(control);
	fsm_reader_fini(&reader);
	return world_teardown(state);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

#endif /* TESTS_SUPPORT_CONTROL_WORLD_H */
