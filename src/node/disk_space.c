/* Monitors free disk space, and rejects new data before it runs out.
 *
 * The reserve is one log segment, one commit and one copy of the live data, because a node that cannot take a snapshot
 * can never free its log. Below the reserve the disk is low: the service rejects new data and accepts deletes, a leader
 * transfers leadership, and the node compacts. With almost no space a follower drops entries, since a failed log write
 * would stop it. All of this clears by itself.
 *
 * Another program can fill the disk too. For that case the file `ballast` holds some space. A running node uses only
 * part of it, so that the next start has the rest. */
#include "node/node_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/mem.h"

#define LOOK_MS 1000
#define FAST_LOOK_MS 10 /* while writes arrive and could use up the free space within LOOK_MS */
#define FAST_LOOK_BYTES (512u << 20)
#define HAND_OVER_MS 60000
#define BALLAST_BYTES (16u << 20)
#define HEADROOM (4u << 20)    /* the ballast shrinks to keep this much free */
#define COPY_MARGIN (2u << 20) /* for the writes during a copy */

bool node_has_space(const struct node *n, uint64_t bytes)
{
	return snapfile_check_room(n->o.data_dir, bytes, 0, NULL) != ERR_FULL;
}

int node_check_copy_space(const struct node *n, struct err *e)
{
	struct store_space space;
	store_get_space(fsm_store(n->fsm), &space);
	return snapfile_check_room(n->o.data_dir, space.used_bytes, COPY_MARGIN, e);
}

static void ballast_path(const struct node *n, char out[SNAPFILE_PATH_MAX])
{
	snprintf(out, SNAPFILE_PATH_MAX, "%s/" NODE_BALLAST_FILE, n->o.data_dir);
}

void node_free_ballast(const struct node *n)
{
	char path[SNAPFILE_PATH_MAX];
	ballast_path(n, path);
	if (!node_has_space(n, BALLAST_BYTES))
		unlink(path);
}

/* Best effort: the node works without ballast. Returns whether the size changed. */
static bool resize_ballast(struct node *n, uint64_t free_bytes)
{
	char path[SNAPFILE_PATH_MAX];
	struct stat st;
	ballast_path(n, path);
	const uint64_t size = stat(path, &st) == 0 ? (uint64_t)st.st_size : 0;
	const uint64_t least = MIN(size, NODE_ROOM_RESERVE);
	const uint64_t affordable = MAX(size + free_bytes, least + HEADROOM) - HEADROOM;
	const uint64_t target = MIN(affordable, BALLAST_BYTES);
	if (target == size)
		return false;
	const int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
	int errnum = fd < 0 ? errno : 0;
	if (errnum == 0 && target > size)
		errnum = posix_fallocate(fd, 0, (off_t)target);
	else if (errnum == 0 && ftruncate(fd, (off_t)target) != 0)
		errnum = errno;
	if (fd >= 0)
		close(fd);
	if (errnum != 0 && log_allow(&n->room.ballast_failed, NODE_QUIET_MS))
		log_warn("disk.ballast_failed", "file=%s error=\"%s\"", path, strerror(errnum));
	return errnum == 0;
}

static int read_free_bytes(const struct node *n, uint64_t *out)
{
	struct statvfs st;
	if (statvfs(n->o.data_dir, &st) != 0)
		return errno;
	*out = (uint64_t)st.f_bavail * st.f_frsize;
	return 0;
}

void node_fill_ballast(struct node *n)
{
	uint64_t free_bytes = 0;
	if (n->o.room_reserve > 0 && read_free_bytes(n, &free_bytes) == 0)
		(void)resize_ballast(n, free_bytes);
}

static void run_room_job(struct job *j)
{
	struct node_room_side *r = CONTAINER_OF(j, struct node_room_side, job);
	struct node *n = r->node;
	struct store_space space;
	r->status = read_free_bytes(n, &r->found.free_bytes);
	if (r->status == 0 && resize_ballast(n, r->found.free_bytes))
		r->status = read_free_bytes(n, &r->found.free_bytes);
	store_get_space(fsm_store(n->fsm), &space);
	r->found.reusable_bytes = space.file_bytes > space.used_bytes ? space.file_bytes - space.used_bytes : 0;
	r->found.reserve_bytes = n->o.room_reserve + space.used_bytes;
	atomic_store_explicit(&r->busy, false, memory_order_release);
	wake_signal(&n->wake);
}

