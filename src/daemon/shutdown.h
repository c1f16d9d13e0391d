/* Bound the shutdown, even if a thread is blocked on a disk, a file or standard error.
 *
 * Exiting at the deadline is as safe as a crash: every acknowledged write is already in the log.
 * Thread: main. */
#ifndef DAEMON_SHUTDOWN_H
#define DAEMON_SHUTDOWN_H

#include "base/err.h"

/* Starts the watchdog. SIGTERM and SIGINT must be blocked. The timeout begins when one of them is pending, as it is
 * while the main thread hangs in a start or a reload, or at shutdown_begin. Then the process exits with status 1. */
MUST_CHECK int shutdown_watch(unsigned timeout_s, struct err *e);
void shutdown_begin(void);
/* Flushes and stops the log. Exits with `status` if standard error does not accept the lines. */
void shutdown_finish(int status);

#endif /* DAEMON_SHUTDOWN_H */
