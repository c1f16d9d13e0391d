#include "cli/connect.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <lauxlib.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "net/lookup.h"

#define TRUST_TABLE "veena.http.trust" /* the last valid contents of each CA file, by path */
#define CA_FILE_MAX (16u << 20)
#define READ_SIZE 16384

/* ---- trust ---- */

static bool read_file(const char *path, struct buf *out)
{
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	ssize_t n = -1;

	if (fd < 0)
		return false;
	while (out->len < CA_FILE_MAX && (n = read(fd, buf_reserve(out, READ_SIZE), READ_SIZE)) > 0)
		buf_advance(out, (size_t)n);
	close(fd);
	return n == 0;
}

static size_t count_text(const struct buf *b, const char *text)
{
	const uint8_t *at = b->data;
	size_t count = 0;

	while (at && (at = memmem(at, b->len - (size_t)(at - b->data), text, strlen(text)))) {
		at++;
		count++;
	}
	return count;
}

static bool is_complete(const struct buf *pem)
{
	const size_t blocks = count_text(pem, "-----BEGIN ");

	return blocks > 0 && blocks == count_text(pem, "-----END ");
}

/* A pipe can be read only once. */
static bool can_read_again(const char *path)
{
	struct stat st;

	return stat(path, &st) == 0 && S_ISREG(st.st_mode);
}

/* Passing the contents rather than the path bypasses libcurl's cache of CA files. It also makes libcurl reuse a
 * connection or a TLS session only if it was verified with the same contents. */
void connect_set_trust(lua_State *L, CURL *handle, const char *path)
{
	struct curl_blob blob = { .flags = CURL_BLOB_COPY };
	struct buf pem = { 0 };

	luaL_getsubtable(L, LUA_REGISTRYINDEX, TRUST_TABLE);
	if ((lua_getfield(L, -1, path) == LUA_TNIL || can_read_again(path)) && read_file(path, &pem) &&
	    is_complete(&pem)) {
		lua_pop(L, 1);
		lua_pushlstring(L, (const char *)pem.data, pem.len);
		lua_pushvalue(L, -1);
		lua_setfield(L, -3, path);
	}
	buf_fini(&pem);
	blob.data = (void *)lua_tolstring(L, -1, &blob.len);
	curl_easy_setopt(handle, CURLOPT_CAINFO, path); /* Without contents, libcurl reports the file's problem. */
	if (blob.data)
		curl_easy_setopt(handle, CURLOPT_CAINFO_BLOB, &blob);
	/* This replaces the system's CA directory. NULL could select that default again. */
	curl_easy_setopt(handle, CURLOPT_CAPATH, "/dev/null");
	lua_pop(L, 2);
}

/* ---- addresses ---- */

static bool is_loopback_host(char *host)
{
	struct in_addr v4;
	struct in6_addr v6;
	if (host[0] == '[') {
		host[strcspn(host, "]")] = '\0';
		return inet_pton(AF_INET6, host + 1, &v6) == 1 &&
		       (IN6_IS_ADDR_LOOPBACK(&v6) || IN6_IS_ADDR_UNSPECIFIED(&v6) ||
		        (IN6_IS_ADDR_V4MAPPED(&v6) && v6.s6_addr[12] == IN_LOOPBACKNET));
	}
	if (inet_pton(AF_INET, host, &v4) == 1)
		return ntohl(v4.s_addr) >> 24 == IN_LOOPBACKNET || v4.s_addr == INADDR_ANY;
	const char *dot = strrchr(host, '.');
	return strcasecmp(dot ? dot + 1 : host, "localhost") == 0;
}

static void set_part(lua_State *L, CURLU *url, CURLUPart part, const char *name)
{
	char *value = NULL;

	(void)curl_url_get(url, part, &value, CURLU_DEFAULT_PORT);
	lua_pushstring(L, value);
	lua_setfield(L, -2, name);
	curl_free(value);
}

