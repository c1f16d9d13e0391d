/* The store's transactions, records, cursors, images and room. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/rand.h"
#include "store/mark.h"
#include "store/store.h"
#include "store/store_internal.h"

struct place {
	char dir[64];
	struct store *s;
};

static struct store *open_with(const char *dir, uint64_t map_bytes, uint64_t limit_bytes)
{
	struct store_options o = { .dir = dir, .map_bytes = map_bytes, .limit_bytes = limit_bytes };
	struct store_txn *t;
	struct store *s = NULL;
	struct err e = { 0 };
	if (store_open(&o, &s, &e) != 0)
		fail_msg("%s", e.msg);
	if (!store_is_complete(s)) {
		assert_int_equal(store_begin_write(s, &t, NULL), 0);
		assert_int_equal(store_create_missing(t), 0);
		assert_int_equal(store_commit(t, NULL), 0);
	}
	assert_true(store_is_complete(s));
	return s;
}

static int place_setup(void **state)
{
	struct place *p = test_calloc(1, sizeof(*p));
	snprintf(p->dir, sizeof(p->dir), "/tmp/veena-store-XXXXXX");
	assert_non_null(mkdtemp(p->dir));
	p->s = open_with(p->dir, 0, 0);
	*state = p;
	return 0;
}

static int place_teardown(void **state)
{
	struct place *p = *state;
	char command[128];
	assert_int_equal(store_close(p->s, true, NULL), 0);
	snprintf(command, sizeof(command), "rm -rf %s", p->dir);
	assert_int_equal(system(command), 0);
	test_free(p);
	return 0;
}

static void put(struct store *s, const char *key, const char *value)
{
	struct store_txn *t;
	assert_int_equal(store_begin_write(s, &t, NULL), 0);
	assert_int_equal(store_put(t, STORE_TOPICS, str_of(key), str_of(value)), 0);
	assert_int_equal(store_commit(t, NULL), 0);
}

static bool has(struct store_txn *t, const char *key, const char *value)
{
	struct str v;
	int rc = store_get(t, STORE_TOPICS, str_of(key), &v);
	assert_true(rc == 0 || rc == ERR_NOTFOUND);
	return rc == 0 && str_is(v, value);
}

/* Keys of no bytes or too many are nowhere, and writing them is refused without harm to what else the caller has. */
static void test_keys_have_bounds(void **state)
{
	struct place *p = *state;
	struct store_txn *t;
	struct str v;
	char longest[STORE_KEY_MAX + 1];
	memset(longest, 'k', sizeof(longest));
	const struct str max = { longest, STORE_KEY_MAX }, over = { longest, STORE_KEY_MAX + 1 }, none = { "", 0 };
	assert_int_equal(store_begin_write(p->s, &t, NULL), 0);
	assert_int_equal(store_put(t, STORE_TOPICS, max, STR_LIT("x")), 0);
	assert_int_equal(store_get(t, STORE_TOPICS, max, &v), 0);
	assert_int_equal(store_put(t, STORE_TOPICS, over, STR_LIT("x")), ERR_INVALID);
	assert_int_equal(store_put(t, STORE_TOPICS, none, STR_LIT("x")), ERR_INVALID);
	assert_string_not_equal(store_txn_error(t)->msg, "");
	assert_int_equal(store_get(t, STORE_TOPICS, over, &v), ERR_NOTFOUND);
	assert_int_equal(store_get(t, STORE_TOPICS, none, &v), ERR_NOTFOUND);
	assert_int_equal(store_del(t, STORE_TOPICS, over), ERR_NOTFOUND);
	assert_int_equal(store_del(t, STORE_TOPICS, none), ERR_NOTFOUND);
	assert_int_equal(store_del(t, STORE_TOPICS, max), 0);
	assert_int_equal(store_del(t, STORE_TOPICS, max), ERR_NOTFOUND);
	assert_int_equal(store_put(t, STORE_X_FOLD, STR_LIT("a"), none), 0);
	assert_int_equal(store_get(t, STORE_X_FOLD, STR_LIT("a"), &v), 0);
	assert_int_equal(v.len, 0);
	assert_int_equal(store_commit(t, NULL), 0);
}

#define ROWS 600

static struct str row_key(char key[16], unsigned row)
{
	return (struct str){ key, (size_t)snprintf(key, 16, "row-%u", row) };
}

/* Each answer of a transaction is that of its last write, however reads, writes and deletes lie beside each other: the
 * place of the last one is kept (store_internal.h), while pages split, merge and move under it. */
