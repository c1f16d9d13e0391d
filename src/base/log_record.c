/* Expand a printf format into a record, on the calling thread. */
#include "base/log_record.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/bytes.h"
#include "base/clock.h"

#define TOKEN_ID_DIGITS 16

#define SHORT_ARG 64                /* an argument is never shortened below this */
#define ARG_RESERVE (SHORT_ARG + 3) /* space kept for each later argument */

static void append(struct log_record *r, const char *text, size_t len)
{
	const size_t room = sizeof(r->text) - r->len;
	const size_t n = len < room ? len : room;

	memcpy(r->text + r->len, text, n);
	r->len = (uint16_t)(r->len + n);
}

static size_t string_limit(const struct log_record *r, const char *rest)
{
	size_t taken = r->len + sizeof("...");

	for (; *rest; rest++)
		taken += *rest == '%' ? ARG_RESERVE : 1;
	return taken + SHORT_ARG < sizeof(r->text) ? sizeof(r->text) - taken : SHORT_ARG;
}

static void append_string(struct log_record *r, const char *text, int precision, const char *rest)
{
	if (!text)
		return;
	const size_t len = strnlen(text, precision < 0 ? sizeof(r->text) : (size_t)precision);
	size_t limit = len > SHORT_ARG ? string_limit(r, rest) : len;

	if (len <= limit) {
		append(r, text, len);
		return;
	}
	for (int i = 0; i < 3 && (text[limit] & 0xc0) == 0x80; i++)
		limit--;
	append(r, text, limit);
	append(r, "...", 3);
}

static int read_count(const char **fmt, va_list *args)
{
	int n = 0;

	if (**fmt == '*') {
		++*fmt;
		return va_arg(*args, int);
	}
	for (; **fmt >= '0' && **fmt <= '9'; ++*fmt)
		n = n * 10 + (**fmt - '0');
	return n;
}

/* Every write logs two numbers, and snprintf is slow for them. */
static void format_decimal(char *out, unsigned long long n)
{
	for (unsigned long long rest = n; rest >= 10; rest /= 10)
		out++;
	out[1] = '\0';
	for (; n >= 10; n /= 10)
		*out-- = (char)('0' + n % 10);
	*out = (char)('0' + n);
}

/* Expand the conversion that follows a '%', and return the rest of the format. A width pads with zeros. */
static const char *append_argument(struct log_record *r, const char *fmt, va_list *args, bool *is_number)
{
	static_assert(sizeof(long) == sizeof(long long) && sizeof(size_t) == sizeof(long), "l, ll and z are alike");
	const int width = read_count(&fmt, args);
	int precision = -1;
	char text[48] = "";

	if (*fmt == '.') {
		fmt++;
		precision = read_count(&fmt, args);
	}
	if (*fmt == 's') {
		append_string(r, va_arg(*args, const char *), precision, fmt + 1);
		*is_number = false;
		return fmt + 1;
	}
	const size_t wide = strspn(fmt, "lzj");
	const char type = fmt[wide];

	fmt += wide + 1;
	if (type == 'd') {
		const long long n = wide ? va_arg(*args, long long) : va_arg(*args, int);

		if (n >= 0 && width == 0)
			format_decimal(text, (unsigned long long)n);
		else
			snprintf(text, sizeof(text), "%0*lld", width, n);
	} else if (type == 'u' || type == 'x' || type == 'o') {
		const unsigned long long n = wide ? va_arg(*args, unsigned long long) : va_arg(*args, unsigned);

		if (type == 'u' && width == 0)
			format_decimal(text, n);
		else
			snprintf(text, sizeof(text),
			         type == 'u'   ? "%0*llu"
			         : type == 'x' ? "%0*llx"
			                       : "%0*llo",
			         width, n);
	} else if (type == 'f' || type == 'g') {
		snprintf(text, sizeof(text), type == 'f' ? "%.*f" : "%.*g", precision, va_arg(*args, double));
	} else {
		assert(type == 'c' || type == '%');
		text[0] = (char)(type == 'c' ? va_arg(*args, int) : '%');
	}
	const size_t len = strlen(text);

	append(r, text, len);
	/* JSON has no leading zeros, "inf" or "nan". */
	*is_number = len > 0 && width == 0 && strchr("dufg", type) && text[len - 1] >= '0' && text[len - 1] <= '9' &&
	             r->len < sizeof(r->text);
	return fmt;
}

/* Skip an underscore, plain or percent-encoded any number of times. Returns NULL if there is none. */
static char *skip_underscore(char *p, const char *end)
{
	if (p < end && *p == '_')
		return p + 1;
	if (p == end || *p++ != '%')
		return NULL;
	while (end - p >= 2 && memcmp(p, "25", 2) == 0)
		p += 2;
	return end - p >= 2 && strncasecmp(p, "5f", 2) == 0 ? p + 2 : NULL;
}

/* Overwrite the secret of each bearer token, "veena_ID_SECRET". Clients can put one in any logged text, such as a URL.
 */
static void mask_tokens(char *p, const char *end)
{
	while (end - p > TOKEN_ID_DIGITS && (p = memmem(p, (size_t)(end - p), "veena", 5)) != NULL) {
		p += 5;
		char *id = skip_underscore(p, end);
		char *secret = id && end - id > TOKEN_ID_DIGITS ? skip_underscore(id + TOKEN_ID_DIGITS, end) : NULL;
		uint64_t unused;

		if (!secret || !hex64_parse((struct str){ id, TOKEN_ID_DIGITS }, &unused))
			continue;
		for (p = secret; p < end && hex_digit(*p) >= 0; p++)
			*p = '*';
	}
}

void log_record_fill(struct log_record *r, enum log_level level, const char *event, const char *fmt, va_list *args)
{
	r->at_ms = clock_wall_ms();
	r->level = level;
	r->len = r->arg_count = 0;
	append(r, event, strnlen(event, sizeof(r->text) / 2));
	r->event_len = r->len;
	for (;;) {
		const size_t literal = strcspn(fmt, "%");

		append(r, fmt, literal);
		if (!fmt[literal] || r->arg_count == LOG_ARGS_MAX)
			return;
		struct log_arg *arg = &r->args[r->arg_count++];

		arg->start = r->len;
		fmt = append_argument(r, fmt + literal + 1, args, &arg->is_number);
		arg->len = (uint16_t)(r->len - arg->start);
		mask_tokens(r->text + arg->start, r->text + r->len);
	}
}
