/* Compare our parser with http-parser on mutated request heads. Ours may be stricter, but whatever it accepts the
 * reference must accept too, with the same method, target, field values and framing. */
#include <http_parser.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include <cmocka.h>

#include "http/scan.h"

#define ROUNDS 100000

struct reference {
	struct str target, content_type;
	bool in_content_type, is_complete, is_chunked;
	uint64_t length;
};

static int on_url(http_parser *p, const char *at, size_t len)
{
	((struct reference *)p->data)->target = (struct str){ at, len };
	return 0;
}

static int on_name(http_parser *p, const char *at, size_t len)
{
	((struct reference *)p->data)->in_content_type = len == 12 && strncasecmp(at, "content-type", len) == 0;
	return 0;
}

static int on_value(http_parser *p, const char *at, size_t len)
{
	struct reference *r = p->data;

	while (len > 0 && (at[len - 1] == ' ' || at[len - 1] == '\t'))
		len--;
	if (r->in_content_type)
		r->content_type = (struct str){ at, len };
	return 0;
}

static int on_complete(http_parser *p)
{
	struct reference *r = p->data;

	r->is_complete = true;
	r->is_chunked = p->flags & F_CHUNKED;
	r->length = p->flags & F_CONTENTLENGTH ? p->content_length : 0;
	return 2; /* stop after the head */
}

/* Returns whether our parser accepted the head. */
static bool compare(char *text)
{
	static const http_parser_settings settings = {
		.on_url = on_url,
		.on_header_field = on_name,
		.on_header_value = on_value,
		.on_headers_complete = on_complete,
	};
	const uint8_t *bytes = (const uint8_t *)text;
	struct http_scan s = { 0 };
	struct reference r = { 0 };
	http_parser p = { .data = &r };

	if (http_scan_head(&s, bytes, strlen(text)) != HTTP_SCAN_DONE)
		return false;
	/* RFC 9110 allows tabs around a field value, but http-parser trims only spaces from its end. */
	for (char *tab = text; (tab = strchr(tab, '\t'));)
		*tab = ' ';
	http_parser_init(&p, HTTP_REQUEST);
	const size_t used = http_parser_execute(&p, &settings, text, strlen(text));

	if (!r.is_complete || used != s.end || r.is_chunked != s.chunked || r.length != s.length ||
	    p.http_minor != s.minor || (p.method == HTTP_HEAD) != s.head.is_head ||
	    (p.method == HTTP_POST) != (s.head.verb == HTTP_VERB_POST) ||
	    !str_eq(r.target, http_span_str(bytes, s.head.target)) ||
	    !str_eq(r.content_type, http_span_str(bytes, s.head.fields[HTTP_FIELD_CONTENT_TYPE])))
		fail_msg("the parsers disagree (%s) on:\n%s", http_errno_name(HTTP_PARSER_ERRNO(&p)), text);
	return true;
}

static void test_methods_match(void **state)
{
	(void)state;
	for (enum http_method m = HTTP_DELETE; m <= HTTP_SOURCE; m++) {
		char text[64];

		snprintf(text, sizeof(text), "%s / HTTP/1.0\r\n\r\n", http_method_str(m));
		assert_int_equal(compare(text), m != HTTP_CONNECT);
	}
}

static void test_mutated_heads_match(void **state)
{
	static const char *const heads[] = {
		"GET /v1/topics?limit=1 HTTP/1.1\r\nHost: a:1\r\nAccept: */*\r\n\r\nGET",
		"POST /v1/topics HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: 12\r\n\r\n{",
		"PUT /a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\ncontent-type:x\r\n\r\n0\r\n\r\n",
		"\r\nHEAD / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
	};
	static const char alphabet[] = "\r\n\t :,;/?#%-+019aZ\"\x01\x7f\xff";
	unsigned seed = 1, accepted = 0;

	(void)state;
	for (unsigned round = 0; round < ROUNDS; round++) {
		char text[160];

		snprintf(text, sizeof(text), "%s", heads[round % 4]);
		for (unsigned edits = 1 + round % 3; edits > 0; edits--) {
			char *at = text + (size_t)rand_r(&seed) % strlen(text);
			const int removed = rand_r(&seed) % 2, added = !removed || rand_r(&seed) % 2;

			memmove(at + added, at + removed, strlen(at + removed) + 1);
			if (added)
				*at = alphabet[(size_t)rand_r(&seed) % (sizeof(alphabet) - 1)];
		}
		accepted += compare(text);
	}
	assert_in_range(accepted, ROUNDS / 10, ROUNDS * 9 / 10);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_methods_match),
		cmocka_unit_test(test_mutated_heads_match),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
