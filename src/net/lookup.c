#include "net/lookup.h"

#include <netinet/in.h>
#include <pthread.h>

#include "base/clock.h"

#define NAMES_MAX 128 /* twice the links of a node */

struct name {
	struct net_addr addr;
	uint64_t used_ms;
	bool running;
	struct err failure;           /* of the last lookup; code 0: it succeeded */
	struct net_resolved found;    /* by the last lookup that succeeded */
	struct sockaddr_storage seen; /* the source of the peer's last connection */
	socklen_t seen_len;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* never held during a lookup */
static struct name names[NAMES_MAX];

/* Finds the name, or replaces the least recently used one. NULL: all lookups hang. */
static struct name *find_name(const struct net_addr *addr)
{
	struct name *oldest = NULL;
	for (struct name *n = names; n < names + NAMES_MAX; n++) {
		if (net_addr_equal(&n->addr, addr)) {
			n->used_ms = clock_mono_ms();
			return n;
		}
		if (!n->running && (!oldest || n->used_ms < oldest->used_ms))
			oldest = n;
	}
	if (oldest) {
		*oldest = (struct name){ .addr = *addr, .used_ms = clock_mono_ms() };
		err_set(&oldest->failure, ERR_NOTFOUND, "the host %s has not been resolved yet", addr->host);
	}
	return oldest;
}

static void *lookup_main(void *arg)
{
	struct name *n = arg;
	struct net_resolved found;
	struct err e = { 0 };
	const int rc = net_resolve(&n->addr, &found, &e);
	pthread_mutex_lock(&lock);
	if (rc == 0)
		n->found = found;
	n->failure = e;
	n->running = false;
	pthread_mutex_unlock(&lock);
	return NULL;
}

void net_lookup_start(const struct net_addr *addr)
{
	pthread_mutex_lock(&lock);
	struct name *n = find_name(addr);
	if (n && !n->running) {
		pthread_t thread;
		const int errnum = pthread_create(&thread, NULL, lookup_main, n);
		n->running = errnum == 0;
		if (errnum)
			err_set_errno(&n->failure, ERR_SYSTEM, errnum, "cannot look up the host %s", addr->host);
		else
			pthread_detach(thread);
	}
	pthread_mutex_unlock(&lock);
}

int net_lookup_result(const struct net_addr *addr, struct net_resolved *out, struct err *e)
{
	pthread_mutex_lock(&lock);
	const struct name *n = find_name(addr);
	*out = n ? n->found : (struct net_resolved){ 0 };
	if (!n || n->running)
		err_set(e, ERR_BUSY, "cannot look up the host %s: the resolver does not respond", addr->host);
	else
		*e = n->failure;
	if (e->code && n && n->seen_len && out->count < NET_RESOLVED_MAX) {
		out->items[out->count].addr = n->seen;
		out->items[out->count++].len = n->seen_len;
	}
	pthread_mutex_unlock(&lock);
	return e->code;
}

void net_lookup_note_peer(const char *advertised, int fd)
{
	union {
		struct sockaddr_storage storage;
		struct sockaddr any;
		struct sockaddr_in v4;
		struct sockaddr_in6 v6;
	} source = { 0 };
	socklen_t len = sizeof(source);
	struct net_addr addr;
	if (net_addr_parse(advertised, &addr, NULL) != 0 || net_addr_is_numeric(&addr) ||
	    getpeername(fd, &source.any, &len) != 0)
		return;
	if (source.any.sa_family == AF_INET)
		source.v4.sin_port = htons(addr.port);
	else if (source.any.sa_family == AF_INET6)
		source.v6.sin6_port = htons(addr.port);
	else
		return;
	pthread_mutex_lock(&lock);
	struct name *n = find_name(&addr);
	if (n) {
		n->seen = source.storage;
		n->seen_len = len;
	}
	pthread_mutex_unlock(&lock);
}
