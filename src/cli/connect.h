/* Decide which certificates and addresses a request of veena.http uses. */
#ifndef CLI_CONNECT_H
#define CLI_CONNECT_H

#include <curl/curl.h>
#include <lua.h>

/* Trust only the certificates that the file holds now. While it is missing or incomplete, its last contents apply. */
void connect_set_trust(lua_State *L, CURL *handle, const char *path);

/* http.parse_url(url) -> { scheme, host, port } as a request would use them, or nil. An IPv6 host has brackets. */
int connect_parse_url(lua_State *L);
int connect_is_loopback(lua_State *L); /* http.is_loopback(url): whether requests to this URL bypass any proxy */
int connect_lookup(lua_State *L);      /* http.lookup(url): start to resolve its host in the background */
/* http.addresses(url) -> the last result of http.lookup as a request's `resolve` or nil, whether a lookup is running */
int connect_addresses(lua_State *L);

bool connect_url_is_loopback(const char *url);

#endif /* CLI_CONNECT_H */
