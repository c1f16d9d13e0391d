/* cli/descendants.h - find, signal and measure the descendants of this process, whatever group or session they have
 * made.
 *
 * The caller must be a subreaper, so that an orphan remains its descendant.   Thread: main.
 */
#ifndef CLI_DESCENDANTS_H
#define CLI_DESCENDANTS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/buf.h"

/* Whether /proc lists children, and belongs to this PID namespace. If not, no descendant is found. */
bool descendants_are_visible(void);

struct descendants_scope {
	pid_t child;         /* unless it is 0, a child that is signalled even if /proc does not show it */
	bool is_child_only;  /* Only that child's process group is signalled. */
	pid_t last_group;    /* unless it is 0, the search does not continue below the members of this process group */
	const pid_t *spared; /* These processes and their own descendants are left out. */
	size_t spared_count;
	struct buf *signalled; /* Optional. It remembers the process groups, so that a later call skips them. */
};

/* Sends the signal once to the process group of each descendant in the scope. Returns how many descendants it found,
 * including zombies. A process that changes its parent or group meanwhile can be missed, so repeat SIGKILL until none
 * is left. */
size_t descendants_signal(int number, const struct descendants_scope *scope);

struct descendants_usage {
	uint64_t cpu_ms;       /* It includes the processes that have exited, if their parents waited for them. */
	uint64_t memory_bytes; /* the sum of the resident sizes */
};

struct descendants_usage descendants_measure(void);

#endif /* CLI_DESCENDANTS_H */
