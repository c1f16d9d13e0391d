/* The stream of one topic's routes. A change only marks the stream. The table is sent when the client can take it, with
 * the client's current permissions, so a slow client skips versions and never builds up a backlog. A thread renders
 * a route at most once per change, for all of the topic's streams. */
#include "http/watch/watch_internal.h"

#include <string.h>

#include "base/mem.h"
#include "fsm/topics/topics.h"
#include "http/watch/route_table.h"
#include "service/partitions/routes.h"
#include "service/reads.h"

struct http_watched_topic {
	struct http_watched_topic *next;
	struct http_watch_list streams;
	raft_index changed_index; /* of the last change that concerned it */
	struct route_table table;
	size_t name_len;
	char name[];
};

static struct str topic_of(const struct http_watch *w)
{
	return (struct str){ w->filter.prefix, w->filter.prefix_len };
}

/* The link that points to the topic, or the end of its chain. */
static struct http_watched_topic **find_topic(struct http_watch_room *r, struct str name)
{
	struct http_watched_topic **at = &r->routes[fsm_hash(name) % HTTP_WATCH_ROUTE_SLOTS];

	while (*at && !str_eq((struct str){ (*at)->name, (*at)->name_len }, name))
		at = &(*at)->next;
	return at;
}

void watch_routes_begin(struct http_watch *w)
{
	const struct str name = w->conn->call.rq.topic; /* The topic exists, so its name fits. */
	struct http_watched_topic **at = find_topic(watch_room(w), name);

	w->is_routes = true;
	w->wants_patches = w->conn->call.rq.only_changes;
	w->filter.domains = 0; /* Changes reach the stream through its topic. */
	w->filter.prefix_len = (uint16_t)name.len;
	memcpy(w->filter.prefix, name.p, name.len);
	if (!*at) {
		*at = mem_zalloc(sizeof(**at) + name.len);
		(*at)->changed_index = watch_room(w)->index;
		/* The first read may predate changes that were offered before this table existed. */
		route_table_mark(&(*at)->table, ROUTE_TABLE_ALL, watch_room(w)->index);
		(*at)->name_len = name.len;
		memcpy((*at)->name, name.p, name.len);
	}
	w->routes = *at;
	watch_link(&w->routes->streams, w, LINK_ROUTES);
}

void watch_routes_leave(struct http_watch *w)
{
	struct http_watched_topic *topic = w->routes;

	if (!topic)
		return;
	w->routes = NULL;
	watch_unlink(&topic->streams, w, LINK_ROUTES);
	if (topic->streams.first)
		return;
	*find_topic(watch_room(w), topic_of(w)) = topic->next;
	route_table_fini(&topic->table);
	mem_free(topic);
}

void watch_routes_mark(struct http_watch *w, raft_index index)
{
	if (index > w->routes_index)
		w->routes_index = index;
	if (!w->waits_in)
		watch_wait_in(w, watch_reading_list(w));
}

static void mark_streams(struct http_watched_topic *topic, raft_index index)
{
	if (topic->changed_index == index)
		return;
	topic->changed_index = index;
	for (struct http_watch *w = topic->streams.first; w; w = w->links[LINK_ROUTES].next)
		watch_routes_mark(w, index);
}

static void offer_member(struct http_watch_room *r, const struct fsm_change *c)
{
	const uint64_t member_hash = fsm_hash(c->key);

	for (size_t slot = 0; slot < HTTP_WATCH_ROUTE_SLOTS; slot++) {
		for (struct http_watched_topic *topic = r->routes[slot]; topic; topic = topic->next) {
			if (route_table_mark_member(&topic->table, member_hash, c->index))
				mark_streams(topic, c->index);
		}
	}
}

/* The change's key is TOPIC or TOPIC/PARTITION. */
static void offer_topic(struct http_watch_room *r, const struct fsm_change *c)
{
	const struct str name = { c->key.p, strcspn(c->key.p, "/") };
	struct http_watched_topic *topic = *find_topic(r, name);
	uint64_t partition;

	if (!topic)
		return;
	if (name.len == c->key.len || !u64_parse(str_of(name.p + name.len + 1), &partition))
		partition = ROUTE_TABLE_ALL;
	route_table_mark(&topic->table, partition, c->index);
	mark_streams(topic, c->index);
}

