/* Line by line: the request line, then header lines, then the empty line. Each is looked at when its LF has arrived. */
#include "http/scan.h"

#include <string.h>
#include <strings.h>

#include "base/bytes.h"

/* RFC 9110, 5.6.2: the bytes of a token. */
static const char token_marks[] = "!#$%&'*+-.^_`|~";

static bool is_letter_or_digit(uint8_t c)
{
	return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
}

static bool is_token_byte(uint8_t c)
{
	return is_letter_or_digit(c) || c == '-' || (c != 0 && strchr(token_marks, c) != NULL);
}

static bool refuse(struct http_scan *s, int status, const char *code, const char *text)
{
	s->refusal = (struct http_refusal){ status, code, text };
	return false;
}

static bool refuse_bad(struct http_scan *s, const char *text)
{
	return refuse(s, 400, "bad_request", text);
}

static bool is_nocase(struct str s, const char *z)
{
	return s.len == strlen(z) && strncasecmp(s.p, z, s.len) == 0;
}

static size_t scheme_len(struct str url)
{
	if (url.len >= 7 && strncasecmp(url.p, "http://", 7) == 0)
		return 7;
	return url.len >= 8 && strncasecmp(url.p, "https://", 8) == 0 ? 8 : 0;
}

static struct str trim(struct str s)
{
	while (s.len > 0 && (s.p[0] == ' ' || s.p[0] == '\t')) {
		s.p++;
		s.len--;
	}
	while (s.len > 0 && (s.p[s.len - 1] == ' ' || s.p[s.len - 1] == '\t'))
		s.len--;
	return s;
}

/* Cuts the next element off a comma-separated list. */
static struct str next_element(struct str *list)
{
	const char *comma = list->len ? memchr(list->p, ',', list->len) : NULL;
	struct str e = { list->p, comma ? (size_t)(comma - list->p) : list->len };

	list->p += comma ? e.len + 1 : e.len;
	list->len -= comma ? e.len + 1 : e.len;
	return trim(e);
}

static struct http_span span_of(const uint8_t *bytes, struct str s)
{
	return (struct http_span){ (uint32_t)((const uint8_t *)s.p - bytes), (uint32_t)s.len, true };
}

/* ---- the request line ---- */

static bool parse_method(struct http_scan *s, struct str method)
{
	static const struct {
		const char *name;
		enum http_verb verb;
	} served[] = {
		{ "GET", HTTP_VERB_GET }, { "POST", HTTP_VERB_POST },     { "PATCH", HTTP_VERB_PATCH },
		{ "PUT", HTTP_VERB_PUT }, { "DELETE", HTTP_VERB_DELETE }, { "HEAD", HTTP_VERB_GET },
	};
	/* These reach the router and get 405 with an Allow header. Any other method gets 501. */
	static const char known[] = "OPTIONS,TRACE,ACL,BIND,CHECKOUT,COPY,LINK,LOCK,M-SEARCH,MERGE,MKACTIVITY,"
				    "MKCALENDAR,MKCOL,MOVE,NOTIFY,PROPFIND,PROPPATCH,PURGE,REBIND,REPORT,SEARCH,"
				    "SOURCE,SUBSCRIBE,UNBIND,UNLINK,UNLOCK,UNSUBSCRIBE";

	for (size_t i = 0; i < sizeof(served) / sizeof(served[0]); i++) {
		s->head.verb = served[i].verb;
		if (str_is(method, served[i].name))
			return true;
	}
	s->head.verb = HTTP_VERB_OTHER;
	s->head.is_options = str_is(method, "OPTIONS");
	for (struct str list = { known, sizeof(known) - 1 }; list.len > 0;) {
		if (str_eq(next_element(&list), method))
			return true;
	}
	return refuse(s, 501, "not_supported", "unsupported method; use GET, HEAD, POST, PUT, PATCH or DELETE");
}

/* RFC 9112, 3.2.2: accept the absolute form and ignore its host. Its path may be empty. A space always follows the
 * target. */
