#include "http/holders.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "http/conn.h"

void http_holders_init(struct http_holders *h)
{
	pthread_mutex_init(&h->lock, NULL);
}

void http_holders_fini(struct http_holders *h)
{
	pthread_mutex_destroy(&h->lock);
}

static struct http_holder **chain_of(struct http_holders *h, const char *name)
{
	return &h->slots[fsm_hash(str_of(name)) % HTTP_HOLDER_SLOTS];
}

/* Returns the link that points to the holder, or the end of its chain. */
static struct http_holder **find(struct http_holders *h, enum http_holder_kind kind, const char *name)
{
	struct http_holder **at = chain_of(h, name);

	while (*at && ((*at)->kind != kind || strcmp((*at)->name, name) != 0))
		at = &(*at)->next;
	return at;
}

static enum http_holder_kind identify(const struct http_call *call, char name[SVC_HOLDER_MAX])
{
	const struct svc_request *rq = &call->rq;
	const char *port = strrchr(rq->peer, ':');
	const int address_len = (int)(port ? (size_t)(port - rq->peer) : strlen(rq->peer));

	if (rq->watching_member.len > 0) {
		snprintf(name, SVC_HOLDER_MAX, "member " STR_FMT, STR_ARG(rq->watching_member));
		return HTTP_HOLDER_MEMBER;
	}
	if (rq->principal.name[0] && !rq->principal.anonymous)
		snprintf(name, SVC_HOLDER_MAX, "user %s", rq->principal.name);
	else
		snprintf(name, SVC_HOLDER_MAX, "address %.*s", address_len, rq->peer);
	return str_is(call->fields[HTTP_FIELD_CLIENT], "veena") ? HTTP_HOLDER_COMMAND : HTTP_HOLDER_APPLICATION;
}

void http_holders_assign(struct http_conn *c)
{
	struct http_holders *h = &c->thread->holders;
	char name[SVC_HOLDER_MAX];
	const enum http_holder_kind kind = identify(&c->call, name);

	http_holders_remove(c);
	pthread_mutex_lock(&h->lock);
	struct http_holder **at = find(h, kind, name);

	if (!*at) {
		*at = mem_zalloc(sizeof(**at));
		(*at)->kind = kind;
		memcpy((*at)->name, name, strlen(name) + 1);
	}
	c->holder = *at;
	c->holder->connections++;
	pthread_mutex_unlock(&h->lock);
}

void http_holders_remove(struct http_conn *c)
{
	struct http_holders *h = &c->thread->holders;
	struct http_holder *holder = c->holder;

	if (!holder)
		return;
	assert(!c->watch);
	c->holder = NULL;
	pthread_mutex_lock(&h->lock);
	if (--holder->connections == 0) {
		*find(h, holder->kind, holder->name) = holder->next;
		mem_free(holder);
	}
	pthread_mutex_unlock(&h->lock);
}

/* ---- watches ---- */

static size_t spare_watches(const struct http_holder *holder)
{
	if (holder->kind == HTTP_HOLDER_MEMBER && holder->watch_count > 0)
		return holder->watch_count - 1;
	return holder->watch_count;
}

struct http_holder *http_holders_find_top_watcher(struct http_holders *h)
{
	size_t most = 0;

	if (h->knows_top_watcher)
		return h->top_watcher;
	h->knows_top_watcher = true;
	h->top_watcher = NULL;
	for (size_t slot = 0; slot < HTTP_HOLDER_SLOTS; slot++) {
		for (struct http_holder *holder = h->slots[slot]; holder; holder = holder->next) {
			if (spare_watches(holder) > most) {
				most = spare_watches(holder);
				h->top_watcher = holder;
			}
		}
	}
	return h->top_watcher;
}

/* ---- the alarm ---- */

static void find_largest(struct http_holders *h, char name[SVC_HOLDER_MAX])
{
	size_t most = 0;

	name[0] = '\0';
	pthread_mutex_lock(&h->lock);
	for (size_t slot = 0; slot < HTTP_HOLDER_SLOTS; slot++) {
		for (const struct http_holder *holder = h->slots[slot]; holder; holder = holder->next) {
			if (holder->connections > most) {
				most = holder->connections;
				memcpy(name, holder->name, SVC_HOLDER_MAX);
			}
		}
	}
	pthread_mutex_unlock(&h->lock);
}

static size_t count_connections(const struct http_server *s, const char *name)
{
	size_t count = 0;

	for (size_t i = 0; i < s->thread_count; i++) {
		struct http_holders *h = &s->threads[i]->holders;

		pthread_mutex_lock(&h->lock);
		for (const struct http_holder *holder = *chain_of(h, name); holder; holder = holder->next) {
			if (strcmp(holder->name, name) == 0)
				count += holder->connections;
		}
		pthread_mutex_unlock(&h->lock);
	}
	return count;
}

/* Each thread has its own share of the slots, and one can run out before the others. The alarm begins at three
 * quarters of a share, and watches are refused from seven eighths. */
bool http_holders_find_shortage(const void *server, struct svc_shortage *out)
{
	const struct http_server *s = server;
	const size_t share = s->connections_per_thread;
	bool is_short = false;

	*out = (struct svc_shortage){ .limit = share * s->thread_count };
	for (size_t i = 0; i < s->thread_count; i++) {
		const size_t open = atomic_load_explicit(&s->threads[i]->stats.connections, memory_order_relaxed);

		out->open += open;
		is_short |= open >= share - share / 4;
	}
	for (size_t i = 0; is_short && i < s->thread_count; i++) {
		char name[SVC_HOLDER_MAX];

		find_largest(&s->threads[i]->holders, name);
		const size_t held = count_connections(s, name);

		if (held > out->held) {
			out->held = held;
			memcpy(out->holder, name, sizeof(name));
		}
	}
	return out->held > 0;
}
