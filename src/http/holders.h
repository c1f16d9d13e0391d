/* Which client holds a thread's connections and watches.
 *
 * A holder is a user, or an address before a login and without logins. A member's watch belongs to that member, and an
 * operator's commands are counted apart from the applications that share their user or address. When the watch slots
 * run out, the holder with the most gives one up, so a client that leaks watches takes them only from itself.
 * Thread: the connection's HTTP thread, unless a function says otherwise.
 */
#ifndef HTTP_HOLDERS_H
#define HTTP_HOLDERS_H

#include <pthread.h>

#include "http/watch/watch.h"
#include "service/service.h"

struct http_conn;
struct http_server;

#define HTTP_HOLDER_SLOTS 1024

enum http_holder_kind { HTTP_HOLDER_APPLICATION, HTTP_HOLDER_COMMAND, HTTP_HOLDER_MEMBER };

struct http_holder {
	struct http_holder *next; /* in its hash chain */
	enum http_holder_kind kind;
	char name[SVC_HOLDER_MAX]; /* such as "user app" or "address 10.0.0.7" */
	size_t connections;
	size_t watch_count;
	struct http_watch_list watches; /* the oldest first */
};

struct http_holders {
	/* The owning thread locks to change the chains or `connections`, and other threads lock to read them. */
	pthread_mutex_t lock;
	struct http_holder *slots[HTTP_HOLDER_SLOTS];
	/* The result of http_holders_find_top_watcher, until a watch begins or ends. */
	struct http_holder *top_watcher;
	bool knows_top_watcher;
};

void http_holders_init(struct http_holders *h);
void http_holders_fini(struct http_holders *h); /* no connection is left */

/* Counts the connection for the client of its current request, or for its address if it has sent none. */
void http_holders_assign(struct http_conn *c);
void http_holders_remove(struct http_conn *c);

/* The holder with the most watches that it could give up, or NULL. A member never gives up its only watch. */
struct http_holder *http_holders_find_top_watcher(struct http_holders *h);

/* True if the server is running out of connections or watch slots; `out` then names the holder of the most. `server`
 * is a struct http_server. Any thread. */
bool http_holders_find_shortage(const void *server, struct svc_shortage *out);

#endif /* HTTP_HOLDERS_H */
