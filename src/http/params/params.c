/* Validate the path and query parameters that the operation table lists, and store them in the request. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/log.h"
#include "http/call.h"

struct str http_call_param(const struct http_call *c, const char *key)
{
	for (size_t i = 0; i < c->param_count; i++) {
		if (str_is(c->params[i].key, key))
			return c->params[i].value;
	}
	return (struct str){ NULL, 0 };
}

bool http_call_bad_param(struct svc_answer *a, const char *key, const char *fmt, ...)
{
	char text[256];
	va_list args;

	va_start(args, fmt);
	vsnprintf(text, sizeof(text), fmt, args);
	va_end(args);
	svc_fail(a, 400, "bad_parameter", key, "%s", text);
	return false;
}

/* Text from outside inside a message: what is not printable is escaped, what is long is cut. */
static const char *shown(char *out, size_t cap, struct str s)
{
	return log_quote(out, cap, s.p, s.len < 64 ? s.len : 64);
}

static bool accepts(const struct http_match *m, struct str key)
{
	for (size_t i = 0; m->route->params[i]; i++) {
		if (i >= m->arg_count && str_is(key, m->route->params[i]->name))
			return true;
	}
	return m->route->flags & OP_LOCAL && str_in_words(key, "min_index consistency max_age_ms");
}

static bool fail_query(struct svc_answer *a, enum http_query_fault fault, struct str bad)
{
	char name[96];

	shown(name, sizeof(name), bad);
	switch (fault) {
	case HTTP_QUERY_NAMELESS: return http_call_bad_param(a, name, "a query parameter has a value and no name");
	case HTTP_QUERY_TWICE: return http_call_bad_param(a, name, "the query parameter '%s' is given twice", name);
	case HTTP_QUERY_TOO_MANY:
		return http_call_bad_param(a, name, "the query has more than %d parameters, starting at '%s'",
		                           HTTP_PARAMS_MAX, name);
	case HTTP_QUERY_ENCODING:
	case HTTP_QUERY_FINE: break;
	}
	return http_call_bad_param(a, name, "the query parameter '%s' is not percent-encoded UTF-8", name);
}

static bool check_params(struct http_call *c, struct str query, struct svc_answer *a)
{
	struct str bad = { "", 0 };
	char name[96];

	enum http_query_fault fault = http_query_parse(query, &c->arena, c->params, &c->param_count, &bad);

	if (fault != HTTP_QUERY_FINE)
		return fail_query(a, fault, bad);
	for (size_t i = 0; i < c->param_count; i++) {
		if (!accepts(&c->match, c->params[i].key)) {
			shown(name, sizeof(name), c->params[i].key);
			return http_call_bad_param(a, name, "this path does not accept the query parameter '%s'", name);
		}
	}
	return true;
}

static bool read_freshness(struct http_call *c, struct svc_answer *a)
{
	struct str index = http_call_param(c, "min_index");
	struct str consistency = http_call_param(c, "consistency");
	struct str age = http_call_param(c, "max_age_ms");

	if (index.p && !u64_parse(index, &c->rq.min_index))
		return http_call_bad_param(a, "min_index", "min_index must be a non-negative integer");
	const bool at_leader = consistency.p && str_is(consistency, "leader");

	if (consistency.p && !at_leader && !str_is(consistency, "strong") && !str_is(consistency, "local"))
		return http_call_bad_param(a, "consistency", "consistency must be strong, leader or local");
	if (age.p && !u64_parse(age, &c->rq.max_age_ms))
		return http_call_bad_param(a, "max_age_ms", "max_age_ms must be a non-negative integer");
	c->asks_leader |= at_leader;
	c->rq.strong = consistency.p && str_is(consistency, "strong");
	c->rq.has_max_age = age.p != NULL;
	return true;
}

static void store(struct http_call *c, size_t offset, const void *value, size_t size)
{
	if (offset)
		memcpy((char *)&c->rq + offset, value, size);
}

static bool read_value(struct http_call *c, const struct svc_param *p, struct str v, struct svc_answer *a)
{
	const char *eq;
	uint64_t n;

	switch (p->type) {
	case SVC_PARAM_TEXT:
		if ((p->max && v.len > p->max) || (p->values && !str_in_words(v, p->values)) ||
		    (p->valid && !p->valid(v)))
			break;
		store(c, p->offset, &v, sizeof(v));
		return true;
	case SVC_PARAM_NUMBER:
		if (!p->offset)
			return true;
		if (!u64_parse(v, &n) || n < p->min || (p->max && n > p->max && !p->clamp) ||
		    (p->needs && !http_call_param(c, p->needs).p))
			break;
		n = p->clamp && n > p->max ? p->max : n;
		store(c, p->offset, &n, sizeof(n));
		store(c, p->second, &(bool){ true }, sizeof(bool));
		return true;
	case SVC_PARAM_FLAG:
		if (!str_is(v, "true") && !str_is(v, "false") && !(p->bare && v.len == 0))
			return http_call_bad_param(a, p->name, "%s must be true or false", p->name);
		const bool flag = str_is(v, "false") == p->negate;
		store(c, p->offset, &flag, sizeof(flag));
		return true;
	case SVC_PARAM_PAIR:
		eq = v.len ? memchr(v.p, '=', v.len) : NULL;
		if (!eq || eq == v.p)
			return http_call_bad_param(a, p->name, "%s must be KEY=VALUE", p->name);
		store(c, p->offset, &(struct str){ v.p, (size_t)(eq - v.p) }, sizeof(v));
		store(c, p->second, &(struct str){ eq + 1, (size_t)(v.p + v.len - eq - 1) }, sizeof(v));
		return true;
	}
	return http_call_bad_param(a, p->name, "%s", p->error ? p->error : "invalid value");
}

bool http_read_params(struct http_call *c, struct str query, struct svc_answer *a)
{
	const struct svc_operation *op = c->match.route;

	c->asks_leader = op->flags & OP_LEADER;
	if (query.len > 0 && (!check_params(c, query, a) || !read_freshness(c, a)))
		return false;
	for (size_t i = 0; op->params[i]; i++) {
		struct str v;

		if (i >= c->match.arg_count) {
			v = http_call_param(c, op->params[i]->name);
		} else if (!http_decode(c->match.args[i], false, &c->arena, &v)) {
			svc_fail(a, 400, "bad_request", NULL, "a segment of the path is not percent-encoded UTF-8");
			return false;
		}
		if (v.p && !read_value(c, op->params[i], v, a))
			return false;
	}
	return op->op != SVC_WATCH || http_read_watch(c, a);
}
