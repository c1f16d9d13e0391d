/* Report the daemon's state to systemd, by the protocol of sd_notify(3). */
#ifndef DAEMON_NOTIFY_H
#define DAEMON_NOTIFY_H

#include "base/err.h"

/* Sends assignments such as "READY=1". Does nothing without NOTIFY_SOCKET. Any thread; it never blocks. */
void notify_send(const char *fmt, ...) PRINTF_LIKE(1, 2);

#endif /* DAEMON_NOTIFY_H */
