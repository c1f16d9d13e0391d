/* Match a request against the routes of the operation table, service/ops.def.
 *
 * Direct and forwarded requests go through the same table. A path segment in braces matches one segment, decoded.
 * HEAD is answered where GET is. A path without the method is 405 with Allow; no path at all is 404 no_such_path; a
 * query parameter that the route does not name is 400 bad_parameter.
 * Thread: any; the table is constant.
 */
#ifndef HTTP_ROUTES_H
#define HTTP_ROUTES_H

#include <stddef.h>

#include "base/bytes.h"
#include "service/service.h"

extern const char *const http_verb_names[HTTP_VERB_END];

#define HTTP_ARGS_MAX 3 /* braces in one path */

struct http_match {
	const struct svc_operation *route; /* NULL: see `path_known` */
	bool path_known;                   /* the path exists with other methods */
	unsigned allowed;                  /* bit per enum http_verb that the path takes */
	struct str args[HTTP_ARGS_MAX];    /* still percent-encoded, borrowed from the path */
	size_t arg_count;
};

/* `path` without its query, as received. */
void http_route_find(enum http_verb verb, struct str path, struct http_match *out);
/* "GET, HEAD, POST" of an `allowed` mask. */
const char *http_allow_text(unsigned allowed, char *out, size_t cap);

#endif /* HTTP_ROUTES_H */
