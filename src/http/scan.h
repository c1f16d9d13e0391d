/* http/scan.h - the parser of HTTP/1.x request heads.
 *
 * It is strict, to prevent request smuggling: it refuses anything that two programs could frame differently, such as a
 * bare LF, a folded line, a space before the colon, a second Host, or a length together with chunked coding.
 * It resumes where it stopped, so a head costs the same however it is split.
 *
 * Thread: any.   Source: RFC 9112, sections 2.2, 3, 5 and 6; RFC 9110, section 5.6.2.
 */
#ifndef HTTP_SCAN_H
#define HTTP_SCAN_H

#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "http/head.h"

/* A refusal: what the answer says. Zeroed: none. */
struct http_refusal {
	int status;
	const char *code; /* static */
	const char *text; /* static */
};

enum http_scan_result { HTTP_SCAN_MORE, HTTP_SCAN_DONE, HTTP_SCAN_REFUSED };

/* Zero-initialised is ready for a head whose first byte is bytes[0]. */
struct http_scan {
	size_t line;     /* offset of the line not yet complete */
	size_t seen;     /* bytes already searched for a line's end */
	unsigned fields; /* header lines so far */
	bool has_request_line;

	/* what the head said; complete after HTTP_SCAN_DONE */
	size_t start;   /* offset of the request line: one empty line before it is passed over */
	size_t end;     /* offset behind the empty line that ends the head */
	unsigned minor; /* HTTP/1.x */
	bool chunked;
	bool has_length;
	uint64_t length;        /* Content-Length */
	bool close, keep_alive; /* Connection said so */
	bool expects_continue;
	struct http_head head;
	struct http_refusal refusal; /* set by HTTP_SCAN_REFUSED */
};

/* `bytes` is the same head from its first byte on, grown since the last call. */
enum http_scan_result http_scan_head(struct http_scan *s, const uint8_t *bytes, size_t len);

/* Search a complete head for a field, and join its lines with commas (RFC 9110, 5.3). p NULL: absent. */
struct str http_scan_field(const struct http_scan *s, const uint8_t *bytes, const char *name, struct arena *arena);
/* Do that for the kept lists whose values matter. */
void http_scan_join_repeats(const struct http_scan *s, const uint8_t *bytes, struct arena *arena,
                            struct str fields[HTTP_FIELD_END]);

/* May the connection carry another request after this one? */
bool http_scan_keeps_alive(const struct http_scan *s);

#endif /* HTTP_SCAN_H */