static void test_reads_follow_the_writes_beside_them(void **state)
{
	struct place *p = *state;
	static const enum store_db dbs[] = { STORE_TOPICS, STORE_X_TOPIC };
	unsigned lengths[ARRAY_LEN(dbs)][ROWS] = { 0 }; /* 0 = no such row */
	char key[16], text[900];
	struct rand r;
	rand_seed(&r, 11);
	memset(text, 't', sizeof(text));
	for (unsigned round = 0; round < 40; round++) {
		struct store_txn *t;
		struct str v;
		const bool nested = round % 4 == 3;
		assert_int_equal(store_begin_write(p->s, &t, NULL), 0);
		for (unsigned i = 0; i < 2000; i++) {
			const size_t at = rand_below(&r, ARRAY_LEN(dbs));
			const unsigned row = (unsigned)rand_below(&r, ROWS), what = (unsigned)rand_below(&r, 8);
			unsigned *len = &lengths[at][row];
			if (nested && i % 50 == 0)
				assert_int_equal(store_begin_child(t), 0);
			if (what < 3) {
				*len = 1 + (unsigned)rand_below(&r, sizeof(text));
				assert_int_equal(store_put(t, dbs[at], row_key(key, row), (struct str){ text, *len }),
				                 0);
			} else if (what < 5 - round % 2) {
				assert_int_equal(store_del(t, dbs[at], row_key(key, row)), *len ? 0 : ERR_NOTFOUND);
				*len = 0;
			}
			assert_int_equal(store_get(t, dbs[at], row_key(key, row), &v), *len ? 0 : ERR_NOTFOUND);
			if (*len)
				assert_int_equal(v.len, *len);
			if (nested && i % 50 == 49)
				assert_int_equal(store_commit_child(t), 0);
		}
		for (size_t at = 0; at < ARRAY_LEN(dbs); at++) {
			for (unsigned row = 0; row < ROWS; row++) {
				const unsigned len = lengths[at][row];
				assert_int_equal(store_get(t, dbs[at], row_key(key, row), &v), len ? 0 : ERR_NOTFOUND);
				assert_true(!len || v.len == len);
			}
		}
		assert_int_equal(store_commit(t, NULL), 0);
	}
}

/* Makes the free list name the same page twice, as a flipped bit may. Offsets are LMDB's: the newest of two meta pages
 * says where the free list begins; a leaf's records are a list of pages behind the number of the transaction. */
static void confuse_free_list(const char *dir)
{
	enum { PAGE = 4096, HEADER = 16, FREE_ROOT = HEADER + 24 + 40, TXN_ID = HEADER + 128, NODE = 8 };
	char path[128];
	uint64_t ids[2], root;
	uint16_t node, lower;
	snprintf(path, sizeof(path), "%s/" STORE_FILE, dir);
	const int fd = open(path, O_RDWR | O_CLOEXEC);
	assert_true(fd >= 0);
	for (int i = 0; i < 2; i++)
		assert_int_equal(pread(fd, &ids[i], 8, i * PAGE + TXN_ID), 8);
	assert_int_equal(pread(fd, &root, 8, (ids[1] > ids[0] ? PAGE : 0) + FREE_ROOT), 8);
	const off_t page = (off_t)root * PAGE;
	bool found = false;
	assert_int_equal(pread(fd, &lower, 2, page + 12), 2);
	for (off_t at = HEADER; at < lower; at += 2) {
		uint64_t list[4]; /* how many, then from the last page on */
		assert_int_equal(pread(fd, &node, 2, page + at), 2);
		const off_t data = page + node + NODE + 8;
		assert_int_equal(pread(fd, list, sizeof(list), data), sizeof(list));
		if (list[0] < 3)
			continue;
		found = true;
		assert_int_equal(pwrite(fd, &list[3], 8, data + 16), 8);
		assert_int_equal(pwrite(fd, &list[3], 8, data + 8), 8);
	}
	assert_true(found);
	close(fd);
}

/* What LMDB finds wrong in the middle of a call ends the process with a word and a status, and is not met again by the
 * next one. */
static void test_disorder_ends_the_process_once(void **state)
{
	struct place *p = *state;
	struct store_verdict verdict;
	char key[16];
	for (int i = 0; i < 200; i++) {
		snprintf(key, sizeof(key), "k%d", i % 50);
		put(p->s, key, "some text that takes room");
	}
	assert_int_equal(store_close(p->s, true, NULL), 0);
	confuse_free_list(p->dir);
	const pid_t child = fork();
	if (child == 0) {
		p->s = open_with(p->dir, 0, 0);
		for (int i = 0; i < 1000; i++) {
			snprintf(key, sizeof(key), "k%d", i % 50);
			put(p->s, key, "other text");
		}
		_exit(0);
	}
	int status;
	assert_int_equal(waitpid(child, &status, 0), child);
	assert_true(WIFEXITED(status));
	assert_int_equal(WEXITSTATUS(status), STORE_EXIT_DAMAGED);
	assert_int_equal(store_judge(p->dir, &verdict, NULL), 0);
	assert_int_equal(verdict.trust, STORE_UNTRUSTED);
	char path[128];
	snprintf(path, sizeof(path), "%s/" STORE_FILE, p->dir);
	assert_int_equal(unlink(path), 0);
	p->s = open_with(p->dir, 0, 0);
}

