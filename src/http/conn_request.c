/* The requests of a connection: frame each one, start its call, and queue its response. */
#include <assert.h>
#include <strings.h>

#include "base/mem.h"
#include "http/backup.h"
#include "http/conn.h"
#include "service/auth/header.h"
#include "service/status/status.h"

static uint8_t *request_bytes(const struct http_conn *c)
{
	return c->in.data + c->in_off;
}

/* ---- responses ---- */

/* The check is not free, so only a client that names itself gets it. */
static bool is_stale_read(const struct http_call *call, const struct svc_answer *a)
{
	if (!call->fields[HTTP_FIELD_CLIENT].p)
		return false;
	const bool is_confirmed = (a->status == 200 || a->status == 404) && (call->asks_leader || call->rq.strong);

	return !is_confirmed && !svc_is_current(call->thread->svc);
}

/* A stale server does not know a new token or password, so its refusal of a login shows that, on a write too. */
static bool has_leader_headers(const struct http_call *call, const struct svc_answer *a)
{
	if (call->verb == HTTP_VERB_GET)
		return call->rq.grant != SVC_GRANT_NONE;
	return a->status == 401 && is_stale_read(call, a);
}

static void put_answer(struct http_conn *c, const struct svc_answer *a, bool is_head, bool shows_leader, bool is_stream)
{
	struct http_thread *t = c->thread;
	struct str token;
	struct http_answer_style style = {
		.is_head = is_head,
		.is_stream = is_stream,
		.close = c->closing,
		.http10 = c->scan.minor == 0,
		.is_page = a->status == 200 && c->call.match.route && c->call.match.route->flags & OP_PAGE,
		.is_private = c->call.match.route && c->call.match.route->flags & OP_PRIVATE,
		.has_token = (a->status == 401 || a->status == 403) &&
		             auth_parse_bearer(c->call.fields[HTTP_FIELD_AUTHORIZATION], &token),
		.shows_leader = shows_leader,
		.hides_names = t->server->o.auth && !c->call.is_logged_in,
		.location = c->call.location,
	};
	const struct node_status *st;
	uint64_t version;
	size_t before;

	if (c->out.cap == 0)
		http_thread_take_buf(t, &c->out);
	before = c->out.len;
	style.applied = a->index ? a->index : svc_applied_index(t->svc);
	if (shows_leader) {
		style.contact_ms = node_contact_age_ms(t->server->node);
		style.is_stale = is_stale_read(&c->call, a);
	}
	st = svc_node_status(t->svc, &version);
	http_fixed_refresh(&t->fixed, st, version);
	http_answer_put(&c->out, &t->fixed, a, &style);
	c->written += c->out.len - before;
	t->unsent += c->out.len - before;
}

void http_conn_linger(struct http_conn *c)
{
	c->closing = true;
	c->state = HTTP_CONN_LINGER;
	c->in_off = 0;
	buf_clear(&c->in);
}

/* The last answer of this connection; the request it is for was not taken. */
static void end_with(struct http_conn *c, const struct svc_answer *a)
{
	c->closing = true;
	put_answer(c, a, c->state != HTTP_CONN_IDLE && c->scan.head.is_head, false, false);
	http_stats_answer(&c->thread->stats, NULL, a->status, 0);
	http_conn_linger(c);
}

/* Reject the request and close the connection, because the start of the next request is unknown. */
void http_conn_refuse(struct http_conn *c, const struct http_refusal *why)
{
	struct http_thread *t = c->thread;
	struct svc_answer a = { 0 };

	svc_fail(&a, why->status, why->code, NULL, "%s", why->text);
	end_with(c, &a);
	prom_count(&t->stats.refused, 1);
	http_thread_log_refused(t, c->call.rq.peer, why->status, why->text);
	buf_fini(&a.body);
}

/* It cannot be taken now. Nothing of it has been looked at, so nothing happened, and the rest is not waited for. */
void http_conn_refuse_overloaded(struct http_conn *c)
{
	struct svc_answer a = { 0 };

	svc_fail_write(&a, 503, "overloaded", "none", 0,
	               "this node reached its memory limit for requests; nothing was done, try again");
	end_with(c, &a);
	buf_fini(&a.body);
	http_conn_settle(c);
}

