/* Backups on their way to clients: whole, broken off, too slow, too many. The snapshot's image is any bytes here: what
 * sends it looks at its end only. */
#include "tests/support/http_world.h"

#include <sys/stat.h>

#include "base/mem.h"
#include "http/backup.h"
#include "node/snapshot/files.h"
#include "service/cluster/backup.h"

#define INDEX 7
#define IMAGE_BYTES (9u << 20) /* more than the kernel takes for a client that does not read */
#define WRITE_MS 300

static char snapshot[SNAPFILE_PATH_MAX];
static uint64_t snapshot_bytes;

static void put_snapshot(void)
{
	struct snapfile_info info = { .index = INDEX, .term = 2, .cluster_id = 1, .conf = { .count = 1 } };
	struct err e = { 0 };
	char temp[SNAPFILE_PATH_MAX];
	uint8_t *bytes = mem_alloc(IMAGE_BYTES);

	info.conf.servers[0] = (struct raft_server){ .id = 1, .voter = true, .name = "n1", .addr = "a:1" };
	for (size_t i = 0; i < IMAGE_BYTES; i++)
		bytes[i] = (uint8_t)(i * 2654435761u >> 13);
	snprintf(temp, sizeof(temp), "%s/fsm.snapshot-1", world.dir);
	FILE *f = fopen(temp, "wb");

	assert_non_null(f);
	assert_int_equal(fwrite(bytes, 1, IMAGE_BYTES, f), IMAGE_BYTES);
	assert_int_equal(fclose(f), 0);
	mem_free(bytes);
	assert_int_equal(snapfile_make_dir(world.dir, &e), 0);
	assert_int_equal(snapfile_seal(temp, &info, &e), 0);
	assert_int_equal(snapfile_publish(world.dir, temp, &info, &e), 0);
	snapfile_path(world.dir, INDEX, 2, snapshot);
	snapshot_bytes = info.file_len;
	world.backup.path = snapshot;
	world.backup.index = INDEX;
}

static int setup(void **state)
{
	(void)state;
	rig_open(NULL);
	put_snapshot();
	return 0;
}

static int impatient_setup(void **state)
{
	const struct http_options o = { .write_ms = WRITE_MS };

	(void)state;
	rig_open(&o);
	put_snapshot();
	return 0;
}

static int teardown(void **state)
{
	char dir[SNAPFILE_PATH_MAX];

	(void)unlink(snapshot);
	snprintf(dir, sizeof(dir), "%s/" SNAPFILE_DIR, world.dir);
	assert_int_equal(rmdir(dir), 0);
	return rig_teardown(state);
}

/* The node has written the file that the request asks for. */
static void ask_backup(struct client *c, const char *request)
{
	const uint64_t end = clock_mono_ms() + PUMP_MS;

	client_open(c);
	client_sends(c, request);
	while (!world.backup.is_asked) {
		assert_true(clock_mono_ms() < end);
		pump_once();
	}
	world.backup.is_asked = false;
}

#define ASK GET("/v1/cluster/backup")

/* Where the body begins in what the client got. */
static size_t head_of(struct client *c)
{
	client_wait(c, 400);
	const char *stop = memmem(c->in.data, c->in.len, "\r\n\r\n", 4);

	assert_non_null(stop);
	return (size_t)(stop - (const char *)c->in.data) + 4;
}

