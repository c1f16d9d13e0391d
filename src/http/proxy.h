/* Requests that arrive through a reverse proxy: the client's address, the URL prefix and the public host names.
 * Thread: any. */
#ifndef HTTP_PROXY_H
#define HTTP_PROXY_H

#include "service/service.h"

/* Validated by the configuration, and borrowed for the server's life. */
struct http_proxy_options {
	const char *const *trusted; /* addresses and CIDR networks */
	size_t trusted_count;
	const char *const *hosts; /* exact, or "*.suffix" */
	size_t host_count;
	const char *prefix; /* "/veena"; NULL: none */
};

bool http_proxy_is_trusted(const struct http_proxy_options *o, const char *peer);

/* Replace `peer`, a trusted proxy, with the last untrusted address in X-Forwarded-For. The client controls everything
 * before that address. The port is 0 unless the header has one. */
void http_proxy_find_client(const struct http_proxy_options *o, struct str forwarded_for, char peer[SVC_PEER_MAX]);

/* Remove the prefix if a slash follows it. */
struct str http_proxy_strip_prefix(const struct http_proxy_options *o, struct str target);

/* The Location for a path that should lead to the dashboard, or NULL. It is relative, so it works under any public URL.
 */
const char *http_proxy_redirect(const struct http_proxy_options *o, struct str path, struct arena *arena);

bool http_proxy_allows_host(const struct http_proxy_options *o, struct str host);

#endif /* HTTP_PROXY_H */
