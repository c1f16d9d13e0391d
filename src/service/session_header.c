#include "service/session_header.h"

#include <string.h>

#include "model/rules.h"

struct str svc_session_header_member(struct str header)
{
	const char *colon = header.len ? memchr(header.p, ':', header.len) : NULL;

	return (struct str){ header.p, colon ? (size_t)(colon - header.p) : header.len };
}

struct str svc_session_member(const struct svc_task *t)
{
	return svc_session_header_member(t->rq.session);
}

struct str svc_presented_session(const struct svc_task *t, struct str id)
{
	const struct str header = t->rq.session;

	if (header.len <= id.len || header.len > id.len + 1 + INCARNATION_LEN || !str_eq(svc_session_member(t), id))
		return STR_LIT("");
	return (struct str){ header.p + id.len + 1, header.len - id.len - 1 };
}