/* A child that is aborted leaves nothing, one that is committed leaves what it wrote, and the parent goes on. */
static void test_child_leaves_all_or_nothing(void **state)
{
	struct place *p = *state;
	struct store_txn *t;
	put(p->s, "kept", "before");
	assert_int_equal(store_begin_write(p->s, &t, NULL), 0);
	assert_int_equal(store_put(t, STORE_TOPICS, STR_LIT("a"), STR_LIT("1")), 0);
	assert_int_equal(store_begin_child(t), 0);
	assert_int_equal(store_put(t, STORE_TOPICS, STR_LIT("b"), STR_LIT("2")), 0);
	assert_int_equal(store_del(t, STORE_TOPICS, STR_LIT("a")), 0);
	assert_int_equal(store_put(t, STORE_TOPICS, STR_LIT("kept"), STR_LIT("after")), 0);
	store_abort_child(t);
	assert_true(has(t, "a", "1") && !has(t, "b", "2") && has(t, "kept", "before"));
	assert_int_equal(store_begin_child(t), 0);
	assert_int_equal(store_put(t, STORE_TOPICS, STR_LIT("c"), STR_LIT("3")), 0);
	assert_int_equal(store_commit_child(t), 0);
	assert_int_equal(store_commit(t, NULL), 0);
	assert_int_equal(store_begin_read(p->s, &t, NULL), 0);
	assert_true(has(t, "a", "1") && !has(t, "b", "2") && has(t, "c", "3") && has(t, "kept", "before"));
	store_abort(t);
}

/* A write transaction that is dropped half-way, child and all, never happened. */
static void test_abandoned_transaction_never_happened(void **state)
{
	struct place *p = *state;
	struct store_txn *t;
	put(p->s, "a", "1");
	for (int with_child = 0; with_child < 2; with_child++) {
		assert_int_equal(store_begin_write(p->s, &t, NULL), 0);
		assert_int_equal(store_put(t, STORE_TOPICS, STR_LIT("a"), STR_LIT("2")), 0);
		if (with_child) {
			assert_int_equal(store_begin_child(t), 0);
			assert_int_equal(store_put(t, STORE_TOPICS, STR_LIT("b"), STR_LIT("2")), 0);
		}
		store_abort(t);
		assert_int_equal(store_begin_read(p->s, &t, NULL), 0);
		assert_true(has(t, "a", "1") && !has(t, "b", "2"));
		store_abort(t);
	}
}

/* A reader sees the state of its begin until it is renewed. */
static void test_reader_sees_one_state(void **state)
{
	struct place *p = *state;
	struct store_txn *t;
	put(p->s, "a", "1");
	assert_int_equal(store_begin_read(p->s, &t, NULL), 0);
	const uint64_t id = store_txn_id(t);
	put(p->s, "a", "2");
	assert_true(has(t, "a", "1"));
	assert_int_equal(store_txn_id(t), id);
	store_reset_read(t);
	assert_int_equal(store_renew_read(t, NULL), 0);
	assert_true(has(t, "a", "2"));
	assert_int_equal(store_txn_id(t), id + 1);
	store_abort(t);
	store_abort(NULL);
}

/* Cursors walk in byte order from any key, and end with ERR_NOTFOUND. */
static void test_cursor_walks_in_byte_order(void **state)
{
	struct place *p = *state;
	struct store_cursor *c;
	struct store_txn *t;
	struct str k, v;
	put(p->s, "b:10", "x");
	put(p->s, "b:2", "y");
	put(p->s, "a", "z");
	assert_int_equal(store_begin_read(p->s, &t, NULL), 0);
	assert_int_equal(store_cursor_open(t, STORE_TOPICS, &c), 0);
	assert_int_equal(store_cursor_seek(c, (struct str){ NULL, 0 }, &k, NULL), 0);
	assert_true(str_is(k, "a"));
	assert_int_equal(store_cursor_seek(c, STR_LIT("b:"), &k, &v), 0);
	assert_true(str_is(k, "b:10") && str_is(v, "x"));
	assert_int_equal(store_cursor_next(c, &k, NULL), 0);
	assert_true(str_is(k, "b:2"));
	assert_int_equal(store_cursor_next(c, &k, NULL), ERR_NOTFOUND);
	assert_int_equal(store_cursor_seek(c, STR_LIT("c"), &k, NULL), ERR_NOTFOUND);
	store_cursor_close(c);
	store_cursor_close(NULL);
	uint64_t n;
	assert_int_equal(store_count(t, STORE_TOPICS, &n), 0);
	assert_int_equal(n, 3);
	store_abort(t);
}

