#include "base/units.h"

#include <ctype.h>
#include <stdckdint.h>
#include <string.h>
#include <strings.h>

#define FRACTION_MAX 1000000000 /* nine decimal places */

struct unit {
	bool is_size;
	uint64_t scale; /* in bytes or milliseconds; 0: no unit */
};

/* Lower case only: "1M" may mean a month. */
static uint64_t duration_scale(struct str word)
{
	static const char *const names[] = { "ms", "s", "m", "h", "d", "w" };
	static const uint64_t scales[] = { 1, 1000, 60000, 3600000, 86400000, 604800000 };
	for (size_t i = 0; i < sizeof(scales) / sizeof(*scales); i++) {
		if (str_is(word, names[i]))
			return scales[i];
	}
	return 0;
}

/* K, Ki and KiB are 1024 bytes, and KB is 1000, as in coreutils. */
static uint64_t size_scale(struct str word)
{
	static const char prefixes[] = "bkmgtpe";
	const char *prefix = word.len ? strchr(prefixes, tolower((unsigned char)word.p[0])) : NULL;
	if (!prefix || (prefix == prefixes && word.len > 1))
		return 0;
	const bool is_decimal = word.len == 2 && tolower((unsigned char)word.p[1]) == 'b';
	if (!is_decimal && strncasecmp(word.p + 1, "ib", word.len - 1) != 0)
		return 0;
	uint64_t scale = 1;
	for (; prefix > prefixes; prefix--)
		scale *= is_decimal ? 1000 : 1024;
	return scale;
}

/* Only the end of a name gives its unit: a policy may have a parameter such as copy_rate_window_s. */
static bool is_copy_rate(const char *name)
{
	const size_t len = strlen(name);
	const size_t suffix_len = strlen("copy_rate");
	if (len < suffix_len)
		return false;
	const char *suffix = name + len - suffix_len;
	return strcmp(suffix, "copy_rate") == 0 || strcmp(suffix, "copy-rate") == 0;
}

static struct unit unit_of(const char *name)
{
	if (strstr(name, "bytes") || is_copy_rate(name))
		return (struct unit){ true, 1 };
	const char *last = name + strlen(name);
	while (last > name && last[-1] != '-' && last[-1] != '_')
		last--;
	const struct str suffix = str_of(last);
	if (str_is(suffix, "mib") || str_is(suffix, "gib"))
		return (struct unit){ true, size_scale(suffix) };
	return (struct unit){ false, str_is(suffix, "ms") || str_is(suffix, "s") ? duration_scale(suffix) : 0 };
}

/* Remove and return the leading characters that match. */
static struct str take(struct str *text, int (*matches)(int))
{
	struct str head = { text->p, 0 };
	for (; text->len && matches((unsigned char)*text->p); text->p++, text->len--)
		head.len++;
	return head;
}

/* Remove one term, such as "1.5 GiB", and add it to `total`. */
static bool add_term(struct str *text, bool is_size, uint64_t *total)
{
	uint64_t whole, numerator = 0, denominator = 1;
	if (!u64_parse(take(text, isdigit), &whole))
		return false;
	if (text->len && *text->p == '.') {
		*text = (struct str){ text->p + 1, text->len - 1 };
		const struct str digits = take(text, isdigit);
		for (size_t i = 0; i < digits.len && denominator <= FRACTION_MAX; i++, denominator *= 10)
			numerator = numerator * 10 + (uint64_t)(digits.p[i] - '0');
		if (!digits.len || denominator > FRACTION_MAX)
			return false;
	}
	take(text, isblank);
	const uint64_t scale = (is_size ? size_scale : duration_scale)(take(text, isalpha));
	take(text, isblank);
	const uint64_t remainder = scale % denominator * numerator;
	if (!scale || (!is_size && remainder % denominator))
		return false;
	const uint64_t fraction = scale / denominator * numerator + remainder / denominator;
	return !ckd_mul(&whole, whole, scale) && !ckd_add(total, *total, whole) && !ckd_add(total, *total, fraction);
}

/* Network speeds are given in bits, as in "100Mb/s". Reading that as bytes would allow eight times as much. */
static bool counts_bits(struct str rate)
{
	return rate.len >= 2 && rate.p[rate.len - 1] == 'b' && isupper((unsigned char)rate.p[rate.len - 2]);
}

bool units_parse(const char *name, struct str text, uint64_t *out)
{
	if (is_copy_rate(name)) {
		if (text.len > 2 && memcmp(text.p + text.len - 2, "/s", 2) == 0)
			text.len -= 2;
		if (counts_bits(text))
			return false;
	}
	if (u64_parse(text, out))
		return true;
	const struct unit unit = unit_of(name);
	uint64_t total = 0;
	do {
		if (!unit.scale || !add_term(&text, unit.is_size, &total))
			return false;
	} while (text.len);
	*out = total / unit.scale;
	return total % unit.scale == 0;
}

const char *units_describe(const char *name)
{
	const struct unit unit = unit_of(name);
	if (!unit.scale)
		return NULL;
	if (is_copy_rate(name))
		return "bytes per second, such as 20MB/s";
	return unit.is_size ? "a size such as 4GiB" : "a duration such as 30s or 7d";
}