static void say(const struct node *n, const struct node_room *now, const char *how)
{
	if (now->low)
		log_warn("disk.low",
		         "dir=%s free=%" PRIu64 " reusable=%" PRIu64 " reserve=%" PRIu64
		         " note=\"%s\" remedy=\"free disk space, or delete topics\"",
		         n->o.data_dir, now->free_bytes, now->reusable_bytes, now->reserve_bytes, how);
	else
		log_info("disk.room", "dir=%s free=%" PRIu64 " reusable=%" PRIu64, n->o.data_dir, now->free_bytes,
		         now->reusable_bytes);
}

static bool is_copying(const struct node *n)
{
	return n->snap.take.running || atomic_load(&n->snap.prune.busy) || node_compaction_is_running(n) ||
	       atomic_load(&n->snap.open_backups) > 0;
}

static void judge(struct node *n)
{
	struct node_room_side *r = &n->room;
	struct node_room now = r->found;
	r->pending = false;
	if (r->status != 0) {
		/* Nothing is known, so nothing is refused: whoever writes will meet what there is. */
		if (log_allow(&r->unread, NODE_QUIET_MS))
			log_warn("disk.unread", "dir=%s error=\"%s\"", n->o.data_dir, strerror(r->status));
		now = (struct node_room){ .free_bytes = UINT64_MAX };
	}
	/* A copy in progress occupies the part of the reserve that is meant for it. */
	if (!r->shown.low && (r->was_copying || is_copying(n)))
		now.reserve_bytes = n->o.room_reserve;
	now.low = now.free_bytes < now.reserve_bytes;
	now.out = now.free_bytes < n->o.room_reserve / NODE_ROOM_LAST;
	if (now.low != r->shown.low)
		say(n, &now, "creates are refused; deletes still work");
	r->shown = now;
}

static void hand_over(struct node *n)
{
	struct node_room_side *r = &n->room;
	struct err e = { 0 };
	node_id to = 0;
	uint64_t lag;
	if (!r->shown.low || n->view.role != RAFT_LEADER || n->view.transferring ||
	    (r->handed_over_ms != 0 && n->now < r->handed_over_ms + HAND_OVER_MS))
		return;
	r->handed_over_ms = n->now;
	if (raft_judge_heir(n->raft, &to, &lag) != RAFT_HEIR_FIT)
		return;
	if (raft_transfer(n->raft, to, &e) == 0)
		log_info("disk.hand_over", "to=%s reason=\"the disk of this node is nearly full\"",
		         node_links_name(n, to) ? node_links_name(n, to) : "?");
}

uint64_t node_room_turn(struct node *n)
{
	struct node_room_side *r = &n->room;
	if (n->o.room_reserve == 0)
		return UINT64_MAX;
	if (atomic_load_explicit(&r->busy, memory_order_acquire))
		return UINT64_MAX; /* its end wakes us */
	if (r->pending)
		judge(n);
	hand_over(n);
	if (n->applied_told != r->checked_index && r->shown.free_bytes < r->shown.reserve_bytes + FAST_LOOK_BYTES)
		r->next_ms = node_sooner(r->next_ms, r->checked_ms + FAST_LOOK_MS);
	if (n->now < r->next_ms)
		return r->next_ms;
	r->next_ms = n->now + LOOK_MS;
	r->checked_ms = n->now;
	r->checked_index = n->applied_told;
	r->was_copying = is_copying(n);
	r->node = n;
	r->job.run = run_room_job;
	r->pending = true;
	atomic_store_explicit(&r->busy, true, memory_order_relaxed);
	pool_submit(n->pool, &r->job);
	return UINT64_MAX;
}

bool node_room_drops(const struct node *n, const struct raft_msg *m)
{
	return n->room.shown.out && m->type == RAFT_MSG_APPEND && m->entry_count > 0;
}