static void copy_to(struct store *s, const char *path)
{
	assert_int_equal(store_copy(s, path, NULL), 0);
}

/* An image carries the transaction id and all that stood at the copy, opens read-only, and leaves no lock file. */
static void test_copy_is_an_image_of_one_commit(void **state)
{
	struct place *p = *state;
	struct store_txn *t;
	struct store *image;
	struct stat st;
	char path[128];
	snprintf(path, sizeof(path), "%s/fsm.snapshot-1", p->dir);
	put(p->s, "a", "1");
	assert_int_equal(store_begin_read(p->s, &t, NULL), 0);
	const uint64_t id = store_txn_id(t);
	store_abort(t);
	copy_to(p->s, path);
	put(p->s, "a", "2");
	assert_int_equal(store_open_image(path, &image, NULL), 0);
	assert_int_equal(store_begin_read(image, &t, NULL), 0);
	assert_int_equal(store_txn_id(t), id);
	assert_true(has(t, "a", "1"));
	store_abort(t);
	assert_int_equal(store_close(image, false, NULL), 0);
	assert_int_equal(store_copy_since_ms(p->s), 0);
	char lock[160];
	snprintf(lock, sizeof(lock), "%s-lock", path);
	assert_int_equal(stat(lock, &st), -1);
}

/* An image that is cut short anywhere, empty, absent or something else is refused, not mapped. */
static void test_image_is_measured_before_it_is_mapped(void **state)
{
	struct place *p = *state;
	struct store *image = NULL;
	struct stat st;
	char path[128];
	snprintf(path, sizeof(path), "%s/image", p->dir);
	assert_int_equal(store_open_image(path, &image, NULL), ERR_CORRUPT);
	for (int i = 0; i < 50; i++) {
		char key[32];
		snprintf(key, sizeof(key), "topic-%d", i);
		put(p->s, key, "value");
	}
	copy_to(p->s, path);
	assert_int_equal(stat(path, &st), 0);
	for (off_t cut = st.st_size - 1; cut > 0; cut = cut * 2 / 3) {
		struct err e = { 0 };
		assert_int_equal(truncate(path, cut), 0);
		assert_int_equal(store_open_image(path, &image, &e), ERR_CORRUPT);
		assert_non_null(strstr(e.msg, path));
	}
	assert_null(image);
}

/* Work of the kind that makes LMDB take pages at the end of the file and give them up again, unwritten. */
static void churn(struct store *s, struct rand *r)
{
	static char value[20000];
	struct store_txn *t;
	assert_int_equal(store_begin_write(s, &t, NULL), 0);
	for (uint64_t n = 1 + rand_below(r, 20); n > 0; n--) {
		const bool child = rand_below(r, 3) > 0;
		if (child)
			assert_int_equal(store_begin_child(t), 0);
		for (uint64_t k = 1 + rand_below(r, 5); k > 0; k--) {
			char key[32];
			snprintf(key, sizeof(key), "k%d", (int)rand_below(r, 400));
			const size_t len = rand_below(r, rand_below(r, 4) ? 300 : 12000);
			const int rc = rand_below(r, 2)
			                   ? store_put(t, STORE_TOPICS, str_of(key), (struct str){ value, len })
			                   : store_del(t, STORE_TOPICS, str_of(key));
			assert_true(rc == 0 || rc == ERR_NOTFOUND);
		}
		if (child && rand_below(r, 4))
			assert_int_equal(store_commit_child(t), 0);
		else if (child)
			store_abort_child(t);
	}
	assert_int_equal(store_commit(t, NULL), 0);
}

/* Neither the file nor an image of it ever ends before its last page: both would be taken for cut short. */
static void test_file_reaches_to_its_last_page(void **state)
{
	struct place *p = *state;
	struct store_file_info info;
	struct err e = { 0 };
	char image[128];
	char file[128];
	snprintf(image, sizeof(image), "%s/image", p->dir);
	snprintf(file, sizeof(file), "%s/%s", p->dir, STORE_FILE);
	/* New files, since it happens while a file grows; without the remedy seeds 8, 12 and 28 show it. */
	for (uint64_t seed = 1; seed <= 30; seed++) {
		struct rand r;
		rand_seed(&r, seed);
		assert_int_equal(store_close(p->s, false, NULL), 0);
		assert_int_equal(unlink(file), 0);
		p->s = open_with(p->dir, 0, 0);
		for (int i = 0; i < 20; i++) {
			churn(p->s, &r);
			if (store_read_file_info(file, &info, &e) != 0)
				fail_msg("seed %d, commit %d: %s", (int)seed, i, e.msg);
		}
	}
	/* A copy of a file that was not yet made long enough. */
	copy_to(p->s, image);
	assert_int_equal(store_read_file_info(image, &info, &e), 0);
	const int fd = open(image, O_RDWR);
	assert_int_equal(ftruncate(fd, (off_t)info.length - 2 * (off_t)info.page_size), 0);
	assert_int_equal(store_read_file_info(image, &info, &e), ERR_CORRUPT);
	assert_int_equal(store_set_txn_id(fd, image, info.txn_id, &e), 0);
	assert_int_equal(store_read_file_info(image, &info, &e), 0);
	close(fd);
}

