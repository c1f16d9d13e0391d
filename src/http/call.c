/* The path of every request: route, authenticate, content type, parameters, then the service - here or on the leader.
 *
 * What can be refused without the leader is refused on the node the client spoke to, in this order: 401, 404/405, 415,
 * 400 for headers and parameters. Bodies are read by the service, on the leader.
 */
#include "http/call.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/clock.h"
#include "base/log.h"
#include "fsm/changes/changes.h"
#include "http/forward.h"
#include "http/thread.h"
#include "model/rules.h"
#include "service/etag.h"
#include "service/members/refusals.h"
#include "service/rank.h"

/* ---- the ends ---- */

static void log_access(const struct http_call *c, const struct svc_answer *a, uint64_t ns)
{
	log_debug("http.access",
	          "peer=%s method=%s target=%.*s status=%d bytes=%zu us=%" PRIu64 " index=%" PRIu64 " forwarded=%s",
	          c->rq.peer, c->is_head ? "HEAD" : http_verb_names[c->verb], STR_ARG(c->target), a->status,
	          a->body.len, ns / 1000, a->index, c->forwarded ? "yes" : "no");
}

void http_call_finish(struct http_call *c, struct svc_answer *a)
{
	uint64_t ns = clock_mono_ns() - c->started_ns;

	http_stats_answer(&c->thread->stats, c->match.route, a->status, ns);
	if (c->match.route && c->match.route->flags & OP_WRITE)
		svc_note_stage(c->thread->svc, c->match.route->op, SVC_STAGE_TOTAL, ns);
	log_access(c, a, ns);
	c->finish(c, a);
}

void http_call_clear(struct http_call *c)
{
	if (c->arena.used > 0 || c->arena.first)
		arena_fini(&c->arena);
	c->param_count = 0;
	c->is_logged_in = false;
}

static void finish_here(struct http_call *c, struct svc_answer *a)
{
	http_call_finish(c, a);
	buf_fini(&a->body);
}

/* ---- what is refused before the service ---- */

/* One of `types`, with or without parameters. */
static bool is_type(struct str v, const char *const *types, size_t count)
{
	const char *semi = v.len ? memchr(v.p, ';', v.len) : NULL;

	if (semi)
		v.len = (size_t)(semi - v.p);
	while (v.len > 0 && (v.p[v.len - 1] == ' ' || v.p[v.len - 1] == '\t'))
		v.len--;
	for (size_t i = 0; i < count; i++) {
		if (v.len == strlen(types[i]) && strncasecmp(v.p, types[i], v.len) == 0)
			return true;
	}
	return false;
}

/* application/octet-stream for Narad's clients. */
static bool is_json_type(struct str v)
{
	static const char *const types[] = { "application/json", "application/octet-stream",
		                             "application/merge-patch+json" };

	return is_type(v, types, sizeof(types) / sizeof(types[0]));
}

static bool is_lua_type(struct str v)
{
	static const char *const types[] = { "text/x-lua" };

	return is_type(v, types, 1);
}

/* A browser can be made to send a form or text across sites, but neither this type nor this header without asking. */
static bool check_content_type(const struct http_call *c, struct svc_answer *a)
{
	if (c->rq.is_lua || c->verb == HTTP_VERB_GET || c->verb == HTTP_VERB_DELETE || c->fields[HTTP_FIELD_CLIENT].p ||
	    is_json_type(c->fields[HTTP_FIELD_CONTENT_TYPE]))
		return true;
	svc_fail(a, 415, "content_type", NULL,
	         "this request needs Content-Type: application/json or an X-Veena-Client header");
	return false;
}

/* A name that somebody else may have given to this machine: no address, not localhost, not what it is announced as. */
static bool is_strange_name(const struct http_call *c, struct str host)
{
	static const struct str here = { "localhost", 9 };
	const char *colon = host.len ? memchr(host.p, ':', host.len) : NULL;
	struct host_port own;

	if (colon && host.p[0] != '[')
		host.len = (size_t)(colon - host.p);
	if (host.len == 0 || host.p[0] == '[' || strspn(host.p, "0123456789.") >= host.len)
		return false;
	if (http_proxy_allows_host(&c->thread->server->o.proxy, host))
		return false;
	if (c->thread->server->o.announced && host_port_parse(str_of(c->thread->server->o.announced), &own) &&
	    own.host.len == host.len && strncasecmp(own.host.p, host.p, host.len) == 0)
		return false;
	return host.len < here.len || strncasecmp(host.p + host.len - here.len, here.p, here.len) != 0 ||
	       (host.len > here.len && host.p[host.len - here.len - 1] != '.');
}

