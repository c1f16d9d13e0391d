/* wal/file.c - system calls with their errors said, and what makes a failure final.
 *
 * The calls are made by their plain names, so that the simulator can take their place.
 */
#include "wal/wal_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/pages.h"

void wal_path(const struct wal *w, const char *name, char out[WAL_PATH_BYTES])
{
	const int n = snprintf(out, WAL_PATH_BYTES, "%s/%s", w->dir, name);
	assert(n > 0 && n < WAL_PATH_BYTES); /* wal_open measured the directory's name */
}

void wal_segment_name(uint64_t segment, char out[WAL_NAME_BYTES])
{
	snprintf(out, WAL_NAME_BYTES, "%016" PRIx64 ".seg", segment);
}

int wal_errno(struct err *e, int errnum, const struct wal *w, const char *what, const char *name)
{
	char path[WAL_PATH_BYTES];
	wal_path(w, name, path);
	return fs_error(e, errnum, what, path);
}

int wal_fail(struct wal *w, struct err *e, int errnum, const char *what, const char *name)
{
	struct err why = { 0 };
	const int code = errnum ? wal_errno(&why, errnum, w, what, name)
	                        : err_set(&why, ERR_IO, "cannot %s %s/%s: short write", what, w->dir, name);
	int alive = 0;
	if (atomic_compare_exchange_strong(&w->failed, &alive, 1)) {
		snprintf(w->failed_msg, sizeof(w->failed_msg), "%.255s", why.msg);
		atomic_store_explicit(&w->failed, 2, memory_order_release);
	}
	return err_set(e, code, "%s", why.msg);
}

int wal_check(const struct wal *w, struct err *e)
{
	const int failed = atomic_load_explicit(&w->failed, memory_order_acquire);
	if (failed == 0)
		return 0;
	return err_set(e, ERR_IO, "the log in %s failed before%s%s", w->dir, failed == 2 ? ": " : "",
	               failed == 2 ? w->failed_msg : "");
}

/* Paced: each piece is synced before the next one is written. Then the kernel never holds more than one, and a sync of
 * the log meanwhile waits for 128 KiB instead of 8 MiB (measured: worst 2.6 ms instead of 6.6 ms). */
int wal_write_zeros(int fd, uint64_t from, uint64_t to, bool paced)
{
	while (from < to) {
		const uint64_t piece_end = (from / WAL_FILL_BYTES + 1) * WAL_FILL_BYTES;
		const uint64_t end = paced && piece_end < to ? piece_end : to;
		const int errnum = pages_write_zeros(fd, from, end);
		if (errnum)
			return errnum;
		if (end < to && fdatasync(fd))
			return errno;
		from = end;
	}
	return fdatasync(fd) ? errno : 0;
}

int wal_check_linked(const struct wal *w, struct err *e)
{
	char name[WAL_NAME_BYTES];
	char path[WAL_PATH_BYTES];
	struct statx named, held;
	wal_segment_name(w->end.segment, name);
	wal_path(w, name, path);
	/* Ask for the inode number alone: reading timestamps makes the kernel update them on the next write. */
	if (statx(AT_FDCWD, path, 0, STATX_INO, &named) != 0) {
		if (errno != ENOENT && errno != ENOTDIR)
			return 0;
	} else if (statx(w->fd, "", AT_EMPTY_PATH, STATX_INO, &held) != 0 || named.stx_ino == held.stx_ino) {
		return 0;
	}
	return err_set(e, ERR_IO, "the data directory was deleted or replaced while veenad was running: %s is gone",
	               path);
}