/* A damaged file is rebuilt, but one that another version of LMDB wrote must be left alone. */
static void test_version_in_one_meta_page_is_damage(void **state)
{
	const off_t version_at = 20;
	struct place *p = *state;
	struct store_file_info info, unused;
	struct err e = { 0 };
	char image[128];
	snprintf(image, sizeof(image), "%s/image", p->dir);
	put(p->s, "a", "1");
	copy_to(p->s, image);
	assert_int_equal(store_read_file_info(image, &info, &e), 0);
	const int fd = open(image, O_RDWR);
	assert_int_equal(pwrite(fd, "\7", 1, version_at), 1);
	assert_int_equal(store_read_file_info(image, &unused, &e), ERR_CORRUPT);
	assert_int_equal(pwrite(fd, "\7", 1, (off_t)info.page_size + version_at), 1);
	assert_int_equal(store_read_file_info(image, &unused, &e), ERR_VERSION);
	close(fd);
}

/* An image put in place while nothing is open is believed; what is no image takes nobody's place. */
static void test_put_image_while_closed(void **state)
{
	struct place *p = *state;
	struct store_verdict v;
	struct store_txn *t;
	char path[128];
	snprintf(path, sizeof(path), "%s/%s", p->dir, STORE_RESTORE_FILE);
	put(p->s, "a", "1");
	copy_to(p->s, path);
	put(p->s, "a", "2");
	assert_int_equal(store_close(p->s, false, NULL), 0);
	assert_int_equal(store_mark_remove(p->dir, NULL), 0);
	assert_int_equal(store_put_image(p->dir, path, NULL), 0);
	assert_int_equal(access(path, F_OK), -1);
	assert_int_equal(store_judge(p->dir, &v, NULL), 0);
	assert_int_equal(v.trust, STORE_TRUSTED);
	p->s = open_with(p->dir, 0, 0);
	assert_int_equal(store_begin_read(p->s, &t, NULL), 0);
	assert_true(has(t, "a", "1"));
	store_abort(t);
	copy_to(p->s, path);
	assert_int_equal(store_close(p->s, true, NULL), 0);
	assert_int_equal(truncate(path, 5000), 0);
	assert_int_equal(store_put_image(p->dir, path, NULL), ERR_CORRUPT);
	p->s = open_with(p->dir, 0, 0);
}

/* Another image takes the store's place under the open handle, is marked clean, and takes writes. */
static void test_replace_puts_an_image_in_place(void **state)
{
	struct place *p = *state;
	struct store_verdict v;
	struct store_txn *t;
	char path[128];
	snprintf(path, sizeof(path), "%s/%s", p->dir, STORE_RESTORE_FILE);
	put(p->s, "a", "1");
	copy_to(p->s, path);
	put(p->s, "a", "2");
	store_claim(p->s);
	assert_int_equal(store_replace(p->s, path, NULL), 0);
	store_release(p->s);
	assert_int_equal(access(path, F_OK), -1);
	assert_int_equal(store_judge(p->dir, &v, NULL), 0);
	assert_int_equal(v.trust, STORE_TRUSTED);
	assert_non_null(strstr(v.why, "clean"));
	assert_int_equal(store_begin_read(p->s, &t, NULL), 0);
	assert_true(has(t, "a", "1"));
	store_abort(t);
	put(p->s, "a", "3");
	assert_int_equal(store_judge(p->dir, &v, NULL), 0);
	assert_non_null(strstr(v.why, "this boot"));
	assert_int_equal(store_begin_read(p->s, &t, NULL), 0);
	assert_true(has(t, "a", "3"));
	store_abort(t);
}

/* What is not an image never takes the store's place. */
static void test_replace_refuses_what_is_no_image(void **state)
{
	struct place *p = *state;
	struct store_txn *t;
	char path[128];
	snprintf(path, sizeof(path), "%s/%s", p->dir, STORE_RESTORE_FILE);
	put(p->s, "a", "1");
	copy_to(p->s, path);
	assert_int_equal(truncate(path, 5000), 0);
	store_claim(p->s);
	assert_int_equal(store_replace(p->s, path, NULL), ERR_CORRUPT);
	store_release(p->s);
	assert_int_equal(store_begin_read(p->s, &t, NULL), 0);
	assert_true(has(t, "a", "1"));
	store_abort(t);
}

