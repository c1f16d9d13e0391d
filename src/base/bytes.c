#include "base/bytes.h"

#include <unistr.h>

int str_cmp(struct str a, struct str b)
{
	const size_t n = a.len < b.len ? a.len : b.len;
	const int c = n ? memcmp(a.p, b.p, n) : 0;
	if (c)
		return c;
	return a.len < b.len ? -1 : a.len > b.len;
}

bool str_starts(struct str s, struct str prefix)
{
	return s.len >= prefix.len && (prefix.len == 0 || memcmp(s.p, prefix.p, prefix.len) == 0);
}

bool str_contains(struct str s, const char *text)
{
	return s.len > 0 && memmem(s.p, s.len, text, strlen(text)) != NULL;
}

bool str_in_words(struct str s, const char *words)
{
	for (const char *p = words; *p; p += strspn(p, " ")) {
		const size_t n = strcspn(p, " ");
		if (str_eq(s, (struct str){ p, n }))
			return true;
		p += n;
	}
	return false;
}

int hex_digit(char c)
{
	if (c >= '0' && c <= '9')
		return c - '0';
	if (c >= 'a' && c <= 'f')
		return c - 'a' + 10;
	if (c >= 'A' && c <= 'F')
		return c - 'A' + 10;
	return -1;
}

void hex_encode(char *out, const void *bytes, size_t len)
{
	for (const uint8_t *p = bytes; len > 0; p++, len--) {
		*out++ = HEX_DIGITS[*p >> 4];
		*out++ = HEX_DIGITS[*p & 15];
	}
	*out = '\0';
}

/* Every read of a topic formats 32 digits, so this converts eight at once: each nibble gets a byte of its own. */
static void hex32(char out[8], uint32_t v)
{
	const uint64_t ones = UINT64_C(0x0101010101010101);
	uint64_t nibbles = v;
	nibbles = (nibbles | nibbles << 16) & UINT64_C(0x0000ffff0000ffff);
	nibbles = (nibbles | nibbles << 8) & UINT64_C(0x00ff00ff00ff00ff);
	nibbles = (nibbles | nibbles << 4) & 15 * ones;
	const uint64_t is_letter = (nibbles + 6 * ones) >> 4 & ones;
	put_be64(out, nibbles + '0' * ones + is_letter * ('a' - '0' - 10));
}

void hex64(char out[HEX64_SIZE], uint64_t v)
{
	hex32(out, (uint32_t)(v >> 32));
	hex32(out + 8, (uint32_t)v);
	out[16] = '\0';
}

bool hex64_parse(struct str s, uint64_t *out)
{
	if (s.len != 16)
		return false;
	uint64_t v = 0;
	for (size_t i = 0; i < 16; i++) {
		const int d = hex_digit(s.p[i]);
		if (d < 0 || (s.p[i] >= 'A' && s.p[i] <= 'F'))
			return false;
		v = v << 4 | (uint64_t)d;
	}
	*out = v;
	return true;
}

bool u64_parse(struct str s, uint64_t *out)
{
	if (s.len == 0 || s.len > 20 || (s.p[0] == '0' && s.len > 1))
		return false;
	uint64_t v = 0;
	for (size_t i = 0; i < s.len; i++) {
		const char c = s.p[i];
		if (c < '0' || c > '9')
			return false;
		const uint64_t digit = (uint64_t)(c - '0');
		if (i == 19 && v > (UINT64_MAX - digit) / 10)
			return false;
		v = v * 10 + digit;
	}
	*out = v;
	return true;
}

bool i64_parse(struct str s, int64_t *out)
{
	const bool negative = s.len > 0 && s.p[0] == '-';
	if (negative) {
		s.p++;
		s.len--;
	}
	uint64_t v;
	if (!u64_parse(s, &v) || v > (uint64_t)INT64_MAX + negative || (negative && v == 0))
		return false;
	*out = negative ? (int64_t)(0 - v) : (int64_t)v;
	return true;
}

bool utf8_valid(const void *bytes, size_t len)
{
	return u8_check(bytes, len) == NULL;
}