/* The answer's head, and from then on more as it comes. What the connection holds of a request goes. */
static void begin_stream(struct http_conn *c, struct svc_answer *a)
{
	if (!a->backup)
		a->content_type = http_watch_content_type(c);
	c->closing = true;
	put_answer(c, a, false, true, !a->backup);
	c->thread->unsent -= http_conn_unsent(c);
	c->state = HTTP_CONN_STREAM;
	c->is_stream = true;
	if (a->backup)
		http_backup_begin(c, a);
	else
		http_watch_begin(c);
	http_call_clear(&c->call);
	c->in_off = 0;
	buf_clear(&c->in);
	http_conn_shrink(c);
	http_thread_give_buf(c->thread, &c->in);
	if (!c->advancing)
		http_conn_settle(c);
}

void http_conn_wrote(struct http_conn *c, size_t n)
{
	c->written += n;
}

void http_conn_push(struct http_conn *c)
{
	if (c->state == HTTP_CONN_STREAM)
		http_conn_settle(c);
}

void http_conn_end_stream(struct http_conn *c)
{
	assert(c->state == HTTP_CONN_STREAM);
	http_watch_free(c->watch);
	c->watch = NULL;
	http_backup_end(c);
	http_conn_linger(c);
	http_conn_settle(c);
}

/* A client behind a load balancer reaches another server only through a new connection. An overloaded server keeps its
 * connections, because the handshakes would add to its load. */
static bool must_send_elsewhere(struct http_conn *c, const struct svc_answer *a)
{
	char why[300];

	return a->status == 503 && !svc_has_code(a, "overloaded") && !svc_is_ready(c->thread->svc, why, sizeof(why));
}

static bool has_next_request(const struct http_conn *c)
{
	return http_conn_unread(c) > c->scan.end + c->body_len;
}

/* A proxy may carry the requests of many clients, but a watch has the connection to itself from then on. */
static void note_client(struct http_conn *c, bool begins_watch)
{
	const struct svc_request *rq = &c->call.rq;

	c->is_of_member |= rq->is_of_member;
	if (begins_watch || (!c->knows_client && rq->grant != SVC_GRANT_NONE && rq->principal.name[0])) {
		http_holders_assign(c);
		c->knows_client = true;
	}
}

void http_conn_respond(struct http_call *call, struct svc_answer *a)
{
	struct http_conn *c = CONTAINER_OF(call, struct http_conn, call);

	if (c->state == HTTP_CONN_CLOSED) {
		http_conn_bury(c);
		return;
	}
	assert(c->state == HTTP_CONN_BUSY);
	const bool begins_watch = http_watch_is_begun(c, a);

	note_client(c, begins_watch);
	/* Clients that never pause are never evicted as idle. They take turns instead, because a member may be among
	 * those that wait for a connection. */
	const bool gives_way = c->thread->has_waiting_client && !c->is_of_member && !has_next_request(c);

	if (!http_scan_keeps_alive(&c->scan) || c->thread->stopping || gives_way || must_send_elsewhere(c, a))
		c->closing = true;
	if ((begins_watch && http_watch_make_room(c, a)) ||
	    (a->backup && !call->is_head && http_backup_has_room(c->thread, a))) {
		begin_stream(c, a);
		return;
	}
	put_answer(c, a, call->is_head, has_leader_headers(call, a), false);
	http_call_clear(call);
	c->in_off += c->scan.end + c->body_len;
	if (c->closing)
		http_conn_linger(c);
	else
		c->state = HTTP_CONN_IDLE;
	if (!c->advancing)
		http_conn_advance(c);
}

/* ---- requests ---- */

/* A proxy may send the requests of many clients over one connection. */
static void read_proxy_fields(struct http_conn *c)
{
	struct http_call *call = &c->call;
	const struct str clients = http_scan_field(&c->scan, request_bytes(c), "x-forwarded-for", &call->arena);
	const struct str proto = http_scan_field(&c->scan, request_bytes(c), "x-forwarded-proto", &call->arena);

	memcpy(call->rq.peer, c->proxy, sizeof(c->proxy));
	http_proxy_find_client(&c->thread->server->o.proxy, clients, call->rq.peer);
	call->rq.in_clear = c->in_clear || (proto.p && (proto.len < 5 || strncasecmp(proto.p, "https", 5) != 0));
}

/* HAProxy checks health with OPTIONS, by default on "/". */
static void map_health_check(struct http_call *call)
{
	if (str_is(call->target, "/") || str_is(call->target, "*") || call->target.len == 0)
		call->target = STR_LIT("/readyz");
	if (str_is(call->target, "/readyz") || str_is(call->target, "/healthz"))
		call->verb = HTTP_VERB_GET;
}