int connect_parse_url(lua_State *L)
{
	const char *text = luaL_checkstring(L, 1);
	CURLU *url = curl_url();

	if (url && curl_url_set(url, CURLUPART_URL, text, 0) == CURLUE_OK) {
		lua_newtable(L);
		set_part(L, url, CURLUPART_SCHEME, "scheme");
		set_part(L, url, CURLUPART_HOST, "host");
		set_part(L, url, CURLUPART_PORT, "port");
	} else {
		lua_pushnil(L);
	}
	curl_url_cleanup(url);
	return 1;
}

/* Writes the URL's HOST:PORT. */
static bool parse_url(const char *url, char out[NET_ADDR_MAX + 1], bool *is_loopback)
{
	CURLU *parsed = curl_url();
	char *host = NULL, *port = NULL;
	const bool ok = parsed && curl_url_set(parsed, CURLUPART_URL, url, CURLU_GUESS_SCHEME) == CURLUE_OK &&
	                curl_url_get(parsed, CURLUPART_HOST, &host, 0) == CURLUE_OK &&
	                curl_url_get(parsed, CURLUPART_PORT, &port, CURLU_DEFAULT_PORT) == CURLUE_OK;

	if (ok)
		snprintf(out, NET_ADDR_MAX + 1, "%s:%s", host, port);
	*is_loopback = ok && is_loopback_host(host);
	curl_free(host);
	curl_free(port);
	curl_url_cleanup(parsed);
	return ok;
}

bool connect_url_is_loopback(const char *url)
{
	char text[NET_ADDR_MAX + 1];
	bool is_loopback;

	return parse_url(url, text, &is_loopback) && is_loopback;
}

int connect_is_loopback(lua_State *L)
{
	lua_pushboolean(L, connect_url_is_loopback(luaL_checkstring(L, 1)));
	return 1;
}

static bool needs_dns(const char *url, struct net_addr *out)
{
	char text[NET_ADDR_MAX + 1];
	bool is_loopback;

	return parse_url(url, text, &is_loopback) && !is_loopback && net_addr_parse(text, out, NULL) == 0 &&
	       !net_addr_is_numeric(out);
}

int connect_lookup(lua_State *L)
{
	struct net_addr addr;

	if (needs_dns(luaL_checkstring(L, 1), &addr))
		net_lookup_start(&addr);
	return 0;
}

/* libcurl's syntax has no place for the scope of a link-local address. */
static bool format_ip(const struct sockaddr_storage *addr, char out[INET6_ADDRSTRLEN])
{
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;

	memcpy(&v4, addr, sizeof(v4));
	memcpy(&v6, addr, sizeof(v6));
	if (addr->ss_family == AF_INET)
		return inet_ntop(AF_INET, &v4.sin_addr, out, INET6_ADDRSTRLEN) != NULL;
	return v6.sin6_scope_id == 0 && inet_ntop(AF_INET6, &v6.sin6_addr, out, INET6_ADDRSTRLEN) != NULL;
}

int connect_addresses(lua_State *L)
{
	struct net_resolved found;
	struct net_addr addr;
	struct buf ips = { 0 };
	struct err e;

	if (!needs_dns(luaL_checkstring(L, 1), &addr))
		return 0;
	const bool is_running = net_lookup_result(&addr, &found, &e) == ERR_BUSY;

	for (size_t i = 0; i < found.count; i++) {
		char ip[INET6_ADDRSTRLEN];

		if (format_ip(&found.items[i].addr, ip))
			buf_printf(&ips, strchr(ip, ':') ? "%s[%s]" : "%s%s", ips.len ? "," : "", ip);
	}
	if (ips.len)
		lua_pushfstring(L, "%s:%d:%s", addr.host, (int)addr.port, buf_cstr(&ips));
	else
		lua_pushnil(L);
	buf_fini(&ips);
	lua_pushboolean(L, is_running);
	return 2;
}
