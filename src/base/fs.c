#include "base/fs.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <unistd.h>

int fs_error(struct err *e, int errnum, const char *verb, const char *path)
{
	const bool is_full = errnum == ENOSPC || errnum == EDQUOT || errnum == EFBIG;
	return err_set_errno(e, is_full ? ERR_FULL : ERR_IO, errnum, "cannot %s %s", verb, path);
}

int fs_sync_dir(const char *dir, struct err *e)
{
	const int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		return fs_error(e, errno, "open", dir);
	const int rc = fsync(fd) == 0 ? 0 : fs_error(e, errno, "sync the directory", dir);
	close(fd);
	return rc;
}

ssize_t fs_read_at(int fd, void *out, size_t len, uint64_t offset)
{
	size_t got = 0;
	while (got < len) {
		const ssize_t n = pread(fd, (uint8_t *)out + got, len - got, (off_t)(offset + got));
		if (n > 0)
			got += (size_t)n;
		else if (n == 0)
			break;
		else if (errno != EINTR)
			return -errno;
	}
	return (ssize_t)got;
}

int fs_read_exact(int fd, void *out, size_t len, uint64_t offset, const char *path, struct err *e)
{
	const ssize_t n = fs_read_at(fd, out, len, offset);
	if (n < 0)
		return fs_error(e, (int)-n, "read", path);
	if ((size_t)n < len)
		return err_set(e, ERR_CORRUPT, "%s: truncated; the file ends at byte %" PRIu64, path,
		               offset + (uint64_t)n);
	return 0;
}
