/* Policies and brakes: the kind in the path, what a push says of itself. */
#include "http/call.h"

bool http_read_policy(struct http_call *c, struct svc_answer *a)
{
	struct str version = http_call_param(c, "version");
	uint64_t n = 0;

	c->rq.note = http_call_param(c, "note");
	c->rq.lib = http_call_param(c, "lib");
	if (version.p && (!u64_parse(version, &n) || n > INT64_MAX))
		return http_call_bad_param(a, "version", "version is a number; 0 is the file, or what is shipped");
	c->rq.version = version.p ? (int64_t)n : -1;
	return http_call_arg(c, 0, &c->rq.kind, a);
}

bool http_read_decisions(struct http_call *c, struct svc_answer *a)
{
	struct str since = http_call_param(c, "since"), partition = http_call_param(c, "partition");
	uint64_t n;

	c->rq.kind = http_call_param(c, "kind");
	c->rq.topic = http_call_param(c, "topic");
	c->rq.member = http_call_param(c, "member");
	if (since.p && !u64_parse(since, &c->rq.since))
		return http_call_bad_param(a, "since", "since is a log index, a number without sign");
	if (partition.p && (!u64_parse(partition, &n) || n > INT32_MAX || !c->rq.topic.p))
		return http_call_bad_param(a, "partition", "partition is a number, and goes with topic");
	if (partition.p)
		c->rq.partition = (int64_t)n;
	return http_call_paging(c, a);
}

bool http_read_decision(struct http_call *c, struct svc_answer *a)
{
	return http_call_arg(c, 0, &c->rq.id, a);
}
