#include "http/routes.h"

#include <stdio.h>
#include <string.h>

const char *const http_verb_names[HTTP_VERB_END] = { "GET", "POST", "PUT", "PATCH", "DELETE", "OTHER" };

/* A brace takes one segment that is not empty; everything else must be equal byte by byte. */
static bool matches(const char *pattern, struct str path, struct http_match *m)
{
	const char *p = path.p, *end = path.p + path.len;

	m->arg_count = 0;
	while (*pattern) {
		if (*pattern != '{') {
			if (p == end || *p++ != *pattern++)
				return false;
			continue;
		}
		const char *slash = memchr(p, '/', (size_t)(end - p));
		const struct str segment = { p, (size_t)((slash ? slash : end) - p) };

		if (segment.len == 0 || m->arg_count == HTTP_ARGS_MAX)
			return false;
		m->args[m->arg_count++] = segment;
		p += segment.len;
		pattern = strchr(pattern, '}') + 1;
	}
	return p == end;
}

void http_route_find(enum http_verb verb, struct str path, struct http_match *out)
{
	memset(out, 0, sizeof(*out));
	for (const struct svc_operation *op = svc_ops + 1; op < svc_ops + SVC_OP_END; op++) {
		if (!op->path || !matches(op->path, path, out))
			continue;
		out->path_known = true;
		out->allowed |= 1u << op->verb;
		if (op->verb == verb) {
			out->route = op;
			return;
		}
	}
	out->arg_count = 0;
}

const char *http_allow_text(unsigned allowed, char *out, size_t cap)
{
	size_t n = 0;

	out[0] = '\0';
	for (int v = 0; v < HTTP_VERB_OTHER; v++) {
		if (!(allowed & 1u << v))
			continue;
		int add = snprintf(out + n, cap - n, "%s%s%s", n ? ", " : "", http_verb_names[v],
		                   v == HTTP_VERB_GET ? ", HEAD" : "");

		n += (size_t)add < cap - n ? (size_t)add : cap - n - 1;
	}
	return out;
}