static bool parse_target(struct http_scan *s, const uint8_t *bytes, struct str target)
{
	size_t skip = 0;

	if (target.p[0] != '/' && !(s->head.is_options && str_is(target, "*"))) {
		skip = scheme_len(target);
		while (skip > 0 && !strchr("/?# ", target.p[skip]))
			skip++;
		if (skip == 0 || target.p[skip] == '#')
			return refuse_bad(s, "the request target does not begin with a slash");
	}
	s->head.target = span_of(bytes, (struct str){ target.p + skip, target.len - skip });
	return true;
}

static bool check_version(struct http_scan *s, struct str v)
{
	if (v.len != 8 || memcmp(v.p, "HTTP/", 5) != 0 || v.p[5] < '0' || v.p[5] > '9' || v.p[6] != '.' ||
	    v.p[7] < '0' || v.p[7] > '9')
		return refuse_bad(s, "the request line does not end in an HTTP version; send METHOD TARGET HTTP/1.1");
	if (v.p[5] != '1' || v.p[7] > '1')
		return refuse(s, 505, "http_version", "only HTTP/1.1 and HTTP/1.0 are supported");
	s->minor = (unsigned)(v.p[7] - '0');
	return true;
}

static bool check_request_line(struct http_scan *s, const uint8_t *bytes, struct str line)
{
	const char *sp = memchr(line.p, ' ', line.len);
	const char *sp2 = sp ? memchr(sp + 1, ' ', line.len - (size_t)(sp + 1 - line.p)) : NULL;

	if (!sp || !sp2)
		return refuse_bad(s, "the request line must be METHOD TARGET HTTP/1.1, separated by single spaces");
	struct str method = { line.p, (size_t)(sp - line.p) };
	struct str target = { sp + 1, (size_t)(sp2 - sp - 1) };
	struct str version = { sp2 + 1, line.len - (size_t)(sp2 + 1 - line.p) };

	s->head.is_head = str_is(method, "HEAD");
	if (method.len == 0 || target.len == 0)
		return refuse_bad(s, "the request line lacks a method or a target");
	for (size_t i = 0; i < method.len; i++) {
		if (!is_token_byte((uint8_t)method.p[i]))
			return refuse_bad(s, "the method contains an invalid character");
	}
	if (target.len > HTTP_TARGET_MAX)
		return refuse(s, 414, "uri_too_long", "the request target is longer than 8 KiB");
	for (size_t i = 0; i < target.len; i++) {
		uint8_t c = (uint8_t)target.p[i];

		if (c < 0x21 || c > 0x7e)
			return refuse_bad(s, "the request target contains a character that must be percent-encoded");
	}
	return check_version(s, version) && parse_method(s, method) && parse_target(s, bytes, target);
}

/* ---- header lines that decide framing ---- */

/* Digits, and nothing of what a client might want beside them: sign, blank, list. */
static bool check_length(struct http_scan *s, struct str v)
{
	if (s->has_length)
		return refuse_bad(s, "Content-Length is given twice");
	if (v.len == 0 || v.len > 19)
		return refuse_bad(s, "Content-Length is not a number");
	for (size_t i = 0; i < v.len; i++) {
		if (v.p[i] < '0' || v.p[i] > '9')
			return refuse_bad(s, "Content-Length is not a number");
		s->length = s->length * 10 + (uint64_t)(v.p[i] - '0');
	}
	s->has_length = true;
	return true;
}

static bool check_coding(struct http_scan *s, struct str v)
{
	if (s->chunked)
		return refuse_bad(s, "Transfer-Encoding is given twice");
	if (!is_nocase(v, "chunked"))
		return refuse(s, 501, "not_supported", "the only supported Transfer-Encoding is chunked");
	s->chunked = true;
	return true;
}

static bool check_host(struct http_scan *s, struct str v)
{
	for (size_t i = 0; i < v.len; i++) {
		uint8_t c = (uint8_t)v.p[i];

		if (!is_letter_or_digit(c) && (c <= ' ' || c >= 0x7f || strchr("\"#,/<>?@\\^`{|}", c)))
			return refuse_bad(s, "Host must be host or host:port");
	}
	return true;
}

static bool check_connection(struct http_scan *s, struct str v)
{
	while (v.len > 0) {
		struct str e = next_element(&v);

		if (is_nocase(e, "close"))
			s->close = true;
		else if (is_nocase(e, "keep-alive"))
			s->keep_alive = true;
	}
	return true;
}

