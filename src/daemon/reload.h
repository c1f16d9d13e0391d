/* daemon/reload.h - load certificates again when their files change, or on SIGHUP.
 *
 * Connections keep the certificate that they began with. Files that cannot be used leave the active one in place.
 * Thread: main.
 */
#ifndef DAEMON_RELOAD_H
#define DAEMON_RELOAD_H

#include <stdint.h>

#include "net/tls.h"

struct reload {
	const char *name;    /* for the log */
	struct net_tls *tls; /* NULL: there is nothing to load */
	uint64_t loaded;     /* signature of the files at the last attempt */
	uint64_t seen;       /* and at the last check */
	uint64_t check_ms;
	uint64_t retry_ms; /* 0 unless the last attempt failed */
};

void reload_init(struct reload *r, const char *name, struct net_tls *tls);
void reload_now(struct reload *r);
void reload_if_changed(struct reload *r); /* Call it often; it checks the files once a second. */

#endif /* DAEMON_RELOAD_H */