/* To read what is, as the browser sees it, its own site a page needs no Origin. But it cannot leave out the language,
 * and over plain HTTP at a name it has no Sec-Fetch-Mode and can make none. Programs may ask by any name. */
static bool is_page_from_elsewhere(const struct http_call *c)
{
	static const struct str scheme = { "http://", 7 };
	const struct str origin = c->fields[HTTP_FIELD_ORIGIN];

	if (c->verb == HTTP_VERB_GET)
		return c->fields[HTTP_FIELD_LANGUAGE].p && !c->fields[HTTP_FIELD_FETCHED].p &&
		       is_strange_name(c, c->fields[HTTP_FIELD_HOST]);
	return origin.p && str_starts(origin, scheme) &&
	       is_strange_name(c, (struct str){ origin.p + scheme.len, origin.len - scheme.len });
}

/* Without authentication "on this machine" is all that is asked of a client, and a browser is. But a site's name may
 * lead to the site first and to 127.0.0.1 then: to the browser both are the site, and its page may ask anything. */
static bool check_origin(const struct http_call *c, struct svc_answer *a)
{
	if (c->thread->server->o.auth || !c->is_loopback || !is_page_from_elsewhere(c))
		return true;
	svc_fail(a, 403, "forbidden", NULL,
	         "browser requests from other hosts are blocked while authentication is off; open the dashboard by IP "
	         "address, localhost or a name in --advertise-http or --allowed-hosts, or use --auth on");
	return false;
}

/* What a client asks for and this release does not do is refused: to ignore a precondition would be to break it. */
static bool check_fields(const struct http_call *c, struct svc_answer *a)
{
	if (!svc_is_conditional(&c->rq) && !c->fields[HTTP_FIELD_IDEMPOTENCY_KEY].p)
		return true;
	const struct svc_operation *op = c->match.route;
	/* A schema PUT compares the topic's ETag, so If-None-Match could not mean "create only" there. */
	const struct {
		enum http_field field;
		const char *name;
		bool taken;
	} some[] = {
		{ HTTP_FIELD_IF_MATCH, "If-Match",
		  op->flags & OP_IF_MATCH || (op->verb == HTTP_VERB_GET && !op->task) },
		{ HTTP_FIELD_IF_NONE_MATCH, "If-None-Match",
		  op->verb == HTTP_VERB_GET || (op->flags & OP_IF_MATCH && op->op != SVC_SCHEMA_PUT) },
		{ HTTP_FIELD_IDEMPOTENCY_KEY, "Idempotency-Key", op->flags & OP_IDEM_KEY },
	};

	for (size_t i = 0; i < sizeof(some) / sizeof(some[0]); i++) {
		if (c->fields[some[i].field].p && !some[i].taken) {
			svc_fail(a, 400, "bad_parameter", some[i].name, "this path does not accept the header %s",
			         some[i].name);
			return false;
		}
	}
	return true;
}

/* Whatever the client says of what it wants, so that a key is never answered with another request's outcome. */
static uint64_t hash_request(const struct http_call *c)
{
	const struct str parts[] = { c->target, c->fields[HTTP_FIELD_IF_MATCH], c->rq.body };
	uint64_t h = (uint64_t)c->verb;

	for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
		h = h * 0x9e3779b97f4a7c15u + fsm_hash(parts[i].p ? parts[i] : (struct str){ "", 0 });
	/* The hash is stored with the key, so this formula must not change. */
	return c->rq.if_none_match.p ? h ^ fsm_hash(c->rq.if_none_match) : h;
}

static bool read_key(struct http_call *c, struct svc_answer *a)
{
	const struct str key = c->fields[HTTP_FIELD_IDEMPOTENCY_KEY];

	c->rq.idem_key = (struct str){ "", 0 };
	if (!key.p)
		return true;
	if (!rule_idem_key(key))
		return http_call_bad_param(a, "Idempotency-Key",
		                           "Idempotency-Key must be 1 to 64 printable ASCII characters");
	c->rq.idem_key = key;
	c->rq.request_hash = hash_request(c);
	return true;
}