static bool check_expect(struct http_scan *s, struct str v)
{
	if (!is_nocase(v, "100-continue"))
		return refuse(s, 417, "not_supported", "the only supported Expect value is 100-continue");
	s->expects_continue = true;
	return true;
}

#define NAME(text) text, sizeof(text) - 1

/* Other fields are ignored. That includes Upgrade, which is only an offer (RFC 9110, 7.8). */
static const struct known_field {
	const char *name;
	size_t name_len;
	enum http_field slot; /* HTTP_FIELD_END: the value is not kept */
	bool may_repeat;
	bool (*check)(struct http_scan *s, struct str value);
} known_fields[] = {
	{ NAME("host"), HTTP_FIELD_HOST, false, check_host },
	{ NAME("content-length"), HTTP_FIELD_END, false, check_length },
	{ NAME("transfer-encoding"), HTTP_FIELD_END, false, check_coding },
	{ NAME("connection"), HTTP_FIELD_END, false, check_connection },
	{ NAME("expect"), HTTP_FIELD_END, false, check_expect },
	{ NAME("content-type"), HTTP_FIELD_CONTENT_TYPE, false, NULL },
	{ NAME("x-veena-client"), HTTP_FIELD_CLIENT, true, NULL },
	{ NAME("x-narad-client"), HTTP_FIELD_CLIENT, true, NULL },
	{ NAME("if-match"), HTTP_FIELD_IF_MATCH, true, NULL },
	{ NAME("if-none-match"), HTTP_FIELD_IF_NONE_MATCH, true, NULL },
	{ NAME("idempotency-key"), HTTP_FIELD_IDEMPOTENCY_KEY, false, NULL },
	{ NAME("authorization"), HTTP_FIELD_AUTHORIZATION, false, NULL },
	{ NAME("accept"), HTTP_FIELD_ACCEPT, true, NULL },
	{ NAME("last-event-id"), HTTP_FIELD_LAST_EVENT_ID, false, NULL },
	{ NAME("x-veena-session"), HTTP_FIELD_SESSION, false, NULL },
	{ NAME("x-veena-learns"), HTTP_FIELD_LEARNS, true, NULL },
	{ NAME("origin"), HTTP_FIELD_ORIGIN, false, NULL },
	{ NAME("accept-language"), HTTP_FIELD_LANGUAGE, true, NULL },
	{ NAME("sec-fetch-mode"), HTTP_FIELD_FETCHED, false, NULL },
};

static bool check_field(struct http_scan *s, const uint8_t *bytes, struct str line)
{
	size_t name_len = 0;

	if (++s->fields > HTTP_FIELDS_MAX)
		return refuse(s, 431, "headers_too_large", "more than 100 header lines");
	if (line.p[0] == ' ' || line.p[0] == '\t')
		return refuse_bad(s, "a header line starts with whitespace; folded lines are not supported");
	while (name_len < line.len && is_token_byte((uint8_t)line.p[name_len]))
		name_len++;
	if (name_len == 0 || name_len == line.len || line.p[name_len] != ':')
		return refuse_bad(s, "a header line must be NAME: VALUE, with no space before the colon");
	for (size_t i = name_len + 1; i < line.len; i++) {
		uint8_t c = (uint8_t)line.p[i];

		if ((c < 0x20 && c != '\t') || c == 0x7f)
			return refuse_bad(s, "a header line contains a control character");
	}

	struct str value = trim((struct str){ line.p + name_len + 1, line.len - name_len - 1 });

	for (size_t i = 0; i < sizeof(known_fields) / sizeof(known_fields[0]); i++) {
		const struct known_field *f = &known_fields[i];

		if (f->name_len != name_len || strncasecmp(f->name, line.p, name_len) != 0)
			continue;
		if (f->slot != HTTP_FIELD_END) {
			if (s->head.fields[f->slot].set && !f->may_repeat)
				return refuse_bad(s, "a header field that may appear only once is given twice");
			s->head.has_repeats |= s->head.fields[f->slot].set;
			s->head.fields[f->slot] = span_of(bytes, value);
		}
		return !f->check || f->check(s, value);
	}
	return true;
}

/* ---- the whole ---- */