void watch_routes_offer(struct http_watch_room *r, const struct fsm_change *c)
{
	if (c->domain == FSM_DOMAIN_MEMBERS)
		offer_member(r, c);
	else if (c->domain == FSM_DOMAIN_TOPICS || c->domain == FSM_DOMAIN_ASSIGNMENTS)
		offer_topic(r, c);
}

static enum http_watch_end check_permission(struct http_watch *w)
{
	const struct svc_request rq = { .op = SVC_TOPIC_ROUTES_WATCH,
		                        .grant = SVC_GRANT_READ,
		                        .principal = w->conn->call.rq.principal,
		                        .topic = topic_of(w) };
	struct svc_answer a = { 0 };

	svc_read_answer(w->conn->thread->svc, &rq, &a);
	buf_fini(&a.body);
	if (a.status == 200 || a.status == 404)
		return HTTP_WATCH_ENDS;
	return a.status < 500 ? HTTP_WATCH_END_FORBIDDEN : HTTP_WATCH_END_NOT_READY;
}

static int render_stale_routes(struct route_table *t, const struct svc_routes *routes, raft_index index,
                               struct buf *scratch)
{
	buf_clear(scratch);
	svc_routes_write_head(routes, &(struct json_writer){ .out = scratch });
	route_table_set_topic(t, watch_text(scratch), routes->topic.partition_count);
	for (uint32_t p = 0; p < t->count; p++) {
		if (!route_table_is_stale(t, p))
			continue;
		buf_clear(scratch);
		struct svc_route route;
		const int rc = svc_routes_write_route(routes, p, &(struct json_writer){ .out = scratch }, &route);

		if (rc != 0)
			return rc;
		route_table_set_route(t, p, watch_text(scratch),
		                      (struct route_members){ fsm_hash(route.leader), route.is_leader_accused });
		/* A late leader's first report ends its fault without a change that would mark the route. */
		if (!route.is_alive)
			route_table_mark(t, p, index + 1);
	}
	return 0;
}

/* Brings the table to the state in which check_permission has just run. */
static enum http_watch_end update_table(struct http_watch *w)
{
	struct svc *s = w->conn->thread->svc;
	struct route_table *t = &w->routes->table;
	const raft_index index = fsm_reader_index(&s->reader);
	struct svc_routes routes;
	const int rc = svc_routes_open(s, topic_of(w), &routes);

	if (index > watch_room(w)->index) /* The state has changes that have yet to mark their routes. */
		route_table_mark(t, ROUTE_TABLE_ALL, index);
	if (rc == ERR_NOTFOUND) {
		route_table_set_topic(t, STR_LIT(""), 0);
	} else if (rc != 0 || render_stale_routes(t, &routes, index, &watch_room(w)->line) != 0) {
		t->index = 0; /* No other stream may send a table that is half updated. */
		return HTTP_WATCH_END_NOT_READY;
	}
	t->index = index;
	return HTTP_WATCH_ENDS;
}

enum http_watch_end watch_routes_send(struct http_watch *w)
{
	const struct route_table *t = &w->routes->table;
	const struct fsm *f = node_fsm(w->conn->thread->server->node);
	enum http_watch_end end = check_permission(w);

	/* The permission does not cover an earlier topic of this name, which may have had another owner. */
	if (end == HTTP_WATCH_ENDS && (t->index < w->routes_index || t->index < fsm_topic_version(f, topic_of(w))))
		end = update_table(w);
	if (end != HTTP_WATCH_ENDS)
		return end;
	if (t->index < w->routes_index) {
		watch_room(w)->fresh = true; /* A change is announced a moment before it can be read. */
		return end;
	}
	watch_wait_in(w, NULL);
	if (t->revision != w->routes_revision) {
		struct buf *line = &watch_room(w)->line;

		buf_clear(line);
		route_table_write_line(t, w->wants_patches ? w->routes_revision : 0, line);
		w->routes_revision = t->revision;
		w->line_open = false;
		watch_put_line(w, watch_text(line), t->index, false);
	}
	return end;
}
