/* The socket of a connection: reading, writing, buffers and closing. conn_request.c interprets the bytes. */
#include "http/conn.h"

#include <assert.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/mem.h"
#include "http/backup.h"
#include "http/watch/watch.h"
#include "net/addr.h"

#define READ_STEP (16u << 10) /* bytes asked for at once */
#define HANDSHAKES_MAX_S 0.1  /* in one turn, whose length may include a pause of the whole process */

/* ---- memory ---- */

/* Room for `want` more bytes, counted if it is more than every connection may have. False: all requests together hold
 * too much. */
static bool hold(struct http_conn *c, size_t want)
{
	size_t cap = c->in.cap > HTTP_REQUEST_FREE ? c->in.cap : HTTP_REQUEST_FREE;

	if (c->in.len + want <= HTTP_REQUEST_FREE)
		return true;
	while (cap - c->in.len < want)
		cap *= 2; /* as the buffer will grow */
	if (cap <= c->held)
		return true;
	if (!http_server_take_bytes(c->thread->server, cap - c->held) &&
	    !(http_conn_is_member_upload(c) && http_conn_reclaim_bytes(c->thread, cap - c->held)))
		return false;
	c->held = cap;
	return true;
}

/* A large request is done with: its memory goes, what came behind it stays. */
void http_conn_shrink(struct http_conn *c)
{
	struct buf rest = { 0 };

	if (c->held == 0)
		return;
	if (http_conn_unread(c) > 0) {
		http_thread_take_buf(c->thread, &rest);
		buf_put(&rest, c->in.data + c->in_off, http_conn_unread(c));
	}
	buf_fini(&c->in);
	c->in = rest;
	c->in_off = 0;
	http_server_give_bytes(c->thread->server, c->held);
	c->held = 0;
}

/* ---- closing ---- */

void http_conn_free(struct http_conn *c)
{
	struct http_thread *t = c->thread;

	assert(c->state == HTTP_CONN_CLOSED);
	*(c->prev ? &c->prev->next : &t->connections) = c->next;
	if (c->next)
		c->next->prev = c->prev;
	http_call_clear(&c->call);
	http_backup_end(c);
	http_server_give_bytes(t->server, c->held);
	buf_fini(&c->in);
	buf_fini(&c->out);
	explicit_bzero(&c->call.session, sizeof(c->call.session));
	mem_free(c);
}

void http_conn_bury(struct http_conn *c)
{
	if (c->in_dead)
		return;
	c->in_dead = true;
	c->dead_next = c->thread->dead;
	c->thread->dead = c;
}

/* Time in the queue is not the client's fault, and so brings it no closer to an eviction. */
static void dequeue_handshake(struct http_conn *c)
{
	if (!c->queued_ms)
		return;
	LIST_REMOVE(c, handshake_link);
	c->since_ms += clock_mono_ms() - MAX(c->queued_ms, c->since_ms);
	c->queued_ms = 0;
}

void http_conn_close(struct http_conn *c)
{
	struct http_thread *t = c->thread;
	bool busy = c->state == HTTP_CONN_BUSY || c->backup_asked;

	if (c->state == HTTP_CONN_CLOSED)
		return;
	dequeue_handshake(c);
	http_conn_deadline_clear(c);
	ev_io_stop(t->loop, &c->io);
	net_stream_close(&c->stream);
	t->unsent -= c->is_stream ? 0 : http_conn_unsent(c);
	c->out_sent = c->out.len;
	c->state = HTTP_CONN_CLOSED;
	http_watch_free(c->watch);
	c->watch = NULL;
	http_holders_remove(c);
	if (!busy)
		http_backup_end(c);
	t->connection_count--;
	atomic_store_explicit(&t->stats.connections, t->connection_count, memory_order_relaxed);
	/* A busy one is freed when its call has finished: the service still reads the request, or the backup. */
	if (!busy)
		http_conn_bury(c);
}

/* ---- writing ---- */

