/* The proof that one log supersedes another, in a hold that began before format 5. */
#include "fsm/retired/holds.h"
#include "tests/support/fsm_harness.h"

#define RECORDS_MAX 40
#define RESTORE 1000000

/* A log with its records: each has an epoch and a writer, and an id that no other record has. */
struct model {
	uint64_t epochs[RECORDS_MAX];
	const char *writers[RECORDS_MAX];
	unsigned ids[RECORDS_MAX];
	size_t count;
	bool unreplicated;
	uint8_t bytes[INVENTORY_EPOCHS_MAX * LOG_EPOCH_BYTES];
};

static const struct legacy_context replicated = { .replicated = true }, single = { 0 };
static const struct legacy_context forked = { .replicated = true, .forked = true };

/* The first `keep` records of `from`, and then `count` new ones. */
static struct model extend(struct model from, size_t keep, uint64_t epoch, const char *writer, size_t count)
{
	static unsigned last_id;
	for (from.count = keep; from.count < keep + count; from.count++) {
		from.epochs[from.count] = epoch;
		from.writers[from.count] = writer;
		from.ids[from.count] = ++last_id;
	}
	return from;
}

static struct model start(size_t count)
{
	return extend((struct model){ 0 }, 0, 1, "b1", count);
}

static struct fsm_log report(struct model *m)
{
	struct log_epoch epochs[RECORDS_MAX];
	struct inventory_item item = { .leo = m->count, .epochs = { epochs, 0 }, .unreplicated = m->unreplicated };
	for (size_t i = 0; i < m->count; i++) {
		if (m->epochs[i] != item.epoch)
			epochs[item.epochs.count++] = (struct log_epoch){ m->epochs[i], i, str_of(m->writers[i]) };
		item.epoch = m->epochs[i];
	}
	assert_true(log_epochs_are_valid(&item));
	return log_of_item(&item, m->bytes);
}

static bool proves(struct model log, struct model by, struct legacy_context context)
{
	const struct fsm_log a = report(&log), b = report(&by);
	return log_is_superseded(&a, &b, context);
}

static void test_a_prefix_is_superseded(void **state)
{
	(void)state;
	const struct model source = start(10), target = extend(source, 10, RESTORE, "b2", 5);
	assert_true(proves(source, target, single));
	assert_true(proves(start(4), target, forked));
	assert_true(proves(start(0), start(0), single));
	assert_false(proves(target, source, single));
}

static void test_a_log_on_a_new_disk_supersedes_nothing(void **state)
{
	(void)state;
	struct model old = start(3), fresh = extend(start(0), 0, 3, "b2", 20);
	fresh.unreplicated = true;
	assert_false(proves(old, fresh, single));
	old.unreplicated = true;
	fresh.unreplicated = false;
	assert_false(proves(old, fresh, replicated));
}

static void test_an_election_can_cut_off_a_whole_log(void **state)
{
	(void)state;
	const struct model elected = extend(start(0), 0, 2, "b2", 20);
	assert_true(proves(start(3), elected, replicated));
	assert_false(proves(elected, start(3), replicated));
	assert_false(proves(start(3), elected, forked));
	assert_false(proves(start(3), extend(start(0), 0, RESTORE, "b2", 20), replicated));
}

static void test_only_an_election_supersedes_a_tail(void **state)
{
	(void)state;
	struct model old = start(10);
	const struct model elected = extend(old, 7, 2, "b2", 1);
	assert_true(proves(old, elected, replicated));
	assert_true(proves(extend(old, 7, 2, "b2", 2), extend(old, 7, 3, "b3", 1), replicated));
	assert_false(proves(old, elected, forked));
	assert_false(proves(old, elected, (struct legacy_context){ .replicated = true, .unclean = true }));
	assert_false(proves(old, extend(old, 7, RESTORE, "b2", 9), replicated));
	const struct model resumed = extend(old, 10, RESTORE, "b1", 2);
	assert_true(proves(resumed, extend(old, 10, RESTORE + 1, "b2", 1), replicated));
	assert_false(proves(resumed, extend(old, 9, RESTORE + 1, "b2", 1), replicated));
	assert_false(proves(resumed, extend(old, 10, UINT64_C(2) * RESTORE, "b2", 1), replicated));
	old.unreplicated = true;
	assert_false(proves(old, elected, single));
}

static void test_an_epoch_that_was_issued_twice_proves_nothing(void **state)
{
	(void)state;
	const struct model base = start(5);
	assert_false(proves(extend(base, 5, 2, "b1", 2), extend(base, 5, 2, "b2", 9), replicated));
	assert_false(proves(extend(base, 4, 2, "b2", 2), extend(base, 5, 2, "b2", 9), replicated));
}

