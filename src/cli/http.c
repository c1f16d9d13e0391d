/* veena.http: one exchange per call over a kept connection.
 *
 *   http.request{ method=, url=, headers={"Name: value"}, body=, user=, password=, cacert=, resolve=, timeout_ms=,
 *                 on_body=, no_proxy= }
 *     -> { status=, headers={[lower name]=value}, body= }
 *     -> nil, "unreachable" or "broken", message
 *
 * "unreachable": no byte of the request can have reached a server, so another may be asked. "broken": it may have. */
#define CURL_DISABLE_DEPRECATION /* CURLOPT_PROTOCOLS works in every libcurl, and its successor only from 7.85 on. */
#include <curl/curl.h>
#include <lauxlib.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/mem.h"
#include "cli/cli.h"
#include "cli/connect.h"
#include "cli/pool.h"
#include "cli/progress.h"
#include "sandbox/lua_value.h"

#define HANDLE_TYPE "veena.http.handle"
#define TIMEOUT_MS 60000
#define CONNECT_TIMEOUT_MS 3000
#define ANSWER_MAX (256u << 20) /* bytes of one answer held in memory */

struct exchange {
	struct buf body;
	struct buf headers; /* raw lines of the last answer */
	struct curl_slist *request_headers, *resolve;
	lua_State *L; /* of a stream: on_body stands at stack index `on_body` */
	CURL *handle;
	int on_body; /* 0: the body is kept */
	bool failed; /* what on_body raised is on the stack's top */
	bool is_write;
	bool sent; /* a connection was ready, so the request may have left */
	char error[CURL_ERROR_SIZE];
};

static int handle_gc(lua_State *L)
{
	CURL **box = luaL_checkudata(L, 1, HANDLE_TYPE);
	if (*box)
		curl_easy_cleanup(*box);
	*box = NULL;
	return 0;
}

/* One handle for the process: it keeps connections open between calls. */
static CURL *the_handle(lua_State *L)
{
	if (lua_getfield(L, LUA_REGISTRYINDEX, HANDLE_TYPE ".one") == LUA_TUSERDATA) {
		CURL **box = lua_touserdata(L, -1);
		lua_pop(L, 1);
		return *box;
	}
	lua_pop(L, 1);
	CURL **box = lua_newuserdatauv(L, sizeof(*box), 0); /* NOLINT(bugprone-sizeof-expression) */
	*box = NULL;
	if (luaL_newmetatable(L, HANDLE_TYPE)) {
		lua_pushcfunction(L, handle_gc);
		lua_setfield(L, -2, "__gc");
	}
	lua_setmetatable(L, -2);
	lua_setfield(L, LUA_REGISTRYINDEX, HANDLE_TYPE ".one");
	*box = curl_easy_init();
	if (!*box)
		luaL_error(L, "cannot initialise libcurl");
	return *box;
}

static lua_Integer content_length(const struct exchange *x)
{
	curl_off_t total = -1;
	curl_easy_getinfo(x->handle, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &total);
	return total > 0 ? (lua_Integer)total : 0;
}

/* Bytes of a stream, as they come, and how many there will be (0: not known); false from the function ends it. Only of
 * a 200: another answer is read whole. */
static size_t give_bytes(struct exchange *x, const char *bytes, size_t len)
{
	lua_pushvalue(x->L, x->on_body);
	lua_pushlstring(x->L, bytes, len);
	lua_pushinteger(x->L, content_length(x));
	x->failed = lua_pcall(x->L, 2, 1, 0) != LUA_OK;
	if (x->failed)
		return 0;
	const bool goes_on = lua_isnil(x->L, -1) || lua_toboolean(x->L, -1);
	lua_pop(x->L, 1);
	return goes_on ? len : 0;
}

static size_t on_body(char *bytes, size_t size, size_t n, void *arg)
{
	struct exchange *x = arg;
	long status = 0;
	if (x->on_body) {
		curl_easy_getinfo(x->handle, CURLINFO_RESPONSE_CODE, &status);
		if (status == 200)
			return give_bytes(x, bytes, size * n);
	}
	if (x->body.len + size * n > ANSWER_MAX)
		return 0;
	buf_put(&x->body, bytes, size * n);
	return size * n;
}