/* False: the connection broke and is closed. */
static bool flush(struct http_conn *c)
{
	struct http_thread *t = c->thread;

	while (http_conn_unsent(c) > 0) {
		ssize_t n = net_stream_send(&c->stream, c->out.data + c->out_sent, http_conn_unsent(c));

		if (n == 0)
			return true;
		if (n < 0) {
			http_conn_close(c);
			return false;
		}
		c->out_sent += (size_t)n;
		c->sent += (uint64_t)n;
		t->unsent -= c->is_stream ? 0 : (size_t)n;
		prom_count(&t->stats.bytes_out, (uint64_t)n);
	}
	c->out_sent = 0;
	buf_clear(&c->out);
	if (c->out.cap > 0)
		http_thread_give_buf(t, &c->out);
	return true;
}

static void watch(struct http_conn *c, int want)
{
	if (want == (ev_is_active(&c->io) ? c->io.events & (EV_READ | EV_WRITE) : 0))
		return;
	ev_io_stop(c->thread->loop, &c->io);
	ev_io_set(&c->io, c->stream.fd, want);
	if (want)
		ev_io_start(c->thread->loop, &c->io);
}

static void list_resume(struct http_conn *c)
{
	if (c->in_resume)
		return;
	c->in_resume = true;
	c->resume_next = c->thread->resume;
	c->thread->resume = c;
}

/* A busy connection is not read from, but most send nothing then: its watcher stays until it fires (see on_io), which
 * saves two system calls in every write. */
static void set_events(struct http_conn *c)
{
	bool watched = ev_is_active(&c->io) && c->io.events & EV_READ;
	bool reads =
	    !c->peer_done && http_conn_unsent(c) <= HTTP_UNSENT_HIGH && (c->state != HTTP_CONN_BUSY || watched);

	if (c->state == HTTP_CONN_LINGER || c->state == HTTP_CONN_STREAM)
		reads = !c->peer_done;
	watch(c, net_stream_waits(&c->stream, reads, http_conn_unsent(c) > 0));
	if (reads && c->state != HTTP_CONN_BUSY && net_stream_has_more(&c->stream))
		list_resume(c);
}

/* After anything happened: write, then wait for what comes next. */
void http_conn_settle(struct http_conn *c)
{
	if (c->state == HTTP_CONN_CLOSED || !flush(c))
		return;
	if (c->watch && http_conn_unsent(c) == 0)
		http_watch_note_drained(c->watch);
	if (c->state == HTTP_CONN_STREAM && c->backup && http_conn_unsent(c) == 0)
		(void)http_backup_fill(c);
	if (c->state == HTTP_CONN_CLOSED)
		return;
	if (c->state == HTTP_CONN_LINGER && http_conn_unsent(c) == 0 && !c->shut) {
		/* Closing with unread bytes would reset the connection, and the client might never see the answer. */
		c->shut = true;
		if (c->peer_done || !net_stream_shutdown(&c->stream)) {
			http_conn_close(c);
			return;
		}
	}
	if (c->state == HTTP_CONN_IDLE || c->state == HTTP_CONN_LINGER)
		http_conn_shrink(c);
	if (http_conn_unread(c) == 0 && c->state == HTTP_CONN_IDLE) {
		c->in_off = 0;
		buf_clear(&c->in);
		if (c->in.cap > 0)
			http_thread_give_buf(c->thread, &c->in);
	}
	if (c->state == HTTP_CONN_IDLE && http_conn_unread(c) > 0 && http_conn_unsent(c) == 0)
		list_resume(c);
	http_conn_deadline_update(c);
	set_events(c);
}

/* ---- reading ---- */

/* Bytes before the current request are of no more use. */
static void compact(struct http_conn *c)
{
	if (c->in_off > 0) {
		buf_consume(&c->in, c->in_off);
		c->in_off = 0;
	}
}

/* Of a body what the buffer has room for, and when it is full not more than has come: who only announces much is not
 * given it, and what a request holds does not depend on the pieces it comes in. */
