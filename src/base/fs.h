/* base/fs.h - file operations that retry after signals and partial transfers. Thread: any that may block. */
#ifndef BASE_FS_H
#define BASE_FS_H

#include <stdint.h>
#include <sys/types.h>

#include "base/err.h"

/* Sets "cannot VERB PATH: reason". Returns ERR_FULL if space ran out, otherwise ERR_IO. */
int fs_error(struct err *e, int errnum, const char *verb, const char *path);

/* Makes the creations, renames and deletions in a directory durable. */
MUST_CHECK int fs_sync_dir(const char *dir, struct err *e);

/* Returns the number of bytes read, which is less than `len` only at the end of the file, or -errno. */
ssize_t fs_read_at(int fd, void *out, size_t len, uint64_t offset);

/* Reads exactly `len` bytes. A file that ends earlier is ERR_CORRUPT. `path` is for the message. */
MUST_CHECK int fs_read_exact(int fd, void *out, size_t len, uint64_t offset, const char *path, struct err *e);

#endif /* BASE_FS_H */
