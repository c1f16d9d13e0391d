/* base/pages: everything is written where it belongs, never more than one page at once, and a refusal is told. So is
 * one of what is handed over. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/mem.h"
#include "base/pages.h"

static struct {
	size_t calls, across; /* of pwrite; those that touched two pages */
	size_t short_by;      /* what each leaves out */
	int fail_at;          /* the call that fails; 0 = none */
	int errnum;
	size_t syncs;
} disk;

ssize_t pwrite(int fd, const void *bytes, size_t len, off_t at)
{
	disk.calls++;
	disk.across += (size_t)at / PAGES_BYTES != ((size_t)at + len - 1) / PAGES_BYTES;
	if (disk.fail_at && disk.calls == (size_t)disk.fail_at) {
		errno = disk.errnum;
		return -1;
	}
	return syscall(SYS_pwrite64, fd, bytes, len > disk.short_by ? len - disk.short_by : len, at);
}

int sync_file_range(int fd, off64_t from, off64_t len, unsigned flags)
{
	(void)fd;
	assert_int_equal(from % 100, 0);
	assert_int_equal(len, 50);
	assert_int_equal(flags, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER);
	disk.calls++;
	errno = disk.calls == (size_t)disk.fail_at ? disk.errnum : 0;
	return errno ? -1 : 0;
}

int fdatasync(int fd)
{
	(void)fd;
	disk.syncs++;
	errno = disk.errnum;
	return errno ? -1 : 0;
}

static int scratch(void)
{
	char path[] = "/tmp/veena-pages-XXXXXX";
	const int fd = mkstemp(path);
	assert_true(fd >= 0);
	unlink(path);
	memset(&disk, 0, sizeof(disk));
	return fd;
}

static void assert_holds(int fd, const uint8_t *want, size_t len, off_t at)
{
	uint8_t got[4 * PAGES_BYTES];
	assert_int_equal(pread(fd, got, sizeof(got), at), len);
	assert_memory_equal(got, want, len);
}

static void test_writes_all_page_by_page(void **state)
{
	static const size_t lengths[] = { 1, 100, PAGES_BYTES, PAGES_BYTES + 1, 3 * PAGES_BYTES };
	static const uint64_t places[] = { 0, 1, 100, PAGES_BYTES - 1, PAGES_BYTES };
	uint8_t bytes[3 * PAGES_BYTES];
	(void)state;
	for (size_t i = 0; i < sizeof(bytes); i++)
		bytes[i] = (uint8_t)(i * 7 + 1);
	for (size_t l = 0; l < ARRAY_LEN(lengths); l++)
		for (size_t p = 0; p < ARRAY_LEN(places); p++)
			for (size_t cut = 0; cut < 40; cut += 39) {
				const int fd = scratch();
				disk.short_by = cut;
				assert_int_equal(pages_write(fd, bytes, lengths[l], places[p]), 0);
				assert_int_equal(disk.across, 0);
				assert_holds(fd, bytes, lengths[l], (off_t)places[p]);
				close(fd);
			}
}

static void test_zeros_are_only_where_asked(void **state)
{
	uint8_t want[2 * PAGES_BYTES + 200];
	(void)state;
	const int fd = scratch();
	memset(want, 'x', sizeof(want));
	assert_int_equal(pages_write(fd, want, sizeof(want), 0), 0);
	assert_int_equal(pages_write_zeros(fd, 10, 2 * PAGES_BYTES + 100), 0);
	memset(want + 10, 0, 2 * PAGES_BYTES + 90);
	assert_holds(fd, want, sizeof(want), 0);
	assert_int_equal(disk.across, 0);
	disk.calls = 0;
	assert_int_equal(pages_write_zeros(fd, 10, 10), 0);
	assert_int_equal(disk.calls, 0);
	close(fd);
}

static void test_a_refusal_is_told_an_interruption_is_not(void **state)
{
	const uint8_t bytes[2 * PAGES_BYTES] = { 1 };
	(void)state;
	const int fd = scratch();
	disk.fail_at = 2;
	disk.errnum = EINTR;
	assert_int_equal(pages_write(fd, bytes, sizeof(bytes), 0), 0);
	assert_holds(fd, bytes, sizeof(bytes), 0);
	for (int i = 0; i < 2; i++) {
		disk.calls = 0;
		disk.errnum = ENOSPC;
		assert_int_equal(i ? pages_write_zeros(fd, 0, sizeof(bytes)) : pages_write(fd, bytes, sizeof(bytes), 0),
		                 ENOSPC);
		assert_int_equal(disk.calls, 2);
	}
	close(fd);
}

static void test_what_the_disk_refuses_is_told(void **state)
{
	static const struct {
		int errnum, told;
		size_t calls;
	} cases[] = { { 0, 0, 1 }, { EINTR, 0, 2 }, { EIO, EIO, 1 }, { ENOSPC, ENOSPC, 1 }, { ENOSYS, 0, 1 } };
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		memset(&disk, 0, sizeof(disk));
		disk.fail_at = 1;
		disk.errnum = cases[i].errnum;
		assert_int_equal(pages_hand_over(-1, 100, 150), cases[i].told);
		assert_int_equal(disk.calls, cases[i].calls);
		assert_int_equal(pages_hand_over(-1, 100, 100), 0);
		assert_int_equal(disk.calls, cases[i].calls);
	}
}

/* What the disk took may lie in its own cache, where the next sync would find all of it. */
static void test_a_new_file_is_synced_on_the_way(void **state)
{
	const uint64_t before = (8u << 20) / 100 * 100, places[] = { 0, 100, before, 2 * before };
	const size_t syncs[] = { 0, 0, 1, 2 };
	(void)state;
	memset(&disk, 0, sizeof(disk));
	for (size_t i = 0; i < ARRAY_LEN(places); i++) {
		assert_int_equal(pages_hand_over_new(-1, places[i], places[i] + 50), 0);
		assert_int_equal(disk.syncs, syncs[i]);
	}
	disk.errnum = EIO;
	assert_int_equal(pages_hand_over_new(-1, before, before + 50), EIO);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_writes_all_page_by_page),
		cmocka_unit_test(test_zeros_are_only_where_asked),
		cmocka_unit_test(test_a_refusal_is_told_an_interruption_is_not),
		cmocka_unit_test(test_what_the_disk_refuses_is_told),
		cmocka_unit_test(test_a_new_file_is_synced_on_the_way),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