static void test_older_brokers_prove_only_replicated_logs(void **state)
{
	(void)state;
	const struct fsm_log shorter = { .end = { 1, 5 } }, longer = { .end = { 1, 9 } }, newer = { .end = { 2, 3 } };
	const struct fsm_log unstamped = { .end = { 0, 5 } }, restored = { .end = { RESTORE, 20 } };
	assert_true(log_is_superseded(&shorter, &longer, replicated));
	assert_true(log_is_superseded(&longer, &newer, replicated));
	assert_false(
	    log_is_superseded(&longer, &newer, (struct legacy_context){ .replicated = true, .unclean = true }));
	assert_false(log_is_superseded(&shorter, &restored, replicated));
	assert_false(log_is_superseded(&shorter, &longer, single));
	assert_false(log_is_superseded(&shorter, &longer, forked));
	assert_false(log_is_superseded(&unstamped, &longer, replicated));
	struct legacy_context in_sync = { .replicated = true, .in_sync = true };
	assert_true(log_is_superseded(&unstamped, &unstamped, in_sync));
	assert_false(
	    log_is_superseded(&unstamped, &longer, in_sync)); /* It may have been written after `replicas` fell. */
	in_sync.legacy = true;
	assert_true(log_is_superseded(&unstamped, &longer, in_sync));
}

static void test_the_tail_of_an_older_broker_is_at_risk(void **state)
{
	(void)state;
	const struct log_epoch epochs[] = { { .epoch = 1, .start = 0 }, { .epoch = 2, .start = 5 } };
	const struct inventory_item item = { .epoch = 2, .leo = 9, .epochs = { .items = (void *)epochs, .count = 2 } };
	uint8_t bytes[INVENTORY_EPOCHS_MAX * LOG_EPOCH_BYTES];
	const struct fsm_log newest = log_of_item(&item, bytes), prefix = { .end = { 1, 5 } },
			     tail = { .end = { 1, 6 } };
	assert_true(log_is_superseded(&prefix, &newest, replicated));
	assert_false(log_is_superseded(&tail, &newest, replicated));
	assert_true(log_is_superseded(&tail, &newest, (struct legacy_context){ .replicated = true, .legacy = true }));
}

static void test_inconsistent_epochs_are_invalid(void **state)
{
	(void)state;
	const struct log_epoch bad[][2] = {
		{ { .epoch = 2 }, { .epoch = 2, .start = 3 } },
		{ { .epoch = 1, .start = 3 }, { .epoch = 2, .start = 3 } },
		{ { .epoch = 0 }, { .epoch = 2, .start = 3 } },
		{ { .epoch = 1 }, { .epoch = 2, .start = 9 } },
		{ { .epoch = 1 }, { .epoch = 3, .start = 3 } },
		{ { .epoch = 1 }, { 2, 3, S("not an id") } },
	};
	for (size_t i = 0; i < ARRAY_LEN(bad); i++)
		assert_false(
		    log_epochs_are_valid(&(struct inventory_item){ .epoch = 2, .leo = 9, .epochs = { bad[i], 2 } }));
}

/* Logs branch off each other at random. For single owners, superseded means exactly that the records are a prefix. */
static void test_random_branches_are_superseded_only_as_prefixes(void **state)
{
	(void)state;
	unsigned seed = 1;
	for (int round = 0; round < 200; round++) {
		struct model logs[8] = { { .unreplicated = true } };
		for (size_t i = 1; i < ARRAY_LEN(logs); i++) {
			const struct model *from = &logs[(size_t)rand_r(&seed) % i];
			const size_t keep = rand_r(&seed) % 2 ? from->count : (size_t)rand_r(&seed) % (from->count + 1);
			logs[i] = extend(*from, keep, i, "b1", (size_t)rand_r(&seed) % 4);
		}
		for (size_t i = 0; i < ARRAY_LEN(logs) * ARRAY_LEN(logs); i++) {
			const struct model *log = &logs[i / ARRAY_LEN(logs)], *by = &logs[i % ARRAY_LEN(logs)];
			const bool is_prefix =
			    log->count <= by->count && memcmp(log->ids, by->ids, log->count * sizeof(*log->ids)) == 0;
			assert_int_equal(proves(*log, *by, single), is_prefix);
		}
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_prefix_is_superseded),
		cmocka_unit_test(test_a_log_on_a_new_disk_supersedes_nothing),
		cmocka_unit_test(test_an_election_can_cut_off_a_whole_log),
		cmocka_unit_test(test_only_an_election_supersedes_a_tail),
		cmocka_unit_test(test_an_epoch_that_was_issued_twice_proves_nothing),
		cmocka_unit_test(test_older_brokers_prove_only_replicated_logs),
		cmocka_unit_test(test_the_tail_of_an_older_broker_is_at_risk),
		cmocka_unit_test(test_inconsistent_epochs_are_invalid),
		cmocka_unit_test(test_random_branches_are_superseded_only_as_prefixes),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
