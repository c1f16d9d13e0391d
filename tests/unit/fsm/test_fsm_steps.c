/* A change to all partitions of a member ends in the same state in steps as in one entry. */
#include "base/rand.h"
#include "fsm/members/steps.h"
#include "tests/support/fsm_harness.h"

#define ID1 "00000000000000a1"

enum { BROKERS = 4, TOPICS = 6, PARTITIONS = 5 };
enum change { STOP, CLEAN_RESTART, CRASH, NEW_DISK, LOST, CHANGES };

static const char *const ids[BROKERS] = { "b0", "b1", "b2", "b3" };
static const char *const topics[TOPICS] = { "t0", "t1", "t2", "t3", "t4", "t5" };

static void add_registration(struct entry_builder *b, const char *id, const char *session, const char *store,
                             const char *stopped)
{
	const struct cmd_member_register member = { .id = str_of(id),
		                                    .addr = S("h:1"),
		                                    .store_id = str_of(store),
		                                    .session = str_of(session),
		                                    .fresh = true,
		                                    .accept_data_loss = true };
	const struct cmd_broker_register c = { .member = &member,
		                               .features = BROKER_LEASE | BROKER_MIN_IN_SYNC,
		                               .lease_ms = 9000,
		                               .running_session = S(""),
		                               .stopped_session = str_of(stopped) };
	entry_builder_add(b, CMD_BROKER_REGISTER, &c);
}

static void fill(struct rig *r, uint64_t seed)
{
	struct entry_builder b = { 0 };
	struct rand dice;
	rand_seed(&dice, seed);
	rig_make(r);
	rig_migrate(r);
	for (size_t i = 0; i < BROKERS; i++)
		add_registration(&b, ids[i], "1111111111111111", ids[i], "");
	assert_int_equal(rig_run(r, &b).refusal, 0);
	for (size_t t = 0; t < TOPICS; t++) {
		const struct str name = str_of(topics[t]);
		const size_t copies = 1 + t % 3;
		const struct cmd_topic_replicas wanted = { name, S(ID1), .replicas = { (int64_t)copies, true } };
		assert_int_equal(do_create(r, topics[t], ID1, PARTITIONS), 0);
		assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &wanted), 0);
		for (int64_t p = 0; p < PARTITIONS; p++) {
			const size_t first = rand_below(&dice, BROKERS);
			const struct str on[] = { str_of(ids[first]), str_of(ids[(first + 1) % BROKERS]),
				                  str_of(ids[(first + 2) % BROKERS]) };
			const struct cmd_replicas_place place = { name, S(ID1), p, { on, copies } };
			assert_int_equal(copies > 1 ? rig_do(r, CMD_REPLICAS_PLACE, &place)
			                            : do_place(r, topics[t], ID1, p, ids[first]),
			                 0);
		}
	}
}

/* With `first` 0, the entry is atomic. */
static void decide(struct rig *r, enum change change, uint32_t first)
{
	struct entry_builder b = { 0 };
	if (first > 0)
		entry_builder_add(&b, CMD_MEMBER_STEP, &(struct cmd_member_step){ S("b0"), first });
	if (change == STOP) {
		entry_builder_add(&b, CMD_BROKER_STOP, &(struct cmd_name){ S("b0") });
	} else if (change == LOST) {
		entry_builder_add(&b, CMD_MEMBER_DEAD, &(struct cmd_name){ S("b0") });
		entry_builder_add(&b, CMD_MEMBER_LOST, &(struct cmd_member_lost){ S("b0"), 1, S("") });
	} else {
		add_registration(&b, "b0", "2222222222222222", change == NEW_DISK ? "other" : "b0",
		                 change == CLEAN_RESTART ? "1111111111111111" : "");
	}
	assert_int_equal(rig_run(r, &b).refusal, 0);
}

/* Reopens the store between steps, as a new controller would find it. Returns the number of steps. */
static unsigned finish(struct rig *r, uint32_t partitions)
{
	unsigned steps = 0;
	for (; fsm_member_has_steps(rig_read(r), S("b0")); steps++) {
		assert_true(steps < TOPICS * PARTITIONS);
		assert_int_equal(rig_do(r, CMD_MEMBER_STEP, &(struct cmd_member_step){ S("b0"), partitions }), 0);
		rig_check(r);
		rig_close(r, true);
		rig_open(r);
	}
	assert_false(fsm_member_has_steps(rig_read(r), S("")));
	return steps;
}

