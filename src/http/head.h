/* http/head.h - a parsed request head: the method, the target, and the header fields that the service uses.
 *
 * scan.h fills it. Values are offsets, because the buffer may move while the body arrives. Thread: any.
 */
#ifndef HTTP_HEAD_H
#define HTTP_HEAD_H

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "http/routes.h"

#define HTTP_HEAD_MAX (64u << 10)  /* bytes from the request line to the empty line */
#define HTTP_TARGET_MAX (8u << 10) /* bytes of a request target */
#define HTTP_FIELDS_MAX 100        /* header lines */
#define HTTP_BODY_MAX (1u << 20)   /* bytes of a request's body */

struct http_span {
	uint32_t off, len;
	bool set;
};

/* Header fields kept from a request. Only lists may repeat; see http_scan_join_repeats. */
enum http_field {
	HTTP_FIELD_CONTENT_TYPE,
	HTTP_FIELD_CLIENT, /* X-Veena-Client or X-Narad-Client */
	HTTP_FIELD_IF_MATCH,
	HTTP_FIELD_IF_NONE_MATCH,
	HTTP_FIELD_IDEMPOTENCY_KEY,
	HTTP_FIELD_AUTHORIZATION,
	HTTP_FIELD_ACCEPT, /* a list */
	HTTP_FIELD_LAST_EVENT_ID,
	HTTP_FIELD_SESSION, /* X-Veena-Session: a broker's */
	HTTP_FIELD_LEARNS,  /* X-Veena-Learns */
	HTTP_FIELD_HOST,
	HTTP_FIELD_ORIGIN,   /* whose page a browser asks for */
	HTTP_FIELD_LANGUAGE, /* Accept-Language, a list: browsers always send it */
	HTTP_FIELD_FETCHED,  /* Sec-Fetch-Mode: browsers send it where the network cannot lie about who answers */
	HTTP_FIELD_END,
};

struct http_head {
	enum http_verb verb; /* GET for HEAD too */
	bool is_head, is_options;
	bool has_repeats;        /* a list came in several lines, and `fields` has only the last */
	struct http_span target; /* origin form: path and query; an absolute form's scheme and host are cut off */
	struct http_span fields[HTTP_FIELD_END];
};

static inline struct str http_span_str(const uint8_t *bytes, struct http_span s)
{
	return (struct str){ s.set ? (const char *)bytes + s.off : NULL, s.len };
}

#endif /* HTTP_HEAD_H */
