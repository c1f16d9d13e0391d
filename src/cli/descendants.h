/* cli/descendants.h - find and signal the descendants of this process, whatever group or session they have made.
 *
 * The caller must be a subreaper, so that an orphan remains its descendant.   Thread: main.
 */
#ifndef CLI_DESCENDANTS_H
#define CLI_DESCENDANTS_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* Whether /proc lists children, and belongs to this PID namespace. If not, no descendant is found. */
bool descendants_are_visible(void);

/* Sends the signal once to each descendant, except the `spared` ones and their own descendants. Returns how many it
 * found, including zombies. A process that changes its parent or group meanwhile can be missed, so repeat SIGKILL until
 * none is left. `child`, unless it is 0, is a child that is signalled even if /proc does not show it. */
size_t descendants_signal(int number, pid_t child, const pid_t *spared, size_t spared_count);

#endif /* CLI_DESCENDANTS_H */
