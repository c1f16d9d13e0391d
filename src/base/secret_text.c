#include "base/secret_text.h"

#include <string.h>

#include "base/bytes.h"

#define UTF8_BOM STR_LIT("\xef\xbb\xbf")

static bool is_line_end(char c)
{
	return c == '\r' || c == '\n';
}

static bool is_control(char c)
{
	return (unsigned char)c < ' ' && c != '\t' && !is_line_end(c);
}

static bool is_text(const char *text, size_t len)
{
	for (size_t i = 0; i < len; i++) {
		if (is_control(text[i]))
			return false;
	}
	return utf8_valid(text, len);
}

/* Windows PowerShell redirects output as UTF-16 with a byte order mark. */
static size_t narrow_utf16(char *text, size_t len)
{
	if (len < 2 || len % 2 != 0 || (get_le16(text) != 0xfeff && get_be16(text) != 0xfeff))
		return len;
	const size_t low = get_be16(text) == 0xfeff;
	for (size_t i = 2; i < len; i += 2) {
		if (text[i + 1 - low] != '\0' || !is_text(&text[i + low], 1))
			return len;
	}
	for (size_t i = 2; i < len; i += 2)
		text[i / 2 - 1] = text[i + low];
	return len / 2 - 1;
}

size_t secret_text_clean(char *text, size_t len)
{
	len = narrow_utf16(text, len);
	if (!is_text(text, len))
		return len - (text[len - 1] == '\n');
	size_t out = 0;
	for (size_t at = str_starts((struct str){ text, len }, UTF8_BOM) ? UTF8_BOM.len : 0; at < len; at++) {
		const size_t start = at;
		bool blank = true;
		for (; at < len && !is_line_end(text[at]); at++)
			blank = blank && (text[at] == ' ' || text[at] == '\t');
		if (blank)
			continue;
		if (out > 0)
			text[out++] = '\n';
		memmove(text + out, text + start, at - start);
		out += at - start;
	}
	return out;
}
