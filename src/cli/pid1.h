/* cli/pid1.h - a minimal init for a container whose entry point is `veena worker`.
 *
 * PID 1 must reap every orphan, and programs expect to write their logs to /proc/1/fd/1. The worker cannot allow that,
 * because it hides its credentials from its commands. So it continues as a child, and PID 1 is executed again without
 * them.   Thread: main, before any other has started.
 */
#ifndef CLI_PID1_H
#define CLI_PID1_H

#define PID1_ARGUMENT "__init"

/* Returns true in the child, or false with errno. The parent becomes `veena __init CHILD`. */
bool pid1_fork(void);

/* Forwards signals to the child and reaps orphans. Returns the child's exit status as a shell would. */
int pid1_run(const char *child_text);

#endif /* CLI_PID1_H */
