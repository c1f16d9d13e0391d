/* service/cluster/backup.h - a backup: this node's state in the format of a snapshot (node/snapshot/backup.h), on its
 * way to a client.
 *
 *   | the snapshot file, byte by byte | "sha256:<64 hex digits>\n" of all before it |
 *
 * The file is read and hashed on the work pool, a piece at a time, when the client has taken the one before: it costs
 * one piece of memory and no read transaction, however slow the client is.
 * Thread: the http thread of the struct svc that it came from; verifying: any.
 */
#ifndef SERVICE_CLUSTER_BACKUP_H
#define SERVICE_CLUSTER_BACKUP_H

#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"
#include "node/snapshot/files.h"
#include "service/service.h"

#define BACKUP_PIECE_BYTES (128u << 10)
#define BACKUP_HASH_HEX 64
#define BACKUP_TRAILER_BYTES (sizeof("sha256:") - 1 + BACKUP_HASH_HEX + 1)

struct svc_backup;

/* Ends a request for a snapshot, a compaction or a backup with the error that `code` stands for. */
void svc_snapshot_fail(struct svc_task *t, int code);
uint64_t svc_backup_bytes(const struct svc_backup *b); /* all that the client gets */
/* The piece read last; one is there when the backup is answered. Empty: that was all. */
struct str svc_backup_piece(const struct svc_backup *b);
/* Reads the next one. `done` once, later: false = it could not be read. Nobody frees `b` before that. */
void svc_backup_read(struct svc *s, struct svc_backup *b, svc_reached done, void *arg);
void svc_backup_free(struct svc_backup *b); /* accepts NULL */

/* Reads all of a backup's file. `tick` is told how far it is and may end it with its own error; NULL: nobody is told.
 * ERR_NOTFOUND, ERR_IO, ERR_CORRUPT: cut short or changed since it was made; ERR_VERSION: a newer format. `hash` is the
 * trailer's. */
typedef int (*backup_tick)(uint64_t done, uint64_t all, struct err *e);
MUST_CHECK int backup_verify(const char *path, backup_tick tick, struct snapfile_info *out,
                             char hash[BACKUP_HASH_HEX + 1], struct err *e);

#endif /* SERVICE_CLUSTER_BACKUP_H */
