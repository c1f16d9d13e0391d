/* Write the file of a backup. It has the format of a snapshot but is not kept as one, so a backup neither replaces an
 * older snapshot nor shortens the log. */
#include "node/snapshot/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/mem.h"
#include "node/node_internal.h"

static int write_file(struct node *n, struct snapfile_info *info, int *fd, struct err *e)
{
	char temp[SNAPFILE_PATH_MAX];
	node_snapshot_temp(n, temp);
	int rc = node_snapshot_write(n, temp, info, e);
	if (rc)
		return rc;
	*fd = open(temp, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (*fd < 0)
		rc = err_set_errno(e, ERR_IO, errno, "could not open %s", temp);
	unlink(temp);
	return rc;
}

/* Monitoring watches backups through the counters and the log events of snapshots, so both kinds share them. A failure
 * does not raise the alarm snapshot_failed, which means that the log cannot be shortened. */
static void report_written(struct node *n, const struct snapfile_info *info, uint64_t duration_ms)
{
	atomic_fetch_add(&n->snap.backups_written, 1);
	log_info("snapshot.taken", "index=%" PRIu64 " term=%" PRIu64 " bytes=%" PRIu64 " ms=%" PRIu64 " backup=true",
	         info->index, info->term, info->file_len, duration_ms);
}

static void report_failure(struct node *n, const struct err *e)
{
	atomic_fetch_add(&n->snap.backup_failures, 1);
	log_error("metastore: could not copy the database for a raft snapshot",
	          "applied=%" PRIu64 " next_look_s=%" PRIu32 " reason=\"%s\" backup=true", fsm_applied_index(n->fsm),
	          n->o.snapshot_interval_s, e->msg);
}

int node_backup_open(struct node *n, uint64_t cluster_id, struct node_backup *out, struct err *e)
{
	struct snapfile_info *info = mem_zalloc(sizeof(*info));
	const uint64_t begun_ms = clock_mono_ms();
	int fd = -1;
	info->cluster_id = cluster_id;
	atomic_fetch_add(&n->snap.open_backups, 1);
	const int rc = write_file(n, info, &fd, e);
	if (rc == 0) {
		*out = (struct node_backup){ .node = n, .fd = fd, .index = info->index, .bytes = info->file_len };
		report_written(n, info, clock_mono_ms() - begun_ms);
	} else {
		atomic_fetch_sub(&n->snap.open_backups, 1);
		if (rc != ERR_NOTFOUND) /* A node that has applied nothing yet has no fault. */
			report_failure(n, e);
	}
	wake_signal(&n->wake); /* The consensus thread publishes the counters. */
	mem_free(info);
	return rc;
}

void node_backup_close(struct node_backup *b)
{
	if (!b->node)
		return;
	close(b->fd);
	atomic_fetch_sub(&b->node->snap.open_backups, 1);
	*b = (struct node_backup){ 0 };
}
