/* The input is a request head from a trusted proxy. The client that it names must be a valid address. */
#include <assert.h>

#include "http/proxy.h"
#include "http/scan.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const char *const trusted[] = { "10.0.0.0/9", "fd00::/8" };
	static const struct http_proxy_options options = { .trusted = trusted, .trusted_count = 2 };
	char peer[SVC_PEER_MAX] = "10.0.0.1:1";
	struct http_scan scan = { 0 };
	struct arena arena = { 0 };

	if (http_scan_head(&scan, data, size) != HTTP_SCAN_DONE)
		return 0;
	http_proxy_find_client(&options, http_scan_field(&scan, data, "x-forwarded-for", &arena), peer);
	assert(strchr(peer, ':') && strspn(peer, "0123456789abcdef.:[]") == strlen(peer));
	arena_fini(&arena);
	return 0;
}