/* Used bytes follow what is stored: they fall again after deletes although the file stays as long as it was. */
static void test_space_follows_what_is_stored(void **state)
{
	struct place *p = *state;
	struct store_space empty, full, after;
	struct store_txn *t;
	char key[32], value[2000];
	memset(value, 'v', sizeof(value));
	store_get_space(p->s, &empty);
	for (int i = 0; i < 2000; i++) {
		if (i % 100 == 0)
			assert_int_equal(store_begin_write(p->s, &t, NULL), 0);
		snprintf(key, sizeof(key), "%d", i);
		assert_int_equal(store_put(t, STORE_TOPICS, str_of(key), (struct str){ value, sizeof(value) }), 0);
		if (i % 100 == 99)
			assert_int_equal(store_commit(t, NULL), 0);
	}
	store_get_space(p->s, &full);
	assert_true(full.used_bytes > empty.used_bytes + 2000 * sizeof(value));
	assert_true(full.file_bytes >= full.used_bytes);
	for (int i = 0; i < 2000; i++) {
		if (i % 100 == 0)
			assert_int_equal(store_begin_write(p->s, &t, NULL), 0);
		snprintf(key, sizeof(key), "%d", i);
		assert_int_equal(store_del(t, STORE_TOPICS, str_of(key)), 0);
		if (i % 100 == 99)
			assert_int_equal(store_commit(t, NULL), 0);
	}
	store_get_space(p->s, &after);
	assert_true(after.used_bytes < empty.used_bytes + 64 * 4096);
	assert_true(after.file_bytes >= full.file_bytes);
	assert_true(after.limit_bytes + after.reserve_bytes <= UINT64_C(1) << 40);
}

static void assert_file_reaches_its_last_page(const struct place *p, uint64_t ahead_max)
{
	struct store_space space;
	struct stat st;
	char path[96];
	snprintf(path, sizeof(path), "%s/fsm.mdb", p->dir);
	assert_int_equal(stat(path, &st), 0);
	store_get_space(p->s, &space);
	assert_in_range(st.st_size, space.file_bytes, space.file_bytes + ahead_max);
}

static void put_large(struct place *p, int i)
{
	struct store_txn *t;
	char key[32], value[9000];
	memset(value, 'v', sizeof(value));
	snprintf(key, sizeof(key), "%d", i);
	assert_int_equal(store_begin_write(p->s, &t, NULL), 0);
	assert_int_equal(store_put(t, STORE_TOPICS, str_of(key), (struct str){ value, sizeof(value) }), 0);
	assert_int_equal(store_commit(t, NULL), 0);
}

/* The file is a little longer than it need be; where there is no room for that, commits go on as long as they fit. */
static void test_file_grows_ahead_where_it_can(void **state)
{
	struct place *p = *state;
	struct rlimit old, tight;
	struct stat st;
	char path[96];
	for (int i = 0; i < 600; i++) {
		put_large(p, i);
		assert_file_reaches_its_last_page(p, 1 << 20);
	}
	snprintf(path, sizeof(path), "%s/fsm.mdb", p->dir);
	assert_int_equal(stat(path, &st), 0);
	assert_int_equal(getrlimit(RLIMIT_FSIZE, &old), 0);
	tight = (struct rlimit){ (rlim_t)st.st_size, old.rlim_max };
	void (*handler)(int) = signal(SIGXFSZ, SIG_IGN);
	assert_int_equal(setrlimit(RLIMIT_FSIZE, &tight), 0);
	for (int i = 0; i < 30; i++) {
		put_large(p, 600 + i);
		assert_file_reaches_its_last_page(p, 1 << 20);
	}
	assert_int_equal(setrlimit(RLIMIT_FSIZE, &old), 0);
	signal(SIGXFSZ, handler);
}