static size_t read_size(const struct http_conn *c)
{
	uint64_t whole = c->scan.end + c->scan.length;
	size_t have = http_conn_unread(c);
	size_t room = c->in.cap - c->in.len;
	size_t grow = have > READ_STEP ? have : READ_STEP;
	size_t most = room >= READ_STEP ? room : grow;

	/* A heartbeat that arrives in pieces must not need the memory that bulk requests may have used up. */
	if ((c->state == HTTP_CONN_BODY && !c->scan.chunked ? whole : have) <= HTTP_REQUEST_FREE / 2 &&
	    have <= HTTP_REQUEST_FREE / 2)
		return HTTP_REQUEST_FREE - have;
	if (c->state != HTTP_CONN_BODY || c->scan.chunked || whole - have < READ_STEP)
		return READ_STEP;
	return whole - have < most ? (size_t)(whole - have) : most;
}

/* The client ended its side. What it is owed and has not taken yet it may still take. */
static void on_eof(struct http_conn *c)
{
	c->peer_done = true;
	if (http_conn_unsent(c) == 0 || c->state == HTTP_CONN_STREAM) {
		http_conn_close(c);
		return;
	}
	http_conn_linger(c);
	http_conn_settle(c);
}

static void discard_some(struct http_conn *c)
{
	uint8_t sink[4096];
	ssize_t n = net_stream_recv(&c->stream, sink, sizeof(sink));

	if (n == -ENODATA)
		on_eof(c);
	else if (n < 0)
		http_conn_close(c);
}

/* errnum: why, 0 = there is nothing for now. */
static void read_nothing(struct http_conn *c, int errnum)
{
	if (errnum == EPROTO && net_stream_fall_back(&c->stream)) {
		http_conn_refuse(c,
		                 &(struct http_refusal){ 400, "bad_request", "this port requires TLS; use https://" });
		http_conn_settle(c);
		return;
	}
	if (errnum == ENODATA) {
		on_eof(c);
		return;
	}
	if (errnum == EPROTO) {
		prom_count(&c->thread->stats.refused, 1);
		http_thread_log_refused(c->thread, c->call.rq.peer, 0, net_stream_why(&c->stream));
	}
	if (errnum)
		http_conn_close(c);
	else
		http_conn_settle(c);
}

static void read_some(struct http_conn *c)
{
	ssize_t n;

	c->has_sent = true;
	if (c->in.cap == 0)
		http_thread_take_buf(c->thread, &c->in);
	compact(c);
	size_t want = read_size(c);

	if (!hold(c, want)) {
		http_conn_refuse_overloaded(c);
		return;
	}
	uint8_t *to = buf_reserve(&c->in, want);

	n = net_stream_recv(&c->stream, to, want);
	if (n <= 0) {
		read_nothing(c, (int)-n);
		return;
	}
	buf_advance(&c->in, (size_t)n);
	prom_count(&c->thread->stats.bytes_in, (uint64_t)n);
	http_conn_advance(c);
}

static void queue_handshake(struct http_conn *c)
{
	c->has_sent = true;
	if (!c->queued_ms) {
		c->queued_ms = clock_mono_ms();
		LIST_INSERT_HEAD(&c->thread->handshakes, c, handshake_link);
	}
	watch(c, 0);
	http_conn_deadline_update(c);
}

static bool has_client_left(const struct http_conn *c)
{
	struct pollfd socket = { .fd = c->stream.fd, .events = POLLRDHUP };

	return poll(&socket, 1, 0) > 0;
}

void http_conn_start_handshakes(struct http_thread *t)
{
	if (LIST_EMPTY(&t->handshakes))
		return;
	const ev_tstamp now = ev_time();
	const ev_tstamp end = now + MIN(now - ev_now(t->loop), HANDSHAKES_MAX_S);

	do {
		struct http_conn *c = LIST_FIRST(&t->handshakes);

		dequeue_handshake(c);
		if (has_client_left(c))
			http_conn_close(c);
		else
			read_some(c);
	} while (!LIST_EMPTY(&t->handshakes) && ev_time() < end);
}

