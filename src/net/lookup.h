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

/* The source of a name is the IP address from which the authenticated peer that advertises this host:port last
 * connected. It finds the peer during a DNS outage, and while a cache has the peer's old address. */
void net_lookup_note_peer(const char *advertised, int fd); /* That peer is at the other end of `fd`. */
void net_lookup_set_source(const char *advertised, const char *host);
void net_lookup_get_source(const char *advertised, char host[NET_HOST_MAX + 1]); /* "" if unknown */

#endif /* NET_LOOKUP_H */