/* Ctrl-C of a session ends the call; a command without one ends by the signal itself. */
static int on_progress(void *arg, curl_off_t total, curl_off_t now, curl_off_t up_total, curl_off_t up_now)
{
	(void)arg;
	(void)total;
	(void)now;
	(void)up_total;
	(void)up_now;
	progress_tick();
	return cli_is_interrupted();
}

static size_t on_header(char *bytes, size_t size, size_t n, void *arg)
{
	struct exchange *x = arg;
	const size_t len = size * n;
	if (len >= 5 && memcmp(bytes, "HTTP/", 5) == 0)
		buf_clear(&x->headers); /* an interim answer came before */
	else if (x->headers.len + len <= 65536)
		buf_put(&x->headers, bytes, len);
	return len;
}

/* libcurl calls this before each attempt to send. It resends a request when a reused connection closes without a
 * response, which could apply a write twice. */
/* NOLINTNEXTLINE(readability-non-const-parameter) */
static int on_connected(void *arg, char *remote_ip, char *local_ip, int remote_port, int local_port)
{
	struct exchange *x = arg;
	(void)remote_ip;
	(void)local_ip;
	(void)remote_port;
	(void)local_port;
	if (x->sent && x->is_write)
		return CURL_PREREQFUNC_ABORT;
	x->sent = true;
	return CURL_PREREQFUNC_OK;
}

static const char *option(lua_State *L, const char *name)
{
	lua_getfield(L, 1, name);
	const char *s = lua_tostring(L, -1);
	lua_pop(L, 1); /* the table keeps it */
	return s;
}

/* Everything that may raise is read before anything is allocated: curl copies what it is given. */
static int prepare(lua_State *L)
{
	struct exchange *x = lua_touserdata(L, 2);
	CURL *h = x->handle ? x->handle : the_handle(L);
	curl_easy_reset(h);
	const char *method = option(L, "method");
	curl_easy_setopt(h, CURLOPT_URL, option(L, "url"));
	curl_easy_setopt(h, CURLOPT_PROTOCOLS, (long)(CURLPROTO_HTTP | CURLPROTO_HTTPS));
	lua_getfield(L, 1, "no_proxy");
	if (lua_toboolean(L, -1) || connect_url_is_loopback(option(L, "url")))
		curl_easy_setopt(h, CURLOPT_PROXY, "");
	lua_pop(L, 1);
	x->is_write = strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0;
	curl_easy_setopt(h, CURLOPT_PREREQFUNCTION, on_connected);
	curl_easy_setopt(h, CURLOPT_PREREQDATA, x);
#if LIBCURL_VERSION_NUM >= 0x075700
	curl_easy_setopt(h, CURLOPT_QUICK_EXIT, 1L); /* After a timeout, do not wait for a hung DNS lookup. */
#endif
	curl_easy_setopt(h, CURLOPT_CUSTOMREQUEST, method);
	curl_easy_setopt(h, CURLOPT_NOBODY, (long)(strcmp(method, "HEAD") == 0));
	lua_getfield(L, 1, "body");
	if (lua_type(L, -1) == LUA_TSTRING) {
		size_t len;
		const char *body = lua_tolstring(L, -1, &len);
		curl_easy_setopt(h, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)len);
		curl_easy_setopt(h, CURLOPT_COPYPOSTFIELDS, body);
	}
	lua_pop(L, 1);
	if (lua_getfield(L, 1, "headers") == LUA_TTABLE) {
		for (lua_Integer i = 1; lua_rawgeti(L, -1, i) == LUA_TSTRING; i++) {
			x->request_headers = curl_slist_append(x->request_headers, lua_tostring(L, -1));
			lua_pop(L, 1);
		}
		lua_pop(L, 1);
	}
	lua_pop(L, 1);
	x->request_headers = curl_slist_append(x->request_headers, "Expect:"); /* no wait for 100-continue */
	curl_easy_setopt(h, CURLOPT_HTTPHEADER, x->request_headers);
	if (option(L, "user")) {
		curl_easy_setopt(h, CURLOPT_HTTPAUTH, CURLAUTH_BASIC);
		curl_easy_setopt(h, CURLOPT_USERNAME, option(L, "user"));
		curl_easy_setopt(h, CURLOPT_PASSWORD, option(L, "password") ? option(L, "password") : "");
	}
	if (option(L, "cacert"))
		connect_set_trust(L, h, option(L, "cacert"));
	if (option(L, "resolve")) {
		x->resolve = curl_slist_append(NULL, option(L, "resolve"));
		curl_easy_setopt(h, CURLOPT_RESOLVE, x->resolve);
	}
	lua_getfield(L, 1, "timeout_ms");
	curl_easy_setopt(h, CURLOPT_TIMEOUT_MS, (long)luaL_optinteger(L, -1, TIMEOUT_MS));
	curl_easy_setopt(h, CURLOPT_CONNECTTIMEOUT_MS, (long)CONNECT_TIMEOUT_MS);
	curl_easy_setopt(h, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(h, CURLOPT_ERRORBUFFER, x->error);
	curl_easy_setopt(h, CURLOPT_WRITEFUNCTION, on_body);
	curl_easy_setopt(h, CURLOPT_WRITEDATA, x);
	curl_easy_setopt(h, CURLOPT_HEADERFUNCTION, on_header);
	curl_easy_setopt(h, CURLOPT_HEADERDATA, x);
	curl_easy_setopt(h, CURLOPT_USERAGENT, "veena");
	curl_easy_setopt(h, CURLOPT_NOPROGRESS, 0L);
	curl_easy_setopt(h, CURLOPT_XFERINFOFUNCTION, on_progress);
	lua_pushlightuserdata(L, h);
	return 1;
}

