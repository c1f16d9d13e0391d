/* The interposed calls: what each notes before and after it passes to the real file. */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/mem.h"
#include "disk_internal.h"

/* ---- writes ---- */

static ssize_t tracked_pwrite(int fd, const void *bytes, size_t len, off_t offset)
{
	struct disk_file *f = disk.by_fd[fd];
	if (disk_fails(f->node, DISK_WRITE, offset + (off_t)len > f->size)) {
		if (errno != ENOSPC || len < 2 || disk.effects % 2)
			return -1;
		len /= 2; /* what fitted */
	}
	struct disk_change *c = disk_new_change(fd, offset, len);
	/* The effect at which the node dies is lost or kept like any other that was not synced. */
	disk_effect(f->node);
	c->durable = (disk.flags_by_fd[fd] & O_DSYNC) && !c->after_crash;
	if (offset + (off_t)len > c->new_size)
		c->new_size = offset + (off_t)len;
	if (c->new_size > f->size) {
		const ssize_t n = real.pwrite(fd, bytes, len, offset);
		assert(n == (ssize_t)len); /* the machine's own disk is not what is tested */
		f->size = c->new_size;
	} else if (len) {
		memcpy(disk_map(fd) + offset, bytes, len);
	}
	disk_note_change(f, c);
	return (ssize_t)len;
}

ssize_t pwrite(int fd, const void *bytes, size_t len, off_t offset)
{
	disk_find_real();
	return disk_file_of_fd(fd) ? tracked_pwrite(fd, bytes, len, offset) : real.pwrite(fd, bytes, len, offset);
}

ssize_t pwrite64(int fd, const void *bytes, size_t len, off64_t offset)
{
	return pwrite(fd, bytes, len, offset);
}

ssize_t pwritev(int fd, const struct iovec *iov, int count, off_t offset)
{
	disk_find_real();
	size_t len = 0;
	for (int i = 0; i < count; i++)
		len += iov[i].iov_len;
	if (count == 1)
		return pwrite(fd, iov->iov_base, len, offset);
	/* One write as far as crashes go: gathered first. */
	uint8_t *bytes = mem_alloc(len + 1);
	size_t at = 0;
	for (int i = 0; i < count; i++) {
		memcpy(bytes + at, iov[i].iov_base, iov[i].iov_len);
		at += iov[i].iov_len;
	}
	const ssize_t n = pwrite(fd, bytes, len, offset);
	mem_free(bytes);
	return n;
}

ssize_t pwritev64(int fd, const struct iovec *iov, int count, off64_t offset)
{
	return pwritev(fd, iov, count, offset);
}

ssize_t write(int fd, const void *bytes, size_t len)
{
	disk_find_real();
	if (!disk_file_of_fd(fd))
		return real.write(fd, bytes, len);
	const off_t at = disk.flags_by_fd[fd] & O_APPEND ? disk.by_fd[fd]->size : disk.at_by_fd[fd];
	const ssize_t n = tracked_pwrite(fd, bytes, len, at);
	if (n > 0)
		disk.at_by_fd[fd] = at + n;
	return n;
}

ssize_t writev(int fd, const struct iovec *iov, int count)
{
	disk_find_real();
	if (!disk_file_of_fd(fd))
		return real.writev(fd, iov, count);
	const ssize_t n = pwritev(fd, iov, count, disk.at_by_fd[fd]);
	if (n > 0)
		disk.at_by_fd[fd] += n;
	return n;
}

/* A descriptor's place is kept here: LMDB goes to it before each write of several pages. */
off_t lseek(int fd, off_t offset, int whence)
{
	disk_find_real();
	const struct disk_file *f = disk_file_of_fd(fd);
	if (!f)
		return real.lseek(fd, offset, whence);
	const off_t from = whence == SEEK_SET ? 0 : whence == SEEK_CUR ? disk.at_by_fd[fd] : f->size;
	return disk.at_by_fd[fd] = from + offset;
}