static bool fail_no_route(struct http_call *c, struct str path, struct svc_answer *a)
{
	char name[96];

	log_quote(name, sizeof(name), path.p, path.len < 64 ? path.len : 64);
	if (c->match.path_known) {
		char allow[64];

		svc_fail(a, 405, "method_not_allowed", NULL, "%s is not allowed on %s; allowed: %s",
		         c->verb == HTTP_VERB_OTHER ? "this method" : http_verb_names[c->verb], name,
		         http_allow_text(c->match.allowed, allow, sizeof(allow)));
		a->allowed = c->match.allowed;
		return false;
	}
	c->location = http_proxy_redirect(&c->thread->server->o.proxy, path, &c->arena);
	if (c->location && c->verb == HTTP_VERB_GET)
		a->status = 302;
	else
		svc_fail(a, 404, "no_such_path", NULL, "unknown path %s", name);
	return false;
}

static void cut_target(const struct http_call *c, struct str *path, struct str *query)
{
	const char *mark = c->target.len ? memchr(c->target.p, '?', c->target.len) : NULL;

	*path = (struct str){ c->target.p, mark ? (size_t)(mark - c->target.p) : c->target.len };
	*query = mark ? (struct str){ mark + 1, c->target.len - path->len - 1 } : (struct str){ "", 0 };
	if (path->len == 0)
		*path = STR_LIT("/");
}

/* Members pass the memory limit only as far as that adds little: with a request that is small or already counted, and
 * with one response at a time. */
static bool check_memory(const struct http_call *c, struct svc_answer *a)
{
	if (!c->overloaded)
		return true;
	const enum svc_rank rank = svc_rank_of(&c->rq);
	const bool is_small = c->rq.body.len <= HTTP_REQUEST_FREE;

	if (rank == SVC_RANK_URGENT && is_small)
		return true;
	if (c->rq.is_of_member && !c->has_unsent && (is_small || !c->forwarded))
		return true;
	svc_fail_write(a, 503, "overloaded", "none", 0,
	               "this node reached its memory limit for requests and responses; nothing was done, try again");
	return false;
}

/* Everything up to the service; false: `a` is the answer. */
static bool prepare(struct http_call *c, struct svc_answer *a)
{
	struct str path, query;

	cut_target(c, &path, &query);

	if (!c->match.route)
		return fail_no_route(c, path, a);
	c->rq.op = c->match.route->op;
	c->rq.grant = c->match.route->grant;
	c->rq.is_lua = c->match.route->flags & OP_LUA && is_lua_type(c->fields[HTTP_FIELD_CONTENT_TYPE]);
	if (!check_origin(c, a) || !check_content_type(c, a) || !check_fields(c, a) || !http_read_params(c, query, a))
		return false;
	svc_rank_identify(c->thread->svc, &c->rq);
	return check_memory(c, a) && read_key(c, a);
}

/* ---- running ---- */

static void on_answer(void *arg, struct svc_answer *a)
{
	struct http_call *c = arg;

	/* Leadership moved on while it waited, and nothing has happened: it may still go where the leader is now. */
	if (a->not_leader && !c->forwarded && http_forward_may_wait(c)) {
		http_forward_again(c);
		return;
	}
	if (svc_has_code(a, "other_cluster"))
		svc_refusal_note_early(c->thread->svc, c->rq.op, c->rq.member_id, true, &c->rq, a);
	if (c->rq.op == SVC_METRICS && a->status == 200)
		http_stats_write(c->thread->server, &a->body);
	http_call_finish(c, a);
}

void http_call_run(struct http_call *c)
{
	svc_run(c->thread->svc, &c->rq, on_answer, c);
}

static void go_on(struct http_call *c)
{
	struct svc_answer a = { 0 };

	if (!prepare(c, &a)) {
		finish_here(c, &a);
		return;
	}
	if (c->match.route->flags & OP_PAGE) {
		http_page_answer(c, &a);
		svc_etag_check_read(&c->rq, &a);
		finish_here(c, &a);
		return;
	}
	/* A node that stopped knows no leader and waits for none: it says itself what is wrong. */
	const bool stopped =
	    c->match.route->flags & OP_WRITE && svc_node_status(c->thread->svc, NULL)->stopped[0] != '\0';

	const bool is_elsewhere = (c->match.route->flags & OP_WRITE || c->asks_leader) && !stopped &&
	                          !node_is_leader(c->thread->server->node);

	if (is_elsewhere && !c->forwarded) {
		http_forward_start(c);
		return;
	}
	if (is_elsewhere && c->match.route->flags & OP_LOCAL) { /* the service answers reads wherever it is */
		svc_fail_not_confirmed(&a, c->match.route->op, "the leader has changed");
		a.not_leader = true;
		finish_here(c, &a);
		return;
	}
	http_call_run(c);
}