static const char *failure_kind(const struct exchange *x)
{
	return x->sent ? "broken" : "unreachable";
}

static const char *failure_message(const struct exchange *x, CURLcode code)
{
	if (code == CURLE_ABORTED_BY_CALLBACK)
		return "the connection closed without a response";
	return x->error[0] ? x->error : curl_easy_strerror(code);
}

static void push_headers(lua_State *L, const struct buf *raw)
{
	lua_newtable(L);
	const char *p = (const char *)raw->data;
	const char *end = p + raw->len;
	while (p < end) {
		const char *eol = memchr(p, '\n', (size_t)(end - p));
		const char *stop = eol ? eol : end;
		const char *colon = memchr(p, ':', (size_t)(stop - p));
		if (colon) {
			const char *value = colon + 1;
			while (value < stop && (*value == ' ' || *value == '\t'))
				value++;
			const char *last = stop;
			while (last > value && (last[-1] == '\r' || last[-1] == ' '))
				last--;
			luaL_Buffer name;
			luaL_buffinit(L, &name);
			for (const char *c = p; c < colon; c++)
				luaL_addchar(&name, (char)(*c >= 'A' && *c <= 'Z' ? *c + 32 : *c));
			luaL_pushresult(&name);
			lua_pushlstring(L, value, (size_t)(last - value));
			lua_rawset(L, -3);
		}
		p = stop + 1;
	}
}

static int push_answer(lua_State *L)
{
	const struct exchange *x = lua_touserdata(L, 1);
	const long status = (long)lua_tointeger(L, 2);
	lua_createtable(L, 0, 3);
	lua_set_integer(L, "status", status);
	lua_set_str(L, "body", (struct str){ (const char *)x->body.data, x->body.len });
	push_headers(L, &x->headers);
	lua_setfield(L, -2, "headers");
	return 1;
}

static void end_exchange(struct exchange *x)
{
	buf_fini(&x->body);
	buf_fini(&x->headers);
	curl_slist_free_all(x->request_headers);
	curl_slist_free_all(x->resolve);
}

