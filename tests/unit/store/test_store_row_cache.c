/* Cached rows and kept cursors must never change what a read returns. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>
#include <unistd.h>

#include "base/rand.h"
#include "store/store.h"

enum { DBS = 3, KEYS = 60, VALUE_MAX = 9000, ABSENT = 0 };
static const enum store_db dbs[DBS] = { STORE_X_REPLICAS, STORE_X_MEMBER, STORE_X_TOPIC };

/* Row n is n - 1 bytes, each equal to the low byte of n. */
struct model {
	size_t rows[DBS][KEYS];
};
static struct store *store;
static struct rand dice;
static int verdict;
static size_t verified;

static int verify(struct store_txn *t, enum store_db db, struct str key, const struct str *value)
{
	(void)t, (void)db, (void)key, (void)value;
	verified++;
	return verdict;
}

static int setup(void **state)
{
	(void)state;
	char path[64];
	struct store_txn *t;
	snprintf(path, sizeof(path), "/tmp/veena-row-cache-%d", (int)getpid());
	assert_int_equal(store_open(&(struct store_options){ .scratch = path, .map_bytes = 1 << 28 }, &store, NULL), 0);
	store_set_verifier(store, verify);
	verdict = 0;
	assert_int_equal(store_begin_write(store, &t, NULL), 0);
	assert_int_equal(store_create_missing(t), 0);
	return store_commit(t, NULL);
}

static int teardown(void **state)
{
	(void)state;
	return store_close(store, false, NULL);
}

static struct str value_of(size_t row)
{
	static char bytes[VALUE_MAX];
	memset(bytes, (char)row, row);
	return (struct str){ bytes, row - 1 };
}

static void run_steps(struct store_txn *t, struct model *m, bool writes)
{
	char name[] = { 0, 0 };
	for (int step = 0; step < 500; step++) {
		if (rand_below(&dice, 4) == 0)
			name[1] = (char)(((uint64_t)name[1] + rand_below(&dice, step % 4 ? 4 : KEYS)) % KEYS);
		const size_t db = rand_below(&dice, DBS), action = rand_below(&dice, writes ? 6 : 3);
		const struct str key = { name, 2 };
		size_t *row = &m->rows[db][(size_t)name[1]];
		const int expected = *row == ABSENT ? ERR_NOTFOUND : 0;
		struct str value;
		if (action < 2) {
			if (db == 0)
				store_request_bulk(t);
			assert_int_equal(store_get(t, dbs[db], key, &value), expected);
			assert_true(expected || str_eq(value, value_of(*row)));
		} else if (action == 2) {
			assert_true(store_find(t, dbs[db], key, true, &value, NULL) != 0 || value.p[1] > name[1]);
		} else if (action == 3) {
			assert_int_equal(store_del(t, dbs[db], key), expected);
			*row = ABSENT;
		} else {
			*row = 1 + rand_below(&dice, VALUE_MAX >> rand_below(&dice, 13));
			assert_int_equal(store_put(t, dbs[db], key, value_of(*row)), 0);
		}
	}
}

static void test_random_transactions_match_a_model(void **state)
{
	(void)state;
	struct model m = { 0 };
	struct store_txn *reader, *t;
	rand_seed(&dice, 1);
	assert_int_equal(store_begin_read(store, &reader, NULL), 0);
	store_verify_reads(reader, true);
	for (int round = 0; round < 60; round++) {
		assert_int_equal(store_begin_write(store, &t, NULL), 0);
		run_steps(t, &m, true);
		struct model dropped = m;
		assert_int_equal(store_begin_child(t), 0);
		run_steps(t, round % 2 ? &m : &dropped, true);
		if (round % 2)
			assert_int_equal(store_commit_child(t), 0);
		else
			store_abort_child(t);
		run_steps(t, &m, true);
		assert_int_equal(store_commit(t, NULL), 0);
		store_reset_read(reader);
		assert_int_equal(store_renew_read(reader, NULL), 0);
		run_steps(reader, &m, false);
	}
	store_abort(reader);
}

static void test_only_a_passed_verification_is_remembered(void **state)
{
	(void)state;
	struct store_txn *t;
	struct str value;
	assert_int_equal(store_begin_write(store, &t, NULL), 0);
	run_steps(t, &(struct model){ 0 }, false);
	assert_int_equal(store_put(t, STORE_X_MEMBER, STR_LIT("b1"), STR_LIT("row")), 0);
	store_verify_reads(t, false);
	assert_int_equal(store_get(t, STORE_X_MEMBER, STR_LIT("b1"), &value), 0);
	store_verify_reads(t, true);
	verified = 0;
	for (int i = 0; i < 6; i++) {
		verdict = i < 2 ? ERR_CORRUPT : 0;
		assert_int_equal(store_get(t, STORE_X_MEMBER, STR_LIT("b1"), &value), verdict);
	}
	assert_int_equal(verified, 3);
	store_abort(t);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_random_transactions_match_a_model, setup, teardown),
		cmocka_unit_test_setup_teardown(test_only_a_passed_verification_is_remembered, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
