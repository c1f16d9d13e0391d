/* What has to hold before a password for another cluster is taken, beyond what an admin says: where it may point, who
 * may have read it on the way, that every server asks its clients who they are, and how often. Narad's rules; the last
 * three are preconditions of the cluster, and refused with 412 and the members that lack them. */
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "service/remotes/remotes.h"
#include "service/write.h"

/* ---- where to ---- */

/* "*.example.com" is every name below it, and not the name itself. */
static bool fits_host(const char *pattern, struct str host)
{
	const bool below = pattern[0] == '*';
	const struct str want = str_of(pattern + below);

	if (below ? host.len <= want.len : host.len != want.len)
		return false;
	return strncasecmp(host.p + host.len - want.len, want.p, want.len) == 0;
}

static bool is_host_allowed(const struct svc_remote_rules *rules, struct str host)
{
	for (size_t i = 0; i < rules->host_count; i++) {
		if (fits_host(rules->hosts[i], host))
			return true;
	}
	return rules->host_count == 0;
}

static bool is_port_allowed(const struct svc_remote_rules *rules, uint16_t port)
{
	uint64_t one;

	for (size_t i = 0; i < rules->port_count; i++) {
		if (u64_parse(str_of(rules->ports[i]), &one) && one == port)
			return true;
	}
	return rules->port_count == 0 && port == 443;
}

bool svc_remote_check_url(const struct svc *s, struct str url, struct svc_answer *a)
{
	const struct svc_remote_rules *rules = &s->shared->remote_rules;
	struct remote_url u;

	if (!remote_url_parse(url, &u))
		return svc_bad_field(a, "url", "url: not an https URL");
	if (!is_port_allowed(rules, u.at.port))
		return svc_bad_field(a, "url", "url: the port is not in the leader's --remote-ports");
	if (!is_host_allowed(rules, u.at.host))
		return svc_bad_field(a, "url", "url: the host is not in the leader's --remote-hosts");
	return true;
}

/* ---- who may have read it ---- */

bool svc_remote_check_transport(const struct svc_request *rq, struct svc_answer *a)
{
	if (!rq->in_clear)
		return true;
	svc_fail_write(
	    a, 412, "in_clear", "none", 0,
	    "the password was sent over plain HTTP to %s and may be exposed; choose a new one and send it over HTTPS "
	    "(--tls-cert), over loopback, or through an encrypting proxy (--remote-hop-encrypted on)",
	    rq->origin);
	return false;
}

/* ---- who holds it then ---- */

enum svc_verdict svc_remote_check_members(struct svc_task *t, struct svc_answer *a)
{
	const struct node_status *st = svc_node_status(t->svc, NULL);
	struct json_writer w;
	struct buf names = { 0 };
	bool any = false;

	for (uint32_t i = 0; i < st->conf.count; i++) {
		if (svc_remote_member_state(st, i) == SVC_REMOTE_MEMBER_FIT)
			continue;
		buf_printf(&names, "%s%s", any ? ", " : "", st->conf.servers[i].name);
		any = true;
	}
	if (any) {
		svc_fail_write(
		    a, 412, "member_unfit", "none", 0,
		    "every server must be reachable and run with --auth on before a password is stored; check %s",
		    buf_cstr(&names));
		svc_fail_open(a, &w);
		json_key(&w, "members");
		json_begin_array(&w);
		for (uint32_t i = 0; i < st->conf.count; i++) {
			if (svc_remote_member_state(st, i) != SVC_REMOTE_MEMBER_FIT)
				json_put_cstr(&w, st->conf.servers[i].name);
		}
		json_end_array(&w);
		svc_fail_close(a, &w);
	}
	buf_fini(&names);
	return any ? SVC_VERDICT_FAILED : SVC_VERDICT_OK;
}

enum svc_remote_member svc_remote_member_state(const struct node_status *st, uint32_t at)
{
	const struct node_server_view *v = &st->servers[at];

	if (strcmp(st->conf.servers[at].name, st->id) == 0)
		return SVC_REMOTE_MEMBER_FIT; /* or nobody were here to ask */
	if (!v->heard || !v->answers)
		return SVC_REMOTE_MEMBER_SILENT;
	return v->auth ? SVC_REMOTE_MEMBER_FIT : SVC_REMOTE_MEMBER_OPEN;
}

/* ---- how often ---- */

#define PACE_MS 60000

/* Writes of the last minute that came through one server: a ring each, the oldest is the next to be overwritten. */
struct pace {
	char origin[RAFT_NAME_MAX + 1];
	uint64_t remotes[SVC_REMOTE_WRITES_MAX], children[SVC_REMOTE_CHILD_WRITES_MAX]; /* monotonic ms; 0 = none */
	size_t next_remote, next_child;
};

struct remote_limiter {
	pthread_mutex_t lock;
	struct pace rows[RAFT_SERVERS_MAX];
	size_t next; /* to be given to a server that has none */
};

struct remote_limiter *svc_remote_limiter_new(void)
{
	struct remote_limiter *p = mem_zalloc(sizeof(*p));

	pthread_mutex_init(&p->lock, NULL);
	return p;
}

void svc_remote_limiter_free(struct remote_limiter *p)
{
	if (!p)
		return;
	pthread_mutex_destroy(&p->lock);
	mem_free(p);
}

static struct pace *row_of(struct remote_limiter *p, const char *origin)
{
	for (size_t i = 0; i < RAFT_SERVERS_MAX; i++) {
		if (strcmp(p->rows[i].origin, origin) == 0)
			return &p->rows[i];
	}
	struct pace *row = &p->rows[p->next++ % RAFT_SERVERS_MAX];

	*row = (struct pace){ 0 };
	snprintf(row->origin, sizeof(row->origin), "%s", origin);
	return row;
}

/* 0: it may, and counts; else how long it has to wait. */
static uint64_t take(uint64_t *ring, size_t size, size_t *next, uint64_t now)
{
	uint64_t *oldest = &ring[*next % size];

	if (*oldest != 0 && now < *oldest + PACE_MS)
		return *oldest + PACE_MS - now;
	*oldest = now;
	(*next)++;
	return 0;
}

enum svc_verdict svc_remote_rate_limit(struct svc_task *t, bool is_child, bool *counted, struct svc_answer *a)
{
	struct remote_limiter *p = t->svc->shared->remote_limiter;

	if (*counted || t->rq.dry_run)
		return SVC_VERDICT_OK;
	*counted = true;
	pthread_mutex_lock(&p->lock);
	struct pace *row = row_of(p, t->rq.origin);
	const uint64_t now = clock_mono_ms();
	const uint64_t wait_ms = is_child ? take(row->children, SVC_REMOTE_CHILD_WRITES_MAX, &row->next_child, now)
	                                  : take(row->remotes, SVC_REMOTE_WRITES_MAX, &row->next_remote, now);

	pthread_mutex_unlock(&p->lock);
	if (wait_ms == 0)
		return SVC_VERDICT_OK;
	svc_fail_write(a, 429, "throttled", "none", 0, "each server accepts %d such writes a minute; try again later",
	               is_child ? SVC_REMOTE_CHILD_WRITES_MAX : SVC_REMOTE_WRITES_MAX);
	a->retry_after_s = (uint32_t)((wait_ms + 999) / 1000);
	return SVC_VERDICT_FAILED;
}