static int http_request(lua_State *L)
{
	luaL_checktype(L, 1, LUA_TTABLE);
	lua_settop(L, 1);
	if (!option(L, "url") || !option(L, "method"))
		return luaL_error(L, "http.request needs url and method");
	struct exchange x = { 0 };
	lua_pushcfunction(L, prepare);
	lua_pushvalue(L, 1);
	lua_pushlightuserdata(L, &x);
	if (lua_pcall(L, 2, 1, 0) != LUA_OK) {
		end_exchange(&x);
		return lua_error(L);
	}
	CURL *h = lua_touserdata(L, -1);
	x.handle = h;
	x.L = L;
	if (lua_getfield(L, 1, "on_body") == LUA_TFUNCTION)
		x.on_body = lua_gettop(L);
	const CURLcode code = curl_easy_perform(h);
	if (x.failed) {
		end_exchange(&x);
		return lua_error(L);
	}
	if (code == CURLE_ABORTED_BY_CALLBACK && cli_is_interrupted()) {
		end_exchange(&x);
		return cli_raise_if_interrupted(L);
	}
	if (code != CURLE_OK) {
		lua_pushnil(L);
		lua_pushstring(L, failure_kind(&x));
		lua_pushstring(L, failure_message(&x, code));
		end_exchange(&x);
		return 3;
	}
	long status = 0;
	curl_easy_getinfo(h, CURLINFO_RESPONSE_CODE, &status);
	lua_pushcfunction(L, push_answer);
	lua_pushlightuserdata(L, &x);
	lua_pushinteger(L, status);
	const int pushed = lua_pcall(L, 2, 1, 0);
	end_exchange(&x);
	return pushed == LUA_OK ? 1 : lua_error(L);
}

/* ---- concurrent requests, for an event loop ---- */

#define TRANSFER_TYPE "veena.http.transfer"
#define KEPT_CONNECTIONS_MAX 24 /* as many as an agent can have in flight */

struct transfer {
	struct exchange x;
	struct cli_pool *pool;
	bool done;
	CURLcode code;
};

static CURLM *the_multi(lua_State *L)
{
	static CURLM *multi;

	if (multi)
		return multi;
	multi = curl_multi_init();
	if (!multi)
		luaL_error(L, "cannot initialise libcurl");
	curl_multi_setopt(multi, CURLMOPT_MAXCONNECTS, (long)KEPT_CONNECTIONS_MAX);
	return multi;
}

static int transfer_close(lua_State *L)
{
	struct transfer *t = luaL_checkudata(L, 1, TRANSFER_TYPE);

	if (t->x.handle) {
		curl_multi_remove_handle(the_multi(L), t->x.handle);
		curl_easy_cleanup(t->x.handle);
		cli_pool_unref(t->pool);
		end_exchange(&t->x);
		t->x.handle = NULL;
	}
	return 0;
}

/* http.start(request) -> transfer. It advances in http.wait; closing it cancels the request. The request may
 * name a `pool` of connections. */
static int http_start(lua_State *L)
{
	luaL_checktype(L, 1, LUA_TTABLE);
	lua_settop(L, 1);
	if (!option(L, "url") || !option(L, "method"))
		return luaL_error(L, "http.start needs url and method");
	struct transfer *t = lua_newuserdatauv(L, sizeof(*t), 0);

	memset(t, 0, sizeof(*t));
	if (luaL_newmetatable(L, TRANSFER_TYPE)) {
		static const luaL_Reg methods[] = { { "__gc", transfer_close },
			                            { "__close", transfer_close },
			                            { NULL, NULL } };

		luaL_setfuncs(L, methods, 0);
	}
	lua_setmetatable(L, -2);
	t->x.handle = curl_easy_init();
	if (!t->x.handle)
		return luaL_error(L, "cannot initialise libcurl");
	lua_pushcfunction(L, prepare);
	lua_pushvalue(L, 1);
	lua_pushlightuserdata(L, &t->x);
	lua_call(L, 2, 0);
	if (lua_getfield(L, 1, "pool") != LUA_TNIL)
		t->pool = cli_pool_attach(L, -1, t->x.handle);
	lua_pop(L, 1);
	curl_easy_setopt(t->x.handle, CURLOPT_PRIVATE, t);
	if (curl_multi_add_handle(the_multi(L), t->x.handle) != CURLM_OK)
		return luaL_error(L, "cannot start an HTTP request");
	return 1;
}

/* http.read(transfer, stream) -> nothing yet | a response | false, message, "unreachable" or "broken".
 * With `stream`, the bytes of a 200 are first returned as they arrive, with the total length (0: unknown). */
