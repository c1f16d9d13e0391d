#include "net/subnet.h"

#include <arpa/inet.h>
#include <string.h>

bool net_ip_parse(struct str text, struct in6_addr *out)
{
	char copy[INET6_ADDRSTRLEN] = "";

	if (text.len == 0 || text.len >= sizeof(copy))
		return false;
	memcpy(copy, text.p, text.len);
	*out = (struct in6_addr){ .s6_addr = { [10] = 0xff, 0xff } };
	return inet_pton(AF_INET, copy, out->s6_addr + 12) == 1 || inet_pton(AF_INET6, copy, out) == 1;
}

bool net_subnet_parse(const char *text, struct net_subnet *out)
{
	const size_t len = strcspn(text, "/");
	const unsigned width = strchr(text, ':') ? 128 : 32;
	uint64_t bits = width;

	if (text[len] && (!u64_parse(str_of(text + len + 1), &bits) || bits > width))
		return false;
	out->bits = 128 - width + (unsigned)bits;
	return net_ip_parse((struct str){ text, len }, &out->addr);
}

bool net_subnet_contains(const struct net_subnet *subnet, const struct in6_addr *ip)
{
	const unsigned bytes = subnet->bits / 8, rest = subnet->bits % 8;

	return memcmp(subnet->addr.s6_addr, ip->s6_addr, bytes) == 0 &&
	       (rest == 0 || (subnet->addr.s6_addr[bytes] ^ ip->s6_addr[bytes]) >> (8 - rest) == 0);
}
