/* Time limits of connections. */
#include "base/clock.h"
#include "http/conn.h"

void http_conn_deadline_clear(struct http_conn *c)
{
	struct http_list *l = &c->thread->deadlines[c->deadline];

	if (c->deadline == HTTP_DEADLINE_NONE)
		return;
	*(c->dl_prev ? &c->dl_prev->dl_next : &l->first) = c->dl_next;
	*(c->dl_next ? &c->dl_next->dl_prev : &l->last) = c->dl_prev;
	c->dl_prev = c->dl_next = NULL;
	l->count--;
	c->deadline = HTTP_DEADLINE_NONE;
}

static void deadline_set(struct http_conn *c, enum http_deadline kind)
{
	const struct http_options *o = &c->thread->server->o;
	const uint32_t lengths[HTTP_DEADLINE_END] = {
		[HTTP_DEADLINE_IDLE] = o->idle_ms,      [HTTP_DEADLINE_MEMBER_IDLE] = o->idle_ms,
		[HTTP_DEADLINE_SILENT] = o->request_ms, [HTTP_DEADLINE_REQUEST] = o->request_ms,
		[HTTP_DEADLINE_WRITE] = o->write_ms,    [HTTP_DEADLINE_LINGER] = HTTP_LINGER_MS,
	};
	struct http_list *l = &c->thread->deadlines[kind];

	http_conn_deadline_clear(c);
	if (kind == HTTP_DEADLINE_NONE)
		return;
	c->since_ms = clock_mono_ms();
	c->deadline_ms = c->since_ms + lengths[kind];
	c->deadline = kind;
	c->dl_prev = l->last;
	*(l->last ? &l->last->dl_next : &l->first) = c;
	l->last = c;
	l->count++;
}

static enum http_deadline deadline_kind(const struct http_conn *c)
{
	/* A watch's client may read slowly: what it is owed is bounded instead. */
	if (c->watch)
		return HTTP_DEADLINE_NONE;
	if (http_conn_unsent(c) > 0)
		return HTTP_DEADLINE_WRITE;
	switch (c->state) {
	case HTTP_CONN_IDLE:
		if (c->first)
			return c->has_sent ? HTTP_DEADLINE_REQUEST : HTTP_DEADLINE_SILENT;
		return c->is_of_member ? HTTP_DEADLINE_MEMBER_IDLE : HTTP_DEADLINE_IDLE;
	case HTTP_CONN_HEAD:
	case HTTP_CONN_BODY: return HTTP_DEADLINE_REQUEST;
	case HTTP_CONN_LINGER: return HTTP_DEADLINE_LINGER;
	case HTTP_CONN_BUSY:
	case HTTP_CONN_STREAM:
	case HTTP_CONN_CLOSED: break;
	}
	return HTTP_DEADLINE_NONE;
}

/* A running time goes on: only another kind, another request, or an answer wholly taken start it anew. */
void http_conn_deadline_update(struct http_conn *c)
{
	enum http_deadline kind = deadline_kind(c);
	const bool is_idle = kind == HTTP_DEADLINE_IDLE || kind == HTTP_DEADLINE_MEMBER_IDLE;
	bool anew = kind != c->deadline || is_idle || (kind == HTTP_DEADLINE_REQUEST && c->fresh) ||
	            (kind == HTTP_DEADLINE_WRITE && c->sent >= c->write_mark);

	if (!anew)
		return;
	if (kind == HTTP_DEADLINE_WRITE)
		c->write_mark = c->written;
	c->fresh = false;
	deadline_set(c, kind);
}