/* A full map is ERR_FULL; the transaction is dropped, deletes within the reserve pass, and room comes back. */
static void test_full_map_recovers_by_deletes(void **state)
{
	struct place *p = *state;
	struct store_space space;
	struct store_txn *t;
	char dir[96], key[32], value[3000];
	memset(value, 'v', sizeof(value));
	snprintf(dir, sizeof(dir), "%s/small", p->dir);
	assert_int_equal(mkdir(dir, 0700), 0);
	struct store *s = open_with(dir, 16 << 20, 0);
	int n = 0, rc = 0;
	for (store_get_space(s, &space); space.used_bytes < space.limit_bytes; store_get_space(s, &space)) {
		assert_int_equal(store_begin_write(s, &t, NULL), 0);
		snprintf(key, sizeof(key), "%d", n++);
		assert_int_equal(store_put(t, STORE_TOPICS, str_of(key), (struct str){ value, sizeof(value) }), 0);
		assert_int_equal(store_commit(t, NULL), 0);
	}
	for (int i = 0; i < n; i++) {
		snprintf(key, sizeof(key), "%d", i);
		assert_int_equal(store_begin_write(s, &t, NULL), 0);
		assert_int_equal(store_del(t, STORE_TOPICS, str_of(key)), 0);
		assert_int_equal(store_commit(t, NULL), 0);
	}
	store_get_space(s, &space);
	assert_true(space.used_bytes < space.limit_bytes / 4);
	assert_int_equal(store_begin_write(s, &t, NULL), 0);
	for (int i = 0; rc == 0 && i < 100000; i++) {
		snprintf(key, sizeof(key), "%d", i);
		rc = store_put(t, STORE_TOPICS, str_of(key), (struct str){ value, sizeof(value) });
	}
	assert_int_equal(rc, ERR_FULL);
	store_abort(t);
	put(s, "again", "1");
	assert_int_equal(store_close(s, true, NULL), 0);
}

/* Where the address space is limited the map is halved until it fits. (A sanitizer's shadow does not fit the limit.) */
#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
static void test_map_is_halved_until_it_opens(void **state)
{
	struct place *p = *state;
	struct store_space space;
	struct rlimit old, limit;
	char dir[96];
	snprintf(dir, sizeof(dir), "%s/narrow", p->dir);
	assert_int_equal(mkdir(dir, 0700), 0);
	assert_int_equal(store_close(p->s, true, NULL), 0);
	assert_int_equal(getrlimit(RLIMIT_AS, &old), 0);
	limit = (struct rlimit){ 2ull << 30, old.rlim_max };
	assert_int_equal(setrlimit(RLIMIT_AS, &limit), 0);
	struct store *s = open_with(dir, 0, 0);
	assert_int_equal(setrlimit(RLIMIT_AS, &old), 0);
	store_get_space(s, &space);
	assert_in_range(space.limit_bytes + space.reserve_bytes, 512ull << 20, 2ull << 30);
	put(s, "a", "1");
	assert_int_equal(store_close(s, true, NULL), 0);
	p->s = open_with(p->dir, 0, 0);
}
#endif

/* A throw-away store leaves nothing behind and may begin as a copy of another. */
static void test_scratch_leaves_no_file(void **state)
{
	struct place *p = *state;
	struct store_txn *t;
	struct store *s;
	char path[128];
	snprintf(path, sizeof(path), "%s/scratch", p->dir);
	put(p->s, "a", "1");
	copy_to(p->s, path);
	struct store_options o = { .scratch = path };
	assert_int_equal(store_open(&o, &s, NULL), 0);
	assert_int_equal(access(path, F_OK), -1);
	put(s, "b", "2");
	assert_int_equal(store_begin_read(s, &t, NULL), 0);
	assert_true(has(t, "a", "1") && has(t, "b", "2"));
	store_abort(t);
	assert_int_equal(store_close(s, true, NULL), 0);
}

struct racer {
	struct store *s;
	_Atomic bool stop;
	_Atomic unsigned rounds;
};

/* "a" and "b" are always written together: a reader that sees them differ saw half a commit. */
static void *read_pairs(void *arg)
{
	struct racer *r = arg;
	struct store_txn *t;
	struct str a, b;
	if (store_begin_read(r->s, &t, NULL) != 0)
		abort();
	while (!atomic_load(&r->stop)) {
		if (store_get(t, STORE_TOPICS, STR_LIT("a"), &a) != 0 ||
		    store_get(t, STORE_TOPICS, STR_LIT("b"), &b) != 0 || !str_eq(a, b))
			abort();
		store_reset_read(t);
		if (store_renew_read(t, NULL) != 0)
			abort();
		atomic_fetch_add(&r->rounds, 1);
	}
	store_abort(t);
	return NULL;
}

static void *sync_and_copy(void *arg)
{
	struct racer *r = arg;
	char path[128];
	snprintf(path, sizeof(path), "%s/copy", r->s->dir);
	while (!atomic_load(&r->stop)) {
		if (store_sync(r->s, NULL) != 0 || store_copy(r->s, path, NULL) != 0)
			abort();
	}
	return NULL;
}