static void assert_same_partitions(struct rig *x, struct rig *y, bool with_epochs)
{
	for (size_t t = 0; t < TOPICS; t++) {
		for (uint32_t p = 0; p < PARTITIONS; p++) {
			struct fsm_replicas a = { 0 }, b = { 0 };
			assert_true(str_eq(owner_at(x, topics[t], p).owner, owner_at(y, topics[t], p).owner));
			assert_int_equal(fsm_get_replicas(rig_read(x), str_of(topics[t]), p, &a),
			                 fsm_get_replicas(rig_read(y), str_of(topics[t]), p, &b));
			assert_true(!with_epochs || a.epoch == b.epoch);
			assert_int_equal(a.count, b.count);
			for (size_t i = 0; i < a.count; i++) {
				assert_true(str_eq(a.items[i].id, b.items[i].id));
				assert_int_equal(a.items[i].in_sync, b.items[i].in_sync);
				assert_int_equal(a.items[i].eligible, b.items[i].eligible);
				assert_int_equal(a.items[i].coming, b.items[i].coming);
			}
		}
	}
}

static void test_steps_equal_one_entry(void **state)
{
	(void)state;
	for (unsigned seed = 0; seed < 3 * CHANGES; seed++) {
		struct rig whole, stepped;
		fill(&whole, seed);
		fill(&stepped, seed);
		decide(&whole, seed % CHANGES, 0);
		decide(&stepped, seed % CHANGES, 1);
		assert_int_equal(finish(&whole, 1), 0);
		assert_true(finish(&stepped, 2 + seed / CHANGES) > 1);
		assert_same_partitions(&whole, &stepped, true);
		rig_drop(&whole);
		rig_drop(&stepped);
	}
}

/* The second change may be atomic, as a registration with an Idempotency-Key is. */
static void test_later_change_keeps_the_unfinished_one(void **state)
{
	static const enum change pairs[][2] = {
		{ NEW_DISK, STOP }, { CRASH, LOST }, { LOST, CRASH }, { CRASH, CRASH }
	};
	(void)state;
	for (unsigned i = 0; i < 2 * ARRAY_LEN(pairs); i++) {
		struct rig whole, stepped;
		fill(&whole, i);
		fill(&stepped, i);
		decide(&whole, pairs[i / 2][0], 0);
		decide(&whole, pairs[i / 2][1], 0);
		decide(&stepped, pairs[i / 2][0], 1);
		decide(&stepped, pairs[i / 2][1], i % 2);
		assert_int_equal(finish(&stepped, 3) > 0, i % 2);
		assert_same_partitions(&stepped, &whole, false);
		rig_drop(&whole);
		rig_drop(&stepped);
	}
}

/* A client that times out repeats its request after every step. */
static void test_repeated_change_continues_the_steps(void **state)
{
	static const enum change changes[] = { STOP, CRASH, NEW_DISK };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(changes); i++) {
		struct rig whole, stepped;
		unsigned requests = 0;
		fill(&whole, i);
		fill(&stepped, i);
		decide(&whole, changes[i], 0);
		decide(&whole, changes[i], 0);
		do {
			assert_true(requests++ < TOPICS * PARTITIONS);
			decide(&stepped, changes[i], 1);
			assert_int_equal(rig_do(&stepped, CMD_MEMBER_STEP, &(struct cmd_member_step){ S("b0"), 2 }), 0);
		} while (fsm_member_has_steps(rig_read(&stepped), S("b0")));
		assert_true(requests > 2);
		assert_same_partitions(&stepped, &whole, false);
		rig_drop(&whole);
		rig_drop(&stepped);
	}
}

static void test_stale_heartbeat_fails_alone(void **state)
{
	struct entry_builder b = { 0 };
	struct fsm_broker stale, current;
	struct rig r;
	(void)state;
	fill(&r, 1);
	entry_builder_add(&b, CMD_BROKER_RENEW, &(struct cmd_broker_renew){ S("b0"), S("2222222222222222"), 5, 9000 });
	entry_builder_add(&b, CMD_BROKER_RENEW, &(struct cmd_broker_renew){ S("b9"), S("1111111111111111"), 5, 9000 });
	entry_builder_add(&b, CMD_BROKER_RENEW, &(struct cmd_broker_renew){ S("b1"), S("1111111111111111"), 5, 9000 });
	assert_int_equal(rig_run(&r, &b).refusal, 0);
	assert_int_equal(fsm_get_broker(rig_read(&r), S("b0"), &stale), 0);
	assert_int_equal(fsm_get_broker(rig_read(&r), S("b1"), &current), 0);
	assert_int_equal(stale.lease.from, stale.registration);
	assert_int_equal(current.lease.from, r.index);
	rig_drop(&r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_steps_equal_one_entry),
		cmocka_unit_test(test_later_change_keeps_the_unfinished_one),
		cmocka_unit_test(test_repeated_change_continues_the_steps),
		cmocka_unit_test(test_stale_heartbeat_fails_alone),
	};
	const int failed = cmocka_run_group_tests(tests, NULL, NULL);
	slab_drain_pool();
	return failed;
}