/* The parameters of a request are not read unless its login succeeds. */
static bool names_cluster(const struct http_call *c)
{
	const struct str name = STR_LIT("cluster=");
	struct str path, query;

	cut_target(c, &path, &query);
	for (size_t at = 0; at + name.len < query.len; at++)
		if ((at == 0 || query.p[at - 1] == '&') && memcmp(query.p + at, name.p, name.len) == 0)
			return query.p[at + name.len] != '&';
	return false;
}

static void on_authenticated(void *arg, const struct svc_principal *p, struct svc_answer *a)
{
	struct http_call *c = arg;

	if (!p) {
		/* A backup lacks the newer logins, and their clients must go on to another server. */
		if (!svc_refuse_second_cluster(c->thread->svc, a) && c->match.route)
			svc_refusal_note_early(c->thread->svc, c->match.route->op,
			                       c->match.arg_count > 0 ? c->match.args[0] : STR_LIT(""),
			                       names_cluster(c), &c->rq, a);
		http_call_finish(c, a);
		return;
	}
	svc_session_keep(&c->session, c->fields[HTTP_FIELD_AUTHORIZATION], p);
	c->rq.principal = *p;
	c->is_logged_in = true;
	go_on(c);
}

/* What comes from another server was authenticated there, and is authorised here. */
static bool needs_login(const struct http_call *c)
{
	return c->thread->server->o.auth && !c->forwarded &&
	       !(c->match.route && c->match.route->grant == SVC_GRANT_NONE);
}

/* Texts of the last request point to bytes that are gone, and what it asked for is none of this one's business. */
static void forget_last(struct svc_request *rq)
{
	const size_t kept = offsetof(struct svc_request, op);

	memset((char *)rq + kept, 0, sizeof(*rq) - kept);
	rq->grant = SVC_GRANT_ANY;
	rq->partition = rq->version = -1;
	rq->limit = SVC_LIMIT_DEFAULT;
}

/* Some routes describe the server itself, so they work even if its state must not be served. */
static bool refuse_unserved_state(struct http_call *c)
{
	struct svc *s = c->thread->svc;
	struct svc_answer a = { 0 };

	if (!c->match.route || c->match.route->flags & (OP_UNJOINED | OP_NO_STORE | OP_PAGE))
		return false;
	/* A forwarded request is told that this server no longer leads, and then goes to the new leader. */
	if (!svc_refuse_second_cluster(s, &a) && (c->forwarded || !svc_refuse_removed(s, &a)))
		return false;
	finish_here(c, &a);
	return true;
}

void http_call_start(struct http_call *c)
{
	struct str path, query;

	c->started_ns = clock_mono_ns();
	memset(&c->fwd, 0, sizeof(c->fwd));
	c->param_count = 0;
	forget_last(&c->rq);
	c->rq.if_match = c->fields[HTTP_FIELD_IF_MATCH];
	c->rq.if_none_match = c->fields[HTTP_FIELD_IF_NONE_MATCH];
	c->rq.session = c->fields[HTTP_FIELD_SESSION];
	c->rq.learns_servers = str_is(c->fields[HTTP_FIELD_LEARNS], "true");
	cut_target(c, &path, &query);
	http_route_find(c->verb, path, &c->match);
	if (refuse_unserved_state(c))
		return;
	/* Before anything is said about the path: strangers learn nothing. */
	struct str login = c->fields[HTTP_FIELD_AUTHORIZATION];

	if (!needs_login(c)) {
		go_on(c);
	} else if (svc_session_is(c->thread->svc, &c->session, login)) {
		c->rq.principal = c->session.principal;
		c->is_logged_in = true;
		go_on(c);
	} else {
		svc_authenticate(c->thread->svc, login, c->rq.peer, on_authenticated, c);
	}
}
