#include "http/proxy.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <strings.h>

#include "model/rules.h"
#include "net/subnet.h"

#define HOPS_MAX 16 /* addresses examined in X-Forwarded-For */

struct hop {
	struct in6_addr ip;
	uint16_t port;
};

static bool parse_hop(struct str text, struct hop *out)
{
	struct host_port hp;

	if (!host_port_parse(text, &hp))
		hp = (struct host_port){ .host = text };
	out->port = hp.port;
	return net_ip_parse(hp.host, &out->ip);
}

/* The form is canonical, so that another spelling of an address does not escape throttling. */
static void format_hop(const struct hop *hop, char out[SVC_PEER_MAX])
{
	const bool v4 = IN6_IS_ADDR_V4MAPPED(&hop->ip);
	char text[INET6_ADDRSTRLEN];

	if (inet_ntop(v4 ? AF_INET : AF_INET6, hop->ip.s6_addr + (v4 ? 12 : 0), text, sizeof(text)))
		snprintf(out, SVC_PEER_MAX, v4 ? "%s:%u" : "[%s]:%u", text, hop->port);
}

static bool is_trusted(const struct http_proxy_options *o, const struct hop *hop)
{
	struct net_subnet subnet;

	for (size_t i = 0; i < o->trusted_count; i++) {
		if (net_subnet_parse(o->trusted[i], &subnet) && net_subnet_contains(&subnet, &hop->ip))
			return true;
	}
	return false;
}

bool http_proxy_is_trusted(const struct http_proxy_options *o, const char *peer)
{
	struct hop hop;

	return o->trusted_count > 0 && parse_hop(str_of(peer), &hop) && is_trusted(o, &hop);
}

static struct str take_last(struct str *list)
{
	while (list->len > 0 && strchr(", \t", list->p[list->len - 1]))
		list->len--;
	const size_t end = list->len;

	while (list->len > 0 && !strchr(", \t", list->p[list->len - 1]))
		list->len--;
	return (struct str){ list->p + list->len, end - list->len };
}

void http_proxy_find_client(const struct http_proxy_options *o, struct str forwarded_for, char peer[SVC_PEER_MAX])
{
	struct hop hop;

	for (int i = 0; i < HOPS_MAX && forwarded_for.len > 0 && parse_hop(take_last(&forwarded_for), &hop); i++) {
		format_hop(&hop, peer);
		if (!is_trusted(o, &hop))
			return;
	}
}

struct str http_proxy_strip_prefix(const struct http_proxy_options *o, struct str target)
{
	const struct str prefix = str_of(o->prefix);

	if (target.len <= prefix.len || !str_starts(target, prefix) || target.p[prefix.len] != '/')
		return target;
	return (struct str){ target.p + prefix.len, target.len - prefix.len };
}

const char *http_proxy_redirect(const struct http_proxy_options *o, struct str path, struct arena *arena)
{
	if (!o->prefix || !str_is(path, o->prefix))
		return str_is(path, "/ui") ? "./" : str_is(path, "/ui/") ? "../" : NULL;
	const size_t size = path.len + sizeof("./");
	char *location = arena_alloc(arena, size);

	snprintf(location, size, ".%s/", strrchr(o->prefix, '/'));
	return location;
}

bool http_proxy_allows_host(const struct http_proxy_options *o, struct str host)
{
	for (size_t i = 0; i < o->host_count; i++) {
		const bool wildcard = o->hosts[i][0] == '*';
		const struct str name = str_of(o->hosts[i] + wildcard);

		if ((wildcard ? host.len > name.len : host.len == name.len) &&
		    strncasecmp(host.p + host.len - name.len, name.p, name.len) == 0)
			return true;
	}
	return false;
}
