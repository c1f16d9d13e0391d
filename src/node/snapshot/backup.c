/* Write the file of a backup. It has the format of a snapshot but is not kept as one, so a backup neither replaces an
 * older snapshot nor shortens the log. */
#include "node/snapshot/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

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

int node_backup_open(struct node *n, uint64_t cluster_id, struct node_backup *out, struct err *e)
{
	struct snapfile_info *info = mem_zalloc(sizeof(*info));
	int fd = -1;
	info->cluster_id = cluster_id;
	atomic_fetch_add(&n->snap.open_backups, 1);
	const int rc = write_file(n, info, &fd, e);
	if (rc == 0)
		*out = (struct node_backup){ .node = n, .fd = fd, .index = info->index, .bytes = info->file_len };
	else
		atomic_fetch_sub(&n->snap.open_backups, 1);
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