off64_t lseek64(int fd, off64_t offset, int whence)
{
	return lseek(fd, offset, whence);
}

ssize_t read(int fd, void *bytes, size_t len)
{
	disk_find_real();
	if (!disk_file_of_fd(fd))
		return real.read(fd, bytes, len);
	const ssize_t n = pread(fd, bytes, len, disk.at_by_fd[fd]);
	if (n > 0)
		disk.at_by_fd[fd] += n;
	return n;
}

int ftruncate(int fd, off_t size)
{
	disk_find_real();
	struct disk_file *f = disk_file_of_fd(fd);
	if (!f)
		return real.ftruncate(fd, size);
	if (disk_fails(f->node, DISK_WRITE, size > f->size))
		return -1;
	struct disk_change *c = disk_new_change(fd, size, size < f->size ? (size_t)(f->size - size) : 0);
	disk_effect(f->node);
	c->is_truncate = true;
	c->new_size = size;
	const int rc = real.ftruncate(fd, size);
	assert(rc == 0);
	f->size = size;
	disk_note_change(f, c);
	return rc;
}

int ftruncate64(int fd, off64_t size)
{
	return ftruncate(fd, size);
}

/* ---- syncs ---- */

static void sync_directory(int node, const char *dir)
{
	struct node_disk *n = &disk.nodes[node];
	struct disk_dir_change **at = &n->dirs;
	while (*at) {
		struct disk_dir_change *c = *at;
		if (strcmp(c->dir, dir) != 0 || c->after_crash) {
			at = &c->next;
			continue;
		}
		*at = c->next;
		disk_drop_backup(c);
		disk_free_dir_change(c);
	}
	n->dirs_last = at;
}

static int tracked_sync(int fd, int (*sync)(int))
{
	const char *dir = fd >= 0 && fd < FDS_MAX ? disk.dir_by_fd[fd] : NULL;
	struct disk_file *f = disk_file_of_fd(fd);
	if (!f && !dir)
		return sync(fd);
	const int node = f ? f->node : disk_node_of_path(dir);
	if (disk_fails(node, DISK_SYNC, false)) {
		if (f)
			disk_drop_changes(f);
		return -1;
	}
	/* The sync at which the node dies did not happen: nobody heard that it had. */
	if (disk_effect(node))
		return 0;
	if (dir)
		sync_directory(node, dir);
	else
		disk_sync_changes(f);
	return 0; /* the real sync is left out: nothing here outlives the machine */
}

int fdatasync(int fd)
{
	disk_find_real();
	return tracked_sync(fd, real.fdatasync);
}

int fsync(int fd)
{
	disk_find_real();
	return tracked_sync(fd, real.fsync);
}

/* Promises nothing, but is told of failures, and then nobody else is. */
int sync_file_range(int fd, off64_t from, off64_t len, unsigned flags)
{
	struct disk_file *f = disk_file_of_fd(fd);
	(void)from;
	(void)len;
	(void)flags;
	if (!f || !disk_fails(f->node, DISK_SYNC, false))
		return 0;
	disk_drop_changes(f);
	return -1;
}

/* ---- directories ---- */

static char *dir_of(const char *path)
{
	const char *slash = strrchr(path, '/');
	return mem_strndup(path, (size_t)(slash - path));
}

static struct disk_dir_change *note_dir_change(int node, int kind, const char *a, const char *b)
{
	struct node_disk *n = &disk.nodes[node];
	struct disk_dir_change *c = mem_zalloc(sizeof(*c));
	c->after_crash = n->mute;
	disk_effect(node);
	c->kind = kind;
	c->dir = dir_of(a);
	c->a = mem_strdup(a);
	c->b = b ? mem_strdup(b) : NULL;
	*n->dirs_last = c;
	n->dirs_last = &c->next;
	return c;
}

/* Keeps what stands at `path` under a hidden name; NULL when nothing does. */
static char *back_up(const char *path)
{
	char name[PATH_MAX];
	snprintf(name, sizeof(name), "%s/.lost-%llu", disk.root, (unsigned long long)++disk.backups);
	return link(path, name) == 0 ? mem_strdup(name) : NULL;
}

