/* Render a record as a line of text or JSON, usually on the writer thread. */
#include <stdio.h>
#include <time.h>

#include "base/bytes.h"
#include "base/log_record.h"

/* ---- escaping ---- */

#define ESCAPE_SIZE 8

/* C0, DEL and C1; line separators; and the marks, overrides and isolates of bidirectional text. */
static bool is_control(uint32_t c)
{
	return c < 0x20 || (c >= 0x7f && c < 0xa0) || c == 0x61c || c == 0x200e || c == 0x200f ||
	       (c >= 0x2028 && c <= 0x202e) || (c >= 0x2066 && c <= 0x2069);
}

static bool is_plain(uint8_t c)
{
	return c >= 0x20 && c < 0x7f && c != '"' && c != '\\';
}

/* Counts the plain bytes at the start. Every write logs a line, so this tests eight bytes at a time. */
static size_t count_plain(const uint8_t *p, size_t len)
{
	const uint64_t ones = UINT64_MAX / 255;
	size_t n = 0;

	for (; len - n >= 8; n += 8) {
		const uint64_t w = get_le64(p + n);
		/* A byte that is not plain gets its high bit from one of these terms. Plain bytes cause no carry. */
		const uint64_t ends =
		    w | (w + ones) | (w - ones * 0x20) | ((w ^ ones * '"') - ones) | ((w ^ ones * '\\') - ones);

		if (ends & ones << 7)
			return n + (size_t)__builtin_ctzll(ends & ones << 7) / 8;
	}
	while (n < len && is_plain(p[n]))
		n++;
	return n;
}

/* Write the first character as it appears in a JSON string, and return the number of bytes consumed. */
static size_t escape_char(const uint8_t *p, size_t left, char out[ESCAPE_SIZE])
{
	const size_t n = *p < 0x80 ? 1 : *p < 0xe0 ? 2 : *p < 0xf0 ? 3 : 4;
	uint32_t c = n == 1 ? *p : *p & (0x7fu >> n);

	if (n > 1 && (n > left || !utf8_valid(p, n))) {
		memcpy(out, "\\ufffd", sizeof("\\ufffd"));
		return 1;
	}
	for (size_t i = 1; i < n; i++)
		c = c << 6 | (p[i] & 0x3fu);
	if (is_control(c)) {
		snprintf(out, ESCAPE_SIZE, "\\u%04x", c & 0xffffu);
		return n;
	}
	if (c == '"' || c == '\\')
		*out++ = '\\';
	memcpy(out, p, n);
	out[n] = '\0';
	return n;
}

static void put_escaped(struct buf *out, const void *text, size_t len)
{
	const uint8_t *p = text;
	char one[ESCAPE_SIZE];

	for (size_t i = 0; i < len;) {
		const size_t from = i;

		i += count_plain(p + i, len - i);
		buf_put(out, p + from, i - from);
		if (i < len) {
			i += escape_char(p + i, len - i, one);
			buf_puts(out, one);
		}
	}
}

const char *log_quote(char *out, size_t cap, const void *bytes, size_t len)
{
	char one[ESCAPE_SIZE], *end = out;

	*end = '\0';
	for (size_t i = 0; i < len;) {
		i += escape_char((const uint8_t *)bytes + i, len - i, one);
		const size_t n = strlen(one);

		if ((size_t)(end - out) + n + sizeof("...") > cap) {
			memcpy(end, "...", sizeof("..."));
			break;
		}
		memcpy(end, one, n + 1);
		end += n;
	}
	return out;
}

/* ---- fields ---- */

struct pair {
	size_t start, end; /* in the record's text, including quotes */
	struct str key, value;
	bool quoted;
};

/* Copy the text with its arguments masked, so that only the format's own syntax remains. */
static void mask_arguments(const struct log_record *r, char masked[LOG_TEXT_MAX + 1])
{
	memcpy(masked, r->text, r->len);
	masked[r->len] = '\0';
	for (size_t i = 0; i < r->arg_count; i++)
		memset(masked + r->args[i].start, '?', r->args[i].len);
}

static bool is_key_char(char c)
{
	return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_';
}

/* Find the first key=value or key="value" at or after `at`. */
static bool next_pair(const struct log_record *r, const char *masked, size_t at, struct pair *out)
{
	while (at < r->len) {
		size_t n = 0;

		while (is_key_char(masked[at + n]))
			n++;
		if (n == 0 || masked[at + n] != '=') {
			at += strcspn(masked + at, " ") + 1;
			continue;
		}
		const bool quoted = masked[at + n + 1] == '"';
		const size_t from = at + n + 1 + quoted, len = strcspn(masked + from, quoted ? "\"" : " ;");
		const size_t end = from + len + (quoted && masked[from + len]);

		*out = (struct pair){ at, end, { r->text + at, n }, { r->text + from, len }, quoted };
		return true;
	}
	return false;
}

