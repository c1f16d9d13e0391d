/* Which connection gives way when the connections, or the memory for requests, run out. A member's goes last. */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "http/conn.h"
#include "service/rank.h"

/* How long a connection must have waited before it gives way. A good client's request takes milliseconds to arrive, and
 * between two requests of one conversation it is silent for not much longer. */
#define EVICT_REQUEST_MS 1000
#define EVICT_IDLE_MS 250
#define EVICT_WRITE_MS 2000
#define EVICT_INDEX_WAIT_MS 250 /* A healthy follower applies an entry within milliseconds of the leader. */

/* ---- connections ---- */

static struct http_conn *oldest(const struct http_thread *t, enum http_deadline kind, uint64_t min_ms, uint64_t now_ms)
{
	struct http_conn *c = t->deadlines[kind].first;

	return c && c->state != HTTP_CONN_BUSY && now_ms - c->since_ms >= min_ms ? c : NULL;
}

static struct http_conn *find_unused(const struct http_thread *t, uint64_t now_ms)
{
	struct http_conn *c = oldest(t, HTTP_DEADLINE_LINGER, 0, now_ms);

	if (!c)
		c = oldest(t, HTTP_DEADLINE_SILENT, EVICT_IDLE_MS, now_ms);
	if (!c)
		c = oldest(t, HTTP_DEADLINE_REQUEST, EVICT_REQUEST_MS, now_ms);
	if (!c)
		c = oldest(t, HTTP_DEADLINE_IDLE, EVICT_IDLE_MS, now_ms);
	return c ? c : oldest(t, HTTP_DEADLINE_WRITE, EVICT_WRITE_MS, now_ms);
}

struct http_conn *http_conn_victim(struct http_thread *t, uint64_t now_ms)
{
	const size_t max = t->server->connections_per_thread;
	const size_t silent = t->deadlines[HTTP_DEADLINE_SILENT].count + t->deadlines[HTTP_DEADLINE_IDLE].count +
	                      t->deadlines[HTTP_DEADLINE_REQUEST].count;
	struct http_conn *unused = find_unused(t, now_ms);

	/* Silent connections will soon be old enough. Without this wait, a client that opens them quickly would push
	 * out everything that is in use. */
	if (unused || silent > max / 32)
		return unused;
	/* Leaked watches leave an eighth of the connections, and the members of a large fleet need more than that. */
	const struct http_holder *top = http_holders_find_top_watcher(&t->holders);

	if (top && top->watch_count > max / 8)
		return http_watch_conn(top->watches.first);
	return oldest(t, HTTP_DEADLINE_MEMBER_IDLE, EVICT_IDLE_MS, now_ms);
}

void http_conn_end_index_waits(struct http_thread *t)
{
	svc_end_index_waits(t->svc, EVICT_INDEX_WAIT_MS);
}

void http_conn_count_backlog_time(struct http_conn *c)
{
	struct tcp_info info;
	socklen_t len = sizeof(info);
	int unread;

	if (ioctl(c->stream.fd, FIONREAD, &unread) != 0 || unread > 0)
		return;
	if (getsockopt(c->stream.fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 && info.tcpi_last_data_recv < c->since_ms)
		c->since_ms -= info.tcpi_last_data_recv;
}

/* ---- memory for requests ---- */

bool http_conn_is_member_upload(const struct http_conn *c)
{
	if (c->state != HTTP_CONN_BODY)
		return false;
	return svc_rank_is_session(c->thread->svc,
	                           http_span_str(c->in.data + c->in_off, c->scan.head.fields[HTTP_FIELD_SESSION]));
}

bool http_conn_reclaim_bytes(struct http_thread *t, size_t n)
{
	struct http_conn *next;

	for (struct http_conn *c = t->deadlines[HTTP_DEADLINE_REQUEST].first; c; c = next) {
		next = c->dl_next;
		if (c->held == 0 || c->advancing || http_conn_is_member_upload(c))
			continue;
		http_conn_refuse_overloaded(c);
		if (http_server_take_bytes(t->server, n))
			return true;
	}
	return false;
}
