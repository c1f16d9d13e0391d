/* The stream of one topic's routes. A change only marks the stream. The table is read when the client can take it, with
 * the client's current permissions, so a slow client skips versions and never builds up a backlog. */
#include "http/watch/watch_internal.h"

#include <string.h>

#include "service/reads.h"

void watch_routes_begin(struct http_watch *w)
{
	const struct str topic = w->conn->call.rq.topic; /* The topic exists, so its name fits. */

	w->is_routes = true;
	w->filter.domains = 1u << FSM_DOMAIN_TOPICS | 1u << FSM_DOMAIN_ASSIGNMENTS | 1u << FSM_DOMAIN_MEMBERS;
	w->filter.prefix_len = (uint16_t)topic.len;
	memcpy(w->filter.prefix, topic.p, topic.len);
}

void watch_routes_mark(struct http_watch *w, raft_index index)
{
	if (index > w->routes_index)
		w->routes_index = index;
	watch_link(&watch_room(w)->reading, w, LINK_READING);
}

static void put_table(struct http_watch *w, const struct svc_answer *a)
{
	struct buf *line = &watch_room(w)->line;
	const struct str table = a->status == 200 ? watch_text(&a->body) : STR_LIT("");
	const uint64_t hash = fsm_hash(table);

	if (hash == w->routes_hash)
		return;
	w->routes_hash = hash;
	buf_clear(line);
	buf_printf(line, "{\"op\":\"%s\",\"index\":%llu", table.len ? "put" : "delete", (unsigned long long)a->index);
	if (table.len) {
		buf_puts(line, ",\"record\":");
		buf_put(line, table.p, table.len - 1); /* without its newline */
	}
	w->line_open = false;
	watch_put_line(w, watch_text(line), a->index, false);
}

enum http_watch_end watch_routes_send(struct http_watch *w)
{
	const struct svc_request rq = { .op = SVC_TOPIC_ROUTES,
		                        .grant = SVC_GRANT_READ,
		                        .principal = w->conn->call.rq.principal,
		                        .topic = { w->filter.prefix, w->filter.prefix_len } };
	enum http_watch_end end = HTTP_WATCH_ENDS;
	struct svc_answer a = { 0 };

	svc_read_answer(w->conn->thread->svc, &rq, &a);
	if (a.status != 200 && a.status != 404) {
		end = a.status < 500 ? HTTP_WATCH_END_FORBIDDEN : HTTP_WATCH_END_NOT_READY;
	} else if (a.index < w->routes_index) {
		watch_room(w)->fresh = true; /* A change is announced a moment before it can be read. */
	} else {
		watch_unlink(&watch_room(w)->reading, w, LINK_READING);
		put_table(w, &a);
	}
	buf_fini(&a.body);
	return end;
}
