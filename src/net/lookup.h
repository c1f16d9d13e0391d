/* Resolve peers' names in the background, and remember their addresses for a DNS outage.
 *
 * getaddrinfo cannot be cancelled, so each lookup has a detached thread. A resolver that hangs then delays neither
 * other names, nor the work pool, nor a shutdown. All links of the process share the results, with one lookup per name
 * at a time. Thread: any. */
#ifndef NET_LOOKUP_H
#define NET_LOOKUP_H

#include "net/addr.h"

void net_lookup_start(const struct net_addr *addr);
/* Returns the result of the last lookup, or ERR_BUSY while it runs. On every error, `out` holds the addresses at which
 * the name was last known, if any. */
MUST_CHECK int net_lookup_result(const struct net_addr *addr, struct net_resolved *out, struct err *e);
/* Records that an authenticated peer which advertises this host:port is at the other end of `fd`. A server that starts
 * during an outage has no other way to find it. */
void net_lookup_note_peer(const char *advertised, int fd);

#endif /* NET_LOOKUP_H */