static bool check_head(struct http_scan *s)
{
	if (s->chunked && s->has_length)
		return refuse_bad(s, "Content-Length and Transfer-Encoding cannot be used together");
	if (s->chunked && s->minor == 0)
		return refuse_bad(s, "HTTP/1.0 does not support chunked encoding");
	if (!s->head.fields[HTTP_FIELD_HOST].set && s->minor >= 1)
		return refuse_bad(s, "Host is missing");
	return true;
}

/* `line` is without its CR LF. True: go on; the head's end sets s->end. */
static bool take_line(struct http_scan *s, const uint8_t *bytes, struct str line, size_t next)
{
	if (!s->has_request_line) {
		if (line.len == 0) {
			/* RFC 9112, 2.2: one empty line before a request is passed over. */
			if (s->start != 0)
				return refuse_bad(s, "too many empty lines before the request line");
			s->start = next;
			return true;
		}
		s->has_request_line = true;
		return check_request_line(s, bytes, line);
	}
	if (line.len == 0) {
		s->end = next;
		return check_head(s);
	}
	return check_field(s, bytes, line);
}

enum http_scan_result http_scan_head(struct http_scan *s, const uint8_t *bytes, size_t len)
{
	size_t limit = len < HTTP_HEAD_MAX ? len : HTTP_HEAD_MAX;

	while (s->end == 0) {
		const uint8_t *lf = limit > s->seen ? memchr(bytes + s->seen, '\n', limit - s->seen) : NULL;

		if (!lf) {
			s->seen = limit;
			break;
		}
		size_t at = (size_t)(lf - bytes);
		struct str line = { (const char *)bytes + s->line, at - s->line };

		if (line.len == 0 || line.p[line.len - 1] != '\r') {
			refuse_bad(s, "a line ends in LF without CR");
			return HTTP_SCAN_REFUSED;
		}
		line.len--;
		s->seen = s->line = at + 1;
		if (!take_line(s, bytes, line, at + 1))
			return HTTP_SCAN_REFUSED;
	}
	if (s->end != 0)
		return HTTP_SCAN_DONE;
	if (!s->has_request_line && s->seen - s->start > HTTP_TARGET_MAX + 64) {
		s->head.is_head = memcmp(bytes + s->start, "HEAD ", 5) == 0;
		refuse(s, 414, "uri_too_long", "the request line is longer than 8 KiB");
		return HTTP_SCAN_REFUSED;
	}
	if (len >= HTTP_HEAD_MAX) {
		refuse(s, 431, "headers_too_large", "the request headers are longer than 64 KiB");
		return HTTP_SCAN_REFUSED;
	}
	return HTTP_SCAN_MORE;
}

struct str http_scan_field(const struct http_scan *s, const uint8_t *bytes, const char *name, struct arena *arena)
{
	const size_t name_len = strlen(name);
	const char *end = (const char *)bytes + s->end, *lf;
	struct str all = { NULL, 0 };
	char *joined = NULL;

	for (const char *line = (const char *)bytes; (lf = memchr(line, '\n', (size_t)(end - line))); line = lf + 1) {
		if ((size_t)(lf - line) <= name_len || line[name_len] != ':' || strncasecmp(line, name, name_len) != 0)
			continue;
		const struct str value = trim((struct str){ line + name_len + 1, (size_t)(lf - line) - name_len - 2 });

		if (!all.p) {
			all = value;
			continue;
		}
		if (!joined)
			all.p = joined = memcpy(arena_alloc(arena, (size_t)(end - all.p)), all.p, all.len);
		joined[all.len++] = ',';
		memcpy(joined + all.len, value.p, value.len);
		all.len += value.len;
	}
	return all;
}

void http_scan_join_repeats(const struct http_scan *s, const uint8_t *bytes, struct arena *arena,
                            struct str fields[HTTP_FIELD_END])
{
	fields[HTTP_FIELD_IF_MATCH] = http_scan_field(s, bytes, "if-match", arena);
	fields[HTTP_FIELD_IF_NONE_MATCH] = http_scan_field(s, bytes, "if-none-match", arena);
	fields[HTTP_FIELD_ACCEPT] = http_scan_field(s, bytes, "accept", arena);
}

bool http_scan_keeps_alive(const struct http_scan *s)
{
	return !s->close && (s->minor >= 1 || s->keep_alive);
}