static void test_backup_is_the_file_and_its_hash(void **state)
{
	(void)state;
	struct client c;
	struct snapfile_info info;
	struct err e = { 0 };
	char copy[200], hash[BACKUP_HASH_HEX + 1];

	ask_backup(&c, ASK);
	client_wait_eof(&c);
	const size_t head = head_of(&c);

	assert_non_null(strstr(buf_cstr(&c.in), "X-Veena-Index: 7\r\n"));
	assert_int_equal(c.in.len - head, snapshot_bytes + BACKUP_TRAILER_BYTES);
	snprintf(copy, sizeof(copy), "%s/copy", world.dir);
	for (int damaged = 0; damaged < 2; damaged++) {
		c.in.data[head + IMAGE_BYTES / 2] ^= (uint8_t)damaged;
		FILE *f = fopen(copy, "wb");

		assert_non_null(f);
		assert_int_equal(fwrite(c.in.data + head, 1, c.in.len - head, f), c.in.len - head);
		assert_int_equal(fclose(f), 0);
		assert_int_equal(backup_verify(copy, NULL, &info, hash, &e), damaged ? ERR_CORRUPT : 0);
		assert_int_equal(info.index, INDEX);
	}
	assert_int_equal(unlink(copy), 0);
	client_close(&c);
}

static void test_backup_has_a_head_alone(void **state)
{
	(void)state;
	struct client c;
	struct reply r;

	ask_backup(&c, "HEAD /v1/cluster/backup HTTP/1.1\r\nHost: a\r\n\r\n");
	client_reply(&c, true, &r);
	assert_int_equal(r.status, 200);
	assert_int_equal(atol(reply_field(&r, "Content-Length")), snapshot_bytes + BACKUP_TRAILER_BYTES);
	client_close(&c);
}

/* A client that goes while the next piece is being read leaves nothing behind (the sanitizer's word). */
static void test_backup_of_a_client_that_goes(void **state)
{
	(void)state;
	for (int i = 0; i < 20; i++) {
		struct client c;

		ask_backup(&c, ASK);
		client_wait(&c, 1000 + (size_t)i * 100000);
		client_close(&c);
		for (int k = 0; k < i % 3; k++)
			pump_once();
	}
	pump_until(rig.thread->backups == 0);
}

/* Each piece has the time of any answer; who takes none for so long is cut off, and has less than was announced. */
static void test_backup_of_a_client_that_does_not_read(void **state)
{
	(void)state;
	struct client c;

	ask_backup(&c, ASK);
	pump_until(rig.thread->backups > 0);
	pump_until(rig.thread->backups == 0);
	client_wait_eof(&c);
	assert_true(c.in.len < snapshot_bytes);
	client_close(&c);
}

static void test_backup_of_a_file_that_ends_early(void **state)
{
	(void)state;
	struct client c;

	ask_backup(&c, ASK);
	client_wait(&c, 1000);
	assert_int_equal(truncate(snapshot, IMAGE_BYTES - 4096), 0);
	client_wait_eof(&c);
	assert_true(c.in.len - head_of(&c) < snapshot_bytes);
	client_close(&c);
}

/* The node cannot write the file. */
static void test_backup_without_its_file(void **state)
{
	(void)state;
	struct client c;
	struct reply r;

	assert_int_equal(unlink(snapshot), 0);
	ask_backup(&c, ASK);
	client_reply(&c, false, &r);
	assert_reply(&r, 503, "snapshot_failed");
	client_close(&c);
}

static void test_backups_are_so_many_at_once(void **state)
{
	(void)state;
	struct client all[HTTP_BACKUPS], c;
	struct reply r;

	for (size_t i = 0; i < HTTP_BACKUPS; i++) {
		ask_backup(&all[i], ASK);
		client_wait(&all[i], 400);
	}
	ask_backup(&c, ASK);
	client_reply(&c, false, &r);
	assert_reply(&r, 503, "overloaded");
	client_close(&c);
	for (size_t i = 0; i < HTTP_BACKUPS; i++)
		client_close(&all[i]);
	while (pool_turn(rig.pool)) /* as at a stop */
		;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define BACKUP(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
		BACKUP(test_backup_is_the_file_and_its_hash),
		BACKUP(test_backup_has_a_head_alone),
		BACKUP(test_backup_of_a_client_that_goes),
		cmocka_unit_test_setup_teardown(test_backup_of_a_client_that_does_not_read, impatient_setup, teardown),
		BACKUP(test_backup_of_a_file_that_ends_early),
		BACKUP(test_backup_without_its_file),
		BACKUP(test_backups_are_so_many_at_once),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