int unlinkat(int dir_fd, const char *name, int flags)
{
	const char *dir = dir_fd >= 0 && dir_fd < FDS_MAX ? disk.dir_by_fd[dir_fd] : NULL;
	char path[PATH_MAX];
	if (!dir || flags)
		return (int)syscall(SYS_unlinkat, dir_fd, name, flags);
	snprintf(path, sizeof(path), "%s/%s", dir, name);
	return unlink(path);
}

int rename(const char *from, const char *to)
{
	disk_find_real();
	const int node = disk_node_of_path(from);
	if (node < 0)
		return real.rename(from, to);
	char *backup = back_up(to);
	const int rc = real.rename(from, to);
	if (rc == 0) {
		note_dir_change(node, DIR_RENAME, from, to)->backup = backup;
	} else if (backup) {
		real.unlink(backup);
		mem_free(backup);
	}
	return rc;
}

int unlink(const char *path)
{
	disk_find_real();
	const int node = disk_node_of_path(path);
	if (node < 0)
		return real.unlink(path);
	char *backup = back_up(path);
	const int rc = real.unlink(path);
	if (rc == 0) {
		note_dir_change(node, DIR_UNLINK, path, NULL)->backup = backup;
	} else if (backup) {
		real.unlink(backup);
		mem_free(backup);
	}
	return rc;
}

/* ---- descriptors ---- */

static void track(int fd, const char *path, int flags, bool existed)
{
	const int node = disk_node_of_path(path);
	if (fd < 0 || node < 0)
		return;
	assert(fd < FDS_MAX);
	struct stat st;
	const int rc = fstat(fd, &st);
	assert(rc == 0);
	disk.flags_by_fd[fd] = flags;
	if (S_ISDIR(st.st_mode)) {
		disk.dir_by_fd[fd] = mem_strdup(path);
		return;
	}
	if (!S_ISREG(st.st_mode))
		return;
	/* LMDB's lock file is shared memory, not data. */
	const size_t len = strlen(path);
	if (len > 5 && strcmp(path + len - 5, "-lock") == 0)
		return;
	disk.by_fd[fd] = disk_find_file(&st, node);
	disk.by_fd[fd]->size = st.st_size;
	disk.at_by_fd[fd] = 0;
	if (!existed) {
		disk_forget_changes(disk.by_fd[fd]); /* the inode may have been another file's */
		note_dir_change(node, DIR_CREATE, path, NULL);
	}
}

int open(const char *path, int flags, ...)
{
	disk_find_real();
	mode_t mode = 0;
	if (flags & (O_CREAT | O_TMPFILE)) {
		va_list ap;
		va_start(ap, flags);
		mode = va_arg(ap, mode_t);
		va_end(ap);
	}
	struct stat st;
	const bool existed = stat(path, &st) == 0;
	const bool cuts = existed && (flags & O_TRUNC) && disk_node_of_path(path) >= 0;
	const int fd = real.open(path, cuts ? flags & ~O_TRUNC : flags, mode);
	track(fd, path, flags, existed);
	if (cuts && disk_file_of_fd(fd) && ftruncate(fd, 0) != 0) {
		close(fd);
		return -1;
	}
	return fd;
}

int open64(const char *path, int flags, ...)
{
	mode_t mode = 0;
	if (flags & (O_CREAT | O_TMPFILE)) {
		va_list ap;
		va_start(ap, flags);
		mode = va_arg(ap, mode_t);
		va_end(ap);
	}
	return open(path, flags, mode);
}

int close(int fd)
{
	disk_find_real();
	if (fd >= 0 && fd < FDS_MAX) {
		disk_unmap(fd);
		disk.by_fd[fd] = NULL;
		mem_free(disk.dir_by_fd[fd]);
		disk.dir_by_fd[fd] = NULL;
	}
	return real.close(fd);
}