static int http_read(lua_State *L)
{
	struct transfer *t = luaL_checkudata(L, 1, TRANSFER_TYPE);
	long status = 0;

	luaL_argcheck(L, t->x.handle, 1, "the transfer is closed");
	curl_easy_getinfo(t->x.handle, CURLINFO_RESPONSE_CODE, &status);
	if (lua_toboolean(L, 2) && status == 200 && t->x.body.len > 0) {
		lua_pushlstring(L, (const char *)t->x.body.data, t->x.body.len);
		buf_clear(&t->x.body);
		lua_pushinteger(L, content_length(&t->x));
		return 2;
	}
	if (!t->done)
		return 0;
	if (t->code != CURLE_OK) {
		lua_pushboolean(L, false);
		lua_pushstring(L, failure_message(&t->x, t->code));
		lua_pushstring(L, failure_kind(&t->x));
		return 3;
	}
	lua_pushcfunction(L, push_answer);
	lua_pushlightuserdata(L, &t->x);
	lua_pushinteger(L, status);
	lua_call(L, 2, 1);
	return 1;
}

/* headers(transfer) -> those of the response, by lower-case name, as far as they have arrived. */
static int http_headers(lua_State *L)
{
	const struct transfer *t = luaL_checkudata(L, 1, TRANSFER_TYPE);
	luaL_argcheck(L, t->x.handle, 1, "the transfer is closed");
	push_headers(L, &t->x.headers);
	return 1;
}

/* http.remote_ip(transfer) -> the IP address that it is or was connected to, or nil. */
static int http_remote_ip(lua_State *L)
{
	const struct transfer *t = luaL_checkudata(L, 1, TRANSFER_TYPE);
	char *ip = NULL;

	luaL_argcheck(L, t->x.handle, 1, "the transfer is closed");
	curl_easy_getinfo(t->x.handle, CURLINFO_PRIMARY_IP, &ip);
	lua_pushstring(L, ip && ip[0] ? ip : NULL);
	return 1;
}

/* http.remote_port(transfer): the port that it has connected to, which is the proxy's if it uses one. */
static int http_remote_port(lua_State *L)
{
	const struct transfer *t = luaL_checkudata(L, 1, TRANSFER_TYPE);
	long port = 0;

	luaL_argcheck(L, t->x.handle, 1, "the transfer is closed");
	curl_easy_getinfo(t->x.handle, CURLINFO_PRIMARY_PORT, &port);
	lua_pushinteger(L, port);
	return 1;
}

/* http.wait(fd, timeout_ms): wait until a transfer or the optional `fd` is ready, then advance all transfers. */
static int http_wait(lua_State *L)
{
	struct curl_waitfd other = { .fd = (int)luaL_optinteger(L, 1, -1), .events = CURL_WAIT_POLLIN };
	CURLM *multi = the_multi(L);
	const CURLMsg *message;
	int count;

	curl_multi_poll(multi, &other, other.fd >= 0, (int)luaL_checkinteger(L, 2), NULL);
	curl_multi_perform(multi, &count);
	while ((message = curl_multi_info_read(multi, &count))) {
		void *owner = NULL;

		curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, (char **)&owner);
		struct transfer *t = owner;

		t->done = true;
		t->code = message->data.result;
	}
	return cli_raise_if_interrupted(L);
}

/* Percent-encodes a path segment or a query value. */
static int http_escape(lua_State *L)
{
	size_t len;
	const char *text = luaL_checklstring(L, 1, &len);
	char *escaped = len <= INT_MAX ? curl_easy_escape(NULL, text, (int)len) : NULL;
	luaL_argcheck(L, escaped, 1, "is too long for a URL");
	lua_pushstring(L, escaped);
	curl_free(escaped);
	return 1;
}

int cli_open_http(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "request", http_request },
		{ "escape", http_escape },
		{ "start", http_start },
		{ "read", http_read },
		{ "wait", http_wait },
		{ "headers", http_headers },
		{ "remote_ip", http_remote_ip },
		{ "remote_port", http_remote_port },
		{ "pool", cli_pool_new },
		{ "parse_url", connect_parse_url },
		{ "is_loopback", connect_is_loopback },
		{ "lookup", connect_lookup },
		{ "addresses", connect_addresses },
		{ NULL, NULL },
	};
	curl_global_init(CURL_GLOBAL_DEFAULT);
	luaL_newlib(L, functions);
	return 1;
}
