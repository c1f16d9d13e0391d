#include "net/lookup.h"

#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"

#define NAMES_MAX 128 /* twice the links of a node */

struct name {
	struct net_addr addr;
	uint64_t used_ms;
	bool running;
	struct err failure;            /* of the last lookup; code 0: it succeeded */
	struct net_resolved found;     /* by the last lookup that succeeded */
	char source[NET_HOST_MAX + 1]; /* the IP address of the peer's last connection */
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
	pthread_mutex_unlock(&lock);
	return e->code;
}

static bool parse_name(const char *advertised, struct net_addr *out)
{
	return net_addr_parse(advertised, out, NULL) == 0 && !net_addr_is_numeric(out);
}

void net_lookup_set_source(const char *advertised, const char *host)
{
	struct net_addr addr, source = { 0 };
	snprintf(source.host, sizeof(source.host), "%s", host);
	if (!parse_name(advertised, &addr) || !net_addr_is_numeric(&source))
		return;
	pthread_mutex_lock(&lock);
	struct name *n = find_name(&addr);
	if (n)
		memcpy(n->source, source.host, sizeof(n->source));
	pthread_mutex_unlock(&lock);
}

void net_lookup_get_source(const char *advertised, char host[NET_HOST_MAX + 1])
{
	struct net_addr addr;
	host[0] = '\0';
	if (!parse_name(advertised, &addr))
		return;
	pthread_mutex_lock(&lock);
	const struct name *n = find_name(&addr);
	if (n)
		memcpy(host, n->source, sizeof(n->source));
	pthread_mutex_unlock(&lock);
}

void net_lookup_note_peer(const char *advertised, int fd)
{
	struct sockaddr_storage source;
	socklen_t len = sizeof(source);
	char host[NET_HOST_MAX + 1];
	if (getpeername(fd, (struct sockaddr *)&source, &len) == 0 &&
	    getnameinfo((struct sockaddr *)&source, len, host, sizeof(host), NULL, 0, NI_NUMERICHOST) == 0)
		net_lookup_set_source(advertised, host);
}