static void put_value(struct buf *out, struct str value, bool quoted)
{
	buf_put(out, "\"", quoted);
	put_escaped(out, value.p, value.len);
	buf_put(out, "\"", quoted);
}

static bool needs_quotes(struct str value)
{
	for (size_t i = 0; i < value.len; i++) {
		if (value.p[i] == ' ' || !is_plain((uint8_t)value.p[i]))
			return true;
	}
	return false;
}

static void put_message(struct buf *out, const struct log_record *r, const char *masked)
{
	size_t at = r->event_len;

	for (struct pair p; next_pair(r, masked, at, &p); at = p.end) {
		put_escaped(out, r->text + at, p.start + p.key.len + 1 - at);
		put_value(out, p.value, p.quoted || needs_quotes(p.value));
	}
	put_escaped(out, r->text + at, r->len - at);
}

/* The type follows from the format and not from the value: a topic named 123 stays a string. */
static bool is_number(const struct log_record *r, const struct pair *p)
{
	for (const struct log_arg *a = r->args; a < r->args + r->arg_count; a++) {
		if (a->is_number && r->text + a->start == p->value.p && a->len == p->value.len)
			return !p->quoted;
	}
	return false;
}

static bool is_reserved(struct str key)
{
	return str_is(key, "time") || str_is(key, "level") || str_is(key, "event") || str_is(key, "node") ||
	       str_is(key, "msg");
}

/* ---- lines ---- */

static const char *level_name(enum log_level level)
{
	static const char *const names[] = { "error", "warn", "info", "debug" };
	return names[level];
}

/* The time to the second is made once a second. */
static void put_time(struct buf *out, uint64_t ms)
{
	static thread_local struct {
		time_t s;
		char text[24];
	} last;
	const time_t s = (time_t)(ms / 1000);
	if (last.s != s) {
		struct tm tm;
		gmtime_r(&s, &tm);
		(void)strftime(last.text, sizeof(last.text), "%Y-%m-%dT%H:%M:%S", &tm);
		last.s = s;
	}
	const unsigned left = (unsigned)(ms % 1000);
	const char end[] = { '.', (char)('0' + left / 100), (char)('0' + left / 10 % 10), (char)('0' + left % 10),
		             'Z' };
	buf_puts(out, last.text);
	buf_put(out, end, sizeof(end));
}

static void put_text(struct buf *out, const struct log_record *r, const char *node, const char *masked)
{
	const char *level = level_name(r->level);

	put_time(out, r->at_ms);
	buf_putc(out, ' ');
	buf_puts(out, level);
	buf_put(out, "  ", 6 - strlen(level));
	put_escaped(out, r->text, r->event_len);
	if (node[0]) {
		buf_puts(out, " node=");
		buf_puts(out, node);
	}
	if (r->len > r->event_len)
		buf_putc(out, ' ');
	put_message(out, r, masked);
}

static void put_json(struct buf *out, const struct log_record *r, const char *node, const char *masked)
{
	struct buf message = { 0 };

	buf_puts(out, "{\"time\":\"");
	put_time(out, r->at_ms);
	buf_puts(out, "\",\"level\":\"");
	buf_puts(out, level_name(r->level));
	buf_puts(out, "\",\"event\":\"");
	put_escaped(out, r->text, r->event_len);
	buf_puts(out, "\",\"node\":\"");
	buf_puts(out, node);
	buf_puts(out, "\",\"msg\":\"");
	put_message(&message, r, masked);
	put_escaped(out, message.data, message.len);
	buf_fini(&message);
	buf_putc(out, '"');
	for (struct pair p = { .end = r->event_len }; next_pair(r, masked, p.end, &p);) {
		buf_puts(out, is_reserved(p.key) ? ",\"field_" : ",\"");
		buf_put(out, p.key.p, p.key.len);
		buf_puts(out, "\":");
		put_value(out, p.value, !is_number(r, &p));
	}
	buf_putc(out, '}');
}

void log_record_render(const struct log_record *r, enum log_format format, const char *node, struct buf *out)
{
	char masked[LOG_TEXT_MAX + 1];

	mask_arguments(r, masked);
	if (format == LOG_FORMAT_JSON)
		put_json(out, r, node, masked);
	else
		put_text(out, r, node, masked);
	buf_putc(out, '\n');
}