static void on_ready(struct http_conn *c, int revents)
{
	if (revents & EV_READ && (c->state == HTTP_CONN_LINGER || c->state == HTTP_CONN_STREAM)) {
		discard_some(c);
		http_conn_settle(c);
	} else if (revents & EV_READ && net_stream_awaits_hello(&c->stream)) {
		queue_handshake(c);
	} else if (revents & EV_READ && c->state != HTTP_CONN_BUSY) {
		read_some(c);
	} else {
		if (revents & EV_READ)
			watch(c, http_conn_unsent(c) > 0 ? EV_WRITE : 0);
		http_conn_settle(c);
	}
}

static void on_io(struct ev_loop *loop, ev_io *w, int revents)
{
	struct http_conn *c = w->data;

	(void)loop;
	on_ready(c, net_stream_ready(&c->stream, revents));
}

void http_conn_go_on(struct http_conn *c)
{
	if (c->state == HTTP_CONN_CLOSED || c->state == HTTP_CONN_BUSY)
		return;
	if (c->state == HTTP_CONN_IDLE && http_conn_unread(c) > 0)
		http_conn_advance(c);
	else if (!c->peer_done && net_stream_has_more(&c->stream))
		on_ready(c, EV_READ);
}

/* ---- beginning and ending ---- */

void http_conn_new(struct http_thread *t, struct net_stream stream)
{
	struct http_conn *c = mem_zalloc(sizeof(*c));
	char peer[NET_ADDR_MAX + 1];
	int on = 1;

	/* Answers are whole writes: waiting to fill a segment only delays them. A socket that refuses this still works.
	 */
	(void)setsockopt(stream.fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
	net_peer_text(stream.fd, peer);
	c->thread = t;
	c->stream = stream;
	c->first = true;
	c->call.thread = t;
	c->call.finish = http_conn_respond;
	if (!t->server->o.auth) {
		c->call.rq.principal = (struct svc_principal){ .anonymous = true, .root = true };
		snprintf(c->call.rq.principal.name, sizeof(c->call.rq.principal.name), "anonymous");
	}
	snprintf(c->call.rq.peer, sizeof(c->call.rq.peer), "%.*s", (int)sizeof(c->call.rq.peer) - 1, peer);
	snprintf(c->call.rq.origin, sizeof(c->call.rq.origin), "%s", t->server->o.node_id);
	c->call.is_loopback = net_peer_is_loopback(stream.fd);
	c->call.rq.in_clear = c->in_clear = !stream.tls && !t->server->o.hop_encrypted && !c->call.is_loopback;
	if (http_proxy_is_trusted(&t->server->o.proxy, peer))
		memcpy(c->proxy, c->call.rq.peer, sizeof(c->proxy));
	ev_io_init(&c->io, on_io, stream.fd, EV_READ);
	c->io.data = c;
	c->next = t->connections;
	if (c->next)
		c->next->prev = c;
	t->connections = c;
	t->connection_count++;
	atomic_store_explicit(&t->stats.connections, t->connection_count, memory_order_relaxed);
	prom_count(&t->stats.accepted, 1);
	http_holders_assign(c);
	http_conn_settle(c);
	http_conn_count_backlog_time(c);
}

void http_conn_evict(struct http_conn *c)
{
	prom_count(&c->thread->stats.evicted, 1);
	http_conn_close(c);
}

void http_conn_expire(struct http_conn *c)
{
	if (c->deadline == HTTP_DEADLINE_SILENT || c->deadline == HTTP_DEADLINE_REQUEST ||
	    c->deadline == HTTP_DEADLINE_WRITE)
		prom_count(&c->thread->stats.timed_out, 1);
	if (c->deadline == HTTP_DEADLINE_REQUEST && c->state != HTTP_CONN_IDLE) {
		http_conn_refuse(c, &(struct http_refusal){ 408, "timeout", "the request did not arrive in time" });
		http_conn_settle(c);
		return;
	}
	http_conn_close(c);
}

void http_conn_stop(struct http_conn *c)
{
	c->closing = true;
	if (c->state == HTTP_CONN_STREAM && c->watch)
		http_watch_end(c->watch, HTTP_WATCH_END_NOT_READY);
	if (c->state != HTTP_CONN_IDLE)
		return;
	dequeue_handshake(c);
	http_conn_linger(c);
	http_conn_settle(c);
}
