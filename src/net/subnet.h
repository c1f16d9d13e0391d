/* IP networks in CIDR notation. IPv4 is held as IPv4-mapped IPv6, which is how a dual-stack listener sees it.
 * Thread: any. */
#ifndef NET_SUBNET_H
#define NET_SUBNET_H

#include <netinet/in.h>

#include "base/bytes.h"

struct net_subnet {
	struct in6_addr addr;
	unsigned bits; /* 0 to 128 */
};

bool net_ip_parse(struct str text, struct in6_addr *out);
/* "10.0.0.0/8", "fd00::/8" or a single address. */
bool net_subnet_parse(const char *text, struct net_subnet *out);
bool net_subnet_contains(const struct net_subnet *subnet, const struct in6_addr *ip);

#endif /* NET_SUBNET_H */
