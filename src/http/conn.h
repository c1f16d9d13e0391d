/* http/conn.h - one client connection: bytes to requests, answers to bytes.
 *
 *        first byte         head whole          body whole            answered
 *  IDLE -----------> HEAD -----------> BODY ---------------> BUSY ---------------> IDLE
 *                      \________________/  refused: answer, then LINGER, then closed
 *
 * A watch and a backup go from BUSY to STREAM, and from there to LINGER.
 *
 * Requests of one connection are answered in order; the next one is looked at when the one before is answered. What is
 * answered within one turn leaves in one write. No time limit is reset by one more byte.
 * Ownership: the thread's; a connection frees itself at the end of the turn in which it closed (a busy one: once its
 * call finished).   Thread: its http thread.
 */
#ifndef HTTP_CONN_H
#define HTTP_CONN_H

#include <ev.h>
#include <stdint.h>

#include "base/buf.h"
#include "http/call.h"
#include "http/chunk.h"
#include "http/scan.h"
#include "http/thread.h"
#include "net/stream.h"

enum http_conn_state {
	HTTP_CONN_IDLE,
	HTTP_CONN_HEAD,
	HTTP_CONN_BODY,
	HTTP_CONN_BUSY,
	HTTP_CONN_STREAM, /* answered; more goes on coming: see watch.h and backup.h */
	HTTP_CONN_LINGER,
	HTTP_CONN_CLOSED,
};

struct http_conn {
	struct http_thread *thread;
	struct net_stream stream;
	ev_io io;
	enum http_conn_state state;
	bool first;     /* no request was begun yet */
	bool has_sent;  /* the client has sent something */
	bool advancing; /* inside advance(): an answer only adds to `out` */
	bool closing;   /* no further request */
	bool shut;      /* our side was shut down */
	bool peer_done; /* the client's side was */
	bool in_resume, in_dead;
	bool is_stream; /* now or formerly; its unsent bytes have their own bound, and are not in the thread's total */
	bool is_of_member;          /* it has carried a member's request */
	bool knows_client;          /* `holder` comes from a request, and no longer from the socket */
	struct http_holder *holder; /* NULL once it is closed */
	bool in_clear;              /* this connection crosses a network unencrypted */
	char proxy[SVC_PEER_MAX];   /* the peer's address if it is a trusted proxy, otherwise empty */

	struct buf in; /* head, decoded body, and what came behind */
	size_t held;   /* bytes of `in` that are counted against the server's bound */
	size_t in_off; /* where the current request begins in `in` */
	struct buf out;
	size_t out_sent;                    /* of `out` */
	uint64_t written, sent, write_mark; /* bytes ever; the WRITE time ends when `sent` reaches the mark */

	struct http_scan scan;
	struct http_chunk chunk;
	size_t body_len; /* decoded bytes so far; they stand behind the head */
	bool body_done;

	enum http_deadline deadline;
	uint64_t deadline_ms;                /* monotonic */
	uint64_t since_ms;                   /* when this deadline was set */
	bool fresh;                          /* a new request began: its time starts anew */
	struct http_conn *dl_prev, *dl_next; /* in the thread's list of its deadline */
	struct http_conn *prev, *next;       /* all of the thread, until freed */
	struct http_conn *resume_next, *dead_next;
	LIST_ENTRY(http_conn) handshake_link;
	uint64_t queued_ms; /* since when it has been in the thread's `handshakes`; 0 if it is not */

	struct http_call call;
	struct http_watch *watch; /* STREAM: one of these two */
	struct svc_backup *backup;
	bool backup_asked; /* a piece is being read: not freed before it is there */
};

void http_conn_new(struct http_thread *t, struct net_stream stream); /* takes it */
void http_conn_evict(struct http_conn *c);
void http_conn_go_on(struct http_conn *c);  /* it stopped at a bound earlier */
void http_conn_expire(struct http_conn *c); /* its deadline has come */
void http_conn_stop(struct http_conn *c);   /* the thread stops: idle ones close, others after their answer */
void http_conn_close(struct http_conn *c);
void http_conn_free(struct http_conn *c); /* closed, and its call has finished or will never */

/* Responds to some of the TLS ClientHellos that wait. Call it once in each turn, after the open connections were
 * served.
 *
 * A handshake can cost as much as a hundred heartbeats, and a member whose heartbeat times out opens new connections.
 * In the order of arrival, a server that has fallen behind would therefore work only for clients that have given up,
 * and never recover. So the newest client goes first, one that has disconnected is skipped, and the handshakes get
 * about as much time as the rest of the turn has taken. */
void http_conn_start_handshakes(struct http_thread *t);

/* ---- conn_room.c ---- */

/* The connection that gives way to a new one, or NULL if none can yet. The first choice is one that is leaving, then
 * one that has sent nothing, one whose request is overdue, the longest idle one, and one that does not read its
 * response. Without those it is a watch of a client that has many, and last a member's idle connection. */
struct http_conn *http_conn_victim(struct http_thread *t, uint64_t now_ms);
/* A client that keeps sending a min_index from the future would hold every connection for seconds. Such reads get their
 * 503 early while another client waits for a connection, and that response closes theirs. Evicting them instead would
 * leave their tasks in the service, whose slots members need too. */
void http_conn_end_index_waits(struct http_thread *t);
/* A new connection's silence counts from when it entered the listen backlog. Otherwise silent connections would fill
 * the slots again and again, and a client after them in the backlog would wait for many such rounds. */
void http_conn_count_backlog_time(struct http_conn *c);
bool http_conn_is_member_upload(const struct http_conn *c); /* a body is arriving, and its head has a valid session */
/* Takes `n` bytes for a member's request, by refusing the unfinished requests of others. False: they hold too few. */
bool http_conn_reclaim_bytes(struct http_thread *t, size_t n);

/* ---- for watch.c and backup.c: what they add to `out` ---- */

void http_conn_wrote(struct http_conn *c, size_t n); /* so many more bytes stand there */
void http_conn_push(struct http_conn *c);            /* sends; may close */
void http_conn_end_stream(struct http_conn *c);      /* its last bytes stand there; sends; may close */
void http_conn_bury(struct http_conn *c);            /* closed while it was waited for: freed at the turn's end */

/* ---- between conn.c, conn_request.c and conn_time.c ---- */

void http_conn_settle(struct http_conn *c);
void http_conn_shrink(struct http_conn *c);
void http_conn_advance(struct http_conn *c); /* run the requests that have arrived, then settle */
void http_conn_linger(struct http_conn *c);  /* discard further input, and close once the output is sent */
void http_conn_refuse(struct http_conn *c, const struct http_refusal *why);
void http_conn_refuse_overloaded(struct http_conn *c);
void http_conn_respond(struct http_call *call, struct svc_answer *a);

static inline size_t http_conn_unread(const struct http_conn *c)
{
	return c->in.len - c->in_off;
}

static inline size_t http_conn_unsent(const struct http_conn *c)
{
	return c->out.len - c->out_sent;
}
void http_conn_deadline_clear(struct http_conn *c);
void http_conn_deadline_update(struct http_conn *c); /* to what its state asks for; a running time goes on */

#endif /* HTTP_CONN_H */