static void run(struct http_conn *c)
{
	const uint8_t *bytes = request_bytes(c);
	struct http_call *call = &c->call;

	call->verb = c->scan.head.verb;
	call->is_head = c->scan.head.is_head;
	call->overloaded = c->thread->unsent > HTTP_UNSENT_TOTAL;
	call->has_unsent = http_conn_unsent(c) > 0;
	call->target = http_span_str(bytes, c->scan.head.target);
	for (size_t i = 0; i < HTTP_FIELD_END; i++)
		call->fields[i] = http_span_str(bytes, c->scan.head.fields[i]);
	if (c->scan.head.has_repeats)
		http_scan_join_repeats(&c->scan, bytes, &call->arena, call->fields);
	if (c->proxy[0])
		read_proxy_fields(c);
	if (c->thread->server->o.proxy.prefix)
		call->target = http_proxy_strip_prefix(&c->thread->server->o.proxy, call->target);
	if (c->scan.head.is_options)
		map_health_check(call);
	call->rq.body = (struct str){ (const char *)bytes + c->scan.end, c->body_len };
	c->state = HTTP_CONN_BUSY;
	http_call_start(call);
}

static void begin_request(struct http_conn *c)
{
	c->state = HTTP_CONN_HEAD;
	c->first = false;
	c->fresh = true;
	c->scan = (struct http_scan){ 0 };
	c->chunk = (struct http_chunk){ 0 };
	c->body_len = 0;
	c->body_done = false;
}

/* The head is whole. False: refused. */
static bool begin_body(struct http_conn *c)
{
	static const char go_on[] = "HTTP/1.1 100 Continue\r\n\r\n";
	bool wants_body = c->scan.chunked || c->scan.length > 0;

	if (c->scan.length > HTTP_BODY_MAX) {
		http_conn_refuse(c, &(struct http_refusal){ 413, "too_large", "the body is longer than 1 MiB" });
		return false;
	}
	c->state = HTTP_CONN_BODY;
	/* RFC 9110, 10.1.1: not when the body has begun to come already. */
	if (c->scan.expects_continue && wants_body && c->scan.minor > 0 && http_conn_unread(c) == c->scan.end) {
		if (c->out.cap == 0)
			http_thread_take_buf(c->thread, &c->out);
		buf_puts(&c->out, go_on);
		c->written += sizeof(go_on) - 1;
		c->thread->unsent += sizeof(go_on) - 1;
	}
	return true;
}

/* Decodes in place: the payload closes up behind the head, what follows the body closes up behind that. */
static bool take_chunks(struct http_conn *c)
{
	uint8_t *raw = request_bytes(c) + c->scan.end + c->body_len;
	size_t len = http_conn_unread(c) - c->scan.end - c->body_len;
	size_t used, put;
	enum http_chunk_result r = http_chunk_read(&c->chunk, raw, len, &used, raw, &put);

	if (r == HTTP_CHUNK_REFUSED) {
		http_conn_refuse(c, &c->chunk.refusal);
		return false;
	}
	c->body_done = r == HTTP_CHUNK_DONE;
	c->body_len += put;
	memmove(raw + put, raw + used, len - used);
	c->in.len -= used - put;
	return c->body_done;
}

/* True: the body is whole. */
static bool take_body(struct http_conn *c)
{
	if (c->scan.chunked)
		return c->body_done || take_chunks(c);
	if (http_conn_unread(c) - c->scan.end < c->scan.length)
		return false;
	c->body_len = (size_t)c->scan.length;
	c->body_done = true;
	return true;
}

/* One step forward; false: nothing more can be done now. */
static bool step(struct http_conn *c)
{
	switch (c->state) {
	case HTTP_CONN_IDLE:
		if (http_conn_unread(c) == 0 || http_conn_unsent(c) > HTTP_UNSENT_HIGH)
			return false;
		http_conn_shrink(c);
		begin_request(c);
		return true;
	case HTTP_CONN_HEAD:
		switch (http_scan_head(&c->scan, request_bytes(c), http_conn_unread(c))) {
		case HTTP_SCAN_MORE: return false;
		case HTTP_SCAN_REFUSED: http_conn_refuse(c, &c->scan.refusal); return false;
		case HTTP_SCAN_DONE: break;
		}
		return begin_body(c);
	case HTTP_CONN_BODY:
		if (!take_body(c))
			return false;
		run(c);
		return c->state == HTTP_CONN_IDLE;
	case HTTP_CONN_BUSY:
	case HTTP_CONN_STREAM:
	case HTTP_CONN_LINGER:
	case HTTP_CONN_CLOSED: break;
	}
	return false;
}

void http_conn_advance(struct http_conn *c)
{
	c->advancing = true;
	while (step(c))
		;
	c->advancing = false;
	http_conn_settle(c);
}
