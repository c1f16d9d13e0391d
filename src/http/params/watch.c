/* Watches: the query of /v1/watch. */
#include "service/watch.h"
#include "http/call.h"

static bool read_domain(struct http_call *c, struct str word, struct svc_answer *a)
{
	for (unsigned d = 0; d < FSM_DOMAIN_COUNT; d++) {
		if (SVC_WATCH_DOMAINS & 1u << d && str_is(word, fsm_domain_word((enum fsm_domain)d))) {
			c->rq.domains |= 1u << d;
			return true;
		}
	}
	return http_call_bad_param(a, "domains",
	                           "domains must be a comma-separated list of: topics, schemas, assignments, members, "
	                           "servers, remotes, policies, control, settings, users");
}

static bool read_domains(struct http_call *c, struct svc_answer *a)
{
	struct str rest = http_call_param(c, "domains");

	while (rest.p) {
		const char *comma = rest.len ? memchr(rest.p, ',', rest.len) : NULL;
		const struct str word = { rest.p, comma ? (size_t)(comma - rest.p) : rest.len };

		if (!read_domain(c, word, a))
			return false;
		rest = comma ? (struct str){ comma + 1, rest.len - word.len - 1 } : (struct str){ NULL, 0 };
	}
	return true;
}

/* A browser that lost its stream asks for the same URL again and says in a header where it was. */
static bool read_since(struct http_call *c, struct svc_answer *a)
{
	struct str since = http_call_param(c, "since");

	if (since.p && c->rq.initial)
		return http_call_bad_param(a, "since", "since and initial cannot be used together");
	if (c->fields[HTTP_FIELD_LAST_EVENT_ID].len > 0) {
		since = c->fields[HTTP_FIELD_LAST_EVENT_ID];
		c->rq.initial = false;
	}
	if (since.p && !u64_parse(since, &c->rq.since))
		return http_call_bad_param(a, "since", "since must be a log index (a non-negative integer)");
	c->rq.has_since = since.p != NULL;
	c->rq.min_index = c->rq.has_since ? c->rq.since : 0;
	return true;
}

/* A topic is sent along with its assignments, so the watch must include all of that member's. */
static bool check_topics_of(const struct svc_request *rq, struct svc_answer *a)
{
	if (rq->topics_of.len == 0)
		return true;
	if (rq->domains && !(rq->domains & 1u << FSM_DOMAIN_ASSIGNMENTS))
		return http_call_bad_param(a, "topics_of", "topics_of needs the domain assignments");
	if (rq->prefix.len || (rq->member.len && !str_eq(rq->member, rq->topics_of)))
		return http_call_bad_param(a, "topics_of",
		                           "topics_of cannot be used with prefix or with another member");
	return true;
}

bool http_read_watch(struct http_call *c, struct svc_answer *a)
{
	return read_domains(c, a) && read_since(c, a) && check_topics_of(&c->rq, a);
}
