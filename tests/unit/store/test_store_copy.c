/* Compact copies, and compaction beside random writes, compared with a model. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/rand.h"
#include "store/mark.h"
#include "store/store.h"

#define KEYS 1500
#define KEY_BYTES 10
#define VALUE_MAX 9000

static struct {
	char dir[64], copy[96];
	struct store *s;
	struct rand random;
	size_t lengths[KEYS]; /* 0 = deleted */
} w;

static void open_store(void)
{
	assert_int_equal(store_open(&(struct store_options){ .dir = w.dir, .map_bytes = 1u << 28 }, &w.s, NULL), 0);
}

static int setup(void **state)
{
	struct store_txn *t;
	(void)state;
	memset(&w, 0, sizeof(w));
	snprintf(w.dir, sizeof(w.dir), "/tmp/veena-store-XXXXXX");
	assert_non_null(mkdtemp(w.dir));
	snprintf(w.copy, sizeof(w.copy), "%s/copy", w.dir);
	rand_seed(&w.random, 1);
	open_store();
	assert_int_equal(store_begin_write(w.s, &t, NULL), 0);
	assert_int_equal(store_create_missing(t), 0);
	return store_commit(t, NULL);
}

static int teardown(void **state)
{
	char command[128];
	(void)state;
	assert_int_equal(store_close(w.s, false, NULL), 0);
	snprintf(command, sizeof(command), "rm -rf %s", w.dir);
	return system(command);
}

/* A record's key is the start of its value, which repeats it. */
static struct str text_of(unsigned i, size_t len)
{
	static char text[VALUE_MAX + 2 * KEY_BYTES];
	snprintf(text, sizeof(text), "<key-%04u>", i);
	for (size_t at = KEY_BYTES; at < len; at += KEY_BYTES)
		memcpy(text + at, text, KEY_BYTES);
	return (struct str){ text, len };
}

static enum store_db db_of(unsigned i)
{
	return i % 2 ? STORE_TOPICS : STORE_X_LABELS;
}

static void write_randomly(int count, bool commits)
{
	struct store_txn *t;
	assert_int_equal(store_begin_write(w.s, &t, NULL), 0);
	while (count--) {
		const unsigned i = (unsigned)rand_below(&w.random, KEYS);
		const size_t len = rand_below(&w.random, 2) * rand_below(&w.random, i % 3 ? 300 : VALUE_MAX);
		const struct str key = text_of(i, KEY_BYTES);
		const int rc = len ? store_put(t, db_of(i), key, text_of(i, len)) : store_del(t, db_of(i), key);
		assert_true(rc == 0 || rc == ERR_NOTFOUND);
		if (commits)
			w.lengths[i] = len;
	}
	if (commits)
		assert_int_equal(store_commit(t, NULL), 0);
	else
		store_abort(t);
}

/* Returns the transaction id. */
static uint64_t expect_model(void)
{
	struct store_txn *t;
	assert_int_equal(store_begin_read(w.s, &t, NULL), 0);
	for (unsigned i = 0; i < KEYS; i++) {
		struct str value = STR_LIT("");
		assert_int_equal(store_get(t, db_of(i), text_of(i, KEY_BYTES), &value),
		                 w.lengths[i] ? 0 : ERR_NOTFOUND);
		assert_true(str_eq(value, text_of(i, w.lengths[i])));
	}
	const uint64_t id = store_txn_id(t);
	store_abort(t);
	return id;
}

static void test_copy_holds_no_deleted_bytes(void **state)
{
	struct store_file_info info;
	struct store_space space;
	bool found[KEYS] = { false };
	(void)state;
	for (int i = 0; i < 20; i++)
		write_randomly(KEYS / 2, true);
	assert_int_equal(store_copy(w.s, w.copy, NULL), 0);
	assert_int_equal(store_read_file_info(w.copy, &info, NULL), 0);
	store_get_space(w.s, &space);
	assert_true(info.length <= space.used_bytes + 16 * space.page_bytes);
	const int fd = open(w.copy, O_RDONLY);
	char *bytes = mmap(NULL, info.length, PROT_READ, MAP_PRIVATE, fd, 0);
	assert_ptr_not_equal(bytes, MAP_FAILED);
	for (size_t at = 0; at + KEY_BYTES <= info.length; at++) {
		if (bytes[at + KEY_BYTES - 1] == '>' && memcmp(bytes + at, "<key-", 5) == 0)
			found[strtoul(bytes + at + 5, NULL, 10) % KEYS] = true;
	}
	for (unsigned i = 0; i < KEYS; i++)
		assert_int_equal(found[i], w.lengths[i] > 0);
	munmap(bytes, info.length);
	close(fd);
}

/* In the first round the copy needs more commits than the source has had. */
static void test_compaction_keeps_concurrent_writes(void **state)
{
	(void)state;
	for (int round = 0; round < 6; round++) {
		struct store_copy *c = store_compact_begin(w.s, w.copy);
		write_randomly(3 * KEYS, true);
		assert_int_equal(store_compact_copy(c, NULL), 0);
		for (int i = 0; i <= round; i++) {
			write_randomly(200, true);
			write_randomly(50, false);
			assert_int_equal(store_compact_catch_up(c, NULL), 0);
		}
		const uint64_t id = expect_model();
		assert_true(store_try_claim(w.s));
		assert_int_equal(store_compact_switch(c, NULL), 0);
		store_release(w.s);
		store_compact_free(c);
		assert_int_equal(expect_model(), id);
		assert_int_equal(store_close(w.s, false, NULL), 0);
		open_store();
		assert_int_equal(expect_model(), id);
	}
}

static void test_installed_snapshot_abandons_compaction(void **state)
{
	char snapshot[96];
	(void)state;
	snprintf(snapshot, sizeof(snapshot), "%s/" STORE_RESTORE_FILE, w.dir);
	struct store_copy *c = store_compact_begin(w.s, w.copy);
	assert_int_equal(store_compact_copy(c, NULL), 0);
	write_randomly(100, true);
	assert_int_equal(store_copy(w.s, snapshot, NULL), 0);
	assert_int_equal(store_replace(w.s, snapshot, NULL), 0);
	assert_int_equal(store_compact_catch_up(c, NULL), ERR_CLOSED);
	store_compact_free(c);
	assert_int_equal(access(w.copy, F_OK), -1);
	expect_model();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_copy_holds_no_deleted_bytes, setup, teardown),
		cmocka_unit_test_setup_teardown(test_compaction_keeps_concurrent_writes, setup, teardown),
		cmocka_unit_test_setup_teardown(test_installed_snapshot_abandons_compaction, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