/* Readers, syncs and copies beside a writer: whole commits only. */
static void test_readers_see_whole_commits(void **state)
{
	struct place *p = *state;
	struct racer r = { .s = p->s };
	struct store_txn *t;
	pthread_t threads[4];
	put(p->s, "a", "0");
	put(p->s, "b", "0");
	for (int i = 0; i < 4; i++)
		assert_int_equal(pthread_create(&threads[i], NULL, i < 3 ? read_pairs : sync_and_copy, &r), 0);
	for (int i = 0; i < 2000 || atomic_load(&r.rounds) < 2000; i++) {
		char text[300];
		memset(text, 'a' + i % 26, sizeof(text));
		const struct str v = { text, (size_t)(i % 300) };
		assert_int_equal(store_begin_write(p->s, &t, NULL), 0);
		assert_int_equal(store_put(t, STORE_TOPICS, STR_LIT("a"), v), 0);
		assert_int_equal(store_put(t, STORE_TOPICS, STR_LIT("b"), v), 0);
		assert_int_equal(store_commit(t, NULL), 0);
	}
	atomic_store(&r.stop, true);
	for (int i = 0; i < 4; i++)
		assert_int_equal(pthread_join(threads[i], NULL), 0);
}

/* A signal handler stands in for the scheduler, and holds the reader wherever it happens to be. */
static sem_t reader_runs, reader_is_held, reader_may_go_on;

static void hold_reader(int)
{
	sem_post(&reader_is_held);
	while (sem_wait(&reader_may_go_on) != 0)
		;
}

static void put_txn_id(struct store *s)
{
	struct store_txn *t;
	assert_int_equal(store_begin_write(s, &t, NULL), 0);
	const uint64_t id = store_txn_id(t);
	assert_int_equal(store_put(t, STORE_TOPICS, STR_LIT("id"), (struct str){ (const char *)&id, sizeof(id) }), 0);
	assert_int_equal(store_commit(t, NULL), 0);
}

/* Returns NULL unless a transaction has seen the data of another commit than its own. */
static void *read_txn_ids(void *arg)
{
	struct racer *r = arg;
	struct store_txn *t;
	void *failure = NULL;
	if (store_begin_read(r->s, &t, NULL) != 0)
		abort();
	for (uint64_t last_id = 0; !atomic_load(&r->stop);) {
		struct str value;
		store_reset_read(t);
		if (store_renew_read(t, NULL) != 0 || store_get(t, STORE_TOPICS, STR_LIT("id"), &value) != 0)
			abort();
		const uint64_t id = store_txn_id(t);
		if (memcmp(value.p, &id, sizeof(id)) != 0)
			failure = r;
		if (id != last_id)
			sem_post(&reader_runs);
		last_id = id;
	}
	store_abort(t);
	return failure;
}

static void test_a_preempted_reader_sees_the_commit_of_its_id(void **state)
{
	struct place *p = *state;
	struct racer r = { .s = p->s };
	pthread_t reader;
	void *failure;
	assert_int_equal(sem_init(&reader_runs, 0, 0) | sem_init(&reader_is_held, 0, 0), 0);
	assert_int_equal(sem_init(&reader_may_go_on, 0, 0), 0);
	assert_int_equal(sigaction(SIGUSR1, &(struct sigaction){ .sa_handler = hold_reader }, NULL), 0);
	put_txn_id(p->s);
	assert_int_equal(pthread_create(&reader, NULL, read_txn_ids, &r), 0);
	for (int i = 0; i < 500; i++) {
		assert_int_equal(sem_wait(&reader_runs), 0);
		usleep(50); /* Otherwise the signal would always arrive in the reader's sem_post. */
		assert_int_equal(pthread_kill(reader, SIGUSR1), 0);
		assert_int_equal(sem_wait(&reader_is_held), 0);
		put_txn_id(p->s);
		put_txn_id(p->s);
		assert_int_equal(sem_post(&reader_may_go_on), 0);
	}
	atomic_store(&r.stop, true);
	assert_int_equal(pthread_join(reader, &failure), 0);
	assert_null(failure);
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, place_setup, place_teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_keys_have_bounds),
		CASE(test_reads_follow_the_writes_beside_them),
		CASE(test_disorder_ends_the_process_once),
		CASE(test_child_leaves_all_or_nothing),
		CASE(test_abandoned_transaction_never_happened),
		CASE(test_reader_sees_one_state),
		CASE(test_cursor_walks_in_byte_order),
		CASE(test_copy_is_an_image_of_one_commit),
		CASE(test_image_is_measured_before_it_is_mapped),
		CASE(test_file_reaches_to_its_last_page),
		CASE(test_version_in_one_meta_page_is_damage),
		CASE(test_put_image_while_closed),
		CASE(test_replace_puts_an_image_in_place),
		CASE(test_replace_refuses_what_is_no_image),
		CASE(test_space_follows_what_is_stored),
		CASE(test_file_grows_ahead_where_it_can),
		CASE(test_full_map_recovers_by_deletes),
#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
		CASE(test_map_is_halved_until_it_opens),
#endif
		CASE(test_scratch_leaves_no_file),
		CASE(test_readers_see_whole_commits),
		CASE(test_a_preempted_reader_sees_the_commit_of_its_id),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
