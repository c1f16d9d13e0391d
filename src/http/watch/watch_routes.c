/* The stream of one topic's routes. A change only marks the stream. The table is sent when the client can take it, with
 * the client's current permissions, so a slow client skips versions and never builds up a backlog. A thread renders
 * the table at most once per change, for all of the topic's streams. */
#include "http/watch/watch_internal.h"

#include <string.h>

#include "base/mem.h"
#include "fsm/topics/topics.h"
#include "service/reads.h"

struct http_routes_table {
	struct http_routes_table *next;
	size_t streams;
	raft_index index; /* at which `line` was rendered; 0: never */
	uint64_t hash;    /* of the table, without the index */
	struct buf line;
	size_t topic_len;
	char topic[];
};

static struct str topic_of(const struct http_watch *w)
{
	return (struct str){ w->filter.prefix, w->filter.prefix_len };
}

/* The link that points to the stream's table, or the end of its chain. */
static struct http_routes_table **find_table(const struct http_watch *w)
{
	struct http_routes_table **at = &watch_room(w)->routes[fsm_hash(topic_of(w)) % HTTP_WATCH_ROUTE_SLOTS];

	while (*at && !str_eq((struct str){ (*at)->topic, (*at)->topic_len }, topic_of(w)))
		at = &(*at)->next;
	return at;
}

void watch_routes_begin(struct http_watch *w)
{
	const struct str topic = w->conn->call.rq.topic; /* The topic exists, so its name fits. */

	w->is_routes = true;
	w->filter.domains = 1u << FSM_DOMAIN_TOPICS | 1u << FSM_DOMAIN_ASSIGNMENTS | 1u << FSM_DOMAIN_MEMBERS;
	w->filter.prefix_len = (uint16_t)topic.len;
	memcpy(w->filter.prefix, topic.p, topic.len);
	struct http_routes_table **at = find_table(w);

	if (!*at) {
		*at = mem_zalloc(sizeof(**at) + topic.len);
		(*at)->topic_len = topic.len;
		memcpy((*at)->topic, topic.p, topic.len);
	}
	w->routes = *at;
	w->routes->streams++;
}

void watch_routes_leave(struct http_watch *w)
{
	if (w->routes && --w->routes->streams == 0) {
		*find_table(w) = w->routes->next;
		buf_fini(&w->routes->line);
		mem_free(w->routes);
	}
	w->routes = NULL;
}

bool watch_routes_concern(const struct http_watch *w, const struct fsm_change *c)
{
	const struct str topic = topic_of(w);

	/* The key is TOPIC or TOPIC/PARTITION. */
	return c->domain == FSM_DOMAIN_MEMBERS ||
	       (str_starts(c->key, topic) && (c->key.len == topic.len || c->key.p[topic.len] == '/'));
}

void watch_routes_mark(struct http_watch *w, raft_index index)
{
	if (index > w->routes_index)
		w->routes_index = index;
	watch_link(&watch_room(w)->reading, w, LINK_READING);
}

static void keep_table(struct http_routes_table *t, const struct svc_answer *a)
{
	const struct str table = a->status == 200 ? watch_text(&a->body) : STR_LIT("");

	t->index = a->index;
	t->hash = fsm_hash(table);
	buf_clear(&t->line);
	buf_printf(&t->line, "{\"op\":\"%s\",\"index\":%llu", table.len ? "put" : "delete",
	           (unsigned long long)a->index);
	if (table.len) {
		buf_puts(&t->line, ",\"record\":");
		buf_put(&t->line, table.p, table.len - 1); /* without its newline */
	}
}

/* Read as the stream's client. SVC_TOPIC_ROUTES renders the table; SVC_TOPIC_ROUTES_WATCH only checks permissions. */
static enum http_watch_end read_as_client(struct http_watch *w, enum svc_op op)
{
	const struct svc_request rq = {
		.op = op, .grant = SVC_GRANT_READ, .principal = w->conn->call.rq.principal, .topic = topic_of(w)
	};
	enum http_watch_end end = HTTP_WATCH_ENDS;
	struct svc_answer a = { 0 };

	svc_read_answer(w->conn->thread->svc, &rq, &a);
	if (a.status != 200 && a.status != 404)
		end = a.status < 500 ? HTTP_WATCH_END_FORBIDDEN : HTTP_WATCH_END_NOT_READY;
	else if (op == SVC_TOPIC_ROUTES)
		keep_table(w->routes, &a);
	buf_fini(&a.body);
	return end;
}

enum http_watch_end watch_routes_send(struct http_watch *w)
{
	const struct http_routes_table *t = w->routes;
	const struct fsm *f = node_fsm(w->conn->thread->server->node);
	enum http_watch_end end = read_as_client(w, SVC_TOPIC_ROUTES_WATCH);

	/* The permission does not cover an earlier topic of this name, which may have had another owner. */
	if (end == HTTP_WATCH_ENDS && (t->index < w->routes_index || t->index < fsm_topic_version(f, topic_of(w))))
		end = read_as_client(w, SVC_TOPIC_ROUTES);
	if (end != HTTP_WATCH_ENDS)
		return end;
	if (t->index < w->routes_index) {
		watch_room(w)->fresh = true; /* A change is announced a moment before it can be read. */
		return end;
	}
	watch_unlink(&watch_room(w)->reading, w, LINK_READING);
	if (t->hash != w->routes_hash) {
		w->routes_hash = t->hash;
		w->line_open = false;
		watch_put_line(w, watch_text(&t->line), t->index, false);
	}
	return end;
}
