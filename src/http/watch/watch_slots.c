/* Share a thread's watch slots, and the kernel's buffers, between members and other clients. */
#include "http/watch/watch_internal.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#define FEW_WATCHES 16 /* of one holder on one thread */
#define SOCKET_UNSENT (128 << 10)

struct http_conn *http_watch_conn(const struct http_watch *w)
{
	return w->conn;
}

/* A member always gets a slot from another holder. Any other client does if it would still hold no more than that one,
 * so two clients never take a slot back and forth. */
static bool may_displace(const struct http_holder *newcomer, const struct http_holder *top)
{
	return newcomer->kind == HTTP_HOLDER_MEMBER || newcomer->watch_count + 1 < top->watch_count;
}

/* `veena dump` shares its holder with the `veena watch` commands that the same operator has left running, and takes a
 * slot from them. The displaced command resumes without asking for the initial state, so it cannot take one back. */
static bool may_displace_own(const struct http_conn *c)
{
	return c->holder->kind == HTTP_HOLDER_COMMAND && c->call.rq.initial && c->holder->watch_count > FEW_WATCHES;
}

/* A client that does not read would not see the last line, and would keep its connection for longer. */
static void displace(struct http_watch *w)
{
	struct http_conn *c = w->conn;

	http_watch_end(w, w->lacks_topic ? HTTP_WATCH_END_COMPACTED : HTTP_WATCH_END_OVERLOADED);
	if (http_conn_unsent(c) > 0)
		http_conn_close(c);
}

/* Watches leave an eighth of the connections to other requests. */
bool http_watch_make_room(struct http_conn *c, struct svc_answer *a)
{
	struct http_thread *t = c->thread;
	const size_t max = t->server->connections_per_thread;

	if (t->watch.count < max - max / 8)
		return true;
	const struct http_holder *top = http_holders_find_top_watcher(&t->holders);

	if (top && may_displace(c->holder, top)) {
		displace(top->watches.first); /* If the client leaks watches, its oldest is no longer in use. */
		return true;
	}
	if (may_displace_own(c)) {
		displace(c->holder->watches.first);
		return true;
	}
	svc_fail(a, 503, "overloaded", NULL, "too many watchers on this node; try another node");
	return false;
}

void watch_slot_take(struct http_watch *w)
{
	struct http_holder *holder = w->conn->holder;

	watch_link(&holder->watches, w, LINK_HOLDER);
	holder->watch_count++;
	w->conn->thread->holders.knows_top_watcher = false;
	/* Without logins, an application can watch in a member's name. Its many watches must not share that tier. */
	if (holder->watch_count > FEW_WATCHES)
		w->tier = HTTP_WATCH_OF_MANY;
	else if (holder->kind == HTTP_HOLDER_MEMBER)
		w->tier = HTTP_WATCH_OF_MEMBER;
	else
		w->tier = HTTP_WATCH_OF_FEW;
}

void watch_slot_free(struct http_watch *w)
{
	struct http_holder *holder = w->conn->holder;

	watch_unlink(&holder->watches, w, LINK_HOLDER);
	holder->watch_count--;
	w->conn->thread->holders.knows_top_watcher = false;
}

/* The kernel would take megabytes from each stalled stream. Copying them costs this thread's time, and thousands of
 * such buffers use up the TCP memory of the whole machine. Bytes in flight do not count, so a reader is not slowed. */
void watch_limit_socket(struct http_watch *w)
{
	const int bytes = SOCKET_UNSENT;

	if (w->has_socket_limit || w->tier != HTTP_WATCH_OF_MANY)
		return;
	w->has_socket_limit = true;
	(void)setsockopt(w->conn->stream.fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof(bytes));
}
